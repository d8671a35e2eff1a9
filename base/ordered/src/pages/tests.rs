//! Compares the pages with a `BTreeMap`, in trees of several levels.

use super::{Budget, Pages, Row, Value, Wanted};
use crate::scan::{Chunk, Direction};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

/// Maps each key to its sequence, from which the rest of its row is derived.
type Model = BTreeMap<Vec<u8>, u64>;

static FILLER: [u8; 2048] = {
    let (mut bytes, mut at) = ([0; 2048], 0);
    while at < bytes.len() {
        bytes[at] = (at % 251) as u8;
        at += 1;
    }
    bytes
};

fn row(key: &[u8], sequence: u64) -> Row<'_> {
    let len = [0, 9, 150, 700, 1500, 1870][sequence as usize % 6];
    let value = Value { sequence, bytes: &FILLER[sequence as usize % 100..][..len] };
    let value = Row::fits(key.len(), len).then_some(value);
    Row { key, expires_ms: sequence.is_multiple_of(5).then_some(sequence), value }
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        1 => proptest::collection::vec(0_u8..3, 0..7),
        3 => (0_u16..900).prop_map(|number| format!("user:{number:09}").into_bytes()),
        2 => any::<u16>().prop_map(|number| number.to_le_bytes().to_vec()),
        1 => (0_u8..9, 900_usize..3000).prop_map(|(last, len)| [vec![7; len], vec![last]].concat()),
    ]
}

fn agree(pages: &Pages, model: &Model, from: &[u8], to: &[u8]) {
    for (key, sequence) in model {
        let expected = row(key, *sequence);
        let is_it = |found: Row<'_>| found == expected || found == Row { value: None, ..expected };
        assert!(pages.get(key, |found| found.is_some_and(is_it)), "{key:?}");
    }
    let ranges = [
        (Bound::Unbounded, Bound::Unbounded),
        (Bound::Included(from), Bound::Excluded(to)),
        (Bound::Excluded(from), Bound::Included(to)),
    ];
    for range in ranges {
        let is_inside = |key: &&Vec<u8>| RangeBounds::<[u8]>::contains(&range, key.as_slice());
        let inside: Vec<_> = model.keys().filter(is_inside).collect();
        for (direction, max) in [
            (Direction::Ascending, 7),
            (Direction::Ascending, 1 << 20),
            (Direction::Descending, 7),
            (Direction::Descending, 1 << 20),
        ] {
            let mut chunk = Chunk::default();
            pages.read(range, direction, max, Wanted::ValuesInPassing, &mut chunk);
            let count = inside.len().min(max);
            let first = if direction == Direction::Ascending { 0 } else { inside.len() - count };
            assert!(chunk.keys.iter().eq(inside[first..][..count].iter().map(|key| &key[..])));
            for (at, key) in chunk.keys.iter().enumerate() {
                let (copied, expected) = (chunk.row(at), row(key, model[key]));
                let value = copied.sequence.zip(chunk.value(at));
                let value = value.map(|(sequence, bytes)| Value { sequence, bytes });
                assert!(value.is_none() || value == expected.value);
                assert_eq!(copied.expires_ms, expected.expires_ms);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn they_are_as_a_map(
        steps in proptest::collection::vec((0_u8..100, key(), key(), 1_u64..1000), 1..2500),
        loaded in proptest::collection::btree_map(key(), 1_u64..1000, 0..900),
        room in prop_oneof![Just(usize::MAX), 0_usize..200_000],
    ) {
        let budget = Arc::new(Budget::new(false));
        let (pages, mut model) = (Pages::new(&budget), loaded);
        // A quarter of the rows is in the table before the others are loaded.
        let mut batches: [super::Batch; 3] = Default::default();
        for (key, sequence) in model.iter().rev() {
            match batches.get_mut(*sequence as usize % 4) {
                Some(batch) => drop(batch.push(&row(key, *sequence))),
                None => pages.put(&row(key, *sequence), drop),
            }
        }
        pages.load(batches.iter().map(|batch| pages.sort(batch, false)).collect()).unwrap();
        for (step, key, other, sequence) in steps {
            match step {
                0 if sequence < 200 => {
                    model.retain(|at, _| *at < key || *at >= other || !pages.remove(at, |had| had));
                    agree(&pages, &model, &other, &key);
                }
                0..25 => assert_eq!(pages.remove(&key, |had| had), model.remove(&key).is_some()),
                25..35 => {
                    let known = model.get(&key).copied();
                    pages.restore(&row(&key, known.unwrap_or(sequence)), || true);
                }
                _ => {
                    let had = pages.put(&row(&key, sequence), |had| had);
                    assert_eq!(had, model.insert(key, sequence).is_some());
                    budget.evict(room, 2);
                }
            }
        }
        agree(&pages, &model, b"user:000000200", b"user:000000250");
        assert!(budget.evict(0, 10_000), "{} bytes are left", budget.bytes());
        agree(&pages, &model, &[1], &[200]);
    }
}

fn key_of(number: u64, is_random: bool) -> [u8; 16] {
    let head = if is_random { number.wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { number };
    (u128::from(head) << 64).swap_bytes().to_le_bytes()
}

fn small_row(key: &[u8]) -> Row<'_> {
    Row { key, expires_ms: None, value: Some(Value { sequence: 1, bytes: &FILLER[..100] }) }
}

#[test]
fn keys_of_16_bytes_without_values_take_40_bytes_at_most() {
    const KEYS: u64 = 200_000;
    for is_random in [false, true] {
        let budget = Arc::new(Budget::new(false));
        let pages = Pages::new(&budget);
        for number in 0..KEYS {
            pages.put(&small_row(&key_of(number, is_random)), |_| ());
            budget.evict(1 << 20, 8);
        }
        assert!(budget.bytes() <= 1 << 20);
        assert!(budget.evict(0, 10_000));
        let each = pages.memory_bytes() as f64 / KEYS as f64;
        println!("{each:.1} bytes a key, random {is_random}");
        assert!(each <= 40.0, "{each:.1} bytes a key, random {is_random}");
        (0..KEYS).for_each(|number| assert!(pages.remove(&key_of(number, is_random), |had| had)));
        assert!(pages.memory_bytes() < 1000, "{}", pages.memory_bytes());
    }
}

#[test]
fn a_deep_tree_keeps_its_rows_while_it_grows_and_shrinks() {
    const KEYS: u64 = 30_000;
    let budget = Arc::new(Budget::new(false));
    let (pages, mut model) = (Pages::new(&budget), Model::new());
    for number in 0..KEYS {
        // Use values of 1,500 bytes, to get more pages than two levels of nodes can hold.
        let key = key_of(number, true);
        pages.put(&row(&key, 4), |_| ());
        model.insert(key.to_vec(), 4);
    }
    agree(&pages, &model, &[9], &[99]);
    model.retain(|key, _| key[7] % 16 == 0 || !pages.remove(key, |had| had));
    agree(&pages, &model, &[9], &[99]);
    drop(pages);
    assert_eq!(budget.bytes(), 0);
}

#[test]
fn values_that_are_read_stay() {
    let budget = Arc::new(Budget::new(false));
    let pages = Pages::new(&budget);
    for number in 0..50_000 {
        pages.put(&small_row(&key_of(number, true)), |_| ());
        for hot in 0..number.min(5) {
            let has_value = pages.get(&key_of(hot, true), |row| row.unwrap().value.is_some());
            assert!(has_value, "row {hot} after {number} puts");
        }
        budget.evict(256 << 10, 1);
    }
}
