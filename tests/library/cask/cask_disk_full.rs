//! Cask tables fill their disk. Deletes still work, one by one down to the last key, and free the space. Puts then work
//! again without a new opening. A store that was closed or killed on the full disk can be opened there.

use crate::common::{ROOT, b, crash, fill_disk, limited_world, tiny};
use slotcask::{CaskOptions, CaskTable, Error, Options, Store};
use slotcask_io::SimDisk;
use slotcask_io::sim::env_of;
use std::collections::BTreeMap;

type Model = BTreeMap<u64, Vec<u8>>;

const SHARDS: u32 = 2;

fn value(key: u64, len: usize) -> Vec<u8> {
    vec![key as u8; len]
}

/// Puts values until the disk is full.
fn fill(table: &CaskTable, len: usize, model: &mut Model) {
    for key in 0..100_000 {
        match table.put(b(key), value(key, len)) {
            Ok(()) => model.insert(key, value(key, len)),
            Err(error) => {
                assert!(matches!(error, Error::DiskFull { .. }), "{error}");
                assert!(model.len() > 50, "{} were stored", model.len());
                return;
            }
        };
    }
    panic!("the disk never became full");
}

fn check(table: &CaskTable, model: &Model) {
    assert_eq!(table.len(), model.len() as u64);
    for (key, value) in model {
        assert_eq!(table.get(b(*key)).unwrap().as_deref(), Some(&value[..]), "{key}");
    }
}

/// Keys in an order unrelated to their places on disk.
fn scattered(model: &Model) -> Vec<u64> {
    let mut keys: Vec<u64> = model.keys().copied().collect();
    keys.sort_unstable_by_key(|key| key.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    keys
}

fn delete_all(table: &CaskTable, model: &mut Model, keys: &[u64]) {
    let count = keys.len();
    for (at, key) in keys.iter().enumerate() {
        match table.delete(b(*key)) {
            Ok(existed) => assert!(existed, "{key}"),
            Err(error) => panic!("delete {at} of {count}: {error}"),
        }
        model.remove(key);
        if at % (count / 8 + 1) == 0 {
            check(table, model);
        }
    }
}

fn puts_go_on(table: &CaskTable, model: &mut Model, len: usize) {
    for key in 1_000_000..1_000_150 {
        table.put(b(key), value(key, len)).unwrap();
        model.insert(key, value(key, len));
    }
    check(table, model);
}

fn reopened(seed: u64, disk: &SimDisk) -> (Store, CaskTable) {
    let quiet = Options::new().background(false).huge_pages(false).checkpoint_batch(64 << 10);
    let store = quiet.open_in(env_of(seed, disk), ROOT).unwrap();
    let table = store.open_cask("c").unwrap();
    (store, table)
}

/// Creates a store whose table `c` has filled its disk.
fn filled(seed: u64) -> (SimDisk, Store, CaskTable, Model) {
    let (env, disk) = limited_world(seed, 600);
    let store = tiny(SHARDS).open_in(env, ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    let mut model = Model::new();
    fill(&table, 2000, &mut model);
    fill_disk(&disk);
    (disk, store, table, model)
}

fn fill_delete_put(seed: u64, len: usize, segment: u64, order: impl Fn(&Model) -> Vec<u64>) {
    // Room for 150 segments. If they are encrypted, each of them and its hint has two hidden blocks.
    let hidden = if std::env::var_os(crate::common::ENCRYPTED).is_some() { 4 } else { 0 };
    let (env, disk) = limited_world(seed, (segment / 4096 + hidden) * 150);
    let options = tiny(SHARDS).segment_size(segment).log_size(u64::from(SHARDS) * 6 * segment);
    let store = options.open_in(env, ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    let mut model = Model::new();
    fill(&table, len, &mut model);
    fill_disk(&disk);
    check(&table, &model);
    let keys = order(&model);
    delete_all(&table, &mut model, &keys);
    puts_go_on(&table, &mut model, len);
    check(&reopened(seed + 1, &crash(&disk)).1, &model);
    store.close().unwrap();
    drop((table, store));
    check(&reopened(seed + 2, &disk).1, &model);
}

#[test]
fn every_key_can_be_deleted_in_order() {
    fill_delete_put(100, 2000, 16 << 10, |model| model.keys().copied().collect());
}

#[test]
fn every_key_can_be_deleted_in_any_order() {
    fill_delete_put(110, 2000, 16 << 10, scattered);
    fill_delete_put(120, 6000, 64 << 10, scattered);
}

#[test]
fn small_values_can_be_deleted_too() {
    fill_delete_put(129, 400, 64 << 10, scattered);
    fill_delete_put(130, 100, 64 << 10, |model| model.keys().copied().collect());
}

#[test]
fn a_store_that_was_closed_on_a_full_disk_opens_there() {
    let (disk, store, table, mut model) = filled(200);
    store.close().unwrap();
    drop((table, store));
    for round in 0..10 {
        let (store, table) = reopened(201 + round, &disk);
        check(&table, &model);
        store.close().unwrap();
    }
    let (_store, table) = reopened(220, &disk);
    let keys = scattered(&model);
    delete_all(&table, &mut model, &keys);
    puts_go_on(&table, &mut model, 2000);
    check(&reopened(221, &crash(&disk)).1, &model);
}

#[test]
fn a_store_that_is_killed_again_and_again_on_a_full_disk_opens_there() {
    let (disk, store, table, mut model) = filled(300);
    let mut keys = scattered(&model);
    let mut image = crash(&disk);
    drop((table, store));
    for round in 0..8 {
        let (store, table) = reopened(301 + round, &image);
        check(&table, &model);
        let rest = keys.split_off(keys.len().min(10));
        delete_all(&table, &mut model, &keys);
        keys = rest;
        image = crash(&image);
        drop((table, store));
    }
    let (_store, table) = reopened(320, &image);
    delete_all(&table, &mut model, &keys);
    puts_go_on(&table, &mut model, 2000);
}

#[test]
fn a_merge_on_a_full_disk_gives_space_back() {
    let (_disk, store, table, mut model) = filled(400);
    let half: Vec<u64> = model.keys().copied().filter(|key| key % 2 == 0).collect();
    delete_all(&table, &mut model, &half);
    store.merge().unwrap();
    puts_go_on(&table, &mut model, 200);
}
