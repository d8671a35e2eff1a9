//! A model that applies the changes of a store's shards, from the beginning or from random positions, must equal the
//! store. This holds across batches, range deletes, checkpoints, merges, catalogue changes, restarts, kills and power
//! loss.
//!
//! `SLOTCASK_MODEL_RECORDS` sets the minimum number of records to read, and `SLOTCASK_SEED` the first seed.

use crate::common::{ROOT, Random, world};
use slotcask::changes::{Action, Change, Next};
use slotcask::{CaskOptions, Durability, Options, Store, TableOptions};
use slotcask_format::schema::DdlAction;
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, env_of};
use std::collections::BTreeMap;

const RECORDS: u64 = 60_000;
const SEGMENT: u64 = 64 << 10;
const KEYS: u64 = 500;
const SNAPSHOTS: usize = 6;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// Creates a key that sorts by its number.
fn key_of(number: u64) -> [u8; 8] {
    std::array::from_fn(|at| b'0' + (number / 10_u64.pow(7 - at as u32) % 10) as u8)
}

/// Content of a shard after all changes before sequence `next`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Copy {
    next: u64,
    tables: BTreeMap<u32, (String, Pairs)>,
}

impl Copy {
    fn pairs(&mut self, table: u32) -> &mut Pairs {
        &mut self.tables.get_mut(&table).expect("a change of a table that was not created").1
    }

    fn apply(&mut self, change: Change) {
        match change.action {
            Action::Put { key, value, .. } => {
                self.pairs(change.table).insert(key, value);
            }
            Action::Delete { key, .. } => {
                self.pairs(change.table).remove(&key);
            }
            Action::DeleteRange { start, end } => {
                let is_in =
                    |key: &Vec<u8>| *key >= start && end.as_ref().is_none_or(|end| key < end);
                self.pairs(change.table).retain(|key, _| !is_in(key));
            }
            Action::Expired { .. } => unreachable!("no value has a time to live"),
            Action::Catalogue(ddl) => match ddl.action {
                DdlAction::Create(schema) => {
                    self.tables.insert(ddl.table, (schema.name, Pairs::new()));
                }
                DdlAction::Drop => drop(self.tables.remove(&ddl.table)),
                DdlAction::Rename(_) => unreachable!("this model renames no table"),
                DdlAction::Clear => self.pairs(ddl.table).clear(),
            },
            Action::Other => {}
        }
        self.next = change.sequence + 1;
    }

    fn by_name(&self) -> BTreeMap<&str, &Pairs> {
        self.tables.values().map(|(name, pairs)| (name.as_str(), pairs)).collect()
    }
}

struct Life {
    disk: SimDisk,
    store: Option<Store>,
    options: Options,
    copies: Vec<Copy>,
    /// Earlier states of copies, with the numbers of their shards.
    snapshots: Vec<(usize, Copy)>,
    random: Random,
    read: u64,
    gone: u64,
    replayed: u64,
}

impl Life {
    fn begin(seed: u64, shards: u32) -> Self {
        let (env, disk) = world(seed);
        let log = u64::from(shards) * 6 * SEGMENT;
        let options = Options::new()
            .shards(shards)
            .segment_size(SEGMENT)
            .log_size(log)
            .history_size(seed % 3 * 2 * log)
            .durability(Durability::Buffered)
            .background(false)
            .huge_pages(false);
        let store = options.clone().open_in(env, ROOT).unwrap();
        store.create_table("fixed", TableOptions::fixed(8, 40)).unwrap();
        store.create_table("ordered", TableOptions::fixed(8, 16).ordered(true)).unwrap();
        store.create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
        Self {
            disk,
            store: Some(store),
            options,
            copies: (0..shards).map(|_| Copy { next: 1, ..Copy::default() }).collect(),
            snapshots: Vec::new(),
            random: Random(seed),
            read: 0,
            gone: 0,
            replayed: 0,
        }
    }

    fn store(&self) -> &Store {
        self.store.as_ref().unwrap()
    }

    fn write(&mut self) {
        let store = self.store.clone().unwrap();
        let (fixed, ordered) =
            (store.open_table("fixed").unwrap(), store.open_table("ordered").unwrap());
        let cask = store.open_cask("cask").unwrap();
        for _ in 0..self.random.below(300) {
            let number = self.random.below(KEYS);
            let key = key_of(number);
            let word = self.random.below(u64::MAX).to_le_bytes();
            match self.random.below(16) {
                0..5 => fixed.put(key, word.repeat(5)).unwrap(),
                5..8 => ordered.put(key, word.repeat(2)).unwrap(),
                8..12 => {
                    let len = self.random.below(60) as usize;
                    cask.put(key, word.repeat(len)).unwrap();
                }
                12 => drop(fixed.delete(key).unwrap()),
                13 => drop(cask.delete(key).unwrap()),
                14 if store.shard_count() == 1 => {
                    let mut batch = store.batch();
                    batch.put(&fixed, key, word.repeat(5)).unwrap();
                    batch.put(&cask, key, word).unwrap();
                    batch.delete(&ordered, key).unwrap();
                    batch.commit().unwrap();
                }
                _ if self.random.below(8) == 0 => {
                    let end = key_of(number + self.random.below(40));
                    ordered.delete_range(key..end).unwrap();
                    cask.delete_range(key..end).unwrap();
                }
                _ => {}
            }
        }
    }

    fn reopen(&mut self, disk: SimDisk) {
        let left = self.store.take();
        self.disk.without_power(|| drop(left));
        self.disk = disk;
        let store = self.options.clone().open_in(env_of(5, &self.disk), ROOT).unwrap();
        self.store = Some(store);
    }

    fn step(&mut self) {
        match self.random.below(24) {
            0..12 => self.write(),
            12..14 => self.store().checkpoint().unwrap(),
            14 => self.store().rotate().unwrap(),
            15 => drop(self.store().merge().unwrap()),
            16 => drop(self.store().poll().unwrap()),
            17 if self.random.below(6) == 0 => {
                self.store().clear_table("fixed").unwrap();
                self.store().drop_table("cask").unwrap();
                self.store().create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
            }
            18 => {
                self.store().close().unwrap();
                self.reopen(self.disk.after_kill());
            }
            19 => self.reopen(self.disk.after_kill()),
            20 => {
                let word = self.random.below(u64::MAX);
                self.reopen(self.disk.crash(&mut CrashPlan::random(word)));
            }
            _ => self.compare(),
        }
        for shard in 0..self.copies.len() {
            if self.random.below(2) == 0 {
                self.follow(shard);
            }
        }
    }

    /// Applies changes until a copy is up to date. Returns false if the log no longer has them.
    fn read_on(&mut self, shard: usize, copy: &mut Copy) -> bool {
        let mut changes = self.store().changes(shard as u32, copy.next).unwrap();
        loop {
            match changes.read().unwrap() {
                Next::Run(run) => {
                    assert_eq!(run[0].sequence, copy.next, "a gap, or a batch that was split");
                    assert!(run.iter().all(|change| change.epoch == run[0].epoch));
                    for change in run {
                        assert_eq!(change.sequence, copy.next);
                        copy.apply(change);
                        self.read += 1;
                    }
                }
                Next::CaughtUp => return true,
                Next::Gone { oldest } => {
                    assert!(oldest > copy.next);
                    self.gone += 1;
                    return false;
                }
            }
        }
    }

    fn follow(&mut self, shard: usize) {
        let mut copy = std::mem::take(&mut self.copies[shard]);
        if self.snapshots.len() < SNAPSHOTS || self.random.below(8) == 0 {
            let at = self.random.below(SNAPSHOTS as u64) as usize;
            if at < self.snapshots.len() {
                self.snapshots.swap_remove(at);
            }
            self.snapshots.push((shard, copy.clone()));
        }
        if !self.read_on(shard, &mut copy) {
            copy = self.image(shard);
        }
        self.copies[shard] = copy;
    }

    /// Reads the current content of a shard from the store.
    fn image(&self, shard: usize) -> Copy {
        self.store().sync().unwrap();
        let next = self.store().stats().unwrap().shards[shard].durable_sequence + 1;
        let infos = self.store().tables().unwrap();
        let numbers: BTreeMap<&str, u32> =
            infos.iter().map(|info| (info.name.as_str(), info.id)).collect();
        let contents = self.contents(shard).into_iter();
        let tables =
            contents.map(|(name, pairs)| (numbers[name.as_str()], (name, pairs))).collect();
        Copy { next, tables }
    }

    fn contents(&self, shard: usize) -> BTreeMap<String, Pairs> {
        let store = self.store();
        let of_shard = |pairs: Vec<(Vec<u8>, Vec<u8>)>| -> Pairs {
            let is_there = |(key, _): &(Vec<u8>, Vec<u8>)| store.shard_of(key) == shard as u32;
            pairs.into_iter().filter(is_there).collect()
        };
        let all = |name: &str| match name {
            "cask" => store.open_cask(name).unwrap().iter().map(Result::unwrap).collect(),
            name => store.open_table(name).unwrap().iter().map(Result::unwrap).collect(),
        };
        let names = ["cask", "fixed", "ordered"];
        names.into_iter().map(|name| (name.to_owned(), of_shard(all(name)))).collect()
    }

    fn compare(&mut self) {
        self.store().sync().unwrap();
        for shard in 0..self.copies.len() {
            self.follow(shard);
            let expected = self.contents(shard);
            let expected: BTreeMap<&str, &Pairs> =
                expected.iter().map(|(name, pairs)| (name.as_str(), pairs)).collect();
            assert!(self.copies[shard].by_name() == expected, "shard {shard} is another one");
        }
        // A copy that continues from an earlier state reaches the same content.
        if !self.snapshots.is_empty() {
            let at = self.random.below(self.snapshots.len() as u64) as usize;
            let (shard, mut copy) = self.snapshots[at].clone();
            if self.read_on(shard, &mut copy) {
                assert!(copy == self.copies[shard], "shard {shard}, read again, is another one");
                self.replayed += 1;
            } else {
                self.snapshots.swap_remove(at);
            }
        }
    }
}

#[test]
fn what_readers_are_given_is_what_the_store_holds() {
    let asked = std::env::var("SLOTCASK_MODEL_RECORDS").ok();
    let records = asked.map_or(RECORDS, |records| records.parse().unwrap());
    let (mut read, mut gone, mut replayed) = (0, 0, 0);
    let first = std::env::var("SLOTCASK_SEED").map_or(0, |seed| seed.parse::<u64>().unwrap());
    for seed in first.. {
        let mut life = Life::begin(seed, 1 + (seed % 2) as u32 * 2);
        for _ in 0..300 {
            life.step();
        }
        life.compare();
        read += life.read;
        gone += life.gone;
        replayed += life.replayed;
        if read >= records && seed >= first + 2 {
            break;
        }
    }
    println!("{read} records read, {gone} times gone, {replayed} copies made again");
    assert!(gone > 0 && replayed > 0, "{gone} times gone, {replayed} copies made again");
}
