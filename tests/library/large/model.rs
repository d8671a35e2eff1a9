//! Compares a large table with a sorted map, under kills and power losses.
//!
//! A life has 2,500 operations, so `SLOTCASK_SEED=1 SLOTCASK_SEEDS=400` runs a million.

use super::{Pairs, rows};
use crate::common::{ROOT, Random, crash, tiny, with_seeds, world};
use crate::planted;
use slotcask::{
    Compression, LargeOptions, LargeRange, LargeTable, Result, Snapshot, Store, Transaction,
    WriteOptions,
};
use slotcask_io::Env;
use slotcask_io::sim::{SimClock, SimDisk, env_of};
use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

const OPERATIONS: usize = 2500;
/// The clock advances by ticks, and a value that expires outlives one of them.
const TICK: Duration = Duration::from_secs(100);
const TTL: Duration = Duration::from_secs(150);

type Span = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// The live rows, each with the number of ticks that end it.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model(BTreeMap<Vec<u8>, (Vec<u8>, Option<u8>)>);

impl Model {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(key).map(|(value, _)| value.clone())
    }

    fn range(&self, span: &Span) -> Pairs {
        let rows = self.0.iter().filter(|(key, _)| span.contains(*key));
        rows.map(|(key, (value, _))| (key.clone(), value.clone())).collect()
    }

    fn all(&self) -> Pairs {
        self.range(&(Unbounded, Unbounded))
    }

    fn set(&mut self, key: &[u8], value: Option<&[u8]>, ticks: Option<u8>) {
        match value {
            Some(value) => self.0.insert(key.to_vec(), (value.to_vec(), ticks)),
            None => self.0.remove(key),
        };
    }
}

struct Life {
    random: Random,
    keys: u64,
    shards: u32,
    /// Added to the front of each key.
    prefix: Vec<u8>,
    disk: SimDisk,
    clock: Arc<SimClock>,
    store: Store,
    table: LargeTable,
    model: Model,
    snapshots: Vec<(Snapshot, Model)>,
    /// A range that is read bit by bit, with the rows that it has yet to return, last first.
    range: Option<(LargeRange, Pairs)>,
    /// An open transaction, with the range that it has read and the rows that it found.
    transaction: Option<(Transaction, Span, Pairs)>,
}

fn open(disk: &SimDisk, clock: &Arc<SimClock>, shards: u32, seed: u64) -> Store {
    let env = Env { clock: clock.clone(), ..env_of(seed, disk) };
    // Without memory, indexes and filters come and go.
    let memory = [0, 2 << 10, 1 << 20][seed as usize % 3];
    tiny(shards).large_memory(memory).open_in(env, ROOT).unwrap()
}

impl Life {
    fn new(seed: u64) -> Self {
        let (mut random, (_, disk), clock) = (Random(seed), world(seed), Arc::new(SimClock::new()));
        let shards = if seed % 2 == 1 { 4 } else { 1 };
        let store = open(&disk, &clock, shards, seed);
        let packed = LargeOptions::new().compression(Compression::Lz4);
        let table = store.create_large("t", &packed).ok().filter(|_| seed.is_multiple_of(5));
        let table = table.unwrap_or_else(|| {
            _ = store.drop_table("t");
            store.create_large("t", &LargeOptions::new()).unwrap()
        });
        let prefix = vec![b'p'; [0, 0, 7, 20][random.below(4) as usize]];
        let (keys, model) = ([12, 90, 700][random.below(3) as usize], Model::default());
        Self {
            random,
            keys,
            shards,
            prefix,
            disk,
            clock,
            store,
            table,
            model,
            snapshots: Vec::new(),
            range: None,
            transaction: None,
        }
    }

    /// Keys that are prefixes of each other, and that end in zeros.
    fn key(&mut self) -> Vec<u8> {
        let (mut key, mut number) = (self.prefix.clone(), self.random.below(self.keys));
        while number > 0 {
            key.push([0, 1, b'a', 0xff][(number - 1) as usize % 4]);
            number = (number - 1) / 4;
        }
        key
    }

    fn value(&mut self) -> Vec<u8> {
        let len = [0, 8, 8, 8, 60, 60, 700][self.random.below(7) as usize];
        self.random.below(u64::MAX).to_le_bytes().into_iter().cycle().take(len).collect()
    }

    fn span(&mut self) -> Span {
        let mut bound = || match self.random.below(9) {
            0 => Unbounded,
            1..5 => Included(self.key()),
            _ => Excluded(self.key()),
        };
        (bound(), bound())
    }

    /// A range of a few keys.
    fn narrow_span(&mut self) -> Span {
        let start = self.key();
        (Included(start.clone()), Excluded([&start[..], b"a"].concat()))
    }

    fn restart(&mut self, disk: SimDisk) {
        (self.range, self.transaction) = (None, None);
        self.snapshots.clear();
        self.store = open(&disk, &self.clock, self.shards, self.random.below(1000));
        (self.table, self.disk) = (self.store.open_large("t").unwrap(), disk);
    }

    /// Makes a change in the table and in the model. After an error, the model has the change.
    fn write(&mut self) -> Result<()> {
        let (key, value, table) = (self.key(), self.value(), self.table.clone());
        let old = self.model.get(&key);
        match self.random.below(100) {
            0..50 => {
                self.model.set(&key, Some(&value), None);
                table.put(&key, &value)?;
            }
            50..60 => {
                self.model.set(&key, Some(&value), Some(2));
                table.put_with(&key, &value, &WriteOptions::new().ttl(TTL))?;
            }
            60..68 => {
                self.model.set(&key, None, None);
                table.erase(&key)?;
            }
            68..74 => {
                self.model.set(&key, None, None);
                assert_eq!(table.delete(&key)?, old.is_some());
            }
            74..78 => {
                let ticks = self.model.0.get(&key).and_then(|(_, ticks)| *ticks);
                self.model.set(&key, Some(&value), ticks);
                table.update_with(&key, &WriteOptions::new().keep_ttl(), |found| {
                    assert_eq!(found, old.as_deref());
                    Some(value.clone())
                })?;
            }
            78..82 => {
                let span = if self.random.below(8) == 0 { self.span() } else { self.narrow_span() };
                let count = self.model.range(&span).len() as u64;
                self.model.0.retain(|key, _| !span.contains(key));
                assert_eq!(table.delete_range(span)?, count);
            }
            82..85 => {
                let expected = self.model.0.pop_first().map(|(key, (value, _))| (key, value));
                assert_eq!(table.pop_first()?, expected);
            }
            85..88 => {
                let expected = self.model.0.pop_last().map(|(key, (value, _))| (key, value));
                assert_eq!(table.pop_last()?, expected);
            }
            88..96 => {
                let mut batch = self.store.batch();
                for _ in 0..self.random.below(8) {
                    let (key, value) = (self.key(), Some(self.value()).filter(|it| !it.is_empty()));
                    self.model.set(&key, value.as_deref(), None);
                    match value {
                        Some(value) => batch.put(&table, key, value)?,
                        None => batch.delete(&table, key)?,
                    };
                }
                batch.commit()?;
            }
            96 if self.random.below(8) == 0 => {
                self.model.0.clear();
                self.snapshots.clear();
                self.store.clear_table("t")?;
            }
            97 => self.store.checkpoint()?,
            98 if self.random.below(4) == 0 => drop(self.store.merge()?),
            _ => drop(self.store.poll()?),
        }
        Ok(())
    }

    /// Writes until the process is killed or loses its power. The last change is whole or missing
    /// on each shard.
    fn write_until_stopped(&mut self) {
        self.disk.stop_after(self.disk.io_count() + self.random.below(60));
        let before = loop {
            let before = self.model.clone();
            if self.write().is_err() {
                break before;
            }
        };
        let disk =
            if self.random.below(2) == 0 { crash(&self.disk) } else { self.disk.after_kill() };
        self.restart(disk);
        let found = rows(&self.table);
        for shard in 0..self.shards {
            let is_here = |key: &[u8]| self.store.shard_of(key) == shard;
            let part =
                |rows: Pairs| rows.into_iter().filter(|(key, _)| is_here(key)).collect::<Pairs>();
            if part(found.clone()) != part(self.model.all()) {
                assert_eq!(part(found.clone()), part(before.all()));
                self.model.0.retain(|key, _| !is_here(key));
                self.model.0.extend(before.0.clone().into_iter().filter(|(key, _)| is_here(key)));
            }
        }
        // A change that differs only in its expiry time may be missing too.
        for (key, (_, ticks)) in &mut self.model.0 {
            let earlier = before.0.get(key).map_or(*ticks, |(_, ticks)| *ticks);
            if earlier != *ticks {
                let left = self.table.expiry(key).unwrap().unwrap().deadline_ms();
                let left = left.map(|at| at - slotcask_io::Clock::wall_ms(&*self.clock));
                let found = left.map(|ms| ms.div_ceil(TICK.as_millis() as u64) as u8);
                assert!([earlier, *ticks].contains(&found));
                *ticks = found;
            }
        }
    }

    fn read(&mut self) {
        let (key, span) = (self.key(), self.span());
        assert_eq!(self.table.get(&key).unwrap(), self.model.get(&key), "{key:?}");
        match self.random.below(12) {
            0 => {
                let found: Pairs =
                    self.table.range(span.clone()).unwrap().map(Result::unwrap).collect();
                assert_eq!(found, self.model.range(&span), "{span:?}");
            }
            1 if self.range.as_ref().is_none_or(|(_, left)| left.is_empty()) => {
                let (range, mut left) =
                    (self.table.range(span.clone()).unwrap(), self.model.range(&span));
                let descending = self.random.below(2) == 0;
                if !descending {
                    left.reverse();
                }
                self.range = Some((if descending { range.descending() } else { range }, left));
            }
            2 if self.random.below(4) == 0 => {
                self.snapshots.insert(0, (self.store.snapshot().unwrap(), self.model.clone()));
                self.snapshots.truncate(3);
            }
            3 => {
                for (snapshot, model) in &self.snapshots {
                    let found = self.table.at(snapshot).range(span.clone()).unwrap().descending();
                    assert!(
                        found.map(Result::unwrap).eq(model.range(&span).into_iter().rev()),
                        "a snapshot's range {span:?}"
                    );
                }
            }
            4 if self.random.below(2) == 0 => self.transact(),
            _ => {}
        }
        for (snapshot, model) in &self.snapshots {
            assert_eq!(self.table.at(snapshot).get(&key).unwrap(), model.get(&key), "{key:?}");
        }
        if let Some((range, left)) = &mut self.range {
            (0..4).for_each(|_| assert_eq!(range.next().map(Result::unwrap), left.pop()));
        }
    }

    /// Commits the open transaction, which must fail if its read is outdated, and begins the next.
    fn transact(&mut self) {
        if let Some((transaction, span, found)) = self.transaction.take() {
            let (key, value) = (self.key(), self.value());
            transaction.put(&self.table, &key, &value).unwrap();
            if self.store.commit(transaction).unwrap() {
                assert_eq!(
                    self.model.range(&span),
                    found,
                    "a commit overlooked a change of {span:?}"
                );
                self.model.set(&key, Some(&value), None);
            }
        }
        let (transaction, key) = (self.store.begin(&WriteOptions::new()).unwrap(), self.key());
        let (span, found) = if self.random.below(2) == 0 {
            let found =
                transaction.get(&self.table, &key).unwrap().map(|value| (key.clone(), value));
            ((Included(key.clone()), Included(key)), found.into_iter().collect())
        } else {
            let end = [&key[..], b"a"].concat();
            let found =
                transaction.range(&self.table, key.clone()..end.clone(), usize::MAX).unwrap();
            ((Included(key), Excluded(end)), found)
        };
        assert_eq!(found, self.model.range(&span));
        self.transaction = Some((transaction, span, found));
    }

    fn step(&mut self) {
        match self.random.below(400) {
            0 => {
                self.store.close().unwrap();
                self.restart(self.disk.clone());
            }
            1..3 => self.write_until_stopped(),
            3..7 => {
                self.clock.advance(TICK);
                self.model.0.retain(|_, (_, ticks)| {
                    *ticks = ticks.map(|left| left - 1);
                    *ticks != Some(0)
                });
            }
            _ => self.write().unwrap(),
        }
        self.read();
    }
}

fn live(seed: u64) {
    let mut life = Life::new(seed);
    (0..OPERATIONS).for_each(|_| life.step());
    life.store.checkpoint().unwrap();
    life.store.merge().unwrap();
    assert_eq!(rows(&life.table), life.model.all());
    assert_eq!(
        life.table.estimated_len(),
        life.model.0.len() as u64,
        "one layer has only live rows"
    );
}

#[test]
fn a_large_table_agrees_with_a_sorted_map_across_kills() {
    with_seeds(10, live);
}

/// Random workloads rarely clear a range while nothing else changes a transaction's read.
#[test]
fn a_commit_fails_if_a_cleared_range_covers_its_read() {
    for (cleared, may_commit) in [("a".."c", false), ("c".."e", true)] {
        let store = tiny(1).open_in(world(1).0, ROOT).unwrap();
        let (table, key) = (store.large("t").unwrap(), b"b".to_vec());
        table.put(&key, "old").unwrap();
        let transaction = store.begin(&WriteOptions::new()).unwrap();
        let value = transaction.get(&table, &key).unwrap().unwrap();
        transaction.put(&table, &key, &value).unwrap();
        table.clear_range(cleared).unwrap();
        assert_eq!(store.commit(transaction).unwrap(), may_commit);
    }
}

planted::searches! {
    a_commit_fails_if_a_cleared_range_covers_its_read {
        "check_forgets_marks" => "left: true",
    }
    a_large_table_agrees_with_a_sorted_map_across_kills {
        "snapshot_forgets_replaced" => "a snapshot's range",
        "snapshot_stops_at_newer" => "at(snapshot).get(&key)",
        "check_trusts_spilled" => "a commit overlooked",
    }
}
