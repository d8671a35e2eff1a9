//! The distribution of one command's durations, for `LATENCY HISTOGRAM` and `INFO latencystats`.
//!
//! Each power of two has eight buckets, so a bucket's upper bound exceeds its durations by at most an eighth. The sum of
//! all buckets is the number of calls, which therefore needs no counter of its own.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Width of the smallest buckets. With an eighth of a microsecond, each power of two ends at whole microseconds.
const UNIT_NS: u64 = 125;

/// Number of buckets for each power of two.
const STEPS: usize = 8;

/// The last bucket ends at 2^27 microseconds, about two minutes, and also takes all longer durations.
const BUCKETS: usize = 28 * STEPS;

/// The bucket of a duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bucket(u8);

impl Bucket {
    /// Finds the bucket of a duration.
    pub fn of(duration: Duration) -> Self {
        let units = duration.as_nanos() as u64 / UNIT_NS;
        let shift = (units | STEPS as u64).ilog2() - STEPS.ilog2();
        Self((shift as usize * STEPS + (units >> shift) as usize).min(BUCKETS - 1) as u8)
    }
}

/// The upper bound of a bucket in nanoseconds.
const fn end_ns(bucket: usize) -> u64 {
    let shift = (bucket / STEPS).saturating_sub(1);
    (((bucket - shift * STEPS) as u64 + 1) << shift) * UNIT_NS
}

/// Numbers of calls by their duration.
#[derive(Debug)]
pub struct Durations([AtomicU64; BUCKETS]);

impl Default for Durations {
    fn default() -> Self {
        Self::new()
    }
}

impl Durations {
    /// Creates the counts at zero.
    pub const fn new() -> Self {
        Self([const { AtomicU64::new(0) }; BUCKETS])
    }

    /// Counts calls.
    pub fn add(&self, bucket: Bucket, calls: u64) {
        self.0[usize::from(bucket.0)].fetch_add(calls, Ordering::Relaxed);
    }

    /// Resets the counts.
    pub fn reset(&self) {
        self.0.iter().for_each(|count| count.store(0, Ordering::Relaxed));
    }

    /// Reads the counts.
    pub fn read(&self) -> Distribution {
        let mut calls = 0;
        Distribution(self.0.each_ref().map(|count| {
            calls += count.load(Ordering::Relaxed);
            calls
        }))
    }
}

/// For each bucket, the number of calls in it and in all lower ones.
#[derive(Debug)]
pub struct Distribution([u64; BUCKETS]);

impl Distribution {
    /// Number of all calls.
    pub const fn calls(&self) -> u64 {
        self.0[BUCKETS - 1]
    }

    /// The microseconds within which `percent` of the calls ended.
    pub fn percentile_us(&self, percent: f64) -> f64 {
        let rank = ((percent / 100.0 * self.calls() as f64).ceil() as u64).max(1);
        end_ns(self.0.partition_point(|calls| *calls < rank).min(BUCKETS - 1)) as f64 / 1000.0
    }

    /// Powers of two in microseconds, each with the number of shorter calls. Omits those that add no call.
    pub fn by_powers_of_two(&self) -> Vec<(u64, u64)> {
        let ends = (STEPS - 1..BUCKETS).step_by(STEPS);
        let mut all: Vec<_> = ends.map(|bucket| (end_ns(bucket) / 1000, self.0[bucket])).collect();
        all.dedup_by_key(|(_, calls)| *calls);
        all.retain(|(_, calls)| *calls > 0);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bucket_ends_where_the_next_begins() {
        let of = |ns| usize::from(Bucket::of(Duration::from_nanos(ns)).0);
        for bucket in 0..BUCKETS {
            assert_eq!(of(end_ns(bucket) - 1), bucket);
            assert_eq!(of(end_ns(bucket)), (bucket + 1).min(BUCKETS - 1));
        }
        assert_eq!((of(0), of(u64::MAX)), (0, BUCKETS - 1));
    }

    #[test]
    fn percentiles_and_powers_of_two() {
        let durations = Durations::new();
        for (ns, calls) in [(300, 50), (3_100, 49), (1_000_000, 1)] {
            durations.add(Bucket::of(Duration::from_nanos(ns)), calls);
        }
        let read = durations.read();
        let percentiles = [0.0, 50.0, 99.0, 99.9].map(|percent| read.percentile_us(percent));
        assert_eq!(percentiles, [0.375, 0.375, 3.25, 1024.0]);
        assert_eq!(read.by_powers_of_two(), [(1, 50), (4, 99), (1024, 100)]);
    }
}
