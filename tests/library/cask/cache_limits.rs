//! Cask tables that serve as caches: their limits hold under random writes, and rows that are in use stay longer.

#[cfg(feature = "replication")]
use crate::common::copies::{follow_to_end, lead};
use crate::common::{
    Random, crash_keeping_all, real_store, reopen, store, store_with, tiny, with_seeds,
};
use slotcask::watch::{EventKind, Previous};
use slotcask::{CacheLimits, CaskOptions, CaskTable, Eviction, Options, Store, WriteOptions};
use std::collections::BTreeMap;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn key(number: u64) -> String {
    format!("key {number}")
}

fn rows(table: &CaskTable) -> BTreeMap<Vec<u8>, Vec<u8>> {
    table.iter().map(Result::unwrap).collect()
}

fn store_with_large_log(seed: u64) -> Store {
    store_with(seed, tiny(1).segment_size(1 << 20).log_size(8 << 20)).0
}

/// Size of a row as the limit counts it, without rounding.
fn size(key: &[u8], value: &[u8]) -> u64 {
    (40 + key.len() + value.len()) as u64
}

#[test]
fn limits_hold_after_each_random_write_and_after_a_crash() {
    with_seeds(3, |seed| {
        let (shards, mut random) = (1 + seed as u32 % 3, Random(seed));
        let (store, disk) = store(seed, shards);
        let options = CaskOptions::new().ordered(seed % 2 == 0).rows_max(200).size_max(20_000);
        let table = store.create_cask("cache", &options).unwrap();
        let mut written = BTreeMap::new();
        for number in 0..4_000 {
            let (name, len) = (key(random.below(1_000)), random.below(200) as usize);
            let value = vec![number as u8; len];
            match random.below(10) {
                0 => drop(table.delete(&name).unwrap()),
                1 => {
                    let mut batch = store.batch();
                    batch.put(&table, &name, &value).unwrap();
                    batch.commit().unwrap();
                    written.insert(name.clone().into_bytes(), value);
                }
                _ => {
                    table.put(&name, &value).unwrap();
                    assert_eq!(table.get(&name).unwrap().as_ref(), Some(&value), "{number}");
                    written.insert(name.into_bytes(), value);
                }
            }
            assert!(
                table.len() <= 200 && table.size() <= 20_000,
                "{} {}",
                table.len(),
                table.size()
            );
            if number % 500 == 0 {
                while store.poll().unwrap() {}
            }
        }
        let found = rows(&table);
        assert_eq!(found.len() as u64, table.len());
        assert!(found.len() > 100, "{}", found.len());
        assert!(found.iter().all(|(key, value)| written.get(key) == Some(value)));
        let exact: u64 = found.iter().map(|(key, value)| size(key, value)).sum();
        let rounded = exact + exact / 8 + 8 * found.len() as u64;
        assert!((exact..=rounded).contains(&table.size()), "{exact} {}", table.size());
        store.sync().unwrap();
        let store = reopen(&crash_keeping_all(&disk), shards).unwrap();
        let table = store.open_cask("cache").unwrap();
        assert_eq!(rows(&table), found, "evicted rows are gone for good");
        assert_eq!(table.limits(), CacheLimits::new().rows_max(200).size_max(20_000));
        (0..500).for_each(|number| table.put(key(number), "again").unwrap());
        assert!(table.len() <= 200, "{}", table.len());
    });
}

/// Fills a cache while reading a tenth of the first rows repeatedly. Returns how many of the read rows and of the
/// unread first rows are left.
fn survivors(eviction: Eviction) -> [usize; 2] {
    let (store, _disk) = store(1, 1);
    let table = store.cask("cache").unwrap();
    table.set_limits(CacheLimits::new().rows_max(1_000).eviction(eviction));
    let hour = WriteOptions::new().ttl(Duration::from_secs(3600));
    for number in 0..2_500 {
        table.put_with(key(number), "value", &hour).unwrap();
        for used in (0..number.min(1_000)).step_by(10).filter(|used| used % 50 == number % 50) {
            table.get(key(used)).unwrap();
        }
    }
    let count = |used: bool| {
        let first = (0..1_000).filter(|number| (number % 10 == 0) == used);
        first.filter(|number| table.contains(key(*number)).unwrap()).count()
    };
    [count(true), count(false)]
}

#[test]
fn rows_that_are_read_survive_others() {
    for eviction in [Eviction::Lru, Eviction::Lfu, Eviction::VolatileLru, Eviction::VolatileLfu] {
        let [used, others] = survivors(eviction);
        assert!(used >= 80 && others <= 130, "{eviction:?}: {used} of 100, {others} of 900");
    }
    let [used, others] = survivors(Eviction::Random);
    assert!(used < 60 && others > 130, "{used} of 100, {others} of 900");
}

#[test]
fn a_few_large_rows_with_a_time_to_live_are_found_after_many_small_ones() {
    for eviction in [Eviction::VolatileLru, Eviction::VolatileLfu] {
        let store = store_with_large_log(3);
        let table = store.cask("cache").unwrap();
        table.set_limits(CacheLimits::new().size_max(1 << 20).eviction(eviction));
        let options = WriteOptions::new().ttl(Duration::from_secs(1000));
        let options = options.durability(slotcask::Durability::Buffered);
        for number in 0..10_200 {
            let len = if number < 10_000 { 50 } else { 100_000 };
            table.put_with(key(number), vec![0; len], &options).unwrap();
            assert!(table.make_room(), "{eviction:?}: row {number}");
        }
        assert!(table.size() <= 1 << 20 && !table.is_empty(), "{eviction:?}");
    }
}

#[test]
fn volatile_policies_evict_only_rows_with_a_time_to_live() {
    for eviction in [Eviction::VolatileLru, Eviction::VolatileRandom, Eviction::VolatileTtl] {
        let (store, _disk) = store(2, 2);
        let table = store.cask("cache").unwrap();
        table.set_limits(CacheLimits::new().rows_max(300).eviction(eviction));
        for number in 0..100 {
            table.put(format!("lasting {number}"), "value").unwrap();
        }
        for number in 0..1_000 {
            let options = WriteOptions::new().ttl(Duration::from_secs(100 + number));
            table.put_with(key(number), "value", &options).unwrap();
        }
        assert!(table.len() <= 300 && table.make_room());
        let lasting =
            (0..100).filter(|number| table.contains(format!("lasting {number}")).unwrap());
        assert_eq!(lasting.count(), 100, "{eviction:?}");
        // 200 rows are left. Count how many of them are among the 200 that expire last.
        let latest = (800..1_000).filter(|number| table.contains(key(*number)).unwrap()).count();
        match eviction {
            Eviction::VolatileRandom => assert!(latest < 150, "{latest}"),
            _ => assert!(latest > 150, "{eviction:?}: {latest}"),
        }
        // With no evictable rows, the table exceeds its limit, and `make_room` returns false.
        (0..400).for_each(|number| table.put(format!("more {number}"), "value").unwrap());
        assert_eq!(table.len(), 500, "{eviction:?}");
        assert!(!table.make_room(), "{eviction:?}");
    }
}

#[test]
fn new_limits_apply_to_the_rows_that_are_there() {
    let (store, _disk) = store(3, 1);
    let table = store.cask("cache").unwrap();
    (0..3_000).for_each(|number| table.put(key(number), "value").unwrap());
    table.set_limits(CacheLimits::new().rows_max(500));
    while store.poll().unwrap() {}
    assert!((400..=500).contains(&table.len()), "{}", table.len());
    let evicted = store.stats().unwrap().shards[0].evicted;
    assert_eq!(evicted, 3_000 - table.len());
    table.set_limits(CacheLimits::new());
    (3_000..4_000).for_each(|number| table.put(key(number), "value").unwrap());
    assert!(table.len() >= 1_400);
}

#[test]
fn the_options_of_a_later_opening_change_the_limits() {
    let (store, disk) = store(4, 1);
    let limited = |rows| CaskOptions::new().rows_max(rows);
    store.cask_or_create("cache", limited(10)).unwrap();
    assert_eq!(store.cask("cache").unwrap().limits(), CacheLimits::new().rows_max(10));
    store.cask_or_create("cache", limited(20)).unwrap();
    assert_eq!(store.cask("cache").unwrap().limits(), CacheLimits::new().rows_max(20));
    let map = store.map_with::<u64, u64>("map", limited(30)).unwrap();
    (0..100).for_each(|number| map.put(&number, &number).unwrap());
    assert!(map.len() <= 30 && map.get(&99).unwrap() == Some(99));
    store.close().unwrap();
    let store = reopen(&disk, 1).unwrap();
    assert_eq!(store.cask("cache").unwrap().limits(), CacheLimits::new().rows_max(10));
}

#[test]
fn watchers_and_snapshots_know_what_was_evicted() {
    let store = store_with_large_log(5);
    let table = store.cask_or_create("cache", CaskOptions::new().rows_max(100)).unwrap();
    (0..100).for_each(|number| table.put(key(number), "old").unwrap());
    let before = rows(&table);
    let snapshot = store.snapshot().unwrap();
    let mut watcher = table.watch().previous(true).no_puts().start().unwrap();
    (100..200).for_each(|number| table.put(key(number), "new").unwrap());
    assert_eq!(table.at(&snapshot).iter().map(Result::unwrap).collect::<BTreeMap<_, _>>(), before);
    while store.poll().unwrap() {}
    let mut left = before;
    left.extend((100..200).map(|number| (key(number).into_bytes(), b"new".to_vec())));
    while let Some(event) = watcher.try_next() {
        match event.kind {
            EventKind::Created => {}
            EventKind::Evict { key, previous: Previous::Value(value) } => {
                assert_eq!(left.remove(&key[..]).as_deref(), Some(&value[..]));
            }
            kind => panic!("{kind:?}"),
        }
    }
    assert_eq!(left, rows(&table));
}

fn options() -> Options {
    Options::new().shards(2).log_size(64 << 20)
}

#[test]
fn a_follower_and_a_backup_have_the_rows_of_the_leader() {
    let (dir, store) = real_store(options());
    let table = store.create_cask("cache", &CaskOptions::new().rows_max(500)).unwrap();
    let buffered = WriteOptions::new().durability(slotcask::Durability::Buffered);
    let put = |store: &Store, numbers: std::ops::Range<u64>| {
        let table = store.open_cask("cache").unwrap();
        numbers.for_each(|number| table.put_with(key(number), "value", &buffered).unwrap());
    };
    put(&store, 0..1_000);
    let leader = lead(&store);
    let copy = dir.path().join("copy");
    let follower = follow_to_end(&copy, &leader, options());
    put(&store, 1_000..3_000);
    store.sync().unwrap();
    leader.wait_replicas(1, PATIENCE).unwrap();
    store.backup(dir.path().join("backup")).unwrap();
    let expected = rows(&table);
    assert!((400..=500).contains(&expected.len()), "{}", expected.len());
    assert_eq!(rows(&follower.store().unwrap().open_cask("cache").unwrap()), expected);
    let backup = Store::open(dir.path().join("backup")).unwrap();
    assert_eq!(rows(&backup.open_cask("cache").unwrap()), expected);
    leader.stop();
    store.close().unwrap();
    let promoted = follower.promote().unwrap();
    put(&promoted, 3_000..4_000);
    let count = promoted.open_cask("cache").unwrap().len();
    assert!((400..=500).contains(&count), "{count}");
}

#[test]
fn many_writers_stay_within_the_limits() {
    let (_dir, store) = real_store(options());
    let limits = CaskOptions::new().rows_max(1_000).size_max(1 << 20);
    let table = store.create_cask("cache", &limits).unwrap();
    let buffered = WriteOptions::new().durability(slotcask::Durability::Buffered);
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let (table, buffered) = (&table, &buffered);
            scope.spawn(move || {
                for number in 0..5_000 {
                    table.put_with(format!("{thread} {number}"), "value", buffered).unwrap();
                    // Each writer may have put one row beyond the limit, and not evicted one yet.
                    assert!(table.len() <= 1_004, "{}", table.len());
                }
            });
        }
    });
    assert!((900..=1_000).contains(&table.len()), "{}", table.len());
}

#[test]
fn a_row_larger_than_the_limit_stays_until_the_next_put() {
    let store = store_with_large_log(6);
    let table = store.cask_or_create("cache", CaskOptions::new().size_max(10_000)).unwrap();
    (0..50).for_each(|number| table.put(key(number), "value").unwrap());
    table.put("large", vec![1; 20_000]).unwrap();
    assert_eq!((table.len(), table.contains("large").unwrap()), (1, true));
    table.put("small", "value").unwrap();
    assert_eq!((table.len(), table.contains("small").unwrap()), (1, true));
}
