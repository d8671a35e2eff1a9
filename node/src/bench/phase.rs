//! A phase of the measurement: threads repeat an operation for a given time and record latencies.

use crate::errors::Failure;
use crate::signals::Interrupt;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Latencies from 1 ns to 60 s in nanoseconds, with three significant digits.
pub type Latencies = Histogram<u64>;

const LATENCY_MAX_NS: u64 = 60_000_000_000;

/// Creates an empty histogram.
pub fn latencies() -> Latencies {
    Histogram::new_with_bounds(1, LATENCY_MAX_NS, 3)
        .expect("the bounds are constants that it takes")
}

/// Result of a phase.
#[derive(Debug, Clone)]
pub struct Phase {
    /// Name of the operation.
    pub name: &'static str,
    /// Number of threads.
    pub threads: usize,
    /// Condition under which an operation counts as done.
    pub durability: &'static str,
    /// Time from the start of the first operation to the end of the last.
    pub elapsed: Duration,
    /// Latencies in nanoseconds; empty if single operations were not timed.
    pub latencies: Latencies,
    /// Number of operations.
    pub operations: u64,
}

/// Parameters of a phase.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Name of the operation.
    pub name: &'static str,
    /// Number of threads.
    pub threads: usize,
    /// Condition under which an operation counts as done.
    pub durability: &'static str,
    /// How long the phase runs.
    pub duration: Duration,
}

/// Repeats `operation(thread)` on each thread until the time is over.
///
/// # Errors
/// The first failure of any thread.
pub fn measure<State>(
    plan: Plan,
    interrupt: &Interrupt,
    begin: impl Fn(u64) -> State + Sync,
    operation: impl Fn(&mut State) -> Result<(), Failure> + Sync,
) -> Result<Phase, Failure> {
    let failed: Mutex<Option<Failure>> = Mutex::new(None);
    let stop = AtomicBool::new(false);
    let total = Mutex::new(latencies());
    let start = Instant::now();
    let work = |thread: u64| {
        let mut state = begin(thread);
        let mut mine = latencies();
        let mut before = Instant::now();
        // Run at least one operation, even if the thread starts late.
        loop {
            if let Err(failure) = operation(&mut state) {
                stop.store(true, Ordering::Relaxed);
                failed.lock().get_or_insert(failure);
                break;
            }
            let now = Instant::now();
            mine.saturating_record(u64::try_from((now - before).as_nanos()).unwrap_or(u64::MAX));
            before = now;
            if interrupt.is_requested() {
                stop.store(true, Ordering::Relaxed);
            }
            if stop.load(Ordering::Relaxed) || now - start >= plan.duration {
                break;
            }
        }
        total.lock().add(mine).expect("both histograms have the same bounds");
    };
    std::thread::scope(|scope| {
        for thread in 0..plan.threads as u64 {
            let work = &work;
            scope.spawn(move || work(thread));
        }
    });
    let elapsed = start.elapsed();
    if let Some(failure) = failed.into_inner() {
        return Err(failure);
    }
    let latencies = total.into_inner();
    Ok(Phase {
        name: plan.name,
        threads: plan.threads,
        durability: plan.durability,
        elapsed,
        operations: latencies.len(),
        latencies,
    })
}
