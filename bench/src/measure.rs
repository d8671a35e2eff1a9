//! Clocks, medians, and the loops that measure rows.

use crate::engine::Outcome;
use crate::workload::{Random, parts};
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The median; for an even count, the mean of the two middle values; NaN without values.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        len if len % 2 == 1 => sorted[len / 2],
        len => (sorted[len / 2 - 1] + sorted[len / 2]) / 2.0,
    }
}

/// Calls `operation` for chunks of `len` numbers, until all are done or `time_max` has passed. Returns the nanoseconds
/// per number.
#[inline]
pub fn ns_chunks(
    numbers: &[u32],
    len: usize,
    time_max: Duration,
    mut operation: impl FnMut(&[u32]) -> Outcome<()>,
) -> Outcome<f64> {
    let start = Instant::now();
    let mut done = 0;
    for chunk in numbers.chunks(len) {
        operation(chunk)?;
        done += chunk.len();
        if start.elapsed() >= time_max {
            break;
        }
    }
    Ok(start.elapsed().as_secs_f64() * 1e9 / done.max(1) as f64)
}

/// Like [`ns_chunks`], for single numbers. Reads the clock every 256 calls.
#[inline]
pub fn ns_each(
    numbers: &[u32],
    time_max: Duration,
    mut operation: impl FnMut(u64) -> Outcome<()>,
) -> Outcome<f64> {
    ns_chunks(numbers, 256, time_max, |chunk| {
        for &number in chunk {
            operation(number.into())?;
        }
        Ok(())
    })
}

/// Calls `operation` for each number, until all are done or `time_max` has passed. Returns the number of calls.
#[inline]
pub fn each_within(
    numbers: &[u32],
    time_max: Duration,
    mut operation: impl FnMut(u64) -> Outcome<()>,
) -> Outcome<u64> {
    let mut done = 0;
    ns_chunks(numbers, 256, time_max, |chunk| {
        done += chunk.len() as u64;
        chunk.iter().try_for_each(|&number| operation(number.into()))
    })?;
    Ok(done)
}

/// Calls `work` with the sides 0 and 1 in each turn, and with the turn's number. Returns the figures of each side. The
/// order changes, because the second side finds warm caches.
pub fn alternate(
    turns: u64,
    mut work: impl FnMut(usize, u64) -> Outcome<f64>,
) -> Outcome<[Vec<f64>; 2]> {
    let mut figures = [Vec::new(), Vec::new()];
    for turn in 0..turns {
        for side in if turn % 2 == 0 { [0, 1] } else { [1, 0] } {
            figures[side].push(work(side, turn)?);
        }
    }
    Ok(figures)
}

/// Runs `work` on `threads` concurrent threads, and passes each its number. Returns the results in order.
pub fn by_threads<T: Send>(
    threads: u64,
    work: impl Fn(u64) -> Outcome<T> + Sync,
) -> Outcome<Vec<T>> {
    let barrier = Barrier::new(threads as usize);
    std::thread::scope(|scope| {
        let (barrier, work) = (&barrier, &work);
        let run = |thread| {
            scope.spawn(move || {
                barrier.wait();
                work(thread)
            })
        };
        let running: Vec<_> = (0..threads).map(run).collect();
        running.into_iter().map(|thread| thread.join().map_err(|_| "a thread panicked")?).collect()
    })
}

/// Returns the rate of two threads, in thousands of gets per second. Each thread calls `gets` with half of the numbers;
/// `gets` returns nanoseconds per get.
pub fn two_threads(numbers: &[u32], gets: impl Fn(&[u32]) -> Outcome<f64> + Sync) -> Outcome<f64> {
    let halves = parts(numbers, 2);
    let nanos = by_threads(2, |thread| gets(halves[thread as usize]))?;
    Ok(nanos.iter().map(|nanos| 1e6 / nanos).sum())
}

/// Calls `operation` on `threads` threads for `time`, with the number of the thread and random numbers. Returns
/// thousands of calls per second. The first error stops all threads.
pub fn rate_by_threads(
    threads: u64,
    seed: u64,
    time: Duration,
    operation: impl Fn(u64, &mut Random) -> Outcome<()> + Sync,
) -> Outcome<f64> {
    let stop = AtomicBool::new(false);
    // An additional thread watches the time, so that the others need not read the clock.
    let mut counts = by_threads(threads + 1, |thread| {
        let (start, mut random) = (Instant::now(), Random::new(seed ^ thread << 32));
        let (mut result, mut done) = (Ok(()), 0);
        while result.is_ok() && !stop.load(Ordering::Relaxed) {
            if thread < threads {
                result = operation(thread, &mut random);
                done += 1;
            } else if start.elapsed() < time {
                sleep((time - start.elapsed()).min(Duration::from_millis(50)));
            } else {
                stop.store(true, Ordering::Relaxed);
            }
        }
        stop.store(true, Ordering::Relaxed);
        result.map(|()| if thread < threads { done } else { start.elapsed().as_nanos() as u64 })
    })?;
    let nanos = counts.pop().unwrap_or(1);
    Ok(counts.iter().sum::<u64>() as f64 * 1e6 / nanos as f64)
}

/// Runs `work`, while another thread runs `other` until it is told to stop. Returns both results.
pub fn beside<T, U: Send>(
    other: impl FnOnce(&AtomicBool) -> Outcome<U> + Send,
    work: impl FnOnce() -> Outcome<T>,
) -> Outcome<(T, U)> {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let running = scope.spawn(|| other(&stop));
        let result = work();
        stop.store(true, Ordering::Relaxed);
        let other = running.join().map_err(|_| "a thread panicked")??;
        Ok((result?, other))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians() {
        assert!(median(&[]).is_nan());
        assert!((median(&[3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!((median(&[4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < 1e-9);
    }

    #[test]
    fn an_error_stops_all_threads() {
        let result = rate_by_threads(3, 1, Duration::from_secs(600), |thread, _| {
            if thread == 1 { Err("no".into()) } else { Ok(()) }
        });
        assert_eq!(result.unwrap_err().to_string(), "no");
    }
}
