//! Decides when merges write sorted files, and how large.
//!
//! A segment that leaves the log keeps its rows in the order of their writes. Sorting them at once would write each row
//! twice, which halves the device's rate for writers. So a shard sorts them when it has been idle for a while, and only
//! if its files exceed the value cache, which serves the scans of a smaller table. Until then, scans of them are slow.

use crate::merge::FILE_PART;
use crate::shard::Shard;
use slotcask_cask::SortedLimits;
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::sorted::ROW_BLOCK_LEN_MAX;
use std::collections::BTreeSet;
use std::time::Duration;

/// Most bytes of rows in a sorted file of a merge.
pub(super) const SORTED_FILE_SIZE_MAX: u64 = 48 << 20;
/// Sorted files may be smaller than a segment by this factor, down to [`FILE_SIZE_MIN`]. The reserve shrinks with them.
const SEGMENT_PART: u64 = 8;
const FILE_SIZE_MIN: u64 = 1 << 20;
/// A run begins a sorted file if it has this many bytes, or this part of a segment.
const RUN_MIN: u64 = 256 << 10;
const RUN_PART: u64 = 32;
/// Time without writes after which a shard sorts.
const QUIET_MIN: Duration = Duration::from_secs(2);
/// Maximum number of files that one merge sorts.
const INPUTS_MAX: usize = 4;
/// Sorting is optional, so it needs free space for this many segments.
const SEGMENTS_FREE: u64 = 32;

/// The last sequence of the log, and the time since which it is the last.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Quiet(Option<(u64, Duration)>);

impl Quiet {
    /// Notes the last sequence at `now`. Returns whether the shard has been quiet for long enough to sort.
    pub(super) fn note(&mut self, now: Duration, last: u64) -> bool {
        let since = self.0.filter(|(before, _)| *before == last).map_or(now, |(_, since)| since);
        self.0 = Some((last, since));
        now >= since + QUIET_MIN
    }
}

impl Shard {
    /// Bytes of the shortest run that begins a sorted file. No run is that long in a shard that does not sort.
    pub(crate) fn run_min(&self) -> usize {
        if !self.options.sorts {
            return usize::MAX;
        }
        (self.log.config().segment_size / RUN_PART).min(RUN_MIN) as usize
    }

    /// The limits of the sorted files of a normal merge.
    pub(super) fn sorted_limits(&self) -> SortedLimits {
        let segment_size = self.log.config().segment_size;
        let least = (segment_size / SEGMENT_PART).max(segment_size.min(FILE_SIZE_MIN));
        let size = (self.live_bytes() / FILE_PART).clamp(least, segment_size * 4);
        SortedLimits { file_size: size.min(SORTED_FILE_SIZE_MAX), run_min: self.run_min() }
    }

    /// The former segments that mostly hold rows of ordered tables.
    fn unsorted(&self, data: &[DataFileState]) -> Vec<DataFileState> {
        let (guard, size_min) = (self.lock(), self.run_min() as u64);
        let usage = &guard.state_ref().usage;
        data.iter().filter(|file| usage.is_unsorted(file, size_min)).copied().collect()
    }

    /// The unsorted files, and the loaded files that are much larger than those of a merge. The reserve for merges must
    /// be as large as the largest file, which counts in a small store. Empty while disk space is short.
    pub(super) fn misshapen(&self, data: &[DataFileState]) -> Vec<DataFileState> {
        let size_max = 2 * self.sorted_limits().file_size + ROW_BLOCK_LEN_MAX as u64;
        let large = data.iter().filter(|it| it.origin == DataOrigin::Sorted && it.end > size_max);
        let mut files = self.unsorted(data);
        files.extend(large);
        if files.is_empty() || self.has_room_to_sort() { files } else { Vec::new() }
    }

    pub(super) fn has_room_to_sort(&self) -> bool {
        let free = self.env.disk.free_bytes(&self.log.ident().dir);
        let needed = self.log.config().segment_size * SEGMENTS_FREE;
        !self.log.is_refused() && free.is_none_or(|free| free >= needed)
    }

    /// Selects the files to sort once the shard is quiet and the disk has room.
    pub(super) fn choose_unsorted(&self, data: &[DataFileState]) -> BTreeSet<u64> {
        let size: u64 = data.iter().map(|file| file.end).sum();
        if size <= self.shelf.cache.limit() {
            return BTreeSet::new();
        }
        self.unsorted(data).iter().take(INPUTS_MAX).map(|file| file.generation).collect()
    }
}
