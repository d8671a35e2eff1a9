//! Tests reads of unordered cask tables from the log's memory. Threads read while others write and merge. Other tests
//! count disk reads. The random workloads are in `tables`.

use crate::common::{ROOT, b, tiny};
use crate::planted;
use slotcask::{CaskOptions, CaskTable, Durability, Store};
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

fn open(value_cache: u64) -> (SimDisk, Store, CaskTable) {
    let disk = SimDisk::new(SimOptions::default());
    let options = tiny(1).durability(Durability::Buffered).value_cache(value_cache);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    (disk, store, table)
}

fn reads(disk: &SimDisk) -> u64 {
    disk.op_count(OpFilter::Kind(OpKind::Read))
}

/// Records that were accepted stay readable when their flush fails.
#[test]
fn what_could_not_be_written_stays_readable() {
    let (disk, store, table) = open(0);
    (0..20).for_each(|key| table.put(b(key), [7; 100]).unwrap());
    disk.inject(Fault::once(OpFilter::Kind(OpKind::Write), 0, FaultError::Eio));
    store.sync().unwrap_err();
    let is_there = |key: u64| table.get(b(key)).unwrap() == Some(vec![7; 100]);
    assert!((0..20).all(is_there));
}

/// Records that were read stay cached when newer writes evict their part of the log from memory.
#[test]
fn what_is_read_outlives_its_part_of_the_log() {
    let (disk, store, table) = open(256 << 10);
    (0..100).for_each(|key| table.put(b(key), [1; 100]).unwrap());
    store.sync().unwrap();
    (0..50).for_each(|key| assert!(table.contains(b(key)).unwrap()));
    for key in 1000..6000 {
        table.put(b(key), [2; 100]).unwrap();
        store.poll().unwrap();
    }
    let before = reads(&disk);
    (0..50).for_each(|key| assert_eq!(table.get(b(key)).unwrap(), Some(vec![1; 100])));
    assert_eq!(reads(&disk), before);
}

/// A merge reads records from memory, as a get does, and keeps its copies in memory.
#[test]
fn a_merge_of_what_is_in_memory_reads_no_data_from_disk() {
    let (disk, store, table) = open(4 << 20);
    for round in 0..4 {
        (0..300).for_each(|key| table.put(b(key * (round + 1) % 300), [round as u8; 100]).unwrap());
        store.sync().unwrap();
    }
    let expected: Vec<_> = (0..300).map(|key| table.get(b(key)).unwrap()).collect();
    store.rotate().unwrap();
    store.checkpoint().unwrap();
    store.merge().unwrap();
    let shard = store.stats().unwrap().shards.remove(0);
    assert!(shard.merge_bytes_written > 0);
    let before = reads(&disk);
    let found: Vec<_> = (0..300).map(|key| table.get(b(key)).unwrap()).collect();
    assert!(found == expected);
    assert_eq!(reads(&disk), before);
}

/// Readers never see a value older than the last put that completed before the read.
#[test]
fn readers_beside_a_writer_see_no_old_value() {
    const KEYS: u64 = 120;
    const WRITES: u64 = 40_000;
    let (_, store, table) = open(150 << 10);
    let last: Vec<AtomicU64> = (0..KEYS).map(|_| AtomicU64::new(0)).collect();
    let value = |number: u64| b(number).repeat(1 + number as usize % 40);
    (0..KEYS).for_each(|key| table.put(b(key), value(0)).unwrap());
    let is_done = AtomicBool::new(false);
    let running = || !is_done.load(Ordering::Acquire);
    std::thread::scope(|scope| {
        for seed in 0..2 {
            let (table, last, running) = (table.clone(), &last, &running);
            scope.spawn(move || {
                let mut random = fastrand::Rng::with_seed(seed);
                while running() {
                    let key = random.u64(..KEYS);
                    let least = last[key as usize].load(Ordering::Acquire);
                    let found = table.get(b(key)).unwrap().expect("it is there");
                    let number = u64::from_le_bytes(*found.first_chunk().unwrap());
                    assert!(found == value(number) && number >= least, "{number} after {least}");
                }
            });
        }
        scope.spawn(|| {
            while running() {
                store.rotate().and_then(|()| store.checkpoint()).unwrap();
                store.merge().unwrap();
            }
        });
        let mut random = fastrand::Rng::with_seed(7);
        let wrote = (1..=WRITES).try_for_each(|number| {
            let key = random.u64(..KEYS);
            table.put(b(key), value(number))?;
            last[key as usize].store(number, Ordering::Release);
            if number % 64 == 0 { store.poll().map(drop) } else { Ok(()) }
        });
        is_done.store(true, Ordering::Release);
        wrote.unwrap();
    });
}

planted::searches! {
    what_could_not_be_written_stays_readable {
        "image_of_failed_flush_goes" => "corrupt at",
    }
    what_is_read_outlives_its_part_of_the_log {
        "image_leaves_nothing" => "reads(&disk), before",
    }
}
