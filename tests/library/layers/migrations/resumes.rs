//! What may happen between the steps of a migration, and between its calls.

use super::Kind::{Cask, Indexed, IndexedLarge, Large, Slots, Unordered};
use super::{ROWS, migrate, open, open_in, records};
use crate::common::{ROOT, assert_says, crash, timed_world, world};
use slotcask::backing::{Backing, GuardKind};
use slotcask::{AsKey, CaskOptions, Error, Options, WriteOptions};
use std::time::Duration;

#[test]
fn the_next_call_writes_only_the_remaining_rows() {
    for kinds in [(Unordered, Large), (Large, Slots), (Cask, IndexedLarge)] {
        let disk = world(1).1;
        let store = open(&disk, 4);
        kinds.0.fill(&store);
        assert!(migrate(&store, kinds, 550).is_err());
        store.sync().unwrap();
        let store = open(&crash(&disk), 4);
        // It converts the copied rows once more, to compare them.
        let before = records(&store);
        assert!(migrate(&store, kinds, ROWS).unwrap());
        assert!(records(&store) - before < u64::from(ROWS) / 2, "{kinds:?}");
        kinds.1.check(&store, "new");
    }
}

#[test]
fn a_migration_goes_on_after_a_reshard() {
    for (kinds, before, after) in
        [((Unordered, Cask), 4, 2), ((Slots, Cask), 1, 4), ((IndexedLarge, Indexed), 4, 5)]
    {
        let (env, disk) = world(1);
        let store = open(&disk, before);
        kinds.0.fill(&store);
        assert!(migrate(&store, kinds, 550).is_err());
        store.close().unwrap();
        slotcask::tools::reshard(&env, ROOT.as_ref(), "/copy".as_ref(), after).unwrap();
        let copy = Options::new().background(false).open_in(env, "/copy").unwrap();
        assert!(migrate(&copy, kinds, ROWS).unwrap());
        kinds.1.check(&copy, "new");
    }
}

#[test]
fn a_cleared_map_is_filled_again_wherever_the_power_fails() {
    let (first, kinds) = (world(1).1, (Slots, Cask));
    let store = open(&first, 4);
    Slots.fill(&store);
    assert!(migrate(&store, kinds, 550).is_err());
    store.clear_table("new").and_then(|()| store.close()).unwrap();
    for calls in (0..1000).step_by(4) {
        let disk = first.fork();
        let store = open(&disk, 4);
        disk.stop_after(disk.io_count() + calls);
        let stopped = migrate(&store, kinds, 300);
        let store = open(&crash(&disk), 4);
        migrate(&store, kinds, ROWS).unwrap();
        Cask.check(&store, "new");
        if matches!(stopped, Err(Error::Limit { .. })) {
            return;
        }
    }
    panic!("the first step never ends");
}

#[test]
fn a_cursor_of_0_2_0_is_resumed() {
    let store = open(&world(1).1, 4);
    let [old, new] = ["old", "new"]
        .map(|name| store.map_with::<u8, u8>(name, CaskOptions::new().pinned(0)).unwrap());
    let rows = Vec::from_iter((1..=41).zip(1..));
    old.put_many(&rows).and(new.put_many(&rows[..40])).unwrap();
    // The name of the new map, a witness that does not expire, and the last key that was read.
    let cursor = ("new", Some((false, vec![1_u8])), vec![40_u8]);
    let cursor = AsKey::<(String, Option<(bool, Vec<u8>)>, Vec<u8>)>::to_bytes(&cursor);
    let guard = old.table().add_guard(GuardKind::Migrated, None).unwrap();
    let saved = store.transact(|tx| {
        tx.with_backend(|backend| {
            guard.pass_as_guard(backend)?;
            guard.stage_passing(backend, b"001", Some(&cursor), None)
        })
    });
    saved.unwrap();
    // A second copy of this row would remove its expiry time.
    new.expire_in(&40, Duration::from_secs(3600)).unwrap();
    let f = |key, value| Some((key, if key <= 40 { value } else { 0 }));
    assert!(store.migrate_rows("001", &old, &new, f).unwrap());
    assert!(new.expiry(&40).unwrap().unwrap().deadline_ms().is_some());
    assert!(new.iter().map(Result::unwrap).eq((1..=40).zip(1..).chain([(41, 0)])));
}

#[test]
fn rows_that_end_during_their_step_are_left_out() {
    for options in [CaskOptions::new(), CaskOptions::new().pinned(2)] {
        let (env, _disk, clock) = timed_world(1);
        let store = open_in(env, 4);
        let old = store.map::<u8, u8>("old").unwrap();
        let new = store.map_with::<u8, u8>("new", options).unwrap();
        let minute = Duration::from_secs(60);
        let leases = [(); 2].map(|()| store.leases().grant(60 * minute).unwrap());
        old.put_with(&0, &0, &WriteOptions::new().ttl(minute)).unwrap();
        for (key, lease) in (1..).zip(leases) {
            old.put_with(&key, &0, &WriteOptions::new().lease(lease)).unwrap();
        }
        let migrated = store.migrate_rows("001", &old, &new, |key, value| {
            if key == 1 {
                clock.advance(2 * minute);
                std::thread::scope(|scope| _ = scope.spawn(|| store.leases().revoke(leases[0])));
            }
            Some((key, value))
        });
        assert!(migrated.unwrap() && new.keys().map(Result::unwrap).eq([2]));
        let large = store.large_map::<u8, u8>("large").unwrap();
        let refused = store.migrate_rows("002", &old, &large, |key, value| Some((key, value)));
        assert_says(&refused.unwrap_err(), &["cannot belong to a lease"]);
        store.leases().revoke(leases[1]).unwrap();
        assert!(new.is_empty());
    }
}

#[test]
fn the_later_of_two_rows_with_one_key_stays() {
    let store = open(&world(1).1, 4);
    Slots.fill(&store);
    let [old, new] = ["old", "new"].map(|name| store.map::<u32, u32>(name).unwrap());
    store.migrate_rows("001", &old, &new, |key, value| Some((key % 10, value))).unwrap();
    assert!(new.iter().map(Result::unwrap).eq((0..10).zip(ROWS - 10..)));
}

#[test]
fn a_wrong_pair_of_maps_freezes_nothing() {
    let [store, other] = [1, 2].map(|seed| open(&world(seed).1, 4));
    let [old, dropped] = ["old", "dropped"].map(|it| store.large_map::<u8, u8>(it).unwrap());
    let foreign = other.large_map::<u8, u8>("foreign").unwrap();
    store.drop_table("dropped").unwrap();
    for (new, word) in
        [(&old, "migrate_in_place"), (&foreign, "another store"), (&dropped, "dropped")]
    {
        let refused = store.migrate_rows("001", &old, new, |key, value| Some((key, value)));
        assert_says(&refused.unwrap_err(), &[word]);
        old.put(&0, &0).unwrap();
    }
}
