//! The last durable sequence of a shard, which sessions can wait on.

use parking_lot::{Condvar, Mutex};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The durable end of a shard and the newest epoch of its store. The store advances the cursor, and sessions wait on
/// it. If no session is waiting, advancing costs only an uncontended lock.
#[derive(Debug, Default)]
pub struct DurableCursor {
    end: Mutex<DurableEnd>,
    moved: Condvar,
}

/// The value of a [`DurableCursor`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DurableEnd {
    /// Last durable sequence.
    pub sequence: u64,
    /// Number of the newest epoch.
    pub epoch: u32,
}

impl DurableCursor {
    /// Advances the cursor. Lower values are ignored.
    pub fn advance(&self, to: DurableEnd) {
        let mut end = self.end.lock();
        let next =
            DurableEnd { sequence: end.sequence.max(to.sequence), epoch: end.epoch.max(to.epoch) };
        if next != *end {
            *end = next;
            self.moved.notify_all();
        }
    }

    /// Sets the cursor to any value. Needed when the shard is replaced by an image with a lower last sequence.
    pub fn reset(&self, to: DurableEnd) {
        *self.end.lock() = to;
        self.moved.notify_all();
    }

    /// The current value.
    #[must_use]
    pub fn end(&self) -> DurableEnd {
        *self.end.lock()
    }

    /// Waits until the sequence or the epoch exceeds its value in `seen`. Also returns at the timeout, or when `stop`
    /// is set and [`DurableCursor::wake`] is called. Returns the current value.
    pub fn wait(&self, seen: DurableEnd, timeout: Duration, stop: &AtomicBool) -> DurableEnd {
        let mut end = self.end.lock();
        self.moved.wait_while_for(
            &mut end,
            |end| {
                end.sequence <= seen.sequence
                    && end.epoch <= seen.epoch
                    && !stop.load(Ordering::Acquire)
            },
            timeout,
        );
        *end
    }

    /// Wakes all waiting sessions, so that they check their `stop` flag.
    pub fn wake(&self) {
        // Taking the lock ensures that a thread which has just checked `stop` is already waiting.
        let _end = self.end.lock();
        self.moved.notify_all();
    }
}
