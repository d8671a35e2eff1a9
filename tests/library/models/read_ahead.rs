//! Counts the disk reads of scans of cask tables, which read ahead. The random workloads are in `tables`.

use crate::common::{ROOT, tiny};
use slotcask::{CaskOptions, CaskTable, Durability, Store};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::fmt::Debug;

/// Returns the number of rows of a scan, and the number of disk reads that it needed.
fn count<P: Debug>(
    disk: &SimDisk,
    pairs: impl Iterator<Item = slotcask::Result<P>>,
) -> (usize, u64) {
    let reads = || disk.op_count(OpFilter::Kind(OpKind::Read));
    let before = reads();
    let rows = pairs.inspect(|pair| assert!(pair.is_ok(), "{pair:?}")).count();
    (rows, reads() - before)
}

/// Creates a store whose table was written in random order, and reopens it.
fn cold_store(disk: &SimDisk, rows: u64, value_len: usize, value_cache: u64) -> (Store, CaskTable) {
    let options = || {
        let options = tiny(1).segment_size(1 << 20).log_size(6 << 20).value_cache(value_cache);
        options.durability(Durability::Buffered)
    };
    let store = options().open_in(env_of(1, disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    for number in 0..rows {
        let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
        table.put(key, vec![number as u8; value_len]).unwrap();
    }
    store.close().unwrap();
    let store = options().open_in(env_of(2, disk), ROOT).unwrap();
    let table = store.open_cask("c").unwrap();
    (store, table)
}

#[test]
fn a_cold_scan_reads_many_rows_at_a_time() {
    const ROWS: u64 = 20_000;
    for value_cache in [0, 512 << 10] {
        let disk = SimDisk::new(SimOptions::default());
        let (store, table) = cold_store(&disk, ROWS, 100, value_cache);
        let snapshot = store.snapshot().unwrap();
        let check = |(rows, reads): (usize, u64), what: &str| {
            assert_eq!(rows as u64, ROWS, "{what}");
            assert!(
                reads > 0 && reads < ROWS / 50,
                "{what}: {reads} reads, cache of {value_cache}"
            );
        };
        check(count(&disk, table.scan().unwrap()), "ascending");
        check(count(&disk, table.scan().unwrap().descending()), "descending");
        check(count(&disk, table.at(&snapshot).scan().unwrap()), "at a snapshot");
    }
}

#[test]
fn loops_that_show_replaced_rows_read_many_at_a_time() {
    const ROWS: u64 = 20_000;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = cold_store(&disk, ROWS, 100, 0);
    let snapshot = store.snapshot().unwrap();
    for number in (0..ROWS).filter(|number| number % 3 > 0) {
        let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
        table.put(key, [number as u8; 90]).unwrap();
    }
    let check = |(rows, reads): (usize, u64), loop_over: &str| {
        assert_eq!(rows as u64, ROWS, "{loop_over}");
        assert!(reads < ROWS / 20, "{loop_over}: {reads} reads");
    };
    check(count(&disk, table.at(&snapshot).scan().unwrap()), "the snapshot in order");
    check(count(&disk, table.at(&snapshot).iter()), "the snapshot in no order");
    check(count(&disk, table.iter()), "the table in no order");
    let view = table.at(&snapshot);
    let first = view.scan().unwrap().next().unwrap().unwrap();
    assert_eq!(first.1.len(), 100, "the value at the snapshot");
}

#[test]
fn keys_that_a_snapshot_cannot_see_cost_no_read_each() {
    const ROWS: u64 = 10_000;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = cold_store(&disk, ROWS, 100, 0);
    let snapshot = store.snapshot().unwrap();
    for number in ROWS..2 * ROWS {
        table.put(number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes(), [0; 100]).unwrap();
    }
    store.sync().unwrap();
    let (rows, reads) = count(&disk, table.at(&snapshot).scan().unwrap());
    assert!(rows as u64 == ROWS && reads < ROWS / 10, "{rows} rows, {reads} reads");
}

#[test]
fn gets_of_many_keys_read_neighbours_together() {
    const ROWS: u64 = 20_000;
    let disk = SimDisk::new(SimOptions::default());
    let (_store, table) = cold_store(&disk, ROWS, 100, 0);
    let key = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
    let mut keys: Vec<_> = (0..ROWS).map(key).collect();
    // Add a duplicate key and a missing one.
    keys.extend([key(7), key(ROWS)]);
    let before = disk.op_count(OpFilter::Kind(OpKind::Read));
    let values = table.get_many(&keys).unwrap();
    let reads = disk.op_count(OpFilter::Kind(OpKind::Read)) - before;
    assert!(reads < ROWS / 50, "{reads} reads");
    for (number, value) in (0..ROWS).chain([7]).zip(&values) {
        assert_eq!(value.as_deref(), Some(&[number as u8; 100][..]), "row {number}");
    }
    assert_eq!(values.last(), Some(&None));
}

#[test]
fn a_short_scan_reads_little_more_than_its_rows() {
    let disk = SimDisk::new(SimOptions::default());
    let (_store, table) = cold_store(&disk, 2000, 100, 0);
    let before = disk.op_count(OpFilter::Kind(OpKind::Read));
    table.first().unwrap().unwrap();
    assert_eq!(disk.op_count(OpFilter::Kind(OpKind::Read)) - before, 1);
    table.scan().unwrap().page(10).unwrap();
    assert!(disk.op_count(OpFilter::Kind(OpKind::Read)) - before <= 1 + 1 + 16);
}

#[test]
fn the_first_scan_of_a_small_table_reads_nothing() {
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = cold_store(&disk, 5000, 100, 8 << 20);
    assert_eq!(count(&disk, table.scan().unwrap()), (5000, 0));
    // Check again after a kill, when the newest values are only in the log.
    table.put(b"new", b"value").unwrap();
    store.sync().unwrap();
    let disk = disk.after_kill();
    let store = tiny(1).segment_size(1 << 20).log_size(6 << 20).open_in(env_of(3, &disk), ROOT);
    let table = store.unwrap().open_cask("c").unwrap();
    assert_eq!(count(&disk, table.scan().unwrap()), (5001, 0));
}

#[test]
fn large_and_small_values_are_found_together() {
    let disk = SimDisk::new(SimOptions::default());
    let options = || tiny(1).segment_size(4 << 20).log_size(24 << 20).value_cache(0);
    let store = options().open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    let len_of = |number: u32| if number % 5 < 2 { 300_000 } else { number as usize * 50 };
    for number in 0..100_u32 {
        table.put(number.to_le_bytes(), vec![number as u8; len_of(number)]).unwrap();
    }
    store.close().unwrap();
    let store = options().open_in(env_of(2, &disk), ROOT).unwrap();
    let table = store.open_cask("c").unwrap();
    let pairs: Vec<_> = table.scan().unwrap().map(|pair| pair.unwrap()).collect();
    let expected = (0..100_u32)
        .map(|number| (number.to_le_bytes().to_vec(), vec![number as u8; len_of(number)]));
    assert!(pairs == expected.collect::<Vec<_>>(), "{} pairs", pairs.len());
}
