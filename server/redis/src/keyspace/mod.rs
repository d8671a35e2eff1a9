//! The served keys: a cask table for each database, and one for the parts of large values.
//!
//! Writes are buffered, so calls return once a write is accepted. The answer then waits for a sync of the store.
//!
//! Short writes run optimistically: a commit validates the keys that its command has read. A long command locks its keys.
//! Only a command that lists, clears or swaps databases locks all keys.

pub mod absent;
pub mod audience;
pub mod build;
pub mod dates;
pub mod feature;
pub mod frozen;
pub mod locks;
pub mod maxmemory;
pub mod notes;
pub mod owners;
pub mod ownership;
pub mod receipt;
pub mod tables;
pub mod timers;
pub mod view;

use crate::keyspace::absent::AbsentKeys;
use crate::keyspace::audience::Audience;
use crate::keyspace::locks::Locks;
use crate::keyspace::owners::Owners;
use crate::keyspace::tables::{Mapping, Slot, Slots, Table};
use crate::lanes::may_block;
use crate::tracking::registry::Tracking;
use parking_lot::{Mutex, MutexGuard};
use slotcask::{CaskTable, Error, Expiry, Placement, Store, WriteOptions};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Maximum bytes of a transaction that fits into an entry of a cluster's log.
const ENTRY_MAX: usize = 23 << 20;

/// The tables, and the locks of their keys.
#[derive(Debug)]
pub struct Keyspace {
    store: Store,
    /// By [`Slot`].
    tables: [OnceLock<Table>; Slot::COUNT],
    names: Vec<String>,
    /// A table of a program that has one of these names. The server then uses only the first table.
    foreign: Option<String>,
    /// No leader and no cluster writes the store, so `tables` and `mapping` are always current.
    is_sole_writer: bool,
    mapping: AtomicU64,
    pub(crate) owners: Arc<Owners>,
    pub(crate) feature: feature::Feature,
    pub(crate) ownership: ownership::Ownership,
    /// Tells views whether to record keyspace events.
    pub(crate) audience: Audience,
    /// The key of each shard's row of notes.
    keys_of_notes: OnceLock<Vec<Option<Vec<u8>>>>,
    /// The clients that cache answers.
    pub(crate) tracking: Tracking,
    /// The shard that holds all keys; `None` if they are spread over several.
    only_shard: Option<u32>,
    locks: Arc<Locks>,
    /// Held during each commit that publishes messages.
    publishers: Mutex<()>,
    /// Watched keys without a value.
    pub absent: Arc<AbsentKeys>,
    /// Odd from [`Keyspace::begin_quiet`] until the next write ends. Writers only read it otherwise.
    quiet: AtomicU64,
    /// Odd during a commit that clears tables, because it clears one after the other.
    flushes: AtomicU64,
}

/// Guard for a commit that clears tables. See [`view::View::overlaps_flush`].
#[derive(Debug)]
pub struct Flushing<'a>(&'a AtomicU64);

impl Drop for Flushing<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// A period without writes of clients. Expiry and eviction do not end it.
#[derive(Debug, Clone, Copy)]
pub struct Quiet(u64);

/// Guard for a write. Dropping it ends the quiet period, so drop it before the locks of its keys.
#[derive(Debug)]
pub struct Writing<'a>(&'a AtomicU64);

impl Drop for Writing<'_> {
    #[inline]
    fn drop(&mut self) {
        let period = self.0.load(Ordering::SeqCst);
        if period % 2 == 1 {
            self.0.fetch_max(period + 1, Ordering::SeqCst);
        }
    }
}

/// Expiry of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The value does not expire.
    Forever,
    /// The value expires after this duration.
    After(Duration),
    /// The value expires at this time in milliseconds since 1970, which may have passed.
    At(u64),
}

impl Until {
    /// The options of a put.
    pub fn options(self) -> WriteOptions {
        match self {
            Self::Forever => WriteOptions::new(),
            Self::After(ttl) => WriteOptions::new().ttl(ttl),
            Self::At(deadline_ms) => WriteOptions::new().deadline_ms(deadline_ms),
        }
    }

    /// Returns whether this is later than `expiry`. "Never" counts as later than any time.
    pub fn is_after(self, expiry: Expiry) -> bool {
        match (self, expiry) {
            (_, Expiry::Never) => false,
            (Self::Forever, _) => true,
            (Self::After(ttl), Expiry::At { left, .. }) => ttl > left,
            (Self::At(at), Expiry::At { deadline_ms, .. }) => at > deadline_ms,
        }
    }

    /// Returns whether this is earlier than `expiry`.
    pub fn is_before(self, expiry: Expiry) -> bool {
        match (self, expiry) {
            (Self::Forever, _) => false,
            (_, Expiry::Never) => true,
            (Self::After(ttl), Expiry::At { left, .. }) => ttl < left,
            (Self::At(at), Expiry::At { deadline_ms, .. }) => at < deadline_ms,
        }
    }
}

impl Keyspace {
    /// Serves the keys of `table`.
    pub fn new(store: Store, table: CaskTable) -> Self {
        let only_shard = match table.info().placement {
            Placement::Pinned(shard) => Some(u32::from(shard)),
            _ => (store.shard_count() == 1).then_some(0),
        };
        let slots = Slot::all_of_keys().chain([Slot::PARTS, Slot::META]);
        let names: Vec<_> = slots.map(|slot| slot.name(table.name())).collect();
        let foreign = feature::foreign_table(&store, &names[1..]);
        let mut tables = [const { OnceLock::new() }; Slot::COUNT];
        tables[0] = Table::new(table).into();
        Self {
            store,
            tables,
            names,
            foreign,
            is_sole_writer: false,
            mapping: Mapping::INITIAL.0.into(),
            owners: Arc::default(),
            feature: feature::Feature::default(),
            ownership: ownership::Ownership::default(),
            audience: Audience::default(),
            keys_of_notes: OnceLock::new(),
            tracking: Tracking::default(),
            only_shard,
            locks: Arc::default(),
            publishers: Mutex::new(()),
            absent: Arc::default(),
            quiet: AtomicU64::new(0),
            flushes: AtomicU64::new(0),
        }
    }

    /// Returns a table that was found or created before.
    pub(crate) fn existing(&self, slot: Slot) -> Result<&Table, Error> {
        let missing = || Error::NoSuchTable { table: slot.name(self.table().name()) };
        self.find(slot)?.ok_or_else(missing)
    }

    /// Returns the version of a key, which each write changes; `None` if there is no value.
    pub(crate) fn version(&self, slot: Slot, key: &[u8]) -> Result<Option<u64>, Error> {
        let Some(table) = self.find(slot)? else { return Ok(None) };
        table.check_cached(key)?;
        table.cask.version(key)
    }

    /// Maximum bytes of the records of a transaction, on a single server and in a cluster.
    pub(crate) fn transaction_max(&self) -> usize {
        self.store.batch_len_max().min(ENTRY_MAX)
    }

    /// The shard of a key.
    pub fn shard_of(&self, key: &[u8]) -> u32 {
        self.only_shard.unwrap_or_else(|| self.store.shard_of(key))
    }

    /// The shards that have keys.
    pub(crate) fn shards(&self) -> Range<u32> {
        self.only_shard.map_or_else(|| 0..self.store.shard_count(), |only| only..only + 1)
    }

    /// The sum of the last sequences of these shards, which each write raises; `None` for a copy, which accepts no writes.
    pub(crate) fn sequence(&self) -> Option<u64> {
        self.shards().map(|shard| Some(self.store.accepted(shard).ok()?.sequence())).sum()
    }

    /// Serializes commits that publish messages, so that subscribers receive the messages in the order of the writes.
    /// Take this lock after the locks of keys.
    ///
    /// # Errors
    /// [`Error::WouldBlock`] if this thread must not wait.
    pub fn order_messages(&self) -> Result<MutexGuard<'_, ()>, Error> {
        match self.publishers.try_lock() {
            None if may_block() => Ok(self.publishers.lock()),
            entered => entered.ok_or(Error::WouldBlock),
        }
    }

    /// Begins a write. The caller may commit its keys.
    pub const fn writing(&self) -> Writing<'_> {
        Writing(&self.quiet)
    }

    /// Begins a commit that clears tables. The caller has locked all keys.
    pub fn flushing(&self, cleared: Slots) -> Flushing<'_> {
        let mark = self.flushes.fetch_add(1, Ordering::SeqCst) + 1;
        let tables = cleared.iter().filter_map(|slot| self.existing(slot).ok());
        tables.for_each(|table| table.last_flush.store(mark, Ordering::SeqCst));
        Flushing(&self.flushes)
    }

    /// A number that is odd during such a commit, and changes with each.
    #[inline]
    pub fn flush_mark(&self) -> u64 {
        fence(Ordering::Acquire);
        self.flushes.load(Ordering::Acquire)
    }

    /// Returns the period that the next write ends.
    pub fn begin_quiet(&self) -> Quiet {
        Quiet(self.quiet.fetch_or(1, Ordering::SeqCst) | 1)
    }

    /// Returns whether no write has ended since `quiet` began.
    pub fn is_quiet(&self, quiet: Quiet) -> bool {
        self.quiet.load(Ordering::SeqCst) == quiet.0
    }

    /// The first table, after which the others are named.
    pub fn table(&self) -> &CaskTable {
        &self.tables[0].get().expect("the first table exists from the start").cask
    }

    /// The store.
    pub const fn store(&self) -> &Store {
        &self.store
    }
}
