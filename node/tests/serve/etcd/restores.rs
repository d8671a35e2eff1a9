//! Revisions never go back after a restore, and watchers learn that they have missed events.

use super::*;
use crate::common::run;

#[tokio::test]
async fn a_restored_backup_continues_above_all_earlier_revisions() {
    let mut source = Servers::start(1, &[]);
    let saved = put(&source.client(0).await, "key", "saved", 0).await;
    source.kill(0);
    let (restored, resharded, unrestored) = (Place::new(), Place::new(), Place::new());
    let backup = unrestored.at("db-0");
    run(&["backup", &source.place.at("db-0"), &backup], 0);
    source.restart(0);
    let mut seen = put(&source.client(0).await, "key", "lost", 0).await;
    assert_eq!(seen, saved + 1);
    run(&["restore", &backup, &restored.at("db-0")], 0);
    run(&["reshard", &backup, &resharded.at("db-0"), "--shards", "1"], 0);
    // A server may also be started on the backup itself.
    for place in [restored, resharded, unrestored] {
        let mut servers = Servers::start_in(place, 1, &[]);
        let client = servers.client(0).await;
        let found = range(&client, key("key")).await;
        assert_eq!((&found.kvs[0].value[..], found.kvs[0].mod_revision), (&b"saved"[..], saved));
        let revision = found.header.unwrap().revision;
        assert!(revision > seen, "{revision} after {seen}");
        let create = WatchCreateRequest {
            key: bytes("key"),
            start_revision: seen + 1,
            ..Default::default()
        };
        let mut watch = Watch::open(&client, create).await.unwrap();
        let responses = [watch.next().await, watch.next().await];
        assert_eq!(responses.map(|it| it.compact_revision), [0, revision]);
        // A restart is no restore.
        servers.restart(0);
        seen = put(&servers.client(0).await, "key", "new", 0).await;
        assert_eq!(seen, revision + 1);
    }
}
