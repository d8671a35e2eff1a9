//! The life cycle of segments: they are prepared ahead of use, listed in the manifest, and recycled
//! after checkpoints.
//!
//! A spare is a synced file with allocated space. It becomes a segment in these steps, each durable before the next:
//! rename the file and sync the directory, write the segment header, list the segment in the manifest. Only then may a
//! flush use it. So a listed segment always exists, unless it was removed from outside. A segment grows while it is
//! written ([`crate::growth`]).

use crate::config::LogIdent;
use crate::error::{LogError, Result};
use crate::history;
use crate::manifest::Manifest;
use crate::shard::{LeavingSegment, ShardLog, Writer};
use crate::spares::{SPARES_OF_OPENING, Spare};
use slotcask_format::BLOCK_SIZE;
use slotcask_format::file_name::{MERGE_RESERVE, ShardFile};
use slotcask_format::manifest::ManifestState;
use slotcask_format::mutants;
use slotcask_format::segment::{SEGMENT_DATA_OFFSET, SegmentHeader};
use slotcask_io::{AlignedBuf, Env, File};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zerocopy::IntoBytes;

/// Number of segments to keep prepared: one for writers to continue in, and one reserved for operations that free
/// space.
pub(crate) const PREPARED_TARGET: usize = 2;

/// A segment that is ready for flushes.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub generation: u64,
    pub file: Arc<dyn File>,
    /// Length of the file, and the number of leading bytes that have been written before.
    pub len: u64,
    pub filled: u64,
}

/// The manifest and the files of a log. The maintenance lock protects them.
#[derive(Debug)]
pub(crate) struct Maintenance {
    pub manifest: Manifest,
    pub state: ManifestState,
    /// Ascending by size: the largest spare is used first.
    pub spares: Vec<Spare>,
    pub spare_next: u64,
    pub refused: Option<LogError>,
    /// The free bytes of the disk when it last refused a large flush.
    pub free_then: Option<u64>,
    /// Oldest segment that stays in the log after the current checkpoint, and its first sequence, as computed by
    /// [`ShardLog::leaving`].
    pub stays: Option<(u64, u64)>,
    /// Segments of kept history whose files may still have readers: they are deleted instead of recycled.
    pub shared: BTreeSet<u64>,
    /// Segments of kept history that a merge has removed from the data files, while keydirs may still point to them.
    pub merging: BTreeSet<u64>,
    /// For each segment that has left the log and awaits recycling, the end of its last flush.
    pub left: BTreeMap<u64, u64>,
    /// Lengths of the files of the kept history, by generation.
    pub sizes: BTreeMap<u64, u64>,
}

/// Result of [`ShardLog::prepare`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preparation {
    /// Enough segments were ready.
    Enough,
    /// The call made room by creating a segment or growing a file.
    Made,
    /// The log has its maximum number of segments: a checkpoint has to free some.
    AtLimit,
}

impl Maintenance {
    /// Segment files on disk, spares included.
    pub(crate) fn files(&self) -> u64 {
        (self.state.segments.len() + self.spares.len()) as u64
    }

    /// Creates the next segment, of at least `step` bytes, and lists it in the manifest. The `bool` returned with an
    /// error is true if the failure may have damaged the log. The caller must then poison the shard.
    pub(crate) fn make_segment(
        &mut self,
        env: &Env,
        ident: &LogIdent,
        segment_size: u64,
        step: u64,
    ) -> std::result::Result<Prepared, (LogError, bool)> {
        let harmless = |error: LogError| (error, false);
        let grave = |error: LogError| (error, true);
        let generation = self.state.generation_last + 1;
        let mut state = self.state.clone();
        state.generation_last = generation;
        state.segments.push(generation);
        if self.manifest.is_full_for(&state) {
            // The current state is written to a new manifest file. A failure loses nothing.
            self.manifest.replace(env, ident, &self.state, &state)?;
        }
        let (spare, file) = self.take_spare(env, ident, step).map_err(harmless)?;
        let path = ident.dir.join(ShardFile::Segment(generation).name());
        if let Err(error) = env.disk.rename(&spare.path(ident), &path) {
            self.put_spare(spare);
            return Err(harmless(error.into()));
        }
        if !mutants::active("skip_directory_sync") {
            env.disk.sync_dir(&ident.dir).map_err(|error| grave(error.into()))?;
        }
        let header = SegmentHeader::new(
            ident.store,
            ident.shard,
            generation,
            segment_size,
            self.manifest.sequence,
        );
        let mut block = AlignedBuf::zeroed(BLOCK_SIZE);
        block[..SegmentHeader::SIZE].copy_from_slice(header.as_bytes());
        file.write_at(0, &block).and_then(|()| file.sync()).map_err(|error| grave(error.into()))?;
        self.manifest.append(&state).map_err(grave)?;
        self.state = state;
        let filled = spare.filled.max(SEGMENT_DATA_OFFSET);
        Ok(Prepared { generation, file, len: spare.len, filled })
    }

    /// Appends `state` to the manifest. Replaces a full manifest first.
    pub(crate) fn commit(
        &mut self,
        env: &Env,
        ident: &LogIdent,
        state: ManifestState,
    ) -> std::result::Result<(), (LogError, bool)> {
        if self.manifest.is_full_for(&state) {
            self.manifest.replace(env, ident, &self.state, &state)?;
        }
        self.manifest.append(&state).map_err(|error| (error, true))?;
        self.state = state;
        Ok(())
    }
}

impl<S> ShardLog<S> {
    /// Makes room for writers: grows files, or prepares a segment if fewer than two are ready.
    ///
    /// # Errors
    /// If space, quota or descriptors run out, no data is lost, and writes are refused until a later call succeeds. A
    /// failure that may have damaged the log, such as a failed sync or manifest append, poisons the shard.
    pub fn prepare(&self) -> Result<Preparation> {
        let mut maintenance = self.lock_maintenance();
        self.check_poison()?;
        if self.wake_for_writer(&mut maintenance)? {
            return Ok(self.made(&mut maintenance));
        }
        // If there is no room for one large flush, smaller writes may still continue.
        let refused = match self.grow_for_flush(&mut maintenance) {
            Ok(false) => None,
            Err(error) if error.is_out_of_resources() => Some(error),
            grown => return grown.map(|_| self.made(&mut maintenance)),
        };
        if self.grow_active()? | self.grow_for_stream(&mut maintenance)? {
            return Ok(self.made(&mut maintenance));
        }
        let enough = match self.lock().prepared() >= PREPARED_TARGET {
            true => Some(Preparation::Enough),
            // One segment is reserved for the next opening.
            false if maintenance.state.segments.len() as u32 + 1 >= self.config.segment_count => {
                Some(Preparation::AtLimit)
            }
            false => None,
        };
        if let Some(enough) = enough {
            let free = || self.env.disk.free_bytes(&self.ident.dir);
            let has_room = |then: u64| {
                free().is_some_and(|now| now.saturating_sub(then) >= self.config.segment_size)
            };
            return match refused {
                // The flush was given up, so no further attempt would end its refusal.
                None if maintenance.free_then.is_some_and(has_room) => {
                    Ok(self.made(&mut maintenance))
                }
                None => Ok(enough),
                Some(error) => {
                    maintenance.free_then = free();
                    maintenance.refused = Some(error.clone());
                    Err(error)
                }
            };
        }
        match self.make_segment(&mut maintenance) {
            Ok(prepared) => {
                self.manifest_sequence.store(maintenance.manifest.sequence, Ordering::Release);
                self.add_prepared(prepared);
                Ok(self.made(&mut maintenance))
            }
            Err(failure) => {
                let error = self.poison_if_grave(failure);
                maintenance.refused = Some(error.clone());
                Err(error)
            }
        }
    }

    /// Like [`ShardLog::prepare`], but only grows files. Meant for writers that cannot wait for a new segment. Returns
    /// false if nothing has to grow, there is no space, or another thread holds the maintenance lock.
    ///
    /// # Errors
    /// Same as [`ShardLog::prepare`], except that a lack of space returns false.
    pub fn try_grow(&self) -> Result<bool> {
        let Some(mut maintenance) = self.maintenance.try_lock() else { return Ok(false) };
        self.check_poison()?;
        let grown = match self.wake_for_writer(&mut maintenance) {
            Ok(false) => self.grow_for_flush(&mut maintenance),
            woken => woken,
        };
        match grown {
            Ok(false) if !self.grow_active()? => Ok(false),
            Ok(_) => {
                self.made(&mut maintenance);
                Ok(true)
            }
            Err(error) if error.is_out_of_resources() => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn add_prepared(&self, prepared: Prepared) {
        // Register an empty sequence range, so that old records in a recycled file are not
        // mistaken for valid ones.
        #[allow(clippy::reversed_empty_ranges)]
        self.files.insert(prepared.generation, prepared.file.clone(), 1..=0);
        self.lock().locked.writer.prepared.push_back(prepared);
    }

    /// Records that writers have more room than before.
    fn made(&self, maintenance: &mut Maintenance) -> Preparation {
        (maintenance.refused, maintenance.free_then) = (None, None);
        let writer = &mut self.lock().locked.writer;
        writer.turned_away = false;
        writer.made += 1;
        Preparation::Made
    }

    /// Creates a segment. If the disk is full, removes kept history to make space; history that readers hold is removed
    /// only after writes were refused.
    fn make_segment(
        &self,
        maintenance: &mut Maintenance,
    ) -> std::result::Result<Prepared, (LogError, bool)> {
        self.grow_with_log(maintenance).map_err(|error| (error, false))?;
        let (size, step) = (self.config.segment_size, self.step());
        loop {
            // Keep one more spare, so that the next opening finds a spare even on a full disk.
            let made = maintenance
                .stock(&self.env, &self.ident, step, SPARES_OF_OPENING + 1)
                .map_err(|error| (error, false))
                .and_then(|()| maintenance.make_segment(&self.env, &self.ident, size, step));
            let even_held = self.locked.lock().writer.turned_away;
            let Err((error, false)) = &made else { return made };
            if !history::would_help(error) {
                return made;
            }
            // If removing history fails too, report the original error.
            if !self.give_up_one(maintenance, even_held, false).unwrap_or(false) {
                return made;
            }
        }
    }

    /// True when the log has its maximum number of segments: a checkpoint has to free some first.
    #[must_use]
    pub fn is_at_limit(&self) -> bool {
        self.lock_maintenance().state.segments.len() as u32 + 1 >= self.config.segment_count
    }

    /// True when openings have added segments beyond the limit.
    #[must_use]
    pub fn is_over_limit(&self) -> bool {
        self.lock_maintenance().state.segments.len() as u32 > self.config.segment_count
    }

    /// The error of the last attempt to make room, if it failed.
    #[must_use]
    pub fn refusal(&self) -> Option<LogError> {
        self.lock_maintenance().refused.clone()
    }

    /// Commits a checkpoint: all records before `redo_sequence` are in the slots. `edit` applies further changes to the
    /// manifest state. Then recycles the segments that are no longer needed.
    ///
    /// # Errors
    /// If a new manifest file cannot be written, for example for lack of space, nothing has changed. A failed manifest
    /// append or directory sync poisons the shard.
    pub fn commit_checkpoint(
        &self,
        redo_sequence: u64,
        edit: impl FnOnce(&mut ManifestState),
    ) -> Result<()> {
        self.commit_checkpoint_with(redo_sequence, edit, || {})
    }

    /// Like [`ShardLog::commit_checkpoint`]. A segment that `edit` adds to the data files keeps its name. `committed`
    /// runs when the manifest is durable and before any segment is touched.
    ///
    /// # Errors
    /// Same as [`ShardLog::commit_checkpoint`].
    pub fn commit_checkpoint_with(
        &self,
        redo_sequence: u64,
        edit: impl FnOnce(&mut ManifestState),
        committed: impl FnOnce(),
    ) -> Result<()> {
        let mut maintenance = self.lock_maintenance();
        self.check_poison()?;
        let mut state = maintenance.state.clone();
        edit(&mut state);
        assert!(redo_sequence >= state.redo_sequence);
        state.redo_sequence = redo_sequence;
        state.checkpoint += 1;
        state.durable_sequence = self.durable();
        state.time_floor_ms = state.time_floor_ms.max(self.now_ms());
        let (floor, first, left) = {
            let guard = self.lock();
            state.epoch = guard.epoch();
            let floor = guard.locked.writer.floor_for(redo_sequence);
            // A segment that began after the redo point was chosen may start exactly at that point.
            // `leaving` did not report the segments before it, so they must stay in the log.
            let told = maintenance.stays.take().filter(|_| !mutants::active("floor_at_commit"));
            let (floor, first) = told.map_or(floor, |told| told.min(floor));
            let placed = guard.locked.writer.placed.iter();
            let left: Vec<_> =
                placed.take_while(|(generation, _)| *generation < floor).copied().collect();
            (floor, first, left)
        };
        let gone: Vec<u64> =
            state.segments.iter().copied().filter(|generation| *generation < floor).collect();
        state.segments.retain(|generation| *generation >= floor);
        state.floor_sequence = first;
        history::append(&mut state, &left);
        self.trim(&mut maintenance, &mut state);
        let barred = self.trail.lock().barred;
        state.history.retain(|kept| kept.first_sequence > barred);
        if mutants::active("recycle_too_early") {
            for generation in &gone {
                self.recycle(&mut maintenance, *generation);
            }
        }
        let free = history::released(&maintenance.state, &gone, &state);
        self.finish_commit(&mut maintenance, state)?;
        committed();
        {
            let mut guard = self.lock();
            let ends = &guard.locked.writer.ends;
            let left = free.iter().filter_map(|free| Some((*free, *ends.get(free)?)));
            maintenance.left.extend(left);
            guard.locked.writer.placed.retain(|(generation, _)| *generation >= floor);
            guard.locked.writer.ends.retain(|generation, _| *generation >= floor);
            self.written.lock().lasts.retain(|generation, _| *generation >= floor);
            self.note_fill(&guard.locked.writer);
        }
        if !mutants::active("recycle_too_early") {
            self.give_free(&mut maintenance, &free);
        }
        for generation in gone.into_iter().filter(|generation| !free.contains(generation)) {
            if !history::is_data(&maintenance.state, generation) {
                self.keep_file(&mut maintenance, generation);
            }
        }
        Ok(())
    }

    /// Returns the segments that a checkpoint at `redo_sequence` will remove from the log, oldest
    /// first. Later writes do not change this list. All flushes of these segments are on disk when
    /// the call returns.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] if the log has failed.
    pub fn leaving(&self, redo_sequence: u64) -> Result<Vec<LeavingSegment>> {
        let mut leaving: Vec<LeavingSegment> = {
            let mut maintenance = self.lock_maintenance();
            let guard = self.lock();
            let writer = &guard.locked.writer;
            let (floor, first) = writer.floor_for(redo_sequence);
            maintenance.stays = Some((floor, first));
            let before =
                maintenance.state.segments.iter().filter(|generation| **generation < floor);
            before
                .filter_map(|generation| {
                    let end = *writer.ends.get(generation)?;
                    Some(LeavingSegment { generation: *generation, end, checksum: None })
                })
                .collect()
        };
        // The records of these segments are durable, but an empty flush may still be queued,
        // because no writer waits for it.
        if let Some(last) = leaving.last()
            && !mutants::active("leave_with_idle_flush")
        {
            self.flush_through(last.generation, last.end)?;
        }
        let written = self.written.lock();
        for segment in &mut leaving {
            let last =
                written.lasts.get(&segment.generation).filter(|(end, _)| *end == segment.end);
            segment.checksum = last.map(|(_, checksum)| *checksum);
        }
        Ok(leaving)
    }

    /// Flushes until everything before offset `end` of a segment is on disk.
    fn flush_through(&self, generation: u64, end: u64) -> Result<()> {
        while !self.files.is_flushed(generation, end - 1) {
            self.check_poison()?;
            let mut empty = false;
            let led = self.try_lead(|flush, _| {
                empty = !self.has_unflushed();
                flush();
            });
            match led {
                true if empty => break,
                true => {}
                // The flushing thread writes the oldest flush first, so this ends soon.
                false => std::thread::yield_now(),
            }
        }
        Ok(())
    }

    /// Returns a new, unique generation for a file that is not a log segment. The number is unique
    /// even on a poisoned shard, whose uncommitted files the next opening may still find.
    #[must_use]
    pub fn give_generation(&self) -> u64 {
        let mut maintenance = self.lock_maintenance();
        maintenance.state.generation_last += 1;
        maintenance.state.generation_last
    }

    pub(crate) fn recycle(&self, maintenance: &mut Maintenance, generation: u64) {
        // Remove the file from the map first, so that no new reader can get it.
        let is_read = self.files.remove(generation) | maintenance.shared.remove(&generation);
        let is_read = is_read && !mutants::active("snapshot_file_reused");
        let segment_count = self.config.segment_count;
        maintenance.recycle(&self.env, &self.ident, generation, segment_count, is_read);
    }

    /// True when the last attempt to make room failed.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.lock_maintenance().refused.is_some()
    }

    /// Changes the manifest state without a checkpoint.
    ///
    /// # Errors
    /// Same as [`ShardLog::commit_checkpoint`].
    pub fn commit_state(&self, edit: impl FnOnce(&mut ManifestState)) -> Result<()> {
        let mut maintenance = self.lock_maintenance();
        self.check_poison()?;
        let mut state = maintenance.state.clone();
        edit(&mut state);
        state.durable_sequence = state.durable_sequence.max(self.durable());
        self.finish_commit(&mut maintenance, state)
    }

    pub(crate) fn finish_commit(
        &self,
        maintenance: &mut Maintenance,
        mut state: ManifestState,
    ) -> Result<()> {
        self.list_readers(&mut state);
        maintenance.commit(&self.env, &self.ident, state).map_err(|it| self.poison_if_grave(it))?;
        self.count_history(maintenance);
        self.manifest_sequence.store(maintenance.manifest.sequence, Ordering::Release);
        self.forget_gone(&maintenance.state);
        Ok(())
    }

    /// Poisons the shard if a failure may have damaged the log. Returns the error.
    pub(crate) fn poison_if_grave(&self, (error, is_grave): (LogError, bool)) -> LogError {
        if is_grave {
            self.poison(error.to_string());
        }
        error
    }
}

/// Runs `work`, which needs `bytes` of disk space. If the disk is full, releases that much from the
/// merge reserve and retries.
pub(crate) fn lending<T>(
    env: &Env,
    ident: &LogIdent,
    bytes: u64,
    mut work: impl FnMut() -> Result<T>,
) -> Result<T> {
    match work() {
        Err(error)
            if error.is_out_of_resources()
                && slotcask_io::lend(&*env.disk, &ident.dir.join(MERGE_RESERVE), bytes)? =>
        {
            work()
        }
        result => result,
    }
}

impl Writer {
    /// Returns the newest segment that begins at or before sequence `keep`, and its first sequence.
    fn floor_for(&self, keep: u64) -> (u64, u64) {
        let keep = if mutants::active("recycle_past_redo") { u64::MAX } else { keep };
        let found = self.placed.iter().rev().find(|(_, first)| *first <= keep);
        found.or(self.placed.front()).copied().unwrap_or((0, 1))
    }
}
