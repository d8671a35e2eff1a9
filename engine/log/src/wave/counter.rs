//! The number of the open wave.

use crate::sync::{AtomicU64, Ordering};
use crossbeam::utils::CachePadded;

/// The number of the wave that new records join. Writers only read it, so they share no written cache line.
///
/// Relaxed accesses are enough. The number only grows, so a later write never reads a lower one. The holder of the flush
/// role ends a wave before it takes a shard's lock, so each later writer of that shard sees the end.
#[derive(Debug)]
pub struct WaveCounter(CachePadded<AtomicU64>);

impl Default for WaveCounter {
    /// Wave 1 is open.
    fn default() -> Self {
        Self(AtomicU64::new(1).into())
    }
}

impl WaveCounter {
    /// The open wave.
    #[inline]
    #[must_use]
    pub fn current(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Ends `wave`, which has begun. Returns false if it had ended before.
    pub fn end(&self, wave: u64) -> bool {
        self.current() == wave && self.0.fetch_max(wave + 1, Ordering::Relaxed) == wave
    }
}
