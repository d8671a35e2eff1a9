//! Backups, followers and reshards of large tables.

use super::{fill, filled, key, rows, stats, value};
use crate::common::copies::{follow, lead};
use crate::common::{ROOT, real_store, store, store_with, tiny, world};
use crate::layers::until;
use slotcask::{
    Durability, Follower, LargeMap, Leader, LeaderOptions, Options, Store, WriteOptions, tools,
};
use slotcask_testing::wait::PATIENCE;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn a_backup_is_one_moment_although_merges_go_on_and_it_needs_no_sequences_for_loaded_rows() {
    let (env, _) = world(1);
    let options = tiny(1).segment_size(512 << 10).log_size(4 << 20);
    let store = options.clone().open_in(env.clone(), ROOT).unwrap();
    let map: LargeMap<String, String> =
        store.load_map("m", (0..20_000).map(|at| (key(at), value(at, 1)))).unwrap();
    let (table, calls) = (map.table(), AtomicU64::new(0));
    let meanwhile = |_| {
        if calls.fetch_add(1, Relaxed) == 1 {
            table.clear_range(key(100)..key(200)).unwrap();
            table.clear_range(key(19_000)..).unwrap();
            fill(table, 50, 2);
            store.checkpoint().unwrap();
            assert!(store.merge().unwrap());
        }
    };
    let report = store.backup_with("/backup", &meanwhile).unwrap();
    assert!(report.sequences[0] < 100, "{report:?}");
    let copy = options.open_in(env, "/backup").unwrap();
    assert!(rows(copy.large_map::<String, String>("m").unwrap().table()) == rows(table));
    assert_eq!(table.len().unwrap(), 18_900);
}

#[test]
fn a_reshard_keeps_rows_types_and_expiry_times() {
    let (store, disk) = store(2, 2);
    let map = store.large_map::<String, String>("m").unwrap();
    fill(map.table(), 400, 1);
    map.put_with(&key(7), &value(7, 1), &WriteOptions::new().ttl(Duration::from_secs(600)))
        .unwrap();
    let expiry = map.expiry(&key(7)).unwrap().unwrap().deadline_ms();
    store.close().unwrap();
    let env = slotcask_io::sim::env_of(3, &disk);
    assert_eq!(tools::reshard(&env, Path::new(ROOT), Path::new("/copy"), 3).unwrap().rows, 400);
    let copy = Options::new().background(false).open_in(env, "/copy").unwrap();
    assert!(copy.large_map::<u64, u64>("m").is_err());
    let table = copy.open_large("m").unwrap();
    assert_eq!(
        (rows(&table), table.expiry(key(7)).unwrap().unwrap().deadline_ms()),
        (filled(0..400, 1), expiry)
    );
}

#[test]
fn a_follower_gets_a_first_copy_later_changes_and_loads() {
    let options = Options::new()
        .shards(2)
        .segment_size(256 << 10)
        .log_size(4 << 20)
        .durability(Durability::Buffered);
    let (dir, store) = real_store(options);
    let load = |name: &str| -> LargeMap<String, String> {
        store.load_map(name, (0..3000).map(|at| (key(at), value(at, 1)))).unwrap()
    };
    let table = load("early").table().clone();
    let leader = lead(&store);
    let follower = follow(dir.path().join("copy"), &leader, Options::new());
    fill(&table, 2000, 2);
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    table.clear_range(key(500)..key(2500)).unwrap();
    table.erase(key(0)).unwrap();
    load("late");
    store.sync().unwrap();
    leader.wait_replicas(1, PATIENCE).unwrap();
    let copy = follower.store().unwrap();
    assert_eq!(
        rows(&copy.open_large("early").unwrap()),
        [filled(1..500, 2), filled(2500..3000, 1)].concat()
    );
    assert_eq!(copy.large_map::<String, String>("late").unwrap().len().unwrap(), 3000);
    assert!(
        stats(&copy).large_files > 0 && copy.open_large("late").unwrap().put("k", "v").is_err()
    );
}

#[test]
fn a_running_follower_undoes_the_rows_that_its_new_leader_lacks() {
    let (dir, store) = real_store(Options::new().log_size(32 << 20));
    let table = store.large("t").unwrap();
    let cask = store.cask("c").unwrap();
    table.put("shared", "1").unwrap();
    let leader = lead(&store);
    let address = leader.address();
    let [heir, ahead] = ["heir", "ahead"].map(|name| {
        let follower = follow(dir.path().join(name), &leader, Options::new());
        assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
        follower
    });
    heir.stop();
    cask.put("lost", "2").unwrap();
    table.put("lost", "2").unwrap();
    wait_for(&ahead, "lost");
    drop(leader);
    store.close().unwrap();

    let store = Options::new().promote_copy(true).open(dir.path().join("heir")).unwrap();
    let _leader = Leader::start(&store, LeaderOptions::new(address)).unwrap();
    let table = store.open_large("t").unwrap();
    store.cask("c").unwrap().put("new", "3").unwrap();
    table.put_many(&[("new", "3"), ("newer", "4")]).unwrap();
    wait_for(&ahead, "newer");
    let copy = ahead.store().unwrap();
    let found: Vec<_> = copy.open_cask("c").unwrap().iter().map(Result::unwrap).collect();
    assert_eq!(found, [(b"new".to_vec(), b"3".to_vec())]);
    assert_eq!(rows(&copy.open_large("t").unwrap()), rows(&table));
}

fn wait_for(follower: &Follower, key: &str) {
    let has_it =
        |store: Store| store.open_large("t").and_then(|table| table.contains(key)).unwrap_or(false);
    until(key, || follower.store().is_some_and(has_it));
}

#[test]
fn a_backup_spills_each_table_before_it_fills_the_next() {
    let (store, disk) = store_with(4, tiny(1).segment_size(512 << 10).log_size(4 << 20));
    (0..10).for_each(|number| fill(&store.large(&format!("t{number}")).unwrap(), 100, 1));
    let files = AtomicU64::new(0);
    let count = |_| {
        let is_layer = |path: &Path| {
            path.starts_with("/backup") && path.extension().is_some_and(|it| it == "rows")
        };
        files.fetch_max(
            disk.files().iter().filter(|(path, _)| is_layer(path)).count() as u64,
            Relaxed,
        );
    };
    store.backup_with("/backup", &count).unwrap();
    assert_eq!(files.into_inner(), 9);
}
