//! The calls within a transaction or script, for statistics and monitors.

use crate::monitor::{Lines, Monitors};
use crate::stats::calls::{CommandStats, Kind, Outcome, Sum};
use crate::stats::durations::Bucket;
use crate::stats::error_codes::ErrorCodes;
use crate::stats::slow_log::{Entry, SlowLog};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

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
