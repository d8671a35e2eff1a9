//! Imports and snapshots copy keys, leases and the revision.

use super::*;
use crate::common::{json, run};
use slotcask_etcd::wire::*;

#[tokio::test]
async fn an_import_and_a_restored_snapshot_equal_their_source() {
    let source = Servers::start(1, &[]);
    let client = source.client(0).await;
    let id = grant(&client, 5000).await;
    for number in 0..150 {
        put(
            &client,
            &format!("key/{}", number % 100),
            &"v".repeat(number * 100),
            id * (number as i64 % 2),
        )
        .await;
    }
    let mut parts = client.responses("/etcdserverpb.Maintenance/Snapshot", Empty {}).await.unwrap();
    let mut snapshot = Vec::new();
    while let Some(SnapshotResponse { blob, .. }) = parts.message().await.unwrap() {
        snapshot.extend(blob);
    }
    assert_eq!(snapshot.len() % 512, 32, "etcdctl expects this");
    let file = source.place.path("snapshot").display().to_string();
    std::fs::write(&file, &snapshot).unwrap();
    for (verb, from) in [("import", &source.addresses[0]), ("restore", &file)] {
        let place = Place::new();
        let dir = place.path("db-0").display().to_string();
        let copied = json(&["etcd", verb, from, &dir], 0);
        assert_eq!([&copied["keys"], &copied["leases"], &copied["source_revision"]], [100, 1, 151]);
        // The source of a snapshot has gone on, for an unknown number of revisions.
        let next = copied["revision"].as_i64().unwrap() + 1;
        assert!(if verb == "import" { next == 152 } else { next > 1 << 50 }, "{next}");
        run(&["etcd", verb, from, &dir], 2);
        let target = Servers::start_in(place, 1, &[]);
        let copy = target.client(0).await;
        assert_eq!(range(&copy, everything()).await.kvs, range(&client, everything()).await.kvs);
        let create =
            WatchCreateRequest { key: bytes("key/1"), start_revision: 151, ..Default::default() };
        let mut watch = Watch::open(&copy, create).await.unwrap();
        assert_eq!(
            [watch.next().await, watch.next().await].map(|it| it.compact_revision),
            [0, if verb == "import" { next } else { next - 1 }]
        );
        let revoked: HeaderResponse = copy.call(REVOKE, LeaseId { id }).await.unwrap();
        assert_eq!(
            (revoked.header.unwrap().revision, range(&copy, everything()).await.count),
            (next, 50)
        );
    }
    let dir = source.place.path("new");
    let mut flipped = snapshot.clone();
    flipped[snapshot.len() / 2] ^= 1;
    for (bytes, code) in
        [(&flipped[..], 3), (&snapshot[..snapshot.len() - 1], 3), (&snapshot[1..], 2)]
    {
        std::fs::write(&file, bytes).unwrap();
        run(&["etcd", "restore", &file, dir.to_str().unwrap()], code);
        assert!(!dir.exists());
    }
    // A directory that was there stays, and is marked.
    std::fs::write(&file, &flipped).unwrap();
    std::fs::create_dir(&dir).unwrap();
    let dir = dir.to_str().unwrap();
    run(&["etcd", "restore", &file, dir], 3);
    assert!(json(&["stat", dir], 2).to_string().contains("not complete"));
    let refusal = json(&["etcd", "import", "http://root:hidden@127.0.0.1:1", dir], 2).to_string();
    assert!(refusal.contains("--user") && !refusal.contains("hidden"), "{refusal}");
}

#[tokio::test]
async fn an_import_keeps_a_key_whose_lease_the_source_has_lost() {
    let mut source = Servers::start(1, &[]);
    let client = source.client(0).await;
    let (lost, kept) = (grant(&client, 5000).await, grant(&client, 5000).await);
    for (key, lease) in [("a", lost), ("b", kept), ("c", lost)] {
        put(&client, key, "", lease).await;
    }
    source.kill(0);
    let place = Place::new();
    let [from, dir] = [&source.place, &place].map(|it| it.path("db-0").display().to_string());
    // The key of a lease's row is `l` and its id.
    run(&["del", &from, "etcd.meta", "--hex", &format!("6c{lost:016x}")], 0);
    source.restart(0);
    assert_eq!(range(&source.client(0).await, everything()).await.count, 3);
    let text = run(&["etcd", "import", &source.addresses[0], &dir], 0);
    let target = Servers::start_in(place, 1, &[]);
    let copied = range(&target.client(0).await, everything()).await;
    assert_eq!(copied.kvs.iter().map(|kv| kv.lease).collect::<Vec<_>>(), [0, kept, 0]);
    assert!(text.contains("warning: the source lacks the lease of 2 keys"), "{text}");
}
