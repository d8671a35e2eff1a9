//! Tracks the user closure that runs on this thread, because some calls are not allowed inside it.

use slotcask_shard::{Error, Result};
use std::cell::Cell;

/// The kind of user closure that runs on this thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Closure {
    None,
    /// Closure of a transaction. It may run again, so it must write only through the transaction.
    Transaction,
    /// Closure of an `update`, which holds a shard lock.
    Update,
}

thread_local! {
    pub(crate) static CLOSURE: Cell<Closure> = const { Cell::new(Closure::None) };
}

/// Returns an error inside an `update` closure, where taking a shard lock would deadlock.
#[inline]
pub(crate) fn refuse_in_update() -> Result<()> {
    if CLOSURE.with(Cell::get) == Closure::Update { Err(Error::Reentered) } else { Ok(()) }
}

/// Marks that this thread runs a closure, until the guard is dropped.
pub(crate) struct ReentryGuard(Closure);

impl ReentryGuard {
    #[inline]
    pub(crate) fn set(closure: Closure) -> Self {
        Self(CLOSURE.replace(closure))
    }
}

impl Drop for ReentryGuard {
    #[inline]
    fn drop(&mut self) {
        CLOSURE.set(self.0);
    }
}

/// Checks an iterator that began inside an `update`, where no snapshot can be opened. It is valid only there, while the
/// shard lock excludes writers.
pub(crate) fn check_in_update() -> Result<()> {
    if refuse_in_update().is_err() {
        return Ok(());
    }
    let reason = "The loop began inside an update, which has ended: begin it outside of the update";
    Err(Error::SnapshotOver { reason: reason.to_owned() })
}
