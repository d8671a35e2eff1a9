//! An operation on one element reads and writes about as much in a collection of ten times the size.

use slotcask_collections::stream::{BlockLimits, Id, Keep, Pending};
use slotcask_collections::{
    Collection, End, Hash, List, LongString, Memory, Result, SortedSet, Stream,
};
use std::rc::Rc;

const ROUNDS: usize = 100;

/// An operation with its name. It gets the number of an element, which differs in each round.
type Operation<C> = (&'static str, fn(&mut C, usize) -> Result<()>);

/// Compares the parts read and the bytes written at two sizes. A tree may gain a level.
fn compare<C: Collection>(add: fn(&mut C, usize) -> Result<()>, operations: &[Operation<C>]) {
    let [small, large] = [3000, 30_000].map(|len| {
        let memory = Rc::new(Memory::default());
        let mut collection = C::new(memory.clone());
        (0..len).try_for_each(|at| add(&mut collection, at)).unwrap();
        let mut head = memory.store(collection);
        let cost = |(_, operation): &Operation<C>| {
            memory.reads.set(0);
            memory.written.set(0);
            for round in 0..ROUNDS {
                let mut collection = C::open(memory.clone(), &head).unwrap();
                operation(&mut collection, len / 3 + round * 7).unwrap();
                head = memory.store(collection);
            }
            (memory.reads.get(), memory.written.get())
        };
        operations.iter().map(cost).collect::<Vec<_>>()
    });
    for (((name, _), small), large) in operations.iter().zip(small).zip(large) {
        println!("{name}: {small:?}, {large:?}");
        assert!(large.0 <= 2 * small.0 + ROUNDS, "{name}: {small:?}, {large:?}");
        assert!(large.1 <= 2 * small.1 + 1024 * ROUNDS, "{name}: {small:?}, {large:?}");
    }
}

fn word(at: usize) -> Vec<u8> {
    format!("{at:020}").into_bytes()
}

#[test]
fn hashes() {
    compare::<Hash>(
        |it, at| it.put(&word(at), b"value").map(drop),
        &[
            ("get", |it, at| it.get(&word(at), |_| ()).map(drop)),
            ("scan", |it, at| it.scan(((at as u64) << 16, 10), |_, _| ()).map(drop)),
            ("random", |it, at| {
                let mut rng = fastrand::Rng::with_seed(at as u64);
                it.random(|below| rng.usize(..below)).map(drop)
            }),
            ("put", |it, at| it.put(&word(at), b"other").map(drop)),
            ("remove", |it, at| it.remove(&word(at)).map(drop)),
        ],
    );
}

#[test]
fn lists_and_long_strings() {
    compare::<List>(
        |it, at| it.push(End::Tail, &word(at)),
        &[
            ("index", |it, at| it.visit(at..at + 1, false, |_| true)),
            ("set", |it, at| it.set(at, b"other")),
            ("insert", |it, at| it.insert(at, b"other")),
            ("trim", |it, _| it.remove_range(0..1)),
            ("pop", |it, _| it.pop(End::Tail).map(drop)),
        ],
    );
    compare::<LongString>(
        |it, at| it.write(at * 200, &[1; 200]),
        &[
            ("read", |it, at| it.read(at * 200..at * 200 + 1).map(drop)),
            ("write", |it, at| it.write(at * 200, b"x")),
            ("append", |it, _| it.write(it.len(), b"x")),
        ],
    );
}

#[test]
fn sorted_sets() {
    // Redis defines ranges of names only for equal scores. With others, each step of a binary search descends the tree.
    compare::<SortedSet>(
        |it, at| it.put(&word(at), 0.0).map(drop),
        &[("count by name", |it, at| it.count_before(&word(at), true).map(drop))],
    );
    compare::<SortedSet>(
        |it, at| it.put(&word(at), at as f64).map(drop),
        &[
            ("rank", |it, at| it.rank(&word(at)).map(drop)),
            ("count", |it, at| it.count_below(at as f64, true).map(drop)),
            ("put", |it, at| it.put(&word(at), 0.5).map(drop)),
            ("remove", |it, at| it.remove(&word(at + 1)).map(drop)),
            ("pop", |it, _| it.remove_range(0..1)),
        ],
    );
}

#[test]
fn streams_with_a_consumer_for_each_pending_entry() {
    fn id(at: usize) -> Id {
        Id { ms: at as u64 + 1, sequence: 0 }
    }
    fn give(stream: &mut Stream, at: usize, name: usize) -> Result<()> {
        stream.create_group(b"g", Id::MIN, None)?;
        let group = stream.group(b"g")?.unwrap();
        stream.create_consumer(&group, &word(name), 0, None)?;
        let consumer = stream.consumer(&group, &word(name))?.unwrap().number();
        let pending = Pending { id: id(at), consumer, delivered_at: 1, deliveries: 1 };
        stream.put_pending(&group, &pending).map(drop)
    }
    compare::<Stream>(
        |it, at| {
            it.append(id(at), [&b"a"[..], b"b"], BlockLimits::default())?;
            give(it, at, at)
        },
        &[
            ("get", |it, at| it.get(id(at), |_| ()).map(drop)),
            ("count", |it, _| it.pending_count(&it.group(b"g")?.unwrap(), None).map(drop)),
            ("first pending", |it, at| {
                let group = it.group(b"g")?.unwrap();
                it.visit_pending((&group, None), id(at)..=Id::MAX, false, |_| false)
            }),
            ("claim", |it, at| give(it, at, at + 1)),
            ("acknowledge", |it, at| {
                it.remove_pending(&it.group(b"g")?.unwrap(), id(at)).map(drop)
            }),
            ("delete consumer", |it, at| {
                let group = it.group(b"g")?.unwrap();
                let consumer = it.consumer(&group, &word(at + 2))?.unwrap();
                it.delete_consumer(&group, &consumer).map(drop)
            }),
            ("delete", |it, at| it.delete(id(at)).map(drop)),
            ("trim", |it, _| it.trim(Keep::Newest(it.len() - 1)).map(drop)),
        ],
    );
}
