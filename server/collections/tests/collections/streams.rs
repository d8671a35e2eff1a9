//! Compares streams with a model, and measures the cost of their changes.

use fastrand::Rng;
use slotcask_collections::stream::{BlockLimits, Group, Id, Keep, Pending};
use slotcask_collections::{Collection, Error, Memory, Stream};
use std::collections::BTreeMap;
use std::rc::Rc;

const ALL: std::ops::RangeInclusive<Id> = Id::MIN..=Id::MAX;

struct Stored {
    memory: Rc<Memory>,
    head: Vec<u8>,
}

impl Stored {
    fn new() -> Self {
        let memory = Rc::new(Memory::default());
        Self { head: memory.store(Stream::new(memory.clone())), memory }
    }

    fn open(&self) -> Stream {
        Stream::open(self.memory.clone(), &self.head).unwrap()
    }

    fn change<T>(&mut self, f: impl FnOnce(&mut Stream) -> Result<T, Error>) -> T {
        let mut stream = self.open();
        let result = f(&mut stream).unwrap();
        self.head = self.memory.store(stream);
        result
    }

    /// Verifies the stream, and that it has no other parts.
    fn check(&self) {
        assert!(self.open().check().unwrap().0.iter().eq(self.memory.parts.borrow().keys()));
    }
}

fn id(number: u64) -> Id {
    Id { ms: number / 300 * 100, sequence: number % 300 }
}

fn append(stream: &mut Stream, id: Id, value: &[u8]) -> Result<bool, Error> {
    stream.append(id, [b"field", value], BlockLimits { entries: 10, size: 0 })
}

/// Entries, each with the number of its block.
type Entries = BTreeMap<Id, (Vec<u8>, usize)>;

fn trim(model: &mut Entries, keep: Keep, is_by_blocks: bool) -> usize {
    let first_kept = match keep {
        Keep::Newest(len) => model.iter().nth(model.len().saturating_sub(len)),
        Keep::From(id) => model.range(id..).next(),
    };
    let (len, first_kept) = (model.len(), first_kept.map(|(id, (_, block))| (*id, *block)));
    model.retain(|id, (_, block)| {
        first_kept.is_some_and(|first| *id >= first.0 || is_by_blocks && *block == first.1)
    });
    len - model.len()
}

#[test]
fn entries_equal_their_model() {
    for (seed, steps) in [(1, 100), (2, 500), (3, 2000)] {
        let (mut rng, mut stored) = (Rng::with_seed(seed), Stored::new());
        let (mut model, mut added, mut last) = (Entries::new(), Vec::new(), 0);
        for step in 0..4 * steps {
            let known = model.keys().nth(rng.usize(..=model.len())).copied().unwrap_or(id(last));
            if rng.usize(..10) < if step / steps % 2 == 0 { 9 } else { 2 } {
                last += rng.u64(1..4);
                let value = vec![step as u8; [5, 90, 2000][rng.usize(..41) / 20]];
                assert!(stored.change(|stream| append(stream, id(last), &value)));
                let open = model.values().next_back().map(|it| it.1).filter(|at| added[*at] < 10);
                added.push(0);
                let block = open.unwrap_or(added.len() - 1);
                added[block] += 1;
                model.insert(id(last), (value, block));
            } else if rng.usize(..4) > 0 {
                assert_eq!(stored.change(|it| it.delete(known)), model.remove(&known).is_some());
            } else {
                let count = rng.usize(..15).min(model.len());
                let from = model.keys().nth(count).map_or(Id::MAX, |id| *id);
                let (keep, is_by_blocks) = match rng.usize(..3) {
                    0 => (Keep::From(from), false),
                    choice => (Keep::Newest(model.len() - count), choice == 1),
                };
                let removed = stored.change(|stream| match is_by_blocks {
                    true => stream.trim_blocks(keep, usize::MAX),
                    false => stream.trim(keep),
                });
                assert_eq!(removed, trim(&mut model, keep, is_by_blocks));
            }
            let (stream, mut found, is_reversed) = (stored.open(), Vec::new(), rng.bool());
            let ids = if step % 50 == 0 { ALL } else { known..=Id { ms: known.ms, sequence: 200 } };
            let visited =
                stream.visit(stream.positions(ids.clone()).unwrap(), is_reversed, |id, it| {
                    found.push((id, it.last().unwrap().to_vec()));
                    true
                });
            visited.unwrap();
            let expected = model.iter().filter(|(id, _)| ids.contains(id));
            let mut expected: Vec<_> = expected.map(|(id, it)| (*id, it.0.clone())).collect();
            if is_reversed {
                expected.reverse();
            }
            assert_eq!(found, expected);
            assert_eq!(stream.get(known, |_| ()).unwrap().is_some(), model.contains_key(&known));
            if step % 50 == 0 {
                stored.check();
            }
        }
    }
}

/// The groups, with their consumers and the owners of their pending entries.
type Groups = BTreeMap<Vec<u8>, (Vec<Vec<u8>>, BTreeMap<Id, Vec<u8>>)>;

fn change_group(stream: &mut Stream, model: &mut Groups, rng: &mut Rng) -> Result<(), Error> {
    let name = vec![b'g'; rng.usize(..4).pow(5)];
    let is_new = stream.create_group(&name, Id::MIN, None)?.is_some();
    assert_eq!(is_new, !model.contains_key(&name));
    let (group, (consumers, owners)) =
        (stream.group(&name)?.unwrap(), model.entry(name).or_default());
    let (name, id) = (vec![b'c'; rng.usize(..5).pow(5)], id(rng.u64(..2000)));
    if stream.create_consumer(&group, &name, 1, None)?.is_some() {
        consumers.push(name.clone());
    }
    let consumer = stream.consumer(&group, &name)?.unwrap();
    match rng.usize(..1000) {
        0..2 => {
            model.remove(&group.name);
            stream.destroy_group(&group)?;
        }
        2..10 => {
            let len = owners.len();
            owners.retain(|_, owner| *owner != name);
            consumers.retain(|known| *known != name);
            assert_eq!(stream.delete_consumer(&group, &consumer)?, len - owners.len());
        }
        10..300 => assert_eq!(stream.remove_pending(&group, id)?, owners.remove(&id).is_some()),
        _ => {
            let pending =
                Pending { id, consumer: consumer.number(), delivered_at: 2, deliveries: 3 };
            assert_eq!(stream.put_pending(&group, &pending)?, owners.insert(id, name).is_none());
            assert_eq!(stream.pending(&group, id)?, Some(pending));
        }
    }
    Ok(())
}

#[test]
fn groups_equal_their_model() {
    let (mut rng, mut stored, mut model) = (Rng::with_seed(1), Stored::new(), Groups::new());
    for _ in 0..40 {
        (0..300).for_each(|_| stored.change(|stream| change_group(stream, &mut model, &mut rng)));
        stored.check();
        let stream = stored.open();
        let state = |group: Group| {
            let mut owners = BTreeMap::new();
            let mut add = |it: Pending| owners.insert(it.id, stream.owner(&group, &it).unwrap());
            stream.visit_pending((&group, None), ALL, false, |it| add(it).is_none()).unwrap();
            let names = stream.consumers(&group).unwrap().into_iter().map(|it| it.name).collect();
            (group.name, (names, owners))
        };
        model.values_mut().for_each(|(consumers, _)| consumers.sort());
        assert_eq!(stream.groups().unwrap().into_iter().map(state).collect::<Groups>(), model);
    }
}

fn deliver(stream: &mut Stream, id: Id) -> Result<bool, Error> {
    let mut group = stream.group(b"7")?.unwrap();
    let consumer = stream.consumer(&group, b"c")?.unwrap().number();
    stream.advance(&mut group, id);
    stream.save_group(&group)?;
    stream.put_pending(&group, &Pending { id, consumer, delivered_at: 1, deliveries: 1 })
}

#[test]
fn the_cost_of_a_change_does_not_follow_the_size() {
    const LEN: u64 = 50_000;
    let mut stored = Stored::new();
    let (group, consumer) = stored.change(|stream| {
        for name in 0..3000 {
            stream.create_group(name.to_string().as_bytes(), Id::MIN, None)?;
        }
        let group = stream.group(b"7")?.unwrap();
        let consumer = stream.create_consumer(&group, b"c", 0, None)?.unwrap();
        for number in 1..=LEN {
            assert!(append(stream, id(number), b"a value")? && deliver(stream, id(number))?);
        }
        Ok((group, consumer))
    });
    let mut cost = |name: &str, limits: (usize, usize), f: &dyn Fn(&mut Stream, u64) -> bool| {
        stored.memory.reads.set(0);
        stored.memory.written.set(0);
        (1..=500).for_each(|round| assert!(stored.change(|stream| Ok(f(stream, round)))));
        let cost = (stored.memory.reads.take() / 500, stored.memory.written.take() / 500);
        assert!(cost.0 <= limits.0 && cost.1 <= limits.1, "{name}: {cost:?}");
    };
    cost("append", (1, 1500), &|it, round| append(it, id(LEN + round), b"a value").unwrap());
    cost("deliver", (20, 8000), &|it, round| deliver(it, id(LEN + round)).unwrap());
    cost("acknowledge", (12, 8000), &|it, round| it.remove_pending(&group, id(round * 7)).unwrap());
    cost("delete", (16, 6000), &|it, round| it.delete(id(round * 11)).unwrap());
    cost("trim", (16, 6000), &|it, _| it.trim(Keep::Newest(it.len() - 1)).unwrap() == 1);
    assert_eq!(stored.change(|stream| stream.delete_consumer(&group, &consumer)), LEN as usize);
    stored.check();
}

/// Calls each method that reads or changes a stream, until one fails.
fn use_all(stream: &mut Stream, rng: &mut Rng) -> Result<(), Error> {
    let known = id(rng.u64(..300));
    stream.visit(stream.positions(known..=Id::MAX)?, rng.bool(), |_, words| words.count() > 0)?;
    for group in stream.groups()? {
        let _ = stream.lag(&group);
        stream.remove_pending(&group, known)?;
        for consumer in stream.consumers(&group)? {
            stream.visit_pending((&group, Some(&consumer)), ALL, false, |_| true)?;
            stream.delete_consumer(&group, &consumer)?;
        }
        stream.destroy_group(&group)?;
    }
    append(stream, id(900), &[0; 600])?;
    stream.delete(known)?;
    stream.trim_blocks(Keep::From(id(rng.u64(..100))), 50)?;
    stream.trim(Keep::Newest(rng.usize(..200))).map(drop)
}

#[test]
fn damage_causes_no_panic_and_none_that_a_check_misses_causes_an_error() {
    let (mut rng, mut sound, mut found) = (Rng::with_seed(1), Stored::new(), 0);
    sound.change(|stream| {
        let group = stream.create_group(b"7", Id::MIN, None)?.unwrap();
        stream.create_consumer(&group, b"c", 0, None)?;
        (1..300)
            .try_for_each(|at| append(stream, id(at), b"v").and(deliver(stream, id(at))).map(drop))
    });
    for _ in 0..3000 {
        let (mut head, memory) = (sound.head.clone(), Rc::new(Memory::default()));
        let mut parts = sound.memory.parts.borrow().clone();
        let choice = rng.usize(..2 * parts.len());
        let bytes = parts.values_mut().nth(choice).unwrap_or(&mut head);
        let at = rng.usize(..bytes.len());
        bytes[at] = [rng.u8(..), bytes[at] ^ 1, 0][rng.usize(..3)];
        *memory.parts.borrow_mut() = parts;
        let Ok(mut stream) = Stream::open(memory, &head) else { continue };
        let (checked, used) = (stream.check(), use_all(&mut stream, &mut rng));
        assert!(checked.is_err() || used.is_ok(), "{used:?}");
        found += usize::from(checked.is_err());
    }
    assert!(found > 1500, "{found}");
}
