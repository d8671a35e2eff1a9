//! All writes accept options, in tables of both kinds and in typed maps. Examples are a lock that expires, and counters
//! that keep their expiry time. Writes without a change append no record.

use crate::common::{both_kinds, first_shard, for_both};
use slotcask::{Durability, FixedMap, WriteOptions};
use std::time::Duration;

const KEY: &[u8] = b"key.";

fn ttl(ms: u64) -> WriteOptions {
    WriteOptions::new().ttl(Duration::from_millis(ms))
}

#[test]
fn a_lock_is_taken_with_the_time_after_which_it_vanishes() {
    let world = both_kinds(4);
    for_both!(world, table => {
        assert!(table.put_if_absent_with(KEY, b"me  ", &ttl(1000)).unwrap());
        assert!(!table.put_if_absent_with(KEY, b"you ", &ttl(1000)).unwrap());
        let left = table.expiry(KEY).unwrap().unwrap().left().unwrap();
        assert!(left > Duration::ZERO && left <= Duration::from_secs(1), "{left:?}");
        world.clock.advance(Duration::from_millis(1001));
        assert!(table.put_if_absent_with(KEY, b"you ", &ttl(1000)).unwrap());
        assert_eq!(table.get(KEY).unwrap().as_deref(), Some(&b"you "[..]));
    });
}

#[test]
fn writes_over_a_value_end_its_time_to_live_or_keep_it() {
    let world = both_kinds(4);
    let keep = WriteOptions::new().keep_ttl();
    for_both!(world, table => {
        let expiry = || table.expiry(KEY).unwrap().unwrap().deadline_ms();
        let write = |options: &WriteOptions, number: u8| {
            let value = [number; 4];
            match number {
                0 => table.put_with(KEY, value, options).unwrap(),
                1 => drop(table.update_with(KEY, options, |_| Some(value.to_vec())).unwrap()),
                2 => {
                    let old = table.get(KEY).unwrap();
                    let swapped =
                        table.compare_and_swap_with(KEY, old.as_deref(), Some(&value), options);
                    assert_eq!(swapped.unwrap(), Ok(()));
                }
                3 => table.put_many_with(&[(KEY, value)], options).unwrap(),
                _ => table.write_with(KEY, value, options).unwrap().wait().unwrap(),
            }
            assert_eq!(table.get(KEY).unwrap().as_deref(), Some(&value[..]));
        };
        for number in 0..5 {
            table.put_with(KEY, b"old ", &ttl(60_000)).unwrap();
            let before = expiry();
            assert!(before.is_some());
            write(&keep, number);
            assert_eq!(expiry(), before, "write {number} with keep_ttl");
            world.clock.advance(Duration::from_millis(10));
            write(&ttl(60_000), (number + 1) % 5);
            assert!(expiry() > before, "write {number} with a time to live of its own");
            write(&WriteOptions::new(), number);
            assert_eq!(expiry(), None, "write {number} without options");
            write(&keep, (number + 1) % 5);
            assert_eq!(expiry(), None, "there is nothing to keep");
        }
        // An expired value has no expiry time to keep.
        table.put_with(KEY, b"old ", &ttl(10)).unwrap();
        world.clock.advance(Duration::from_millis(11));
        write(&keep, 1);
        assert_eq!(expiry(), None);
    });
}

#[test]
fn a_transaction_runs_again_when_what_it_read_has_expired() {
    let world = both_kinds(4);
    for_both!(world, table => {
        table.put_with(KEY, b"lock", &ttl(1000)).unwrap();
        let mut seen = Vec::new();
        world.store.transact(|tx| {
            seen.push(tx.get(&table, KEY)?);
            // Only time passes, without a write.
            world.clock.advance(Duration::from_millis(600));
            tx.put(&table, b"done", b"done")
        }).unwrap();
        assert_eq!(seen.len(), 1, "it lives still");
        world.store.transact(|tx| {
            seen.push(tx.get(&table, KEY)?);
            world.clock.advance(Duration::from_millis(600));
            tx.put(&table, b"done", b"more")
        }).unwrap();
        assert_eq!(seen[1..], [Some(b"lock".to_vec()), None]);
    });
}

#[test]
fn a_new_value_gets_the_time_to_live_that_others_keep() {
    let world = both_kinds(4);
    for_both!(world, table => {
        let expiry = || table.expiry(KEY).unwrap().unwrap().deadline_ms();
        for options in [ttl(50_000).keep_ttl(), WriteOptions::new().keep_ttl().ttl(Duration::from_secs(50))] {
            table.delete(KEY).unwrap();
            table.update_with(KEY, &options, |_| Some(b"new ".to_vec())).unwrap();
            let first = expiry();
            assert!(first.is_some());
            world.clock.advance(Duration::from_secs(10));
            table.put_with(KEY, b"next", &options).unwrap();
            assert_eq!(expiry(), first);
            // A value without an expiry time keeps having none.
            table.put(KEY, b"stay").unwrap();
            table.put_with(KEY, b"last", &options).unwrap();
            assert_eq!(expiry(), None);
        }
    });
}

#[test]
fn a_write_that_changes_nothing_writes_nothing() {
    let world = both_kinds(4);
    let keep = WriteOptions::new().keep_ttl();
    for_both!(world, table => {
        table.put_with(KEY, b"same", &ttl(60_000)).unwrap();
        let before = first_shard(&world.store).last_sequence;
        let same = |value: Option<&[u8]>| value.map(<[u8]>::to_vec);
        assert_eq!(table.update_with(KEY, &keep, same).unwrap().as_deref(), Some(&b"same"[..]));
        let swapped = table.compare_and_swap_with(KEY, Some(b"same"), Some(b"same"), &keep);
        assert_eq!(swapped.unwrap(), Ok(()));
        assert_eq!(table.update(b"none", |_| None).unwrap(), None);
        assert_eq!(first_shard(&world.store).last_sequence, before);
        // Removing the expiry time is a change.
        table.update(KEY, same).unwrap();
        assert_eq!(first_shard(&world.store).last_sequence, before + 1);
        assert_eq!(table.expiry(KEY).unwrap().unwrap().deadline_ms(), None);
        table.update(KEY, same).unwrap();
        assert_eq!(first_shard(&world.store).last_sequence, before + 1);
    });
}

#[test]
fn conditional_writes_wait_for_the_durability_that_they_are_given() {
    let world = both_kinds(4);
    let buffered = WriteOptions::new().durability(Durability::Buffered);
    for_both!(world, table => {
        assert!(table.put_if_absent_with(KEY, b"one ", &buffered).unwrap());
        let stats = world.store.stats().unwrap();
        assert!(stats.shards[0].durable_sequence < stats.shards[0].last_sequence);
        table.update(KEY, |_| Some(b"two ".to_vec())).unwrap();
        let stats = world.store.stats().unwrap();
        assert_eq!(stats.shards[0].durable_sequence, stats.shards[0].last_sequence);
    });
}

#[test]
fn typed_maps_take_the_same_options() {
    let world = both_kinds(4);
    let map: FixedMap<[u8; 4], [u8; 4]> =
        FixedMap::of(world.store.open_table("f").unwrap()).unwrap();
    let (key, keep) = ([1; 4], WriteOptions::new().keep_ttl());
    assert!(map.put_if_absent_with(&key, &[1; 4], &ttl(1000)).unwrap());
    let before = map.expiry(&key).unwrap();
    map.update_with(&key, &keep, |old| old.map(|old| [old[0] + 1; 4])).unwrap();
    assert_eq!(
        map.compare_and_swap_with(&key, Some(&[2; 4]), Some(&[3; 4]), &keep).unwrap(),
        Ok(())
    );
    map.put_many_with(&[(key, [4; 4])], &keep).unwrap();
    assert_eq!((map.get(&key).unwrap(), map.expiry(&key).unwrap()), (Some([4; 4]), before));
    map.update(&key, |old| old).unwrap();
    assert_eq!(map.expiry(&key).unwrap().unwrap().deadline_ms(), None);
}
