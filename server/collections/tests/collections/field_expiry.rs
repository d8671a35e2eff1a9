//! Hashes whose fields expire: beside a model, under scans, and with many expired fields.

use fastrand::Rng;
use slotcask_collections::{Collection, Hash, Kind, Lifetime, Memory};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

#[derive(Default)]
struct Stored {
    memory: Rc<Memory>,
    head: Option<Vec<u8>>,
    now_ms: u64,
}

impl Stored {
    fn open(&self) -> Hash {
        let mut hash = match &self.head {
            Some(head) => Hash::open(self.memory.clone(), head).unwrap(),
            None => Hash::new(self.memory.clone()),
        };
        hash.set_time(self.now_ms).unwrap();
        hash
    }

    fn change(&mut self, f: impl FnOnce(&mut Hash)) {
        let mut hash = self.open();
        f(&mut hash);
        self.head = Some(self.memory.store(hash));
    }
}

fn word(number: usize) -> Vec<u8> {
    format!("{number:0>width$}", width = if number % 37 == 5 { 1500 } else { 20 }).into_bytes()
}

type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>;

fn compare(stored: &Stored, model: &Model, rng: &mut Rng) {
    let (mut hash, mut found) = (stored.open(), Model::new());
    hash.visit_timed(true, |field, value, at| {
        found.insert(field.to_vec(), (value.to_vec(), at)).is_none()
    })
    .unwrap();
    assert!(found == *model);
    let mut cursor = None;
    while cursor != Some(0) {
        let take = |field: &[u8], value: &[u8]| assert_eq!(found.remove(field).unwrap().0, value);
        cursor = Some(hash.scan((cursor.unwrap_or(0), 7), take).unwrap());
    }
    assert!(found.is_empty());
    if hash.has_times() {
        assert_eq!(
            Lifetime::of(stored.head.as_ref().unwrap()).unwrap().is_over(stored.now_ms),
            model.is_empty()
        );
    }
    if !model.is_empty() {
        assert!(model.contains_key(&hash.random(|below| rng.usize(..below)).unwrap()));
        assert!(hash.check().unwrap().0.iter().eq(stored.memory.parts.borrow().keys()));
    }
}

#[test]
fn a_hash_with_times_equals_its_model() {
    for (seed, names) in [(1, 2), (2, 12), (3, 100), (4, 1200)] {
        let (mut rng, mut stored, mut model) =
            (Rng::with_seed(seed), Stored::default(), Model::new());
        for step in 0..4000 {
            stored.now_ms += if step % 1500 == 1499 { 900 } else { rng.u64(..2) };
            let now_ms = stored.now_ms;
            let expire =
                |model: &mut Model| model.retain(|_, it| it.1.is_none_or(|at| at > now_ms));
            expire(&mut model);
            let (field, value) = (word(rng.usize(..names)), word(rng.usize(..999)));
            let at = (rng.u8(..4) > 0).then(|| now_ms + rng.u64(..=names as u64));
            let old = model.get(&field).cloned();
            stored.change(|hash| {
                assert_eq!(
                    hash.get(&field, <[u8]>::to_vec).unwrap().zip(hash.expiry(&field).unwrap()),
                    old
                );
                match rng.u8(..40) {
                    0..20 => assert_eq!(
                        hash.put_until(&field, &value, at).unwrap(),
                        model.insert(field, (value, at)).is_none()
                    ),
                    20..24 => {
                        assert_eq!(hash.replace(&field, &value).unwrap(), old.is_none());
                        model.entry(field).or_default().0 = value;
                    }
                    24..31 => {
                        hash.set_expiry(&field, at).unwrap();
                        model.entry(field).and_modify(|it| it.1 = at);
                    }
                    31..36 => {
                        assert_eq!(hash.remove(&field).unwrap(), model.remove(&field).is_some())
                    }
                    36 => hash.shorten_head().unwrap(),
                    _ => _ = hash.purge(rng.usize(..30)).unwrap(),
                }
                expire(&mut model);
                assert_eq!(hash.len(), model.len());
            });
            if step % (1 + names / 8) == 0 {
                compare(&stored, &model, &mut rng);
            }
        }
        stored.now_ms = u64::MAX;
        stored.change(|hash| _ = hash.purge(usize::MAX).unwrap());
        model.retain(|_, it| it.1.is_none());
        compare(&stored, &model, &mut rng);
        assert_eq!(stored.open().tag(), Kind::Hash as u8);
    }
}

#[test]
fn a_scan_misses_no_field_that_gains_or_loses_its_time() {
    let (mut stored, mut found, mut cursor) = (Stored::default(), BTreeSet::new(), 0);
    for round in 0.. {
        // All fields, every second one, and none have a time in turn.
        let has_time = |at: usize| [true, at % 2 == 1, false][round % 3];
        stored.change(|hash| {
            (0..300).for_each(|at| {
                _ = hash.put_until(&word(at), b"", has_time(at).then_some(9)).unwrap()
            })
        });
        cursor =
            stored.open().scan((cursor, 20), |field, _| _ = found.insert(field.to_vec())).unwrap();
        if cursor == 0 {
            assert!(round > 5);
            break;
        }
    }
    assert_eq!(found.len(), 300);
}

#[test]
fn expired_fields_cost_no_reads() {
    let (mut stored, mut rng) = (Stored::default(), Rng::with_seed(1));
    stored.change(|hash| {
        (0..20_000_u32)
            .for_each(|at| _ = hash.put_until(&at.to_le_bytes(), b"value", Some(5)).unwrap());
        hash.put(b"stays", b"").and_then(|_| hash.put_until(b"later", b"", Some(6))).unwrap();
    });
    stored.now_ms = 5;
    stored.change(|hash| {
        let mut found = BTreeSet::new();
        hash.visit(true, |field, _| found.insert(field.to_vec())).unwrap();
        assert!(found.contains(&hash.random(|below| rng.usize(..below)).unwrap()));
        assert_eq!((hash.len(), found.len()), (2, 2));
        assert!(hash.put(&7_u32.to_le_bytes(), b"").unwrap());
    });
    assert!(stored.memory.reads.get() < 30 && stored.memory.parts.borrow().len() > 500);
}
