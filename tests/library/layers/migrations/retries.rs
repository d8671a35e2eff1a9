//! A program corrects a migration in place that was misspelt or has failed, or waits for one that hangs.

use super::Kind::Slots;
use super::{ROWS, convert, failure, open, open_in};
use crate::common::{assert_says, timed_world, world};
use slotcask::{Error, Result, Store};
use slotcask_io::{Clock, SystemClock};
use std::sync::Barrier;
use std::time::Duration;

/// Runs a migration of `map` that fails at the key `last`.
fn fail(store: &Store, name: &str, map: &str, last: u32) {
    let open = |name: &str| store.map::<u32, u32>(name);
    let f = |key, value| if key == last { Err(failure()) } else { Ok(Some((key, value))) };
    store.try_migrate_in_place(name, map, open, open, f).unwrap_err();
}

fn interim_maps(store: &Store) -> Vec<String> {
    let names = store.tables().unwrap().into_iter().map(|table| table.name);
    names.filter(|name| name.starts_with("slotcask.migrating/")).collect()
}

#[test]
fn a_corrected_name_of_a_map_does_not_count_as_migrated() {
    let store = open(&world(1).1, 1);
    let open = |name: &str| store.map::<u32, u64>(name);
    open("prices").unwrap().put(&1, &5).unwrap();
    let migrate =
        |name, map| store.migrate_in_place(name, map, open, open, |id, it| Some((id, it * 100)));
    assert!(migrate("001", "price").unwrap());
    assert_says(&migrate("001", "prices").unwrap_err(), &["\"price\"", "a new name"]);
    assert!(migrate("002", "prices").unwrap() && !migrate("002", "prices").unwrap());
    assert_eq!(open("prices").unwrap().get(&1).unwrap(), Some(500));
}

#[test]
fn a_renamed_map_counts_as_migrated() {
    for (is_empty, is_copied) in [(false, false), (true, false), (true, true)] {
        let store = open(&world(1).1, 1);
        let open = |name: &str| store.map::<u32, u32>(name);
        let migrate = |map| {
            ["001", "002"].map(|it| store.migrate_in_place(it, map, open, open, convert).unwrap())
        };
        if !is_empty {
            open("users").unwrap().put(&1, &1).unwrap();
        }
        assert_eq!(migrate("users"), [true; 2]);
        let list = store.map::<String, u64>("slotcask.migrations").unwrap();
        assert!(is_empty || list.keys().map(Result::unwrap).eq(["001", "002"]));
        if is_copied {
            let (old, new) = (open("users").unwrap(), open("people").unwrap());
            store.migrate_rows("003", &old, &new, convert).unwrap();
        } else {
            store.rename_table("users", "people").unwrap();
        }
        open("people").unwrap().put(&2, &2).unwrap();
        assert_eq!(migrate("people"), [false; 2]);
        // The program looks for rows under the former name, which creates a map.
        assert!(open("users").unwrap().is_empty());
        assert_eq!(migrate("people"), [false; 2]);
    }
}

#[test]
fn a_failed_run_may_be_followed_by_another_type_or_kind() {
    for (shards, last) in [(1, 5), (1, 550), (4, 550)] {
        let store = open(&world(1).1, shards);
        Slots.fill(&store);
        let narrow = |name: &str| store.map::<u32, u32>(name);
        let wide = |name: &str| store.map::<u32, u64>(name);
        let large = |name: &str| store.large_map::<u32, u64>(name);
        let widen = |key, value| Some((key, u64::from(value) << 32));
        fail(&store, "001", "old", last);
        let f = |key, value| if key == last { Err(failure()) } else { Ok(widen(key, value)) };
        let failed = store.try_migrate_in_place("001", "old", narrow, wide, f);
        assert!(matches!(failed, Err(Error::Limit { .. })), "{failed:?}");
        assert!(store.migrate_in_place("001", "old", narrow, large, widen).unwrap());
        let rows = large("old").unwrap().iter().map(Result::unwrap);
        assert!(rows.eq((0..ROWS).filter_map(|key| widen(key, key))));
    }
}

#[test]
fn a_new_name_drops_the_copies_of_the_failed_run_and_no_others() {
    for last in [5, 550] {
        let store = open(&world(1).1, 4);
        Slots.fill(&store);
        let open = |name: &str| store.map::<u32, u32>(name);
        open("other").unwrap().put(&0, &0).unwrap();
        fail(&store, "001", "other", 0);
        fail(&store, "002", "old", last);
        assert!(store.migrate_in_place("003", "old", open, open, convert).unwrap());
        Slots.check(&store, "old");
        assert_eq!(interim_maps(&store), ["slotcask.migrating/001"]);
    }
}

#[test]
fn a_caller_stops_waiting_for_a_run_that_hangs() {
    let (env, _disk, clock) = timed_world(1);
    let store = open_in(env, 1);
    let open = |name: &str| store.map::<u32, u32>(name);
    open("old").unwrap().put(&0, &0).unwrap();
    let gate = Barrier::new(2);
    let hangs = |name: &str| {
        gate.wait();
        gate.wait();
        open(name)
    };
    std::thread::scope(|scope| {
        let first = scope.spawn(|| store.migrate_in_place("001", "old", hangs, open, convert));
        gate.wait();
        let second = scope.spawn(|| store.migrate_in_place("001", "old", open, open, convert));
        let real = SystemClock::new();
        while !second.is_finished() && real.monotonic() < Duration::from_secs(60) {
            clock.advance(Duration::from_secs(1));
            std::thread::yield_now();
        }
        gate.wait();
        let waited = second.join().unwrap();
        assert!(matches!(waited, Err(Error::TimedOut { accepted: false })), "{waited:?}");
        assert!(first.join().unwrap().unwrap());
    });
}
