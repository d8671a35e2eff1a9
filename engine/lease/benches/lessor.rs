//! Benchmarks the lessor with a million leases: grants, renewals in random order, ticks with nothing due, and the
//! expiry of all leases. The baseline scans a map of deadlines, a common way to implement a time to live. Nothing is
//! written to disk.
//!
//! Run it with `cargo bench -p slotcask-lease`. Under `cargo test` it uses a thousand leases.

#![forbid(unsafe_code)]

use slotcask_format::LeaseId;
use slotcask_io::{Clock, SystemClock};
use slotcask_lease::Lessor;
use std::collections::HashMap;
use std::hint::black_box;
use std::time::Duration;

const TICKS: u64 = 10_000;
const SCANS: u64 = 10;

/// SplitMix64 (Steele, Lea, Flood 2014).
fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut word = *state;
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// Times `count` steps, and returns the nanoseconds per step.
fn time(name: &str, count: u64, mut step: impl FnMut(u64)) -> f64 {
    let clock = SystemClock::new();
    (0..count).for_each(&mut step);
    let each = clock.monotonic().as_nanos() as f64 / count as f64;
    println!("{name:<42}{each:>14.1} ns");
    each
}

fn main() {
    let is_full = std::env::args().any(|argument| argument == "--bench");
    let count: u64 = if is_full { 1_000_000 } else { 1000 };
    let mut seed = 1;
    let ids: Vec<LeaseId> = std::iter::repeat_with(|| LeaseId::new(random(&mut seed) >> 1))
        .flatten()
        .take(count as usize)
        .collect();
    // 10 to 70 seconds.
    let ttls: Vec<Duration> =
        ids.iter().map(|_| Duration::from_millis(10_000 + random(&mut seed) % 60_000)).collect();
    let order: Vec<usize> = ids.iter().map(|_| (random(&mut seed) % count) as usize).collect();
    let mut lessor = Lessor::default();
    // A microsecond passes with each step.
    let at = |step: u64| Duration::from_micros(step);

    println!("{count} leases, 10 to 70 s, one thread");
    time("grant", count, |step| lessor.start(ids[step as usize], ttls[step as usize], at(step)));
    time("renewal", count, |step| {
        assert!(lessor.renew(ids[order[step as usize]], at(count + step)).is_some());
    });
    let now = at(2 * count);
    let tick = time("tick, nothing due", TICKS, |step| {
        lessor.expire(black_box(now + at(step)));
        assert!(lessor.take(1).is_empty());
    });
    let deadlines: HashMap<LeaseId, Duration> =
        ids.iter().zip(&ttls).map(|(id, ttl)| (*id, now + *ttl)).collect();
    let scan = time("the same, by looking through a map", SCANS, |step| {
        let due = deadlines.values().filter(|deadline| **deadline <= black_box(now + at(step)));
        assert_eq!(due.count(), 0);
    });
    println!("{:<42}{:>14.0} times", "a tick is faster by", scan / tick);
    // Worst case: the lease with the earliest deadline has just been renewed, so the tick scans all queues for the next
    // deadline. No other lease expires during this measurement.
    let (probe, moment) = (LeaseId::new(LeaseId::MAX).expect("an id"), Duration::from_micros(100));
    time("renewal of the first due, and a tick", TICKS, |step| {
        let now = now + moment * step as u32;
        lessor.start(probe, 2 * moment, now);
        assert!(lessor.renew(probe, now + moment).is_some());
        lessor.expire(now + 2 * moment);
        assert!(lessor.take(1).is_empty());
    });
    let mut ended = 0;
    time("end of all", 1, |_| {
        lessor.expire(at(1 << 40));
        ended = lessor.take(usize::MAX).len() as u64;
    });
    assert_eq!((ended, lessor.list(Duration::ZERO).len()), (count + 1, 0));
}
