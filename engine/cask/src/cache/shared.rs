//! A cache without a size of its own, which takes its memory from the [pool](slotcask_io::CachePool) of the process.
//!
//! | share | grows | shrinks |
//! | --- | --- | --- |
//! | cached records | a part doubles before it would evict a live record | the largest parts halve |
//! | values in pages | in steps, before a value would be evicted | by eviction |
//! | the log's memory | with the log, up to [`Cache::limit`] | by eviction |

use super::buffers::Buffers;
use super::long::SMALL_VALUE_MAX;
use super::part::{LARGE, Part, capacity_of};
use super::{Cache, CacheKey, PARTS_MAX, UNLIMITED};
use crate::location::Location;
use crate::record::RecordImage;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::record::Record;
use slotcask_io::{CacheClient, PageBuf, Share};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The cache has enough parts that none exceeds about this size, because readers and merges wait while a part is copied.
const PART_SIZE: usize = 64 << 20;
/// The pool checks the system's memory after about this many bytes of new records.
const WATCH_BYTES: u64 = 256 << 10;
/// Size of the smallest buffer of a part.
const BUFFER_MIN: usize = 1 << 10;
/// Offsets within a part have 32 bits, in units of 8 bytes.
const BUFFER_MAX: u64 = 8 << 30;
/// Buffers lie on huge pages from this size on, once the parts have [`HUGE_SHARE`] bytes. Others lie on the heap.
const HUGE_BUFFER: usize = 128 << 10;
const HUGE_SHARE: usize = 4 << 20;
const HUGE_PAGE: usize = 2 << 20;
/// A record that a reader has missed lets the cache take this many times its blocks in unread writes.
const WRITES_PER_MISS: usize = 256;
/// A part that could not grow takes this many records before it tries again.
const RETRY_AFTER: u16 = 16;
/// The share of the pages grows by 1/`PAGES_PART`, and by at least [`PAGES_STEP`] bytes.
const PAGES_PART: usize = 32;
const PAGES_STEP: usize = 16 << 10;
/// Steps of eviction between two looks at the progress, and the number of looks without progress that end it.
const EVICTION_STEPS: usize = 1024;
const STALLS_MAX: usize = 1024;

/// Returns whether the shard still has the file of a generation.
type HasFile = Box<dyn Fn(u64) -> bool + Send + Sync>;

pub(super) struct Shared {
    pub client: Arc<CacheClient>,
    records: Arc<Share>,
    pub pages: Arc<Share>,
    pub log: Arc<Share>,
    has_file: OnceLock<HasFile>,
    buffers: Buffers,
    /// Up to this size, `records` takes all written records. 0 until a reader has needed the disk.
    unread_max: AtomicUsize,
}

impl Shared {
    /// Lets the pool check the system's memory, at random by the `hash` of a new record of `len` bytes. A buffer takes
    /// memory only as it fills, long after the pool has granted it.
    #[inline]
    pub(super) fn watch_memory(&self, hash: u64, len: usize) {
        if hash % WATCH_BYTES < len as u64 {
            self.client.watch();
        }
    }

    /// Doubles a part that would otherwise evict a record for a new one of `len` bytes. If much of the part is dead,
    /// drops that instead.
    #[inline]
    pub(super) fn make_room(&self, part: &mut Part, len: usize, huge_pages: bool) {
        // A part would need much of the pool for a value that is too long even to be split.
        if len <= 2 * SMALL_VALUE_MAX && part.is_full_for(len) && !part.skips() {
            self.grow(part, len, huge_pages);
        }
    }

    #[cold]
    fn grow(&self, part: &mut Part, len: usize, huge_pages: bool) {
        let (size, needed) = (part.buffer_size(), (4 * len).next_power_of_two());
        let larger = (2 * size).max(needed).max(BUFFER_MIN);
        let more = capacity_of(larger) - capacity_of(size);
        if larger as u64 > BUFFER_MAX || !self.records.grow(more) {
            return part.skip(RETRY_AFTER);
        }
        let mut known = BTreeMap::new();
        let has_file = |generation| self.has_file.get().is_none_or(|has| has(generation));
        let live = part.retain(|file| *known.entry(file).or_insert_with(|| has_file(file)));
        let new = if needed <= size && live < size / 3 { size } else { larger };
        match self.buffer(new, huge_pages) {
            Some(buf) => part.move_to(Some(buf)),
            None => part.skip_long(),
        }
        self.records.release(capacity_of(larger) - capacity_of(part.buffer_size()));
    }

    fn buffer(&self, size: usize, huge_pages: bool) -> Option<PageBuf> {
        if size < HUGE_BUFFER || size < HUGE_PAGE && self.records.size() < HUGE_SHARE {
            return PageBuf::on_heap(size);
        }
        let mut buf = self.buffers.take(size, (HUGE_PAGE / size).max(1))?;
        if huge_pages {
            buf.use_huge_pages(0);
        }
        Some(buf)
    }
}

impl Cache {
    /// Creates a cache that grows within the pool of `client`. `limit` bounds the log's memory, and the values that an
    /// opening reads.
    #[must_use]
    pub fn shared(client: &Arc<CacheClient>, limit: u64, huge_pages: bool) -> Self {
        let [records, pages, log] = std::array::from_fn(|_| client.share());
        let parts = (client.pool().limit() / PART_SIZE).next_power_of_two();
        let (client, has_file, buffers) = (Arc::clone(client), OnceLock::new(), Buffers::default());
        let shared =
            Shared { client, records, pages, log, has_file, buffers, unread_max: 0.into() };
        let cache = Self {
            part_count: parts.clamp(PARTS_MAX as usize, crate::hash::STRIPES),
            allowed: AtomicUsize::new(UNLIMITED),
            shared: Some(Box::new(shared)),
            ..Self::new(limit, huge_pages)
        };
        cache.note_capacity();
        cache
    }

    /// Lets the pool shrink a shared cache. `owner` is the cache's place, `has_file` tells which files it still has, and
    /// `settle_log` evicts from the log's memory what exceeds [`Cache::room_beside`].
    pub fn attach<T: Send + Sync + 'static>(
        owner: &Arc<T>,
        cache: fn(&T) -> &Self,
        has_file: fn(&T, u64) -> bool,
        settle_log: fn(&T),
    ) {
        let Some(shared) = &cache(owner).shared else { return };
        let on_shrink = |share: &Share, shrink: fn(&Self, usize)| {
            let owner = Arc::downgrade(owner);
            share.on_shrink(move |size| {
                owner.upgrade().iter().for_each(|it| shrink(cache(it), size))
            });
        };
        on_shrink(&shared.records, Self::shrink_records_to);
        on_shrink(&shared.pages, Self::shrink_pages_to);
        let weak = Arc::downgrade(owner);
        shared.log.on_shrink(move |_| weak.upgrade().iter().for_each(|it| settle_log(it)));
        let weak = Arc::downgrade(owner);
        let has_file = move |generation| weak.upgrade().is_some_and(|it| has_file(&it, generation));
        let _ = shared.has_file.set(Box::new(has_file));
    }

    /// Notes that a short read has needed the disk for a record of `len` bytes.
    pub fn note_miss(&self, len: usize) {
        let Some(Shared { client, records, unread_max, .. }) = self.shared.as_deref() else {
            return;
        };
        let more = len.max(BLOCK_SIZE).saturating_mul(WRITES_PER_MISS);
        let size = unread_max.load(Relaxed).max(records.size()).saturating_add(more);
        unread_max.store(size.min(client.pool().limit()), Relaxed);
    }

    /// Returns whether the cache takes all written records: readers have missed some, and the pool has room.
    #[must_use]
    #[inline]
    pub fn wants_unread(&self) -> bool {
        self.shared.as_deref().is_some_and(|Shared { records, unread_max, .. }| {
            // The margin keeps unread records from taking the memory of other caches.
            records.size() < unread_max.load(Relaxed) && records.size() < records.room() / 4 * 3
        })
    }

    /// Runs `f`, which adds a written record. Unless [`Cache::wants_unread`], records that were not read get only
    /// [`Cache::limit`] of a shared cache, and large ones nothing. Beyond that they only replace their older versions:
    /// if they took the free space, each record that is read would make its part grow.
    #[inline]
    pub(super) fn add_written(
        &self,
        key: CacheKey,
        (at, record): (Location, &Record<'_>),
        was_read: bool,
        f: impl FnOnce(&mut Part),
    ) {
        let len = RecordImage::len_of(record);
        match self.shared.as_ref().filter(|_| !was_read && !self.wants_unread()) {
            Some(_) if len >= LARGE => {}
            Some(shared) if shared.records.size() as u64 >= self.limit => {
                self.add(key, None, |part| part.refresh(key.hash, at, record));
            }
            _ => self.add(key, Some(len), f),
        }
    }

    /// The store's access to the pool, if the cache is shared.
    #[must_use]
    pub fn client(&self) -> Option<&CacheClient> {
        self.shared.as_ref().map(|shared| &*shared.client)
    }

    /// Tells the pool the size of the log's memory.
    #[inline]
    pub fn note_beside(&self, bytes: usize) {
        if let Some(shared) = &self.shared {
            shared.log.set(bytes);
        }
    }

    /// Called when the log's memory evicts records. Asks the pool for room, if that is the cause. Returns false if the
    /// records must not move to the cache, because the pool wants their memory back.
    #[must_use]
    pub fn takes_evicted(&self) -> bool {
        let Some(Shared { log, .. }) = self.shared.as_deref() else { return true };
        if log.is_held() {
            return false;
        }
        if log.room() < self.limit as usize {
            log.ask();
        }
        true
    }

    /// Takes room for `cost` more bytes in pages from the pool. Returns whether the pages then have that room.
    #[cold]
    pub(super) fn grow_pages(&self, cost: usize) -> bool {
        let Some(shared) = &self.shared else { return false };
        let (size, wanted) = (shared.pages.size(), self.pages.bytes() + cost);
        let step = (size / PAGES_PART).max(PAGES_STEP);
        if wanted >= size && wanted < self.allowed_capacity() {
            let _ = shared.pages.grow(wanted - size + step);
        }
        self.note_capacity();
        wanted < self.room_for_pages()
    }

    /// Sets the share of the pages to their size, if an opening has filled them, or if many values are gone.
    pub fn settle_pages(&self) {
        let Some(shared) = &self.shared else { return };
        let (size, bytes) = (shared.pages.size(), self.pages.bytes());
        if bytes > size || bytes + 2 * (size / PAGES_PART).max(PAGES_STEP) < size {
            shared.pages.set(bytes);
            self.note_capacity();
        }
    }

    fn shrink_pages_to(&self, size: usize) {
        let Some(shared) = &self.shared else { return };
        self.capacity.fetch_min(size, Relaxed);
        let mut stalls = 0;
        while stalls < STALLS_MAX {
            let before = self.pages.bytes();
            if self.pages.evict(size, EVICTION_STEPS) {
                break;
            }
            stalls += usize::from(self.pages.bytes() >= before);
            std::thread::yield_now();
        }
        shared.pages.set(self.pages.bytes().max(size.min(shared.pages.size())));
        self.note_capacity();
        self.pages.pool().trim();
    }

    fn shrink_records_to(&self, size: usize) {
        let (Some(shared), Some(parts)) = (&self.shared, self.parts.get()) else { return };
        while shared.records.size() > size {
            let sizes = parts.iter().map(|line| (line.part.read().buffer_size(), line));
            let largest = sizes.min_by_key(|(size, _)| Reverse(*size));
            let Some((1.., line)) = largest else { break };
            line.change(None, |part| {
                let before = part.buffer_size();
                let half = Some(before / 2).filter(|half| size > 0 && *half >= BUFFER_MIN);
                part.move_to(half.and_then(|half| shared.buffer(half, self.huge_pages)));
                shared.records.release(capacity_of(before) - capacity_of(part.buffer_size()));
            });
        }
        shared.buffers.clear();
    }
}
