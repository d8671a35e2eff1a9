//! The store was written while the clock was ten years ahead, and the clock is now correct. Every opening and every
//! check warns, until `reset_time` is used. New values expire at the right time with and without it, and no data is lost.

use crate::common::{ROOT, World, tiny};
use slotcask::tools::{Severity, check};
use slotcask::{CaskOptions, Expiry, Retry, Store, TableOptions, WriteOptions, driven};
use slotcask_io::Clock;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

const HOUR_MS: u64 = 3600 * 1000;
const TEN_YEARS_MS: u64 = 10 * 365 * 24 * HOUR_MS;

/// Returns whether an opening warns of the clock, and whether a check does.
fn warnings(world: &World) -> (bool, bool) {
    let of_clock = |text: &String| text.contains("--reset-time");
    let store = world.open_with(tiny(2).read_only(true));
    let opened = store.recovery().warnings.iter().any(of_clock);
    drop(store);
    let report = check(&world.env(), Path::new(ROOT), &mut |_, _| {}).unwrap();
    assert!(report.is_sound());
    let mut notices = report.findings.iter().filter(|found| found.severity == Severity::Notice);
    (opened, notices.any(|found| of_clock(&found.reason)))
}

/// Creates a store with keys written while the clock was ahead, then corrects the clock.
fn written_ahead() -> World {
    let world = World::new(tiny(2));
    let right = world.clock.wall_ms();
    let store = world.open();
    let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
    let fixed = TableOptions::fixed(1, 1).deadlines(true);
    store.create_table("f", fixed).unwrap().put([0], [0]).unwrap();
    cask.put("before", "1").unwrap();
    store.close().unwrap();
    assert_eq!(warnings(&world), (false, false));
    world.clock.set_wall_ms(right + TEN_YEARS_MS);
    let store = world.open();
    for key in 0..50_u8 {
        store.open_cask("c").unwrap().put([key], "ahead").unwrap();
        store.open_table("f").unwrap().put([key], [key]).unwrap();
    }
    store.close().unwrap();
    world.clock.set_wall_ms(right);
    world
}

#[test]
fn a_time_far_ahead_is_said_until_it_is_reset() {
    let world = written_ahead();
    assert_eq!(warnings(&world), (true, true));
    let store = world.open();
    assert!(store.recovery().warnings.iter().any(|text| text.contains("3650 days ahead")));
    store.open_cask("c").unwrap().put("late", "2").unwrap();
    store.close().unwrap();
    assert_eq!(warnings(&world), (true, true), "a write forgets nothing");

    // An opening for reading resets nothing.
    drop(world.open_with(tiny(2).reset_time(true).read_only(true)));
    assert_eq!(warnings(&world), (true, true));

    drop(world.open_with(tiny(2).reset_time(true)));
    assert_eq!(warnings(&world), (false, false));
    drop(world.open());
    assert_eq!(warnings(&world), (false, false));
}

#[test]
fn after_a_reset_values_vanish_when_they_should() {
    let world = written_ahead();
    let store = world.open_with(tiny(2).reset_time(true));
    let (cask, fixed) = (store.open_cask("c").unwrap(), store.open_table("f").unwrap());
    assert_eq!((cask.len(), fixed.len()), (51, 50));
    let minute = WriteOptions::new().ttl(Duration::from_secs(60));
    cask.put_with("session", "x", &minute).unwrap();
    fixed.put_with([7], [8], &minute).unwrap();
    let in_an_hour = world.clock.wall_ms() + HOUR_MS;
    assert!(cask.expire_at("before", in_an_hour).unwrap().is_some());
    store.close().unwrap();
    drop((cask, fixed, store));

    // Values also expire while the store is closed.
    world.clock.advance(Duration::from_secs(61));
    let store = world.open();
    let (cask, fixed) = (store.open_cask("c").unwrap(), store.open_table("f").unwrap());
    assert_eq!(cask.get("session").unwrap(), None);
    assert_eq!(fixed.get([7]).unwrap(), None);
    assert!(matches!(cask.expiry("before").unwrap(), Some(Expiry::At { .. })));
    assert_eq!(cask.get([3]).unwrap().unwrap(), b"ahead");
    drop((cask, fixed, store));
    world.clock.advance(Duration::from_secs(3600));
    assert_eq!(world.open().open_cask("c").unwrap().get("before").unwrap(), None);
}

/// Puts a value with this time to live into both tables.
fn put_both(store: &Store, key: u8, seconds: u64) {
    let options = WriteOptions::new().ttl(Duration::from_secs(seconds));
    store.open_cask("c").unwrap().put_with([key], [1], &options).unwrap();
    store.open_table("f").unwrap().put_with([key], [1], &options).unwrap();
}

fn both_have(store: &Store, key: u8) -> [bool; 2] {
    let (cask, fixed) = (store.open_cask("c").unwrap(), store.open_table("f").unwrap());
    [cask.contains([key]).unwrap(), fixed.contains([key]).unwrap()]
}

#[test]
fn time_passes_while_the_store_is_closed_without_a_reset() {
    let world = written_ahead();
    let store = world.open();
    put_both(&store, 100, 2);
    put_both(&store, 101, 6);
    let lease = store.leases().grant(Duration::from_secs(3)).unwrap();
    store.close().unwrap();
    world.clock.advance(Duration::from_secs(4));
    for read_only in [true, false] {
        let store = world.open_with(tiny(2).read_only(read_only));
        assert_eq!([both_have(&store, 100), both_have(&store, 101)], [[false; 2], [true; 2]]);
    }
    // A lease begins its whole time again, and then ends.
    let store = world.open();
    assert!(store.leases().get(lease).unwrap().is_some());
    world.clock.advance(Duration::from_secs(4));
    assert_eq!(store.leases().expire(1).unwrap(), 1);
    assert_eq!(both_have(&store, 101), [false; 2]);
}

#[test]
fn a_clock_that_was_behind_expires_nothing_when_it_is_set_right() {
    for behind_ms in [HOUR_MS, TEN_YEARS_MS, 5 * TEN_YEARS_MS] {
        let world = written_ahead();
        drop(world.open_with(tiny(2).reset_time(true)));
        let right = world.clock.wall_ms();
        world.clock.set_wall_ms(right - behind_ms);
        put_both(&world.open(), 100, 600);
        // The clock is not set exactly.
        world.clock.set_wall_ms(right - 1000);
        assert_eq!(both_have(&world.open(), 100), [true; 2], "{behind_ms} ms behind");
        world.clock.advance(Duration::from_secs(602));
        assert_eq!(both_have(&world.open(), 100), [false; 2], "{behind_ms} ms behind");
        let files = world.env().disk.list(Path::new(ROOT)).unwrap();
        assert!(!files.iter().any(|file| file.name.starts_with("clock-")), "{files:?}");
    }
}

#[test]
fn a_converted_date_is_kept_with_and_without_a_lead() {
    for world in [World::new(tiny(2)), written_ahead()] {
        let store = world.open();
        let date = UNIX_EPOCH + Duration::from_millis(world.clock.wall_ms() + HOUR_MS);
        let options = WriteOptions::new().deadline_ms(store.time_of(date));
        store.cask("c").unwrap().put_with("offer", "x", &options).unwrap();
        drop(store);
        let is_live = || world.open().cask("c").unwrap().contains("offer").unwrap();
        world.clock.advance(Duration::from_secs(3599));
        assert!(is_live());
        world.clock.advance(Duration::from_secs(2));
        assert!(!is_live());
    }
}

#[test]
fn a_program_that_converts_dates_hears_only_of_a_new_lead() {
    let world = written_ahead();
    let reports = |store: &Store| store.health().problems.iter().any(|it| it.code == "clock");
    let converting = || world.open_with(tiny(2).converts_dates(true));
    assert!(reports(&converting()), "the clock may be behind");
    assert!(reports(&world.open()));
    let store = converting();
    assert!(!reports(&store));
    assert!(store.health().clock_offset_ms.abs_diff(-TEN_YEARS_MS.cast_signed()) < 1000);
    let right = world.clock.wall_ms();
    for (wall_ms, is_reported) in
        [(right - HOUR_MS, true), (right + HOUR_MS, true), (right + TEN_YEARS_MS, false)]
    {
        world.clock.set_wall_ms(wall_ms);
        assert_eq!(reports(&store), is_reported, "{wall_ms}");
    }
}

#[test]
fn a_cluster_would_delay_only_expiry_times_and_jobs() {
    fn minute() -> WriteOptions {
        WriteOptions::new().ttl(Duration::from_secs(60))
    }
    let jobs = |store: &Store| store.queue::<u8>("q", Retry::attempts(1)).unwrap();
    let leased = |store: &Store| {
        let lease =
            WriteOptions::new().lease(store.leases().grant(Duration::from_secs(60)).unwrap());
        store.open_cask("c").unwrap().put_with([1], [1], &lease).unwrap();
        store.open_table("f").unwrap().put_with([1], [1], &lease).unwrap();
    };
    type Write<'a> = &'a dyn Fn(&Store);
    let cases: [(Write<'_>, bool); 5] = [
        (&|store| drop(jobs(store)), false),
        (&leased, false),
        (&|store| _ = jobs(store).push(&1).unwrap(), true),
        (&|store| store.open_cask("c").unwrap().put_with([1], [1], &minute()).unwrap(), true),
        (&|store| store.open_table("f").unwrap().put_with([1], [1], &minute()).unwrap(), true),
    ];
    for (case, (write, is_delayed)) in cases.into_iter().enumerate() {
        let world = written_ahead();
        write(&world.open());
        let source = world.open_with(driven::source_options(tiny(2)));
        assert!(driven::lead_ms(&source).abs_diff(TEN_YEARS_MS) < 1000);
        assert_eq!(driven::has_times(&source).unwrap(), is_delayed, "{case}");
    }
}
