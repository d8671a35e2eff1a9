//! What an archiver needs from a store or a cluster.

use crate::error::Result;
use crate::objects::{Line, Pieces};

/// The streams of records that an archiver uploads: the logs of a store's shards, or the Raft log. A position is the
/// number of a stream's last record. Several threads call the methods.
pub trait Source: Send + Sync {
    /// The epoch or term in which this source leads; `None` if it does not. Returns at once.
    fn tenure(&self) -> Option<u64>;

    /// Describes a new line of this source, without a parent.
    ///
    /// # Errors
    /// Errors of the store.
    fn line(&self) -> Result<Line>;

    /// Compares this source with the archive's newest line, which has the same kind and store. `ends` has the positions
    /// at the end of that line, and is empty if they are unknown.
    ///
    /// # Errors
    /// Errors of the store.
    fn standing(&self, line: &Line, ends: &[u64]) -> Result<Standing>;

    /// The time in milliseconds since 1970. It does not go back.
    fn now_ms(&self) -> u64;

    /// Waits until all accepted records can be read.
    ///
    /// # Errors
    /// Errors of the store, or the loss of the lead.
    fn moment(&self) -> Result<Moment>;

    /// Creates a reader of the streams.
    fn reader(&self) -> Box<dyn LogReader>;

    /// Keeps the records after these positions, instead of those kept so far. Keeps all for an empty list.
    fn hold(&self, after: &[u64]);

    /// Keeps no records any more.
    fn release(&self);

    /// Bytes of disk that the kept records cost.
    fn held_bytes(&self) -> u64;

    /// Called several times a second while the source does not lead, so that it can keep its latest records.
    fn stand_by(&self) {
        self.release();
    }

    /// Begins a base.
    ///
    /// # Errors
    /// Errors of the store.
    fn base(&self) -> Result<Box<dyn BaseReader>>;
}

/// The relation of a source to the end of an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The source has the archive's last records in its history, and can read those after them.
    Continues,
    /// The source succeeds the last writer, but its log cannot continue the archive.
    NeedsBase,
    /// The source must not write without a take-over. The text completes a sentence about the archive.
    Refused(&'static str),
}

/// The end of all streams at one time.
#[derive(Debug, Clone)]
pub struct Moment {
    /// No record after `ends` is dated this time or earlier.
    pub time_ms: u64,
    /// The position of each stream.
    pub ends: Vec<u64>,
}

/// Reads the streams of a source.
pub trait LogReader: Send {
    /// Appends the records after `after` that have one time to `out`. Returns the position after them, and that time.
    /// The caller knows from a [`Moment`] that there are some.
    ///
    /// # Errors
    /// [`crate::Error::LogGone`]; errors of the store.
    fn read(&mut self, stream: usize, after: u64, out: &mut Vec<u8>) -> Result<(u64, u64)>;
}

/// Reads a base while writers continue: first the live records, then the log up to one moment.
pub trait BaseReader: Send {
    /// Appends about `max` bytes. Returns false if all records are read that can be read before the next call of
    /// [`BaseReader::choose`]; after that call, if the base is complete.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    fn read(&mut self, max: usize, out: &mut Pieces) -> Result<bool>;

    /// Makes the current state the content of the base. Returns its moment, whose time is that of the call, and the
    /// description of the store.
    ///
    /// # Errors
    /// Errors of the store.
    fn choose(&mut self) -> Result<(Moment, Vec<u8>)>;

    /// Lets the store merge its files until the next read.
    fn pause(&mut self);

    /// Bytes of disk that the log costs which the base still has to read.
    fn held_bytes(&self) -> u64;
}
