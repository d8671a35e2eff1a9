//! A cache of records that were recently read or written, limited by size.
//!
//! A lookup costs two CPU cache misses: one for the slot and one for the record. A caller that
//! knows the key before the record's location can prefetch both together; see
//! `docs/internals/DECISIONS.md`.
//!
//! A record enters the cache when it is read from disk. It also enters when it is evicted from the log's memory and is
//! likely to be read ([`Cache::write_evicted`]). Small values of ordered tables lie in their pages instead.
//! Writes do not enter it at once: that took 43 % of the processor's time in a load of 100-byte values, 27 % to clear
//! the cache's memory and 16 % to fill it.
//!
//! A reader that loads an old record from disk never overwrites a newer cached record of the same
//! key. Merges update the locations of cached records.
//!
//! By default, a cache [grows within the pool of the process](shared). A cache with a limit of its own divides it:
//!
//! | memory | share of the limit |
//! | --- | --- |
//! | cached records | up to 15/16; less once pages have claimed a share |
//! | values in pages | the unused part of those 15/16; if that is not enough, up to half of the 15/16 |
//! | the log's memory | the rest of the limit |

mod buffers;
mod long;
mod part;
mod ring;
mod shared;

pub use long::{Excerpt, LONG_FROM, Outline, PIECE};

use crate::hash::KeyHash;
use crate::location::Location;
use crate::record::{CachedRecord, RecordImage};
use part::{Part, Slot, home_of};
use shared::Shared;
use slotcask_format::record::Record;
use slotcask_io::BiasedLock;
use slotcask_ordered::{Budget, Pages, Row};
use std::fmt;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The cache is split into up to `PARTS_MAX` parts, each with its own lock. A part has at least
/// this many bytes, unless the whole cache is smaller.
const PART_MIN: u64 = 4 << 20;
const PARTS_MAX: u64 = 64;
/// Maximum number of steps that evict values from pages to make room for one new value.
const STEPS_MAX: usize = 8;
/// The first share that pages claim is at least 1/`SHARE_PART_MIN` of the capacity.
const SHARE_PART_MIN: usize = 32;
/// The cache leaves 1/`BESIDE_PART` of the limit to the log's memory.
const BESIDE_PART: u64 = 16;

/// The limit that [`Cache::fit`] applies to a shared cache, which only its pool limits.
const UNLIMITED: usize = usize::MAX / 16;

/// The key of a [`Cache`] entry. A lookup also compares the location of the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheKey {
    stripe: u16,
    hash: u64,
}

impl CacheKey {
    /// The cache key for a key of a table.
    #[must_use]
    #[inline]
    pub fn new(table: u32, hash: KeyHash) -> Self {
        // Tables with the same keys must not compete for the same slots.
        let spread = u64::from(table).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self { stripe: hash.stripe, hash: hash.stored ^ spread }
    }

    /// The cache key by location, for replaced records and for readers that lack the key.
    #[must_use]
    pub fn of_location(at: Location) -> Self {
        let hash = xxhash_rust::xxh3::xxh3_64(&at.bits().to_le_bytes());
        Self { stripe: hash as u16, hash }
    }
}

/// A cache of records by key. Each entry stores its record's location. Locations are never reused while the store is
/// open, so a lookup with the current location never returns stale data. The cache is thread-safe: each part has its
/// own lock, held for tens of nanoseconds plus the time to copy a value.
#[derive(Default)]
pub struct Cache {
    /// Limit of the cache, the values in pages and the log's memory together; see also [`Cache::shared`].
    limit: u64,
    /// The part of `limit` that the limits of the process allow; see [`Cache::fit`].
    allowed: AtomicUsize,
    /// Bytes that `memory` and the values in pages may have now.
    capacity: AtomicUsize,
    huge_pages: bool,
    /// Values in the pages of ordered tables.
    pages: Arc<Budget>,
    /// Bytes of the capacity that the parts leave to pages.
    share: AtomicUsize,
    /// Total memory of the parts in bytes; 0 in a shared cache, where the pool counts it.
    memory: AtomicUsize,
    /// A power of two, or 0 if the capacity is 0.
    part_count: usize,
    /// Created by the first insert, so that an unused cache costs neither memory nor lookups.
    parts: OnceLock<Box<[OneLine]>>,
    shared: Option<Box<Shared>>,
}

/// A part aligned to cache lines, so that the locks of different parts never share a cache line.
#[repr(align(64))]
struct OneLine {
    part: BiasedLock<Part>,
    /// Address of the slots, for prefetching without the lock. May be outdated.
    slots: AtomicPtr<Slot>,
    slot_count: AtomicUsize,
    /// Memory of the part.
    memory: AtomicUsize,
}

impl OneLine {
    fn new(part: Part) -> Self {
        let (slots, slot_count) = (AtomicPtr::default(), AtomicUsize::new(0));
        Self { part: BiasedLock::new(part), slots, slot_count, memory: AtomicUsize::new(0) }
    }

    /// Runs `f` on the part under its write lock, and adds any newly used memory to `all`.
    #[inline]
    fn change(&self, all: Option<&AtomicUsize>, f: impl FnOnce(&mut Part)) {
        let mut part = self.part.write();
        f(&mut part);
        let slots = part.slots();
        if slots.len() != self.slot_count.load(Ordering::Relaxed) {
            self.slots.store(slots.as_ptr().cast_mut(), Ordering::Relaxed);
            self.slot_count.store(slots.len(), Ordering::Relaxed);
        }
        let Some(all) = all else { return };
        // A part gives memory back only when it is replaced.
        let (before, memory) = (self.memory.load(Ordering::Relaxed), part.memory());
        if memory > before {
            self.memory.store(memory, Ordering::Relaxed);
            all.fetch_add(memory - before, Ordering::Relaxed);
        }
    }
}

impl Cache {
    /// Creates a cache that shares `limit` bytes with the log's memory. A limit of 0 disables the
    /// cache. Each part has at least 4 MiB, or 1/64 of the capacity from 256 MiB on. Records larger than a third of
    /// a part are cached in pieces. With `huge_pages`, parts that fill up request huge pages.
    #[must_use]
    pub fn new(limit: u64, huge_pages: bool) -> Self {
        let capacity = limit - limit / BESIDE_PART;
        let most = (capacity / PART_MIN).clamp(1, PARTS_MAX);
        Self {
            limit,
            allowed: AtomicUsize::new(limit as usize),
            capacity: AtomicUsize::new(capacity as usize),
            huge_pages,
            pages: Arc::new(Budget::new(huge_pages)),
            part_count: if capacity == 0 { 0 } else { 1 << most.ilog2() },
            ..Self::default()
        }
    }

    /// Creates an empty part.
    fn new_part(&self) -> Part {
        if self.shared.is_some() {
            return Part::default();
        }
        let capacity = (self.capacity() - self.share.load(Ordering::Relaxed)) / self.part_count;
        Part::new(capacity as u64, self.huge_pages)
    }

    /// The configured limit in bytes.
    #[must_use]
    pub const fn limit(&self) -> u64 {
        self.limit
    }

    /// Creates the pages of an ordered table.
    pub(crate) fn new_pages(&self) -> Arc<Pages> {
        Pages::new(&self.pages)
    }

    /// Bytes for cached records and values in pages together.
    #[inline]
    const fn capacity(&self) -> usize {
        (self.limit - self.limit / BESIDE_PART) as usize
    }

    /// The capacity that the limits of the process allow.
    fn allowed_capacity(&self) -> usize {
        let allowed = self.allowed.load(Ordering::Relaxed);
        allowed - allowed / BESIDE_PART as usize
    }

    /// Called after the limits of the process or the share of the pages have changed.
    fn note_capacity(&self) {
        let share = self.shared.as_ref().map_or(usize::MAX, |shared| shared.pages.usable());
        let capacity = self.allowed_capacity().min(share);
        // A full cache comes here for each row, and readers load this word.
        if capacity != self.capacity.load(Ordering::Relaxed) {
            self.capacity.store(capacity, Ordering::Relaxed);
        }
    }

    /// Maximum size of the values in pages.
    #[inline]
    pub(crate) fn room_for_pages(&self) -> usize {
        self.capacity.load(Ordering::Relaxed).saturating_sub(self.memory.load(Ordering::Relaxed))
    }

    /// Bytes that an opening may add to the pages. It calls [`Cache::settle_pages`] afterwards.
    pub(crate) fn room_left_for_pages(&self) -> usize {
        let room = match &self.shared {
            Some(shared) => shared.pages.room().min(self.capacity()).min(self.allowed_capacity()),
            None => self.room_for_pages(),
        };
        room.saturating_sub(self.pages.bytes())
    }

    /// Returns the bytes of memory that the process needs if the pages of ordered tables grow by `bytes`.
    #[must_use]
    pub fn page_growth_for(&self, bytes: usize) -> u64 {
        self.pages.growth_for(bytes)
    }

    /// Gets memory for the next pages of ordered tables; see [`slotcask_io::BlockPool::stock`].
    pub fn stock_pages(&self) {
        self.pages.pool().stock();
    }

    /// Returns the memory of free pages; see [`slotcask_io::BlockPool::trim`].
    pub fn trim_pages(&self) {
        self.pages.pool().trim();
        self.settle_pages();
    }

    /// Lets the cache and the log's memory grow by `change` bytes, or makes them shrink, within the configured limit.
    /// `beside` is the present size of the log's memory. Tables thus get the memory below a limit of the process.
    pub fn fit(&self, beside: usize, change: isize) {
        let used = self.memory.load(Ordering::Relaxed) + self.pages.bytes() + beside;
        let limit = if self.shared.is_some() { UNLIMITED } else { self.limit as usize };
        let allowed = used.saturating_add_signed(change).min(limit);
        if allowed != self.allowed.load(Ordering::Relaxed) {
            self.allowed.store(allowed, Ordering::Relaxed);
            self.note_capacity();
        }
    }

    /// True if a page can keep the value of `row` without evicting others.
    #[inline]
    pub(crate) fn has_room(&self, row: &Row<'_>) -> bool {
        self.has_room_for(Budget::cost(row))
    }

    /// True if pages can take values of `cost` bytes without evicting others.
    #[must_use]
    #[inline]
    pub fn has_room_for(&self, cost: usize) -> bool {
        self.pages.bytes() + cost < self.room_for_pages() || self.grow_pages(cost)
    }

    /// Makes room in the pages for the value of `row`, evicting other values if necessary. Returns
    /// whether there is room. The caller must not hold any page lock.
    #[inline]
    pub(crate) fn make_room(&self, row: &Row<'_>) -> bool {
        self.make_room_for(Budget::cost(row))
    }

    /// Like [`Cache::make_room`], for values that raise the budget of the pages by `cost` bytes.
    #[inline]
    pub(crate) fn make_room_for(&self, cost: usize) -> bool {
        self.pages.bytes() + cost < self.room_for_pages() || self.shrink_pages(cost + 1)
    }

    /// Tries to free `cost` bytes for values in pages, with at most [`STEPS_MAX`] eviction steps.
    /// Returns whether it succeeded.
    #[cold]
    fn shrink_pages(&self, cost: usize) -> bool {
        if self.grow_pages(cost) {
            return true;
        }
        let (wanted, half) = (self.pages.bytes() + cost, self.capacity() / 2);
        if wanted < half && self.shared.is_none() {
            self.leave_share((wanted * 2).max(self.capacity() / SHARE_PART_MIN).min(half));
        }
        let room = self.room_for_pages().checked_sub(cost);
        room.is_some_and(|room| self.pages.evict(room, STEPS_MAX))
    }

    /// Gives `share` bytes of the capacity to pages, by replacing all parts with smaller, empty
    /// ones. The share doubles each time, so this happens at most five times.
    fn leave_share(&self, share: usize) {
        let before = self.share.fetch_max(share, Ordering::Relaxed);
        if share <= before {
            return;
        }
        for line in self.parts.get().into_iter().flatten() {
            line.change(Some(&self.memory), |part| {
                *part = self.new_part();
                self.memory.fetch_sub(line.memory.swap(0, Ordering::Relaxed), Ordering::Relaxed);
            });
        }
    }

    /// Returns the budget of the log's memory: the limit minus the memory of cached records and
    /// pages, but at least 1/16 of the limit. In a shared cache, the budget is as much of the limit as the pool has.
    #[must_use]
    #[inline]
    pub fn room_beside(&self) -> usize {
        let used = self.memory.load(Ordering::Relaxed) + self.pages.bytes();
        let allowed = self.allowed.load(Ordering::Relaxed);
        let room = allowed.saturating_sub(used).max(allowed / BESIDE_PART as usize);
        match &self.shared {
            // Without any room, the log would not offer its records to the cache.
            Some(shared) => room.min(self.limit as usize).min(shared.log.room()).max(1),
            None => room,
        }
    }

    /// Returns the cache part that `key` maps to, or `None` if no record has ever been cached.
    #[inline]
    fn used_part(&self, key: CacheKey) -> Option<&OneLine> {
        let parts = self.parts.get()?;
        parts.get(usize::from(key.stripe) & parts.len().wrapping_sub(1))
    }

    /// Runs `f`, which adds a record, on the part of `key`. A shared cache may grow for a record of `len` bytes.
    #[inline]
    fn add(&self, key: CacheKey, len: Option<usize>, f: impl FnOnce(&mut Part)) {
        if self.part_count == 0 {
            return;
        }
        let new_line = |_| OneLine::new(self.new_part());
        let parts = self.parts.get_or_init(|| (0..self.part_count).map(new_line).collect());
        let line = &parts[usize::from(key.stripe) & (parts.len() - 1)];
        if let Some(shared) = &self.shared {
            shared.watch_memory(key.hash, len.unwrap_or(0));
            return line.change(None, |part| {
                len.into_iter().for_each(|len| shared.make_room(part, len, self.huge_pages));
                f(part);
            });
        }
        line.change(Some(&self.memory), f);
        if self.pages.bytes() > self.room_for_pages() {
            self.shrink_pages(0);
        }
    }

    /// Prefetches the slot of a key.
    #[inline]
    pub fn prefetch(&self, key: CacheKey) {
        if let Some(part) = self.used_part(key) {
            let count = part.slot_count.load(Ordering::Relaxed);
            let slots = part.slots.load(Ordering::Relaxed);
            slotcask_io::prefetch_at(slots.wrapping_add(home_of(key.hash, count)));
        }
    }

    /// If the cache holds the record of `key` at location `at`, passes that record to `f`. `f` runs under the lock of a
    /// part and must not use the cache.
    #[inline]
    pub fn get_with<T>(
        &self,
        key: CacheKey,
        at: Location,
        f: impl FnOnce(RecordImage<'_>) -> T,
    ) -> Option<T> {
        self.used_part(key)?.part.read().get(key.hash, at).map(f)
    }

    /// Adds a record that was read from disk. No-op if a writer has cached a newer record of the
    /// same key in the meantime.
    pub fn insert(&self, key: CacheKey, at: Location, record: &CachedRecord) {
        if self.splits(record.value().len()) {
            self.insert_pieces(key, at, 0, record.value());
            let excerpt = Excerpt { whole: Some(record), ..Excerpt::of(record.image(), &(0..0)) };
            self.insert_outline(key, at, &excerpt);
        } else {
            self.add(key, Some(record.image().bytes().len()), |part| {
                part.insert(key.hash, at, record)
            });
        }
    }

    /// Adds a record that was just written to `at`, so that the first read finds it in memory. The value must be
    /// uncompressed.
    #[inline]
    pub fn write(&self, key: CacheKey, at: Location, record: &Record<'_>) {
        self.add_written(key, (at, record), false, |part| part.write(key.hash, at, record));
    }

    /// Offers a record that was evicted from the log's memory. The record is cached if it was read while in the log's
    /// memory, if the cache has an older record of its key, or if there is free space. The value must be uncompressed.
    pub fn write_evicted(&self, key: CacheKey, at: Location, record: &Record<'_>, was_read: bool) {
        self.add_written(key, (at, record), was_read, |part| {
            part.write_evicted(key.hash, at, record, was_read)
        });
    }

    /// Moves the entry of a key from the old location `from` to the new location `to`, and keeps
    /// its read count. `written` is the new record with its uncompressed value, or `None` if the
    /// record is unchanged.
    #[inline]
    pub fn follow(
        &self,
        key: CacheKey,
        from: Location,
        to: Location,
        written: Option<&Record<'_>>,
    ) {
        if let Some(part) = self.used_part(key) {
            let memory = self.shared.is_none().then_some(&self.memory);
            part.change(memory, |part| part.follow(key.hash, from, to, written));
        }
    }

    /// Bytes in use, including the values in pages.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let parts = self.parts.get().into_iter().flatten();
        let records: u64 = parts.map(|part| part.part.read().bytes()).sum();
        records + self.pages.bytes() as u64
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}
