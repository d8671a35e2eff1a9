//! What only a store has: shards, fixed tables, size limits, loads, contended puts, and reads from memory.

use super::open;
use super::shared::users::{CITY, User, own_user};
use crate::common::{ROOT, assert_says, crash, real_store, store_with, tiny, world};
use slotcask::{
    CacheLimits, CaskOptions, Durability, Error, Index, IndexedMap, Options, WriteOptions,
};
use slotcask_io::sim::env_of;
use slotcask_testing::wait::waker;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

const LOW: Index<u64, u8> = Index::new("low", 1, |value| vec![*value as u8]);

#[test]
fn maps_that_indexes_cannot_follow_are_refused() {
    let options = tiny(2).independent_shards(true);
    let store = options.open_in(world(1).0, ROOT).unwrap();
    let spread = store.map::<u32, User>("spread").unwrap();
    assert_says(
        &store.indexed_map::<u32, User>("spread", &[&CITY]).unwrap_err(),
        &["several shards", "reshard"],
    );
    let cache =
        store.map_with::<u32, User>("cache", CaskOptions::new().pinned(1).rows_max(9)).unwrap();
    assert_says(&IndexedMap::new(cache, &[&CITY]).unwrap_err(), &["size limit"]);
    let users = store.indexed_map::<u32, User>("users", &[&CITY]).unwrap();
    spread.put(&1, &own_user(1, 0)).unwrap();
    assert!(!store.has_guards(), "declaring changes nothing");

    users.build_indexes().unwrap();
    let table = store.open_cask("users").unwrap();
    table.set_limits(CacheLimits::new().rows_max(1));
    assert_eq!(table.limits(), CacheLimits::new());
    assert!(store.map_with::<u32, User>("users", CaskOptions::new().rows_max(1)).is_err());
}

#[test]
fn a_load_and_a_split_transaction_meet_the_guard() {
    let (store, _dir) = open();
    let users = store.indexed_map::<u32, User>("users", &[&CITY]).unwrap();
    let early = store.begin(&WriteOptions::new()).unwrap();
    early.put(&users, &1, &own_user(1, 0)).unwrap();
    users.build_indexes().unwrap();
    assert!(!store.commit(early).unwrap());
    let rows = (0..50_000_u32).map(|key| (key.to_le_bytes(), [0; 100]));
    assert!(matches!(
        store.open_cask("users").unwrap().load(rows),
        Err(Error::IndexNotDeclared { .. })
    ));
    assert!(users.is_empty());
}

#[test]
fn plain_writers_of_a_fixed_table_stop_at_the_guard() {
    let (_dir, store) = real_store(Options::new().durability(Durability::Buffered));
    for round in 0..10 {
        let plain = store.map::<u64, u64>(&format!("map-{round}")).unwrap();
        plain.put_with(&1000, &1, &WriteOptions::new().ttl(Duration::from_secs(3600))).unwrap();
        let indexed = IndexedMap::new(plain.clone(), &[&LOW]).unwrap();
        std::thread::scope(|scope| {
            let write = || (0..).find_map(|number| plain.put(&(number % 301), &number).err());
            let writers = [(); 3].map(|()| scope.spawn(write));
            super::shared::until("the writers", || plain.len() > 300);
            indexed.build_indexes().unwrap();
            assert!(
                writers
                    .into_iter()
                    .all(|it| matches!(it.join().unwrap(), Some(Error::IndexNotDeclared { .. })))
            );
        });
        assert_eq!(indexed.verify_indexes().unwrap(), 302);
    }
}

#[test]
fn a_value_in_memory_is_read_at_the_first_poll() {
    let (store, _disk) = store_with(1, tiny(1));
    let (fixed, cask) =
        (store.map::<u64, u64>("fixed").unwrap(), store.map::<String, u64>("cask").unwrap());
    fixed.put(&1, &2).and(cask.put("a", &3)).unwrap();
    let mut context = Context::from_waker(Waker::noop());
    assert!(matches!(pin!(fixed.get_async(&1)).poll(&mut context), Poll::Ready(Ok(Some(2)))));
    assert!(matches!(pin!(cask.get_async("a")).poll(&mut context), Poll::Ready(Ok(Some(3)))));
    assert!(matches!(pin!(cask.get_async("b")).poll(&mut context), Poll::Ready(Ok(None))));
}

#[test]
fn a_range_of_any_size_is_deleted_from_both_kinds_of_tables() {
    let (store, disk) = store_with(1, tiny(1).log_size(1 << 20));
    let maps = [
        store.map::<u32, u8>("fixed").unwrap(),
        store.map_with("cask", CaskOptions::new()).unwrap(),
    ];
    for map in &maps {
        map.put_many(&(0..10_000).map(|key| (key, 0)).collect::<Vec<_>>()).unwrap();
        assert_eq!(map.delete_range(1..9_999).unwrap(), 9_998);
    }
    let store = tiny(1).log_size(1 << 20).open_in(env_of(2, &crash(&disk)), ROOT).unwrap();
    for name in ["fixed", "cask"] {
        assert!(store.map::<u32, u8>(name).unwrap().keys().map(Result::unwrap).eq([0, 9_999]));
    }
}

#[test]
fn a_drop_ends_the_wait_of_a_worker_whatever_the_number_of_shards() {
    let (_dir, store) = real_store(Options::new().shards(4).log_size(32 << 20));
    for _ in 0..10 {
        let queue = store.queue::<u8>("queue", slotcask::Retry::attempts(1)).unwrap();
        let (bell, rung) = std::sync::mpsc::channel();
        let waker = waker(move || _ = bell.send(()));
        let mut take = pin!(queue.take_async(1, Duration::MAX, Duration::MAX));
        let mut poll = || take.as_mut().poll(&mut Context::from_waker(&waker));
        // The take waits once its steps ring no more.
        while poll().is_pending() && rung.recv_timeout(Duration::from_millis(50)).is_ok() {}
        std::thread::scope(|scope| {
            scope.spawn(|| store.drop_table("queue").unwrap());
            let ended = loop {
                rung.recv_timeout(Duration::from_secs(120)).expect("the take is woken");
                if let Poll::Ready(ended) = poll() {
                    break ended;
                }
            };
            assert!(matches!(ended, Err(Error::TableDropped { .. })));
        });
    }
}

#[test]
fn a_cache_takes_no_indexes_while_its_limits_are_lifted() {
    let (store, _dir) = open();
    let cache = store.map_with::<u64, u64>("cache", CaskOptions::new().rows_max(9)).unwrap();
    store.open_cask("cache").unwrap().set_limits(CacheLimits::new());
    assert_says(&IndexedMap::new(cache, &[&LOW]).unwrap_err(), &["size limit"]);
}

#[test]
fn a_migration_into_a_small_cache_ends() {
    let (store, _dir) = open();
    let old = store.map::<u64, u64>("old").unwrap();
    old.put_many(&(0..1000_u64).map(|n| (n, n)).collect::<Vec<_>>()).unwrap();
    let cache = store.map_with::<u64, u64>("cache", CaskOptions::new().rows_max(9)).unwrap();
    let mut calls = 0;
    let migrated = store.migrate_rows("001", &old, &cache, |key, value| {
        calls += 1;
        assert!(calls < 5000, "the migration keeps starting over");
        Some((key, value))
    });
    assert!(migrated.unwrap() && !cache.is_empty());
}
