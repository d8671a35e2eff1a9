//! Tests of the pages of ordered cask tables. Threads read rows while a writer splits, packs and evicts their pages. The
//! random workloads are in `models::tables`.

use crate::common::{ROOT, tiny};
use crate::planted;
use slotcask::{CaskOptions, CaskTable, Durability, Options, Store, WriteOptions};
use slotcask_io::sim::{OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

type Pair = (Vec<u8>, Vec<u8>);

fn options(shards: u32, value_cache: u64) -> Options {
    let options = tiny(shards).segment_size(256 << 10).log_size(u64::from(shards) * (6 << 18));
    options.durability(Durability::Buffered).value_cache(value_cache)
}

fn ordered() -> CaskOptions {
    CaskOptions::new().ordered(true).key_len_max(4000)
}

fn open(disk: &SimDisk, options: Options) -> (Store, CaskTable) {
    let store = options.open_in(env_of(1, disk), ROOT).unwrap();
    let table = store.cask_or_create("c", ordered()).unwrap();
    (store, table)
}

fn reads(disk: &SimDisk) -> u64 {
    disk.op_count(OpFilter::Kind(OpKind::Read))
}

fn numbered(number: u64) -> [u8; 8] {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes()
}

#[test]
fn an_opening_reads_only_the_keys_of_large_values() {
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
    let open = |disk: &SimDisk| {
        let env = Env { clock: clock.clone(), ..env_of(1, disk) };
        let store = options(1, 0).open_in(env, ROOT)?;
        store.cask_or_create("c", ordered()).map(|table| (store, table))
    };
    // Some keys reach into the next block.
    let key = |n: u64| format!("key {n:03} {}", "-".repeat(n as usize % 4 * 1300)).into_bytes();
    let (store, table) = open(&disk).unwrap();
    let brief = WriteOptions::new().ttl(Duration::from_secs(60));
    for n in 0..100 {
        let options = if n % 3 == 0 { brief } else { WriteOptions::new() };
        table.put_with(key(n), vec![n as u8; 50_000], &options).unwrap();
    }
    (90..100).for_each(|n| assert!(table.delete(key(n)).unwrap()));
    store.rotate().unwrap();
    store.close().unwrap();

    // A damaged value shows that it was not read.
    let damaged = |wanted: &[u8]| {
        let disk = disk.fork();
        let (path, at) = (disk.files().into_iter())
            .find_map(|(path, _)| {
                let bytes = disk.read_all(&path)?;
                Some((path, bytes.windows(wanted.len()).position(|found| found == wanted)?))
            })
            .unwrap();
        disk.flip_bit(&path, 8 * at as u64);
        disk
    };
    // With key lists, the opening reads no record at all. Hints of earlier releases have none.
    let (_, table) = open(&damaged(&[7; 1000])).unwrap();
    assert!(table.scan().unwrap().keys().map(Result::unwrap).eq((0..90).map(key)));
    for hint in crate::common::files_named(&disk, 0, "hint") {
        let bytes = disk.read_all(&hint).unwrap();
        let list = bytes.chunks(4096).position(|block| block[8..12] == *b"SCHK");
        disk.put_file(&hint, &bytes[..list.map_or(bytes.len(), |block| block * 4096)]);
    }
    let (_, table) = open(&damaged(&[7; 1000])).unwrap();
    assert!(matches!(table.get(key(7)), Err(slotcask::Error::Corrupt { .. })));
    assert_eq!(table.get(key(8)).unwrap(), Some(vec![8; 50_000]));
    assert!(table.scan().unwrap().keys().map(Result::unwrap).eq((0..90).map(key)));
    clock.advance(Duration::from_secs(60));
    let lasting = (0..90).filter(|n| n % 3 > 0).map(key);
    assert!(table.scan().unwrap().keys().map(Result::unwrap).eq(lasting));
    assert!(matches!(open(&damaged(b"key 020")), Err(slotcask::Error::Corrupt { .. })));
}

/// Eviction removes rows by hash, so evicted rows stay in the table's pages for a while.
#[test]
fn evicted_rows_are_gone_from_gets_and_ranges() {
    let disk = SimDisk::new(SimOptions::default());
    let store = options(1, 4 << 20).open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &ordered().rows_max(100)).unwrap();
    (0..1000).for_each(|number| table.put(numbered(number), [1; 20]).unwrap());
    let mut left: Vec<Pair> = table.iter().map(Result::unwrap).collect();
    left.sort();
    assert!(table.scan().unwrap().map(Result::unwrap).eq(left.iter().cloned()));
    assert_eq!(table.scan().unwrap().keys().count(), left.len());
    assert_eq!(table.at(&store.snapshot().unwrap()).scan().unwrap().count(), left.len());
    let found = (0..1000).filter(|number| table.contains(numbered(*number)).unwrap());
    assert_eq!(found.count(), left.len());
    assert_eq!(table.delete_prefix([]).unwrap(), left.len() as u64);
}

/// A writer increments counters in some rows, and puts and deletes other rows between them. Readers must always find
/// the counters, with at least the value of the last completed put.
fn race(puts: u64) {
    const COUNTERS: u64 = 24;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = open(&disk, options(1, 8 << 10));
    let value = |count: u64| count.to_le_bytes().repeat(4 + count as usize % 30);
    let counts: BTreeMap<[u8; 8], AtomicU64> =
        (0..COUNTERS).map(|number| (numbered(number), AtomicU64::new(0))).collect();
    counts.keys().for_each(|key| table.put(key, value(0)).unwrap());
    let check = |found: &[u8], least: u64| {
        let count = u64::from_le_bytes(*found.first_chunk().unwrap());
        assert!(count >= least && found == value(count), "{count} after {least}");
    };
    let is_done = AtomicBool::new(false);
    let read = |scans: bool| {
        while !is_done.load(Ordering::Relaxed) {
            for (key, count) in &counts {
                let least = count.load(Ordering::Acquire);
                check(&table.get(key).unwrap().unwrap(), least);
            }
            for descends in [false, true].into_iter().filter(|_| scans) {
                let least = counts.iter().map(|(key, count)| (key, count.load(Ordering::Acquire)));
                let mut least: BTreeMap<&[u8], u64> =
                    least.map(|(key, at)| (&key[..], at)).collect();
                let range = table.scan().unwrap();
                for pair in if descends { range.descending() } else { range } {
                    let (key, found) = pair.unwrap();
                    check(&found, least.remove(&key[..]).unwrap_or(0));
                }
                assert!(least.is_empty(), "{} rows were passed over", least.len());
            }
        }
    };
    struct Done<'a>(&'a AtomicBool);
    impl Drop for Done<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    std::thread::scope(|scope| {
        let _done = Done(&is_done);
        for scans in [false, false, true] {
            scope.spawn(move || read(scans));
        }
        let mut random = fastrand::Rng::with_seed(puts);
        for count in 1..puts {
            let key = numbered(random.u64(..COUNTERS));
            table.put(key, value(count)).unwrap();
            counts[&key].store(count, Ordering::Release);
            let other = numbered(COUNTERS + random.u64(..1500));
            // The table alternately grows and shrinks.
            match count / 2000 % 2 {
                0 => table.put(other, value(count)).unwrap(),
                _ => drop(table.delete(other).unwrap()),
            }
            if count % 16 == 0 {
                store.sync().unwrap();
            }
        }
    });
}

#[test]
fn readers_find_their_rows_while_pages_change() {
    race(12_000);
}

/// While a get reads a value from disk, the value is replaced, and the new one is evicted too.
#[test]
fn a_value_that_is_replaced_during_its_read_does_not_return() {
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = open(&disk, options(1, 8 << 10));
    let writer = table.clone();
    let put_and_evict = move |value: &str| {
        writer.put("key", value).unwrap();
        for number in 0..500 {
            writer.put(numbered(number), [7; 100]).unwrap();
            if number % 50 == 49 {
                store.sync().unwrap();
            }
        }
    };
    for _ in 0..4 {
        planted::begin_case();
        put_and_evict("old");
        let replace = put_and_evict.clone();
        disk.pause_at(disk.calls(), move || replace("new"));
        table.get("key").unwrap().unwrap();
        assert!(!disk.unpause(), "nothing was read");
        assert_eq!(table.get("key").unwrap().unwrap(), b"new", "the old value has returned");
    }
}

planted::searches! {
    a_value_that_is_replaced_during_its_read_does_not_return {
        "page_return_ignores_location" => "the old value has returned",
    }
    evicted_rows_are_gone_from_gets_and_ranges {
        "page_trusts_stale_row" => "table.scan()",
    }
    an_opening_reads_only_the_keys_of_large_values {
        "head_trusts_key" => "key 020",
    }
}

#[test]
fn values_stay_within_the_limit_and_return_when_they_are_read() {
    const LIMIT: u64 = 1 << 20;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = open(&disk, options(1, LIMIT));
    let other = store.cask("unordered").unwrap();
    let cached = || store.stats().unwrap().shards[0].cache_bytes;
    // The records of the other table fill the cache first.
    for table in [&other, &table] {
        (0..20_000).for_each(|number| table.put(numbered(number), [7; 100]).unwrap());
        store.sync().unwrap();
        (0..20_000).for_each(|number| assert!(table.contains(numbered(number)).unwrap()));
        assert!((LIMIT / 2..=LIMIT).contains(&cached()), "{} bytes", cached());
    }
    let hot = || {
        let before = reads(&disk);
        (0..300).for_each(|number| assert!(table.contains(numbered(number)).unwrap()));
        assert_eq!(table.range([0x80]..).unwrap().page(100).unwrap().pairs.len(), 100);
        reads(&disk) - before
    };
    assert!(hot() > 100, "the values were evicted");
    assert!((0..5).any(|_| hot() == 0), "they have returned");
    assert_eq!(table.scan().unwrap().count(), 20_000);
    assert!(hot() < 30, "a long scan has evicted them");
    store.drop_table("c").unwrap();
    assert!(cached() < LIMIT * 3 / 4, "{} bytes", cached());
}

#[test]
fn a_merge_writes_records_by_their_keys() {
    const ROWS: u64 = 20_000;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = open(&disk, options(1, 0).segment_size(1 << 20).log_size(6 << 20));
    (0..ROWS).for_each(|number| table.put(numbered(number), [7; 400]).unwrap());
    (0..ROWS).step_by(50).for_each(|number| assert!(table.delete(numbered(number)).unwrap()));
    let reads_of_range = || {
        let before = reads(&disk);
        assert_eq!(table.range([0x80]..).unwrap().page(100).unwrap().pairs.len(), 100);
        reads(&disk) - before
    };
    store.rotate().unwrap();
    store.checkpoint().unwrap();
    let before = reads_of_range();
    assert!(store.merge().unwrap());
    let after = reads_of_range();
    assert!(after * 4 < before, "{after} reads after the merge, {before} before");
}
