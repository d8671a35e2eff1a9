//! The interface through which cursors read a log.

use crate::config::LogIdent;
use crate::error::Result;
use crate::reader::cursor::Gone;
use crate::reader::recent::Flush;
use slotcask_io::File;
use std::sync::Arc;

/// A readable log, either open for writing or closed.
pub(crate) trait Source {
    /// Store and shard of the log.
    fn ident(&self) -> &LogIdent;

    /// Full size of a segment in bytes.
    fn segment_size(&self) -> u64;

    /// Highest durable sequence. All flushes up to this sequence are in their segments.
    fn durable(&self) -> u64;

    /// The flush that holds `sequence`, if it is in memory.
    fn recent(&self, sequence: u64) -> Option<Arc<Flush>>;

    /// Generation of the segment that holds `sequence`.
    fn find(&self, sequence: u64) -> Result<u64, Gone>;

    /// Opens the file of a segment. The segment may leave the log and be overwritten at any time, so only data with a
    /// valid checksum counts.
    fn open(&self, generation: u64) -> Result<Arc<dyn File>>;
}
