//! Lets readers see the tables of shards between two changes, usually without the shard locks.
//!
//! This is a sequence lock. A writer makes a counter odd while it holds the shard lock. A read is as good as one under
//! the lock if the counter was even before it, and is the same after it.

use crate::sync::{AtomicU64, Ordering, fence};

/// The changes of one shard. Readers only load them.
#[derive(Debug)]
pub struct Changes {
    /// Counts the beginnings and the ends of changes.
    turns: AtomicU64,
    /// The last sequence at the end of the last change.
    sequence: AtomicU64,
}

impl Changes {
    /// For a shard whose last record has this sequence.
    #[must_use]
    pub fn new(sequence: u64) -> Self {
        Self { turns: AtomicU64::new(0), sequence: AtomicU64::new(sequence) }
    }

    #[inline(always)]
    fn turn(&self, ordering: Ordering) {
        self.turns.store(self.turns.load(Ordering::Relaxed).wrapping_add(1), ordering);
    }

    /// Begins a change. The caller holds the shard lock until [`Changes::end`].
    #[inline(always)]
    pub fn begin(&self) {
        self.turn(Ordering::Relaxed);
        fence(Ordering::Release);
    }

    /// Ends a change, after which the last record has this sequence.
    #[inline(always)]
    pub fn end(&self, sequence: u64) {
        self.sequence.store(sequence, Ordering::Release);
        self.turn(Ordering::Release);
    }

    /// The tables have the effect of all records up to this sequence.
    #[inline]
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence.load(Ordering::Acquire)
    }

    /// Returns a stamp for [`Changes::are_at`], or `None` during a change of one of the shards.
    #[inline]
    pub fn stamp<'a>(mut all: impl Iterator<Item = &'a Self>) -> Option<u64> {
        all.try_fold(0_u64, |sum, changes| {
            let turns = changes.turns.load(Ordering::Acquire);
            turns.is_multiple_of(2).then(|| sum.wrapping_add(turns))
        })
    }

    /// Returns whether none of the shards has begun a change since the stamp. Counters only grow, so their sum shows it.
    #[inline]
    pub fn are_at<'a>(all: impl Iterator<Item = &'a Self>, stamp: u64) -> bool {
        fence(Ordering::Acquire);
        Self::stamp(all) == Some(stamp)
    }
}
