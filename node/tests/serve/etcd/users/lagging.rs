//! A member that has missed `auth enable` changes no members for anonymous clients.

use super::*;

#[tokio::test]
async fn a_lagging_member_changes_no_members() {
    let mut servers = Servers::start(3, quick(1));
    let leader = servers.leader().await;
    let (client, late, other) = (servers.client(leader).await, (leader + 1) % 3, (leader + 2) % 3);
    let id = status(&servers.client(other).await).await.header.unwrap().member_id;
    until("all members", async || client.call::<_, Empty>(ADD_USER, new_user("root")).await.ok())
        .await;
    change(&client, GRANT_ROLE, role_for("root", "root")).await;
    servers.kill(late);
    until("a leader", async || client.call::<_, Empty>(ENABLE, Empty {}).await.ok()).await;
    servers.kill(leader);
    servers.kill(other);
    servers.restart(late);
    let lagging = until("the member", async || {
        let client = Client::connect(&servers.addresses[late]).await.ok()?;
        let read = RangeRequest { serializable: true, ..key("any") };
        client.call::<_, Empty>(RANGE, read).await.ok().map(|_| client)
    })
    .await;
    // A survivor without a leader still gives its own data, under the users that it has.
    until("a snapshot", async || {
        let mut parts = lagging.responses::<_, Empty>(SNAPSHOT, Empty {}).await.ok()?;
        parts.message().await.ok()?
    })
    .await;
    let call = async |path, id| {
        let answer =
            async { lagging.responses::<_, Empty>(path, MemberId { id }).await?.message().await };
        let error = answer.await.expect_err(path);
        let is_refused = error.message().ends_with("user name is empty");
        assert!(is_refused || error.code() == slotcask_etcd::Code::Unavailable, "{path}: {error}");
    };
    tokio::join!(
        call("/etcdserverpb.Cluster/MemberRemove", id),
        call("/etcdserverpb.Maintenance/MoveLeader", id),
        async { servers.restart(leader) },
    );
}
