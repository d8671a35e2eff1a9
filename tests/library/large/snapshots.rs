//! A snapshot holds a large table only once that has changed, and a lookup only its own tables.

use super::{fill, key};
use crate::common::{ROOT, files_named, store, timed_world, tiny};
use slotcask::{Index, Store, WriteOptions};
use slotcask_io::SimDisk;
use std::time::Duration;

const AGE: Index<u64, u64> = Index::new("age", 1, |age| vec![*age]);

fn layer_files(store: &Store, disk: &SimDisk) -> usize {
    store.checkpoint().and(store.checkpoint()).unwrap();
    files_named(disk, 0, "layer").len()
}

#[test]
fn a_snapshot_keeps_no_file_of_a_dropped_table() {
    let (store, disk) = store(1, 1);
    let other = store.large("other").unwrap();
    fill(&other, 200, 1);
    assert!(layer_files(&store, &disk) > 0);
    let _snapshot = store.snapshot().unwrap();
    other.put("changed", "since").unwrap();
    store.drop_table("other").unwrap();
    assert_eq!(layer_files(&store, &disk), 0);
}

#[test]
fn an_open_lookup_keeps_only_its_own_tables_and_a_finished_one_nothing() {
    let (store, disk) = store(2, 1);
    let (large, small) = (store.large("large").unwrap(), store.map::<u64, u64>("small").unwrap());
    fill(&large, 200, 1);
    small.put(&1, &1).unwrap();
    let users = store.indexed_map::<u64, u64>("users", &[&AGE]).unwrap();
    users.build_indexes().and(users.put(&1, &41)).and(users.put(&2, &41)).unwrap();
    assert!(layer_files(&store, &disk) > 1);

    let mut found = users.by(&AGE).all(&41);
    assert_eq!(found.next().transpose().unwrap(), Some((1, 41)));
    large.clear_range(key(0)..).and(small.put(&1, &2)).unwrap();
    assert_eq!(layer_files(&store, &disk), 1, "only the file with the range mark");
    assert_eq!(store.stats().unwrap().snapshots.bytes, 0);
    users.remove(&2).unwrap();
    assert_eq!(found.next().transpose().unwrap(), Some((2, 41)));
    assert!(found.next().is_none() && found.next_back().is_none());
    assert_eq!(store.stats().unwrap().snapshots.count, 0);
}

#[test]
fn a_finished_loop_over_a_large_map_keeps_no_file() {
    let (store, disk) = store(3, 1);
    let map = store.load_map("m", (0..100_u64).map(|n| (n, n))).unwrap();
    let map: slotcask::LargeMap<u64, u64> = map;
    let mut pairs = map.iter();
    assert_eq!(pairs.by_ref().count(), 100);
    map.clear().unwrap();
    assert_eq!(layer_files(&store, &disk), 0);
    assert!(pairs.next().is_none());
}

#[test]
fn a_snapshot_has_the_rows_that_a_spill_has_dropped_as_expired() {
    let (env, _disk, clock) = timed_world(4);
    let store = tiny(1).open_in(env, ROOT).unwrap();
    let table = store.large("t").unwrap();
    table.put_with("key", "value", &WriteOptions::new().ttl(Duration::from_secs(1))).unwrap();
    let (older, newer) = (store.snapshot().unwrap(), store.snapshot().unwrap());
    clock.advance(Duration::from_secs(2));
    store.checkpoint().unwrap();
    drop(newer);
    assert_eq!(table.get("key").unwrap(), None);
    assert_eq!(table.at(&older).get("key").unwrap().unwrap(), b"value");
}
