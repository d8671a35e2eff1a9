//! The first writes to an opened log.

use crate::changes::Changes;
use crate::commit::Commit;
use crate::error::Result;
use crate::files::Files;
use crate::filled::Filled;
use crate::growth::cut_data;
use crate::history;
use crate::keeping::Keeps;
use crate::manifest::{MANIFEST_SPARE, Manifest};
use crate::open_flush::Place;
use crate::reader::{Hooks, Recent, SequenceMap};
use crate::recovery::opening::{Opening, manifest_size};
use crate::recovery::scan::{Pending, ScanEnd};
use crate::segments::{Maintenance, Prepared};
use crate::shard::{Chain, Locked, ShardLog, Writer};
use crate::spares::{Spare, is_segment_len};
use crate::stream::Stream;
use parking_lot::Mutex;
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::{FLUSH_RESTART, FlushHeader};
use slotcask_format::manifest::ManifestState;
use slotcask_format::mutants;
use slotcask_format::record;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_io::{AlignedBuf, IoErrorKind, OpenMode};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};

/// Callback for each record that an opening rewrites. Receives the state, the record, and its new
/// generation and offset.
pub type Moved<'a, S> = dyn FnMut(&mut S, &record::Record<'_>, u64, u64) + 'a;

impl Opening {
    /// Makes the first writes and returns the log, with `state` protected by the shard lock. Afterwards all records
    /// that the scan accepted are durable. After [`Opening::allow_resume`], a closed log needs no writes.
    ///
    /// # Errors
    /// Fails on I/O errors. The existing files are unchanged, so opening can be retried.
    ///
    /// # Panics
    /// Panics if the log was not scanned.
    pub fn start<S>(self, state: S) -> Result<ShardLog<S>> {
        self.start_with(state, &mut |_, _, _, _| {})
    }

    /// Like [`Opening::start`]; `moved` receives the state and each record that is written again, with its new segment
    /// and offset.
    ///
    /// # Errors
    /// Same as [`Opening::start`].
    ///
    /// # Panics
    /// Same as [`Opening::start`].
    pub fn start_with<S>(mut self, state: S, moved: &mut Moved<'_, S>) -> Result<ShardLog<S>> {
        let mut end = self.end.take().expect("the log is scanned before it is started");
        let found = self.manifest.state.clone();
        let retention = &mut self.manifest.state.retention;
        retention.size = self.config.history_size.unwrap_or(retention.size);
        retention.limit = self.config.history_limit.unwrap_or(retention.limit);
        retention.readers.retain(|_, _| retention.limit != Some(0));
        if self.config.history_time.is_zero() {
            self.shorten_history();
        }
        if self.may_resume && self.manifest.state == found {
            match self.reopen(&end) {
                Ok(Some(reopened)) => return Ok(self.resume(state, &end, reopened)),
                Err(error) if !error.is_out_of_resources() => return Err(error),
                // A new segment and manifest can take space from the reserve.
                _ => {}
            }
        }
        self.leave_out_empty_tail(&mut end);
        self.sync_restart()?;
        // Removes unneeded files first: the disk may be full.
        self.complete_replacement()?;
        self.remove(&self.leftovers)?;
        let mut maintenance = self.fresh_manifest()?;
        self.collect(&mut maintenance)?;
        let body_len = |header: FlushHeader| header.length.get() as usize + header.position_len();
        let repeated = end.pending.iter().map(|flush| body_len(flush.header)).sum();
        let step = self.config.step_for(repeated).min(self.config.segment_size);
        let first = self.first_segment(&mut maintenance, step)?;
        let redo = maintenance.state.redo_sequence;
        let place = Place::at_front(&first, self.config.segment_size);
        let log = self.assemble(state, &end, maintenance, (place, step));
        log.write_restart((&end, &self.before_epoch), moved)?;
        tracing::debug!(shard = log.ident.shard, last = end.last_sequence, redo, "log started");
        Ok(log)
    }

    /// Trims the kept history to its limit.
    fn shorten_history(&mut self) {
        let state = &mut self.manifest.state;
        let before = state.clone();
        let segments = self.config.history_segments(state.retention.size);
        let kept = crate::retention::oldest_reader(&state.retention, 0);
        history::trim(state, history::Limit { segments, kept });
        self.stale.extend(
            history::released(&before, &[], state)
                .iter()
                .map(|gone| (*gone, self.config.segment_size)),
        );
    }

    /// Creates the segment for this opening, of at least `step` bytes. If the disk is full, removes kept history to
    /// make space.
    fn first_segment(&self, maintenance: &mut Maintenance, step: u64) -> Result<Prepared> {
        let size = self.config.segment_size;
        loop {
            let made = maintenance.make_segment(&self.env, &self.ident, size, step);
            let (error, is_grave) = match made {
                Ok(first) => return Ok(first),
                Err(failed) => failed,
            };
            let oldest = maintenance.without_oldest_history(u64::MAX);
            match oldest.filter(|_| !is_grave && history::would_help(&error)) {
                None => return Err(error),
                Some((state, generation)) => {
                    maintenance
                        .commit(&self.env, &self.ident, state)
                        .map_err(|(error, _)| error)?;
                    let count = self.config.segment_count;
                    maintenance.recycle(&self.env, &self.ident, generation, count, false);
                }
            }
        }
    }

    /// Removes the newest segment from the log if it holds no records, which means that nothing was
    /// written after the previous opening. This opening reuses its space, so that repeated crashes
    /// during opening need no additional space.
    ///
    /// The segment's flush headers may hold a newer watermark, time or epoch, which move to the
    /// manifest state. Its restart had also voided incomplete and empty flushes; this opening voids
    /// them again.
    fn leave_out_empty_tail(&mut self, end: &mut ScanEnd) {
        let Some(&(generation, first)) = end.placed.last() else { return };
        let holds_none = first > end.last_sequence && end.ends.contains_key(&generation);
        if !holds_none || !end.pending.is_empty() {
            return;
        }
        for segment in self.segments.iter_mut().filter(|found| found.generation == generation) {
            segment.first_sequence = None;
        }
        end.placed.pop();
        end.ends.remove(&generation);
        // The watermark was durable when the first flush of the segment was written.
        end.previous = end.before_newest;
        end.empty_tail = None;
        let state = &mut self.manifest.state;
        state.durable_sequence = state.durable_sequence.max(end.watermark);
        state.time_floor_ms = state.time_floor_ms.max(end.time_floor_ms);
        state.epoch = state.epoch.max(end.epoch);
    }

    /// Completes a manifest replacement that a crash interrupted: the previous manifest becomes the spare file for the
    /// next manifest.
    fn complete_replacement(&mut self) -> Result<()> {
        let mut older = std::mem::take(&mut self.manifest.older);
        older.sort_unstable();
        let Some(last) = older.pop() else { return Ok(()) };
        let (disk, dir) = (&self.env.disk, &self.ident.dir);
        // The directory entry of the newest manifest may not be durable yet.
        disk.sync_dir(dir)?;
        self.remove(&older)?;
        disk.rename(&last, &dir.join(MANIFEST_SPARE))?;
        // The file must be overwritten only under its new name.
        Ok(disk.sync_dir(dir)?)
    }

    fn remove(&self, paths: &[PathBuf]) -> Result<()> {
        for path in paths {
            match self.env.disk.remove(path) {
                // Already removed by an earlier attempt.
                Err(error) if error.kind != IoErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    }

    /// Syncs the newest segment. A process that was killed while opening the log may have left its
    /// restart flush unsynced. That flush voids flushes in older segments, so it must be durable
    /// before those segments leave the log.
    fn sync_restart(&self) -> Result<()> {
        if self.manifest.state.clean.is_some() || mutants::active("trust_found_restart") {
            return Ok(());
        }
        let newest = self.segments.iter().rfind(|segment| segment.first_sequence.is_some());
        let Some(newest) = newest else { return Ok(()) };
        if mutants::active("sync_through_reader") {
            return Ok(newest.file.sync()?);
        }
        // Windows syncs only through a handle that may write.
        let path = self.ident.dir.join(ShardFile::Segment(newest.generation).name());
        Ok(self.env.disk.open(&path, OpenMode::ReadWrite)?.sync()?)
    }

    /// Writes the next manifest file, with the recovered state but without the clean-shutdown
    /// marker.
    fn fresh_manifest(&self) -> Result<Maintenance> {
        let mut state = self.manifest.state.clone();
        state.clean = None;
        state.generation_last = state.generation_last.max(self.generation_highest);
        // Segments without valid flushes leave the log: they were never used, or their flushes are void.
        state.segments = self
            .segments
            .iter()
            .filter(|segment| segment.first_sequence.is_some())
            .map(|segment| segment.generation)
            .collect();
        let manifest = Manifest::create(
            &self.env,
            &self.ident,
            self.manifest.generation + 1,
            self.manifest.sequence + 1,
            &state,
            manifest_size(&self.config),
        )?;
        Ok(self.maintenance(manifest, state))
    }

    pub(super) fn maintenance(&self, manifest: Manifest, state: ManifestState) -> Maintenance {
        let spare_next = self.spares.iter().map(|spare| spare.number + 1).max().unwrap_or(1);
        let spare_next = spare_next.max(state.generation_last + 1);
        let mut maintenance = Maintenance {
            manifest,
            state,
            spares: Vec::new(),
            spare_next,
            refused: None,
            free_then: None,
            stays: None,
            shared: BTreeSet::new(),
            merging: BTreeSet::new(),
            left: BTreeMap::new(),
            sizes: BTreeMap::new(),
        };
        self.spares.iter().for_each(|spare| maintenance.put_spare(*spare));
        maintenance
    }

    /// Deletes files that the manifest no longer names, and turns unused segments into spares.
    fn collect(&self, maintenance: &mut Maintenance) -> Result<()> {
        let disk = &self.env.disk;
        self.remove(&self.forgotten)?;
        let old = self.ident.dir.join(ShardFile::Manifest(self.manifest.generation).name());
        disk.rename(&old, &self.ident.dir.join(MANIFEST_SPARE))?;
        for (generation, len) in &self.stale {
            let path = self.ident.dir.join(ShardFile::Segment(*generation).name());
            // Keep the file if there is no other spare: this opening needs the space.
            if is_segment_len(*len, self.config.segment_size) && maintenance.spares.is_empty() {
                self.reuse(maintenance, *generation, *len)?;
            } else {
                disk.remove(&path)?;
            }
        }
        self.uncut.iter().for_each(|file| cut_data(&self.env, &self.ident, file));
        // Prepared segments that were never used, or hold only void flushes, become spares again.
        for unused in self.segments.iter().filter(|segment| segment.first_sequence.is_none()) {
            self.reuse(maintenance, unused.generation, unused.len)?;
        }
        // At least one spare is kept for this opening.
        while maintenance.files() >= u64::from(self.config.segment_count)
            && maintenance.spares.len() > 1
        {
            let spare = maintenance.spares.remove(0);
            disk.remove(&spare.path(&self.ident))?;
        }
        Ok(())
    }

    /// Turns a segment file into a spare.
    fn reuse(&self, maintenance: &mut Maintenance, generation: u64, len: u64) -> Result<()> {
        let spare = Spare::found(maintenance.spare_number(generation), len);
        let path = self.ident.dir.join(ShardFile::Segment(generation).name());
        Ok(maintenance.reuse(&self.env, &self.ident, &path, spare)?)
    }

    /// Builds the log, which continues at `place`: in a new segment, or at the end of a closed one.
    pub(super) fn assemble<S>(
        &self,
        state: S,
        end: &ScanEnd,
        maintenance: Maintenance,
        (place, step): (Place, u64),
    ) -> ShardLog<S> {
        let mut placed: VecDeque<(u64, u64)> = end.placed.iter().copied().collect();
        let begin = if mutants::active("append_to_found_segment") {
            end.last_sequence
        } else {
            end.watermark
        };
        if place.offset == SEGMENT_DATA_OFFSET {
            placed.push_back((place.generation, begin + 1));
        }
        // The last flush may not have been synced, so a power failure could still lose it. Continue
        // the chain from the flush before it, and treat its segment as ending there. The restart
        // flush rewrites its records.
        let unproven = match (end.pending.first(), &end.empty_tail) {
            (Some(pending), _) if begin == end.watermark => Some(&pending.header),
            (None, Some(tail))
                if self.manifest.state.clean.is_none() && !mutants::active("trust_empty_tail") =>
            {
                Some(tail)
            }
            _ => None,
        };
        let previous = unproven.map_or(end.previous, |flush| flush.previous.get());
        // After `forget_time`, the flush's own time must not be recorded again.
        let repeated = end.pending.last().filter(|_| end.time_floor_ms > 0);
        let repeated_ms = repeated.map(|flush| flush.header.time_floor_ms.get());
        let mut ends = end.ends.clone();
        ends.remove(&place.generation);
        if let Some(flush) = unproven
            && !mutants::active("trust_found_end")
        {
            ends.insert(flush.generation.get(), flush.offset.get());
        }
        let mut trail = SequenceMap::default();
        let kept = maintenance.state.history.iter();
        kept.for_each(|kept| trail.push(kept.generation, kept.first_sequence));
        placed.iter().for_each(|(generation, first)| trail.push(*generation, *first));
        let files = Arc::new(Files::new(self.config.gather_size));
        for segment in &self.segments {
            if let Some(first) = segment.first_sequence {
                files.insert(segment.generation, segment.file.clone(), first..=end.last_sequence);
            }
        }
        let first = placed.back().map_or(1, |(_, first)| *first);
        files.insert(place.generation, place.file.clone(), first..=u64::MAX);
        files.set_flushed(place.generation, place.offset);
        let writer = Writer {
            next_sequence: begin + 1,
            epoch: end.epoch,
            open_flush: None,
            flush_size: self.config.gather_size,
            stream: Stream::default(),
            queue: VecDeque::new(),
            queued_bytes: 0,
            is_writing: false,
            place,
            prepared: VecDeque::new(),
            placed,
            ends,
            files: files.clone(),
            position: 0,
            proven: begin,
            turned_away: false,
            is_dormant: maintenance.manifest.is_closed(),
            is_resting: false,
            segment_size: self.config.segment_size,
            step,
            wanted: 0,
            made: 0,
            wave: None,
            is_pinned: false,
        };
        let keeps = Arc::new(Keeps::new(self.env.clock.clone()));
        if !self.config.history_time.is_zero() {
            keeps.keep_all_for(self.config.history_time);
        }
        let log = ShardLog {
            record_seed: self.ident.record_seed(),
            env: self.env.clone(),
            ident: self.ident.clone(),
            config: self.config.clone(),
            changes: Changes::new(end.last_sequence).into(),
            commit: Commit::new(begin),
            chain: Mutex::new(Chain {
                previous,
                time_floor_ms: end.time_floor_ms,
                manifest_named: maintenance.manifest.sequence,
                repeated_ms,
                filled: Filled::default(),
            }),
            written: Mutex::default(),
            manifest_sequence: AtomicU64::new(maintenance.manifest.sequence),
            retained: crate::retention::Retained::new(maintenance.state.retention.clone()),
            maintenance: Mutex::new(maintenance),
            locked: Mutex::new(Locked { state, writer }),
            fill: AtomicU32::new(0),
            behind: AtomicU32::new(0),
            pace_due: AtomicBool::new(false),
            pace_anew: AtomicBool::new(false),
            pace_weight: AtomicU32::new(1),
            is_streaming: AtomicBool::new(false),
            small_until_us: AtomicU64::new(0),
            kick: OnceLock::new(),
            on_full: OnceLock::new(),
            time: OnceLock::new(),
            files,
            trail: Mutex::new(trail),
            recent: Recent::default(),
            holds: Arc::default(),
            hooks: Hooks::default(),
            keeps,
            awaits_waves: AtomicBool::new(false),
            waves: OnceLock::new(),
        };
        log.note_fill(&log.locked.lock().writer);
        if self.keeps_time {
            log.set_time(|| 0);
        }
        log
    }
}

impl<S> ShardLog<S> {
    /// Writes the restart, the first flush of an opening. It rewrites any records above the
    /// watermark, with the position of their wave: the next opening may have to drop them.
    fn write_restart(
        &self,
        (end, before_epoch): (&ScanEnd, &[u64]),
        moved: &mut Moved<'_, S>,
    ) -> Result<()> {
        let (records, mut position) = pending_records(&end.pending)?;
        if before_epoch.get(usize::from(self.ident.shard)) >= Some(&end.last_sequence) {
            // The epoch may have discarded the end of the wave.
            position.iter_mut().zip(before_epoch).for_each(|(last, cut)| *last = *cut.min(last));
        }
        {
            let mut locked = self.locked.lock();
            let Locked { writer, state } = &mut *locked;
            let size = (FlushHeader::SIZE + records.len()).max(self.config.gather_size);
            let size_max = writer.place.room();
            let mut open = writer.begin_flush(size, size_max);
            open.flags = FLUSH_RESTART;
            if !mutants::active("append_to_found_segment") && !records.is_empty() {
                open.reserve_position(position.len());
                if !open.fits_grown(records.len()) {
                    let path = self.ident.dir.clone();
                    return Err(crate::error::LogError::corrupt(
                        &path,
                        0,
                        "more than one flush stands above the watermark",
                    ));
                }
                let mut rest = &records[..];
                while !rest.is_empty() {
                    let (record, size) =
                        record::decode(self.record_seed, rest).map_err(|reason| {
                            crate::error::LogError::corrupt(&self.ident.dir, 0, reason.to_string())
                        })?;
                    if record.sequence > end.last_sequence {
                        // Later epochs of the store's history discard this record.
                        break;
                    }
                    debug_assert_eq!(record.sequence, writer.next_sequence);
                    moved(state, &record, open.generation, open.end_offset());
                    open.append_encoded(&rest[..size]);
                    writer.next_sequence += 1;
                    rest = &rest[size..];
                }
                open.append_position(&position);
            }
            writer.open_flush = Some(open);
            writer.close_gather();
        }
        while self.has_unflushed() && self.poison_cause().is_none() {
            self.flush_background();
        }
        self.check_poison()
    }
}

/// Encoded records of the flushes that are not proven to be durable, and the position of their wave if they have one.
fn pending_records(pending: &[Pending]) -> Result<(Vec<u8>, Vec<u64>)> {
    let (mut records, mut position) = (Vec::new(), Vec::new());
    for pending in pending {
        slotcask_io::check_memory("a batch in the log", 2 * pending.header.size() as u64)?;
        let mut bytes = AlignedBuf::zeroed(pending.header.size());
        pending.file.read_at(pending.header.offset.get(), &mut bytes)?;
        let len = pending.header.length.get() as usize;
        records.extend_from_slice(&bytes[FlushHeader::SIZE..FlushHeader::SIZE + len]);
        position = pending.header.position(&bytes[FlushHeader::SIZE..]).unwrap_or_default();
    }
    Ok((records, position))
}
