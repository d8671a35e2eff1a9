//! An in-memory store behind the `Source` interface, which records its full history for comparison.

#![allow(dead_code)]

use parking_lot::Mutex;
use slotcask_cask::KeyHash;
use slotcask_format::StoreId;
use slotcask_format::range_delete::{KeyMark, RangeDelete, Removed};
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, Record, RecordKind, SLOT_NONE, record_seed,
};
use slotcask_format::schema::{Ddl, DdlAction};
pub use slotcask_testing::random::Random;
use slotcask_watch::{
    EpochMark, Hub, Ident, Place, Previous, ReadError, Routing, Run, Source, Standing,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub const STORE: StoreId = StoreId([9; 16]);
pub const HASH_SEED: u64 = 77;
/// Number of newest records per shard whose previous values are available.
pub const REPLACED_KEPT: u64 = 24;

/// Effect of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    Expire(Vec<u8>),
    /// The log names hashes only.
    ExpireUnnamed(Vec<Vec<u8>>),
    DeleteRange(Vec<u8>, Vec<u8>),
    Clear,
    Drop,
}

/// A log record and the value it replaced.
#[derive(Debug, Clone)]
pub struct Entry {
    pub table: u32,
    pub done: Done,
    pub epoch: u32,
    /// First and last sequence of its batch.
    pub batch: (u64, u64),
    pub before: Option<Vec<u8>>,
    bytes: Vec<u8>,
}

#[derive(Debug, Default)]
pub struct Log {
    /// Entry 0 has sequence 1.
    pub entries: Vec<Entry>,
    pub durable: u64,
    pub oldest: u64,
    values: BTreeMap<(u32, Vec<u8>), Vec<u8>>,
}

#[derive(Debug)]
pub struct World {
    pub logs: Vec<Log>,
    /// For each epoch, the last sequence of each shard before it began.
    pub cuts: Vec<Vec<u64>>,
    pub follows: bool,
    pub now: Duration,
    pub watched: BTreeMap<u32, (usize, usize)>,
    pub routing: Routing,
}

#[derive(Debug, Clone)]
pub struct Store(pub Arc<Mutex<World>>);

impl Store {
    pub fn new(shards: u8) -> Self {
        let routing = Routing { shard_count: shards, prefix_bits: 0 };
        let log = || Log { oldest: 1, ..Log::default() };
        Self(Arc::new(Mutex::new(World {
            logs: (0..shards).map(|_| log()).collect(),
            cuts: vec![vec![0; usize::from(shards)]],
            follows: false,
            now: Duration::ZERO,
            watched: BTreeMap::new(),
            routing,
        })))
    }

    pub fn hub(&self, watchers_max: usize) -> Hub<Self> {
        Hub::new(self.clone(), watchers_max, || {})
    }

    pub fn shard_of(&self, key: &[u8]) -> u8 {
        self.0.lock().routing.shard_of(key)
    }

    pub fn put(&self, table: u32, key: &str, value: &str) -> u64 {
        let shard = self.shard_of(key.as_bytes());
        self.append(shard, &[(table, Done::Put(key.into(), value.into()))])
    }

    pub fn flush(&self) {
        for log in &mut self.0.lock().logs {
            log.durable = log.entries.len() as u64;
        }
    }

    /// Appends a batch to a shard, and returns its last sequence.
    pub fn append(&self, shard: u8, batch: &[(u32, Done)]) -> u64 {
        let mut world = self.0.lock();
        let epoch = world.cuts.len() as u32;
        let log = &mut world.logs[usize::from(shard)];
        let first = log.entries.len() as u64 + 1;
        let last = first + batch.len() as u64 - 1;
        for (at, (table, done)) in batch.iter().enumerate() {
            let flags = match batch.len() {
                1 => 0,
                len => {
                    let ends = if at == 0 { FLAG_BATCH_FIRST } else { 0 };
                    FLAG_BATCH | ends | if at + 1 == len { FLAG_BATCH_LAST } else { 0 }
                }
            };
            let before = log.apply(*table, done);
            let bytes = encode(shard, first + at as u64, epoch, *table, flags, done);
            let (done, batch) = (done.clone(), (first, last));
            log.entries.push(Entry { table: *table, done, epoch, batch, before, bytes });
        }
        last
    }

    /// Simulates a promotion: drops all records that are not durable and `lost` durable records of each shard, then
    /// begins a new epoch.
    pub fn restart(&self, lost: u64) {
        let mut world = self.0.lock();
        for log in &mut world.logs {
            let mut end = log.durable.saturating_sub(lost).max(log.oldest - 1) as usize;
            // Keep or drop each batch as a whole.
            while end > 0 && log.entries[end - 1].batch.1 as usize > end {
                end -= 1;
            }
            log.entries.truncate(end);
            log.durable = end as u64;
            log.values.clear();
            for entry in log.entries.clone() {
                log.apply(entry.table, &entry.done);
            }
        }
        let cuts = world.logs.iter().map(|log| log.durable).collect();
        world.cuts.push(cuts);
    }
}

impl Log {
    fn apply(&mut self, table: u32, done: &Done) -> Option<Vec<u8>> {
        match done {
            Done::Put(key, value) => self.values.insert((table, key.clone()), value.clone()),
            Done::Delete(key) | Done::Expire(key) => self.values.remove(&(table, key.clone())),
            Done::ExpireUnnamed(keys) => {
                // In these tests, an expiry names only one key.
                keys.iter().find_map(|key| self.values.remove(&(table, key.clone())))
            }
            Done::DeleteRange(start, end) => {
                self.values.retain(|(of, key), _| *of != table || key < start || key >= end);
                None
            }
            Done::Clear | Done::Drop => {
                self.values.retain(|(of, _), _| *of != table);
                None
            }
        }
    }
}

fn encode(shard: u8, sequence: u64, epoch: u32, table: u32, flags: u8, done: &Done) -> Vec<u8> {
    let (mut key, mut value): (&[u8], Vec<u8>) = (&[], Vec::new());
    let ddl = |action| Ddl { number: sequence, table, action }.encode();
    let kind = match done {
        Done::Put(own, stored) => {
            (key, value) = (own, stored.clone());
            RecordKind::Put
        }
        Done::Delete(own) | Done::Expire(own) => {
            key = own;
            let is_expiry = matches!(done, Done::Expire(_));
            if is_expiry { RecordKind::Expire } else { RecordKind::Delete }
        }
        Done::ExpireUnnamed(keys) => {
            let mut marks: Vec<KeyMark> =
                keys.iter().map(|key| KeyHash::of(HASH_SEED, key).mark()).collect();
            marks.sort_by_key(KeyMark::rank);
            value = RangeDelete::expiry(&marks).encode();
            RecordKind::RangeDelete
        }
        Done::DeleteRange(start, end) => {
            key = start;
            let removed = Removed::Keys(&[KeyHash::of(HASH_SEED, start).mark()][..]);
            value = RangeDelete { end: Some(end), removed }.encode();
            RecordKind::RangeDelete
        }
        Done::Clear => {
            value = ddl(DdlAction::Clear);
            RecordKind::ClearTable
        }
        Done::Drop => {
            value = ddl(DdlAction::Drop);
            RecordKind::DropTable
        }
    };
    let is_ddl = matches!(done, Done::Clear | Done::Drop);
    let (table, extension) = (if is_ddl { 0 } else { table }, &[][..]);
    let slot = SLOT_NONE;
    let record =
        Record { sequence, epoch, table, slot, kind, flags, extension, key, value: &value };
    let mut bytes = vec![0; record.size()];
    record.encode(record_seed(STORE, shard), &mut bytes);
    bytes
}

impl Source for Store {
    type Reader = u64;

    fn ident(&self) -> Ident {
        Ident { store: STORE, routing: self.0.lock().routing, hash_seed: HASH_SEED }
    }

    fn accepted(&self, shard: u8) -> u64 {
        self.0.lock().logs[usize::from(shard)].entries.len() as u64
    }

    fn durable(&self, shard: u8) -> u64 {
        self.0.lock().logs[usize::from(shard)].durable
    }

    fn oldest(&self, shard: u8) -> u64 {
        self.0.lock().logs[usize::from(shard)].oldest
    }

    fn epoch(&self, number: Option<u32>) -> EpochMark {
        let number = number.unwrap_or(self.0.lock().cuts.len() as u32);
        EpochMark { number, id: [number as u8; 8] }
    }

    fn standing(&self, shard: u8, place: Place) -> Standing {
        let world = self.0.lock();
        let (at, log) = (usize::from(shard), &world.logs[usize::from(shard)]);
        let later = world.cuts.iter().skip(place.epoch.number as usize).map(|cuts| cuts[at]).min();
        let last = if world.follows { u64::MAX } else { log.entries.len() as u64 };
        let common = later.unwrap_or(u64::MAX).min(last);
        if place.sequence > common {
            return Standing::Parted(common);
        }
        if place.sequence + 1 < log.oldest { Standing::Gone } else { Standing::Kept }
    }

    fn reader(&self, shard: u8, from: u64) -> Result<u64, ReadError> {
        if from < self.oldest(shard) {
            Err(ReadError::Gone)
        } else {
            Ok(from << 8 | u64::from(shard))
        }
    }

    fn read(
        &self,
        reader: &mut u64,
        _max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Run>, ReadError> {
        let (shard, mut next) = ((*reader & 0xff) as usize, *reader >> 8);
        let world = self.0.lock();
        let log = &world.logs[shard];
        if next < log.oldest {
            return Err(ReadError::Gone);
        }
        let mut run: Option<Run> = None;
        while next <= log.durable {
            let (first, last) = log.entries[next as usize - 1].batch;
            let epoch = log.entries[next as usize - 1].epoch;
            // End runs early, so that a read returns only a few batches.
            if run.is_some_and(|run| run.epoch != epoch || run.last % 5 == 0) {
                break;
            }
            let batch = &log.entries[first as usize - 1..last as usize];
            batch.iter().for_each(|entry| out.extend_from_slice(&entry.bytes));
            run = Some(Run { last, epoch, time_ms: last });
            next = last + 1;
        }
        *reader = next << 8 | shard as u64;
        Ok(run)
    }

    fn previous(&self, shard: u8, record: &Record<'_>) -> Previous {
        let world = self.0.lock();
        let log = &world.logs[usize::from(shard)];
        let entry = &log.entries[record.sequence as usize - 1];
        let is_known = record.sequence + REPLACED_KEPT > log.entries.len() as u64;
        match &entry.before {
            _ if !is_known || record.kind == RecordKind::RangeDelete => Previous::Unavailable,
            None => Previous::Absent,
            Some(value) => Previous::Value(value[..].into()),
        }
    }

    fn watched(&self, table: u32, watchers: usize, previous: usize) {
        self.0.lock().watched.insert(table, (watchers, previous));
    }

    fn now(&self) -> Duration {
        self.0.lock().now
    }
}
