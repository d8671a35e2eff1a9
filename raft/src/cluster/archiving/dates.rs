//! Dates entries while the time of the cluster stands still, as it does after most clocks were ahead.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// The most samples. They last for many hours of an outage.
const SAMPLES_MAX: usize = 1 << 18;

/// Numbers of applied entries, each with the time at which the archiver first saw it. Oldest first.
#[derive(Debug, Default)]
pub(super) struct Dates(Mutex<VecDeque<(u64, u64)>>);

impl Dates {
    /// Notes that the entries before `end` are applied at `now_ms`.
    pub(super) fn note(&self, end: u64, now_ms: u64) {
        let mut samples = self.0.lock();
        if samples.back().is_none_or(|(last, _)| *last < end) {
            samples.truncate(SAMPLES_MAX - 1);
            samples.push_back((end, now_ms));
        }
    }

    /// Drops the samples of the entries before `index`.
    pub(super) fn forget_before(&self, index: u64) {
        self.0.lock().retain(|(end, _)| *end > index);
    }

    /// Returns the date of an entry whose own time is `time_ms`.
    pub(super) fn date_ms(&self, index: u64, time_ms: u64) -> u64 {
        let samples = self.0.lock();
        let first = samples.get(samples.partition_point(|(end, _)| *end <= index));
        first.map_or(time_ms, |(_, seen_ms)| time_ms.min(*seen_ms))
    }
}
