//! Tests reads of unordered cask tables from the log's memory. Random workloads with tiny memory limits put, delete,
//! merge and reopen; each read must return the last value, and memory must stay within its limit. Threads read while
//! others write and merge. Other tests count disk reads.
//!
//! `SLOTCASK_SEEDS` sets the number of workloads; `SLOTCASK_SEED` runs a single one.

use crate::common::{ROOT, Random, b, seed_count, tiny, with_seeds};
use crate::planted;
use slotcask::{CaskOptions, CaskTable, Compression, Durability, Options, Snapshot, Store};
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const LIVES: u64 = 30;
const STEPS: u64 = 2500;
const KEYS: u64 = 120;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

struct Life {
    disk: SimDisk,
    options: Options,
    budget: u64,
    store: Store,
    tables: Vec<CaskTable>,
    rows: Vec<Rows>,
    snapshot: Option<(Snapshot, Vec<Rows>)>,
    random: Random,
}

fn reads(disk: &SimDisk) -> u64 {
    disk.op_count(OpFilter::Kind(OpKind::Read))
}

impl Life {
    fn begin(seed: u64) -> Self {
        let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
        let budget = [0, 6 << 10, 64 << 10, 200 << 10, 1 << 20][seed as usize % 5];
        let options = tiny(1 + 3 * (seed % 4 / 3) as u32).durability(Durability::Buffered);
        let options = options.value_cache(budget);
        let store = options.clone().open_in(env_of(seed, &disk), ROOT).unwrap();
        let mut packed = CaskOptions::new();
        if cfg!(feature = "lz4") {
            packed = packed.compression(Compression::Lz4);
        }
        let plain = store.create_cask("0", &CaskOptions::new()).unwrap();
        let tables = vec![plain, store.create_cask("1", &packed).unwrap()];
        let rows = vec![Rows::new(); tables.len()];
        Self { disk, options, budget, store, tables, rows, snapshot: None, random: Random(seed) }
    }

    fn value(&mut self) -> Vec<u8> {
        let len = match self.random.below(40) {
            0 => 1000 + self.random.below(7000),
            1..8 => 300 + self.random.below(500),
            _ => self.random.below(120),
        };
        let byte = self.random.below(256) as u8;
        (0..len).map(|at| byte ^ (at / 50) as u8).collect()
    }

    fn tend(&mut self) {
        match self.random.below(6) {
            0 => self.store.checkpoint().unwrap(),
            1 => self.store.rotate().unwrap(),
            2 => drop(self.store.merge().unwrap()),
            3 => self.snapshot = Some((self.store.snapshot().unwrap(), self.rows.clone())),
            4 => self.snapshot = None,
            _ => self.store.sync().unwrap(),
        }
    }

    fn open_again(&mut self) {
        self.snapshot = None;
        self.tables.clear();
        self.store.close().unwrap();
        let env = env_of(self.random.0, &self.disk);
        self.store = self.options.clone().open_in(env, ROOT).unwrap();
        self.tables = ["0", "1"].map(|name| self.store.open_cask(name).unwrap()).into();
    }

    fn check(&self, number: usize, key: &[u8]) {
        let (table, expected) = (&self.tables[number], self.rows[number].get(key));
        assert_eq!(table.get(key).unwrap().as_ref(), expected, "{key:?}");
        let cached = table.get_cached_with(key, <[u8]>::to_vec).unwrap();
        assert!(cached.is_none_or(|cached| cached.as_ref() == expected), "{key:?}");
        if let Some((snapshot, rows)) = &self.snapshot {
            assert_eq!(table.at(snapshot).get(key).unwrap().as_ref(), rows[number].get(key));
        }
    }

    fn run(mut self) {
        for step in 0..STEPS {
            let number = self.random.below(2) as usize;
            // Some keys are read and written far more often than others.
            let keys = [KEYS, KEYS / 10][self.random.below(2) as usize];
            let key = b(self.random.below(keys)).to_vec();
            match self.random.below(100) {
                0..45 => {
                    let value = self.value();
                    self.tables[number].put(&key, &value).unwrap();
                    self.rows[number].insert(key, value);
                }
                45..50 => {
                    let was_there = self.tables[number].delete(&key).unwrap();
                    assert_eq!(self.rows[number].remove(&key).is_some(), was_there);
                }
                50..95 => self.check(number, &key),
                95..99 => self.tend(),
                _ if step % 8 == 0 => self.open_again(),
                _ => drop(self.store.poll().unwrap()),
            }
            let shards = self.store.stats().unwrap().shards;
            let cached: u64 = shards.iter().map(|shard| shard.cache_bytes).sum();
            assert!(cached <= self.budget, "{cached} bytes of {}", self.budget);
        }
        for (number, table) in self.tables.iter().enumerate() {
            (0..KEYS).for_each(|key| self.check(number, &b(key)));
            let found: Rows = table.iter().map(Result::unwrap).collect();
            assert!(found == self.rows[number], "{} rows", found.len());
        }
    }
}

#[test]
fn each_read_gives_the_last_value() {
    with_seeds(seed_count(LIVES), |seed| Life::begin(seed).run());
}

/// Records that were accepted stay readable when their flush fails.
#[test]
fn what_could_not_be_written_stays_readable() {
    let disk = SimDisk::new(SimOptions::default());
    let options = tiny(1).durability(Durability::Buffered).value_cache(0);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    (0..20).for_each(|key| table.put(b(key), [7; 100]).unwrap());
    disk.inject(Fault::once(OpFilter::Kind(OpKind::Write), 0, FaultError::Eio));
    store.sync().unwrap_err();
    let is_there = |key: u64| table.get(b(key)).unwrap() == Some(vec![7; 100]);
    assert!((0..20).all(is_there));
}

/// Records that were read stay cached when newer writes evict their part of the log from memory.
#[test]
fn what_is_read_outlives_its_part_of_the_log() {
    let disk = SimDisk::new(SimOptions::default());
    let options = tiny(1).durability(Durability::Buffered).value_cache(256 << 10);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    (0..100).for_each(|key| table.put(b(key), [1; 100]).unwrap());
    store.sync().unwrap();
    (0..50).for_each(|key| assert!(table.contains(b(key)).unwrap()));
    for key in 1000..6000 {
        table.put(b(key), [2; 100]).unwrap();
        store.poll().unwrap();
    }
    let before = reads(&disk);
    (0..50).for_each(|key| assert_eq!(table.get(b(key)).unwrap(), Some(vec![1; 100])));
    assert_eq!(reads(&disk), before);
}

/// A merge reads records from memory, as a get does, and keeps its copies in memory.
#[test]
fn a_merge_of_what_is_in_memory_reads_no_data_from_disk() {
    let disk = SimDisk::new(SimOptions::default());
    let options = tiny(1).durability(Durability::Buffered).value_cache(4 << 20);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    for round in 0..4 {
        (0..300).for_each(|key| table.put(b(key * (round + 1) % 300), [round as u8; 100]).unwrap());
        store.sync().unwrap();
    }
    let expected: Vec<_> = (0..300).map(|key| table.get(b(key)).unwrap()).collect();
    store.rotate().unwrap();
    store.checkpoint().unwrap();
    store.merge().unwrap();
    let shard = store.stats().unwrap().shards.remove(0);
    assert!(shard.merge_bytes_written > 0);
    let before = reads(&disk);
    let found: Vec<_> = (0..300).map(|key| table.get(b(key)).unwrap()).collect();
    assert!(found == expected);
    assert_eq!(reads(&disk), before);
}

/// Readers never see a value older than the last put that completed before the read.
#[test]
fn readers_beside_a_writer_see_no_old_value() {
    const WRITES: u64 = 40_000;
    let disk = SimDisk::new(SimOptions::default());
    let options = tiny(1).durability(Durability::Buffered).value_cache(150 << 10);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    let last: Vec<AtomicU64> = (0..KEYS).map(|_| AtomicU64::new(0)).collect();
    let value = |number: u64| b(number).repeat(1 + number as usize % 40);
    (0..KEYS).for_each(|key| table.put(b(key), value(0)).unwrap());
    let is_done = AtomicBool::new(false);
    let running = || !is_done.load(Ordering::Acquire);
    std::thread::scope(|scope| {
        for seed in 0..2 {
            let (table, last, running) = (table.clone(), &last, &running);
            scope.spawn(move || {
                let mut random = Random(seed);
                while running() {
                    let key = random.below(KEYS);
                    let least = last[key as usize].load(Ordering::Acquire);
                    let found = table.get(b(key)).unwrap().expect("it is there");
                    let number = u64::from_le_bytes(*found.first_chunk().unwrap());
                    assert!(found == value(number) && number >= least, "{number} after {least}");
                }
            });
        }
        scope.spawn(|| {
            while running() {
                store.rotate().and_then(|()| store.checkpoint()).unwrap();
                store.merge().unwrap();
            }
        });
        let mut random = Random(7);
        let wrote = (1..=WRITES).try_for_each(|number| {
            let key = random.below(KEYS);
            table.put(b(key), value(number))?;
            last[key as usize].store(number, Ordering::Release);
            if number % 64 == 0 { store.poll().map(drop) } else { Ok(()) }
        });
        is_done.store(true, Ordering::Release);
        wrote.unwrap();
    });
}

planted::searches! {
    each_read_gives_the_last_value {
        "image_of_another_file" => "written for another place" | "checksum of the flush header",
        "image_mixes_flushes" => "expected magic",
        "image_without_padding" => "checksum of the flush",
    }
    what_could_not_be_written_stays_readable {
        "image_of_failed_flush_goes" => "corrupt at",
    }
    what_is_read_outlives_its_part_of_the_log {
        "image_leaves_nothing" => "reads(&disk), before",
    }
}
