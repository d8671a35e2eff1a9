//! Counters of each command for `INFO commandstats`.

use crate::stats::durations::{Bucket, Distribution, Durations};
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Calls of one kind are counted together.
pub type Kind = (Outcome, Bucket);

/// A number of calls, and their total time.
pub type Sum = (u64, Duration);

/// Counters of a command since the process started. Aligned to its own cache line.
#[derive(Debug, Default)]
#[repr(C, align(64))]
pub struct CommandStats {
    nanoseconds: AtomicU64,
    failed: AtomicU64,
    rejected: AtomicU64,
    /// The buckets of the shortest calls share the cache line of the fields above.
    durations: Durations,
}

/// Result of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The command succeeded.
    Done,
    /// The command ran and failed.
    Failed,
    /// The command was refused before it ran, because of its arguments or the state of the connection.
    Rejected,
}

impl CommandStats {
    /// Creates counters at zero.
    pub const fn new() -> Self {
        let [nanoseconds, failed, rejected] = [const { AtomicU64::new(0) }; 3];
        Self { nanoseconds, failed, rejected, durations: Durations::new() }
    }

    /// Counts a call.
    pub fn count(&self, outcome: Outcome, took: Duration) {
        self.add((outcome, Bucket::of(took)), (1, took));
    }

    pub fn add(&self, (outcome, bucket): Kind, (calls, took): Sum) {
        if outcome == Outcome::Rejected {
            self.rejected.fetch_add(calls, Ordering::Relaxed);
            return;
        }
        self.durations.add(bucket, calls);
        self.nanoseconds.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
        if outcome == Outcome::Failed {
            self.failed.fetch_add(calls, Ordering::Relaxed);
        }
    }

    /// Resets the counters.
    pub fn reset(&self) {
        self.sums().into_iter().for_each(|sum| sum.store(0, Ordering::Relaxed));
        self.durations.reset();
    }

    const fn sums(&self) -> [&AtomicU64; 3] {
        [&self.nanoseconds, &self.failed, &self.rejected]
    }

    /// The durations of the calls that were not rejected.
    pub fn durations(&self) -> Distribution {
        self.durations.read()
    }

    /// Appends the line of a command, if it was called.
    pub fn describe(&self, name: &str, text: &mut String) {
        let [nanoseconds, failed, rejected] = self.sums().map(|sum| sum.load(Ordering::Relaxed));
        let calls = self.durations().calls();
        if calls + rejected == 0 {
            return;
        }
        let microseconds = nanoseconds / 1000;
        let each = microseconds as f64 / calls.max(1) as f64;
        let _ = write!(
            text,
            "cmdstat_{name}:calls={calls},usec={microseconds},usec_per_call={each:.2},rejected_calls={rejected},failed_calls={failed}\r\n"
        );
    }
}
