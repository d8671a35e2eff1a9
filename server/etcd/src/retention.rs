//! Decides when automatic compaction is due, and up to which revision.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum interval between two notes of the revision.
const NOTE_EVERY_MAX: Duration = Duration::from_secs(3600);

/// The history to keep. Each limit is exceeded by up to a tenth, so that compactions are rare.
#[derive(Debug)]
pub(crate) struct Retention {
    revisions: i64,
    time: Duration,
    /// Revisions that were current at these times, the oldest first. Revisions have no times in the store, so the
    /// notes begin again at each start, as in etcd.
    notes: VecDeque<(Instant, i64)>,
}

impl Retention {
    /// Zero turns a limit off.
    pub fn new(revisions: u64, time: Duration) -> Self {
        Self { revisions: revisions.try_into().unwrap_or(i64::MAX), time, notes: VecDeque::new() }
    }

    /// Returns the revision to compact at, if a compaction is due. `now` must be later than the read of `current`.
    pub fn due(&mut self, now: Instant, current: i64, compacted: i64) -> Option<i64> {
        let by_count = (self.revisions > 0).then(|| current - self.revisions);
        let by_time = (!self.time.is_zero()).then(|| self.aged(now, current));
        let revision = by_count.into_iter().chain(by_time).min()?;
        let slack = if by_count == Some(revision) { self.revisions / 10 } else { 0 };
        (revision > compacted.max(0).saturating_add(slack)).then_some(revision)
    }

    /// Returns the last revision that was current at least `time` ago; 0 if none is known.
    fn aged(&mut self, now: Instant, current: i64) -> i64 {
        let every = (self.time / 10).min(NOTE_EVERY_MAX);
        if self.notes.back().is_none_or(|(at, _)| now - *at >= every) {
            self.notes.push_back((now, current));
        }
        let is_old = |(at, _): &&(Instant, i64)| now - *at >= self.time;
        while self.notes.get(1).filter(is_old).is_some() {
            self.notes.pop_front();
        }
        self.notes.front().filter(is_old).map_or(0, |(_, revision)| *revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes one revision each second. Returns the compactions, each with its second.
    fn compactions(mut retention: Retention, seconds: i64) -> Vec<(i64, i64)> {
        let (start, mut compacted) = (Instant::now(), -1);
        let due = |second: i64| {
            let now = start + Duration::from_secs(second.unsigned_abs());
            compacted = retention.due(now, second, compacted)?;
            Some((second, compacted))
        };
        (1..=seconds).filter_map(due).collect()
    }

    #[test]
    fn revisions_stay_while_either_limit_keeps_them() {
        let (time, off) = (Duration::from_secs(100), Duration::ZERO);
        assert_eq!(compactions(Retention::new(0, off), 500), []);
        assert_eq!(compactions(Retention::new(u64::MAX, time), 500), []);
        assert_eq!(compactions(Retention::new(0, time), 125), [(101, 1), (111, 11), (121, 21)]);
        assert_eq!(compactions(Retention::new(5, time), 115), [(101, 1), (111, 11)]);
        assert_eq!(compactions(Retention::new(200, off), 245), [(221, 21), (242, 42)]);
        assert_eq!(compactions(Retention::new(200, time), 245), [(221, 21), (242, 42)]);
    }
}
