//! Decides which data files to merge, when to merge them, and how far merges are behind.

use crate::file_usage::{FileUsage, FileUse};
use crate::merge::sorting::SORTED_FILE_SIZE_MAX;
use crate::shard::Shard;
use slotcask_format::manifest::{DataFileState, DataOrigin};
use std::collections::BTreeSet;

/// A merge is due when it would free more than half a segment plus this share of the needed data, in thousandths.
const DUE_PERMILLE: u64 = 280;
/// Beyond that threshold, writers are throttled in proportion to the excess. They almost stop when
/// the excess reaches half a segment plus this share of the needed data, in thousandths.
const BEHIND_PERMILLE: u64 = 50;
/// A file is merged only if that frees at least this share of its size, in thousandths.
const GAIN_PERMILLE: u64 = 100;
/// A thorough merge tolerates this part of the usual half segment, which covers the headers of small files.
const THOROUGH_PART: u64 = 64;
/// Maximum number of files that one merge selects for their dead bytes. The outputs need additional
/// space until the merge ends.
const WASTEFUL_MAX: usize = 8;
/// Maximum number of files in one merge.
pub(super) const INPUTS_MAX: usize = 16;
/// A file is small if it is below 1/`SMALL_FILES` of a segment. Small files are merged once there
/// are `SMALL_FILES` of them.
const SMALL_FILES: usize = 8;

/// The size of data files on disk, split into the bytes that a merge would free (`gain`) and the
/// bytes that are still needed.
#[derive(Debug, Clone, Copy, Default)]
struct Worth {
    gain: u64,
    needed: u64,
    /// Needed bytes, excluding tombstones.
    live: u64,
}

impl Worth {
    /// Computes the split for one file. Its tombstones count as needed until half of the data that
    /// they may refer to has been deleted.
    fn of(state: &DataFileState, used: &FileUse, deletes_are_needed: bool) -> Self {
        let size = state.end;
        let kept = if deletes_are_needed { used.tombstone_bytes } else { 0 };
        let needed = (used.live_bytes + kept).min(used.bytes);
        let gain = match state.origin {
            // This includes the padding of small flushes.
            DataOrigin::Sealed => size.saturating_sub(needed),
            // The uncounted records belong to tables that were dropped before the hint was rebuilt.
            DataOrigin::Merged if used.records < state.records => size.saturating_sub(needed),
            // The sizes in `used` are those of records, rounded up, so the result is scaled to the size of the file.
            DataOrigin::Sorted if used.records < state.records => {
                let share = u128::from(needed) * u128::from(used.records);
                let whole = u128::from(used.bytes.max(1)) * u128::from(state.records);
                size - (u128::from(size) * share / whole) as u64
            }
            DataOrigin::Merged | DataOrigin::Sorted => {
                let dead = u128::from(state.end) * u128::from(used.bytes - needed);
                (dead / u128::from(used.bytes.max(1))) as u64
            }
        };
        let needed = size - gain;
        Self { gain, needed, live: used.live_bytes.min(needed) }
    }

    fn size(self) -> u64 {
        self.gain + self.needed
    }

    /// Returns the number of dead bytes that are tolerated before a merge is due.
    fn left(self, segment_size: u64) -> u64 {
        // If most of the needed data is tombstones, lower the threshold: a tombstone can be dropped only after a merge
        // has removed the puts that it deletes.
        self.needed.min(self.live * 8) * DUE_PERMILLE / 1000 + segment_size / 2
    }
}

impl FileUsage {
    /// Returns the split for all data files together, and for each file that can be merged.
    fn worth(&self, data: &[DataFileState]) -> (Worth, Vec<(DataFileState, Worth)>) {
        let mut all = Worth::default();
        let total: u64 = data.iter().map(|file| file.end).sum();
        let without_need = self.without_need(data);
        let each = data.iter().filter(|file| !self.is_unreadable(file.generation)).map(|file| {
            let needed = self.gone_since(file.generation) < total / 2
                && !without_need.contains(&file.generation);
            let worth = Worth::of(file, &self.of(file.generation), needed);
            all.gain += worth.gain;
            all.needed += worth.needed;
            all.live += worth.live;
            (*file, worth)
        });
        let each = each.collect();
        (all, each)
    }
}

impl Shard {
    /// Selects the files for the next merge. Returns an empty set if none is due. With `is_thorough`, a merge is
    /// due even if it frees less than half a segment.
    pub(super) fn choose(&self, data: &[DataFileState], is_thorough: bool) -> BTreeSet<u64> {
        let segment_size = self.log.config().segment_size;
        let (all, mut files) = self.lock().state_ref().usage.worth(data);
        let mut chosen = BTreeSet::new();
        // Files with the smallest needed share come first, because they are the cheapest. Among equals, older files
        // come first: while they exist, newer files must keep their deletes.
        files.sort_unstable_by_key(|(file, worth)| {
            (worth.needed * 1000 / worth.size().max(1), file.sequence_min)
        });
        let mut due = all.gain.saturating_sub(all.left(0));
        if all.gain
            > all.left(if is_thorough { segment_size / THOROUGH_PART } else { segment_size })
        {
            for (file, worth) in files.iter().take(WASTEFUL_MAX) {
                if due == 0 || worth.gain * 1000 < worth.size() * GAIN_PERMILLE {
                    break;
                }
                chosen.insert(file.generation);
                due = due.saturating_sub(worth.gain);
            }
        }
        let small_size = segment_size / SMALL_FILES as u64;
        let small: Vec<u64> = files
            .iter()
            .filter(|(file, _)| match file.origin {
                DataOrigin::Sorted => file.end < small_size.min(SORTED_FILE_SIZE_MAX / 8),
                DataOrigin::Sealed | DataOrigin::Merged => file.end < small_size,
            })
            .map(|(file, _)| file.generation)
            .collect();
        if small.len() >= SMALL_FILES {
            chosen.extend(small.into_iter().take(INPUTS_MAX));
        }
        chosen
    }

    /// Throttles writers in proportion to the merge backlog, which bounds disk usage. No-op if a
    /// merge rate is configured. The caller holds the upkeep lock.
    pub(crate) fn note_behind(&self) {
        if self.options.merge_rate.is_some() {
            return;
        }
        if self.is_copied() {
            // Merges are paused for a copy, so throttling writers would not help.
            self.log.set_behind(0);
            return;
        }
        let segment_size = self.log.config().segment_size;
        let data = self.log.data_files();
        let (all, _) = self.lock().state_ref().usage.worth(&data);
        let beyond = all.gain.saturating_sub(all.left(segment_size));
        let most = all.needed * BEHIND_PERMILLE / 1000 + segment_size / 2;
        self.log.set_behind((beyond * 1000 / most.max(1)).min(1000) as u32);
    }
}
