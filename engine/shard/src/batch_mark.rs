//! Lets a reader without a lock notice that it may have seen the middle of a batch.

use crossbeam::utils::CachePadded;
use std::sync::atomic::{AtomicU64, Ordering, fence};

/// A counter that is odd while a shard applies a batch. It has a cache line of its own, so other writes do not slow readers.
#[derive(Debug, Default)]
pub struct BatchMark(CachePadded<AtomicU64>);

impl BatchMark {
    /// Begins or ends a batch. The caller holds the shard lock.
    #[inline]
    pub(crate) fn advance(&self) {
        self.0.store(self.0.load(Ordering::Relaxed) + 1, Ordering::Release);
        fence(Ordering::Release);
    }

    /// Returns the counter. If it is even, and the same before and after a read, that read saw whole batches.
    #[inline]
    pub fn get(&self) -> u64 {
        fence(Ordering::Acquire);
        self.0.load(Ordering::Acquire)
    }
}
