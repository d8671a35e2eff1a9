//! Compares each type with a model, over random changes that grow and shrink it across the size of a head.

use fastrand::Rng;
use slotcask_collections::{
    Collection, End, Error, Hash, List, LongString, Memory, Set, SortedSet,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

/// A stored collection.
#[derive(Default)]
struct Stored {
    memory: Rc<Memory>,
    head: Option<Vec<u8>>,
}

impl Stored {
    fn open<C: Collection>(&self) -> C {
        match &self.head {
            Some(head) => C::open(self.memory.clone(), head).unwrap(),
            None => C::new(self.memory.clone()),
        }
    }

    fn change<C: Collection, T>(&mut self, f: impl FnOnce(&mut C) -> T) -> T {
        let mut collection = self.open::<C>();
        let (result, is_gone) = (f(&mut collection), collection.is_gone());
        self.head = (!is_gone).then_some(self.memory.store(collection));
        result
    }

    /// Verifies the collection, and that it has no other parts.
    fn check<C: Collection>(&self) {
        let reached = self.head.as_ref().map(|_| self.open::<C>().check().unwrap().0);
        assert!(reached.unwrap_or_default().iter().eq(self.memory.parts.borrow().keys()));
    }

    /// Returns the parts read and the bytes written by one change, on average.
    fn cost<C: Collection>(&mut self, mut f: impl FnMut(&mut C, usize)) -> (usize, usize) {
        self.memory.reads.set(0);
        self.memory.written.set(0);
        (0..1000).for_each(|round| self.change(|collection| f(collection, round)));
        (self.memory.reads.take() / 1000, self.memory.written.take() / 1000)
    }
}

/// Bytes that depend only on `number`. With `is_mixed`, some are long, and have a long common prefix.
fn word(number: usize, is_mixed: bool) -> Vec<u8> {
    let padding = match number % 23 {
        0 if is_mixed => 3000,
        1..4 if is_mixed => 300,
        _ => number % 9,
    };
    format!("{}{number}", "p".repeat(padding)).into_bytes()
}

fn range(rng: &mut Rng, len: usize) -> Range<usize> {
    let begin = rng.usize(..=len);
    begin..(begin + [1, 10, len][rng.usize(..40) / 19].min(rng.usize(..=len))).min(len)
}

/// Runs phases of growth and shrinking. `step` gets whether it should rather add, and whether it must compare everything.
fn phases(mut begin: impl FnMut() -> Box<dyn FnMut(&mut Rng, (bool, bool), bool)>) {
    for (seed, steps) in [(1, 60), (2, 60), (3, 400), (4, 400), (5, 3000), (6, 1500)] {
        let (mut rng, mut step) = (Rng::with_seed(seed), begin());
        for at in 0..4 * steps {
            let adds = rng.usize(..10) < if at / steps % 2 == 0 { 9 } else { 1 };
            step(&mut rng, (adds, seed % 2 == 0), at % (steps / 10) == 0);
        }
    }
}

#[test]
fn a_list_equals_its_model() {
    phases(|| {
        let (mut stored, mut model) = (Stored::default(), VecDeque::new());
        Box::new(move |rng, (adds, is_mixed), compares| {
            let (item, at) = (word(rng.usize(..99_999), is_mixed), rng.usize(..=model.len()));
            stored.change(|list: &mut List| match (adds, rng.usize(..20)) {
                (true, choice) => {
                    let at = [0, model.len(), at][choice / 8];
                    list.insert(at, &item).unwrap();
                    model.insert(at, item);
                }
                (false, 0..10) => assert_eq!(list.pop(End::Head).unwrap(), model.pop_front()),
                (false, 10..16) => assert_eq!(list.pop(End::Tail).unwrap(), model.pop_back()),
                (false, 16..19) if at < model.len() => {
                    list.set(at, &item).unwrap();
                    model[at] = item;
                }
                (false, _) => {
                    let range = range(rng, model.len());
                    list.remove_range(range.clone()).unwrap();
                    model.drain(range);
                }
            });
            let range = if compares { 0..model.len() } else { range(rng, model.len()) };
            let (is_reversed, mut found) = (rng.bool(), VecDeque::new());
            let add = |item: &[u8]| {
                found.insert(if is_reversed { 0 } else { found.len() }, item.to_vec());
                true
            };
            stored.open::<List>().visit(range.clone(), is_reversed, add).unwrap();
            assert!(found.iter().eq(model.range(range)));
            if compares {
                stored.check::<List>();
            }
        })
    });
}

#[test]
fn a_hash_equals_its_model_and_keeps_the_order_of_few_fields() {
    phases(|| {
        let (mut stored, mut model) = (Stored::default(), Vec::<(Vec<u8>, Vec<u8>)>::new());
        Box::new(move |rng, (adds, is_mixed), compares| {
            let value = word(rng.usize(..999), is_mixed);
            let field = match rng.usize(..10) < if adds { 2 } else { 9 } {
                true if !model.is_empty() => model[rng.usize(..model.len())].0.clone(),
                _ => word(rng.usize(..99_999), is_mixed),
            };
            let at = model.iter().position(|(known, _)| *known == field);
            stored.change(|hash: &mut Hash| {
                assert_eq!(
                    hash.get(&field, <[u8]>::to_vec).unwrap(),
                    at.map(|at| model[at].1.clone())
                );
                let was_new =
                    if adds { hash.put(&field, &value) } else { hash.remove(&field).map(|it| !it) };
                assert_eq!(was_new.unwrap(), at.is_none());
            });
            match (at, adds) {
                (Some(at), true) => model[at].1 = value,
                (Some(at), false) => drop(model.remove(at)),
                (None, true) => model.push((field, value)),
                (None, false) => {}
            }
            if compares {
                let (hash, mut found, mut expected) =
                    (stored.open::<Hash>(), Vec::new(), model.clone());
                hash.visit(true, |field, value| {
                    found.push((field.to_vec(), value.to_vec()));
                    true
                })
                .unwrap();
                if !hash.is_ordered() {
                    found.sort();
                    expected.sort();
                }
                assert_eq!(found, expected);
                stored.check::<Hash>();
            }
        })
    });
}

#[test]
fn a_sorted_set_equals_its_model() {
    phases(|| {
        let (mut stored, mut model) = (Stored::default(), Vec::<(f64, Vec<u8>)>::new());
        Box::new(move |rng, (adds, is_mixed), compares| {
            let score =
                [f64::from(rng.i32(-500..500)) / 4.0, 0.0, f64::INFINITY][rng.usize(..21) / 10];
            let member = match rng.usize(..10) < if adds { 2 } else { 9 } {
                true if !model.is_empty() => model[rng.usize(..model.len())].1.clone(),
                _ => word(rng.usize(..99_999), is_mixed),
            };
            let at = model.iter().position(|(_, known)| *known == member);
            stored.change(|set: &mut SortedSet| {
                assert_eq!(set.rank(&member).unwrap(), at.map(|at| (at, model[at].0)));
                assert_eq!(
                    set.count_below(score, true).unwrap(),
                    model.partition_point(|it| it.0 <= score)
                );
                assert_eq!(
                    set.count_below(score, false).unwrap(),
                    model.partition_point(|it| it.0 < score)
                );
                if !adds && rng.usize(..20) == 0 {
                    let range = range(rng, model.len());
                    set.remove_range(range.clone()).unwrap();
                    return drop(model.drain(range));
                }
                let old = at.map(|at| model.remove(at).0);
                if adds {
                    assert_eq!(set.put(&member, score).unwrap(), old);
                    let new = (score, member);
                    model.insert(model.partition_point(|it| *it < new), new);
                } else {
                    assert_eq!(set.remove(&member).unwrap(), old.is_some());
                }
            });
            if compares {
                let mut found = Vec::new();
                let add = |member: &[u8], score| {
                    found.push((score, member.to_vec()));
                    true
                };
                stored.open::<SortedSet>().visit(0..usize::MAX, false, add).unwrap();
                assert_eq!(found, model);
                stored.check::<SortedSet>();
            }
        })
    });
}

#[test]
fn names_are_found_if_their_scores_are_equal_or_ascend() {
    for step in [0.0, 0.5] {
        let mut set = Stored::default().open::<SortedSet>();
        let name = |number: usize| format!("{number:04}").into_bytes();
        for number in 0..500 {
            set.put(&name(2 * number), step * (number / 3) as f64).unwrap();
        }
        for number in 0..1000 {
            assert_eq!(set.count_before(&name(number), false).unwrap(), number.div_ceil(2));
            assert_eq!(set.count_before(&name(number), true).unwrap(), number / 2 + 1);
        }
    }
}

#[test]
fn a_long_string_equals_its_model() {
    let (mut stored, mut model, mut rng) = (Stored::default(), vec![7; 9000], Rng::with_seed(1));
    let whole = LongString::of_whole(stored.memory.clone(), model.clone()).unwrap();
    stored.head = Some(stored.memory.store(whole));
    stored.check::<LongString>();
    assert_eq!(stored.open::<LongString>().read(8998..9999).unwrap(), [7, 7]);
    for _ in 0..1500 {
        let offset = rng.usize(..model.len() + 3000);
        let bytes = vec![rng.u8(..3); rng.usize(..[10, 20_000][usize::from(offset % 5 == 0)])];
        stored.change(|string: &mut LongString| string.write(offset, &bytes).unwrap());
        model.resize(model.len().max(offset + bytes.len()), 0);
        model[offset..offset + bytes.len()].copy_from_slice(&bytes);
        let range = range(&mut rng, model.len());
        assert_eq!(stored.open::<LongString>().read(range.clone()).unwrap(), model[range]);
    }
    assert_eq!(stored.open::<LongString>().read(0..usize::MAX).unwrap(), model);
    stored.check::<LongString>();
}

#[test]
fn a_scan_misses_no_member_while_the_set_grows_or_shrinks() {
    for grows in [true, false] {
        let (mut stored, mut seen, mut cursor) = (Stored::default(), BTreeSet::new(), 0);
        let (mut others, mut pages) = (if grows { 300..300 } else { 300..6000 }, 0);
        stored.change(|set: &mut Set| {
            (0..others.end).for_each(|it| assert!(set.put(&word(it, false), &[]).unwrap()))
        });
        while pages == 0 || cursor != 0 {
            let add = |member: &[u8], _: &[u8]| seen.extend([member.to_vec()]);
            (cursor, pages) = (stored.open::<Set>().scan((cursor, 5), add).unwrap(), pages + 1);
            stored.change(|set: &mut Set| match grows {
                true => (0..30).for_each(|it| {
                    assert!(set.put(&word(300 + pages * 30 + it, false), &[]).unwrap())
                }),
                false => others
                    .by_ref()
                    .take(200)
                    .for_each(|it| assert!(set.remove(&word(it, false)).unwrap())),
            });
        }
        assert!(pages > 10 && (0..300).all(|it| seen.contains(&word(it, false))));
    }
}

#[test]
fn random_members_are_uniform() {
    let (mut stored, mut rng, mut counts) = (Stored::default(), Rng::with_seed(1), BTreeMap::new());
    stored.change(|set: &mut Set| {
        (0..1000).for_each(|it| assert!(set.put(&word(it, false), &[]).unwrap()))
    });
    let set = stored.open::<Set>();
    for _ in 0..50_000 {
        *counts.entry(set.random(|below| rng.usize(..below)).unwrap()).or_insert(0.0_f64) += 1.0;
    }
    // The expected value is 999, with a standard deviation of 45.
    let chi_square: f64 = counts.values().map(|count| (count - 50.0).powi(2) / 50.0).sum();
    assert!(counts.len() == 1000 && (800.0..1200.0).contains(&chi_square), "{chi_square}");
}

#[test]
fn a_change_costs_little_among_many_elements() {
    const LEN: usize = 50_000;
    let (mut list, mut hash, mut set) = (Stored::default(), Stored::default(), Stored::default());
    let words = || (0..LEN).map(|it| word(it * 7919 % LEN, false));
    list.change(|list: &mut List| words().for_each(|it| list.push(End::Tail, &it).unwrap()));
    hash.change(|hash: &mut Hash| words().for_each(|it| assert!(hash.put(&it, b"value").unwrap())));
    set.change(|set: &mut SortedSet| {
        words().for_each(|it| assert_eq!(set.put(&it, 1.0).unwrap(), None))
    });
    let parts = list.memory.parts.borrow().len();
    let queue = list.cost(|list: &mut List, _| {
        let item = list.pop(End::Head).unwrap().unwrap();
        list.push(End::Tail, &item).unwrap();
    });
    assert!(queue.0 == 0 && queue.1 < 1200, "{queue:?}");
    assert!(list.memory.parts.borrow().len() < parts + 8, "a queue reuses its parts");
    let put =
        hash.cost(|hash: &mut Hash, at| assert!(hash.put(&word(LEN + at, false), b"").unwrap()));
    assert!(put.0 <= 1 && put.1 < 700, "{put:?}");
    let moved = set.cost(|set: &mut SortedSet, at| {
        assert!(set.put(&word(at * 31, false), 2.0).unwrap().is_some())
    });
    assert!(moved.0 <= 8 && moved.1 < 5000, "{moved:?}");
}

#[test]
fn a_reader_notices_a_newer_or_missing_part() {
    let mut stored = Stored::default();
    stored.change(|hash: &mut Hash| hash.put(b"field", &[1; 3000]).unwrap());
    let reader = stored.open::<Hash>();
    stored.change(|hash: &mut Hash| hash.put(b"field", &[2; 3000]).unwrap());
    assert!(matches!(reader.get(b"field", <[u8]>::len), Err(Error::Outdated(1))));
    stored.memory.parts.borrow_mut().clear();
    assert!(matches!(stored.open::<Hash>().check(), Err(Error::Outdated(1))));
}
