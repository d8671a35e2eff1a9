//! A change of members goes on after its client has left.

use super::*;
use crate::common::FOUND_AT_ONCE;
use crate::relays::{Link, Relays};
use slotcask_etcd::wire::{
    Member, MemberAddRequest, MemberAddResponse, MemberId, MemberListRequest, MembersResponse,
};

const ADD: &str = "/etcdserverpb.Cluster/MemberAdd";
const PROMOTE: &str = "/etcdserverpb.Cluster/MemberPromote";

#[tokio::test]
async fn a_slow_member_gets_its_vote_without_a_waiting_client() {
    let (place, relays, api) = (Place::new(), Relays::new(4), [(); 4].map(|()| address()));
    let secret = place.file("secret", "a secret that members share");
    let name = |at: usize| relays.addresses[at].0.to_string();
    let _members = [0, 1, 2, 3].map(|at| {
        let mut command =
            slotcask(&["serve", "--listen", "none", "--log-filter", "error", "--etcd", &api[at]]);
        command.args([
            "--cluster",
            &name(0),
            "--advertise",
            &name(at),
            "--cluster-secret-file",
            &secret,
        ]);
        command.args([
            "--cluster-listen",
            &relays.addresses[at].1.to_string(),
            "--cluster-heartbeat",
            "500ms",
        ]);
        Process::of(command.args(FOUND_AT_ONCE).arg(place.path(&at.to_string())))
    });
    let client = connect(&api[0]).await;
    let request = |at, is_learner| MemberAddRequest {
        peer_urls: vec![format!("http://{}", name(at))],
        is_learner,
    };
    let add = async |at, is_learner| {
        client.call::<_, MemberAddResponse>(ADD, request(at, is_learner)).await
    };
    let listed = async |at| -> Option<Member> {
        let list = client.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default());
        let MembersResponse { members, .. } = list.await.ok()?;
        members.into_iter().find(|member| member.name == name(at))
    };
    let voter =
        async |at| until("a vote", async || listed(at).await.filter(|it| !it.is_learner)).await;
    let slow_down = |at| relays.set(Link::Slow(Duration::from_millis(150)), |_, to| to == at);

    slow_down(1);
    tokio::select! {
        _ = until("an answer", async || add(1, false).await.ok()) => {}
        _ = until("a learner", async || listed(1).await) => {}
    }
    voter(1).await;
    relays.heal();
    assert!(add(1, false).await.unwrap_err().message().ends_with("already exists"));

    let id = until("a learner", async || add(2, true).await.ok()?.member).await.id;
    slow_down(2);
    until("a promotion", async || {
        let within = Duration::from_millis(100);
        drop(client.call_within::<_, MembersResponse>(PROMOTE, MemberId { id }, within).await);
        listed(2).await.filter(|it| !it.is_learner)
    })
    .await;
    relays.heal();

    // The loss of the asked member would leave such a learner.
    until("a learner", async || add(3, true).await.ok()).await;
    assert!(add(3, true).await.unwrap_err().message().ends_with("already exists"));
    add(3, false).await.unwrap();
    voter(3).await;
}
