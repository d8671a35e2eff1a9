//! Keeps revisions from going back after a restore.
//!
//! The server that a backup was taken from has given out later revisions, and their number is unknown. No server writes
//! a revision each microsecond, so a restored store continues at the clock's time in microseconds.

use crate::auth::random;
use crate::stored::Stored;
use slotcask::{EpochKind, Store};
use slotcask_io::{Env, OsOptions};
use slotcask_mvcc::{BatchContext, Machine, Result, State, Writes, require_auth, skip_to};
use std::time::Duration;

/// Revisions that are skipped if the clock is behind the restored revision, and so says nothing about later ones.
const BLIND_SKIP: i64 = 1 << 32;

/// Returns the revision at which a store continues that was restored at `revision`.
pub(crate) fn revision_after(revision: i64) -> i64 {
    revision_at(Env::system(OsOptions::default()).clock.wall_ms(), revision)
}

fn revision_at(now_ms: u64, revision: i64) -> i64 {
    let now = i64::try_from(now_ms.saturating_add(1).saturating_mul(1000)).unwrap_or(0);
    if now > revision { now } else { revision.saturating_add(BLIND_SKIP) }
}

/// Continues a store that was restored from a backup above all revisions that its original can have reached. Earlier
/// revisions then count as compacted, and earlier tokens are invalid.
/// Returns the new revision; `None` if the store has no tables of etcd's API.
///
/// No server may use the store during the call.
///
/// # Errors
/// Errors of the store, and tables of a newer release.
pub fn skip_revisions(store: &Store) -> Result<Option<i64>> {
    let tables = Stored::open(store)?;
    tables.exist().then(|| skip(&tables)).transpose()
}

/// As [`skip_revisions`], for a store that was salvaged with losses. Its state may be from before authentication was
/// enabled, so this also enables it if the user `root` exists. Returns whether it was disabled, and is enabled now.
///
/// # Errors
/// As [`skip_revisions`].
pub fn continue_after_damage(store: &Store) -> Result<bool> {
    if skip_revisions(store)?.is_none() {
        return Ok(false);
    }
    let tables = Stored::open(store)?;
    let was_open = State::read(&tables)?.enabled_auth().is_none();
    let writes = require_auth(&tables, &random())?;
    if writes.is_empty() {
        return Ok(false);
    }
    tables.commit(&writes)?;
    Ok(was_open)
}

/// Skips revisions if the store was opened as a backup or a copy, or was promoted, after the last write to `tables`.
pub(crate) fn skip_if_restored(tables: &Stored) -> Result<()> {
    let epochs = tables.store.history().epochs;
    let restored = epochs
        .iter()
        .rfind(|epoch| matches!(epoch.kind, EpochKind::Restored | EpochKind::Promoted));
    if let Some(&cut) = restored.and_then(|epoch| epoch.cuts.first())
        && tables.state_written_at()? <= cut
    {
        let revision = skip(tables)?;
        tracing::warn!(
            revision,
            "the store is a backup or a copy: etcd's API continues at a later revision, and earlier ones count as compacted"
        );
    }
    Ok(())
}

/// Returns the writes that continue `tables` above all revisions that their original can have reached.
pub(crate) fn skipping(tables: &Stored) -> Result<Writes> {
    skip_to(tables, revision_after(State::read(tables)?.revision), &random())
}

fn skip(tables: &Stored) -> Result<i64> {
    tables.commit(&skipping(tables)?)?;
    // The backup may have the first part of a large delete, which is visible now. Each batch continues it.
    let (room, mut machine) = (tables.store.batch_len_max(), Machine::default());
    let context = BatchContext { term: 1, now: Duration::ZERO, room, is_shared: false };
    loop {
        let (_, writes) = machine.run(tables, &[], context)?;
        if writes.is_empty() {
            return Ok(State::read(tables)?.revision);
        }
        tables.commit(&writes)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_of_a_cluster_without_keys_skips_revisions() {
        let dir = tempfile::tempdir().unwrap();
        let store = slotcask::Options::new().shards(1).log_size(8 << 20).open(dir.path()).unwrap();
        assert_eq!(skip_revisions(&store).unwrap(), None);
        let ordered = slotcask::CaskOptions::new().ordered(true);
        store.create_cask(slotcask_mvcc::Table::Meta.name(), &ordered).unwrap();
        assert!(skip_revisions(&store).unwrap() > Some(BLIND_SKIP));
    }

    #[test]
    fn a_clock_that_is_behind_still_skips_revisions() {
        assert_eq!(revision_at(7, 50), 8000);
        assert_eq!(revision_at(7, 8000), 8000 + BLIND_SKIP);
    }
}
