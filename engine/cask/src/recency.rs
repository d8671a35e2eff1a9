//! Tracks how recently or how often the rows of a cache table were used.
//!
//! Each row maps to a 16-bit stamp by the hash of its key, so a read costs at most one memory write and takes no lock.
//! An unused row survives longer if it shares its stamp with a used row. To keep such collisions rare, there are two to
//! four stamps per row.
//!
//! Time is measured in inserted rows: it advances by one tick each time 1/256 of the table has been
//! replaced. The LFU counter follows Morris, "Counting large numbers of events in small
//! registers", 1978.
//!
//! | policy | content of a stamp |
//! | --- | --- |
//! | LRU | the time of the last use |
//! | LFU | 8 bits of time, and a probabilistic counter that decays over time, as in Redis |

use crate::group::CacheGroup;
use crate::hash::{KeyHash, STRIPE_BITS};
use std::cell::Cell;
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// Number of ticks that pass while the whole table is replaced once.
pub(crate) const STEPS: u64 = 256;
/// The initial time. It makes a row with a zero stamp older than all others.
pub(crate) const START: u16 = 1 << 15;
/// The LFU counter decreases by one every 2^`DECAY_BITS` ticks. Faster decay lowered the hit rate
/// in simulations.
const DECAY_BITS: u32 = 8;
/// The LFU counter of a new row. On average, each further increment takes one more use than the
/// previous one.
const COUNT_NEW: u8 = 5;
/// Minimum number of stamps for each row.
const STAMPS_MIN: u64 = 2;
/// The first array has 2^`BITS_MIN` stamps.
const BITS_MIN: u32 = 10;
/// Maximum number of arrays. The largest would exceed the memory of any process.
const ARRAYS: usize = 40;

/// The stamps of a table.
#[derive(Debug)]
pub(crate) struct Recency {
    /// Each array is twice as long as the one before. The longest is in use; readers may still see a shorter one.
    arrays: [OnceLock<Box<[AtomicU16]>>; ARRAYS],
    /// Index of the array in use.
    longest: AtomicU32,
    now: AtomicU16,
    /// Number of inserts until the next tick.
    left: AtomicU64,
    /// The clock of the group replaces `now`.
    pub(crate) group: OnceLock<Arc<CacheGroup>>,
}

impl Recency {
    /// Creates the stamps for a table with `rows` rows.
    pub(crate) fn new(rows: u64) -> Self {
        let recency = Self {
            arrays: [const { OnceLock::new() }; ARRAYS],
            longest: 0.into(),
            now: START.into(),
            left: 0.into(),
            group: OnceLock::new(),
        };
        let stamps = rows.max(1).saturating_mul(STAMPS_MIN);
        let bits = stamps.next_power_of_two().ilog2().max(BITS_MIN);
        recency.use_array(bits - BITS_MIN, |_| 0);
        recency
    }

    fn use_array(&self, number: u32, stamp: impl Fn(usize) -> u16) {
        if let Some(array) = self.arrays.get(number as usize) {
            array.get_or_init(|| {
                (0..1 << (number + BITS_MIN)).map(|at| AtomicU16::new(stamp(at))).collect()
            });
            self.longest.store(number, Ordering::Release);
        }
    }

    #[inline]
    fn stamp(&self, hash: KeyHash) -> Option<&AtomicU16> {
        let number = self.longest.load(Ordering::Acquire);
        // Stamps follow the keydir's hash order, so that a sample of adjacent keys has adjacent
        // stamps.
        let rank = u64::from(hash.stripe) << (u64::BITS - STRIPE_BITS) | hash.stored >> STRIPE_BITS;
        let at = rank >> (u64::BITS - BITS_MIN - number);
        self.arrays.get(number as usize)?.get()?.get(at as usize)
    }

    #[inline]
    fn now(&self) -> u16 {
        self.group.get().map_or_else(|| self.now.load(Ordering::Relaxed), |group| group.now())
    }

    /// Notes the use of a row.
    #[inline]
    pub(crate) fn note_use(&self, hash: KeyHash, counts: bool, is_new: bool) {
        let Some(stamp) = self.stamp(hash) else { return };
        let (before, now) = (stamp.load(Ordering::Relaxed), self.now());
        let after = if counts { counted(before, now, is_new) } else { now };
        // Not an atomic increment, so concurrent uses may be counted only once.
        if after != before {
            stamp.store(after, Ordering::Relaxed);
        }
    }

    /// Records an insert. `rows` is the row count including the new row. The caller excludes other
    /// writers.
    #[inline]
    pub(crate) fn note_new(&self, rows: u64) {
        match self.left.load(Ordering::Relaxed) {
            0 => self.advance(rows),
            left => self.left.store(left - 1, Ordering::Relaxed),
        }
    }

    #[cold]
    fn advance(&self, rows: u64) {
        self.left.store(rows / STEPS, Ordering::Relaxed);
        self.now.store(self.now.load(Ordering::Relaxed).wrapping_add(1), Ordering::Relaxed);
        let number = self.longest.load(Ordering::Relaxed);
        if rows * STAMPS_MIN > 1 << (number + BITS_MIN)
            && let Some(array) = self.arrays.get(number as usize).and_then(OnceLock::get)
        {
            self.use_array(number + 1, |at| array[at / 2].load(Ordering::Relaxed));
        }
    }

    /// Resets all stamps, so that every row counts as never used.
    pub(crate) fn forget(&self) {
        let number = self.longest.load(Ordering::Acquire) as usize;
        let stamps = self.arrays.get(number).and_then(OnceLock::get);
        stamps.into_iter().flatten().for_each(|stamp| stamp.store(0, Ordering::Relaxed));
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let arrays = self.arrays.iter().filter_map(OnceLock::get);
        arrays.map(|array| size_of_val(&**array)).sum()
    }

    /// Returns the eviction rank of a row. A higher value means less recently used or, with
    /// `counts`, less frequently used.
    pub(crate) fn idleness(&self, hash: KeyHash, counts: bool) -> u16 {
        let stamp = self.stamp(hash).map_or(0, |stamp| stamp.load(Ordering::Relaxed));
        let now = self.now();
        if counts { u16::from(u8::MAX - count(stamp, now)) } else { now.wrapping_sub(stamp) }
    }
}

fn time_of_count(now: u16) -> u8 {
    (now >> DECAY_BITS) as u8
}

/// Returns the LFU counter of a stamp, after applying its decay.
fn count(stamp: u16, now: u16) -> u8 {
    let (time, count) = ((stamp >> 8) as u8, stamp as u8);
    count.saturating_sub(time_of_count(now).wrapping_sub(time))
}

/// The stamp after another use.
fn counted(stamp: u16, now: u16, is_new: bool) -> u16 {
    let before = count(stamp, now);
    let count = match is_new {
        true => before.max(COUNT_NEW),
        false => before.saturating_add(u8::from(grows(before))),
    };
    u16::from(time_of_count(now)) << 8 | u16::from(count)
}

/// Decides at random whether a use increments the LFU counter.
fn grows(count: u8) -> bool {
    thread_local! {
        static DRAWN: Cell<u32> = const { Cell::new(1) };
    }
    let drawn = DRAWN.get().wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
    DRAWN.set(drawn);
    (drawn >> 8).is_multiple_of(u32::from(count.saturating_sub(COUNT_NEW)) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: u64) -> KeyHash {
        KeyHash::of(7, &number.to_le_bytes())
    }

    #[test]
    fn rows_that_are_used_are_less_idle_also_after_the_stamps_have_grown() {
        for counts in [false, true] {
            let recency = Recency::new(0);
            for row in 0..20_000 {
                recency.note_new(row + 1);
                recency.note_use(hash(row), counts, true);
                for used in 0..10 {
                    recency.note_use(hash(used), counts, false);
                }
            }
            let idleness = |row| recency.idleness(hash(row), counts);
            let used = (0..10).map(idleness).max().unwrap();
            let idle = (10..10_000).filter(|row| idleness(*row) > used).count();
            assert!(idle > 9_900, "{idle}, {counts}");
        }
    }

    #[test]
    fn a_row_that_is_used_more_often_is_less_idle() {
        let recency = Recency::new(1000);
        for (row, uses) in [(1, 10), (2, 100), (3, 10_000)] {
            (0..uses).for_each(|_| recency.note_use(hash(row), true, false));
        }
        let idleness = [1, 2, 3].map(|row| recency.idleness(hash(row), true));
        assert!(idleness.is_sorted_by(|a, b| a > b), "{idleness:?}");
    }
}
