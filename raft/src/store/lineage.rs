//! The members of the clusters that a store belonged to before its current one.
//!
//! The row lies beside the state row, so each member gets it with its copy of the store. A cluster that was founded
//! without a store has no such row.

use crate::consensus::adapter::members_of;
use crate::error::Result;
use crate::store::row::{Row, RowTable, TABLE};
use slotcask::Store;
use std::collections::BTreeSet;

/// Key of the row. Its value has 8 bytes for each id.
const KEY: &[u8] = b"former-members";

/// Key of an empty row, which shows that the cluster was made from a backup, an archive or a member of another cluster.
const RESTORED: &[u8] = b"restored";

/// The end of a store's time in an earlier cluster. All numbers are 0 for a plain store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Past {
    /// Term of the last entry.
    pub term: u64,
    /// Time of the last batch in milliseconds since 1970.
    pub time_ms: u64,
}

/// Returns the ids of the former members; `None` if the cluster was founded without a store.
pub(crate) fn former_members(store: &Store) -> Result<Option<BTreeSet<u64>>> {
    let ids = |row: Vec<u8>| row.as_chunks().0.iter().map(|id| u64::from_le_bytes(*id)).collect();
    Ok(store.open_cask(TABLE)?.get(KEY)?.map(ids))
}

/// Adds the current members of a store to its former members.
pub(crate) fn retire_members(store: &Store) -> Result<Past> {
    let (_, row): (_, Row<3>) = RowTable::open(store, true)?;
    let mut ids = former_members(store)?.unwrap_or_default();
    ids.extend(members_of(&row.applied)?.nodes().map(|(id, _)| *id));
    let value: Vec<u8> = ids.into_iter().flat_map(u64::to_le_bytes).collect();
    store.open_cask(TABLE)?.put(KEY, value)?;
    Ok(Past { term: row.applied.last.map_or(0, |last| last.term), time_ms: row.numbers[2] })
}

/// Records that clients may have seen writes that the store lacks.
pub(crate) fn mark_restored(store: &Store) -> Result<()> {
    store.open_cask(TABLE)?.put(RESTORED, b"")?;
    Ok(())
}

/// Returns whether [`mark_restored`] has run on a store, or on the one that it is a copy of.
pub(crate) fn is_restored(store: &Store) -> Result<bool> {
    Ok(store.open_cask(TABLE)?.contains(RESTORED)?)
}
