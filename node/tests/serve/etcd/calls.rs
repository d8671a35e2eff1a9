//! Calls that wait, take time, or span a restart.

use super::*;
use slotcask_etcd::wire::*;

#[tokio::test]
async fn keys_history_and_leases_survive_a_kill() {
    let mut servers = Servers::start(1, &[]);
    let client = servers.client(0).await;
    let (lasting, first) = (grant(&client, 1000).await, put(&client, "key", "1", 0).await);
    put(&client, "key", "2", lasting).await;
    put(&client, "brief", "", grant(&client, 2).await).await;
    servers.restart(0);
    let client = servers.client(0).await;
    let create =
        WatchCreateRequest { range_end: bytes("\0"), start_revision: first, ..Default::default() };
    let (mut watch, mut found) = (Watch::open(&client, create).await.unwrap(), Vec::new());
    while found.len() < 4 {
        found.extend(
            events(&watch.next().await).into_iter().map(|it| (it.kind, it.kv.unwrap().key)),
        );
    }
    let expected = [(0, "key"), (0, "key"), (0, "brief"), (Event::DELETE, "brief")];
    assert_eq!(found, expected.map(|(kind, key)| (kind, bytes(key))));
    assert_eq!(get(&client, "key").await.unwrap().lease, lasting);
}

#[tokio::test]
async fn candidates_lead_in_turn_and_one_that_leaves_is_withdrawn() {
    let servers = Servers::start(1, &[]);
    let client = servers.client(0).await;
    let name = || bytes("job");
    let observe =
        client.responses("/v3electionpb.Election/Observe", LeaderRequest { name: name() });
    let mut leaders: Streaming<LeaderResponse> = observe.await.unwrap();
    let mut observed = async || leaders.message().await.unwrap().unwrap().kv.unwrap().value;
    let has = async |count| (range(&client, everything()).await.count == count).then_some(());
    let mut candidates = Vec::new();
    for (count, value) in (1..).zip(["first", "leaves", "expires", "last"]) {
        let (client, lease) = (client.clone(), grant(&client, 1000).await);
        let request = CampaignRequest { name: name(), lease, value: bytes(value) };
        let won = async move { client.call::<_, CampaignResponse>(CAMPAIGN, request).await };
        candidates.push((lease, tokio::spawn(won)));
        until("a candidate", async || has(count).await).await;
    }
    let [(_, first), (_, leaves), (id, expires), (_, last)] = candidates.try_into().unwrap();
    assert_eq!(observed().await, "first");
    leaves.abort();
    until("a withdrawal", async || has(3).await).await;
    client.call::<_, HeaderResponse>(REVOKE, LeaseId { id }).await.unwrap();
    assert_eq!(expires.await.unwrap().unwrap_err().message(), "election: not leader");
    let proclaim =
        ProclaimRequest { leader: first.await.unwrap().unwrap().leader, value: bytes("news") };
    client.call::<_, HeaderResponse>(PROCLAIM, proclaim.clone()).await.unwrap();
    assert_eq!(observed().await, "news");
    assert!(!last.is_finished());
    client.call::<_, HeaderResponse>(RESIGN, proclaim).await.unwrap();
    last.await.unwrap().unwrap();
    assert_eq!(observed().await, "last");
}

#[tokio::test]
async fn a_large_revision_arrives_in_fragments_and_idle_watchers_get_progress() {
    let servers =
        Servers::start(1, &["--etcd-progress-interval", "100ms", "--etcd-keep-revisions", "3"]);
    let client = servers.client(0).await;
    for key in ["a", "b", "c"] {
        put(&client, key, &"x".repeat(900_000), 0).await;
    }
    let (prev_kv, fragment, progress_notify, range_end) = (true, true, true, bytes("\0"));
    let create =
        WatchCreateRequest { range_end, prev_kv, fragment, progress_notify, ..Default::default() };
    let mut watch = Watch::open(&client, create).await.unwrap();
    assert!(watch.next().await.created);
    let progress = watch.next().await;
    assert_eq!(
        (progress.watch_id, progress.events.len(), progress.header.unwrap().revision),
        (0, 0, 4)
    );
    let all = DeleteRangeRequest { key: bytes("a"), range_end: bytes("z"), prev_kv: false };
    client.call::<_, DeleteRangeResponse>(DELETE, all).await.unwrap();
    let first =
        until("events", async || Some(watch.next().await).filter(|it| !it.events.is_empty())).await;
    let parts = [first, watch.next().await].map(|part| (part.events.len(), part.fragment));
    assert_eq!(parts, [(2, true), (1, false)]);
    let old = || client.call::<_, RangeResponse>(RANGE, RangeRequest { revision: 1, ..key("a") });
    until("a compaction", async || old().await.err()).await;
    assert_eq!(range(&client, RangeRequest { revision: 2, ..key("a") }).await.count, 1);
}

#[tokio::test]
async fn a_holder_that_renews_keeps_its_lease_through_a_failover() {
    let mut servers = Servers::start(3, &[]);
    let leader = servers.leader().await;
    let client = servers.client((leader + 1) % 3).await;
    let (id, abandoned) = (grant(&client, 5).await, grant(&client, 6).await);
    put(&client, "held", "", id).await;
    put(&client, "abandoned", "", abandoned).await;
    servers.kill(leader);
    until("an expiry", async || {
        let mut renewals =
            client.responses::<_, LeaseResponse>(KEEP_ALIVE, LeaseId { id }).await.ok()?;
        assert_eq!(renewals.message().await.ok()??.ttl, 5);
        let found: RangeResponse = client.call(RANGE, key("abandoned")).await.ok()?;
        found.kvs.is_empty().then_some(())
    })
    .await;
    assert!(get(&client, "held").await.is_some());
}

#[tokio::test]
async fn members_share_batches_with_redis_and_change_by_etcds_calls() {
    let servers = Servers::start(3, &[]);
    let client = servers.client(0).await;
    let redis = servers.redis[0].parse().unwrap();
    // An election may fail any call.
    let ask = move |command: &str, expected: &str| {
        let answer = || crate::common::Client::to(redis).ask_or_end(command);
        crate::common::wait_for(command, || (answer() == expected).then_some(()));
    };
    let other = tokio::task::spawn_blocking(move || {
        for count in 0..30 {
            ask(&format!("SET key {count}"), "OK");
            ask("GET key", &format!("'{count}'"));
        }
        ask("FLUSHALL", "OK");
    });
    let mut count = 0;
    while count < 50 || !other.is_finished() {
        let put = client.call::<_, PutResponse>(PUT, pair("key", "value", 0)).await;
        count += i64::from(put.is_ok());
    }
    other.await.unwrap();
    let found = get(&client, "key").await.unwrap();
    assert!(found.version >= count && found.mod_revision == found.version + 1, "{found:?}");
    let members = until("announcements", async || {
        let list = client.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default());
        let MembersResponse { members, .. } = list.await.unwrap();
        members.iter().all(|member| member.client_urls.len() == 1).then_some(members)
    })
    .await;
    let id = |at: usize| {
        let url = [format!("http://{}", servers.addresses[at])];
        MemberId { id: members.iter().find(|member| member.client_urls == url).unwrap().id }
    };
    let mut hashes = Vec::new();
    for at in 0..3 {
        let (client, request) = (servers.client(at).await, HashRequest { revision: 50 });
        let hash = client.call::<_, HashResponse>("/etcdserverpb.Maintenance/HashKV", request);
        hashes.push(hash.await.unwrap().hash);
    }
    assert_eq!(hashes, [hashes[0]; 3]);
    let hand_over =
        || client.call::<_, HeaderResponse>("/etcdserverpb.Maintenance/MoveLeader", id(1));
    until("a new leader", async || hand_over().await.ok()).await;
    until("its term", async || (status(&client).await.leader == id(1).id).then_some(())).await;
    let remove = || client.call::<_, MembersResponse>("/etcdserverpb.Cluster/MemberRemove", id(2));
    let is_gone = |error: Status| error.message() == "etcdserver: member not found";
    until("a removal", async || remove().await.is_err_and(is_gone).then_some(())).await;
    let list =
        client.call("/etcdserverpb.Cluster/MemberList", MemberListRequest { linearizable: true });
    assert_eq!(list.await.map(|list: MembersResponse| list.members.len()).unwrap(), 2);
}

#[tokio::test]
async fn a_watch_from_a_negative_revision_is_refused_and_its_stream_continues() {
    let servers = Servers::start(1, &[]);
    let client = servers.client(0).await;
    let revision = put(&client, "key", "1", 0).await;
    let from = |start_revision| WatchCreateRequest {
        key: bytes("key"),
        start_revision,
        ..Default::default()
    };
    let mut watch = Watch::open(&client, from(-1)).await.unwrap();
    for next in [i64::MIN, revision] {
        let refusal = watch.next().await;
        assert_eq!((refusal.watch_id, refusal.created, refusal.canceled), (-1, true, true));
        assert_eq!(refusal.cancel_reason, "etcdserver: mvcc: required revision has been compacted");
        watch.send(WatchAction::Create(from(next)));
    }
    assert_eq!(watch.next().await.watch_id, 0);
    assert_eq!(events(&watch.next().await).len(), 1);
}
