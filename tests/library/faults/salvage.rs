//! `tools::salvage` recovers all rows of an intact store, and of a damaged one all rows except those that the damage
//! touches.

use crate::common::{ROOT, Random, store_with, tiny};
use slotcask::tools::salvage;
use slotcask::{CaskOptions, Options, Store, TableOptions};
use slotcask_format::sorted::{
    RowBlock, RowBlockHeader, SORTED_DATA_OFFSET, SORTED_MAGIC, SortedHeader,
};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use zerocopy::FromBytes;

const SAVED: &str = "/saved";
const KEYS: u64 = 120;
const CASKS: [&str; 2] = ["cask", "ordered cask"];

type Rows = BTreeMap<(String, Vec<u8>), Vec<u8>>;

fn key_of(number: u64) -> [u8; 8] {
    [0, 0, 0, 0, 0, 0, 0, number as u8]
}

/// All rows of all tables.
fn rows(store: &Store) -> Rows {
    let mut rows = Rows::new();
    for table in store.tables().unwrap() {
        let name = table.name.clone();
        let pairs: Vec<_> = match store.open_cask(&name) {
            Ok(cask) => cask.iter().map(Result::unwrap).collect(),
            Err(_) => store.open_table(&name).unwrap().iter().map(Result::unwrap).collect(),
        };
        rows.extend(pairs.into_iter().map(|(key, value)| ((name.clone(), key), value)));
    }
    rows
}

/// All values that each key has had.
#[derive(Default)]
struct Ever(BTreeMap<(String, Vec<u8>), BTreeSet<Vec<u8>>>);

impl Ever {
    fn put(&mut self, table: &str, key: [u8; 8], value: &[u8]) {
        self.0.entry((table.to_owned(), key.to_vec())).or_default().insert(value.to_vec());
    }
}

/// Creates a store with several hundred changes, closed or killed. Returns its rows, and all values that each key has
/// had.
fn lived(seed: u64) -> (SimDisk, Rows, Ever) {
    let (disk, mut random, mut ever) =
        (SimDisk::new(SimOptions::default()), Random(seed), Ever::default());
    let mut store = tiny(2).open_in(env_of(seed, &disk), ROOT).unwrap();
    store.create_table("gone", TableOptions::fixed(8, 8)).unwrap().put([1; 8], [1; 8]).unwrap();
    store.drop_table("gone").unwrap();
    store.create_table("fixed", TableOptions::fixed(8, 24).deadlines(true)).unwrap();
    store.create_table("ordered", TableOptions::fixed(8, 8).ordered(true)).unwrap();
    let cask = CaskOptions::new();
    #[cfg(feature = "lz4")]
    let cask = cask.compression(slotcask::Compression::Lz4);
    store.create_cask("cask", &cask).unwrap();
    store.create_cask("ordered cask", &CaskOptions::new().ordered(true)).unwrap();
    for _ in 0..600 {
        let (key, word) = (key_of(random.below(KEYS)), random.below(1 << 40).to_le_bytes());
        match random.below(40) {
            0..8 => {
                ever.put("fixed", key, &word.repeat(3));
                store.open_table("fixed").unwrap().put(key, word.repeat(3)).unwrap();
            }
            8..14 => {
                ever.put("ordered", key, &word);
                store.open_table("ordered").unwrap().put(key, word).unwrap();
            }
            14..28 => {
                let name = CASKS[random.below(2) as usize];
                let value = word.repeat(1 + random.below(40) as usize);
                ever.put(name, key, &value);
                store.open_cask(name).unwrap().put(key, value).unwrap();
            }
            28..31 => drop(store.open_table("fixed").unwrap().delete(key).unwrap()),
            31..34 => drop(store.open_cask("cask").unwrap().delete(key).unwrap()),
            34 => {
                let end = key_of(u64::from(key[7]) + 5);
                store.open_table("ordered").unwrap().delete_range(key..end).unwrap();
                store.open_cask("ordered cask").unwrap().delete_range(key..end).unwrap();
            }
            35 => store.checkpoint().unwrap(),
            36 => drop(store.merge().unwrap()),
            37 if random.below(8) == 0 => store.clear_table("cask").unwrap(),
            38 if random.below(4) == 0 => {
                store.close().unwrap();
                store = tiny(2).open_in(env_of(seed, &disk), ROOT).unwrap();
            }
            _ => {}
        }
    }
    store.sync().unwrap();
    let rows = rows(&store);
    if seed.is_multiple_of(2) {
        store.close().unwrap();
        (disk, rows, ever)
    } else {
        let killed = disk.after_kill();
        disk.without_power(|| drop(store));
        (killed, rows, ever)
    }
}

fn open_saved(disk: &SimDisk) -> Store {
    Options::new().background(false).huge_pages(false).open_in(env_of(5, disk), SAVED).unwrap()
}

#[test]
fn a_sound_store_is_taken_over_whole() {
    for seed in 0..24 {
        let (disk, expected, _) = lived(seed);
        let env = env_of(seed, &disk);
        let before = crate::common::picture(&disk);
        let report = salvage(&env, Path::new(ROOT), Path::new(SAVED)).unwrap();
        assert!(report.findings.is_empty(), "seed {seed}: {:?}", report.findings);
        assert!(
            before
                .iter()
                .all(|(path, bytes)| crate::common::picture(&disk).get(path) == Some(bytes))
        );
        let saved = open_saved(&disk);
        let found = rows(&saved);
        let differs = |row: &&(String, Vec<u8>)| found.get(*row) != expected.get(*row);
        let differing: Vec<_> = found.keys().chain(expected.keys()).filter(differs).collect();
        assert!(differing.is_empty(), "seed {seed}: {differing:?}");
        assert_eq!(report.rows, expected.len() as u64, "seed {seed}");
        // The new store accepts writes.
        saved.open_cask("cask").unwrap().put("new", "value").unwrap();
        saved.close().unwrap();
        assert_eq!(rows(&open_saved(&disk)).len(), expected.len() + 1);
    }
}

/// Counts the rows in the blocks that overlap `bytes`. Returns `None` unless `file` is a sorted file.
fn rows_of_blocks(file: &[u8], bytes: std::ops::Range<usize>) -> Option<usize> {
    let (header, _) = SortedHeader::read_from_prefix(file).ok()?;
    let (mut at, mut rows) = (SORTED_DATA_OFFSET as usize, 0);
    while header.magic.get() == SORTED_MAGIC && at < header.rows_end.get() as usize {
        let (block, _) = RowBlockHeader::read_from_prefix(&file[at..]).unwrap();
        let end = at + RowBlock::size_for(block.length.get() as usize);
        rows += usize::from(block.count.get()) * usize::from(at < bytes.end && bytes.start < end);
        at = end;
    }
    (header.magic.get() == SORTED_MAGIC).then_some(rows)
}

#[test]
fn damage_costs_what_it_touches_and_invents_nothing() {
    let (mut lost, mut refused, mut all) = (0, 0, 0);
    for seed in 0..60 {
        let (disk, expected, ever) = lived(seed % 12);
        let mut random = Random(seed + 1000);
        let is_of_rows = |path: &PathBuf| {
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            (name.ends_with(".segment") || name.ends_with(".slots") || name.ends_with(".cask"))
                && path.starts_with(ROOT)
        };
        let files: Vec<(PathBuf, u64)> = disk
            .files()
            .into_iter()
            .filter(|(path, size)| is_of_rows(path) && *size > 4096)
            .collect();
        let (path, size) = &files[random.below(files.len() as u64) as usize];
        let begin = 4096 + random.below(size - 4096);
        // 64 damaged bytes affect at most two records, two slots, or two blocks of a sorted file.
        let at_risk = rows_of_blocks(
            &disk.read_raw(path, 0, *size as usize),
            begin as usize..begin as usize + 64,
        )
        .unwrap_or(3);
        (begin..(begin + 64).min(*size)).for_each(|byte| disk.flip_bit(path, 8 * byte));
        refused += u32::from(crate::common::reopen(&disk.after_kill(), 2).is_err());
        let report = salvage(&env_of(seed, &disk), Path::new(ROOT), Path::new(SAVED)).unwrap();
        let found = rows(&open_saved(&disk));
        for (row, value) in &found {
            assert!(ever.0[row].contains(value), "seed {seed}: {row:?} never had this value");
        }
        let differ = expected.iter().filter(|(row, value)| found.get(*row) != Some(*value)).count();
        assert!(
            differ == 0 || !report.findings.is_empty(),
            "seed {seed}: {path:?} at {begin}: {differ} rows without a word"
        );
        assert!(differ <= at_risk, "seed {seed}: {path:?} at {begin}: {differ} rows are lost");
        lost += differ;
        all += expected.len();
    }
    assert!(refused > 5 && lost > 0, "{refused} stores were refused, {lost} of {all} rows lost");
}

#[test]
fn maps_keep_their_types_and_lost_files_are_said() {
    let (store, disk) = store_with(1, tiny(1));
    store.map::<u64, u64>("numbers").unwrap().put(&7, &8).unwrap();
    let text = store.map::<String, String>("text").unwrap();
    text.put("a", "b").unwrap();
    let ttl = slotcask::WriteOptions::new().ttl(Duration::from_secs(3600));
    store.open_cask("text").unwrap().put_with("for an hour", "x", &ttl).unwrap();
    store.close().unwrap();
    let history = Path::new(ROOT).join("history");
    (0..64).for_each(|byte| disk.flip_bit(&history, 8 * byte));
    let refused = crate::common::reopen(&disk, 1).unwrap_err();
    assert!(matches!(refused, slotcask::Error::Corrupt { .. }), "{refused}");
    let report = salvage(&env_of(1, &disk), Path::new(ROOT), Path::new(SAVED)).unwrap();
    assert_eq!(report.findings.len(), 1, "{:?}", report.findings);
    let saved = open_saved(&disk);
    assert_eq!(saved.map::<u64, u64>("numbers").unwrap().get(&7).unwrap(), Some(8));
    assert_eq!(saved.map::<String, String>("text").unwrap().get("a").unwrap().unwrap(), "b");
    let expiry = saved.open_cask("text").unwrap().expiry("for an hour").unwrap().unwrap();
    assert!(expiry.left().is_some());
}
