//! Counters of each command for `INFO commandstats`.

use crate::monitor::{Lines, Monitors};
use crate::stats::durations::{Bucket, Distribution, Durations};
use crate::stats::error_codes::ErrorCodes;
use crate::stats::slow_log::{Entry, SlowLog};
use std::collections::VecDeque;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Calls of one kind are counted together.
type Kind = (Outcome, Bucket);

/// A number of calls, and their total time.
type Sum = (u64, Duration);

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

    fn add(&self, (outcome, bucket): Kind, (calls, took): Sum) {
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

/// Calls made inside a transaction or script. They are counted only when the transaction or script ends, because it may
/// be retried.
#[derive(Debug, Default)]
pub struct InnerCalls {
    counts: Vec<(&'static CommandStats, Kind, Sum)>,
    slow: VecDeque<Entry>,
    /// The codes of errors, each with its count.
    errors: Vec<(Vec<u8>, u64)>,
    /// The script that has just ended has answered with an error.
    pub has_script_failed: bool,
    /// The lines for `MONITOR`, including that of the outer command.
    lines: Option<Box<Lines>>,
}

impl InnerCalls {
    /// Adds a call.
    pub fn add(&mut self, stats: &'static CommandStats, outcome: Outcome, took: Duration) {
        let kind = (outcome, Bucket::of(took));
        match self.counts.iter_mut().find(|it| std::ptr::eq(it.0, stats) && it.1 == kind) {
            Some((.., sum)) => *sum = (sum.0 + 1, sum.1 + took),
            None => self.counts.push((stats, kind, (1, took))),
        }
    }

    /// Adds an error.
    pub fn add_error(&mut self, text: &[u8]) {
        let code = text.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        match self.errors.iter_mut().find(|it| it.0 == code) {
            Some((_, count)) => *count += 1,
            None => self.errors.push((code.to_vec(), 1)),
        }
    }

    /// The lines that `monitors` get when the calls are counted.
    pub fn lines(&mut self, monitors: &Arc<Monitors>) -> &mut Lines {
        self.lines.get_or_insert_with(|| Box::new(Lines::new(monitors)))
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
        self.errors.clear();
        self.has_script_failed = false;
        self.lines = None;
    }

    /// Counts the calls.
    pub fn count(&mut self, slow_log: &SlowLog, codes: &ErrorCodes) {
        if let Some(lines) = self.lines.take() {
            lines.send();
        }
        if self.counts.is_empty() && self.errors.is_empty() {
            return;
        }
        self.errors.drain(..).for_each(|(code, count)| codes.add(&code, count));
        self.counts.drain(..).for_each(|(stats, kind, sum)| stats.add(kind, sum));
        self.slow.drain(..).for_each(|entry| slow_log.add(entry));
    }
}
