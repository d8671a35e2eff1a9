//! Repeated reads of short ranges. They agree with a `BTreeMap`, whatever is
//! put, deleted, expired or moved by merges in between.

use slotcask::{CaskOptions, CaskTable, Store, WriteOptions};
use std::collections::BTreeMap;
use std::time::Duration;

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

/// Reproducible random numbers.
fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *state >> 33
}

fn key(number: u64) -> Vec<u8> {
    format!("{:0width$}", number % 2000, width = 4 + number as usize % 2).into_bytes()
}

/// Creates a value, which is usually short, and sometimes longer.
fn value(number: u64) -> Vec<u8> {
    let len = if number.is_multiple_of(40) { 700 } else { number as usize % 90 };
    vec![number as u8; len]
}

fn agree(table: &CaskTable, model: &Map, state: &mut u64) {
    for _ in 0..60 {
        let (from, count) = (key(next(state)), next(state) as usize % 30);
        let found: Vec<_> =
            table.range(from.clone()..).unwrap().take(count).map(Result::unwrap).collect();
        let expected = model.range(from.clone()..).take(count);
        assert!(found.iter().map(|(key, value)| (key, value)).eq(expected));
        let found = table.range::<Vec<u8>>(..=from.clone()).unwrap().descending().take(count);
        let found: Vec<_> = found.map(Result::unwrap).collect();
        let expected = model.range(..=from).rev().take(count);
        assert!(found.iter().map(|(key, value)| (key, value)).eq(expected));
    }
}

fn change(store: &Store, table: &CaskTable, model: &mut Map, state: &mut u64) {
    for _ in 0..next(state) % 20 {
        let (key, value) = (key(next(state)), value(next(state)));
        match next(state) % 8 {
            0 => {
                assert_eq!(table.delete(&key).unwrap(), model.remove(&key).is_some());
                continue;
            }
            1 => {
                let an_hour = WriteOptions::new().ttl(Duration::from_secs(3600));
                table.put_with(&key, &value, &an_hour).unwrap();
            }
            _ => {
                table.put(&key, &value).unwrap();
            }
        }
        model.insert(key, value);
    }
    match next(state) % 12 {
        0 => store.checkpoint().unwrap(),
        1 => {
            store.checkpoint().unwrap();
            store.merge().unwrap();
        }
        _ => {}
    }
}

#[test]
fn short_ranges_are_as_those_of_a_map() {
    for shards in [1, 3] {
        let (store, _disk) = crate::common::store(u64::from(shards), shards);
        let table = store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
        let (mut model, mut state) = (Map::new(), 11);
        for number in 0..3000 {
            let (key, value) = (key(number), value(number));
            table.put(&key, &value).unwrap();
            model.insert(key, value);
        }
        for _ in 0..60 {
            agree(&table, &model, &mut state);
            change(&store, &table, &mut model, &mut state);
        }
        agree(&table, &model, &mut state);
    }
}

#[test]
fn a_scan_sees_what_was_written_before_it_came_there() {
    let (store, _disk) = crate::common::store(5, 1);
    let table = store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
    for number in 0..100_u64 {
        table.put(key(number * 2), b"old").unwrap();
    }
    for round in 0..20 {
        let mut range = table.range(key(40)..).unwrap();
        let first = range.next_ref().unwrap().map(|(key, _)| key.to_vec());
        assert_eq!(first, Some(key(40)));
        // The scan copied the next values along with the first one. It must not return these copies after they have
        // changed.
        let new = format!("{round}").into_bytes();
        table.put(key(44), &new).unwrap();
        assert!(table.delete(key(46)).unwrap());
        let rest: Vec<_> = range.take(3).map(Result::unwrap).collect();
        assert_eq!(rest, [(key(42), b"old".to_vec()), (key(44), new), (key(48), b"old".to_vec())]);
        table.put(key(46), b"old").unwrap();
    }
}
