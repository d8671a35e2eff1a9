//! An in-memory store that can lead and follow, for tests and as an example of the store traits.
//!
//! It writes real records (puts, deletes, batches and changes of the catalogue), tracks which records are durable, and
//! can crash at any time. It has no files, slots, range deletes or expiry times.

mod follower;
mod leader;
mod shard;

use crate::durable::DurableEnd;
use crate::position::{FollowerId, HashSecret, StoreIdentity};
use parking_lot::Mutex;
use shard::{Entry, MemoryShard, State};
use slotcask_format::history::{Epoch, EpochKind, History};
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, Record, RecordKind, SLOT_NONE, record_seed,
};
use slotcask_format::schema::{Ddl, DdlAction};
use slotcask_format::{Seed, StoreId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Values by table and key.
pub type Contents = BTreeMap<(u32, Vec<u8>), Vec<u8>>;

/// An in-memory store. Clones share the same data.
#[derive(Debug, Clone)]
pub struct MemoryStore {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    follower: FollowerId,
    identity: Option<StoreIdentity>,
    history: Arc<History>,
    shards: Vec<MemoryShard>,
    time_ms: u64,
    /// Undo records that the leader has discarded, instead of copying the whole store.
    undoes: bool,
    /// Number of such undos.
    undone: usize,
}

/// One write: a key of a table, and its value or `None` to delete it.
pub type Change<'a> = (u32, &'a [u8], Option<&'a [u8]>);

impl MemoryStore {
    /// Creates an empty follower, which becomes a copy of the store that it follows.
    #[must_use]
    pub fn empty(node: [u8; 16], nonce: u64) -> Self {
        let inner = Inner {
            follower: FollowerId { node, nonce },
            identity: None,
            history: Arc::default(),
            shards: Vec::new(),
            time_ms: 0,
            undoes: false,
            undone: 0,
        };
        Self { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Creates a new store that leads.
    #[must_use]
    pub fn create(store: StoreId, node: [u8; 16], shard_count: u8) -> Self {
        let new = Self::empty(node, 0);
        let identity = StoreIdentity {
            store,
            node,
            secret: HashSecret([7; 32]),
            shard_count,
            shard_prefix_bits: 0,
            segment_size: 1 << 20,
        };
        let mut inner = new.inner.lock();
        inner.become_copy(identity);
        inner.begin(EpochKind::Created, [1; 16]);
        drop(inner);
        new
    }

    /// Appends an atomic batch to `shard` and returns its last sequence. The batch is not durable until
    /// [`MemoryStore::flush`] is called.
    ///
    /// # Panics
    /// When the store has no such shard, or there are no changes.
    pub fn write(&self, shard: u8, changes: &[Change<'_>]) -> u64 {
        assert!(!changes.is_empty());
        let mut inner = self.inner.lock();
        let last = changes.len() - 1;
        for (at, (table, key, value)) in changes.iter().enumerate() {
            let mut flags = if last == 0 { 0 } else { FLAG_BATCH };
            if last > 0 && at == 0 {
                flags |= FLAG_BATCH_FIRST;
            }
            if last > 0 && at == last {
                flags |= FLAG_BATCH_LAST;
            }
            let kind = if value.is_some() { RecordKind::Put } else { RecordKind::Delete };
            inner.append(shard, *table, kind, flags, key, value.unwrap_or_default());
        }
        inner.shards[usize::from(shard)].content.end()
    }

    /// Logs a change of the catalogue on each of `shards`.
    ///
    /// # Panics
    /// When the store has no such shard.
    pub fn change_catalogue(&self, number: u64, table: u32, action: DdlAction, shards: &[u8]) {
        let kind = action.record_kind();
        let value = Ddl { number, table, action }.encode();
        let mut inner = self.inner.lock();
        for shard in shards {
            inner.append(*shard, 0, kind, 0, b"", &value);
        }
    }

    /// Makes all writes to `shard` durable and returns the last sequence.
    ///
    /// # Panics
    /// When the store has no such shard.
    pub fn flush(&self, shard: u8) -> u64 {
        self.inner.lock().flush(shard)
    }

    /// Removes the log of `shard` up to `sequence`, so that it can no longer be streamed. No-op while an image is being
    /// read.
    ///
    /// # Panics
    /// When the store has no such shard.
    pub fn forget(&self, shard: u8, sequence: u64) {
        let mut inner = self.inner.lock();
        let seed = inner.seed(shard);
        let shard = &mut inner.shards[usize::from(shard)];
        if shard.images == 0 {
            shard.content.forget(seed, sequence.min(shard.durable));
        }
    }

    /// Simulates a crash and restart: data that is not durable is lost, and interrupted operations are completed.
    pub fn crash(&self) {
        let mut inner = self.inner.lock();
        let newest = inner.history.last();
        let seeds: Vec<_> = (0..inner.shards.len()).map(|shard| inner.seed(shard as u8)).collect();
        for (shard, seed) in inner.shards.iter_mut().zip(seeds) {
            shard.content.cut(seed, shard.durable);
            shard.incoming = shard.saved.clone();
            let ends = shard.finished.as_ref().map(|image| &image.end.epochs);
            if ends.is_some_and(|epochs| epochs.iter().all(|epoch| epoch.number <= newest)) {
                shard.install(newest);
            }
        }
    }

    /// Begins a new epoch on all shards, as after an opening or a promotion.
    pub fn lead(&self, kind: EpochKind, id: [u8; 16]) {
        self.inner.lock().begin(kind, id);
    }

    /// The live values of `shard`.
    ///
    /// # Panics
    /// When the store has no such shard.
    #[must_use]
    pub fn contents(&self, shard: u8) -> Contents {
        let inner = self.inner.lock();
        let seed = inner.seed(shard);
        let live = inner.state(shard).live.iter();
        live.map(|(place, bytes)| {
            let (record, _) = slotcask_format::record::decode(seed, bytes).expect("own records");
            (place.clone(), record.value.to_vec())
        })
        .collect()
    }

    /// Checksum of the live records of `shard`, including their sequences and epochs.
    ///
    /// # Panics
    /// When the store has no such shard.
    #[must_use]
    pub fn digest(&self, shard: u8) -> u64 {
        let inner = self.inner.lock();
        let seed = inner.seed(shard);
        seed.checksum_of_parts(inner.state(shard).live.values().map(Vec::as_slice))
    }

    /// Number of times that the contents of `shard` were set aside.
    #[must_use]
    pub fn kept_aside(&self, shard: u8) -> usize {
        self.inner.lock().shards.get(usize::from(shard)).map_or(0, |shard| shard.aside.len())
    }

    /// Enables undoing: from now on, the store undoes records that its leader has discarded, if its log reaches back
    /// far enough. [`MemoryStore::undone`] counts the undos. After each undo, all sessions of the store must start
    /// again, as after a restart.
    pub fn undo_ends(&self) {
        self.inner.lock().undoes = true;
    }

    /// Number of times that the end of the log was undone.
    #[must_use]
    pub fn undone(&self) -> usize {
        self.inner.lock().undone
    }

    /// Sets the store's time in milliseconds since 1970.
    pub fn set_time_ms(&self, time_ms: u64) {
        self.inner.lock().time_ms = time_ms;
    }
}

impl Inner {
    fn become_copy(&mut self, identity: StoreIdentity) {
        self.identity = Some(identity);
        self.shards = (0..identity.shard_count).map(|_| MemoryShard::default()).collect();
    }

    fn seed(&self, shard: u8) -> Seed {
        let store = self.identity.map_or(StoreId([0; 16]), |identity| identity.store);
        record_seed(store, shard)
    }

    fn append(
        &mut self,
        shard: u8,
        table: u32,
        kind: RecordKind,
        flags: u8,
        key: &[u8],
        value: &[u8],
    ) {
        let (seed, epoch) = (self.seed(shard), self.history.last());
        let content = &mut self.shards[usize::from(shard)].content;
        let sequence = content.end() + 1;
        let slot = SLOT_NONE;
        let record =
            Record { sequence, epoch, table, slot, kind, flags, extension: b"", key, value };
        let mut bytes = vec![0; record.size()];
        record.encode(seed, &mut bytes);
        let ends_batch = flags & (FLAG_BATCH | FLAG_BATCH_LAST) != FLAG_BATCH;
        content.append(seed, [Entry { sequence, epoch, ends_batch, bytes }]);
    }

    fn flush(&mut self, shard: u8) -> u64 {
        let epoch = self.history.last();
        let shard = &mut self.shards[usize::from(shard)];
        shard.durable = shard.content.end();
        shard.cursor.advance(DurableEnd { sequence: shard.durable, epoch });
        shard.durable
    }

    fn begin(&mut self, kind: EpochKind, id: [u8; 16]) {
        let cuts = self.shards.iter().map(|shard| shard.content.end()).collect();
        let number = self.history.last() + 1;
        self.add(Epoch { number, kind, id, time_ms: self.time_ms, cuts });
    }

    fn add(&mut self, epoch: Epoch) {
        let number = epoch.number;
        Arc::make_mut(&mut self.history).epochs.push(epoch);
        for shard in &self.shards {
            shard.cursor.advance(DurableEnd { sequence: shard.durable, epoch: number });
        }
    }

    /// Truncates each shard to the start of `epoch`. Returns false if that is not possible.
    fn go_back(&mut self, epoch: &Epoch) -> bool {
        let reaches = |(shard, cut): (&MemoryShard, &u64)| {
            shard.content.oldest() <= *cut
                && shard.content.end() >= *cut
                && shard.finished.is_none()
        };
        let is_newer = epoch.number > self.history.last();
        if !self.undoes || !is_newer || !self.shards.iter().zip(&epoch.cuts).all(reaches) {
            return false;
        }
        let seeds: Vec<_> = (0..self.shards.len()).map(|shard| self.seed(shard as u8)).collect();
        for ((shard, cut), seed) in self.shards.iter_mut().zip(&epoch.cuts).zip(seeds) {
            if shard.content.end() > *cut {
                shard.aside.push(shard.content.clone());
                shard.content.cut(seed, *cut);
            }
            (shard.incoming, shard.saved) = (None, None);
            shard.durable = *cut;
            shard.cursor.reset(DurableEnd { sequence: *cut, epoch: epoch.number });
        }
        Arc::make_mut(&mut self.history).epochs.push(epoch.clone());
        self.undone += 1;
        true
    }

    fn state(&self, shard: u8) -> &State {
        self.shards[usize::from(shard)].content.tip()
    }
}
