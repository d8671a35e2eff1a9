//! Many changes of one open collection: what they read, and what they leave to store.

use fastrand::Rng;
use slotcask_collections::{Collection, Hash, List, Memory, Result, SortedSet, Source};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

type Change<C> = fn(&mut C, usize) -> Result<()>;

fn word(at: usize) -> Vec<u8> {
    format!("{at:020}").into_bytes()
}

/// A source that refuses to read a part twice.
struct Once(Rc<Memory>, RefCell<BTreeSet<u32>>);

impl Source for Once {
    fn read(&self, id: u64, number: u32) -> Result<Option<Vec<u8>>> {
        assert!(self.1.borrow_mut().insert(number), "part {number} is read twice");
        self.0.read(id, number)
    }

    fn may_split(&self) -> bool {
        true
    }

    fn secret(&self) -> u64 {
        self.0.secret()
    }
}

#[test]
fn a_change_reads_no_part_twice_and_a_lookup_stores_none() {
    let memory = Rc::new(Memory::default());
    let mut set = SortedSet::new(memory.clone());
    (0..10_000).try_for_each(|at| set.put(&word(at), at as f64).map(drop)).unwrap();
    let head = memory.store(set);
    let stored_parts = |change: Change<SortedSet>| {
        let source = Rc::new(Once(memory.clone(), RefCell::default()));
        let mut set = SortedSet::open(source, &head).unwrap();
        change(&mut set, 5000).unwrap();
        set.finish(&mut Vec::new()).parts.len()
    };
    assert_eq!(stored_parts(|it, at| it.put(&word(at), at as f64).map(drop)), 0);
    assert_eq!(stored_parts(|it, at| it.put(&word(at), at as f64 + 0.5).map(drop)), 3);
    assert_eq!(stored_parts(|it, at| it.remove(&word(at)).map(drop)), 3);
    assert_eq!(stored_parts(|it, _| it.remove_range(0..1)), 3);
}

/// Compares rounds of random changes with the same changes, stored singly.
fn compare<C: Collection>(change: Change<C>) {
    let [single, rounds] = [1, 100].map(|round| {
        let (memory, mut rng) = (Rc::new(Memory::default()), Rng::with_seed(1));
        let mut collection = C::new(memory.clone());
        // Both runs must draw their secrets in the same order.
        (0..600).try_for_each(|at| change(&mut collection, at)).unwrap();
        let mut head = memory.store(collection);
        for _ in 0..4000 / round {
            let mut collection = C::open(memory.clone(), &head).unwrap();
            (0..round).try_for_each(|_| change(&mut collection, rng.usize(..3000))).unwrap();
            head = memory.store(collection);
        }
        C::open(memory.clone(), &head).unwrap().check().unwrap();
        let mut parts = memory.parts.take();
        parts.values_mut().for_each(|part| part.truncate(part.len() - size_of::<u64>()));
        parts
    });
    assert!(single == rounds);
}

#[test]
fn rounds_store_the_same_parts_as_single_changes() {
    compare::<SortedSet>(|it, at| match at % 4 {
        0 => it.remove(&word(at % 997)).map(drop),
        _ => it.put(&word(at % 997), (at % 31) as f64).map(drop),
    });
    compare::<Hash>(|it, at| match at % 4 {
        0 => it.remove(&word(at % 997)).map(drop),
        _ => it.put(&word(at % 997), &word(at).repeat(at % 15)).map(drop),
    });
    compare::<List>(|it, at| match at % 4 {
        0 => it.remove_range(at..at + 2),
        1 if at < it.len() => it.set(at, b"same"),
        _ => it.insert(at.min(it.len()), &word(at).repeat(if at % 9 == 0 { 60 } else { 1 })),
    });
}
