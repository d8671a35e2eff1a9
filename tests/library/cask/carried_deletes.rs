//! Deletes do not pay for the rows beside them. A merge reads only the hints of their tables, and carries few deletes
//! forward unchecked. These neither pile up, nor let an older row come back.

use crate::common::{ROOT, Random, b, crash, files_named, seal, tiny};
use slotcask::{CaskOptions, Durability, Store};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::collections::BTreeMap;

fn open(disk: &SimDisk, seed: u64) -> Store {
    let options = tiny(1).segment_size(64 << 10).log_size(512 << 10).value_cache(0);
    options.durability(Durability::Buffered).open_in(env_of(seed, disk), ROOT).unwrap()
}

fn settle(store: &Store) {
    seal(store);
    assert!((0..200).any(|_| !store.poll().unwrap()), "the merges do not end");
}

/// A store whose table `old` has this many rows in data files.
fn filled(rows: u64) -> (Store, SimDisk) {
    let disk = SimDisk::new(SimOptions::default());
    let store = open(&disk, 1);
    let table = store.cask_or_create("old", CaskOptions::new().ordered(true)).unwrap();
    (0..rows).for_each(|key| table.put(b(key), [1; 100]).unwrap());
    settle(&store);
    (store, disk)
}

fn churn(store: &Store, table: &str, keys: std::ops::Range<u64>) {
    let table = store.cask(table).unwrap();
    for key in keys {
        table.put(b(1 << 40 | key), [2; 100]).unwrap();
        table.delete(b(1 << 40 | key)).unwrap();
    }
    settle(store);
}

fn data_bytes(disk: &SimDisk) -> u64 {
    let files = ["data-", "hint"].map(|part| files_named(disk, 0, part)).concat();
    files.iter().map(|path| disk.read_all(path).unwrap().len() as u64).sum()
}

#[test]
fn checkpoints_with_few_deletes_read_the_same_beside_ten_times_the_rows() {
    let reads = |rows| {
        let (mut store, disk) = filled(rows);
        ["new", "old", "newer", "old"].map(|table| {
            if table == "newer" {
                store.close().unwrap();
                store = open(&disk, 2);
                churn(&store, table, 0..1);
            }
            let before = disk.op_count(OpFilter::Kind(OpKind::Read));
            churn(&store, table, 0..100);
            disk.op_count(OpFilter::Kind(OpKind::Read)) - before
        })
    };
    assert_eq!(reads(1200), reads(12_000));
}

#[test]
fn deletes_of_a_table_without_files_are_dropped_at_once() {
    let (store, _disk) = filled(1500);
    churn(&store, "new", 0..100);
    assert_eq!(store.stats().unwrap().shards[0].tombstones_dropped, 100);
}

#[test]
fn carried_deletes_do_not_pile_up_however_short_the_openings_are() {
    for reopens in [false, true] {
        let (mut store, disk) = filled(2000);
        let before = data_bytes(&disk);
        for round in 0..60 {
            churn(&store, "old", round * 200..(round + 1) * 200);
            if reopens {
                store.close().unwrap();
                store = open(&disk, 2 + round);
            }
            // All deletes together take more than 900 KiB.
            assert!(data_bytes(&disk) < before + (320 << 10), "{:?}", disk.files());
        }
    }
}

#[test]
fn no_row_comes_back_after_crashes_and_damaged_hints() {
    for seed in 0..2 {
        let (mut store, mut disk) = filled(2500);
        let mut random = Random(seed);
        let mut model: BTreeMap<_, _> = (0..2500).map(|key| (("old", b(key)), 1)).collect();
        for round in 2..32 {
            let name = ["old", "old", "other"][random.below(3) as usize];
            let table = store.cask_or_create(name, CaskOptions::new().ordered(true)).unwrap();
            for _ in 0..[20, 100, 700][random.below(3) as usize] {
                let (from, to) = (b(random.below(3000)), b(random.below(3000)));
                match random.below(400) {
                    0 if from < to && to[0] - from[0] < 16 => {
                        table.delete_range(from..to).unwrap();
                        model.retain(|(it, key), _| *it != name || !(from..to).contains(key));
                    }
                    0..200 => {
                        table.put(from, [round; 100]).unwrap();
                        model.insert((name, from), round);
                    }
                    _ => {
                        table.delete(from).unwrap();
                        model.remove(&(name, from));
                    }
                }
            }
            settle(&store);
            // The list of tables follows the header of a hint. Only the checksum of the whole hint covers it.
            let hints = files_named(&disk, 0, "hint");
            disk.flip_bit(
                &hints[random.below(hints.len() as u64) as usize],
                80 * 8 + random.below(3),
            );
            if random.below(3) == 0 || round == 31 {
                disk = crash(&disk);
                store = open(&disk, u64::from(round));
                for name in ["old", "other"] {
                    let table =
                        store.cask_or_create(name, CaskOptions::new().ordered(true)).unwrap();
                    let found = table
                        .scan()
                        .unwrap()
                        .map(|pair| pair.map(|(key, value)| (key, value[0])).unwrap());
                    let expected = model.iter().filter(|((it, _), _)| *it == name);
                    assert!(
                        found.eq(expected.map(|((_, key), value)| (key.to_vec(), *value))),
                        "{seed}, {round}"
                    );
                }
            }
        }
    }
}
