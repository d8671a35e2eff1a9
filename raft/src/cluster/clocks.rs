//! Cluster time: the time on which a majority of voters agree. One wrong clock cannot make values expire early or late.

use parking_lot::Mutex;
use slotcask_io::Clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum offset from cluster time, in milliseconds, at which a clock still counts as correct.
const TOLERANCE_MS: u64 = 2000;

/// The clocks of all members, as last reported to this member.
#[derive(Debug)]
pub(crate) struct Clocks {
    id: u64,
    clock: Arc<dyn Clock>,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    voters: BTreeSet<u64>,
    /// Each peer's wall time minus the local monotonic time. Steps of the local wall clock do not affect it.
    bases: BTreeMap<u64, i64>,
}

impl Clocks {
    pub(crate) fn new(id: u64, clock: Arc<dyn Clock>) -> Self {
        Self { id, clock, known: Mutex::default() }
    }

    fn monotonic_ms(&self) -> i64 {
        self.clock.monotonic().as_millis() as i64
    }

    pub(crate) fn set_voters(&self, voters: BTreeSet<u64>) {
        self.known.lock().voters = voters;
    }

    /// Notes the time that a member has just reported.
    pub(crate) fn note(&self, id: u64, wall_ms: u64) {
        self.known.lock().bases.insert(id, (wall_ms as i64).saturating_sub(self.monotonic_ms()));
    }

    pub(crate) fn knows(&self, id: u64) -> bool {
        self.known.lock().bases.contains_key(&id)
    }

    /// Returns cluster time in milliseconds since 1970, and the offset of the local clock from it (0 within the
    /// tolerance). `None` until a majority of voters have reported. `last_ms` is the time of the last entry.
    pub(crate) fn read(&self, last_ms: u64) -> Option<(u64, i64)> {
        self.read_unbounded(last_ms).map(|(time_ms, offset_ms)| (time_ms.max(last_ms), offset_ms))
    }

    /// As [`Clocks::read`], but the time may lie before that of the last entry.
    pub(crate) fn read_unbounded(&self, last_ms: u64) -> Option<(u64, i64)> {
        let (own, monotonic) = (self.clock.wall_ms(), self.monotonic_ms());
        let known = self.known.lock();
        let time_of = |id: &u64| match *id == self.id {
            true => Some(own),
            false => known.bases.get(id).map(|base| base.saturating_add(monotonic).max(0) as u64),
        };
        let mut times: Vec<u64> = known.voters.iter().filter_map(time_of).collect();
        if times.len() * 2 <= known.voters.len() {
            return None;
        }
        times.sort_unstable();
        // Of two median times, prefer the earlier one, which expires no value too soon. Take the later one if the
        // earlier one lies before the last entry, and so must be wrong.
        let (early, late) = (times[(times.len() - 1) / 2], times[times.len() / 2]);
        let agreed = if early.saturating_add(TOLERANCE_MS) < last_ms { late } else { early };
        Some(match own.abs_diff(agreed) <= TOLERANCE_MS {
            true => (own, 0),
            false => (agreed, (own as i64).saturating_sub(agreed as i64)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const NOW: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    #[derive(Debug)]
    struct Still(u64);

    impl Clock for Still {
        fn monotonic(&self) -> Duration {
            Duration::from_secs(5)
        }

        fn wall_ms(&self) -> u64 {
            self.0
        }
    }

    fn read(own: u64, others: &[u64], last_ms: u64) -> Option<(u64, i64)> {
        let clocks = Clocks::new(0, Arc::new(Still(own)));
        clocks.set_voters([0, 1, 2].into());
        (1..).zip(others).for_each(|(id, time)| clocks.note(id, *time));
        clocks.read(last_ms)
    }

    #[test]
    fn one_wrong_clock_does_not_count() {
        let hour = HOUR as i64;
        assert_eq!(read(NOW, &[], 0), None);
        assert_eq!(read(NOW + 5, &[NOW, NOW + HOUR], 0), Some((NOW + 5, 0)));
        assert_eq!(read(NOW + HOUR, &[NOW, NOW], 0), Some((NOW, hour)));
        assert_eq!(read(NOW - HOUR, &[NOW, NOW], 0), Some((NOW, -hour)));
        assert_eq!(read(NOW + HOUR, &[NOW], NOW), Some((NOW, hour)));
        assert_eq!(read(NOW - HOUR, &[NOW], NOW - 9), Some((NOW, -hour)));
        assert_eq!(read(NOW, &[NOW, NOW], NOW + 9), Some((NOW + 9, 0)));
    }
}
