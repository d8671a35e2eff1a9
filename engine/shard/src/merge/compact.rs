//! Keeps the files of a small shard close to the size of its live records, while it is idle or closed.
//!
//! The reserve for merges is as large as the largest data file, and a former segment may hold all rows of a small shard.
//! So such a shard divides its large files, and tolerates less dead space than a large one, for which both cost too much.

use crate::shard::Shard;
use slotcask_format::hint::HintEntry;
use slotcask_format::manifest::DataFileState;

/// The live records of a small shard fill at most this many segments.
const SMALL_SEGMENTS: u64 = 8;
/// Its files hold this part of them, but at least [`FILE_SIZE_MIN`] bytes or a segment.
const FILE_PART: u64 = 16;
const FILE_SIZE_MIN: u64 = 1 << 20;
/// Data files, hints and reserve should take at most this many tenths of the live records, plus the smallest files.
const GOAL_TENTHS: u64 = 14;

/// Bytes of data files with their hints, and of the reserve that merges them.
pub(crate) fn bytes_with_reserve(data: &[DataFileState]) -> u64 {
    let files = data.iter().map(|file| file.end + file.records * HintEntry::SIZE as u64);
    files.sum::<u64>() + data.iter().map(|file| file.end).max().unwrap_or(0)
}

impl Shard {
    /// Bytes of the live records of cask tables.
    pub(crate) fn live_bytes(&self) -> u64 {
        self.lock().state_ref().usage.all().map(|(_, file)| file.live_bytes).sum()
    }

    /// True if copying all live records of cask tables takes only a moment.
    pub(crate) fn is_small(&self) -> bool {
        self.compact_file_size().is_some()
    }

    /// The size of the files that a small shard writes while it frees its space. `None` in a large shard.
    pub(super) fn compact_file_size(&self) -> Option<u64> {
        let (live, segment_size) = (self.live_bytes(), self.log.config().segment_size);
        let size = (live / FILE_PART).max(FILE_SIZE_MIN.min(segment_size));
        (live <= SMALL_SEGMENTS * segment_size).then_some(size)
    }

    pub(super) fn is_above_goal(&self, data: &[DataFileState]) -> bool {
        bytes_with_reserve(data) > self.live_bytes() * GOAL_TENTHS / 10 + 2 * FILE_SIZE_MIN
    }
}
