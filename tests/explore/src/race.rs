//! One thread writes while another merges. Each read must return the last written value.
//!
//! The threads are real, so a violation cannot be replayed. The race window lasts for a whole merge.

use crate::life::options;
use crate::model::value;
use crate::random::Random;
use slotcask::{CaskOptions, CaskTable, LargeTable, Store};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const ROOT: &str = "/s";
/// Far more keys than are written during a merge, so that most merged records are live.
const KEYS: u64 = 2000;
/// The files of a large table hold a few rows each, so these keys make a merge of many steps.
const LARGE_KEYS: u64 = 300;
/// Number of writes between two merges.
const PAUSE: u64 = 200;
const VALUE: usize = 300;

enum Table {
    Cask(CaskTable),
    Large(LargeTable),
}

/// Makes `writes` writes and regular merges. Returns the number of merges, and the first violation.
#[must_use]
pub fn run(writes: u64, seed: u64, large: bool) -> (u64, Option<String>) {
    let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
    let keys = if large { LARGE_KEYS } else { KEYS };
    let mut expected = vec![0; keys as usize];
    let mut merges = 0;
    let raced = (|| -> Result<(), String> {
        let text = |error: slotcask::Error| error.to_string();
        let store = options(false).open_in(env_of(seed, &disk), ROOT).map_err(text)?;
        let table = match large {
            true => Table::Large(store.large("c").map_err(text)?),
            false => Table::Cask(store.create_cask("c", &CaskOptions::new()).map_err(text)?),
        };
        for (key, number) in (0..).zip(&mut expected) {
            *number = key + 1;
            put(&table, key, *number)?;
        }
        let (done, written) = (AtomicBool::new(false), AtomicU64::new(0));
        std::thread::scope(|scope| {
            let merger = scope.spawn(|| {
                let mut at_merge = 0;
                while !done.load(Ordering::Acquire) {
                    if written.load(Ordering::Acquire) < at_merge + PAUSE {
                        std::thread::yield_now();
                        continue;
                    }
                    at_merge = written.load(Ordering::Acquire);
                    merges += 1;
                    merge(&store)?;
                }
                Ok(())
            });
            let mut random = Random(seed);
            let wrote = (|| {
                for number in keys + 1..=keys + writes {
                    let key = random.below(keys);
                    expected[key as usize] = number;
                    put(&table, key, number)?;
                    written.fetch_add(1, Ordering::Release);
                    let key = random.below(keys);
                    check(&table, key, expected[key as usize])?;
                }
                Ok(())
            })();
            done.store(true, Ordering::Release);
            let merged: Result<(), String> =
                merger.join().map_err(|_| "the merge panicked".to_owned())?;
            wrote.and(merged)
        })?;
        let check_all = |table: &Table| {
            (0..).zip(&expected).try_for_each(|(key, number)| check(table, key, *number))
        };
        check_all(&table)?;
        drop(table);
        store.close().map_err(text)?;
        let store = options(false).open_in(env_of(seed, &disk), ROOT).map_err(text)?;
        check_all(&match large {
            true => Table::Large(store.open_large("c").map_err(text)?),
            false => Table::Cask(store.open_cask("c").map_err(text)?),
        })
    })();
    (merges, raced.err().map(|what| format!("a writer beside merges, seed {seed}: {what}")))
}

fn put(table: &Table, key: u64, number: u64) -> Result<(), String> {
    let (key, value) = (key.to_le_bytes(), value(number, VALUE));
    let written = match table {
        Table::Cask(table) => table.write(key, value),
        Table::Large(table) => table.write(key, value),
    };
    written.map(drop).map_err(|error| format!("a write failed: {error}"))
}

fn check(table: &Table, key: u64, number: u64) -> Result<(), String> {
    let bytes = key.to_le_bytes();
    let found = match table {
        Table::Cask(table) => table.get(bytes),
        // Gets and ranges search the layers in different ways.
        Table::Large(table) if number.is_multiple_of(2) => table.get(bytes),
        Table::Large(table) => {
            let row = table.prefix(bytes).and_then(|mut rows| rows.next().transpose());
            row.map(|row| row.map(|(_, value)| value))
        }
    };
    match found {
        Ok(Some(found)) if found == value(number, VALUE) => Ok(()),
        Ok(found) => {
            let found =
                found.and_then(|bytes| bytes.first_chunk().copied()).map(u64::from_le_bytes);
            Err(format!("key {key} holds {found:?}, {number} was written last"))
        }
        Err(error) => Err(format!("key {key} cannot be read: {error}")),
    }
}

fn merge(store: &Store) -> Result<(), String> {
    let merged = store
        .rotate()
        .and_then(|()| store.checkpoint())
        .and_then(|()| store.checkpoint())
        .and_then(|()| store.merge().map(drop));
    merged.map_err(|error| format!("a merge failed: {error}"))
}
