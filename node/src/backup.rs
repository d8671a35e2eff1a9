//! Backups. The backup directory gets its final name only when it is complete.

use crate::errors::Failure;
use crate::target::into_place;
use slotcask::{BackupReport, Error, Store, TableKind};
use std::path::Path;

/// Estimated bytes of a record in addition to key and value.
const RECORD_HEAD: u64 = 40;

/// Estimated size of the records of a backup in bytes.
pub fn size_of(store: &Store) -> Result<u64, Error> {
    let stats = store.stats()?;
    let casks: u64 = stats.shards.iter().map(|shard| shard.cask_live_bytes).sum();
    let fixed = stats.tables.iter().filter(|table| table.kind == TableKind::Fixed);
    let rows = fixed
        .map(|table| table.len * (table.key_len as u64 + table.value_len as u64 + RECORD_HEAD));
    let layers: u64 = stats.shards.iter().map(|shard| shard.large_bytes).sum();
    let large = stats.tables.iter().filter(|table| table.kind == TableKind::Large);
    let heads = large.map(|table| table.len * RECORD_HEAD);
    Ok(casks + layers + rows.chain(heads).sum::<u64>())
}

/// Backs `store` up to `to`, a new or empty directory. A new directory appears when the backup is complete. Removes the
/// files of a failed backup.
///
/// # Errors
/// Errors of the store, and of the creation of the directory.
pub fn make(
    store: &Store,
    to: &Path,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<BackupReport, Failure> {
    into_place(to, |dir| store.backup_with(dir, progress).map_err(Failure::from))
}
