//! The keydir: the location of the live record of each key, in about 16 bytes per key.
//!
//! An entry has 8 bytes for the location (generation, offset and size) and 8 bytes of the key's hash. The keydir is
//! split into 1024 stripes, each with its own lock; their entries lie on huge pages. A group of stripes is allocated
//! only when it gets its first key, because a store may have thousands of tables with only a few keys.

use crate::cache::Cache;
use crate::eviction::{CacheLimits, Eviction, Limited};
use crate::group::CacheGroup;
use crate::hash::{KeyHash, STRIPE_BITS, STRIPES};
use crate::location::Location;
use crate::observer::Observer;
use crate::ordered::{Ordered, OrderedState};
use crate::stripe::{Room, Stripe, pieces_for, pieces_grown};
use crossbeam::utils::CachePadded;
use parking_lot::{RwLock, RwLockReadGuard};
use slotcask_io::{NoMemory, ReaderLine, Words};
use slotcask_ordered::Row;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The keydir of a cask table on one shard; it stores hashes instead of keys. Reads and changes lock one of 1024
/// stripes for some tens of nanoseconds. Changes also require the shard lock, which keeps the log and the keydir
/// consistent.
pub struct Keydir {
    stripes: [OnceLock<Box<[Aligned]>>; GROUPS],
    /// The memory that holds the entries of the stripes.
    words: Words,
    len: AtomicU64,
    ordered: Option<Box<OrderedState>>,
    changes: CachePadded<Changes>,
    /// One line serves all stripes, because there is one writer at a time.
    line: CachePadded<ReaderLine>,
    /// Set for tables that serve as caches.
    limited: OnceLock<Box<Limited>>,
    observer: RwLock<Option<Arc<dyn Observer>>>,
    /// Spares the writers of other tables that lock.
    is_observed: AtomicBool,
}

/// Maximum number of rows for which usage stamps are preallocated. More are allocated as the table
/// grows.
const ROWS_EXPECTED_MAX: u64 = 1 << 20;

/// Number of groups of stripes.
const GROUPS: usize = 32;
const GROUP: usize = STRIPES / GROUPS;

/// Counters that every write updates. They have their own cache line, because readers constantly
/// access the other fields.
#[derive(Default)]
struct Changes {
    count: AtomicU64,
    /// Size of the live records.
    size: AtomicU64,
}

impl Changes {
    /// Counts a change. No atomic increment is needed: the shard lock excludes other writers.
    #[inline]
    fn count(&self) {
        self.count.store(self.count.load(Ordering::Relaxed) + 1, Ordering::Release);
    }

    /// Updates the size after a record was replaced. Also relies on the shard lock.
    #[inline]
    fn resize(&self, old: Option<Location>, new: Option<Location>) {
        let size = |at: Option<Location>| at.map_or(0, |at| at.size_max() as u64);
        let before = self.size.load(Ordering::Relaxed);
        self.size.store((before + size(new)).saturating_sub(size(old)), Ordering::Relaxed);
    }
}

/// A stripe aligned to lie within one cache line, so that reading it costs at most one cache miss.
#[derive(Default)]
#[repr(align(32))]
struct Aligned(RwLock<Stripe>);

const _: () = assert!(size_of::<Aligned>() == 32);

impl Default for Keydir {
    fn default() -> Self {
        Self::new(None, false)
    }
}

impl Keydir {
    /// Creates an empty keydir. For an ordered table, `ordered` holds the hash seed and the cache
    /// that limits the values in its pages. `huge_pages` requests huge pages.
    #[must_use]
    pub fn new(ordered: Option<(u64, &Cache)>, huge_pages: bool) -> Self {
        let stripes = [const { OnceLock::new() }; GROUPS];
        let ordered = ordered.map(|(seed, cache)| Box::new(OrderedState::new(cache, seed)));
        let words = Words::new(huge_pages);
        let (len, changes) = (AtomicU64::new(0), CachePadded::default());
        let limited = OnceLock::new();
        let (observer, is_observed, line) = Default::default();
        Self { stripes, words, len, ordered, changes, line, limited, observer, is_observed }
    }

    /// Replaces the observer.
    pub fn observe(&self, observer: Option<Arc<dyn Observer>>) {
        let mut own = self.observer.write();
        self.is_observed.store(observer.is_some(), Ordering::SeqCst);
        *own = observer;
    }

    /// Tells the observer of a put, before [`Keydir::put`].
    #[inline]
    pub fn announce(&self, hash: KeyHash, key: &[u8], value: &[u8]) {
        self.report(move |observer| observer.put(hash, key, value, &|| self.get(hash).is_some()));
    }

    #[inline]
    fn report(&self, change: impl FnOnce(&dyn Observer) -> u64) {
        if self.is_observed.load(Ordering::Relaxed) {
            self.report_observed(change);
        }
    }

    #[cold]
    fn report_observed(&self, change: impl FnOnce(&dyn Observer) -> u64) {
        let released = self.observer.read().as_deref().map_or(0, change);
        if let Some(group) = self.group().filter(|_| released > 0) {
            group.release(released);
        }
    }

    /// The attached bytes of a row, if the observer knows of any.
    #[must_use]
    pub fn attached(&self, hash: KeyHash) -> Option<u64> {
        self.observer.read().as_ref()?.attached(hash)
    }

    /// Counter that grows with each change.
    #[must_use]
    #[inline]
    pub fn changes(&self) -> u64 {
        self.changes.count.load(Ordering::Acquire)
    }

    /// Returns the rows of an ordered table, or `None` for other tables. Puts and removals of an ordered table must use
    /// the returned [`Ordered`], not the keydir directly.
    #[must_use]
    #[inline]
    pub fn ordered(&self) -> Option<Ordered<'_>> {
        self.ordered.as_deref().map(|state| Ordered { keydir: self, state })
    }

    /// True if this value is cached in a page of an ordered table, and not as a record.
    #[must_use]
    #[inline]
    pub const fn is_for_pages(&self, key: &[u8], value: &[u8]) -> bool {
        self.ordered.is_some() && Row::fits(key.len(), value.len())
    }

    /// Returns the stripe with this number, or `None` if its group is not allocated yet.
    #[inline]
    fn found(&self, stripe: u16) -> Option<&RwLock<Stripe>> {
        let at = usize::from(stripe) % STRIPES;
        Some(&self.stripes[at / GROUP].get()?[at % GROUP].0)
    }

    /// Returns the stripe with this number, allocating its group if necessary.
    #[inline]
    fn stripe(&self, stripe: u16) -> &RwLock<Stripe> {
        let at = usize::from(stripe) % STRIPES;
        let group = || (0..GROUP).map(|_| Aligned::default()).collect();
        &self.stripes[at / GROUP].get_or_init(group)[at % GROUP].0
    }

    #[inline(always)]
    fn read<'a>(&self, stripe: &'a RwLock<Stripe>) -> RwLockReadGuard<'a, Stripe> {
        stripe.try_read().unwrap_or_else(|| self.line.wait(|| stripe.try_read(), || stripe.read()))
    }

    fn all(&self) -> impl Iterator<Item = &RwLock<Stripe>> {
        self.stripes.iter().filter_map(OnceLock::get).flatten().map(|stripe| &stripe.0)
    }

    #[inline]
    fn room(&self, stripe: u16) -> Room<'_> {
        Room { words: &self.words, stripe: usize::from(stripe) % STRIPES }
    }

    /// The location of a key's live record.
    #[must_use]
    #[inline]
    pub fn get(&self, hash: KeyHash) -> Option<Location> {
        self.read(self.found(hash.stripe)?).get(&self.room(hash.stripe), hash.stored)
    }

    /// Prefetches the memory for [`Keydir::get`].
    #[inline]
    pub fn prefetch(&self, hash: KeyHash) {
        if let Some(stripe) = self.found(hash.stripe) {
            self.read(stripe).prefetch(&self.room(hash.stripe), hash.stored);
        }
    }

    /// Prefetches the memory for [`Keydir::put`].
    #[inline]
    pub fn prefetch_put(&self, hash: KeyHash) {
        if let Some(stripe) = self.found(hash.stripe) {
            stripe.read().prefetch_put(&self.room(hash.stripe), hash.stored);
        }
    }

    /// Sets the location of a key's record; returns the previous location.
    pub fn put(&self, hash: KeyHash, to: Location) -> Option<Location> {
        let mut stripe = self.stripe(hash.stripe).write();
        let old = stripe.put(&self.room(hash.stripe), hash.stored, to);
        self.changes.count();
        drop(stripe);
        self.changes.resize(old, Some(to));
        if old.is_none() {
            self.len.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(limited) = self.limited.get() {
            if let Some(group) = limited.group() {
                group.note_put(old.map(|old| old.size_max() as u64), to.size_max() as u64);
            }
            limited.note_put(hash, old.is_none(), self.len());
        }
        old
    }

    /// Removes a key; returns the location of its record.
    pub fn remove(&self, hash: KeyHash) -> Option<Location> {
        let mut stripe = self.stripe(hash.stripe).write();
        let old = stripe.remove(&self.room(hash.stripe), hash.stored);
        self.changes.count();
        drop(stripe);
        self.changes.resize(old, None);
        if old.is_some() {
            self.len.fetch_sub(1, Ordering::Relaxed);
            self.report(move |observer| observer.removed(hash));
        }
        old
    }

    /// Changes the location of a key from `from` to `to`. Returns false and changes nothing if the key is not at
    /// `from`.
    pub fn relocate(&self, hash: KeyHash, from: Location, to: Location) -> bool {
        let mut stripe = self.stripe(hash.stripe).write();
        if stripe.get(&self.room(hash.stripe), hash.stored) != Some(from)
            && !slotcask_format::mutants::active("relocate_blindly")
        {
            return false;
        }
        stripe.put(&self.room(hash.stripe), hash.stored, to);
        self.changes.count();
        true
    }

    /// Removes all keys.
    pub fn clear(&self) {
        match self.ordered() {
            Some(rows) => rows.clear(|| self.clear_stripes()),
            None => self.clear_stripes(),
        }
        self.report(|observer| observer.cleared());
    }

    fn clear_stripes(&self) {
        let mut stripes: Vec<_> = self.all().map(RwLock::write).collect();
        stripes.iter_mut().for_each(|stripe| stripe.forget());
        self.words.clear();
        self.changes.count();
        drop(stripes);
        self.changes.size.store(0, Ordering::Relaxed);
        self.len.store(0, Ordering::Relaxed);
    }

    /// Replaces the entries of a stripe. `sorted` must ascend by the stored bits of the hash, without duplicates.
    ///
    /// # Errors
    /// Fails if a limit leaves too little memory.
    pub fn load_stripe(&self, stripe: u16, sorted: &[(u64, Location)]) -> Result<(), NoMemory> {
        if sorted.is_empty() && self.found(stripe).is_none() {
            return Ok(());
        }
        self.words.try_extend_to(pieces_for(sorted.len()))?;
        let room = self.room(stripe);
        let mut stripe = self.stripe(stripe).write();
        let before = stripe.len() as u64;
        let size = |places: &mut dyn Iterator<Item = Location>| {
            places.map(|at| at.size_max() as u64).sum::<u64>()
        };
        let size_before = size(&mut stripe.places(&room).map(|(_, at)| at));
        stripe.load(&room, sorted);
        self.changes.count();
        // Use atomic additions, because several threads load stripes at once.
        let size = size(&mut sorted.iter().map(|(_, at)| *at));
        self.changes.size.fetch_add(size.wrapping_sub(size_before), Ordering::Relaxed);
        self.len.fetch_add(sorted.len() as u64, Ordering::Relaxed);
        self.len.fetch_sub(before, Ordering::Relaxed);
        Ok(())
    }

    /// Prepares the growth by up to `more` keys. Returns the bytes of memory that the stripes may then allocate at once.
    ///
    /// # Errors
    /// Fails if the limit on address space leaves too little.
    pub fn reserve(&self, more: u64) -> Result<u64, NoMemory> {
        let mean = (self.len() + more) as usize / STRIPES;
        // The fullest stripe is nearly always within four standard deviations of the mean.
        match pieces_grown(self.words.steps(), mean + 4 * mean.isqrt()) {
            Some(steps) => self.words.reserve(steps),
            None => Ok(0),
        }
    }

    /// True if the keys need at most a quarter of the memory of the stripes.
    #[must_use]
    pub fn is_sparse(&self) -> bool {
        let steps = self.words.steps();
        let mean = self.len() as usize / STRIPES;
        if steps == 0 {
            // All stripes lie on the heap, and have about the same size.
            return self.all().next().is_some_and(|stripe| stripe.read().homes() > 4 * mean + 16);
        }
        // Stripes with a quarter of a piece are sure to move to the heap.
        4 * pieces_for(mean + 4 * mean.isqrt()).max(1) <= steps || mean < 32
    }

    /// Packs each stripe, and releases the memory that becomes unused. Readers and writers may run meanwhile.
    pub fn shrink(&self) {
        for number in self.stripes() {
            if let Some(stripe) = self.found(number) {
                stripe.write().shrink(&self.room(number));
            }
        }
        // The number of steps must not drop while a stripe grows.
        let stripes: Vec<_> = self.stripes().map(|number| self.stripe(number).read()).collect();
        let used =
            stripes.iter().zip(0..).map(|(stripe, number)| stripe.pieces_used(&self.room(number)));
        self.words.truncate(used.max().unwrap_or(0));
        drop(stripes);
        self.words.release();
    }

    /// Calls `f` with the keys of a stripe from the hash `from` on, in ascending order, until it returns false. `f` runs
    /// under the lock of the stripe.
    pub fn visit_from(&self, from: KeyHash, mut f: impl FnMut(KeyHash, Location) -> bool) {
        let (Some(found), room) = (self.found(from.stripe), self.room(from.stripe)) else { return };
        let stripe = self.read(found);
        let mut places = stripe.places_from(&room, from.stored).filter(|it| it.0 >= from.stored);
        places.all(|(stored, at)| f(KeyHash { stored, ..from }, at));
    }

    /// The locations of all records, with the stored bits of their hashes. Each stripe is read
    /// atomically. Needs 16 bytes per key.
    #[must_use]
    pub fn places(&self) -> Vec<(Location, u64)> {
        let mut all = Vec::with_capacity(self.len() as usize);
        self.stripes().for_each(|stripe| self.places_of(stripe, &mut all));
        all
    }

    /// Numbers of all stripes.
    pub fn stripes(&self) -> impl Iterator<Item = u16> + use<> {
        0..STRIPES as u16
    }

    /// Appends the records of one stripe to `all`, as in [`Keydir::places`].
    pub fn places_of(&self, stripe: u16, all: &mut Vec<(Location, u64)>) {
        let Some(found) = self.found(stripe) else { return };
        let room = self.room(stripe);
        all.extend(found.read().places(&room).map(|(stored, place)| (place, stored)));
    }

    /// Size of the live records in bytes, as in [`Location::size_max`].
    #[must_use]
    pub fn size(&self) -> u64 {
        self.changes.size.load(Ordering::Relaxed)
    }

    /// Sets the limits of a cache table. The first call also starts tracking row usage.
    pub fn set_limits(&self, limits: CacheLimits) {
        let rows = limits.rows_max.unwrap_or(0).min(ROWS_EXPECTED_MAX).max(self.len());
        self.limited.get_or_init(|| Box::new(Limited::new(rows))).set(limits);
    }

    /// Makes the table a member of `group` until the store is closed, and starts tracking row usage.
    pub fn join(&self, group: &Arc<CacheGroup>) {
        self.limited.get_or_init(|| Box::new(Limited::new(self.len()))).join(group);
    }

    /// The group whose limit the table shares.
    #[must_use]
    #[inline]
    pub fn group(&self) -> Option<&Arc<CacheGroup>> {
        self.limited.get()?.group()
    }

    /// Returns whether the table exceeds its own limits, or its group may exceed the shared one.
    #[must_use]
    #[inline]
    pub fn is_over(&self) -> bool {
        self.limited.get().is_some_and(|limited| {
            limited.excess(self.len(), self.size()) > 0
                || limited.group().is_some_and(|group| group.excess() > 0)
        })
    }

    /// Returns the number of rows above the limits, estimated from the average row size.
    #[must_use]
    #[inline]
    pub fn excess(&self) -> u64 {
        self.limited.get().map_or(0, |limited| limited.excess(self.len(), self.size()))
    }

    /// Returns the eviction policy, or `None` if the table never had limits.
    #[must_use]
    pub fn eviction(&self) -> Option<Eviction> {
        self.limited.get().map(|limited| limited.eviction())
    }

    /// Notes that a row was read. No-op for tables without limits.
    #[inline]
    pub fn note_read(&self, hash: KeyHash) {
        if let Some(limited) = self.limited.get() {
            limited.note_read(hash);
        }
    }

    /// Returns the eviction rank of a row. Rows with higher values are evicted first.
    #[must_use]
    pub fn idleness(&self, hash: KeyHash) -> u16 {
        self.limited.get().map_or(0, |limited| limited.idleness(hash))
    }

    /// Returns a row's access frequency, from 0 to 255. `None` unless the table uses an LFU policy.
    #[must_use]
    pub fn frequency(&self, hash: KeyHash) -> Option<u8> {
        self.limited.get()?.frequency(hash)
    }

    /// Appends up to `count` random keys to `sample`, with the locations of their records. The keys
    /// are consecutive in hash order, starting at a position that `random` determines.
    pub fn sample(&self, random: u64, count: usize, sample: &mut Vec<(KeyHash, Location)>) {
        let (end, first) = (sample.len() + count, (random >> (u64::BITS - STRIPE_BITS)) as usize);
        let mut from = random << STRIPE_BITS;
        // Visit the first stripe again at the end, for its keys before the starting position.
        for number in (first..=first + STRIPES).map(|number| (number % STRIPES) as u16) {
            let (room, left) = (self.room(number), end - sample.len());
            if let Some(stripe) = self.found(number).map(RwLock::read) {
                let places = stripe.places_from(&room, from).take(left);
                sample.extend(places.map(|(stored, at)| (KeyHash { stripe: number, stored }, at)));
            }
            if sample.len() >= end {
                return;
            }
            from = 0;
        }
    }

    /// Number of keys.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len.load(Ordering::Relaxed)
    }

    /// True when there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Memory in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let small = |stripe: &RwLock<Stripe>| size_of::<Aligned>() + stripe.read().small_bytes();
        let entries = self.all().map(small).sum::<usize>() + self.words.memory_bytes();
        let order = self.ordered().map_or(0, Ordered::memory_bytes);
        let limited = self.limited.get().map_or(0, |limited| limited.memory_bytes());
        (entries + limited) as u64 + order
    }
}

impl fmt::Debug for Keydir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keydir").field("len", &self.len()).finish_non_exhaustive()
    }
}
