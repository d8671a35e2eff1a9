//! Tracks how up to date each part of a follower's log is, when that follower serves followers of its own.
//!
//! A follower's flushes carry the time at which the follower received the records. After an hour offline, a follower
//! receives that hour's records within seconds. Passing these times on would make its own followers look more up to
//! date than they are.

use std::collections::VecDeque;

/// Maximum number of remembered entries. At the limit every second entry is dropped, which can only make records look
/// older.
const ENDS_MAX: usize = 64;

/// Pairs of a sequence and a time: the log up to that sequence has all writes made up to that time.
#[derive(Debug, Default)]
pub(super) struct Completeness {
    ends: VecDeque<(u64, u64)>,
    /// Time of the last entry that was sent.
    sent_ms: u64,
}

impl Completeness {
    /// Records that the log up to `end` has all writes made up to `time_ms`.
    pub(super) fn note(&mut self, end: u64, time_ms: u64) {
        if self.ends.back().is_some_and(|(last, _)| *last == end) {
            self.ends.pop_back();
        }
        if self.ends.len() == ENDS_MAX {
            let mut is_kept = false;
            self.ends.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }
        self.ends.push_back((end, time_ms));
    }

    /// Returns the time up to which a follower has all writes once it has reached `sequence`; 0 if unknown.
    pub(super) fn time_of(&mut self, sequence: u64) -> u64 {
        while let Some((_, time_ms)) = self.ends.front().filter(|(end, _)| *end <= sequence) {
            self.sent_ms = *time_ms;
            self.ends.pop_front();
        }
        self.sent_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_get_the_time_of_an_end_that_they_reach() {
        let mut known = Completeness::default();
        known.note(100, 5000);
        assert_eq!(known.time_of(99), 0);
        known.note(100, 6000);
        known.note(200, 7000);
        assert_eq!(
            (known.time_of(150), known.time_of(200), known.time_of(300)),
            (6000, 7000, 7000)
        );
        (0..1000).for_each(|end| known.note(1000 + end, end));
        assert!(known.ends.len() <= ENDS_MAX);
        assert!((0..1000).all(|end| known.time_of(1000 + end) <= end.max(7000)));
        assert_eq!(known.time_of(1999), 999);
    }
}
