//! Read-ahead for callers that page through all keys of a cask table.
//!
//! The keydir stores only hashes, so each key of a page would cost one disk read. Instead, consecutive pages are served
//! from a larger chunk of keys, which is read in file order with few long reads. A chunk is only a cache: the keydir
//! decides which keys a page has, and a cached key is used only if its record has not moved.

use crate::cask::iter::{CaskIter, is_near};
use crate::cask::page::position_of;
use crate::cask::shared::{CaskRoute, CaskTable};
use parking_lot::Mutex;
use slotcask_cask::{CacheKey, CachedRecord, KeyHash, Location};
use slotcask_shard::Result;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Growth factor of the number of keys from one chunk to the next.
const GROWTH: usize = 8;

/// Maximum number of keys in a chunk.
const CHUNK_KEYS_MAX: usize = 64 << 10;

/// Maximum bytes of keys that are read ahead for a chunk. The remaining keys are read when their page is requested.
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// Maximum number of disk reads for a chunk, unless the requested page alone needs more. Limits the client's wait.
const READS_MAX: usize = 1024;

/// Number of cached chunks, and so of scans that can run concurrently without evicting each other's chunks.
const CHUNKS_MAX: usize = 4;

/// Reads the keys of a table page by page; see [`CaskTable::key_pages`].
#[derive(Debug)]
pub struct KeyPages {
    table: CaskTable,
    chunks: Mutex<VecDeque<Arc<Chunk>>>,
}

/// The keys with positions in `begin..end`.
#[derive(Debug)]
struct Chunk {
    begin: u64,
    /// `u64::MAX` in the last chunk of the table.
    end: u64,
    /// Sorted by position.
    keys: Vec<KnownKey>,
}

#[derive(Debug)]
struct KnownKey {
    route: CaskRoute,
    /// Location of the record when the chunk was read.
    at: Location,
    /// Key and expiry time; `None` if the record was not read.
    read: Option<ReadKey>,
}

#[derive(Debug)]
struct ReadKey {
    deadline_ms: Option<u64>,
    key: Box<[u8]>,
}

impl ReadKey {
    fn of(record: &CachedRecord) -> Self {
        Self { deadline_ms: record.deadline_ms(), key: record.key().into() }
    }
}

impl Chunk {
    /// Returns the cached key with this hash, if its record is still at `at`.
    fn get(&self, route: CaskRoute, at: Location) -> Option<&ReadKey> {
        let known = &self.keys[self.find(route)?];
        known.read.as_ref().filter(|_| known.at == at)
    }

    /// Returns whether the chunk is still useful. Of the records in `places` that the chunk covers, at least half must
    /// be cached at their current location. Writes and merges move records.
    fn serves(&self, places: &[(CaskRoute, Location)]) -> bool {
        let own = places.iter().take_while(|(route, _)| position_of(*route) < self.end);
        let known = own.clone().filter(|(route, at)| self.get(*route, *at).is_some());
        known.count() * 2 >= own.count()
    }

    fn find(&self, route: CaskRoute) -> Option<usize> {
        let order = |route: &CaskRoute| (route.shard, route.hash);
        self.keys.binary_search_by_key(&order(&route), |known| order(&known.route)).ok()
    }
}

impl CaskTable {
    /// Returns a reader for pages of keys. It works like [`CaskTable::keys_from`], but reads ahead, so consecutive
    /// pages need fewer disk reads. Uses up to 40 MiB of memory.
    #[must_use]
    pub fn key_pages(&self) -> KeyPages {
        KeyPages { table: self.clone(), chunks: Mutex::default() }
    }
}

impl KeyPages {
    /// Returns about `count` keys from `position` on, and the position of the next page. Any page may be shorter than
    /// `count`, not only the last.
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn page(&self, position: u64, count: usize) -> Result<(Vec<Vec<u8>>, u64)> {
        self.table.check_readable()?;
        crate::reentry::refuse_in_update()?;
        let count = count.max(1);
        let (mut places, mut next) = self.table.places_from(position, count);
        let chunk = match self.chunk_at(position).filter(|chunk| chunk.serves(&places)) {
            Some(chunk) => chunk,
            None => self.read_chunk(position, count)?,
        };
        if next == 0 || next > chunk.end {
            places.retain(|(route, _)| position_of(*route) < chunk.end);
            next = if chunk.end == u64::MAX { 0 } else { chunk.end };
        }
        let mut keys = Vec::with_capacity(places.len());
        let now_ms = self.table.store.now_ms();
        for (route, at) in places {
            match chunk.get(route, at) {
                Some(ReadKey { deadline_ms, key }) => {
                    if deadline_ms.is_none_or(|deadline_ms| deadline_ms > now_ms) {
                        keys.push(key.to_vec());
                    }
                }
                None => keys.extend(self.table.key_of(route)?),
            }
        }
        Ok((keys, next))
    }

    fn chunk_at(&self, position: u64) -> Option<Arc<Chunk>> {
        let chunks = self.chunks.lock();
        chunks.iter().find(|chunk| (chunk.begin..chunk.end).contains(&position)).cloned()
    }

    /// Reads the chunk that begins at `position` and covers at least `count` keys. It replaces the preceding chunk in
    /// the cache.
    fn read_chunk(&self, position: u64, count: usize) -> Result<Arc<Chunk>> {
        let before = {
            let mut chunks = self.chunks.lock();
            // A cached chunk that contains this position is outdated.
            chunks.retain(|chunk| !(chunk.begin..chunk.end).contains(&position));
            let at = chunks.iter().position(|chunk| chunk.end == position);
            at.and_then(|at| chunks.remove(at))
        };
        let known = before.map_or(0, |chunk| chunk.keys.len());
        let wanted = (known * GROWTH).min(CHUNK_KEYS_MAX).max(count);
        let (mut places, next) = self.table.places_from(position, wanted);
        let mut end = if next == 0 { u64::MAX } else { next };
        if places.len() > count {
            // If the records lie far apart, a large chunk saves no reads. Shrink it to about `READS_MAX` reads.
            let fewer = places.len() * READS_MAX / reads_of(&places).max(READS_MAX);
            if fewer < places.len() {
                let first = position_of(places[fewer.max(count)].0);
                places.retain(|(route, _)| position_of(*route) < first);
                end = first;
            }
        }
        let keys = places.into_iter().map(|(route, at)| KnownKey { route, at, read: None });
        let mut chunk = Chunk { begin: position, end, keys: keys.collect() };
        self.read_keys(&mut chunk)?;
        let chunk = Arc::new(chunk);
        let mut chunks = self.chunks.lock();
        if chunks.len() == CHUNKS_MAX {
            chunks.pop_front();
        }
        chunks.push_back(Arc::clone(&chunk));
        Ok(chunk)
    }

    fn read_keys(&self, chunk: &mut Chunk) -> Result<()> {
        let store = &self.table.store;
        let (mut bytes, mut absent) = (0, BTreeMap::<usize, Vec<_>>::new());
        for known in &mut chunk.keys {
            let CaskRoute { shard, hash } = known.route;
            let cache_key = CacheKey::new(self.table.shared.id, hash);
            match store.shelves[shard].in_memory(cache_key, known.at, CachedRecord::of_image) {
                Some(record) => {
                    known.read = Some(ReadKey::of(&record));
                    bytes += record.key().len();
                }
                None => absent.entry(shard).or_default().push((hash, known.at)),
            }
        }
        for (shard, places) in absent {
            // Damaged records are left to `key_of`.
            let mut records = match CaskIter::of_places(&self.table, shard, places) {
                Err(error) if error.is_corruption() => continue,
                records => records?,
            };
            while bytes < CHUNK_BYTES_MAX {
                let record = match records.next_of_shard() {
                    Ok(Some(record)) => record,
                    Ok(None) => break,
                    Err(error) if error.is_corruption() => continue,
                    Err(error) => return Err(error),
                };
                let hash = KeyHash::of(store.hash_seed, record.key());
                if let Some(at) = chunk.find(CaskRoute { shard, hash }) {
                    chunk.keys[at].read = Some(ReadKey::of(&record));
                    bytes += record.key().len();
                }
            }
        }
        Ok(())
    }
}

/// Estimates the number of disk reads for these locations, if they are read in file order.
fn reads_of(places: &[(CaskRoute, Location)]) -> usize {
    let mut sorted: Vec<_> = places.iter().map(|(route, at)| (route.shard, *at)).collect();
    sorted.sort_unstable();
    // File, start and end of the current read.
    let mut window = None;
    let mut reads = 0;
    for (shard, at) in sorted {
        let (file, end) = ((shard, at.generation()), at.span().end);
        window = match window {
            Some((same, begin, last)) if same == file && is_near(begin, last, at.span().start) => {
                Some((file, begin, end))
            }
            _ => {
                reads += 1;
                Some((file, at.span().start, end))
            }
        };
    }
    reads
}
