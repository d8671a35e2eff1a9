//! Counters of each command for `INFO commandstats`.

use crate::stats::slow_log::{Entry, SlowLog};
use std::collections::VecDeque;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Number of calls, total time in nanoseconds, number of failed calls, and number of rejected calls.
type Counts = [u64; 4];

/// Counters of a command since the process started. Aligned to its own cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct CommandStats([AtomicU64; 4]);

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

impl Outcome {
    const fn counts(self, took: Duration) -> Counts {
        match self {
            Self::Done => [1, took.as_nanos() as u64, 0, 0],
            Self::Failed => [1, took.as_nanos() as u64, 1, 0],
            Self::Rejected => [0, 0, 0, 1],
        }
    }
}

impl CommandStats {
    /// Creates counters at zero.
    pub const fn new() -> Self {
        Self([const { AtomicU64::new(0) }; 4])
    }

    /// Counts a call.
    pub fn count(&self, outcome: Outcome, took: Duration) {
        self.add(outcome.counts(took));
    }

    fn add(&self, counts: Counts) {
        for (all, count) in self.0.iter().zip(counts) {
            if count > 0 {
                all.fetch_add(count, Ordering::Relaxed);
            }
        }
    }

    /// Resets the counters.
    pub fn reset(&self) {
        self.0.iter().for_each(|count| count.store(0, Ordering::Relaxed));
    }

    /// Appends the line of a command, if it was called.
    pub fn describe(&self, name: &str, text: &mut String) {
        let [calls, nanoseconds, failed, rejected] =
            self.0.each_ref().map(|count| count.load(Ordering::Relaxed));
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

/// Calls made inside a transaction or script. They are counted only when the transaction or script ends, because it may
/// be retried.
#[derive(Debug, Default)]
pub struct InnerCalls {
    counts: Vec<(&'static CommandStats, Counts)>,
    slow: VecDeque<Entry>,
}

impl InnerCalls {
    /// Adds a call.
    pub fn add(&mut self, stats: &'static CommandStats, outcome: Outcome, took: Duration) {
        let counts = outcome.counts(took);
        match self.counts.iter_mut().find(|(known, _)| std::ptr::eq(*known, stats)) {
            Some((_, all)) => all.iter_mut().zip(counts).for_each(|(all, count)| *all += count),
            None => self.counts.push((stats, counts)),
        }
    }

    /// Adds a slow call. Keeps the last `max`.
    pub fn add_slow(&mut self, entry: Entry, max: usize) {
        self.slow.push_back(entry);
        if self.slow.len() > max {
            self.slow.pop_front();
        }
    }

    /// Discards the calls before a retry.
    pub fn clear(&mut self) {
        self.counts.clear();
        self.slow.clear();
    }

    /// Counts the calls.
    pub fn count(&mut self, slow_log: &SlowLog) {
        if self.counts.is_empty() {
            return;
        }
        self.counts.drain(..).for_each(|(stats, counts)| stats.add(counts));
        self.slow.drain(..).for_each(|entry| slow_log.add(entry));
    }
}
