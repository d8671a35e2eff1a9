//! A program changes its function or its maps between two runs. No result mixes them, or lacks rows, in silence.

use super::Kind::{Cask, PinnedLarge, Slots, Unordered};
use super::{Any, ROWS, convert, failure, merged_tables, options, records, stop};
use crate::common::{ROOT, assert_says, world};
use slotcask::{CaskOptions, LargeOptions, Result, Store};

fn stores() -> impl Iterator<Item = (Store, bool)> {
    [(1, false), (1, true), (4, false), (4, true)].into_iter().map(|(shards, is_strict)| {
        let store = options(shards).strict_migrations(is_strict).open_in(world(1).0, ROOT).unwrap();
        Slots.fill(&store);
        (store, is_strict)
    })
}

fn in_place(store: &Store, f: impl FnMut(u32, u32) -> Result<Option<(u32, u32)>>) -> Result<bool> {
    let open = |name: &str| store.map::<u32, u32>(name);
    store.try_migrate_in_place("001", "old", open, open, f)
}

/// Copies "old" to "new", adds `plus` to each value, and fails at the key `last`.
fn copy(store: &Store, plus: u32, last: u32) -> Result<bool> {
    let [old, new] = ["old", "new"].map(|name| store.map::<u32, u32>(name).unwrap());
    let f = |key, value| if key == last { Err(failure()) } else { Ok(Some((key, value + plus))) };
    store.try_migrate_rows("001", &old, &new, f)
}

#[test]
fn a_run_in_place_starts_over_after_an_error() {
    for (store, _) in stores() {
        // The fault lies behind the first rows, and merges two.
        let faulty = |key, value| match key {
            300 => Ok(convert(0, 0)),
            550 => Err(failure()),
            _ => Ok(convert(key, value)),
        };
        in_place(&store, faulty).unwrap_err();
        assert!(in_place(&store, |key, value| Ok(convert(key, value))).unwrap());
        Slots.check(&store, "old");
    }
}

#[test]
fn a_killed_run_in_place_starts_over_for_another_function() {
    let faulty: [fn(u32, u32) -> _; 5] = [
        |key, _| convert(key, 0),
        |key, value| Some((key, value + 1)),
        |_, _| None,
        |key, value| convert(key, if key == 200 { 0 } else { value }),
        |key, value| Some((key * 3, value + 1)),
    ];
    for f in faulty {
        for (store, _) in stores() {
            stop(|hook| in_place(&store, |key, value| Ok(f(hook(key), value))));
            assert!(in_place(&store, |key, value| Ok(convert(key, value))).unwrap());
            Slots.check(&store, "old");
        }
    }
}

#[test]
fn a_killed_run_in_place_resumes_with_the_same_function() {
    for kind in [Slots, Unordered, Cask] {
        let store = super::open(&world(1).1, 4);
        kind.fill(&store);
        let old = |name: &str| match kind.open(&store, name)? {
            Any::Plain(map) => Ok(map),
            _ => unreachable!(),
        };
        let new =
            |name: &str| store.large_map_with::<u32, u32>(name, LargeOptions::new().pinned(1));
        let mut calls = 0;
        stop(|hook| {
            store.migrate_in_place("001", "old", old, new, |key, value| {
                calls = hook(calls + 1);
                convert(key, value)
            })
        });
        let before = records(&store);
        assert!(store.migrate_in_place("001", "old", old, new, convert).unwrap());
        assert!(records(&store) - before < u64::from(ROWS) / 2, "{kind:?}");
        PinnedLarge.check(&store, "old");
    }
}

#[test]
fn a_copy_notices_another_function_and_a_seeded_map() {
    for is_seeded in [false, true] {
        for (store, is_strict) in stores() {
            copy(&store, 0, 550).unwrap_err();
            let (new, plus) = (store.map::<u32, u32>("new").unwrap(), u32::from(!is_seeded));
            if is_seeded {
                new.clear().and_then(|_| new.put_many(&[(0, 0), (1, 1)])).unwrap();
            }
            if is_strict {
                assert_says(&copy(&store, plus, ROWS).unwrap_err(), &["clear \"new\""]);
                new.clear().unwrap();
            }
            assert!(copy(&store, plus, ROWS).unwrap());
            assert!(new.iter().map(Result::unwrap).eq((0..ROWS).zip(plus..)));
            assert_eq!(merged_tables(&store).is_some(), !is_strict);
        }
    }
}

#[test]
fn a_copy_notices_a_function_that_differs_in_one_late_row() {
    let changes = [Some((700, 0)), Some((5000, 700)), None];
    for (change, (store, is_strict)) in
        changes.into_iter().flat_map(|it| stores().map(move |of| (it, of)))
    {
        let [old, new] = ["old", "new"].map(|name| store.map::<u32, u32>(name).unwrap());
        // On several shards, the third step has no cursor of its own.
        old.put_many(&Vec::from_iter((ROWS..900).map(|key| (key, key)))).unwrap();
        copy(&store, 0, 850).unwrap_err();
        let f = |key, value| if key == 700 { change } else { Some((key, value)) };
        match store.migrate_rows("001", &old, &new, f) {
            Err(error) if is_strict => assert_says(&error, &["converts otherwise"]),
            done => assert!(!is_strict && done.unwrap() && merged_tables(&store).is_some()),
        }
    }
}

#[test]
fn the_copies_of_a_dropped_map_stay_however_often_the_program_starts() {
    for (store, _) in stores() {
        stop(|hook| in_place(&store, |key, value| Ok(convert(hook(key), value))));
        store.drop_table("old").unwrap();
        let migrate = || in_place(&store, |key, value| Ok(convert(key, value)));
        for _ in 0..3 {
            assert_says(&migrate().unwrap_err(), &["unfinished", "dropped"]);
            store.map::<u32, u32>("old").unwrap();
        }
        assert!(store.map::<u32, u32>("slotcask.migrating/001").unwrap().len() >= 511);
        Slots.fill(&store);
        assert!(migrate().unwrap());
        Slots.check(&store, "old");
    }
}

#[test]
fn a_copy_whose_keys_vary_gets_each_row_once() {
    let store = super::open(&world(1).1, 1);
    Slots.fill(&store);
    let [old, new] = ["old", "new"].map(|name| store.map::<u32, u32>(name).unwrap());
    let mut ids = 0..;
    stop(|hook| store.migrate_rows("001", &old, &new, |key, _| ids.next().zip(Some(hook(key)))));
    store.migrate_rows("001", &old, &new, |key, _| ids.next().zip(Some(key))).unwrap();
    assert!(new.iter().map(|row| row.unwrap().1).eq(0..ROWS));
    assert_eq!(merged_tables(&store), None);
}

#[test]
fn a_copy_notices_the_rows_of_a_cancelled_run() {
    for (store, is_strict) in stores() {
        copy(&store, 0, 550).unwrap_err();
        store.drop_table("slotcask.migrated/old").unwrap();
        let [old, new] = ["old", "new"].map(|name| store.map::<u32, u32>(name).unwrap());
        old.remove(&300).unwrap();
        if is_strict {
            assert_says(&copy(&store, 0, ROWS).unwrap_err(), &["cancelled", "clear \"new\""]);
            new.clear().unwrap();
        }
        assert!(copy(&store, 0, ROWS).unwrap());
        assert_eq!(merged_tables(&store).is_none(), is_strict);
        assert_eq!(new.contains(&300).unwrap(), !is_strict);
    }
}

#[test]
fn a_map_stays_if_its_replacement_evicts_rows() {
    for rows_max in [100, 6000] {
        for (store, is_strict) in stores() {
            let old = |name: &str| store.map::<u32, u32>(name);
            let cache = |name: &str| {
                store.map_with::<u32, u32>(name, CaskOptions::new().rows_max(rows_max))
            };
            let migrate = || store.migrate_in_place("001", "old", old, cache, convert);
            if rows_max == 100 && is_strict {
                (0..2).for_each(|_| assert_says(&migrate().unwrap_err(), &["evicted", "limit"]));
                assert!(!store.is_migrated("001").unwrap());
                assert!(store.migrate_in_place("001", "old", old, old, convert).unwrap());
                Slots.check(&store, "old");
            } else if migrate().unwrap() && rows_max == 100 {
                assert!(merged_tables(&store).unwrap().contains("slotcask.kept/old/001"));
                assert_eq!(old("slotcask.kept/old/001").unwrap().len(), u64::from(ROWS));
            } else {
                Cask.check(&store, "old");
            }
        }
    }
}
