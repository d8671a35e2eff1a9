//! Streams and waiting calls end with the permissions that they need.

use super::*;

async fn watch(client: &Client, name: &str) -> Watch {
    let create = WatchCreateRequest { key: bytes(name), ..Default::default() };
    let mut watch = Watch::open(client, create).await.unwrap();
    assert!(!watch.next().await.canceled);
    watch
}

async fn reason_for_end(watch: &mut Watch) -> String {
    let response = watch.next().await;
    assert!(response.canceled && response.events.is_empty(), "{response:?}");
    response.cancel_reason
}

#[tokio::test]
async fn a_watcher_resumes_after_its_token_was_replaced() {
    let servers = Servers::start(1, quick(1));
    let client = servers.client(0).await;
    enable(&client).await;
    let (root, old) = (logged_in(&client, "root").await, logged_in(&client, "ann").await);
    let (mut open, mut unused) = (watch(&old, "app/key").await, watch(&old, "app/key").await);
    unused.send(WatchAction::Cancel(Default::default()));
    assert!(unused.next().await.canceled);
    change(&root, DISABLE, Empty {}).await;
    let mut between = watch(&old, "app/key").await;
    change(&client, ENABLE, Empty {}).await;
    let new = logged_in(&client, "ann").await;
    let start_revision = put(&new, "app/key", "after", 0).await;
    let create = WatchCreateRequest { key: bytes("app/key"), start_revision, ..Default::default() };
    unused.send(WatchAction::Create(create.clone()));
    for stream in [&mut open, &mut unused, &mut between] {
        let end = tokio::time::timeout(PATIENCE, stream.responses.message()).await.unwrap();
        let end = end.unwrap_err();
        assert_eq!(end.code(), slotcask_etcd::Code::Unavailable);
        assert!(end.message().ends_with(INVALID), "{end:?}");
    }
    // A client that comes back with the old token must stop trying.
    let refused = Watch::open(&old, create.clone()).await.unwrap().next().await;
    assert!(refused.canceled && refused.cancel_reason.ends_with(INVALID), "{refused:?}");
    let mut resumed = Watch::open(&new, create).await.unwrap();
    assert!(!resumed.next().await.canceled);
    assert_eq!(events(&resumed.next().await)[0].kv.as_ref().unwrap().value, "after");
}

#[tokio::test]
async fn a_withdrawal_on_one_member_ends_the_streams_on_another() {
    let servers = Servers::start(3, quick(3));
    let (first, other) = (servers.client(0).await, servers.client(1).await);
    let mut open = watch(&other, "app/key").await;
    enable(&first).await;
    assert!(reason_for_end(&mut open).await.ends_with(ANONYMOUS));

    let (root, ann) = (logged_in(&first, "root").await, logged_in(&other, "ann").await);
    change(&root, GRANT_PERMISSION, below("job")).await;
    let campaign = |lease| CampaignRequest { name: bytes("job"), lease, value: bytes("first") };
    change(&root, CAMPAIGN, campaign(grant(&root, 600).await)).await;
    let (lease, candidate) = (grant(&ann, 600).await, ann.clone());
    let waiting =
        tokio::spawn(async move { candidate.call::<_, Empty>(LOCK, campaign(lease)).await });
    until("the candidate", async || get(&ann, &format!("job/{lease:x}")).await).await;
    let observed =
        ann.responses::<_, LeaderResponse>(OBSERVE, LeaderRequest { name: bytes("job") });
    let mut observed = observed.await.unwrap();
    assert_eq!(observed.message().await.unwrap().unwrap().kv.unwrap().value, "first");
    let renewed = ann.stream::<_, LeaseResponse>(KEEP_ALIVE, LeaseId { id: lease }).await;
    let (renewals, mut renewed) = renewed.unwrap();
    assert_eq!(renewed.message().await.unwrap().unwrap().ttl, 600);
    // One stream has a watcher that keeps its permission, and one that loses it.
    let mut both = watch(&ann, "app/key").await;
    both.send(watch_of(bytes("job/key"), Bytes::new()).action.unwrap());
    let lost = both.next().await.watch_id;

    let Permission { key, range_end, .. } = below("job").perm.unwrap();
    let revoke = AuthRoleRevokePermissionRequest { role: "app".into(), key, range_end };
    change(&root, REVOKE_PERMISSION, revoke).await;
    put(&root, "job/key", "hidden", 0).await;
    put(&root, "app/key", "shown", 0).await;
    let end = both.next().await;
    assert_eq!((end.watch_id, end.canceled, end.events.len()), (lost, true, 0));
    assert_eq!(end.cancel_reason, format!("rpc error: code = PermissionDenied desc = {DENIED}"));
    assert_eq!(events(&both.next().await)[0].kv.as_ref().unwrap().value, "shown");
    assert_eq!(observed.message().await.unwrap_err().message(), DENIED);
    assert_eq!(waiting.await.unwrap().unwrap_err().message(), DENIED);
    renewals.send(LeaseId { id: lease }).unwrap();
    assert_eq!(renewed.message().await.unwrap_err().message(), DENIED);

    // No key changes here, so the change of the password itself must wake the stream.
    let (name, password) = ("ann".into(), "another".into());
    let new = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    change(&root, CHANGE_PASSWORD, new).await;
    assert!(reason_for_end(&mut both).await.ends_with(INVALID));
}

#[tokio::test]
async fn leases_expire_and_old_revisions_are_compacted_without_a_caller() {
    let servers = Servers::start(1, &[quick(1), &["--etcd-keep-revisions", "2"]].concat());
    let client = servers.client(0).await;
    put(&client, "app/key", "value", grant(&client, 2).await).await;
    enable(&client).await;
    let ann = logged_in(&client, "ann").await;
    until("the end of the lease", async || get(&ann, "app/key").await.is_none().then_some(()))
        .await;
    let old = RangeRequest { revision: put(&ann, "app/key", "old", 0).await, ..key("app/key") };
    let error = until("a compaction", async || {
        put(&ann, "app/key", "new", 0).await;
        ann.call::<_, RangeResponse>(RANGE, old.clone()).await.err()
    });
    assert!(error.await.message().ends_with("compacted"));
}
