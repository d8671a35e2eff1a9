//! An opening gets the keys of long values from key lists, and from the rows if a list is damaged or missing.

use super::counting;
use crate::common::{
    ROOT, crash, crash_keeping_all, files_named, moments_during, seal, store_with, tiny,
};
use slotcask::{Durability, Map, Options, Store, WriteOptions, tools};
use slotcask_io::SimDisk;
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind, env_of};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const ROWS: u64 = 3000;
const FILES: &[&str] = &["segment", "cask", "hint"];
type Rows = BTreeMap<u64, Vec<u8>>;

fn options() -> Options {
    let options = tiny(1).segment_size(1 << 20).log_size(8 << 20).value_cache(64 << 20);
    options.durability(Durability::Buffered)
}

fn map(store: &Store) -> Map<u64, Vec<u8>> {
    store.map("m").unwrap()
}

fn pairs(len: usize) -> impl Iterator<Item = (u64, Vec<u8>)> {
    (0..ROWS).map(move |n| (n * 7919 % ROWS, vec![n as u8; len]))
}

/// Puts, overwrites and deletes rows, beside those of an unordered table. Row 1 has a time to live.
fn fill(store: &Store, len: usize) -> Rows {
    let (map, other, mut rows) = (map(store), store.cask("other").unwrap(), Rows::new());
    for (key, value) in pairs(len).chain(pairs(len + 1).step_by(10)) {
        map.put(&key, &value).unwrap();
        if key % 100 == 0 {
            other.put(key.swap_bytes().to_le_bytes(), "other").unwrap();
        }
        rows.insert(key, value);
    }
    map.put_with(&1, &rows[&1], &WriteOptions::new().ttl(Duration::from_secs(3600))).unwrap();
    map.delete_range(100..150).and(map.delete(&7)).unwrap();
    rows.retain(|key, _| !(100..150).contains(key) && *key != 7);
    pairs(len)
        .filter(|(key, _)| *key >= 2500)
        .for_each(|(key, _)| map.put(&key, &rows[&key]).unwrap());
    rows
}

/// Returns the bytes that an opening reads, after it has checked the rows and that their first read caches them.
fn opening(disk: &SimDisk, rows: &Rows) -> u64 {
    let (env, read) = counting(env_of(2, &crash_keeping_all(disk)), FILES);
    let store = options().open_in(env, ROOT).unwrap();
    let (map, opening) = (map(&store), read.load(Relaxed));
    assert!(map.keys().map(Result::unwrap).eq(rows.keys().copied()));
    for round in 0..2 {
        read.store(0, Relaxed);
        assert!(rows.iter().all(|(key, value)| map.get(key).unwrap().as_ref() == Some(value)));
        assert!(round == 0 || read.load(Relaxed) == 0, "the second gets read {read:?} bytes");
    }
    opening
}

fn assert_skips_values(disk: &SimDisk, rows: &Rows, what: &str) {
    let size: usize = rows.values().map(Vec::len).sum();
    // The opening also reads the log, which has zeros instead of rows.
    let has_hint = |path: &Path| {
        let generation = &path.file_stem().unwrap().to_str().unwrap()["log-".len()..];
        !files_named(disk, 0, &format!("{generation}.hint")).is_empty()
    };
    let log = files_named(disk, 0, ".segment").into_iter().filter(|path| !has_hint(path));
    let log: usize = log.map(|path| disk.read_all(&path).unwrap().len()).sum();
    let read = opening(disk, rows) as usize;
    assert!(log < size / 2 && read < log + size / 6, "{what}: {read} of {log} + {size} bytes");
}

fn sealed() -> (SimDisk, Rows) {
    let (store, disk) = store_with(1, options());
    let rows = fill(&store, 1024);
    seal(&store);
    store.close().unwrap();
    (disk, rows)
}

#[test]
fn an_opening_reads_no_long_values() {
    // Pages hold the first length, and the value cache the second.
    for len in [1024, 3000] {
        let (store, disk) = store_with(1, options());
        let rows = fill(&store, len);
        store.sync().unwrap();
        // These segments have no hints in memory.
        let crashed = crash(&disk);
        let recovered = options().open_in(env_of(3, &crashed), ROOT).unwrap();
        seal(&recovered);
        assert_skips_values(&crashed, &rows, "recovered");
        seal(&store);
        assert_skips_values(&disk, &rows, "sealed");
        assert!(store.merge().unwrap());
        assert_skips_values(&disk, &rows, "merged");
    }
}

#[test]
fn an_opening_reads_no_long_values_of_a_load_in_the_log() {
    let (store, disk) = store_with(1, options());
    map(&store).load(pairs(1024)).unwrap();
    assert!(!files_named(&disk, 0, "cask").is_empty());
    assert_skips_values(&disk, &pairs(1024).collect(), "loaded");
}

#[test]
fn a_listed_key_keeps_its_expiry_time() {
    let (disk, _) = sealed();
    let env = env_of(2, &disk);
    let store = options().open_in(env, ROOT).unwrap();
    assert!(map(&store).expiry(&1).unwrap().unwrap().left().is_some());
    assert!(map(&store).expiry(&2).unwrap().unwrap().left().is_none());
}

#[test]
fn the_rows_replace_a_damaged_or_missing_list() {
    let (intact, rows) = sealed();
    let read = opening(&intact, &rows);
    let hint = &files_named(&intact, 0, "hint")[1];
    let bytes = intact.read_all(hint).unwrap();
    let list = 4096 * bytes.chunks(4096).position(|block| block[8..12] == *b"SCHK").unwrap();
    let mut flipped = bytes.clone();
    flipped[list + 16 + 11 + 7] ^= 1;
    // The last is a hint of release 0.3.0.
    for (bytes, is_damaged) in
        [(&flipped[..], true), (&bytes[..list + 4096], true), (&bytes[..list], false)]
    {
        let disk = crash_keeping_all(&intact);
        disk.put_file(hint, bytes);
        assert!(opening(&disk, &rows) > read + (512 << 10));
        let report = tools::check(&env_of(2, &disk), Path::new(ROOT), &mut |_, _| ()).unwrap();
        assert_eq!(format!("{report:?}").contains("key list"), is_damaged, "{report:?}");
    }
    // A rebuilt hint has the list again.
    let env = env_of(2, &intact);
    env.disk.remove(hint).unwrap();
    options().open_in(env, ROOT).unwrap().close().unwrap();
    assert!(intact.read_all(hint).unwrap() == bytes);
}

#[test]
fn a_hint_without_room_for_its_list_is_written_alone() {
    let (store, disk) = store_with(1, options());
    let rows = fill(&store, 1024);
    disk.inject(Fault::once(OpFilter::Kind(OpKind::Write), 1, FaultError::Enospc).on_path(".hint"));
    seal(&store);
    store.close().unwrap();
    assert_eq!(disk.faults_fired(), 1);
    opening(&disk, &rows);
    let store = options().open_in(env_of(2, &disk), ROOT).unwrap();
    assert_eq!(store.recovery().shards[0].hints_rebuilt, 0);
}

/// The files of the explorer are too small for key lists.
#[test]
fn a_power_loss_at_any_call_of_a_checkpoint_or_merge_loses_no_key() {
    let (store, disk) = store_with(1, options());
    // Merges keep values of this length out of sorted files.
    let rows = Rows::from_iter(pairs(33_000).take(12));
    rows.iter()
        .chain(rows.iter().take(4))
        .for_each(|(key, value)| map(&store).put(key, value).unwrap());
    store.sync().unwrap();
    let moments = moments_during(&disk, || {
        seal(&store);
        assert!(store.merge().unwrap());
    });
    let [hint] = &files_named(&disk, 0, "hint")[..] else { panic!("{:?}", disk.files()) };
    assert_eq!(disk.read_all(hint).unwrap()[4096 + 8..][..4], *b"SCHK");
    let opened = Vec::from_iter(moments.iter().map(|moment| opening(&crash(moment), &rows)));
    assert!(opened.len() > 10);
}
