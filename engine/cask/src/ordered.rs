//! Keeps the pages of an ordered table in step with its keydir.
//!
//! The keydir has the location of each record, and the pages have the keys and cached values.
//!
//! Invariants:
//!  1. A put or delete updates the keydir under the lock of the row's page. A value in a page
//!     therefore belongs to the record that the keydir points to.
//!  2. Expiry, eviction and range deletes remove keys from the keydir by hash. They leave *stale* rows in the pages.
//!     While stale rows exist, readers check each row that may be stale against the keydir.
//!  3. Each change is counted in a group chosen by its key's hash. A scan uses a copied row only if
//!     no key in the row's group has changed since the copy.
//!
//! Lock order: shard, tree, page, stripe of the keydir. The shard lock excludes other writers.
//!
//! A value that was evicted from its page returns to the page when it is read.

use crate::cache::Cache;
use crate::hash::KeyHash;
use crate::keydir::Keydir;
use crate::location::Location;
use crate::record::CachedRecord;
use crossbeam::utils::CachePadded;
use slotcask_format::mutants;
use slotcask_io::NoMemory;
use slotcask_ordered::{
    Batch, Budget, Chunk, CopiedRow, Direction, GROUP, Keys, Pages, Row, Run, Value, Wanted,
};
use std::ops::Bound;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

/// Number of hash groups. The table tracks the last change of each group.
const GROUPS: usize = 128;
/// A table with fewer stale rows than this does not count as untidy.
const STALE_MIN: u64 = 4096;
/// Number of keys to copy at once when searching for stale rows.
const KEYS_AT_ONCE: usize = 256;

/// The part of a keydir that only ordered tables have.
#[derive(Debug)]
pub(crate) struct OrderedState {
    pages: Arc<Pages>,
    hash_seed: u64,
    /// Number of stale rows.
    stale: AtomicU64,
    /// If true, even rows without an expiry time may be stale. If false, only rows with an expiry time may be stale.
    any_is_stale: AtomicBool,
    changes: CachePadded<Changes>,
}

/// Change counters. They have their own cache line, because gets constantly access the other
/// fields.
#[derive(Debug)]
struct Changes {
    count: AtomicU64,
    /// The count at the last change of each group. Allocated with the first change.
    last: OnceLock<Box<[AtomicU64; GROUPS]>>,
}

impl Changes {
    #[inline]
    fn last(&self, hash: KeyHash) -> &AtomicU64 {
        let last = self.last.get_or_init(|| Box::new([const { AtomicU64::new(0) }; GROUPS]));
        &last[usize::from(hash.stripe) % GROUPS]
    }
}

impl OrderedState {
    pub(crate) fn new(cache: &Cache, hash_seed: u64) -> Self {
        let changes = CachePadded::new(Changes { count: 0.into(), last: OnceLock::new() });
        let (pages, stale, any_is_stale) = (cache.new_pages(), 0.into(), false.into());
        Self { pages, hash_seed, stale, any_is_stale, changes }
    }
}

/// The reason why keys are removed by their hashes.
#[derive(Debug, Clone, Copy)]
pub enum Removal<'a> {
    /// The values have expired.
    Expired,
    /// The table exceeds its cache limits.
    Evicted,
    /// The keys lie in a deleted range, given by its inclusive start and exclusive end.
    Range(&'a [u8], Option<&'a [u8]>),
}

/// The state of a table just before a scan copied rows from its pages.
#[derive(Debug, Clone, Copy, Default)]
pub struct Moment {
    changes: u64,
    has_stale: bool,
    any_is_stale: bool,
}

impl Moment {
    /// Returns whether a row with this expiry time may have been stale (already removed from the
    /// keydir) at this moment.
    #[must_use]
    #[inline]
    pub const fn may_be_stale(self, expires_ms: Option<u64>) -> bool {
        self.has_stale && (self.any_is_stale || expires_ms.is_some())
    }
}

/// The rows of an ordered table on one shard; see [`Keydir::ordered`].
#[derive(Debug, Clone, Copy)]
pub struct Ordered<'a> {
    pub(crate) keydir: &'a Keydir,
    pub(crate) state: &'a OrderedState,
}

impl Ordered<'_> {
    fn hash(self, key: &[u8]) -> KeyHash {
        KeyHash::of(self.state.hash_seed, key)
    }

    /// True if the keydir has the key.
    #[must_use]
    pub fn has(self, key: &[u8]) -> bool {
        self.keydir.get(self.hash(key)).is_some()
    }

    /// Number of puts, removals and clears so far. Moves of records do not count.
    #[must_use]
    pub fn changes(self) -> u64 {
        self.state.changes.count.load(Acquire)
    }

    /// Counts a change. Not an atomic increment: there is one writer.
    #[inline]
    fn touch(self, hash: KeyHash) {
        let changes = &self.state.changes;
        let next = changes.count.load(Relaxed) + 1;
        changes.last(hash).store(next, Release);
        changes.count.store(next, Release);
    }

    #[inline]
    fn moment(self, changes: u64) -> Moment {
        let has_stale = self.stale() > 0 && !mutants::active("page_trusts_stale_row");
        Moment { changes, has_stale, any_is_stale: self.state.any_is_stale.load(Acquire) }
    }

    /// Passes the row of a key to `f`, even if the row has expired. `f` runs under a lock that
    /// writers need. It may read the keydir, but must not otherwise use the store.
    #[inline]
    pub fn get<T>(self, key: &[u8], f: impl FnOnce(Option<Row<'_>>) -> T) -> T {
        self.state.pages.get(key, |row| f(row.filter(|row| self.stands(row))))
    }

    /// See [`Pages::warm`].
    #[inline]
    pub fn warm(self, key: &[u8]) {
        self.state.pages.warm(key);
    }

    /// False for a stale row. The caller holds the lock of its page.
    #[inline]
    fn stands(self, row: &Row<'_>) -> bool {
        !self.moment(0).may_be_stale(row.expires_ms) || self.has(row.key)
    }

    /// Copies the rows of a range to `chunk`, including stale ones; see [`Pages::read`].
    #[inline]
    pub fn read(
        self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
        max: usize,
        wanted: Wanted,
        chunk: &mut Chunk,
    ) -> Moment {
        let moment = self.moment(self.state.changes.count.load(Acquire));
        self.state.pages.read(range, direction, max, wanted, chunk);
        moment
    }

    /// Like [`Ordered::is_current`], but false after any change of the table.
    #[must_use]
    #[inline(always)]
    pub fn is_unchanged(self, moment: Moment, row: &CopiedRow) -> bool {
        !moment.may_be_stale(row.expires_ms)
            && self.state.changes.count.load(Acquire) == moment.changes
    }

    /// Returns true if a row that [`Ordered::read`] has copied is still current. False negatives
    /// are possible.
    #[must_use]
    #[inline]
    pub fn is_current(self, moment: Moment, key: &[u8], row: &CopiedRow) -> bool {
        if self.is_unchanged(moment, row) {
            return true;
        }
        let (changes, may_be_stale) = (&self.state.changes, moment.may_be_stale(row.expires_ms));
        let hash = self.hash(key);
        // Check the keydir first: if a later put has added the key, that put is then already
        // counted.
        (!may_be_stale || self.keydir.get(hash).is_some())
            && (changes.last(hash).load(Acquire) <= moment.changes
                || mutants::active("page_copy_ignores_changes"))
    }

    /// Applies a put whose record is at `at`. The page keeps the value if the value fits and the cache has room.
    /// Returns the previous location.
    #[inline]
    pub fn put(self, cache: &Cache, hash: KeyHash, at: Location, row: Row<'_>) -> Option<Location> {
        let fits = |value: &Value<'_>| Row::fits(row.key.len(), value.bytes.len());
        let value = row.value.filter(|value| fits(value) && cache.make_room(&row));
        self.state.pages.put(&Row { value, ..row }, |had_row| {
            self.touch(hash);
            self.settle(had_row, self.keydir.put(hash, at))
        })
    }

    /// Like [`Ordered::put`] for each of up to [`GROUP`] rows. `record` returns the hash and the location of a row, and
    /// `dead` receives the previous locations.
    #[inline]
    pub fn put_all<'r>(
        self,
        cache: &Cache,
        (count, row): (usize, impl Fn(usize) -> Row<'r>),
        record: impl Fn(usize) -> (KeyHash, Location),
        mut dead: impl FnMut(Location),
    ) {
        let (mut rows, mut cost) = ([Row { key: &[], expires_ms: None, value: None }; GROUP], 0);
        for (at, place) in rows[..count].iter_mut().enumerate() {
            let row = row(at);
            let fits = |value: &Value<'_>| Row::fits(row.key.len(), value.bytes.len());
            let has_room = || cache.make_room_for(cost + Budget::cost(&row));
            *place = Row { value: row.value.filter(|value| fits(value) && has_room()), ..row };
            cost += Budget::cost(place);
        }
        self.state.pages.put_all(&rows[..count], |at, had_row| {
            let (hash, to) = record(at);
            self.touch(hash);
            self.settle(had_row, self.keydir.put(hash, to)).into_iter().for_each(&mut dead);
        });
    }

    /// Applies a delete, or removes a stale row. Returns the previous location.
    #[inline]
    pub fn remove(self, hash: KeyHash, key: &[u8]) -> Option<Location> {
        self.state.pages.remove(key, |had_row| self.forget(hash, had_row))
    }

    /// Applies the deletes of up to [`GROUP`] keys for which `is_wanted` returns true. That callback receives the index
    /// and the row of the key under the lock of its page. `dead` receives the index and the previous location.
    #[inline]
    pub fn remove_all<'k>(
        self,
        (count, key): (usize, impl Fn(usize) -> (KeyHash, &'k [u8])),
        mut is_wanted: impl FnMut(usize, Option<Row<'_>>) -> bool,
        mut dead: impl FnMut(usize, Location),
    ) {
        self.state.pages.remove_all(
            count,
            |at| key(at).1,
            |at, row| {
                let is_wanted = is_wanted(at, row.filter(|row| self.stands(row)));
                if is_wanted && let Some(old) = self.forget(key(at).0, row.is_some()) {
                    dead(at, old);
                }
                is_wanted
            },
        );
    }

    /// Passes the first row in `direction` and its hash to `log`, under the lock of its page. Removes the row if `log`
    /// returns the location of a delete, and returns the previous location. Does nothing if that row is stale.
    #[inline]
    pub fn pop(
        self,
        direction: Direction,
        log: impl FnOnce(KeyHash, Row<'_>) -> Option<Location>,
    ) -> Option<Location> {
        let mut old = None;
        self.state.pages.pop(direction, |row, next| {
            next.into_iter().for_each(|key| self.keydir.prefetch(self.hash(key)));
            let hash = self.hash(row.key);
            let is_taken = self.stands(&row) && log(hash, row).is_some();
            old = is_taken.then(|| self.forget(hash, true)).flatten();
            is_taken
        });
        old
    }

    /// Removes a key from the keydir, under the lock of its page. Returns the previous location.
    #[inline]
    fn forget(self, hash: KeyHash, had_row: bool) -> Option<Location> {
        self.touch(hash);
        self.settle(had_row, self.keydir.remove(hash))
    }

    /// Decrements the count of stale rows if the replaced or removed row was stale. Returns `old`.
    #[inline]
    fn settle(self, had_row: bool, old: Option<Location>) -> Option<Location> {
        if had_row && old.is_none() {
            self.state.stale.store(self.stale().saturating_sub(1), Release);
        }
        old
    }

    /// Removes keys by their hashes. `dead` receives the locations of their records.
    pub fn remove_hashes(
        self,
        hashes: impl Iterator<Item = KeyHash>,
        removal: Removal<'_>,
        mut dead: impl FnMut(Location),
    ) {
        let state = self.state;
        let any_was_stale = state.any_is_stale.load(Relaxed) && self.stale() > 0;
        state.any_is_stale.store(any_was_stale || !matches!(removal, Removal::Expired), Release);
        for hash in hashes.filter(|hash| self.keydir.get(*hash).is_some()) {
            state.stale.store(self.stale() + 1, Release);
            self.keydir.remove(hash).into_iter().for_each(&mut dead);
            self.touch(hash);
        }
        if let Removal::Range(from, end) = removal {
            self.tidy(from, end);
            state.any_is_stale.store(any_was_stale, Release);
        }
    }

    /// Number of stale rows.
    #[must_use]
    #[inline]
    pub fn stale(self) -> u64 {
        self.state.stale.load(Acquire)
    }

    /// True when at least a quarter of the rows are stale, which slows down scans.
    #[must_use]
    pub fn is_untidy(self) -> bool {
        self.stale() >= STALE_MIN.max(self.keydir.len() / 3)
    }

    /// Removes the stale rows from `from` up to, not including, `end`.
    pub fn tidy(self, from: &[u8], end: Option<&[u8]>) {
        let (mut from, mut chunk) = (Bound::Included(from.to_vec()), Chunk::default());
        let to = end.map_or(Bound::Unbounded, Bound::Excluded);
        while self.stale() > 0 {
            chunk.clear();
            let range = (from.as_ref().map(Vec::as_slice), to);
            self.read(range, Direction::Ascending, KEYS_AT_ONCE, Wanted::Keys, &mut chunk);
            let Some(last) = chunk.len().checked_sub(1) else { return };
            chunk.keys.iter().for_each(|key| self.remove_stale(key));
            from = Bound::Excluded(chunk.keys.get(last).to_vec());
        }
    }

    /// Removes all stale rows after the log was replayed. Replay has also counted keys that were not in the pages yet.
    pub(crate) fn tidy_replayed(self) {
        self.tidy(&[], None);
        self.state.stale.store(0, Release);
    }

    /// True if rows that have not expired may be stale. Finding them costs a lookup for each row of the table.
    fn any_is_stale(self) -> bool {
        self.state.any_is_stale.load(Acquire)
    }

    /// Returns the keys of some stale rows, and the key to continue from; see [`Pages::sweep`].
    pub fn find_stale(self, from: &[u8], now_ms: u64, work: &mut usize) -> (Keys, Option<Vec<u8>>) {
        let (mut found, mut stale) = (Keys::default(), Keys::default());
        let expired_by = (!self.any_is_stale()).then_some(now_ms);
        let next = self.state.pages.sweep(from, expired_by, work, &mut found);
        found.iter().filter(|key| !self.has(key)).for_each(|key| stale.push(key));
        (stale, next)
    }

    /// Removes the row of a key if it is stale. The caller excludes other writers.
    fn remove_stale(self, key: &[u8]) {
        if !self.has(key) {
            self.remove(self.hash(key), key);
        }
    }

    /// Stores a value that was read from disk in its page, if the keydir still points to `at`. The
    /// value must [fit](Row::fits). If `evicts` is false, the value is stored only if the cache has
    /// free room.
    pub fn restore(self, cache: &Cache, at: Location, record: &CachedRecord, evicts: bool) {
        let value = Some(Value { sequence: record.sequence(), bytes: record.value() });
        let row = Row { key: record.key(), expires_ms: record.deadline_ms(), value };
        if if evicts { cache.make_room(&row) } else { cache.has_room(&row) } {
            let hash = self.hash(row.key);
            self.state.pages.restore(&row, || {
                self.keydir.get(hash) == Some(at) || mutants::active("page_return_ignores_location")
            });
        }
    }

    /// Removes all rows, and runs `clear_keydir` under the same lock.
    pub(crate) fn clear(self, clear_keydir: impl FnOnce()) {
        self.state.pages.clear(|| {
            (0..GROUPS as u16).for_each(|stripe| self.touch(KeyHash { stripe, stored: 0 }));
            clear_keydir();
            self.state.stale.store(0, Release);
        });
    }

    /// See [`Pages::sort`].
    pub(crate) fn sort(self, batch: &Batch, is_small: bool) -> Run {
        self.state.pages.sort(batch, is_small)
    }

    /// Adds rows at an opening; see [`Pages::load`].
    pub(crate) fn load(self, runs: Vec<Run>) -> Result<(), NoMemory> {
        self.state.pages.load(runs)
    }

    pub(crate) fn memory_bytes(self) -> u64 {
        let last = self.state.changes.last.get().map_or(0, |last| size_of_val(&**last));
        self.state.pages.memory_bytes() + last as u64
    }
}
