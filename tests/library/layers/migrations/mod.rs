//! Migrations between all kinds of maps, on one shard and on four.

mod corrections;
mod crashes;
mod in_place;
mod resumes;
mod retries;

use crate::common::{ROOT, tiny};
use slotcask::{
    CaskOptions, Durability, Error, Index, IndexedMap, LargeMap, LargeOptions, LargeTable, Map,
    MapTable, Options, Result, Store, TableOptions, WriteOptions,
};
use slotcask_io::sim::env_of;
use slotcask_io::{Env, SimDisk};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Number of rows. A migration takes three steps for them.
const ROWS: u32 = 600;
/// The expiry time of each hundredth row.
const LATER_MS: u64 = 4_000_000_000_000;
const VALUE: Index<u32, u32> = Index::unique("value", 1, |value| vec![*value]);

#[derive(Debug, Clone, Copy)]
enum Kind {
    Slots,
    Unordered,
    Cask,
    PinnedCask,
    Large,
    PinnedLarge,
    Indexed,
    IndexedLarge,
}

enum Any {
    Plain(Map<u32, u32>),
    Large(LargeMap<u32, u32>),
    Indexed(IndexedMap<u32, u32>),
    IndexedLarge(IndexedMap<u32, u32, LargeTable>),
}

macro_rules! any {
    ($any:expr, $map:ident => $call:expr) => {
        match $any {
            Any::Plain($map) => $call,
            Any::Large($map) => $call,
            Any::Indexed($map) => $call,
            Any::IndexedLarge($map) => $call,
        }
    };
}

// It uses the macro above.
mod merges;

impl Kind {
    fn open(self, store: &Store, name: &str) -> Result<Any> {
        let large = |shard| store.large_map_with(name, LargeOptions::new().pinned(shard));
        Ok(match self {
            Self::Slots => Any::Plain(store.map(name)?),
            Self::Unordered => {
                let table =
                    store.table_or_create(name, TableOptions::fixed(4, 4).deadlines(true))?;
                Any::Plain(Map::new(MapTable::Fixed(table)))
            }
            Self::Cask => Any::Plain(store.map_with(name, CaskOptions::new())?),
            Self::PinnedCask => Any::Plain(store.map_with(name, CaskOptions::new().pinned(2))?),
            Self::Large => Any::Large(store.large_map(name)?),
            Self::PinnedLarge => Any::Large(large(1)?),
            Self::Indexed => {
                let map = store.indexed_map(name, &[&VALUE])?;
                map.build_indexes().map(|()| Any::Indexed(map))?
            }
            Self::IndexedLarge => {
                let map = IndexedMap::new(large(3)?, &[&VALUE])?;
                map.build_indexes().map(|()| Any::IndexedLarge(map))?
            }
        })
    }

    /// Creates the map "old" with its rows.
    fn fill(self, store: &Store) {
        let (old, later) =
            (self.open(store, "old").unwrap(), WriteOptions::new().deadline_ms(LATER_MS));
        let rows = Vec::from_iter((0..ROWS).map(|key| (key, key)));
        any!(&old, map => map.put_many(&rows).unwrap());
        for key in (0..ROWS).step_by(100) {
            any!(&old, map => map.put_with(&key, &key, &later).unwrap());
        }
        store.sync().unwrap();
    }

    /// Checks that a map has exactly the converted rows, with their expiry times and entries.
    fn check(self, store: &Store, name: &str) {
        let new = self.open(store, name).unwrap();
        for (key, value) in (0..ROWS).filter_map(|key| convert(key, key)) {
            assert_eq!(any!(&new, map => map.get(&key).unwrap()), Some(value));
        }
        for key in (0..ROWS).step_by(50) {
            let expiry = any!(&new, map => map.expiry(&(key * 3)).unwrap().unwrap());
            assert_eq!(expiry.deadline_ms(), (key % 100 == 0).then_some(LATER_MS));
        }
        let count = match new {
            Any::Plain(map) => Ok(map.len()),
            Any::Large(map) => map.len(),
            Any::Indexed(map) => map.verify_indexes(),
            Any::IndexedLarge(map) => map.verify_indexes(),
        };
        assert_eq!(count.unwrap(), u64::from(ROWS) - 1);
        assert_eq!(merged_tables(store), None, "a repeated step is no merge");
    }
}

/// Leaves one row out, and moves most others to another shard.
fn convert(key: u32, value: u32) -> Option<(u32, u32)> {
    (key != 7).then_some((key * 3, value + 1))
}

const fn failure() -> Error {
    Error::Limit { reason: String::new() }
}

/// Migrates "old" to "new". The function fails after `calls` rows.
fn migrate(store: &Store, (from, to): (Kind, Kind), mut calls: u32) -> Result<bool> {
    let (old, new) = (from.open(store, "old")?, to.open(store, "new")?);
    let f = |key, value| {
        calls = calls.checked_sub(1).ok_or_else(failure)?;
        Ok(convert(key, value))
    };
    any!(&old, old => any!(&new, new => store.try_migrate_rows("001", old, new, f)))
}

/// Stops a run as a kill does, without an error: the hook returns its argument, but panics at 550.
fn stop(run: impl FnOnce(fn(u32) -> u32) -> Result<bool>) {
    let hook = |at| if at == 550 { resume_unwind(Box::new(())) } else { at };
    assert!(catch_unwind(AssertUnwindSafe(|| run(hook))).is_err());
}

/// The text of the problem that names the tables with merged rows.
fn merged_tables(store: &Store) -> Option<String> {
    let mut problems = store.health().problems.into_iter();
    problems.find(|problem| problem.code == "migration_merged").map(|problem| problem.what)
}

/// The number of records in all logs.
fn records(store: &Store) -> u64 {
    store.stats().unwrap().shards.iter().map(|shard| shard.last_sequence).sum()
}

fn options(shards: u32) -> Options {
    let options = tiny(shards).segment_size(64 << 10).log_size(u64::from(shards) * (384 << 10));
    options.durability(Durability::Buffered)
}

fn open_in(env: Env, shards: u32) -> Store {
    options(shards).open_in(env, ROOT).unwrap()
}

/// Creates a store without waves, as earlier releases did.
fn open_independent(disk: &SimDisk, shards: u32) -> Store {
    options(shards).independent_shards(true).open_in(env_of(disk.io_count(), disk), ROOT).unwrap()
}

fn open(disk: &SimDisk, shards: u32) -> Store {
    open_in(env_of(disk.io_count(), disk), shards)
}
