//! Merges: move the live records of cask tables out of log segments and old data files, to free space.
//!
//! | job | trigger | result |
//! | --- | --- | --- |
//! | segments leave the log | a checkpoint | a segment that is at least half live becomes a data file, truncated to its content. From other segments, live records and needed tombstones are copied to new files |
//! | merge of data files | the files hold 1.28 times the needed bytes plus half a segment, or more under load (see `backlog`) | live records and needed tombstones are copied out of the files with the most dead space for their age (see `choice`) |
//! | freeing of space | the shard is idle or being closed (see `compact`) | as above, with less tolerance and smaller files |
//! | sorting | the shard is idle, and has many unsorted rows of ordered tables (see `sorting`) | former segments are merged into sorted files |
//! | merge on a full disk | no space is left | see `reclaim` |
//!
//! Rules:
//!  - One manifest record commits a merge, or a checkpoint together with its new files. The log is
//!    flushed first, so that records dropped as dead cannot become live again after a crash.
//!  - Keydirs are updated under the shard lock, 64 entries at a time. The old files are deleted
//!    afterwards; a reader that has one open can finish.
//!  - A segment leaves the log only after all of its flushes are written, including a final empty
//!    one. A segment with readers is deleted instead of reused.
//!  - A tombstone is needed while an older file may contain a put of its key. Checking that reads the hints of
//!    its table, so few tombstones are carried forward unchecked. They count as dead once half of all data has been
//!    replaced, or as far as they outnumber the dead puts, and a merge that is chosen for them checks them.
//!  - A segment's hint is built in memory while the segment is written (`file_usage`). If the hint would exceed 1/16 of
//!    the size of the records (1/4 under a load of overwrites), or if recovery has rewritten records in the segment, the
//!    hint is built later by reading the segment.
//!  - A file without live records or needed tombstones is not read (see `dead`).
//!  - Unreadable files are reported, and excluded from merges until the next opening.
//!  - Writers are held to about the rate of merges while these are behind, which bounds disk usage.
//!    `Options::merge_rate` turns this throttling off.

pub(crate) mod backlog;
pub(crate) mod choice;
pub(crate) mod compact;
mod dead;
pub(crate) mod job;
mod leaving;
pub(crate) mod loan;
mod reclaim;
mod removal;
mod sorting;

use crate::apply::{Change, Row};
use crate::error::{Error, Result};
use crate::file_usage::FileUse;
use crate::merge::job::{Due, MergeJob, MergeView, Stage};
use crate::shard::{Shard, Upkeep};
use crate::state::ShardState;
use choice::INPUTS_MAX;
use loan::Copied;
use parking_lot::MutexGuard;
use slotcask_cask::{
    CacheKey, CaskIdent, Frame, HintBuilder, Input, KeyHash, KeyPlace, Keydir, Limits, Location,
    Merge, Merged, MovesRead, Other, SortedLimits, View,
};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::mutants;
use slotcask_format::record::{Record, RecordKind};
use slotcask_format::sorted::ROWS_END_MAX;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Maximum duration of one sleep of a rate-limited merge.
const SLEEP_MAX: Duration = Duration::from_millis(10);
/// Interval at which a thread checks whether another thread's merge has ended.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
/// An output file holds up to 1/`FILE_PART` of the shard's live data, clamped as in
/// `Shard::limits`.
const FILE_PART: u64 = 32;
/// Maximum size of an output file in bytes, unless a segment is larger.
const DATA_FILE_SIZE_MAX: u64 = 256 << 20;
/// Maximum size of an output file in reserved space.
const RESERVED_FILE_SIZE_MAX: u64 = 1 << 30;
/// Number of keydir entries to update while holding the shard lock.
const MOVES_PER_HOLD: usize = 64;
/// Number of entries to prefetch in advance.
const MOVES_AHEAD: usize = 8;
/// Number of keydir entries to update in one step of a merge.
const MOVES_PER_STEP: usize = 1 << 16;
/// A merge that has read fewer bytes than this runs to completion even if the store is closing.
const GIVE_UP_BYTES: u64 = 1 << 20;

/// The data files and copies that result from the segments that a checkpoint removes from the log.
#[derive(Debug, Default)]
pub struct DepartingSegments {
    /// The new data files.
    data: Vec<DataFileState>,
    pub(crate) merged: Merged,
    /// Segments that are no longer needed: they had no cask records, or their needed records were copied.
    gone: Vec<u64>,
}

/// Where a merge writes its output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Room {
    /// New files in free disk space.
    Free,
    /// New files, although the disk is full and no space is reserved.
    None,
    /// The reserved space.
    Reserve,
}

/// Result of a step of a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The merge is not complete.
    More,
    /// The merge has ended. Holds the number of bytes written, or `None` if it was cancelled.
    Ended(Option<u64>),
}

impl DepartingSegments {
    /// Returns the bytes processed: the new data files plus the bytes read for copying.
    pub(crate) fn bytes(&self) -> u64 {
        self.data.iter().map(|file| file.end).sum::<u64>() + self.merged.bytes_read
    }
}

/// A merge's view of the shard.
struct ShardView<'a> {
    shard: &'a Shard,
    seen: &'a MergeView,
}

impl View for ShardView<'_> {
    fn location(&self, table: u32, hash: KeyHash) -> Option<Location> {
        self.seen.keydirs.get(&table)?.0.get(hash)
    }

    fn prefetch(&self, table: u32, hash: KeyHash) {
        if let Some((keydir, _)) = self.seen.keydirs.get(&table) {
            keydir.prefetch(hash);
        }
    }

    fn holds(&self, record: &Record<'_>) -> bool {
        let known = self.seen.keydirs.get(&record.table);
        known.is_some_and(|(_, void_until)| record.sequence > *void_until)
            && self.seen.history.holds(self.shard.number, record.epoch, record.sequence)
    }

    fn is_ordered(&self, table: u32) -> bool {
        self.seen.keydirs.get(&table).is_some_and(|(keydir, _)| keydir.ordered().is_some())
    }

    fn is_compressed(&self, table: u32) -> bool {
        self.seen.compressed.contains(&table)
    }

    fn now_ms(&self) -> u64 {
        self.shard.timer.now_ms(&self.shard.env)
    }

    fn keeps_expired(&self, table: u32) -> bool {
        self.shard.names_expired(table) && !mutants::active("store_merge_expires_silently")
    }

    fn hash_seed(&self) -> u64 {
        self.shard.hash_seed
    }

    fn generation(&self) -> u64 {
        self.shard.log.give_generation()
    }

    fn is_in_memory(&self, generation: u64, bytes: Range<u64>) -> bool {
        self.shard.log.files().images().holds_some_of(generation, bytes)
    }
}

impl MergeView {
    /// Like [`View::holds`], for all records of an in-memory hint at once. Returns false if the hint's summary cannot
    /// prove that every record is valid.
    fn holds_all(&self, shard: u8, listing: &HintBuilder) -> bool {
        let state = listing.state();
        let known = |table: u32| {
            let known = self.keydirs.get(&table);
            known.is_some_and(|(_, void_until)| state.sequence_min > *void_until)
        };
        listing.tables().all(known)
            && self.history.holds(shard, state.epoch_max, state.sequence_max)
    }
}

impl Shard {
    fn see(&self) -> MergeView {
        let (keydirs, compressed) = {
            let guard = self.lock();
            let state = guard.state_ref();
            let seen = |(table, keydir): (&u32, &Arc<Keydir>)| {
                let cleared = state.catalogue.tables.get(table)?.clear_sequence;
                Some((*table, (keydir.clone(), cleared)))
            };
            let tables = state.catalogue.tables.iter();
            let compressed = tables.filter(|(_, entry)| entry.schema.compression.is_some());
            (state.casks.iter().filter_map(seen).collect(), compressed.map(|(id, _)| *id).collect())
        };
        MergeView { keydirs, compressed, history: self.history.lock().clone() }
    }

    /// True if a merge should be cancelled, because the store is being closed or the shard has failed.
    fn gives_up(&self, merge: &Merge) -> bool {
        merge.bytes_read() >= GIVE_UP_BYTES
            && (self.stopping.load(Ordering::Relaxed) || self.log.poison_cause().is_some())
    }

    pub(super) fn cask_ident(&self) -> CaskIdent {
        let ident = self.log.ident();
        let (store, shard, dir) = (ident.store, ident.shard, ident.dir.clone());
        CaskIdent { store, shard, dir, map: self.options.map_data }
    }

    /// Adds the merge's in-memory output frames to the log's memory, so that records which were in
    /// memory stay there after the move.
    fn keep_copies(&self, merge: &mut Merge) {
        let images = self.log.files().images();
        for Frame { generation, offset, bytes, used } in merge.take_frames() {
            images.add(generation, offset, bytes, used);
        }
        images.settle();
    }

    /// Flushes the log. A merge drops records that newer ones have replaced, so the newer records
    /// must be durable before the merge commits.
    fn settle_log(&self) -> Result<()> {
        if mutants::active("merge_before_log") {
            return Ok(());
        }
        let last = self.lock().last_sequence();
        self.wait_durable(last, None)
    }

    /// Returns the output limits of a normal merge. An output file holds up to four segments, but
    /// only a small part of the live data, because the reserve for merges on a full disk must be as
    /// large as the largest file.
    fn limits(&self, upkeep: &Upkeep) -> (Limits, SortedLimits) {
        let segment_size = self.log.config().segment_size;
        let largest = (segment_size * 4).min(DATA_FILE_SIZE_MAX).max(segment_size);
        let compact = self.compact_file_size().filter(|_| upkeep.freeing.is_merging);
        let file_size =
            compact.unwrap_or_else(|| (self.live_bytes() / FILE_PART).clamp(segment_size, largest));
        let sorted = self.sorted_limits();
        let sorted = SortedLimits { file_size: sorted.file_size.min(file_size), ..sorted };
        (Limits { file_size, in_reserve: false }, sorted)
    }

    /// Opens the outputs of a merge for reading, and adds their statistics. Their records count as live when the
    /// keydirs are updated.
    fn open_outputs(&self, merged: &Merged) {
        for output in &merged.outputs {
            let (state, figures) = (&output.state, &output.figures);
            let sequences = state.sequence_min..=state.sequence_max;
            self.log.files().insert(state.generation, output.file.clone(), sequences);
            let used = FileUse {
                bytes: figures.bytes,
                records: figures.records,
                tombstones: figures.tombstones,
                tombstone_bytes: figures.tombstone_bytes,
                ..Default::default()
            };
            let mut guard = self.lock();
            guard.state().usage.set(state.generation, used);
            guard.state().usage.set_contents(state.generation, output.contents.clone());
        }
    }

    /// Points up to `count` keydir entries to their new locations. Returns false once all are
    /// updated.
    fn tell_moves(&self, merged: &Merged, read: &mut MovesRead, count: usize) -> bool {
        let mut ahead = *read;
        for _ in 0..MOVES_AHEAD {
            let _ = merged.moves.next(&mut ahead);
        }
        let mut left = count;
        while left > 0 {
            let mut guard = self.lock();
            let state = guard.state();
            for _ in 0..MOVES_PER_HOLD {
                let Some(moved) = merged.moves.next(read) else { return false };
                left = left.saturating_sub(1);
                if let Some(soon) = merged.moves.next(&mut ahead)
                    && let Some(keydir) = state.casks.get(&soon.table)
                {
                    keydir.prefetch(soon.hash);
                    self.shelf.cache.prefetch(CacheKey::new(soon.table, soon.hash));
                }
                let Some(keydir) = state.casks.get(&moved.table) else { continue };
                // Move the entry only if it still points to the copied record. The key may have
                // been written since.
                let from = match mutants::active("merge_compares_late") {
                    true => keydir.get(moved.hash).unwrap_or(moved.from),
                    false => moved.from,
                };
                if keydir.relocate(moved.hash, from, moved.to) {
                    state.usage.moved(moved.from, moved.to);
                    let cache_key = CacheKey::new(moved.table, moved.hash);
                    self.shelf.cache.follow(cache_key, moved.from, moved.to, None);
                    let place = |at: Location| (at.generation(), at.offset());
                    self.log.files().images().follow(place(moved.from), place(moved.to));
                    if let Some(deadline_ms) = moved.deadline_ms {
                        let at = KeyPlace::new(moved.hash, moved.to);
                        state.expiry.add(moved.table, deadline_ms.get(), at);
                    }
                }
            }
        }
        true
    }

    /// Removes the keys whose expired values the merge dropped.
    fn tell_vanished(&self, merged: &Merged) {
        for vanished in merged.vanished.chunks(MOVES_PER_HOLD) {
            let mut guard = self.lock();
            for gone in vanished {
                let Some(keydir) = guard.state_ref().casks.get(&gone.table).cloned() else {
                    continue;
                };
                if keydir.get(gone.hash) != Some(gone.from) {
                    continue;
                }
                if mutants::active("store_merge_expires_silently") {
                    guard.remove_unlogged((gone.table, &keydir), gone.hash, &gone.key);
                    continue;
                }
                // A watch may resume from an earlier position. A follower logs only its leader's records.
                let may_log = guard.state_ref().epoch_open && !self.role.follows();
                if may_log {
                    let row = Row::Cask(gone.table, &keydir, gone.hash);
                    let change = Change::remove(&gone.key, RecordKind::Expire);
                    if guard.write(row, &change).is_ok() {
                        continue;
                    }
                }
                guard.owe(gone.table);
                guard.remove_unlogged((gone.table, &keydir), gone.hash, &gone.key);
            }
        }
    }

    /// Describes the files outside a merge.
    fn others<'a>(&self, files: impl Iterator<Item = &'a DataFileState>) -> Vec<Other> {
        let guard = self.lock();
        files.map(|file| guard.state_ref().usage.other(file)).collect()
    }

    /// Excludes the input file that caused `error` from future merges, so that the other files can
    /// be merged. Returns false if no file in `chosen` caused the error.
    pub(super) fn leave_out(&self, chosen: &[DataFileState], error: &Error) -> bool {
        let path = match error {
            // A lack of descriptors is temporary.
            error if error.is_out_of_resources() => return false,
            Error::Corrupt { path, .. } | Error::NewerFormat { path, .. } => path,
            Error::Io(error) => &error.path,
            _ => return false,
        };
        let dir = &self.log.ident().dir;
        let is_meant = |file: &&DataFileState| {
            let name = slotcask_cask::name_of(file.generation, file.origin).name();
            *path == dir.join(name)
        };
        let Some(file) = chosen.iter().find(is_meant) else { return false };
        tracing::error!(
            shard = self.number,
            %error,
            "a data file cannot be read and is left out of merges until the next opening"
        );
        self.lock().state().usage.set_unreadable(file.generation);
        self.figures.lock().unreadable_files += 1;
        true
    }

    /// Merges all data files with dead records, as far as possible on a full disk. Files that cannot be read are
    /// skipped, and reported at the end. Other threads can take the upkeep lock between two steps.
    ///
    /// # Errors
    /// If a file cannot be read, returns the first such error after merging the other files. Other
    /// errors are returned at once.
    pub fn merge_all(&self) -> Result<bool> {
        let upkeep = &mut self.upkeep.lock();
        self.check_open()?;
        let mut done = self.await_merge(upkeep)?;
        if self.is_copied() {
            return Ok(done);
        }
        let mut left = self.wasteful();
        let mut unreadable = None;
        while !left.is_empty() {
            // Another thread may have begun a merge or a copy between two steps.
            self.await_merge(upkeep)?;
            self.check_open()?;
            if self.is_copied() {
                return Ok(done);
            }
            let rest = left.split_off(left.len().min(INPUTS_MAX));
            let chosen: BTreeSet<u64> = left.into_iter().collect();
            let data = self.log.data_files();
            let inputs = files_of(&data, &chosen);
            match self.merge_files(upkeep, &data, &chosen, Room::Free) {
                Ok(Some(_)) => done = true,
                // The store is being closed.
                Ok(None) if self.stopping.load(Ordering::Relaxed) => return Ok(done),
                Ok(None) => {}
                Err(error) if self.leave_out(&inputs, &error) => {
                    unreadable.get_or_insert(error);
                    left = rest;
                    let guard = self.lock();
                    let usage = &guard.state_ref().usage;
                    left.extend(chosen.iter().filter(|file| !usage.is_unreadable(**file)));
                    continue;
                }
                Err(error) if self.makes_room(&error) => {
                    left = rest;
                    left.extend(chosen);
                    continue;
                }
                Err(error) if error.is_out_of_resources() => {
                    let mut reclaimed = false;
                    while self.reclaim(upkeep, true)? {
                        reclaimed = true;
                    }
                    return match unreadable {
                        Some(unreadable) => Err(unreadable),
                        None if reclaimed => Ok(true),
                        None => Err(error),
                    };
                }
                Err(error) => return Err(error),
            }
            left = rest;
        }
        if unreadable.is_none() {
            // There was enough space.
            upkeep.merge_refused = None;
            self.figures.lock().merge_refused = false;
            self.shrink();
        }
        unreadable.map_or(Ok(done), Err)
    }

    /// Data files with dead records, and those that [`Shard::misshapen`] returns. Files with tombstones come last,
    /// because a merge must copy a tombstone while another file has a put of its key.
    fn wasteful(&self) -> Vec<u64> {
        let data = self.log.data_files();
        let unsorted: BTreeSet<u64> =
            self.misshapen(&data).iter().map(|file| file.generation).collect();
        let guard = self.lock();
        let ShardState { usage, expiry, casks, .. } = guard.state_ref();
        // Count expired values as dead. Expiry does not run before the first write after opening,
        // so they may still be in the keydir.
        let now = self.timer.now_ms(&self.env);
        let stands = |(table, place): (u32, KeyPlace)| {
            let at = casks.get(&table)?.get(place.hash())?;
            place.is_at(at).then_some(at.generation())
        };
        let vanished: BTreeSet<u64> = expiry.due(now).filter_map(stands).collect();
        let is_wasteful = |file: &&DataFileState| {
            let used = usage.of(file.generation);
            used.live_records < used.records
                || used.records < file.records
                || vanished.contains(&file.generation)
                || unsorted.contains(&file.generation)
        };
        let mut files: Vec<&DataFileState> = data.iter().filter(is_wasteful).collect();
        files.sort_by_key(|file| (usage.of(file.generation).tombstones > 0, file.sequence_max));
        files.iter().map(|file| file.generation).collect()
    }

    /// Begins a merge of data files. The caller ensures that no other merge is running. With `must_judge`, the merge
    /// carries no tombstone forward unchecked.
    fn begin_merge(
        &self,
        upkeep: &mut Upkeep,
        data: &[DataFileState],
        chosen: &BTreeSet<u64>,
        (room, must_judge): (Room, bool),
    ) -> Result<()> {
        let others = self.others(data.iter().filter(|file| !chosen.contains(&file.generation)));
        let inputs = files_of(data, chosen);
        let files = self.log.files();
        let open = |file: &DataFileState| {
            let (generation, origin, end) = (file.generation, file.origin, file.end);
            Some(Input { generation, origin, end, file: files.get_with_images(generation)? })
        };
        let Some(mut inputs_open) = inputs.iter().map(open).collect() else {
            return Err(Error::corrupt(&self.log.ident().dir, 0, "a data file is not open"));
        };
        self.omit_dead(&mut inputs_open, &others);
        let (in_reserve, (limits, sorted)) = (room == Room::Reserve, self.limits(upkeep));
        let limits = match in_reserve {
            true => Limits { file_size: RESERVED_FILE_SIZE_MAX, in_reserve },
            false => limits,
        };
        let merge = Merge::new(&self.env, &self.cask_ident(), inputs_open, others, limits)
            .carrying(!must_judge);
        let merge = match in_reserve {
            false => merge.with_sorted_files(sorted),
            true if inputs.iter().any(|file| file.origin == DataOrigin::Sorted) => {
                merge.with_sorted_files(SortedLimits { file_size: ROWS_END_MAX, run_min: 0 })
            }
            true => merge,
        };
        let started = self.env.clock.monotonic();
        debug_assert!(upkeep.merge.is_none(), "one merge at a time");
        upkeep.merges_begun += 1;
        upkeep.merge = Some(Box::new(MergeJob {
            number: upkeep.merges_begun,
            stage: Stage::Copying(Box::new(merge)),
            inputs,
            gain: 0,
            seen: self.see(),
            started,
            due: Due { at: started, kept: Duration::ZERO },
            full: room != Room::Free,
            driven: false,
            checkpoint_from: Duration::ZERO,
        }));
        Ok(())
    }

    /// Advances the running merge by one step.
    ///
    /// # Errors
    /// An error cancels the merge and leaves the shard unchanged.
    pub(crate) fn step_merge(&self, upkeep: &mut Upkeep) -> Result<Progress> {
        let Some(mut running) = upkeep.merge.take() else { return Ok(Progress::Ended(None)) };
        self.check_poison()?;
        let stage = std::mem::replace(&mut running.stage, Stage::Ended);
        running.stage = match stage {
            Stage::Ended => return Ok(Progress::Ended(None)),
            Stage::Copying(mut merge) => {
                let before = merge.bytes_read();
                let copied = self.copy_step(&mut merge, &running.seen)?;
                if mutants::active("merge_removes_as_read") {
                    for input in running.inputs.iter().take(merge.inputs_read()) {
                        let _ = slotcask_cask::remove_data(&self.env, &self.cask_ident(), input);
                    }
                }
                if let Some(rate) = self.options.merge_rate {
                    let bytes = merge.bytes_read() - before;
                    running.due.note_done(self.env.clock.monotonic(), bytes, rate);
                }
                self.after_copying(&running, merge, copied)?
            }
            Stage::Lent(loan) => match loan.end() {
                Some((merge, copied)) => self.after_copying(&running, merge, copied?)?,
                None => Stage::Ended,
            },
            Stage::Telling(merged, mut read) => {
                if !self.tell_moves(&merged, &mut read, MOVES_PER_STEP) {
                    let written = self.end_merge(&running, *merged);
                    if running.gain > 0 {
                        let took = self.env.clock.monotonic().saturating_sub(running.started);
                        upkeep.backlog.note_merge(running.gain, took);
                    }
                    return Ok(Progress::Ended(Some(written)));
                }
                Stage::Telling(merged, read)
            }
        };
        if matches!(running.stage, Stage::Ended) {
            return Ok(Progress::Ended(None));
        }
        upkeep.merge = Some(running);
        Ok(Progress::More)
    }

    /// Returns the stage that follows a step of copying.
    fn after_copying(
        &self,
        running: &MergeJob,
        merge: Box<Merge>,
        copied: Copied,
    ) -> Result<Stage> {
        match copied {
            Copied::Partly => Ok(Stage::Copying(merge)),
            Copied::Wholly => self.commit_merge(running, *merge),
            Copied::GivenUp => Ok(Stage::Ended),
        }
    }

    /// Replaces the inputs of a merge by its outputs in the manifest.
    fn commit_merge(&self, running: &MergeJob, merge: Merge) -> Result<Stage> {
        let inputs = &running.inputs;
        self.settle_log()?;
        let merged = merge.finish();
        for input in inputs.iter().filter(|_| mutants::active("merge_removes_too_early")) {
            let _ = slotcask_cask::remove_data(&self.env, &self.cask_ident(), input);
        }
        let unnamed = self.unnamed_with(&merged.vanished);
        // On a full disk, the inputs must not be kept as history.
        let committed = self.log.commit_merge(!running.full, |state| {
            state.unnamed.extend(unnamed);
            state.data.retain(|file| !inputs.contains(file));
            state.data.extend(merged.outputs.iter().map(|output| output.state));
            state.data.sort_unstable_by_key(|file| file.generation);
        });
        if let Err(error) = committed {
            self.leave_failed(&DepartingSegments { merged, ..DepartingSegments::default() });
            return Err(Error::of_log(error, self.id()));
        }
        self.open_outputs(&merged);
        Ok(Stage::Telling(Box::new(merged), MovesRead::default()))
    }

    /// Deletes the inputs of a merge, after all keydir entries have moved off them. Returns the number of bytes
    /// written.
    fn end_merge(&self, running: &MergeJob, merged: Merged) -> u64 {
        self.tell_vanished(&merged);
        // The largest file first, because it may become the reserved space for the next merge.
        let mut inputs = running.inputs.clone();
        inputs.sort_by_key(|file| std::cmp::Reverse(file.end));
        for input in &inputs {
            self.lock().state().usage.forget(input.generation);
            if self.log.take_back(input.generation) {
                // The hint is useless without its data file. The next opening deletes it if this
                // fails.
                let _ = slotcask_cask::remove_hint(&self.env, &self.cask_ident(), input.generation);
                continue;
            }
            let gone = if running.full {
                self.give_back_input(input)
            } else {
                self.log.files().remove(input.generation);
                slotcask_cask::remove_data(&self.env, &self.cask_ident(), input)
            };
            if let Err(error) = gone {
                // The manifest no longer lists the file.
                tracing::warn!(%error, "could not remove a merged data file; the store tries again");
                self.remove_later(input);
            }
        }
        self.lock().state().usage.judge(&merged.outputs, merged.is_carried);
        self.count_held_files();
        self.note_merged(&merged);
        self.figures.lock().merges += 1;
        let (read, written) = (merged.bytes_read, merged.bytes_written);
        drop(merged);
        slotcask_io::give_back(read);
        let elapsed = self.env.clock.monotonic().saturating_sub(running.started);
        metrics::histogram!("slotcask_merge_seconds").record(elapsed.as_secs_f64());
        written
    }

    /// Merges data files on this thread. Returns the number of bytes written, or `None` if the merge was cancelled.
    /// Other threads can take the upkeep lock between two steps.
    fn merge_files(
        &self,
        upkeep: &mut MutexGuard<'_, Upkeep>,
        data: &[DataFileState],
        chosen: &BTreeSet<u64>,
        room: Room,
    ) -> Result<Option<u64>> {
        self.begin_merge(upkeep, data, chosen, (room, true))?;
        self.drive_merge(upkeep)
    }

    /// Advances the running merge until it ends.
    pub(crate) fn drive_merge(&self, upkeep: &mut MutexGuard<'_, Upkeep>) -> Result<Option<u64>> {
        let number = upkeep.merges_begun;
        let mut tended = self.env.clock.monotonic();
        loop {
            if upkeep.ended {
                return Err(Error::Closed);
            }
            // The merge may have been cancelled for a more urgent merge, or because the store is being closed.
            let Some(running) = upkeep.merge.as_mut().filter(|merge| merge.number == number) else {
                return Ok(None);
            };
            running.driven = true;
            match self.early(running) {
                Some(early) => {
                    let pause = || std::thread::sleep(early.min(SLEEP_MAX));
                    MutexGuard::unlocked_fair(upkeep, pause);
                }
                None => {
                    if let Progress::Ended(written) = self.step_merge(upkeep)? {
                        return Ok(written);
                    }
                    MutexGuard::bump(upkeep);
                    // Closing the store cancels the merge.
                    if !self.options.background && upkeep.merge.is_some() {
                        // The next round retries failed upkeep. A failure that poisons the shard ends the merge.
                        let now = self.env.clock.monotonic();
                        let idle = now.saturating_sub(tended) >= self.options.flush_interval;
                        tended = if idle { now } else { tended };
                        let _ = self.tend(upkeep, idle);
                    }
                }
            }
        }
    }

    /// Completes the running merge, or waits for the thread that runs it. Returns whether a merge was running.
    pub(crate) fn await_merge(&self, upkeep: &mut MutexGuard<'_, Upkeep>) -> Result<bool> {
        let mut waited = false;
        while let Some(running) = &upkeep.merge {
            waited = true;
            if running.driven {
                MutexGuard::unlocked_fair(upkeep, || std::thread::sleep(LOOK_INTERVAL));
                self.check_open()?;
            } else {
                self.drive_merge(upkeep)?;
                self.check_open()?;
            }
        }
        Ok(waited)
    }

    /// Returns how long a rate-limited merge must still wait, or `None` if it may continue. The
    /// rate limit is suspended while the disk is full or a copy is waiting for the merge.
    pub(crate) fn early(&self, running: &MergeJob) -> Option<Duration> {
        let is_slow = self.options.merge_rate.is_some() && self.options.background;
        if !is_slow || running.full || self.log.is_refused() || self.is_copied() {
            return None;
        }
        let early = running.due.at.checked_sub(self.env.clock.monotonic())?;
        Some(early).filter(|early| !early.is_zero())
    }

    /// Tries to free disk space after an out-of-space `error`, by dropping kept history or ending
    /// the oldest snapshot. Returns true if the operation should be retried.
    pub(crate) fn makes_room(&self, error: &Error) -> bool {
        error.lacks_space()
            && (self.log.give_up_history(false).unwrap_or(false) || self.give_up_held_files())
    }

    /// Counts the bytes of a merge, or of copying segments that left the log.
    fn note_merged(&self, merged: &Merged) {
        if merged.bytes_read == 0 {
            return;
        }
        let mut figures = self.figures.lock();
        figures.merge_bytes_read += merged.bytes_read;
        figures.merge_bytes_written += merged.bytes_written;
        figures.tombstones_dropped += merged.tombstones_dropped;
        drop(figures);
        metrics::counter!("slotcask_merge_bytes_read_total").increment(merged.bytes_read);
        metrics::counter!("slotcask_merge_bytes_written_total").increment(merged.bytes_written);
    }
}

/// The data files with these generations.
fn files_of(data: &[DataFileState], chosen: &BTreeSet<u64>) -> Vec<DataFileState> {
    let is_chosen = |file: &&DataFileState| chosen.contains(&file.generation);
    data.iter().filter(is_chosen).copied().collect()
}
