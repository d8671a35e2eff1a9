//! The length of a thread's last scan of a table, from which the next scan guesses its own.
//!
//! An iterator cannot tell how many rows its caller will take. Programs tend to repeat one length, such as the size of a
//! page, so a scan first copies as many rows as the previous one returned.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The first guess, and the largest. Most scans are short.
pub(crate) const GUESS_FIRST: usize = 16;
const GUESS_MAX: usize = 128;

/// The guessed length of the next scan.
#[derive(Debug)]
pub struct ScanLength(AtomicU32);

impl Default for ScanLength {
    fn default() -> Self {
        Self(AtomicU32::new(GUESS_FIRST as u32))
    }
}

impl ScanLength {
    /// Returns the guess.
    #[must_use]
    #[inline]
    pub fn guess(&self) -> usize {
        self.0.load(Relaxed) as usize
    }

    /// Notes that a scan has needed `len` rows. The guess follows half-way, so that one odd scan does little harm.
    #[inline]
    pub fn note(&self, len: usize) {
        let (before, len) = (self.guess(), len.clamp(1, GUESS_MAX));
        let after =
            if len > before { (before + len).div_ceil(2) } else { usize::midpoint(before, len) };
        if after != before {
            self.0.store(after as u32, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guess_reaches_a_repeated_length_from_both_sides() {
        let length = ScanLength::default();
        for (len, guess) in [(10, 10), (100, 100), (1_000_000, GUESS_MAX), (0, 1)] {
            (0..8).for_each(|_| length.note(len));
            assert_eq!(length.guess(), guess);
        }
    }
}
