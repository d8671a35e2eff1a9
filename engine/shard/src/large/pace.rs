//! Lets the merging thread give way to readers, which share the device with it.
//!
//! After a spill, merges run at full speed for enough bytes to keep up with the writers. Beyond
//! that, the thread rests after each step while others read layer files.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Bytes that merges write at full speed for each spilled byte. They need less than half of that.
const HURRIED_PER_SPILLED: u64 = 16;
/// A rest has slices of this part of the step's time, and ends with a slice without reads.
const SLICES_PER_STEP: u32 = 16;
/// Beside steady reads, merges get a 16th of the time.
const SLICES_MAX: u32 = 15 * SLICES_PER_STEP;
/// A close waits for one slice.
const SLICE_MAX: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Bytes that merges still write without a rest.
    hurried: AtomicU64,
}

impl Pace {
    pub(super) fn note_spill(&self, bytes: u64) {
        self.hurried.fetch_max(bytes.saturating_mul(HURRIED_PER_SPILLED), Relaxed);
    }

    /// Rests after a step that wrote `bytes` in `time`. `reads` counts the reads of layer files, or
    /// returns `None` to end the rest.
    pub(super) fn rest(
        &self,
        (bytes, time): (u64, Duration),
        mut reads: impl FnMut() -> Option<u64>,
    ) {
        _ = self.hurried.try_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(bytes)));
        let mut before = None;
        for _ in 0..SLICES_MAX {
            let now = reads();
            if now.is_none() || now == before || self.hurried.load(Relaxed) > 0 {
                return;
            }
            before = now;
            std::thread::sleep((time / SLICES_PER_STEP).min(SLICE_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often a rest after a step of 100 bytes looks at the reads.
    fn looks(pace: &Pace, mut reads: impl FnMut(u64) -> Option<u64>) -> u64 {
        let mut looks = 0;
        pace.rest((100, Duration::ZERO), || {
            looks += 1;
            reads(looks)
        });
        looks
    }

    #[test]
    fn a_rest_ends_with_the_reads_or_at_its_limit() {
        let pace = Pace::default();
        assert_eq!(looks(&pace, |look| Some(look.min(5))), 6);
        assert_eq!(looks(&pace, |look| (look < 3).then_some(look)), 3);
        assert_eq!(looks(&pace, Some), u64::from(SLICES_MAX));
    }

    #[test]
    fn a_spill_ends_a_rest_and_spares_the_next_steps() {
        let pace = Pace::default();
        let spills = |look| {
            pace.note_spill(if look == 4 { 25 } else { 0 });
            Some(look)
        };
        assert_eq!(looks(&pace, spills), 4);
        assert_eq!([(); 4].map(|()| looks(&pace, Some)), [1, 1, 1, u64::from(SLICES_MAX)]);
    }
}
