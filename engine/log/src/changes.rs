//! Lets readers see the tables of shards between two changes, usually without the shard locks.
//!
//! This is a sequence lock. A writer makes a counter odd while it holds the shard lock. A read is as good as one under
//! the lock if the counter was even before it, and is the same after it.
//!
//! # Moments
//!
//! A snapshot needs more: each writer must learn of it before the next change. Its reader locks a mutex of the store,
//! [announces](Moments::announce) a moment, and waits until each shard [is halted](Changes::is_halted). A writer that
//! finds a new moment [halts](Changes::halt_for) before its change, and [resumes](Changes::resume) under that mutex.
//!
//! The reader stores the moment and then loads the counter. The writer stores the counter and then loads the moment. Each
//! has a `SeqCst` fence in between, so at least one sees the other's store: either the reader waits for the change, or
//! the writer halts. A shard that was seen halted therefore stays unchanged until the reader unlocks the mutex.
//!
//! Writers pay for that fence only while the shard is *alert*, for some changes after each moment. A reader that finds a
//! shard not alert takes the shard locks, and alerts it.

use crate::sync::{AtomicU64, Ordering, fence};

/// Number of changes for which a shard stays alert. Their fences cost about as much as a few contended locks.
const ALERT_CHANGES: u64 = if cfg!(loom) { 1 } else { 256 };

/// The number of the last moment that was announced to the shards of a store.
#[derive(Debug, Default)]
pub struct Moments(AtomicU64);

impl Moments {
    /// Announces a new moment, and returns its number. The caller holds the mutex.
    #[inline]
    pub fn announce(&self) -> u64 {
        let number = self.0.load(Ordering::Relaxed) + 1;
        self.0.store(number, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        number
    }
}

/// The changes of one shard. Readers only load them.
#[derive(Debug)]
pub struct Changes {
    /// Counts the beginnings and the ends of changes.
    turns: AtomicU64,
    /// The last sequence at the end of the last change.
    sequence: AtomicU64,
    /// Number of further changes that look for a new moment. It rises only under the mutex, and falls only within a
    /// change that has found none.
    alert: AtomicU64,
    /// The last moment that the shard has learnt of.
    moment: AtomicU64,
}

impl Changes {
    /// For a shard whose last record has this sequence.
    #[must_use]
    pub fn new(sequence: u64) -> Self {
        let [turns, sequence, alert, moment] = [0, sequence, 0, 0].map(AtomicU64::new);
        Self { turns, sequence, alert, moment }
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

    /// Makes the next changes look for moments. The caller holds the shard lock and the mutex.
    pub fn alert(&self) {
        self.alert.store(ALERT_CHANGES, Ordering::Relaxed);
    }

    /// Returns whether a writer must call [`Changes::halt_for`] after [`Changes::begin`].
    #[inline(always)]
    #[must_use]
    pub fn is_alert(&self) -> bool {
        self.alert.load(Ordering::Relaxed) != 0
    }

    /// Returns whether the shard cannot change until the caller, who has announced a moment, unlocks the mutex.
    #[inline]
    #[must_use]
    pub fn is_halted(&self) -> bool {
        // In this order, because the change that has just ended may have been the last alert one.
        self.turns.load(Ordering::Acquire).is_multiple_of(2) && self.is_alert()
    }

    /// If there is a new moment, ends the change that has just begun, and returns true. The writer must then resume.
    #[inline]
    #[must_use]
    pub fn halt_for(&self, moments: &Moments) -> bool {
        fence(Ordering::SeqCst);
        let is_new = moments.0.load(Ordering::Relaxed) != self.moment.load(Ordering::Relaxed);
        match is_new {
            true => self.turn(Ordering::Release),
            false => self.alert.store(self.alert.load(Ordering::Relaxed) - 1, Ordering::Relaxed),
        }
        is_new
    }

    /// Begins the halted change again, under the mutex. Returns the number of the first moment that is new to the shard.
    pub fn resume(&self, moments: &Moments) -> u64 {
        let known = self.moment.load(Ordering::Relaxed);
        self.moment.store(moments.0.load(Ordering::Relaxed), Ordering::Relaxed);
        self.alert();
        self.begin();
        known + 1
    }

    /// Returns whether a change has begun since a moment. If not, the caller's earlier reads have seen that moment: a
    /// read that saw a later write pairs this fence with that of [`Changes::begin`], which follows the store of `moment`.
    #[inline]
    #[must_use]
    pub fn has_left(&self, moment: u64) -> bool {
        fence(Ordering::Acquire);
        self.moment.load(Ordering::Relaxed) >= moment
    }
}
