//! The interface between rows and engines. Rows are generic over it, so that measured loops contain no virtual calls.
//!
//! To add an engine: implement [`Engine`] in a file of `engines/`, and name the type in the table of `rows.rs`.

use crate::large::workload::Workload;
use crate::values::with_value;
use crate::workload::{Size, key, shuffled};
use std::ops::Bound::{self, Unbounded};
use std::path::Path;

pub use slotcask::Durability;

/// Any error of any engine.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
/// Result of a measurement.
pub type Outcome<T> = Result<T, Failure>;
/// A key of the published benchmark.
pub type LongKey = [u8; 24];
/// First and last key of a range.
pub type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);
/// Stores one of the rows of [`Engine::put_all`].
pub type Put<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Outcome<()>;

/// Up to `count` keys of a range.
#[derive(Debug, Clone, Copy)]
pub struct Scan<'a> {
    /// The range.
    pub bounds: Bounds<'a>,
    /// Maximum number of keys.
    pub count: usize,
}

impl Scan<'_> {
    /// The whole table.
    pub const ALL: Self = Self { bounds: (Unbounded, Unbounded), count: usize::MAX };
}

/// The kind of table that a store is opened for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Table {
    /// Keys of 16 bytes, values of 64.
    Fixed,
    /// Keys of 16 bytes, values of any length.
    Cask,
    /// The table of redb's published benchmark: sorted keys and values of any length, with atomic batches.
    Published,
    /// The table of the group `large`, which exceeds the memory. No engine compresses it.
    Large {
        /// Bytes of all keys and values.
        bytes: u64,
        /// Whether the phase accesses the table in key order, so that read-ahead helps.
        is_sequential: bool,
    },
}

/// How a store is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup {
    /// Kind of the store's only table.
    pub table: Table,
    /// When puts are acknowledged.
    pub durability: Durability,
    /// Whether the table keeps its keys in order, for engines that have both kinds.
    pub ordered: bool,
    /// Bytes of memory for values or blocks that were read; `None` for the engine's default.
    pub cache: Option<u64>,
    /// Number of shards of slotcask, if the row needs a certain number. The default is one.
    pub shards: Option<u32>,
    /// Whether the peers keep their default options. Otherwise they get the fastest ones for the row.
    pub has_defaults: bool,
}

impl Setup {
    /// A table without an order and with the engine's default cache.
    #[must_use]
    pub const fn new(table: Table, durability: Durability) -> Self {
        Self { table, durability, ordered: false, cache: None, shards: None, has_defaults: false }
    }
}

/// One store with one table.
pub trait Engine: Send + Sync + Sized + 'static {
    /// Name of the engine in reports.
    const NAME: &'static str;
    /// The engine gets 1/`SHARE` of the keys. Above 1 for engines that would otherwise need minutes.
    const SHARE: u64 = 1;

    /// The handle through which a thread reads: a snapshot, or the engine itself if it has no snapshots.
    type Reader<'a>
    where
        Self: 'a;

    /// Opens the store in `dir`, and creates it in an empty directory.
    fn open(dir: &Path, setup: Setup) -> Outcome<Self>;

    /// A reader of the current contents.
    fn reader(&self) -> Outcome<Self::Reader<'_>>;

    /// Passes the value of a key to a closure, in the cheapest way that the engine offers.
    fn get<T>(
        reader: &Self::Reader<'_>,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Outcome<Option<T>>;

    /// Stores a value. Returns when it is as durable as the store requires.
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()>;

    /// Makes all puts durable, or at least hands them to the file system.
    fn sync(&self) -> Outcome<()> {
        self.settle()
    }

    /// Syncs everything, and waits for background work if the engine supports that.
    fn settle(&self) -> Outcome<()>;

    /// Closes cleanly.
    fn close(self) -> Outcome<()> {
        self.settle()
    }

    /// Passes the pairs of a scan to `each`, in the order that is cheapest for the engine.
    fn pairs(_: &Self::Reader<'_>, _: Scan<'_>, _each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        Err(format!("{} has no order of keys", Self::NAME).into())
    }

    /// Passes the keys of a scan to `each`, without values if the engine can omit them.
    fn keys(reader: &Self::Reader<'_>, scan: Scan<'_>, mut each: impl FnMut(&[u8])) -> Outcome<()> {
        Self::pairs(reader, scan, |key, _| each(key))
    }

    /// Stores all rows that `rows` passes on, in the fastest way: B-trees use one commit.
    fn put_all(&self, rows: impl FnOnce(Put<'_>) -> Outcome<()>) -> Outcome<()> {
        rows(&mut |key, value| self.put(key, value))
    }

    /// Stores the first `keys` rows of the workload with [`Engine::put_all`]. Not measured.
    fn fill(&self, size: Size, keys: u64) -> Outcome<()> {
        self.put_all(|put| {
            (0..keys).try_for_each(|at| with_value(at, 0, size.len, |value| put(&key(at), value)))
        })
    }

    /// Number of records that this opening has read from a log, if the engine counts them.
    fn records_recovered(&self) -> u64 {
        0
    }

    /// Updates a fixed table of `keys` keys until a recovery after a kill would take as long as possible.
    fn make_dirty(&self, keys: u64, seed: u64) -> Outcome<()> {
        let mut numbers = shuffled(keys, seed).into_iter().take(100_000);
        numbers.try_for_each(|number| Size::FIXED.put(self, number.into(), 1))
    }
}

/// The phases of the published benchmark, for the engines that support them. All writes of a call are synced when it
/// returns.
pub trait Published: Engine {
    /// Stores many pairs, in one transaction if the engine has no limit on its size.
    fn load(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()>;

    /// Like [`Published::load`], for ascending keys after all existing ones. Uses the engine's special method for this
    /// case, if it has one.
    fn append(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.load(pairs)
    }

    /// Like [`Published::load`], to replace removed rows between two phases. Not measured.
    fn refill(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.load(pairs)
    }

    /// Stores all pairs or none.
    fn commit(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.load(pairs)
    }

    /// Removes keys.
    fn remove(&self, keys: impl Iterator<Item = LongKey>) -> Outcome<()>;

    /// Removes the pairs for which `keep` returns false; returns their number.
    fn retain(&self, keep: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64>;

    /// Removes the pairs of a range for which `take` returns true, and reads each of them; returns their number.
    fn extract(&self, bounds: Bounds<'_>, take: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64>;

    /// Removes `count` pairs, alternating between the lowest and the highest key. Passes each pair to `each`.
    fn pop(&self, count: u64, each: impl FnMut(&[u8], &[u8])) -> Outcome<()>;

    /// Frees unused disk space.
    fn compact(self, dir: &Path) -> Outcome<Self>;
}

/// The phases of the group `large`, for the engines that keep their keys on disk.
pub trait Large: Engine {
    /// False for B-trees, whose random load would take hours.
    const LOADS_RANDOMLY: bool;

    /// Creates a store in the empty `dir`, and loads all rows in key order, in the engine's fastest way.
    fn load_sorted(dir: &Path, setup: Setup, workload: &Workload) -> Outcome<Self>;

    /// Passes all rows to `each`, in key order.
    fn scan(&self, each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        Self::pairs(&self.reader()?, Scan::ALL, each)
    }

    /// Merges all files. No-op for B-trees, whose sorted load fills the pages.
    fn merge(&self) -> Outcome<()> {
        Ok(())
    }
}
