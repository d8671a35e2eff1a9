//! Histogram that many threads record into without a lock or an allocation.

use crossbeam::utils::CachePadded;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// Upper bounds of the buckets: nanoseconds, and the label that Prometheus reads.
const BOUNDS: [(u64, &str); 16] = [
    (2_000, "0.000002"),
    (5_000, "0.000005"),
    (10_000, "0.00001"),
    (25_000, "0.000025"),
    (50_000, "0.00005"),
    (100_000, "0.0001"),
    (250_000, "0.00025"),
    (500_000, "0.0005"),
    (1_000_000, "0.001"),
    (2_500_000, "0.0025"),
    (5_000_000, "0.005"),
    (10_000_000, "0.01"),
    (50_000_000, "0.05"),
    (250_000_000, "0.25"),
    (1_000_000_000, "1"),
    (10_000_000_000, "10"),
];

/// Number of copies of the counts. Threads that use different copies share no cache lines.
const STRIPES: usize = 8;

/// Counts of durations by bucket, and their sum.
#[derive(Debug, Default)]
pub struct Histogram {
    stripes: [CachePadded<Stripe>; STRIPES],
}

#[derive(Debug, Default)]
struct Stripe {
    /// The last bucket has no upper bound.
    counts: [AtomicU64; BOUNDS.len() + 1],
    sum_ns: AtomicU64,
}

/// Copy of the counts that this thread uses.
fn stripe() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static STRIPE: usize = THREADS.fetch_add(1, Ordering::Relaxed) % STRIPES);
    STRIPE.with(|stripe| *stripe)
}

impl Histogram {
    /// Counts one duration.
    pub fn record(&self, duration: Duration) {
        let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS.partition_point(|(bound, _)| *bound < ns);
        let stripe = &self.stripes[stripe()];
        stripe.counts[bucket].fetch_add(1, Ordering::Relaxed);
        stripe.sum_ns.fetch_add(ns, Ordering::Relaxed);
    }

    /// Returns the upper bounds in microseconds, and the count of each bucket. The last bucket has no bound.
    pub fn buckets(&self) -> (Vec<u64>, Vec<u64>) {
        let count = |at: usize| {
            self.stripes.iter().map(|it| it.counts[at].load(Ordering::Relaxed)).sum::<u64>()
        };
        (BOUNDS.iter().map(|(ns, _)| ns / 1000).collect(), (0..=BOUNDS.len()).map(count).collect())
    }

    /// Appends the samples in the text format of Prometheus; `labels` is empty or ends with a comma.
    pub fn render(&self, name: &str, labels: &str, text: &mut String) {
        let sum = |of: &dyn Fn(&Stripe) -> u64| self.stripes.iter().map(|it| of(it)).sum::<u64>();
        let mut count = 0;
        let bounds = BOUNDS.iter().map(|(_, label)| *label).chain(["+Inf"]);
        for (bucket, bound) in bounds.enumerate() {
            count += sum(&|stripe| stripe.counts[bucket].load(Ordering::Relaxed));
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{name}_bucket{{{labels}le=\"{bound}\"}} {count}");
        }
        let seconds = sum(&|stripe| stripe.sum_ns.load(Ordering::Relaxed)) as f64 / 1e9;
        let labels = match labels.strip_suffix(',') {
            Some(labels) => format!("{{{labels}}}"),
            None => String::new(),
        };
        let _ = writeln!(text, "{name}_sum{labels} {seconds}\n{name}_count{labels} {count}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_hold_their_upper_bound() {
        let histogram = Histogram::default();
        for ns in [0, 2_000, 2_001, 1_000_000_000, 60_000_000_000] {
            histogram.record(Duration::from_nanos(ns));
        }
        let mut text = String::new();
        histogram.render("x_seconds", "class=\"read\",", &mut text);
        for line in [
            "x_seconds_bucket{class=\"read\",le=\"0.000002\"} 2",
            "x_seconds_bucket{class=\"read\",le=\"0.000005\"} 3",
            "x_seconds_bucket{class=\"read\",le=\"0.25\"} 3",
            "x_seconds_bucket{class=\"read\",le=\"1\"} 4",
            "x_seconds_bucket{class=\"read\",le=\"+Inf\"} 5",
            "x_seconds_sum{class=\"read\"} 61.000004001",
            "x_seconds_count{class=\"read\"} 5",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}:\n{text}");
        }
        assert!(BOUNDS.iter().all(|(ns, text)| text.parse::<f64>().unwrap() * 1e9 == *ns as f64));
    }
}
