//! Work on a row with many keys in an index computes those keys a few times, and not once for each of them.

use super::open;
use slotcask::{Error, Index, Result};
use std::cell::Cell;

const KEYS: u32 = 1000;

thread_local! {
    static CALLS: Cell<u32> = const { Cell::new(0) };
}

/// The first of the keys, and a text.
type Value = (u32, String);

fn keys(value: &Value) -> Vec<u32> {
    CALLS.set(CALLS.get() + 1);
    (value.0..value.0 + KEYS).collect()
}

#[track_caller]
fn cheap<T>(work: impl FnOnce() -> T) -> T {
    CALLS.set(0);
    let result = work();
    assert!(CALLS.get() < 30, "the keys were computed {} times", CALLS.get());
    result
}

fn work_on_two_rows(index: Index<Value, u32>) -> Result<()> {
    let (store, _dir) = open();
    let map = store.indexed_map::<u8, Value>("map", &[&index])?;
    let (by, all) = (map.by(&index), 2 * KEYS as usize);
    map.put_many(&[(0, (0, String::new())), (1, (KEYS, String::new()))])?;
    cheap(|| map.build_indexes())?;
    cheap(|| map.put(&1, &(2 * KEYS, String::new())))?;
    assert_eq!(cheap(|| map.verify_indexes())?, all as u64);
    assert_eq!(cheap(|| by.iter().rev().map(Result::unwrap).count()), all);
    assert_eq!(cheap(|| store.transact(|tx| tx.find_range(&by, .., usize::MAX)))?.len(), all);
    assert_eq!(cheap(|| by.get(&7))?.map(|row| row.0), Some(0));
    cheap(|| map.remove(&0))?;
    assert_eq!(map.verify_indexes()?, u64::from(KEYS));
    Ok(())
}

#[test]
fn each_call_computes_the_keys_of_a_row_a_few_times() -> Result<()> {
    work_on_two_rows(Index::new("shared", 1, keys))?;
    work_on_two_rows(Index::unique("own", 1, keys))
}

#[test]
fn entries_that_a_row_has_lost_are_skipped_and_reported_as_cheaply() -> Result<()> {
    const ALL: Index<Value, u32> = Index::new("keys", 1, keys);
    const FEWER: Index<Value, u32> = Index::new("keys", 1, |it| keys(it)[..900].to_vec());
    let (store, _dir) = open();
    let map = store.indexed_map::<u8, Value>("map", &[&ALL])?;
    map.put_many(&[(0, (0, String::new())), (1, (0, String::new()))])?;
    map.build_indexes()?;
    let changed = store.indexed_map::<u8, Value>("map", &[&FEWER])?;
    assert_eq!(cheap(|| changed.by(&FEWER).iter().map(Result::unwrap).count()), 1800);
    let Err(Error::IndexChanged { reason, .. }) = cheap(|| changed.verify_indexes()) else {
        panic!("the entries agree")
    };
    assert_eq!(reason, "row 0 has an entry for a key that it lacks, 900");
    Ok(())
}
