//! Identity and sizes of a log.

use slotcask_format::BLOCK_SIZE;
use slotcask_format::checksum::{Seed, StoreId};
use slotcask_format::file_name::shard_dir;
use slotcask_format::flush::{BATCH_LEN_MAX, FlushHeader, position_len};
use slotcask_format::record::record_seed;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A new segment starts at 1/`STEP_PART` of its full size, clamped to the two bounds below.
const STEP_PART: u64 = 8;
const STEP_LEAST: u64 = 3 * BLOCK_SIZE as u64;
const STEP_MIN_MAX: u64 = 128 << 10;
/// As the log grows, the initial size of a new segment is 1/`STEP_PART_OF_LOG` of the log's size, capped at
/// 1/`STEP_MAX_PART` of a full segment.
const STEP_PART_OF_LOG: u64 = 16;
const STEP_MAX_PART: u64 = 4;
/// A segment is short up to this part of its full size.
const SHORT_PART: u64 = 128;
/// A flush of a stream has up to this many times the usual size.
const STREAM_TIMES: usize = 8;

/// Identity and directory of a log.
#[derive(Debug, Clone)]
pub struct LogIdent {
    /// Id of the store.
    pub store: StoreId,
    /// Number of the shard.
    pub shard: u8,
    /// Directory of the shard.
    pub dir: PathBuf,
}

impl LogIdent {
    /// The identity of a shard of the store in `root`.
    #[must_use]
    pub fn new(root: &Path, store: StoreId, shard: u8) -> Self {
        Self { store, shard, dir: root.join(shard_dir(shard)) }
    }

    /// Returns the checksum seed of this shard's records.
    #[must_use]
    pub fn record_seed(&self) -> Seed {
        record_seed(self.store, self.shard)
    }
}

/// Sizes of a log.
#[derive(Debug, Clone)]
pub struct LogConfig {
    /// Full size of a segment in bytes; a multiple of the block size.
    pub segment_size: u64,
    /// Maximum number of segments on disk.
    pub segment_count: u32,
    /// Maximum bytes in one flush, unless a single batch is larger or the log streams.
    pub gather_size: usize,
    /// Maximum bytes of unflushed records before writers are blocked.
    pub queue_size_max: usize,
    /// Maximum bytes of kept history: segments that have left the log but stay readable. Rounded down to whole
    /// segments; 0 keeps none. Segments that serve as data files are also readable. They count against this limit only
    /// after a merge has replaced them. `None` keeps the size that the manifest records.
    pub history_size: Option<u64>,
    /// Replaces the limit that the manifest records; see [`slotcask_format::kept::Retention::limit`].
    pub history_limit: Option<Option<u64>>,
    /// Grace period after opening during which all existing history is kept, regardless of `history_size`. The grace
    /// period lets readers continue after a restart.
    pub history_time: Duration,
}

const fn whole_blocks(bytes: u64) -> u64 {
    bytes / BLOCK_SIZE as u64 * BLOCK_SIZE as u64
}

impl LogConfig {
    /// The configuration for segments of this size and number.
    #[must_use]
    pub fn new(segment_size: u64, segment_count: u32) -> Self {
        let gather_size = (segment_size - SEGMENT_DATA_OFFSET).min(512 << 10) as usize;
        Self {
            segment_size,
            segment_count,
            gather_size,
            queue_size_max: 16 * gather_size,
            history_size: None,
            history_limit: None,
            history_time: Duration::ZERO,
        }
    }

    /// Returns the maximum bytes of records in one atomic batch: the format's limit or the capacity
    /// of a segment, whichever is smaller.
    #[must_use]
    pub fn batch_len_max(&self) -> usize {
        let segment = (self.segment_size - SEGMENT_DATA_OFFSET) as usize - FlushHeader::SIZE;
        segment.min(BATCH_LEN_MAX)
    }

    /// As [`LogConfig::batch_len_max`], beside the position of a wave of this many shards. On the wire, their number
    /// precedes the position.
    #[must_use]
    pub fn wave_len_max(&self, shards: usize) -> usize {
        (self.batch_len_max() - position_len(shards)).min(BATCH_LEN_MAX - position_len(shards + 1))
    }

    /// Size of a flush while the log streams; `None` if the segments are too small for that.
    #[must_use]
    pub fn stream_size(&self) -> Option<usize> {
        let most = whole_blocks(self.segment_size / STEP_MAX_PART) as usize;
        Some(most.min(STREAM_TIMES * self.gather_size)).filter(|size| *size >= 2 * self.gather_size)
    }

    /// Initial size of a prepared segment. A segment grows while it is written.
    #[must_use]
    pub fn step_min(&self) -> u64 {
        let least = STEP_LEAST.min(self.segment_size);
        whole_blocks(self.segment_size / STEP_PART).clamp(least, STEP_MIN_MAX)
    }

    /// Bytes of a short segment, which openings read in less time than a checkpoint takes.
    #[must_use]
    pub fn short_size(&self) -> u64 {
        (self.segment_size / SHORT_PART).max(self.step_min())
    }

    /// Size of a prepared segment while the log holds `used` bytes.
    pub(crate) fn step_beside(&self, used: u64) -> u64 {
        let least = self.step_min();
        let most = whole_blocks(self.segment_size / STEP_MAX_PART).max(least);
        whole_blocks(used / STEP_PART_OF_LOG).clamp(least, most)
    }

    /// Number of segments in a history of `size` bytes.
    pub(crate) fn history_segments(&self, size: u64) -> usize {
        usize::try_from(size / self.segment_size).unwrap_or(usize::MAX)
    }

    /// Bytes of log that ordinary writes may fill. Two segments are reserved: one for the next opening, and one for
    /// operations that free space.
    #[must_use]
    pub fn capacity_of_writes(&self) -> u64 {
        self.segment_size * u64::from(self.segment_count.saturating_sub(2).max(1))
    }

    /// Bytes of log that may be in use before all writes stop. One segment is reserved for the next opening.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        self.segment_size * u64::from(self.segment_count - 1)
    }
}
