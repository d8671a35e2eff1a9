//! Snapshots show one moment of all tables, whatever happens to the store meanwhile. Random workloads put, delete,
//! remove ranges, let values expire, take checkpoints and merge, while snapshots and iterators are opened and closed.
//! Each read is compared with a copy that the test made when the snapshot began. Every third workload clears tables, and
//! has so little memory for snapshots that many end: a read must then fail or still be right.
//!
//! `SLOTCASK_SEEDS` sets the number of workloads; `SLOTCASK_SEED` runs a single one.

use crate::common::{ROOT, Random, seed_count, tiny, with_seeds};
use crate::planted;
use slotcask::{
    CaskOptions, CaskTable, Durability, Error, Map, MapTable, Result, Snapshot, Store, Table,
    TableOptions, WriteOptions,
};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Clock, Env, SimDisk, SimOptions};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

const LIVES: u64 = 60;
const STEPS: u64 = 800;
/// More keys than an iterator reads at once.
const KEYS: u64 = 150;
const VALUE_LEN: usize = 120;

type Pair = (Vec<u8>, Vec<u8>);
type Contents = BTreeMap<Vec<u8>, Vec<u8>>;
/// Values with the time at which they expire.
type Rows = BTreeMap<Vec<u8>, (Vec<u8>, Option<Duration>)>;
type Pairs = Box<dyn Iterator<Item = Result<Pair>>>;

#[derive(Clone)]
enum Any {
    Fixed(Table),
    Cask(CaskTable),
}

macro_rules! on_any {
    ($any:expr, $table:ident => $call:expr) => {
        match $any {
            Any::Fixed($table) => $call,
            Any::Cask($table) => $call,
        }
    };
}

/// A snapshot, and the expected contents of each table.
struct Taken {
    snapshot: Snapshot,
    tables: Vec<(Contents, u64)>,
}

/// An iteration in progress.
struct Reading {
    what: String,
    pairs: Pairs,
    in_order: bool,
    seen: Vec<Pair>,
    expected: Vec<Pair>,
}

struct Life {
    store: Store,
    clock: Arc<SimClock>,
    tables: Vec<Any>,
    rows: Vec<Rows>,
    taken: Vec<Taken>,
    readings: Vec<Reading>,
    random: Random,
    /// The store may end snapshots.
    is_tight: bool,
}

fn key_of(number: u64) -> Vec<u8> {
    format!("{:03}{:05}", number % 3, number).into_bytes()
}

impl Life {
    fn begin(seed: u64) -> Self {
        let clock = Arc::new(SimClock::new());
        let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
        let env = Env { clock: clock.clone(), ..env_of(seed, &disk) };
        let shards = 1 + 3 * (seed % 4 / 3) as u32;
        let options = tiny(shards).durability(Durability::Buffered).value_cache((seed % 2) << 16);
        let is_tight = seed.is_multiple_of(3);
        let options = if is_tight { options.snapshot_size(4 << 10) } else { options };
        let store = options.open_in(env, ROOT).unwrap();
        let fixed = |name, ordered| {
            let options = TableOptions::fixed(8, VALUE_LEN).deadlines(true).ordered(ordered);
            Any::Fixed(store.create_table(name, options).unwrap())
        };
        let cask = |name, ordered| {
            Any::Cask(store.create_cask(name, &CaskOptions::new().ordered(ordered)).unwrap())
        };
        let tables = vec![fixed("a", false), fixed("b", true), cask("c", false), cask("d", true)];
        let rows = vec![Rows::new(); tables.len()];
        let (taken, readings) = (Vec::new(), Vec::new());
        Self { store, clock, tables, rows, taken, readings, random: Random(seed), is_tight }
    }

    fn live(&self, table: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let now = self.clock.monotonic();
        let rows = self.rows[table].iter();
        let rows = rows.filter(|(_, (_, due))| due.is_none_or(|due| due > now));
        rows.map(|(key, (value, _))| (key.clone(), value.clone())).collect()
    }

    fn write(&mut self) {
        let at = self.random.below(self.tables.len() as u64) as usize;
        let table = self.tables[at].clone();
        let key = key_of(self.random.below(KEYS));
        let value = vec![self.random.below(256) as u8; VALUE_LEN];
        match self.random.below(20) {
            0..10 => {
                on_any!(&table, table => table.put(&key, &value)).unwrap();
                self.rows[at].insert(key, (value, None));
            }
            10..12 => {
                let ttl = Duration::from_secs(1 + self.random.below(20));
                let options = WriteOptions::new().ttl(ttl);
                on_any!(&table, table => table.put_with(&key, &value, &options)).unwrap();
                self.rows[at].insert(key, (value, Some(self.clock.monotonic() + ttl)));
            }
            12..17 => {
                on_any!(&table, table => table.delete(&key)).unwrap();
                self.rows[at].remove(&key);
            }
            17 if at % 2 == 1 => {
                let end = key_of(self.random.below(KEYS));
                if key < end {
                    let range = key.clone()..end.clone();
                    on_any!(&table, table => table.delete_range(range)).unwrap();
                    self.rows[at].retain(|each, _| *each < key || *each >= end);
                }
            }
            _ if self.store.shard_count() == 1 => {
                // All tables change together.
                let mut batch = self.store.batch();
                for (table, rows) in self.tables.iter().zip(&mut self.rows) {
                    on_any!(table, table => batch.put(table, &key, &value)).unwrap();
                    rows.insert(key.clone(), (value.clone(), None));
                }
                batch.commit().unwrap();
            }
            _ => {}
        }
    }

    /// Writes a run of neighbouring keys to an ordered table, or clears a table.
    fn write_many(&mut self) {
        let at = self.random.below(self.tables.len() as u64) as usize;
        if self.is_tight && self.random.below(4) == 0 {
            self.store.clear_table(on_any!(&self.tables[at], table => table.name())).unwrap();
            return self.rows[at].clear();
        }
        let (at, first) = (at | 1, self.random.below(2 * KEYS));
        for number in 0..30 {
            let (key, value) = (key_of(first + 3 * number), vec![first as u8; VALUE_LEN]);
            on_any!(&self.tables[at], table => table.put(&key, &value)).unwrap();
            self.rows[at].insert(key, (value, None));
        }
    }

    fn tend(&mut self) {
        match self.random.below(6) {
            0 => self.store.checkpoint().unwrap(),
            1 => self.store.rotate().unwrap(),
            2 => drop(self.store.merge().unwrap()),
            3 => self.clock.advance(Duration::from_secs(self.random.below(10))),
            _ => drop(self.store.poll().unwrap()),
        }
    }

    fn take(&mut self) {
        let tables = 0..self.tables.len();
        let tables =
            tables.map(|at| (self.live(at), on_any!(&self.tables[at], table => table.len())));
        let tables = tables.collect();
        self.taken.push(Taken { snapshot: self.store.snapshot().unwrap(), tables });
    }

    /// Compares one key and the number of keys of a table.
    fn look(&mut self) {
        let Some(taken) = pick(&mut self.random, &self.taken) else { return };
        let at = self.random.below(self.tables.len() as u64) as usize;
        let key = key_of(self.random.below(KEYS));
        let (rows, len) = &taken.tables[at];
        on_any!(&self.tables[at], table => {
            let view = table.at(&taken.snapshot);
            if self.is_tight && matches!(view.len(), Err(Error::SnapshotOver { .. })) {
                return;
            }
            assert_eq!(view.get(&key).unwrap().as_ref(), rows.get(&key), "table {at}");
            assert_eq!(view.len().unwrap(), *len, "keys of table {at}");
        });
    }

    /// Begins an iteration over a snapshot or over the current table.
    fn begin_reading(&mut self) {
        let at = self.random.below(self.tables.len() as u64) as usize;
        let table = &self.tables[at];
        let is_open =
            |taken: &&Taken| on_any!(table, table => table.at(&taken.snapshot).len().is_ok());
        let taken =
            pick(&mut self.random, &self.taken).filter(|taken| !self.is_tight || is_open(taken));
        let (what, pairs, in_order, expected): (_, Pairs, _, _) = match taken {
            Some(taken) if at % 2 == 1 && self.random.below(3) > 0 => {
                let (from, to) = (key_of(self.random.below(KEYS)), key_of(self.random.below(KEYS)));
                let bounds = match self.random.below(3) {
                    0 => (Bound::Unbounded, Bound::Unbounded),
                    1 => (Bound::Excluded(from.min(to.clone())), Bound::Included(to)),
                    _ => (Bound::Included(b"001".to_vec()), Bound::Excluded(b"002".to_vec())),
                };
                let rows = taken.tables[at].0.range(bounds.clone());
                let mut expected: Vec<Pair> =
                    rows.map(|(key, value)| (key.clone(), value.clone())).collect();
                let descends = self.random.below(2) == 0;
                if descends {
                    expected.reverse();
                }
                let pairs: Pairs = on_any!(table, table => {
                    let range = table.at(&taken.snapshot).range(bounds).unwrap();
                    Box::new(if descends { range.descending() } else { range })
                });
                (format!("range of table {at}, descending: {descends}"), pairs, true, expected)
            }
            Some(taken) if self.random.below(2) == 0 => {
                let pairs: Pairs =
                    on_any!(table, table => Box::new(table.at(&taken.snapshot).iter()));
                let expected = taken.tables[at].0.clone().into_iter().collect();
                (format!("iteration of table {at} at a snapshot"), pairs, false, expected)
            }
            _ if at % 2 == 1 && self.random.below(3) > 0 => {
                let map = Map::<Vec<u8>, Vec<u8>>::new(match table.clone() {
                    Any::Fixed(table) => MapTable::Fixed(table),
                    Any::Cask(table) => MapTable::Cask(table),
                });
                let (mut pairs, mut expected) = (map.iter(), Vec::from_iter(self.live(at)));
                if self.random.below(2) == 0 {
                    pairs = pairs.descending();
                    expected.reverse();
                }
                // The loop begins with its first pair.
                let first = pairs.next();
                let pairs: Pairs = Box::new(first.into_iter().chain(pairs));
                (format!("loop over table {at} as a map"), pairs, true, expected)
            }
            _ => {
                let pairs: Pairs = on_any!(table, table => Box::new(table.iter()));
                (
                    format!("iteration of table {at}"),
                    pairs,
                    false,
                    self.live(at).into_iter().collect(),
                )
            }
        };
        self.readings.push(Reading { what, pairs, in_order, seen: Vec::new(), expected });
    }

    fn go_on(&mut self, at: usize, steps: u64) {
        let reading = &mut self.readings[at];
        for _ in 0..steps {
            let Some(pair) = reading.pairs.next() else {
                let mut reading = self.readings.swap_remove(at);
                if !reading.in_order {
                    reading.seen.sort();
                }
                assert!(
                    reading.seen == reading.expected,
                    "{}: {:?} instead of {:?}",
                    reading.what,
                    keys(&reading.seen),
                    keys(&reading.expected)
                );
                return;
            };
            if self.is_tight && matches!(pair, Err(Error::SnapshotOver { .. })) {
                let Reading { what, seen, expected, .. } = self.readings.swap_remove(at);
                assert!(
                    seen.iter().all(|pair| expected.contains(pair)),
                    "{what}: {:?}",
                    keys(&seen)
                );
                return;
            }
            reading.seen.push(pair.unwrap());
        }
    }

    fn run(mut self) {
        for _ in 0..2 * KEYS {
            self.write();
        }
        for _ in 0..STEPS {
            match self.random.below(100) {
                0..53 => self.write(),
                53..55 => self.write_many(),
                55..65 => self.tend(),
                65..70 => self.take(),
                70..75 if !self.taken.is_empty() => {
                    let at = self.random.below(self.taken.len() as u64) as usize;
                    self.taken.swap_remove(at);
                }
                75..85 => self.look(),
                85..90 => self.begin_reading(),
                _ if !self.readings.is_empty() => {
                    let at = self.random.below(self.readings.len() as u64) as usize;
                    let steps = 1 + self.random.below(60);
                    self.go_on(at, steps);
                }
                _ => {}
            }
        }
        while !self.readings.is_empty() {
            self.go_on(0, u64::MAX);
        }
    }
}

fn keys(pairs: &[Pair]) -> Vec<(String, u8)> {
    pairs.iter().map(|(key, value)| (String::from_utf8_lossy(key).into_owned(), value[0])).collect()
}

fn pick<'a, T>(random: &mut Random, from: &'a [T]) -> Option<&'a T> {
    let at = random.below(from.len().max(1) as u64) as usize;
    from.get(at)
}

#[test]
fn snapshots_show_one_moment() {
    with_seeds(seed_count(LIVES), |seed| Life::begin(seed).run());
}

planted::searches! {
    snapshots_show_one_moment {
        "snapshot_forgets_past" => "] instead of [",
        "snapshot_forgets_removed" => "] instead of [",
        "snapshot_slots_turn_live" => "] instead of [",
        "snapshot_records_turn_live" => "] instead of [",
        "snapshot_keys_turn_live" => "] instead of [",
        "snapshot_gap_too_wide" => "] instead of [",
        "snapshot_notes_once" => "] instead of [",
        "snapshot_file_reused" => "corrupt at",
        "snapshot_splits_batch" => "] instead of [",
    }
}
