//! A read-only opening loads only the listed tables. They have all their rows, and the other tables are refused.

use crate::cask::counting;
use crate::common::{ROOT, assert_says, b, crash_keeping_all, files_named, store_with, tiny};
use slotcask::{CaskOptions, Durability, Error, Index, Options, Store};
use slotcask_io::SimDisk;
use slotcask_io::sim::env_of;
use std::sync::atomic::Ordering::Relaxed;

const LEN: Index<String, u32> = Index::new("len", 1, |value| vec![value.len() as u32]);

fn only(names: &[&str]) -> Options {
    Options::new().read_only(true).background(false).huge_pages(false).only_tables(names)
}

fn open(disk: &SimDisk, names: &[&str]) -> Store {
    only(names).open_in(env_of(2, disk), ROOT).unwrap()
}

/// Tables of each kind with the keys 10 to 199, as a crash and a closing leave them.
fn images() -> [SimDisk; 2] {
    let (store, disk) = store_with(1, tiny(2));
    let fixed = store.map::<u64, u64>("fixed").unwrap();
    let cask = store.map::<u64, String>("cask").unwrap();
    let large = store.large_map::<u64, u64>("large").unwrap();
    let indexed = store.indexed_map::<u64, String>("indexed", &[&LEN]).unwrap();
    indexed.build_indexes().unwrap();
    for key in 0..200 {
        fixed.put(&key, &key).and_then(|()| large.put(&key, &key)).unwrap();
        cask.put(&key, &key.to_string())
            .and_then(|()| indexed.put(&key, &key.to_string()))
            .unwrap();
    }
    fixed.delete_range(..10).and(cask.delete_range(..10)).and(large.delete_range(..10)).unwrap();
    store.leases().grant(std::time::Duration::from_secs(60)).unwrap();
    let crashed = crash_keeping_all(&disk);
    store.close().unwrap();
    [crashed, disk]
}

#[test]
fn listed_tables_are_whole_and_others_are_refused() {
    for disk in images() {
        for name in ["fixed", "cask", "large", "indexed"] {
            let store = open(&disk, &[name, "missing"]);
            let counts = [
                ("fixed", store.map::<u64, u64>("fixed").map(|it| it.range(..).count()), 190),
                ("cask", store.map::<u64, String>("cask").map(|it| it.range(..).count()), 190),
                ("large", store.large_map::<u64, u64>("large").map(|it| it.range(..).count()), 190),
                (
                    "indexed",
                    (store.indexed_map::<u64, String>("indexed", &[&LEN]))
                        .map(|it| it.by(&LEN).all(&2).map(Result::unwrap).count()),
                    90,
                ),
            ];
            for (table, found, expected) in counts {
                match table == name {
                    true => assert_eq!(found.unwrap(), expected, "{name}"),
                    false => assert_says(&found.unwrap_err(), &["option only_tables", table]),
                }
            }
            assert!(store.map_types(name).unwrap().is_some());
            assert_eq!(store.leases().list().unwrap().len(), 1);
            assert!(matches!(store.open_cask("missing"), Err(Error::NoSuchTable { .. })));
            assert_says(&store.tables().unwrap_err(), &["option only_tables"]);
            assert_says(&store.stats().unwrap_err(), &["option only_tables"]);
            assert_says(&store.backup("/copy").unwrap_err(), &["option only_tables"]);
            assert!(store.health().problems.is_empty(), "{:?}", store.health());
        }
        for writer in [tiny(2).only_tables(["cask"]), tiny(2).omit_order(true)] {
            assert_says(&writer.open_in(env_of(2, &disk), ROOT).unwrap_err(), &["read_only"]);
        }
    }
}

#[test]
fn tables_without_their_order_serve_gets_and_loops() {
    for disk in images() {
        let options = only(&["fixed", "cask", "large"]).omit_order(true);
        let store = options.open_in(env_of(2, &disk), ROOT).unwrap();
        let (fixed, cask) = (store.open_table("fixed").unwrap(), store.open_cask("cask").unwrap());
        assert_eq!(fixed.iter().map(Result::unwrap).count(), 190);
        assert_eq!(cask.iter().map(Result::unwrap).count(), 190);
        assert_eq!(cask.get(77_u64.swap_bytes().to_le_bytes()).unwrap().unwrap(), b"77");
        assert_eq!(fixed.get(7_u64.swap_bytes().to_le_bytes()).unwrap(), None);
        let map = store.map::<u64, String>("cask").map(drop);
        for refused in [fixed.scan().map(drop), cask.scan().map(drop), map] {
            assert_says(&refused.unwrap_err(), &["option omit_order"]);
        }
        assert_eq!(store.large_map::<u64, u64>("large").unwrap().range(..).count(), 190);
    }
}

#[test]
fn a_table_is_found_under_the_name_that_the_log_gives_it() {
    let [_, disk] = images();
    let store = tiny(2).open_in(env_of(3, &disk), ROOT).unwrap();
    for (from, to) in [("fixed", "a"), ("cask", "fixed"), ("large", "c")] {
        store.rename_table(from, to).unwrap();
    }
    let disk = crash_keeping_all(&disk);
    assert_eq!(open(&disk, &["a"]).map::<u64, u64>("a").unwrap().range(..).count(), 190);
    assert_eq!(open(&disk, &["fixed"]).map::<u64, String>("fixed").unwrap().len(), 190);
    assert_eq!(open(&disk, &["c"]).large_map::<u64, u64>("c").unwrap().len().unwrap(), 190);
}

/// A file with the two rows of `small` among many others, and a file with only others.
fn shared_files() -> SimDisk {
    let options = tiny(1).segment_size(4 << 20).log_size(32 << 20).durability(Durability::Buffered);
    let (store, disk) = store_with(1, options);
    let small = store.cask("small").unwrap();
    let big = store.create_cask("big", &CaskOptions::new()).unwrap();
    small.put("a", "1").and(small.put("b", "2")).unwrap();
    for file in 0..2 {
        (0..10_000).for_each(|key| big.put(b(file * 10_000 + key), b(key)).unwrap());
        store.rotate().and_then(|()| store.checkpoint()).unwrap();
    }
    store.close().unwrap();
    disk
}

#[test]
fn the_hints_of_omitted_tables_are_not_read() {
    let disk = shared_files();
    let (env, read) = counting(env_of(2, &disk), &["hint"]);
    let store = only(&["small"]).open_in(env.clone(), ROOT).unwrap();
    assert_eq!(store.open_cask("small").unwrap().iter().map(Result::unwrap).count(), 2);
    assert!(read.load(Relaxed) <= 8 * 4096, "{read:?} bytes");
    drop(store);
    let store = only(&["big"]).open_in(env, ROOT).unwrap();
    assert_eq!(store.open_cask("big").unwrap().len(), 20_000);
    assert!(read.load(Relaxed) > 20_000 * 32);
}

#[test]
fn damage_to_the_unchecked_part_of_a_hint_loses_no_row() {
    let disk = shared_files();
    let hint = &files_named(&disk, 0, "hint")[0];
    // The directory of two tables, and the entries of `small`.
    for bit in (80..80 + 2 * 16 + 2 * 32).flat_map(|byte| [byte * 8, byte * 8 + 1]) {
        disk.flip_bit(hint, bit);
        let small = open(&disk, &["small"]).open_cask("small").unwrap();
        let values = ["a", "b"].map(|key| small.get(key).unwrap());
        assert_eq!((small.len(), values), (2, [b"1", b"2"].map(|it| Some(it.to_vec()))), "{bit}");
        disk.flip_bit(hint, bit);
    }
    // The id of `small` becomes that of no table.
    disk.write_raw(hint, 80, &[2, 0, 0, 0]);
    disk.write_raw(hint, 96, &[3, 0, 0, 0]);
    assert_eq!(open(&disk, &["small"]).open_cask("small").unwrap().len(), 2);
}
