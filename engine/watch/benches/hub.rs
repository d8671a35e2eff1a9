//! Measures the cost of an event with 100,000 key watchers and 10,000 prefix watchers, where each event matches one of
//! each kind. Also measures how fast one watcher reads past changes.
//!
//! `cargo bench -p slotcask-watch` prints the figures; `cargo test` runs a small version. The log is in memory
//! (`tests/common`), so that the hub alone is measured: decoding records, finding the watchers, copying key and value
//! once, and pushing to two queues.

#[path = "../tests/common/mod.rs"]
mod common;

use common::{Done, Store};
use slotcask_io::{Clock, SystemClock};
use slotcask_watch::{Ask, KeyRange, Scope, Watcher};
use std::time::Duration;

/// Number of hub steps per timed round. The watchers empty their queues between rounds.
const TOLD_AT_ONCE: u32 = 50_000;

fn main() {
    let is_measured = std::env::args().any(|argument| argument == "--bench");
    let (prefixes, events) = if is_measured { (10_000, 500_000) } else { (100, 1000) };
    let clock = SystemClock::new();
    let store = Store::new(1);
    let mut hub = store.hub(usize::MAX);
    let key = |number: u64| format!("group-{:05}/{}", number % prefixes, number / prefixes % 10);
    let mut watch = |scope| hub.watch(Ask::new(1, scope)).expect("there is no limit");
    let mut watchers: Vec<Watcher> = (0..prefixes)
        .map(|number| {
            watch(Scope::Range(KeyRange::prefix(format!("group-{number:05}/").as_bytes())))
        })
        .collect();
    watchers
        .extend((0..prefixes * 10).map(|number| watch(Scope::Key(key(number).as_bytes().into()))));
    let mut random = common::Random(1);
    for _ in 0..events {
        let put = Done::Put(key(random.below(prefixes * 10)).into_bytes(), vec![7; 64]);
        store.append(0, &[(1, put)]);
    }
    store.flush();
    // Between the timed rounds the watchers empty their queues. The first half is not timed, because each queue
    // allocates its memory then.
    let (mut rounds, mut told, mut is_done) = (Vec::new(), 0, false);
    while !is_done {
        let (began, before) = (clock.monotonic(), told);
        is_done = (0..TOLD_AT_ONCE).any(|_| !hub.advance());
        let time = clock.monotonic() - began;
        let take = |watcher: &mut Watcher| std::iter::from_fn(|| watcher.try_next()).count();
        told += watchers.iter_mut().map(take).sum::<usize>();
        rounds.push((time, (told - before) / 2));
    }
    let timed = &rounds[rounds.len() / 2..];
    let routed: Duration = timed.iter().map(|(time, _)| *time).sum();
    let count: usize = timed.iter().map(|(_, events)| *events).sum();
    assert_eq!(told, 2 * events + watchers.len(), "each is told once, and that it has begun");
    let each = routed.as_nanos() as f64 / count as f64;
    println!("{each:.0} ns an event, {} watchers, {count} events", watchers.len());

    let mut hub = store.hub(1);
    let mut ask = Ask::new(1, Scope::Range(KeyRange::default()));
    ask.from_oldest = true;
    let began = clock.monotonic();
    let (mut reader, mut read) = (hub.watch(ask).expect("the log is there"), 0);
    while read <= events {
        hub.advance();
        read += std::iter::from_fn(|| reader.try_next()).count();
    }
    let replayed = events as f64 / (clock.monotonic() - began).as_secs_f64();
    println!("{replayed:.0} events of history a second, one watcher");
}
