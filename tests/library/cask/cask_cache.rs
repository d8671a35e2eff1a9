//! The value cache: reads of cached values need no disk, even after a merge or a put has replaced their records.

use crate::common::{ROOT, store_with, tiny};
use slotcask::{CaskOptions, CaskTable, Store, WriteOptions};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::time::Duration;

/// Returns the value of a key, and the number of disk reads.
fn get(disk: &SimDisk, table: &CaskTable, key: &[u8]) -> (Option<Vec<u8>>, u64) {
    let before = disk.op_count(OpFilter::Kind(OpKind::Read));
    let value = table.get(key).unwrap();
    (value, disk.op_count(OpFilter::Kind(OpKind::Read)) - before)
}

fn store_with_old_values(disk: &SimDisk, options: &CaskOptions) -> (Store, CaskTable) {
    let store = tiny(1).open_in(env_of(1, disk), ROOT).unwrap();
    let table = store.create_cask("c", options).unwrap();
    for number in 0..200_u8 {
        table.put([number], [number; 300]).unwrap();
    }
    store.close().unwrap();
    let store = tiny(1).open_in(env_of(1, disk), ROOT).unwrap();
    let table = store.open_cask("c").unwrap();
    (store, table)
}

#[test]
fn a_value_that_was_read_stays_cached_through_merges() {
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = store_with_old_values(&disk, &CaskOptions::new());
    assert!(get(&disk, &table, &[7]).1 > 0, "nothing is cached after an opening");
    assert_eq!(get(&disk, &table, &[7]), (Some(vec![7; 300]), 0));
    // Delete enough keys in every file to make it worth merging.
    for number in (0..200_u8).filter(|number| number % 8 != 7) {
        table.delete([number]).unwrap();
    }
    store.merge().unwrap();
    assert!(store.stats().unwrap().shards[0].merge_bytes_written > 0, "nothing was merged");
    assert_eq!(get(&disk, &table, &[7]), (Some(vec![7; 300]), 0));
    assert!(get(&disk, &table, &[15]).0.is_some());
}

#[test]
fn a_value_that_was_read_stays_cached_when_it_is_put_again() {
    for compressed in [false, cfg!(feature = "lz4")] {
        let disk = SimDisk::new(SimOptions::default());
        let mut options = CaskOptions::new();
        if compressed {
            options = options.compression(slotcask::Compression::Lz4);
        }
        let (store, table) = store_with_old_values(&disk, &options);
        get(&disk, &table, &[7]);
        table.put([7], [9; 400]).unwrap();
        let soon = WriteOptions::default().ttl(Duration::from_secs(3600));
        table.put_with([8], [9; 400], &soon).unwrap();
        store.sync().unwrap();
        assert_eq!(get(&disk, &table, &[7]), (Some(vec![9; 400]), 0));
        assert_eq!(get(&disk, &table, &[8]), (Some(vec![9; 400]), 0));
        // The cached copy keeps the expiry time.
        table.put_with([8], [10; 10], &soon).unwrap();
        store.sync().unwrap();
        assert_eq!(get(&disk, &table, &[8]), (Some(vec![10; 10]), 0));
        assert!(matches!(table.expiry([8]).unwrap(), Some(slotcask::Expiry::At { .. })));
        assert!(table.delete([7]).unwrap());
        assert_eq!(get(&disk, &table, &[7]).0, None);
    }
}

#[test]
fn what_was_written_is_read_from_memory() {
    let (store, disk) = store_with(1, tiny(1));
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    let value = |number: u8, round: u8| vec![number ^ round; 100 + usize::from(number)];
    for round in 0..4 {
        for number in 0..200 {
            table.put([number], value(number, round)).unwrap();
        }
        store.sync().unwrap();
        store.checkpoint().unwrap();
        for number in 0..200 {
            assert_eq!(get(&disk, &table, &[number]), (Some(value(number, round)), 0));
        }
    }
    let mut batch = store.batch();
    batch.put(&table, [7], [1; 50]).unwrap().put(&table, [8], [2; 50]).unwrap();
    batch.delete(&table, [9]).unwrap();
    batch.commit().unwrap();
    assert_eq!(get(&disk, &table, &[7]), (Some(vec![1; 50]), 0));
    assert_eq!(get(&disk, &table, &[8]), (Some(vec![2; 50]), 0));
    assert_eq!(get(&disk, &table, &[9]).0, None);
    store.clear_table("c").unwrap();
    assert_eq!(get(&disk, &table, &[7]).0, None);
    table.put([7], [3; 50]).unwrap();
    assert_eq!(get(&disk, &table, &[7]), (Some(vec![3; 50]), 0));
}

#[test]
fn more_than_the_cache_holds_is_written_and_read_all_the_same() {
    let (store, disk) = store_with(1, tiny(1).value_cache(64 << 10));
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    for number in 0..250_u8 {
        table.put([number], [number; 300]).unwrap();
    }
    store.sync().unwrap();
    // Read the newest first, because each read from disk evicts the oldest cached value.
    let cached = (0..250_u8).rev().filter(|number| {
        let (found, reads) = get(&disk, &table, &[*number]);
        assert_eq!(found, Some(vec![*number; 300]));
        reads == 0
    });
    let bytes = cached.count() * 300;
    assert!((3000..64 << 10).contains(&bytes), "{bytes}");
}
