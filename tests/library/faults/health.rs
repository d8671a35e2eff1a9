//! `Store::health` names each fault while it lasts.

use crate::alone::alone;
use crate::common::{ROOT, b, store_with, table, tiny, world};
use crate::layers::until;
use slotcask::{Store, Verdict};
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind, SimClock};
use slotcask_io::{Clock, Env, SimOptions, sim_env};
use std::sync::Arc;
use std::time::Duration;

/// The verdict and the codes.
pub fn said(store: &Store) -> String {
    let health = store.health();
    health
        .problems
        .iter()
        .fold(health.verdict().to_string(), |text, it| format!("{text} {}", it.code))
}

#[test]
fn a_disk_is_low_and_then_full() {
    let (env, _disk) =
        sim_env(1, SimOptions { capacity_bytes: Some(4 << 20), ..SimOptions::default() });
    let store = tiny(1).open_in(env, ROOT).unwrap();
    let table = store.cask("t").unwrap();
    assert_eq!(said(&store), "degraded disk_low");
    assert!((0..100_000).any(|n| table.put(b(n), [7; 2000]).is_err()));
    assert!(said(&store).starts_with("failing disk_full"), "{}", store.health());
}

#[test]
fn one_failed_shard_and_a_closed_store_are_failing() {
    let (store, disk) = store_with(1, tiny(4));
    let table = table(&store, "t");
    let calls = disk.io_count();
    assert_eq!((store.health().verdict(), disk.io_count()), (Verdict::Healthy, calls));
    disk.inject(Fault::forever(OpFilter::Kind(OpKind::Write), 0, FaultError::Eio));
    table.put(b(1), b(1)).unwrap_err();
    assert_eq!(said(&store), "failing poisoned");
    store.close().unwrap_err();
    assert_eq!(said(&store), "failing closed");
}

#[test]
fn a_clock_that_was_set_and_failing_upkeep_are_problems_until_they_end() {
    let ((env, disk), clock) = (world(1), Arc::new(SimClock::default()));
    let store =
        tiny(1).background(true).open_in(Env { clock: clock.clone(), ..env }, ROOT).unwrap();
    let right_ms = clock.wall_ms();
    for (offset_ms, expected) in
        [(-6000, "degraded clock"), (4000, "healthy"), (6000, "degraded clock"), (0, "healthy")]
    {
        clock.set_wall_ms(right_ms.wrapping_add_signed(offset_ms));
        assert_eq!((said(&store).as_str(), store.health().clock_offset_ms), (expected, offset_ms));
    }
    let table = table(&store, "t");
    table.put(b(1), b(1)).unwrap();
    disk.inject(
        Fault::forever(OpFilter::Kind(OpKind::Allocate), 0, FaultError::Eio).on_path("slots"),
    );
    assert!((0..100_000).any(|n| table.put(b(n), b(n)).is_err()));
    until("the failure", || said(&store) == "degraded upkeep");
    disk.clear_faults();
    until("its end", || {
        clock.advance(Duration::from_secs(10));
        store.health().is_healthy()
    });
}

#[test]
fn a_lasting_failure_of_upkeep_is_logged_once_a_minute() {
    alone(|| {
        let log = tempfile::NamedTempFile::new().unwrap();
        tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).init();
        let lines = || {
            std::fs::read_to_string(log.path()).unwrap().matches("upkeep of a shard failed").count()
        };
        let ((env, disk), clock) = (world(1), Arc::new(SimClock::default()));
        let options = tiny(1).background(true).flush_interval(Duration::from_millis(1));
        let store = options.open_in(Env { clock: clock.clone(), ..env }, ROOT).unwrap();
        let table = table(&store, "t");
        disk.inject(Fault::forever(OpFilter::Kind(OpKind::Write), 0, FaultError::Eio));
        table.put(b(1), b(1)).unwrap_err();
        let began = clock.monotonic();
        until("three lines", || {
            clock.advance(Duration::from_secs(2));
            lines() >= 3
        });
        // The first line may have another text than the later ones.
        assert!(clock.monotonic() - began >= Duration::from_secs(60));
    });
}

/// A server that is not ready gets no writes, so no write may be needed to end the refusal.
#[test]
fn the_refusal_of_a_large_write_ends_when_the_disk_has_room() {
    let (env, _disk) =
        sim_env(1, SimOptions { capacity_bytes: Some(128 << 20), ..SimOptions::default() });
    let store = slotcask::Options::new().background(false).open_in(env.clone(), ROOT).unwrap();
    let (table, other) = (store.cask("t").unwrap(), store.path().with_file_name("other"));
    store.poll().unwrap();
    let free = env.disk.free_bytes(store.path()).unwrap();
    env.disk
        .open(&other, slotcask_io::OpenMode::Create)
        .unwrap()
        .allocate(free - (1 << 18))
        .unwrap();
    assert!(matches!(table.put("a", vec![7; 1_000_000]), Err(slotcask::Error::DiskFull { .. })));
    store.poll().unwrap();
    assert_eq!(said(&store), "failing disk_full");
    env.disk.remove(&other).unwrap();
    env.disk.sync_dir(other.parent().unwrap()).unwrap();
    store.poll().unwrap();
    assert_eq!(said(&store), "degraded disk_low");
}
