//! Interface between the hub and a store.

use crate::event::Previous;
use crate::position::{EpochMark, Place};
use crate::scope::Routing;
use slotcask_format::StoreId;
use slotcask_format::record::Record;
use std::time::Duration;

/// Identity of the watched store.
#[derive(Debug, Clone, Copy)]
pub struct Ident {
    /// Id shared by all copies of the store.
    pub store: StoreId,
    /// Placement of its keys.
    pub routing: Routing,
    /// Seed of the key hashes in expiry records.
    pub hash_seed: u64,
}

/// Consecutive durable records: whole batches of one epoch and one flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// Sequence of the last record.
    pub last: u64,
    /// Epoch of the records.
    pub epoch: u32,
    /// Time at which the records became durable, in milliseconds since 1970.
    pub time_ms: u64,
}

/// Reason for a failed read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    /// The records have left the log and its kept history.
    Gone,
    /// The log is damaged, or the disk failed.
    Failed(String),
}

/// Whether a watch can continue from a position in a shard's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The following records can be read, or are yet to be written.
    Kept,
    /// The following records were removed from the log.
    Gone,
    /// The position belongs to another history, which diverges from the shard's history after this sequence.
    Parted(u64),
}

/// A watched store. No method waits for a flush.
pub trait Source {
    /// Reader of a shard's log.
    type Reader;

    /// Identity of the store.
    fn ident(&self) -> Ident;

    /// Last accepted sequence of a shard.
    fn accepted(&self, shard: u8) -> u64;

    /// Highest durable sequence of a shard.
    fn durable(&self, shard: u8) -> u64;

    /// First readable sequence of a shard.
    fn oldest(&self, shard: u8) -> u64;

    /// Identifies an epoch, the newest one if `number` is `None`.
    fn epoch(&self, number: Option<u32>) -> EpochMark;

    /// Returns whether a watch can continue from `place` on a shard.
    fn standing(&self, shard: u8, place: Place) -> Standing;

    /// Creates a reader that starts at sequence `from`.
    ///
    /// # Errors
    /// [`ReadError::Gone`].
    fn reader(&self, shard: u8, from: u64) -> Result<Self::Reader, ReadError>;

    /// Appends the next run to `out`: at most `max` bytes, or a single batch if that batch is larger. Returns `None` at
    /// the durable end.
    ///
    /// # Errors
    /// [`ReadError`].
    fn read(
        &self,
        reader: &mut Self::Reader,
        max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Run>, ReadError>;

    /// Returns the value replaced by a put, a delete or an expiry.
    fn previous(&self, shard: u8, record: &Record<'_>) -> Previous;

    /// Tells the store how many watchers a table has, and how many of them request previous values.
    fn watched(&self, table: u32, watchers: usize, previous: usize);

    /// True if the source keeps its log for watchers, and wants to hear of them by [`Source::watchers_lack`].
    fn keeps_for_watchers(&self) -> bool {
        false
    }

    /// Reports that watchers of `table` lack the records after these sequences, one for each shard. With `is_all`, no
    /// watcher of the table lacks older ones.
    fn watchers_lack(&self, _table: u32, _after: &[u64], _is_all: bool) {}

    /// Monotonic time.
    fn now(&self) -> Duration;
}
