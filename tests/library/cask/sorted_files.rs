//! Tests of sorted files, which merges and `CaskTable::load` write for ordered tables. Tables are compared with a
//! `BTreeMap`. They have no value cache, so every value comes from a file.

pub mod counted;
mod crashes;
mod damage;
mod loads;
mod merges;
mod readers;

use crate::common::{ROOT, Random, World, seal, tiny};
use crate::planted;
use slotcask::{CaskOptions, CaskTable, Durability, Options, Store, tools};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const SEGMENT: u64 = 128 << 10;

type Pair = (Vec<u8>, Vec<u8>);
type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn options(shards: u32) -> Options {
    let options = tiny(shards).segment_size(SEGMENT).log_size(u64::from(shards) * 6 * SEGMENT);
    options.durability(Durability::Buffered).value_cache(0)
}

fn ordered() -> CaskOptions {
    CaskOptions::new().ordered(true)
}

fn key(number: u64) -> Vec<u8> {
    format!("row:{number:08}").into_bytes()
}

/// Bytes that cannot be compressed.
fn noise(random: &mut Random, len: u64) -> Vec<u8> {
    (0..len).map(|_| random.below(256) as u8).collect()
}

/// Pairs with the keys of `numbers`, and values of `len` bytes that depend on `seed`.
fn pairs(seed: u64, numbers: impl IntoIterator<Item = u64>, len: u64) -> Vec<Pair> {
    let mut random = Random(seed);
    numbers.into_iter().map(|number| (key(number), noise(&mut random, len))).collect()
}

/// The numbers below `count` in random order.
fn shuffled(seed: u64, count: u64) -> Vec<u64> {
    let (mut numbers, mut random): (Vec<u64>, _) = ((0..count).collect(), Random(seed));
    (1..count).for_each(|at| numbers.swap(at as usize, random.below(at + 1) as usize));
    numbers
}

/// Loads pairs into a table and its model.
fn load(table: &CaskTable, rows: &mut Rows, pairs: Vec<Pair>) {
    assert_eq!(
        table.load(pairs.iter().map(|(key, value)| (key, value))).unwrap(),
        pairs.len() as u64
    );
    rows.extend(pairs);
}

/// Puts pairs into a table and its model.
fn put(table: &CaskTable, rows: &mut Rows, pairs: Vec<Pair>) {
    pairs.iter().for_each(|(key, value)| table.put(key, value).unwrap());
    rows.extend(pairs);
}

fn rows_of(table: &CaskTable) -> Rows {
    table.iter().map(Result::unwrap).collect()
}

/// Reads a table in every way, and compares it with its model.
#[track_caller]
fn compare(table: &CaskTable, rows: &Rows) {
    let mut found: Vec<Pair> = table.iter().map(Result::unwrap).collect();
    found.sort();
    assert_eq!(found.len(), rows.len(), "rows of an iteration");
    assert!(found.iter().map(|(key, value)| (key, value)).eq(rows), "iteration");
    for (key, value) in rows {
        assert!(table.get(key).unwrap().as_ref() == Some(value), "get {}", key.escape_ascii());
    }
    let absent = b"row:absent".to_vec();
    let keys: Vec<&Vec<u8>> = rows.keys().rev().step_by(3).chain([&absent]).collect();
    let values = keys.iter().map(|key| rows.get(*key).cloned());
    assert!(table.get_many(&keys).unwrap().into_iter().eq(values), "get_many");
    let pages = table.key_pages();
    assert!(paged(|at| pages.page(at, 100)).iter().eq(rows.keys()), "key pages");
    assert!(paged(|at| table.keys_from(at, 100)).iter().eq(rows.keys()), "keys_from");
    if !table.info().ordered {
        return;
    }
    assert!(table.scan().unwrap().keys().map(Result::unwrap).eq(rows.keys().cloned()), "keys");
    for (from, to) in [(0, found.len()), (found.len() / 3, found.len() / 2)] {
        let bound = |at: usize| found.get(at).map_or(&[0xff][..], |(key, _)| key);
        let range = || table.range(bound(from)..bound(to)).unwrap();
        let within = found[from..to].iter().cloned();
        assert!(range().map(Result::unwrap).eq(within.clone()), "ascending");
        assert!(range().descending().map(Result::unwrap).eq(within.rev()), "descending");
    }
}

/// The sorted keys of all pages.
fn paged(page: impl Fn(u64) -> slotcask::Result<(Vec<Vec<u8>>, u64)>) -> Vec<Vec<u8>> {
    let (mut keys, mut at) = page(0).unwrap();
    while at != 0 {
        let (more, next) = page(at).unwrap();
        keys.extend(more);
        at = next;
    }
    keys.sort();
    keys
}

/// A world whose store has the table `c`.
impl World {
    fn create(&self, table: &CaskOptions) -> (Store, CaskTable) {
        let store = self.open();
        let table = store.create_cask("c", table).unwrap();
        (store, table)
    }

    fn open_at(&self, path: &str) -> slotcask::Result<(Store, CaskTable)> {
        let store = self.options.clone().open_in(self.env(), path)?;
        store.open_cask("c").map(|table| (store, table))
    }

    fn open_table(&self) -> (Store, CaskTable) {
        self.open_at(ROOT).unwrap()
    }

    /// The sorted files of the store, oldest first in each shard.
    fn sorted_files(&self) -> Vec<PathBuf> {
        let is_sorted = |(path, len): &(PathBuf, u64)| {
            path.starts_with(ROOT)
                && path.extension().is_some_and(|ending| ending == "cask")
                && *len >= 12
                && self.disk.read_raw(path, 8, 4) == b"SCSO"
        };
        self.disk.files().into_iter().filter(is_sorted).map(|(path, _)| path).collect()
    }

    fn sorted_bytes(&self) -> u64 {
        let sorted = self.sorted_files();
        self.disk.files().iter().filter(|(path, _)| sorted.contains(path)).map(|(_, len)| len).sum()
    }

    fn check(&self) -> tools::CheckReport {
        tools::check(&self.env(), Path::new(ROOT), &mut |_, _| {}).unwrap()
    }

    #[track_caller]
    fn assert_clean(&self) {
        let findings = self.check().findings;
        assert!(findings.is_empty(), "{findings:?}");
    }

    /// Salvages the store, and returns the saved rows and the findings.
    fn salvage(&self) -> (Rows, Vec<tools::Finding>) {
        let copy = self.on(self.disk.fork());
        let report = tools::salvage(&copy.env(), Path::new(ROOT), Path::new("/saved")).unwrap();
        (rows_of(&copy.open_at("/saved").unwrap().1), report.findings)
    }

    /// Compares the table with its model while it is open, after a power loss, and after it was closed.
    #[track_caller]
    fn compare_and_close(&self, (store, table): (Store, CaskTable), rows: &Rows) {
        compare(&table, rows);
        store.sync().unwrap();
        compare(&self.crashed().open_table().1, rows);
        store.close().unwrap();
        drop((store, table));
        self.assert_clean();
        let reader = self.options.clone().read_only(true).open_in(self.env(), ROOT).unwrap();
        compare(&reader.open_cask("c").unwrap(), rows);
        drop(reader);
        // With a cache, the opening reads rows instead of key lists.
        let cached = Self {
            options: self.options.clone().value_cache(8 << 20),
            ..self.on(self.disk.fork())
        };
        compare(&cached.open_table().1, rows);
    }
}

planted::searches! {
    damage::a_damaged_block_fails_only_its_own_rows {
        "believe_block" => "!checked.is_sound()",
    }
    damage::a_block_at_another_offset_is_refused {
        "rows_seed_without_offset" => "!checked.is_sound()",
    }
    damage::a_damaged_key_list_loses_no_row {
        "keys_used_before_verified" => "checksum of the block of rows",
    }
    merges::a_merge_sorts_former_segments {
        "merge_loses_sorted_file" => "0 bytes for",
    }
    crashes::a_power_cut_at_any_step_of_a_load_keeps_old_or_new_values {
        "load_skips_directory_sync" => "severity: Damage",
    }
    crashes::a_durable_read_waits_for_the_load_record {
        "load_is_durable_early" => "assert_eq!(after_crash,",
        "load_not_redone" => "assert_eq!(after_crash,",
    }
    loads::a_write_between_plan_and_commit_keeps_its_order {
        "load_ignores_writes" => "the version went back",
    }
    loads::loaded_rows_replace_older_ones {
        "key_list_names_next_row" => "get row:",
        "load_not_listed" => "rows of an iteration",
    }
    readers::a_snapshot_does_not_see_a_load {
        "load_ignores_snapshots" => "view.scan()",
    }
    readers::a_watch_cannot_resume_from_before_a_load {
        "load_keeps_history" => "resume(store, table, &before).is_none()",
    }
    readers::a_backup_can_have_more_rows_than_sequences {
        "load_owes_no_sequences" => "live records, but has used only",
    }
}
