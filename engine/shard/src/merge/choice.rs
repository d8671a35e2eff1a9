//! Decides which data files to merge, and when.

use crate::error::Result;
use crate::file_usage::{FileUsage, FileUse};
use crate::merge::Room;
use crate::merge::sorting::{Quiet, SORTED_FILE_SIZE_MAX};
use crate::shard::{Shard, Upkeep};
use slotcask_cask::ENTRIES_PER_TOMBSTONE;
use slotcask_format::hint::HintEntry;
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::sorted::ROW_BLOCK_LEN_MAX;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// At rest, a merge is due when it would free more than half a segment plus this share of the needed data, in thousandths.
const DUE_PERMILLE: u64 = 280;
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
/// are `SMALL_FILES` of them. A small shard keeps the [smaller files](super::compact) that it has written on purpose.
const SMALL_FILES: usize = 8;
/// A merge that must read hints takes further files of tombstones along, up to this many files and segments in all.
const ALONG_FILES_MAX: usize = 64;
const ALONG_SEGMENTS_MAX: u64 = 8;
/// A choice visits all data files. The next one waits until this many bytes have died for each file.
const DIED_PER_FILE: u64 = 256;

/// Facts about the data files, which save rounds of upkeep from visiting them.
#[derive(Debug, Default)]
pub struct Choice {
    /// The last choice, if it selected no file.
    in_vain: Option<InVain>,
    quiet: Quiet,
    /// A value of [`Shard::files_version`], and the size of the largest data file at that time.
    pub(super) largest: Option<(u64, u64)>,
    /// Small files whose dead puts have made a checkpoint read segments without live records.
    pub(super) hindering: Vec<u64>,
}

#[derive(Debug, Clone, Copy)]
struct InVain {
    files_version: u64,
    /// Value of [`FileUsage::died_bytes`] beyond which another choice is due.
    died_max: u64,
    /// Some files are sorted once the shard is quiet and the disk has room.
    has_unsorted: bool,
    /// The shard had the slack of a load.
    was_loaded: bool,
}

/// The files for a merge.
#[derive(Debug, Default)]
struct Chosen {
    files: BTreeSet<u64>,
    /// The dead bytes for which they were chosen.
    gain: u64,
    /// The merge must check its tombstones, because they are most of its gain.
    must_judge: bool,
}

/// The size of data files on disk, split into the bytes that a merge would free (`gain`) and the
/// bytes that are still needed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Worth {
    pub gain: u64,
    pub needed: u64,
    /// Needed bytes, excluding tombstones.
    live: u64,
    /// The part of `gain` that a merge frees only if it checks the tombstones against hints.
    tombstones: u64,
    /// The file has more bytes of live records than of tombstones.
    is_mostly_puts: bool,
}

impl Worth {
    /// Computes the split for one file. `kept` bytes of its tombstones count as needed.
    fn of(state: &DataFileState, used: &FileUse, kept: u64) -> Self {
        let size = state.end;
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
        let tombstones = (used.tombstone_bytes - kept).min(gain);
        let is_mostly_puts = used.live_bytes > used.tombstone_bytes;
        Self { gain, needed, live: used.live_bytes.min(needed), tombstones, is_mostly_puts }
    }

    fn size(self) -> u64 {
        self.gain + self.needed
    }

    /// Rates a file for a merge: its dead bytes per needed byte, times the root of its age. The records of a young file
    /// still die fast, so waiting saves copies; those of an old one stay (after Rosenblum and Ousterhout: The Design and
    /// Implementation of a Log-Structured File System, 1992). `None` if the file frees too little.
    fn merit(self, age: u64) -> Option<u64> {
        let needed = (self.needed * 1000 / self.size().max(1)) as f64;
        let merit = (1000.0 - needed) / needed * (age as f64).sqrt();
        (self.gain * 1000 >= self.size() * GAIN_PERMILLE).then_some((merit * 1000.0) as u64)
    }

    /// Returns the number of dead bytes that are tolerated at rest.
    pub(super) fn left(self, segment_size: u64) -> u64 {
        // If most of the needed data is tombstones, lower the threshold: a tombstone can be dropped only after a merge
        // has removed the puts that it deletes.
        self.needed.min(self.live * 8) * DUE_PERMILLE / 1000 + segment_size / 2
    }
}

impl FileUsage {
    /// Returns the split for all data files together, and for each file that can be merged.
    pub(super) fn worth(&self, data: &[DataFileState]) -> (Worth, Vec<(DataFileState, Worth)>) {
        let mut all = Worth::default();
        let needs = self.needs(data, data.iter().map(|file| file.end).sum());
        let each = data.iter().filter(|file| !self.is_unreadable(file.generation)).map(|file| {
            let used = self.of(file.generation);
            let mut worth =
                Worth::of(file, &used, needs.part(file.generation, used.tombstone_bytes));
            // The keys of a range delete take more space in the hint than in its record.
            let keys = self.removed_keys(file.generation) - used.tombstones;
            let listed = keys * HintEntry::SIZE as u64;
            let unneeded = listed - needs.part(file.generation, listed);
            worth.gain += unneeded;
            worth.tombstones += unneeded;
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
    /// A number that changes whenever the list of data files does.
    pub(crate) fn files_version(&self) -> u64 {
        let figures = self.figures.lock();
        figures.checkpoints + figures.merges
    }

    /// Begins a merge if one is due. Returns whether it did. Visits the data files only if their list has changed, or in
    /// an `idle` round after records have died or a load has ended.
    pub(crate) fn begin_merge_if_due(&self, upkeep: &mut Upkeep, idle: bool) -> Result<bool> {
        let (last, died) = {
            let guard = self.lock();
            (guard.last_sequence(), guard.state_ref().usage.died_bytes)
        };
        let is_quiet = upkeep.choice.quiet.note(self.env.clock.monotonic(), last);
        let (files_version, is_thorough) = (self.files_version(), upkeep.freeing.is_merging);
        let is_loaded = upkeep.backlog.is_loaded();
        let still_holds = |last: InVain| {
            let may_sort = || last.has_unsorted && is_quiet && self.has_room_to_sort();
            let has_rested = last.was_loaded && !is_loaded;
            last.files_version == files_version
                && !(idle && (died > last.died_max || has_rested || may_sort()))
        };
        if !is_thorough && upkeep.choice.in_vain.is_some_and(still_holds) {
            return Ok(false);
        }
        upkeep.choice.in_vain = None;
        if self.begin_chosen_merge(upkeep)? {
            return Ok(true);
        }
        let data = self.log.data_files();
        self.log.set_behind(0);
        let chosen = self.choose_unsorted(&data);
        let has_unsorted = !chosen.is_empty();
        if !(has_unsorted && is_quiet && self.has_room_to_sort()) {
            let died_max = died + data.len() as u64 * DIED_PER_FILE;
            upkeep.choice.in_vain =
                Some(InVain { files_version, died_max, has_unsorted, was_loaded: is_loaded });
            return Ok(false);
        }
        self.begin_merge(upkeep, &data, &chosen, (Room::Free, false))?;
        Ok(true)
    }

    /// Begins a merge if the data files have enough dead space, or the wrong sizes. Returns whether it did.
    pub(crate) fn begin_chosen_merge(&self, upkeep: &mut Upkeep) -> Result<bool> {
        let data = self.log.data_files();
        let Chosen { files, gain, must_judge } = self.choose(&data, upkeep);
        if files.is_empty() {
            return Ok(false);
        }
        self.begin_merge(upkeep, &data, &files, (Room::Free, must_judge))?;
        upkeep.merge.iter_mut().for_each(|merge| merge.gain = gain);
        Ok(true)
    }

    /// Selects the files for the next merge; none if it is not due. While the shard frees its space, a merge is due even
    /// if it frees less than half a segment.
    fn choose(&self, data: &[DataFileState], upkeep: &mut Upkeep) -> Chosen {
        let (backlog, is_thorough) = (&mut upkeep.backlog, upkeep.freeing.is_merging);
        let segment_size = self.log.config().segment_size;
        let (all, mut files) = self.lock().state_ref().usage.worth(data);
        self.fit_slack(backlog, all);
        let mut chosen = BTreeSet::new();
        // Generations count the files that the shard has begun, so they measure age, also across openings.
        let newest = data.iter().map(|file| file.generation).max().unwrap_or(0);
        let oldest = data.iter().map(|file| file.generation).min().unwrap_or(0);
        let merit = |file: &DataFileState, worth: &Worth| {
            // No write makes a tombstone die, so waiting does not pay.
            let born = if worth.is_mostly_puts { file.generation } else { oldest };
            worth.merit(newest - born + 1)
        };
        // Among equals, older records come first: while they exist, newer files must keep their deletes.
        files.sort_by_cached_key(|(file, worth)| (Reverse(merit(file, worth)), file.sequence_min));
        let (slack, margin) = match is_thorough {
            true => (0, segment_size / THOROUGH_PART),
            false => (backlog.tolerated(), segment_size),
        };
        let compact_size = self.compact_file_size();
        let is_tight = is_thorough && compact_size.is_some() && self.is_above_goal(data);
        let mut due =
            if is_tight { all.gain } else { all.gain.saturating_sub(all.left(0) + slack) };
        let (mut gain, mut tombstones) = (0, 0);
        if is_tight || all.gain > all.left(margin) + slack {
            for (file, worth) in files.iter().take(WASTEFUL_MAX) {
                if due == 0 || merit(file, worth).is_none() {
                    break;
                }
                chosen.insert(file.generation);
                due = due.saturating_sub(worth.gain);
                (gain, tombstones) = (gain + worth.gain, tombstones + worth.tombstones);
            }
        }
        let must_judge = 2 * tombstones > gain;
        if must_judge {
            self.take_along(&files, &mut chosen);
            let taken = files.iter().filter(|(file, _)| chosen.contains(&file.generation));
            gain = taken.map(|(_, worth)| worth.gain).sum();
        }
        if let Some(size) = compact_size.filter(|_| is_tight && chosen.is_empty()) {
            // The reserve is as large as the largest file. A merge cannot divide one record.
            let size_max = 2 * size + ROW_BLOCK_LEN_MAX as u64;
            let large = files.iter().filter(|(file, _)| file.end > size_max && file.records > 1);
            let largest = large.max_by_key(|(file, _)| file.end);
            chosen.extend(largest.map(|(file, _)| file.generation));
        }
        let hindering = std::mem::take(&mut upkeep.choice.hindering);
        chosen
            .extend(files.iter().map(|(it, _)| it.generation).filter(|it| hindering.contains(it)));
        let small_size = segment_size / SMALL_FILES as u64;
        let small_size = compact_size.map_or(small_size, |size| small_size.min(size / 2));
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
        Chosen { files: chosen, gain, must_judge }
    }

    /// Adds files that are mostly unneeded tombstones, until these are worth the reading of all hints.
    fn take_along(&self, files: &[(DataFileState, Worth)], chosen: &mut BTreeSet<u64>) {
        let mut room = self.log.config().segment_size * ALONG_SEGMENTS_MAX;
        let mut lacking =
            files.iter().map(|(file, _)| file.records).sum::<u64>() / ENTRIES_PER_TOMBSTONE;
        let guard = self.lock();
        // The chosen files come first.
        for (file, worth) in files {
            if !chosen.contains(&file.generation) {
                if lacking == 0 || chosen.len() >= ALONG_FILES_MAX {
                    break;
                }
                if 2 * worth.tombstones < worth.size() || worth.size() > room {
                    continue;
                }
                chosen.insert(file.generation);
            }
            room = room.saturating_sub(worth.size());
            lacking = lacking.saturating_sub(guard.state_ref().usage.removed_keys(file.generation));
        }
    }
}
