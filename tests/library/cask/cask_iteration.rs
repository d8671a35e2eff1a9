//! Iteration during fast writes. It begins without delay, looks up only records that a merge has moved since, and
//! returns each key exactly once.

use crate::common::{store_with, tiny};
use slotcask::{CaskTable, Durability};
use slotcask_testing::wait::Stop;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// Number of keys that do not change.
const KEYS: u32 = 50_000;
/// Number of keys that are overwritten or deleted all the time.
const HOT: u32 = 100;
const ITERATIONS: usize = 3;

fn key(number: u32) -> [u8; 4] {
    number.to_le_bytes()
}

fn write(table: &CaskTable, over: &AtomicBool) {
    for number in 0_u32.. {
        table.put(key(KEYS + number % HOT), [1; 1000]).unwrap();
        let brief = key(KEYS + HOT + number % HOT);
        if (number / HOT).is_multiple_of(2) {
            table.put(brief, [2; 100]).unwrap();
        } else {
            table.delete(brief).unwrap();
        }
        if over.load(Ordering::Relaxed) {
            return;
        }
    }
}

#[test]
fn an_iteration_begins_while_somebody_writes() {
    let (store, _disk) = store_with(73, tiny(1).durability(Durability::Buffered));
    let table = store.cask("c").unwrap();
    for number in 0..KEYS + HOT {
        table.put(key(number), [0; 8]).unwrap();
    }
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| write(&table, &over));
        // Stops the writer at the end, also after a failure.
        let _stop = Stop(&over);
        for _ in 0..ITERATIONS {
            let mut found: BTreeMap<Vec<u8>, u32> = BTreeMap::new();
            for pair in table.iter() {
                *found.entry(pair.unwrap().0).or_default() += 1;
            }
            assert!(found.values().all(|times| *times == 1), "a key came twice");
            let stay = (0..KEYS + HOT).filter(|number| !found.contains_key(&key(*number)[..]));
            assert_eq!(stay.count(), 0, "keys that are there did not come");
        }
    });
}
