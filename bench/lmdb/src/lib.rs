//! LMDB for the benchmark: the two unsafe calls of `heed`, each with its safety proof.
//!
//! Empty without the feature `heed`.

#![cfg(feature = "heed")]

pub use heed;

use heed::types::Bytes;
use heed::{Database, Env, EnvFlags, EnvOpenOptions, RwTxn};
use std::ops::Bound;
use std::path::Path;

/// The most tables with a name that a benchmark opens.
const NAMED_TABLES: u32 = 2;

/// Keys and values are bytes.
pub type Table = Database<'static, Bytes, Bytes>;

/// Opens the environment in `dir`, which the caller made for it and which no other process uses. Commits are
/// synced if `syncs` is true.
///
/// # Errors
/// Errors of LMDB.
pub fn open(dir: &Path, map_size: usize, syncs: bool) -> heed::Result<Env> {
    let flags = if syncs { EnvFlags::empty() } else { EnvFlags::NO_SYNC };
    open_with(dir, map_size, flags)
}

/// Like [`open`] without syncs. The kernel reads ahead in the map only if `reads_ahead` is true.
///
/// # Errors
/// Errors of LMDB.
pub fn open_unsynced(dir: &Path, map_size: usize, reads_ahead: bool) -> heed::Result<Env> {
    let advice = if reads_ahead { EnvFlags::empty() } else { EnvFlags::NO_READ_AHEAD };
    open_with(dir, map_size, EnvFlags::NO_SYNC | advice)
}

fn open_with(dir: &Path, map_size: usize, flags: EnvFlags) -> heed::Result<Env> {
    // SAFETY: the file is memory-mapped, so only LMDB may change it while it is open. The benchmark creates the
    // directory for a single run, opens it once at a time, and touches the file only while no environment is open.
    // `NO_SYNC` can damage the file only if the system crashes, and no later run opens it.
    unsafe { EnvOpenOptions::new().map_size(map_size).max_dbs(NAMED_TABLES).flags(flags).open(dir) }
}

/// Removes the pairs of a range for which `take` returns true. Returns their number.
///
/// # Errors
/// Errors of LMDB.
pub fn remove_if(
    table: Table,
    transaction: &mut RwTxn<'_>,
    range: (Bound<&[u8]>, Bound<&[u8]>),
    mut take: impl FnMut(&[u8], &[u8]) -> bool,
) -> heed::Result<u64> {
    let mut removed = 0;
    let mut pairs = table.range_mut(transaction, &range)?;
    while let Some(pair) = pairs.next() {
        let (key, value) = pair?;
        if take(key, value) {
            // SAFETY: key and value borrow from the page that this call changes. Neither is used afterwards: `take` has
            // returned and cannot keep them.
            removed += u64::from(unsafe { pairs.del_current() }?);
        }
    }
    Ok(removed)
}
