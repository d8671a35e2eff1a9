//! Keeps revisions from going back after a restore.
//!
//! The server that a backup was taken from has given out later revisions, and their number is unknown. No server writes
//! a revision each microsecond, so a restored store continues at the clock's time in microseconds.

use crate::stored::Stored;
use slotcask::Store;
use slotcask_io::{Env, OsOptions};
use slotcask_mvcc::{Result, State, skip_to};

/// Revisions that are skipped if the clock is behind the restored revision, and so says nothing about later ones.
const BLIND_SKIP: i64 = 1 << 32;

/// Continues a store that was restored from a backup above all revisions that its original can have reached. Earlier
/// revisions then count as compacted. Returns the new revision; `None` if the store has no tables of etcd's API.
///
/// No server may use the store during the call.
///
/// # Errors
/// Errors of the store, and tables of a newer release.
pub fn skip_revisions(store: &Store) -> Result<Option<i64>> {
    let tables = Stored::open(store)?;
    let state = State::read(&tables)?;
    if state == State::first() {
        return Ok(None);
    }
    let now_ms = Env::system(OsOptions::default()).clock.wall_ms();
    let now = i64::try_from(now_ms.saturating_add(1).saturating_mul(1000)).unwrap_or(0);
    let revision =
        if now > state.revision { now } else { state.revision.saturating_add(BLIND_SKIP) };
    tables.commit(&skip_to(&tables, revision)?)?;
    Ok(Some(revision))
}
