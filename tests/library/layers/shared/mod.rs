//! Tests of indexes, queues, migrations and futures that run unchanged on a store and on a cluster. The parent module
//! provides `db`, the names of either; `open`, which returns a new one; `plain`, which converts its errors;
//! `reopen`; and `snapshots`, which counts the open ones.

pub mod dropped;
pub mod futures;
pub mod indexes;
mod maps;
pub mod migrations;
pub mod moments;
pub mod queues;
mod roll_backs;
pub mod users;
mod waiters;
mod watches;

use super::{db, open, plain, reopen, snapshots};
pub use slotcask_testing::wait::{PATIENCE, until};
use std::time::Duration;

pub const HOUR: Duration = Duration::from_secs(3600);

/// The keys of the rows that an iterator returns.
fn ids<K, V>(rows: impl Iterator<Item = db::Result<(K, V)>>) -> Vec<K> {
    rows.map(|row| row.unwrap().0).collect()
}
