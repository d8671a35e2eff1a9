//! Tracks how up to date the durable log of a follower is, so that the follower can report this to its own followers.
//!
//! Invariant: a time is reported only when all records written up to that time are durable here. A follower learns the
//! time when it applies records, but it sends only durable records, which may be several flushes behind.

use crate::store::Complete;

/// Delays the report of a time until all records written up to that time are durable.
#[derive(Debug, Default)]
pub(super) struct DurableTime {
    time_ms: Option<u64>,
    waiting: Option<Complete>,
}

impl DurableTime {
    /// Returns the time up to which the log is complete, given that it is durable up to sequence `durable`. Returns
    /// `None` if that time is unknown.
    pub(super) fn at(&mut self, durable: u64, applied: Complete) -> Option<u64> {
        if applied.sequence <= durable {
            (self.time_ms, self.waiting) = (Some(applied.time_ms), None);
            return self.time_ms;
        }
        if let Some(reached) = self.waiting.take_if(|waiting| waiting.sequence <= durable) {
            self.time_ms = Some(reached.time_ms);
        }
        // Keep the older pending time. Under constant writes the newest records are never durable yet, so waiting for
        // them would stop the time from advancing.
        self.waiting.get_or_insert(applied);
        self.time_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_waits_for_its_records() {
        let mut known = DurableTime::default();
        let mut at =
            |durable, sequence| known.at(durable, Complete { sequence, time_ms: sequence * 1000 });
        assert_eq!([at(0, 1), at(1, 1), at(5, 9)], [None, Some(1000), Some(1000)]);
        assert_eq!([at(8, 12), at(9, 15), at(14, 20)], [Some(1000), Some(9000), Some(9000)]);
        assert_eq!([at(16, 20), at(20, 20)], [Some(15_000), Some(20_000)]);
    }
}
