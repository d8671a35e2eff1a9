//! The interface between an archiver and its store or cluster.

use crate::error::Result;
use crate::objects::{Line, Pieces};
use std::time::Duration;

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

    /// Compares this source with the archive's newest line, which has the same kind and store. `end` has the positions
    /// and the fingerprint at the end of that line, if they are known.
    ///
    /// # Errors
    /// Errors of the store.
    fn standing(&self, line: &Line, end: Option<(&[u64], u64)>) -> Result<Standing>;

    /// Returns whether this source may run on a snapshot that was taken while the writer of `line` ran. A source cannot
    /// tell that from a crash. `ends` has the positions at the end of the archive, if they are known.
    fn may_be_clone(&self, _line: &Line, _ends: &[u64]) -> bool {
        false
    }

    /// Records that a watched line has this `end`, dated `end_ms`. Returns the time between the first such record and the
    /// present start.
    fn note_watched(&self, _end: &str, _end_ms: u64) -> Duration {
        Duration::ZERO
    }

    /// A number that tells the records at these positions from those of another history. It is 0 if the later records
    /// are gone. A store needs none.
    fn fingerprint(&self, _ends: &[u64]) -> u64 {
        0
    }

    /// The milliseconds by which the dates are ahead of a store's own time. Chunks have them in place of a fingerprint.
    fn offset_ms(&self) -> Option<i64> {
        None
    }

    /// Returns whether the wall clock was set forward after this time of the store, also before its present start.
    fn has_stepped_since(&self, _time_ms: u64) -> bool {
        false
    }

    /// The date since which the offset is known to hold.
    fn steady_since_ms(&self) -> u64 {
        0
    }

    /// The time in milliseconds since 1970. It follows the wall clock, also when that is set.
    fn now_ms(&self) -> u64;

    /// A time that is not before that of any record that can be read, and that later moments reach.
    fn written_ms(&self) -> u64 {
        self.now_ms()
    }

    /// Announces the last upload before a stop.
    fn finish(&self) {}

    /// Waits until all accepted records can be read.
    ///
    /// # Errors
    /// Errors of the store, or the loss of the lead.
    fn moment(&self) -> Result<Moment>;

    /// Returns whether the records between these positions change a row. Other records wait for the next chunk.
    fn has_changes(&self, after: &[u64], ends: &[u64]) -> bool {
        ends.iter().zip(after).any(|(end, after)| end > after)
    }

    /// Creates a reader of the streams.
    fn reader(&self) -> Box<dyn LogReader>;

    /// The positions up to which records can be read now. Does not wait for other machines.
    fn ends(&self) -> Vec<u64>;

    /// Keeps the records after these positions, instead of those kept so far. Keeps all for an empty list.
    fn hold(&self, after: &[u64]);

    /// Keeps no records any more.
    fn release(&self);

    /// Bytes of disk that the kept records cost; `u64::MAX` if a limit of the source has dropped some.
    fn held_bytes(&self) -> u64;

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
#[derive(Debug, Clone, Default)]
pub struct Moment {
    /// No record after `ends` is dated this time or earlier.
    pub time_ms: u64,
    /// The position of each stream. With waves, a wave ends there.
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

    /// The wave of the records that were read last, which are then its whole part. `None` without waves.
    fn wave(&self) -> Option<Wave> {
        None
    }
}

/// Identifies a wave: flushes of several streams that count only together. A later wave compares greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wave {
    /// Its epoch. The time of a store may be reset between epochs.
    pub epoch: u32,
    /// Its time by the store's own clock.
    pub time_ms: u64,
    /// The records of all streams up to its end, which tell the waves of one millisecond apart.
    pub records: u64,
}

/// Reads a base while writers continue: the live records, and the log up to a moment after them.
pub trait BaseReader: Send {
    /// Appends about `max` bytes of live records. Returns false if all were read.
    ///
    /// # Errors
    /// Errors of the store.
    fn read_live(&mut self, max: usize, out: &mut Pieces) -> Result<bool>;

    /// Appends records of the log. Returns false if there are none now; after [`BaseReader::choose`], if all up to the
    /// moment were read.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    fn read_log(&mut self, out: &mut Pieces) -> Result<bool>;

    /// Makes the current state the content of the base. Returns its moment, whose time is that of the call, and the
    /// description of the store.
    ///
    /// # Errors
    /// Errors of the store.
    fn choose(&mut self) -> Result<(Moment, Vec<u8>)>;

    /// [`Source::offset_ms`] at the chosen moment.
    fn offset_ms(&self) -> i64 {
        0
    }

    /// Lets the store merge its files until the next read of live records.
    fn pause(&mut self);

    /// Returns whether the store needs a pause: its disk is nearly full, or its garbage has grown by `max` bytes.
    fn blocks_merges(&self, max: u64) -> bool;

    /// Bytes of disk that the log costs which the base still has to read.
    fn held_bytes(&self) -> u64;
}
