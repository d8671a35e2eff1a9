//! The last durable sequence of a shard, which sessions listen to.

use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

/// The durable end of a shard and the newest epoch of its store. The store advances the cursor, which tells its
/// listeners.
#[derive(Default)]
pub struct DurableCursor {
    end: Mutex<DurableEnd>,
    listeners: Mutex<Vec<Arc<dyn Listener>>>,
}

/// The value of a [`DurableCursor`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DurableEnd {
    /// Last durable sequence.
    pub sequence: u64,
    /// Number of the newest epoch.
    pub epoch: u32,
}

impl DurableEnd {
    /// True if the sequence or the epoch exceeds its value in `seen`.
    #[must_use]
    pub const fn exceeds(self, seen: Self) -> bool {
        self.sequence > seen.sequence || self.epoch > seen.epoch
    }
}

/// A connection that a cursor tells of its moves.
pub(crate) trait Listener: Send + Sync {
    /// Called by the thread that has moved the cursor, often during a flush, so it must not block. Returns whether to go
    /// on listening.
    fn moved(&self, end: DurableEnd) -> bool;

    /// Called when a new server starts on the store. Returns whether to go on listening.
    #[cfg(feature = "net")]
    fn leads_again(&self, _end: DurableEnd) -> bool {
        true
    }
}

impl DurableCursor {
    /// Advances the cursor. Lower values are ignored.
    pub fn advance(&self, to: DurableEnd) {
        let mut end = self.end.lock();
        if to.exceeds(*end) {
            *end = DurableEnd {
                sequence: end.sequence.max(to.sequence),
                epoch: end.epoch.max(to.epoch),
            };
            drop(end);
            self.wake();
        }
    }

    /// Sets the cursor to any value. Needed when the shard is replaced by an image with a lower last sequence.
    pub fn reset(&self, to: DurableEnd) {
        *self.end.lock() = to;
        self.wake();
    }

    /// The current value.
    #[must_use]
    pub fn end(&self) -> DurableEnd {
        *self.end.lock()
    }

    /// Tells all listeners the current value.
    pub fn wake(&self) {
        self.listeners.lock().retain(|listener| listener.moved(self.end()));
    }

    /// Adds a listener.
    #[cfg(feature = "net")]
    pub(crate) fn listen(&self, listener: Arc<dyn Listener>) {
        self.listeners.lock().push(listener);
    }

    /// Closes the connections that an earlier server has left open.
    #[cfg(feature = "net")]
    pub(crate) fn forget_farewells(&self) {
        self.listeners.lock().retain(|listener| listener.leads_again(self.end()));
    }

    /// Removes a listener. When this returns, no call of it is running.
    #[cfg(feature = "net")]
    pub(crate) fn forget(&self, listener: &dyn Listener) {
        self.listeners.lock().retain(|other| !std::ptr::addr_eq(&raw const **other, listener));
    }
}

impl fmt::Debug for DurableCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DurableCursor").field("end", &self.end()).finish_non_exhaustive()
    }
}
