//! Bulk loads: sorts pairs in chunks, and writes each chunk to a sorted file if its shard allows it.
//!
//! A further thread writes each chunk, while the caller's thread commits the chunk before it, and fills the next.

use crate::cask::CaskTable;
use crate::options::{Durability, WriteOptions};
use crate::store::writable;
use crate::write::{self, Wait, WriteTable};
use slotcask_cask::KeyHash;
use slotcask_format::record::record_size;
use slotcask_format::sorted::ROW_SIZE_MAX;
use slotcask_io::FreeMemory;
use slotcask_ordered::word_of;
use slotcask_shard::{Change, HashedKey, LoadFile, LoadPlan, Result, WaitPolicy};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

/// Most bytes of pairs in a chunk. A smaller log segment also limits it.
const CHUNK_MAX: usize = 16 << 20;
/// The chunks that are being filled have at most this many bytes together, or this part of a memory limit.
const CHUNKS_MAX: usize = 64 << 20;
const MEMORY_PART: u64 = 32;
/// Chunks that go through the log end at this part of the size.
const LOGGED_PART: usize = 16;
/// Number of files after which the manifest lists them. An opening replays unlisted files row by row.
const UNLISTED_MAX: usize = 16;
/// Number of pairs that go through the log at once.
const LOGGED_AT_ONCE: usize = 1024;

/// Pairs of one shard in their order of arrival.
#[derive(Debug, Default)]
struct Chunk {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    /// Some key is not above the one before it.
    is_mixed: bool,
}

/// The key, the value and the compressed value of a pair, one after the other.
#[derive(Debug, Clone, Copy)]
struct Entry {
    /// The first bytes of the key.
    head: u64,
    at: u32,
    key_len: u16,
    /// `None` if the value went through the log. The entry then only hides earlier pairs of its key.
    lens: Option<(u16, u16)>,
}

impl Chunk {
    fn size(&self) -> usize {
        self.bytes.len() + self.entries.len() * (size_of::<Entry>() + size_of::<Change<'_>>() / 4)
    }

    fn key<'a>(bytes: &'a [u8], entry: &Entry) -> &'a [u8] {
        &bytes[entry.at as usize..][..entry.key_len.into()]
    }

    fn push(&mut self, key: &[u8], values: Option<(&[u8], &[u8])>) {
        self.is_mixed = self.is_mixed
            || self.entries.last().is_some_and(|last| Self::key(&self.bytes, last) >= key);
        let lens = values.map(|(value, packed)| (value.len() as u16, packed.len() as u16));
        let (at, key_len) = (self.bytes.len() as u32, key.len() as u16);
        self.entries.push(Entry { head: word_of(key), at, key_len, lens });
        let (value, packed) = values.unwrap_or_default();
        [key, value, packed].into_iter().for_each(|part| self.bytes.extend_from_slice(part));
    }

    /// Sorts the entries, and keeps the last one of each key if that has a value.
    fn sort(&mut self) {
        let key = |entry: &Entry| Self::key(&self.bytes, entry);
        if self.is_mixed {
            // The sort is stable, so the last pair of a key comes first.
            self.entries.reverse();
            self.entries.sort_by(|a, b| a.head.cmp(&b.head).then_with(|| key(a).cmp(key(b))));
            self.entries.dedup_by(|a, b| a.head == b.head && key(a) == key(b));
        }
        self.entries.retain(|entry| entry.lens.is_some());
    }

    /// The key, the value and the compressed value of each entry.
    fn parts(&self) -> impl Iterator<Item = (&[u8], &[u8], &[u8])> {
        self.entries.iter().map(|entry| {
            let (value_len, packed_len) = entry.lens.unwrap_or_default();
            let (key, rest) = self.bytes[entry.at as usize..].split_at(entry.key_len.into());
            let (value, rest) = rest.split_at(value_len.into());
            (key, value, &rest[..packed_len.into()])
        })
    }

    fn puts(&self) -> Vec<Change<'_>> {
        let puts = self.parts().map(|(key, value, packed)| {
            Change::put(key, value, (!packed.is_empty()).then_some(packed), None)
        });
        puts.collect()
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
        self.is_mixed = false;
    }
}

/// A sorted chunk whose file is being written, or is written but not committed.
struct Pending {
    shard: usize,
    chunk: Arc<Chunk>,
    plan: LoadPlan,
    file: Writing,
}

enum Writing {
    Running(JoinHandle<Result<Option<LoadFile>>>),
    Ended(Box<Result<Option<LoadFile>>>),
}

impl Writing {
    /// Writes the file of a chunk, on a new thread if the store has threads.
    fn start(table: &CaskTable, shard: usize, plan: LoadPlan, chunk: &Arc<Chunk>) -> Self {
        let (owned, chunk) = (table.clone(), Arc::clone(chunk));
        let write =
            move || owned.store.shards[shard].write_load(&owned.shared, plan, &chunk.puts());
        let thread = || Builder::new().name("slotcask-load".to_owned()).spawn(write.clone()).ok();
        let may_start = table.store.shards[shard].may_start_thread();
        may_start
            .then(thread)
            .flatten()
            .map_or_else(|| Self::Ended(Box::new(write())), Self::Running)
    }

    fn wait(self) -> Result<Option<LoadFile>> {
        match self {
            Self::Running(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Self::Ended(file) => *file,
        }
    }
}

struct Loader<'a> {
    table: &'a CaskTable,
    options: WriteOptions,
    chunk_size: usize,
    /// The chunk of each shard, and an empty one whose memory can be reused.
    chunks: Vec<Chunk>,
    spare: Chunk,
    pending: Option<Pending>,
    /// False once a file was written in vain.
    writes_files: bool,
    /// False once a planned chunk went through the log, which voids the plan of the next.
    may_commit: bool,
    unlisted: usize,
}

impl CaskTable {
    /// Stores any number of pairs in any order, and returns their number once all are durable. Of several pairs with
    /// one key, the last one counts.
    ///
    /// An ordered table gets the pairs as sorted files, which bypass the log, take less space and are scanned faster.
    /// Followers and watchers cannot resume from before such a load: a follower takes a new copy. The pairs go through
    /// the log instead while the store has a `Leader`, a watcher, a snapshot or a running backup,
    /// or while other threads write to the table.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let squares = store.cask_or_create("squares", slotcask::CaskOptions::new().ordered(true))?;
    /// let pairs = (0..50_000_u64).map(|number| (number.to_be_bytes(), (number * number).to_string()));
    /// assert_eq!(squares.load(pairs)?, 50_000);
    /// assert_eq!(squares.get(12_u64.to_be_bytes())?, Some(b"144".to_vec()));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`CaskTable::put`]. If a key or a value is too long, all pairs before it are stored. After another error or a
    /// crash, any part of the pairs may be stored: repeat the load.
    pub fn load<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<u64> {
        writable!(self, table => table.load(pairs));
        self.store.check_writable("load")?;
        self.check_readable()?;
        let (mut loader, mut count) = (Loader::new(self), 0);
        for (key, value) in pairs {
            let (key, value) = (key.as_ref(), value.as_ref());
            if let Err(error) = self.check_lengths(key, Some(value)) {
                return loader.finish().and(Err(error));
            }
            loader.add(key, value)?;
            count += 1;
        }
        loader.finish().map(|()| count)
    }
}

impl<'a> Loader<'a> {
    fn new(table: &'a CaskTable) -> Self {
        let shards = &table.store.shards;
        let free = FreeMemory::now().map_or(usize::MAX, |free| (free.bytes / MEMORY_PART) as usize);
        let segment_size = shards.first().map_or(0, |shard| shard.log.config().segment_size);
        let each = CHUNKS_MAX.min(free) / shards.len().max(1);
        Self {
            table,
            options: WriteOptions::new().durability(Durability::Buffered),
            chunk_size: each.min(CHUNK_MAX).min(segment_size as usize),
            chunks: shards.iter().map(|_| Chunk::default()).collect(),
            spare: Chunk::default(),
            pending: None,
            writes_files: table.shared.schema.ordered,
            may_commit: true,
            unlisted: 0,
        }
    }

    fn policy(&self) -> WaitPolicy {
        WaitPolicy::Until(self.table.store.deadline(&self.options))
    }

    /// The table, in the form that a shard looks up.
    fn hashed(&self) -> HashedKey<'a> {
        HashedKey::Cask(&self.table.shared, KeyHash { stripe: 0, stored: 0 })
    }

    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let shard = self.table.route(key).shard;
        if record_size(0, key.len(), value.len()) > ROW_SIZE_MAX {
            self.commit_pending()?;
            let wait = Wait::Room(self.table.store.deadline(&self.options));
            write::put(self.table, key, value, &self.options, wait)?;
            if !self.chunks[shard].entries.is_empty() {
                self.chunks[shard].push(key, None);
            }
        } else {
            let packed = self.writes_files.then(|| self.table.pack(value)).flatten();
            self.chunks[shard].push(key, Some((value, packed.as_deref().unwrap_or_default())));
        }
        let chunk = &self.chunks[shard];
        let part = if self.writes_files { 1 } else { LOGGED_PART };
        if chunk.size() * part >= self.chunk_size { self.store_chunk(shard) } else { Ok(()) }
    }

    /// Begins to write the chunk of a shard, and commits the chunk before it.
    fn store_chunk(&mut self, shard: usize) -> Result<()> {
        let mut chunk = std::mem::replace(&mut self.chunks[shard], std::mem::take(&mut self.spare));
        chunk.sort();
        let (chunk, before) = (Arc::new(chunk), self.pending.take());
        let planned = self.plan(shard, &chunk, before.as_ref());
        if let Ok(Some(plan)) = planned {
            let file = Writing::start(self.table, shard, plan, &chunk);
            self.pending = Some(Pending { shard, chunk: Arc::clone(&chunk), plan, file });
        }
        self.commit(before)?;
        if planned?.is_none() { self.log(chunk) } else { Ok(()) }
    }

    /// Plans the file of a sorted chunk. Returns `None` if the chunk must go through the log.
    fn plan(
        &self,
        shard: usize,
        chunk: &Chunk,
        before: Option<&Pending>,
    ) -> Result<Option<LoadPlan>> {
        let store = &*self.table.store;
        store.check_writable("load")?;
        if !self.writes_files || chunk.entries.is_empty() || store.role.has_led() {
            return Ok(None);
        }
        let sizes = chunk.parts().map(|(key, value, packed)| {
            record_size(0, key.len(), if packed.is_empty() { value.len() } else { packed.len() })
        });
        let (count, size) = (chunk.entries.len(), sizes.sum());
        let before = before.filter(|it| it.shard == shard).map(|it| it.plan);
        let plan = store.accept(shard, self.policy(), |guard| {
            guard.plan_load(self.hashed(), (count, size), before)
        })?;
        Ok(if plan.is_some() && store.shards[shard].prepare_load(size)? { plan } else { None })
    }

    /// Waits for the file of a chunk and commits it, or puts the chunk through the log.
    fn commit(&mut self, pending: Option<Pending>) -> Result<()> {
        let Some(Pending { shard, chunk, file, .. }) = pending else { return Ok(()) };
        let (store, file, mut sequence) = (&*self.table.store, file.wait()?, None);
        let committed = match file.as_ref().filter(|_| self.may_commit) {
            None => Ok(()),
            Some(file) => store.check_writable("load").and_then(|()| {
                let puts = chunk.puts();
                store.accept(shard, self.policy(), |guard| {
                    sequence = guard.commit_load(self.hashed(), file, &puts)?;
                    Ok(())
                })
            }),
        };
        if sequence.is_none() {
            file.into_iter().for_each(|file| store.shards[shard].discard_load(file));
            (self.writes_files, self.may_commit) = (false, false);
            return committed.and_then(|()| self.log(chunk));
        }
        self.reuse(chunk);
        self.unlisted += 1;
        committed.and_then(|()| if self.unlisted < UNLISTED_MAX { Ok(()) } else { self.list() })
    }

    /// Puts the pairs of a sorted chunk through the log.
    fn log(&mut self, chunk: Arc<Chunk>) -> Result<()> {
        let pairs: Vec<_> = chunk.parts().map(|(key, value, _)| (key, value)).collect();
        for group in pairs.chunks(LOGGED_AT_ONCE) {
            write::put_many(self.table, group, &self.options)?;
        }
        self.reuse(chunk);
        Ok(())
    }

    fn reuse(&mut self, chunk: Arc<Chunk>) {
        self.spare = Arc::into_inner(chunk).unwrap_or_default();
        self.spare.clear();
    }

    fn commit_pending(&mut self) -> Result<()> {
        let pending = self.pending.take();
        self.commit(pending)
    }

    fn list(&mut self) -> Result<()> {
        self.unlisted = 0;
        self.table.store.shards.iter().try_for_each(|shard| shard.list_loads())
    }

    fn finish(mut self) -> Result<()> {
        (0..self.chunks.len()).try_for_each(|shard| self.store_chunk(shard))?;
        self.commit_pending()?;
        let store = &*self.table.store;
        let last: Vec<_> = store.shards.iter().map(|it| Some(it.lock().last_sequence())).collect();
        let synced = WriteOptions::new().durability(Durability::Sync);
        store.finish_all(&last, &synced, store.deadline(&synced))?;
        if self.unlisted > 0 { self.list() } else { Ok(()) }
    }
}

impl Drop for Loader<'_> {
    fn drop(&mut self) {
        if let Some(Pending { shard, file, .. }) = self.pending.take()
            && let Ok(Some(file)) = file.wait()
        {
            self.table.store.shards[shard].discard_load(file);
        }
    }
}
