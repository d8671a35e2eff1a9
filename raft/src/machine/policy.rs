//! When to take a snapshot.

use std::time::Duration;

/// Conditions that trigger a snapshot. A snapshot is due when any condition holds and entries were applied since the
/// last snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotPolicy {
    /// Entries applied since the last snapshot. Default: 100,000.
    pub entries: Option<u64>,
    /// Payload bytes applied since the last snapshot. Default: 256 MiB.
    pub bytes: Option<u64>,
    /// Time since the last snapshot. Default: off.
    pub interval: Option<Duration>,
    /// Number of snapshots to keep, at least one. Default: 2.
    pub keep: usize,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self { entries: Some(100_000), bytes: Some(256 << 20), interval: None, keep: 2 }
    }
}

/// Progress since the last snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Since {
    pub entries: u64,
    pub bytes: u64,
    pub elapsed: Duration,
}

impl SnapshotPolicy {
    /// Takes snapshots only on request.
    #[must_use]
    pub const fn never() -> Self {
        Self { entries: None, bytes: None, interval: None, keep: 2 }
    }

    /// Sets [`SnapshotPolicy::entries`].
    #[must_use]
    pub const fn entries(mut self, entries: u64) -> Self {
        self.entries = Some(entries);
        self
    }

    /// Sets [`SnapshotPolicy::bytes`].
    #[must_use]
    pub const fn bytes(mut self, bytes: u64) -> Self {
        self.bytes = Some(bytes);
        self
    }

    /// Sets [`SnapshotPolicy::interval`].
    #[must_use]
    pub const fn interval(mut self, interval: Duration) -> Self {
        self.interval = Some(interval);
        self
    }

    /// Sets [`SnapshotPolicy::keep`].
    #[must_use]
    pub const fn keep(mut self, keep: usize) -> Self {
        self.keep = keep;
        self
    }

    pub(crate) fn is_due(&self, since: Since) -> bool {
        let reached = |limit: Option<u64>, found: u64| limit.is_some_and(|limit| found >= limit);
        since.entries > 0
            && (reached(self.entries, since.entries)
                || reached(self.bytes, since.bytes)
                || self.interval.is_some_and(|interval| since.elapsed >= interval))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_condition_makes_a_snapshot_due() {
        let policy = SnapshotPolicy::never();
        let since = Since { entries: 5, bytes: 100, elapsed: Duration::from_secs(9) };
        assert!(!policy.is_due(since));
        assert!(policy.entries(5).is_due(since) && !policy.entries(6).is_due(since));
        assert!(policy.bytes(100).is_due(since) && !policy.bytes(101).is_due(since));
        let interval = policy.interval(Duration::from_secs(9));
        assert!(interval.is_due(since));
        assert!(!interval.is_due(Since { entries: 0, ..since }), "nothing new");
    }
}
