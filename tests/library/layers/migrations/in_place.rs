//! A map changes its kind and keeps its name, in a call that a program makes at each start.

use super::Kind::{Indexed, Large, Slots};
use super::{ROWS, VALUE, convert, failure, open};
use crate::common::{ROOT, assert_says, crash, real_store, world};
use slotcask::{Options, PlainKey, Result, Store};
use slotcask_io::SimDisk;

fn enlarge(store: &Store) -> Result<bool> {
    store.migrate_in_place(
        "001",
        "old",
        |name| store.map::<u32, u32>(name),
        |name| store.large_map::<u32, u32>(name),
        convert,
    )
}

#[test]
fn a_map_becomes_large_wherever_the_power_fails() {
    for (shards, stride) in [(1, 3), (4, 7)] {
        let first = world(1).1;
        Slots.fill(&open(&first, shards));
        for calls in (0..).step_by(stride) {
            let disk = first.fork();
            let store = open(&disk, shards);
            disk.stop_after(disk.io_count() + calls);
            let is_complete = enlarge(&store).is_ok();
            let store = open(&[crash, SimDisk::after_kill][calls as usize % 2](&disk), shards);
            assert!(!(enlarge(&store).unwrap() && is_complete));
            assert!(!enlarge(&store).unwrap());
            Large.check(&store, "old");
            store.large_map::<u32, u32>("old").unwrap().put(&1, &1).unwrap();
            let names = Vec::from_iter(store.tables().unwrap().into_iter().map(|it| it.name));
            assert_eq!(names, ["old", "slotcask.migrations", "slotcask.types"]);
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn a_map_on_four_independent_shards_gets_an_index() {
    let store = super::open_independent(&world(1).1, 4);
    Slots.fill(&store);
    let indexed = |name: &str| {
        let map = store.indexed_map::<u32, u32>(name, &[&VALUE])?;
        map.build_indexes().map(|()| map)
    };
    assert_says(&indexed("old").unwrap_err(), &["migrate_in_place"]);
    let plain = |name: &str| store.map::<u32, u32>(name);
    let refused = store.migrate_in_place("001", "old", plain, |_| indexed("other"), convert);
    assert_says(&refused.unwrap_err(), &["\"other\"", "the name that the function gets"]);
    assert!(store.migrate_in_place("001", "old", plain, indexed, convert).unwrap());
    Indexed.check(&store, "old");
}

#[test]
fn a_fixed_map_becomes_large_and_fixed_again() {
    let store = open(&world(1).1, 4);
    let fixed = |name: &str| Ok(store.fixed_map::<u32, u64>(name)?.as_map());
    let large = |name: &str| store.large_map::<u32, u64>(name);
    let prices = store.fixed_map::<u32, u64>("prices").unwrap();
    (0..ROWS).zip(5..).for_each(|(key, value)| prices.put(&key, &value).unwrap());
    store.migrate_in_place("001", "prices", fixed, large, |key, it| Some((key.0, it))).unwrap();
    assert!(large("prices").unwrap().iter().map(Result::unwrap).eq((0..ROWS).zip(5..)));
    store
        .migrate_in_place("002", "prices", large, fixed, |key, it| Some((PlainKey(key), it)))
        .unwrap();
    let prices = store.fixed_map::<u32, u64>("prices").unwrap();
    assert_eq!((prices.len(), prices.get(&300).unwrap()), (ROWS.into(), Some(305)));
}

#[test]
fn a_new_store_takes_the_same_call_and_so_does_its_reader() {
    let (env, disk) = world(1);
    assert!(enlarge(&open(&disk, 4)).unwrap());
    let reader = Options::new().read_only(true).open_in(env, ROOT).unwrap();
    assert!(!enlarge(&reader).unwrap());
    assert_eq!(reader.large_map::<u32, u32>("old").unwrap().len().unwrap(), 0);
}

#[test]
fn a_row_that_was_removed_after_a_cancellation_stays_removed() {
    // The first program stops during the copy, or just before the rename.
    for last in [550, ROWS] {
        let store = open(&world(1).1, 4);
        Slots.fill(&store);
        let old = store.map::<u32, u32>("old").unwrap();
        let interim = store.large_map::<u32, u32>("slotcask.migrating/001").unwrap();
        let f = |key, value| if key == last { Err(failure()) } else { Ok(convert(key, value)) };
        assert_eq!(store.try_migrate_rows("001", &old, &interim, f).is_ok(), last == ROWS);
        store.drop_table("slotcask.migrated/old").unwrap();
        old.remove(&5).and_then(|_| old.put(&6, &0)).unwrap();
        assert!(enlarge(&store).unwrap());
        let new = store.large_map::<u32, u32>("old").unwrap();
        assert_eq!((new.get(&15).unwrap(), new.get(&18).unwrap()), (None, Some(1)));
    }
}

/// Returns a store whose program has stopped between the last copy and the rename.
fn before_the_rename() -> Store {
    let store = open(&world(1).1, 4);
    Slots.fill(&store);
    let old = store.map::<u32, u32>("old").unwrap();
    let interim = store.large_map::<u32, u32>("slotcask.migrating/001").unwrap();
    store.migrate_rows("001", &old, &interim, convert).unwrap();
    store
}

#[test]
fn a_migration_is_complete_only_after_its_rename() {
    let store = before_the_rename();
    assert!(!store.is_migrated("001").unwrap());
    assert!(enlarge(&store).unwrap() && store.is_migrated("001").unwrap());
}

#[test]
fn the_guard_of_another_migration_hides_no_cancellation() {
    let store = before_the_rename();
    store.drop_table("slotcask.migrated/old").unwrap();
    let [old, other] = ["old", "other"].map(|name| store.map::<u32, u32>(name).unwrap());
    old.put(&6, &0).unwrap();
    store.migrate_rows("002", &old, &other, convert).unwrap();
    assert!(enlarge(&store).unwrap());
    assert_eq!(store.large_map::<u32, u32>("old").unwrap().get(&18).unwrap(), Some(1));
}

#[test]
fn a_dropped_interim_map_does_not_count_as_renamed() {
    let store = before_the_rename();
    store.drop_table("slotcask.migrating/001").unwrap();
    assert_says(&enlarge(&store).unwrap_err(), &["before its rename", "another name"]);
}

#[test]
fn no_other_migration_completes_the_name_of_a_half_copied_map() {
    let store = open(&world(1).1, 4);
    Slots.fill(&store);
    let (small, large) =
        (|it: &str| store.map::<u32, u32>(it), |it: &str| store.large_map::<u32, u32>(it));
    let f = |key, value| if key == 550 { Err(failure()) } else { Ok(convert(key, value)) };
    store.try_migrate_in_place("001", "old", small, large, f).unwrap_err();
    let (from, to) = (small("from").unwrap(), small("to").unwrap());
    assert_says(&store.migrate("001", |_| Ok(())).unwrap_err(), &["its own name"]);
    assert_says(&store.migrate_rows("001", &from, &to, convert).unwrap_err(), &["its own name"]);
    assert!(enlarge(&store).unwrap());
    Large.check(&store, "old");
}

#[test]
fn one_of_several_threads_migrates_and_none_overwrites_a_later_write() {
    for target in ["old", "new"] {
        let (_dir, store) = real_store(Options::new().shards(4).log_size(32 << 20));
        Slots.fill(&store);
        let (new, last) = (|| store.large_map::<u32, u32>(target).unwrap(), (ROWS - 1) * 3);
        let start = || {
            let has_run = match target {
                "old" => enlarge(&store),
                _ => super::migrate(&store, (Slots, Large), ROWS),
            };
            new().modify(&last, 0, |value| *value += 1).unwrap();
            u32::from(has_run.unwrap())
        };
        let runs = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(start)).map(|it| it.join().unwrap())
        });
        assert_eq!((runs.iter().sum::<u32>(), new().get(&last).unwrap()), (1, Some(ROWS + 4)));
    }
}
