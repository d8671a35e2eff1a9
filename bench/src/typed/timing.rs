//! The loops that time the typed workloads.

use crate::child::Done;
use crate::engine::Outcome;
use crate::measure::by_threads;
use crate::workload::{Random, mix};
use hdrhistogram::Histogram;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Repeats `operation` on each thread for `time`, and at least once. Passes it the number of the thread's earlier calls.
pub fn timed(
    threads: u64,
    seed: u64,
    time: Duration,
    operation: impl Fn(u64, &mut Random) -> Outcome<()> + Sync,
) -> Outcome<Done> {
    let each = by_threads(threads, |thread| {
        let (mut times, mut random) =
            (Histogram::<u64>::new(2)?, Random::new(mix(seed) ^ thread << 48));
        let start = Instant::now();
        let mut last = start;
        while times.is_empty() || last - start < time {
            operation(times.len(), &mut random)?;
            // One reading of the clock ends this operation and begins the next.
            let now = Instant::now();
            times.record((now - last).as_nanos() as u64)?;
            last = now;
        }
        Ok((times, last - start))
    })?;
    let (mut all, mut longest) = (Histogram::<u64>::new(2)?, Duration::ZERO);
    for (times, elapsed) in each {
        all.add(times)?;
        longest = longest.max(elapsed);
    }
    let (rate, tail) = (all.len() as f64 / longest.as_secs_f64(), all.value_at_quantile(0.999));
    Ok(Done { rate, tail: tail as f64 / 1e9, ..Done::default() })
}

/// Calls `operation` once for each `period` until `stop` is set, and makes up for late calls. Returns the calls a second.
pub fn paced(
    stop: &AtomicBool,
    period: Duration,
    mut operation: impl FnMut() -> Outcome<()>,
) -> Outcome<f64> {
    // Shorter pauses would mostly measure the scheduler, and longer ones would delay the end.
    let pause = period.clamp(Duration::from_millis(1), Duration::from_millis(10));
    let (start, mut done) = (Instant::now(), 0);
    while !stop.load(Relaxed) {
        if start.elapsed() < period * (done + 1) {
            sleep(pause);
        } else {
            operation()?;
            done += 1;
        }
    }
    Ok(f64::from(done) / start.elapsed().as_secs_f64())
}
