//! Large tables.

mod cached_writes;
mod calls;
#[cfg(feature = "replication")]
mod copies;
mod dead_rows;
mod expiry_events;
mod faults;
mod gaps;
mod loads;
mod model;
mod snapshots;
mod threads;
mod upkeep_costs;

use crate::common::first_shard as stats;
use slotcask::LargeTable;

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// A key that sorts like its number.
fn key(number: u64) -> String {
    format!("key-{number:07}")
}

/// A value of 100 bytes that names its key and version.
fn value(number: u64, version: u64) -> String {
    format!("{number:>50}{version:>50}")
}

/// Puts one version of the rows from 0 to `count`, in a scattered order.
fn fill(table: &LargeTable, count: u64, version: u64) {
    let numbers = (0..count).map(|at| at * 7919 % count);
    table.put_many(&numbers.map(|at| (key(at), value(at, version))).collect::<Vec<_>>()).unwrap();
}

/// What [`fill`] has written to the rows with these numbers.
fn filled(numbers: impl Iterator<Item = u64>, version: u64) -> Pairs {
    numbers.map(|at| (key(at).into(), value(at, version).into())).collect()
}

fn rows(table: &LargeTable) -> Pairs {
    table.scan().unwrap().collect::<Result<_, _>>().unwrap()
}
