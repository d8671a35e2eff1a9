//! The protocol by which readers bypass a read-write lock (Dice and Kogan, "BRAVO: Biased Locking for Reader-Writer
//! Locks", 2019).
//!
//! While a lock is *biased*, a reader writes the lock's id into a slot of its own, and then checks the bias again. A
//! writer takes the lock, ends the bias, and then waits until no slot has the id. Both sides store before they load, so
//! at least one sees the other.
//!
//! Invariants:
//!  1. Only a holder of the read lock begins the bias, and only the holder of the write lock ends it.
//!  2. `reads` is not 0 while the lock is biased.

use super::sync::{AtomicBool, AtomicU16, AtomicUsize, Ordering, pause, store_before_load};

/// The state of the protocol for one lock.
#[derive(Debug, Default)]
pub(super) struct Bias {
    is_on: AtomicBool,
    /// Reads under the lock since the last write. Concurrent readers may lose counts.
    reads: AtomicU16,
}

impl Bias {
    #[inline(always)]
    fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Begins a read without the lock, and returns its slot. Returns `None` if the reader must take the lock. Several
    /// threads may use the same `slots`.
    #[inline(always)]
    pub(super) fn enter<'a>(
        &self,
        slots: impl FnOnce() -> &'a [AtomicUsize],
    ) -> Option<&'a AtomicUsize> {
        if !self.is_on.load(Ordering::Relaxed) {
            return None;
        }
        let slot = slots().iter().find(|slot| slot.load(Ordering::Relaxed) == 0)?;
        slot.compare_exchange(0, self.id(), Ordering::SeqCst, Ordering::Relaxed).ok()?;
        store_before_load();
        if self.is_on.load(Ordering::SeqCst) {
            return Some(slot);
        }
        Self::leave(slot);
        None
    }

    /// Ends a read that [`Bias::enter`] has begun.
    #[inline(always)]
    pub(super) fn leave(slot: &AtomicUsize) {
        slot.store(0, Ordering::Release);
    }

    /// Counts a read, and begins the bias at the `reads_min`th in a row. The caller holds the read lock.
    #[inline]
    pub(super) fn note_read(&self, reads_min: u16) {
        let reads = self.reads.load(Ordering::Relaxed).saturating_add(1);
        self.reads.store(reads, Ordering::Relaxed);
        if reads >= reads_min {
            self.is_on.store(true, Ordering::Release);
        }
    }

    /// Returns false if a holder of the write lock need not call [`Bias::revoke`].
    #[inline(always)]
    pub(super) fn was_read(&self) -> bool {
        self.reads.load(Ordering::Relaxed) != 0
    }

    /// Ends the bias, and waits for the readers without the lock. The caller holds the write lock.
    #[inline]
    pub(super) fn revoke<'a, S: Iterator<Item = &'a AtomicUsize>>(
        &self,
        all_slots: impl FnOnce() -> S,
    ) {
        self.reads.store(0, Ordering::Relaxed);
        if !self.is_on.load(Ordering::Relaxed) {
            return;
        }
        self.is_on.store(false, Ordering::SeqCst);
        store_before_load();
        for slot in all_slots() {
            let mut round = 0_u32;
            while slot.load(Ordering::SeqCst) == self.id() {
                pause(round);
                round = round.saturating_add(1);
            }
        }
    }
}
