//! Checks in debug builds that no thread waits for the maintenance lock while it holds a shard lock. The holder of the
//! maintenance lock takes shard locks, so the two would deadlock, but only if they meet.

use crate::segments::Maintenance;
use crate::shard::ShardLog;
use parking_lot::MutexGuard;
use std::cell::Cell;

thread_local! {
    /// Number of shard locks that this thread holds.
    static HELD: Cell<u32> = const { Cell::new(0) };
}

/// Counts a shard lock as held by this thread.
#[derive(Debug)]
pub(crate) struct Held(());

impl Held {
    #[inline]
    pub(crate) fn new() -> Self {
        if cfg!(debug_assertions) {
            HELD.set(HELD.get() + 1);
        }
        Self(())
    }
}

#[cfg(debug_assertions)]
impl Drop for Held {
    fn drop(&mut self) {
        HELD.set(HELD.get() - 1);
    }
}

impl<S> ShardLog<S> {
    #[track_caller]
    pub(crate) fn lock_maintenance(&self) -> MutexGuard<'_, Maintenance> {
        debug_assert_eq!(HELD.get(), 0, "the maintenance lock comes before the shard lock");
        self.maintenance.lock()
    }
}
