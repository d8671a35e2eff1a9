//! Grows segments in steps, ahead of the flushes. Disk space is allocated before a record that
//! needs it is accepted.
//!
//! Each step doubles the file, so small logs stay small and large ones rarely grow. The new size is
//! durable before a flush uses it, and the last block of a file that can still grow is never used.
//! A flush that reaches the end of such a file therefore proves external truncation, and the next
//! opening rejects the file.
//!
//! If the disk has no space for growth, the segment is treated as full, and writers continue in the
//! prepared segments.

use crate::config::{LogConfig, LogIdent};
use crate::error::{LogError, Refusal, Result};
use crate::history;
use crate::segments::Maintenance;
use crate::shard::{ShardLog, Writer};
use crate::spares::SPARES_OF_OPENING;
use slotcask_format::file_name::ShardFile;
use slotcask_format::manifest::DataFileState;
use slotcask_format::mutants;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_format::{BLOCK_SIZE, round_up};
use slotcask_io::{Env, File, OpenMode};
use std::sync::Arc;

/// The active segment grows when less than 1/`AHEAD_PART` of its file is free.
const AHEAD_PART: u64 = 4;
/// While writers fill flushes, it also grows when there is room for fewer than this many. It then gets room for
/// `GROWN_FLUSHES` more.
const AHEAD_FLUSHES: u64 = 3;
const GROWN_FLUSHES: u64 = 8;

/// A file and its new length in bytes.
struct Growth {
    generation: u64,
    file: Arc<dyn File>,
    len: u64,
}

/// Bytes of a file of `len` bytes that flushes may fill.
pub(crate) fn usable(len: u64, segment_size: u64) -> u64 {
    if len < segment_size { len - BLOCK_SIZE as u64 } else { len }
}

/// Required file size so that flushes may fill it up to `end`.
pub(crate) fn file_len_for(end: u64, segment_size: u64) -> u64 {
    (end + BLOCK_SIZE as u64).min(segment_size)
}

impl Writer {
    /// Returns the maximum size of a flush on disk. A larger flush must wait until the files have
    /// grown.
    pub(crate) fn flush_max(&self) -> usize {
        (usable(self.step, self.segment_size) - SEGMENT_DATA_OFFSET) as usize
    }

    /// Records that a flush of `size` bytes is waiting for a file to grow, and returns the refusal.
    pub(crate) fn want(&mut self, size: usize) -> Refusal {
        self.wanted = self.wanted.max(size);
        self.turned_away = true;
        Refusal::NoSegment
    }

    /// True when the active segment can grow enough for `size` more bytes.
    pub(crate) fn can_grow_for(&self, size: usize) -> bool {
        self.place.offset + size as u64 <= self.place.limit
    }

    /// True when the active segment should grow before writers have to wait for it.
    pub(crate) fn grows_soon(&self) -> bool {
        let place = &self.place;
        let ahead = (place.len / AHEAD_PART).max(AHEAD_FLUSHES * self.stream.hoped as u64);
        place.len < place.limit && (place.room() as u64) < ahead
    }

    /// The next growth of the active segment, if it is due.
    fn growth(&self) -> Option<Growth> {
        let place = &self.place;
        let gathered = self.open_flush.as_ref().map_or(0, |open| open.size() as u64);
        let end = place.offset + gathered;
        let needed = (end + self.wanted.max(BLOCK_SIZE) as u64).min(place.limit);
        if place.len >= place.limit || (place.len >= needed && !self.grows_soon()) {
            return None;
        }
        let hoped = end + GROWN_FLUSHES * self.stream.hoped as u64;
        let len = (2 * place.len).max(needed).max(hoped).min(place.limit);
        let len = file_len_for(len, self.segment_size);
        Some(Growth { generation: place.generation, file: place.file.clone(), len })
    }

    /// Records the new length of a segment's file; `None` means that it cannot grow further.
    fn grew(&mut self, generation: u64, len: Option<u64>) {
        if self.place.generation == generation {
            let usable = len.map_or(0, |len| usable(len, self.segment_size));
            self.place.len = usable.max(self.place.len);
            self.place.limit = len.map_or(self.place.len, |_| self.place.limit);
        }
        for prepared in self.prepared.iter_mut().filter(|file| file.generation == generation) {
            prepared.len = len.unwrap_or(prepared.len).max(prepared.len);
        }
    }
}

impl<S> ShardLog<S> {
    /// Returns the current growth step: the file size of a prepared segment or spare.
    #[must_use]
    pub fn step(&self) -> u64 {
        self.locked.lock().writer.step
    }

    /// Allocates space and syncs the file. A failed sync poisons the shard: data of an earlier
    /// flush may have been lost, and the kernel reports that only once.
    fn grow_file(&self, growth: &Growth) -> Result<()> {
        growth.file.allocate(growth.len)?;
        growth.file.sync().map_err(|error| {
            self.poison(error.to_string());
            LogError::Poisoned { cause: error.to_string().into() }
        })
    }

    /// Grows the active segment if it is running out of room. Returns false if no growth was due. On a full disk, marks
    /// the segment as unable to grow and returns true, so that writers move on to the next segment.
    pub(crate) fn grow_active(&self) -> Result<bool> {
        let (growth, is_for_stream) = {
            let writer = &self.locked.lock().writer;
            (writer.growth(), writer.stream.hoped > 0)
        };
        let Some(growth) = growth else { return Ok(false) };
        // Without room for the stream, the segment grows in its usual steps.
        let cramp = || {
            self.locked.lock().writer.cramp();
            self.grow_active()
        };
        if is_for_stream && !self.has_room_for_stream() {
            return cramp();
        }
        let grown = match self.grow_file(&growth) {
            Ok(()) => Some(growth.len),
            Err(error) if error.is_out_of_resources() && is_for_stream => return cramp(),
            Err(error) if error.is_out_of_resources() => None,
            Err(error) => return Err(error),
        };
        let writer = &mut self.locked.lock().writer;
        writer.grew(growth.generation, grown);
        if writer.wanted <= writer.flush_max() {
            writer.wanted = 0;
        }
        Ok(true)
    }

    /// Grows the files for a waiting flush that exceeds the current step. Returns false if there is
    /// no such flush.
    pub(crate) fn grow_for_flush(&self, maintenance: &mut Maintenance) -> Result<bool> {
        let (wanted, step) = {
            let writer = &self.locked.lock().writer;
            let end = SEGMENT_DATA_OFFSET + writer.wanted as u64;
            (file_len_for(end, self.config.segment_size), writer.step)
        };
        if wanted <= step {
            return Ok(false);
        }
        let step = wanted.max(2 * step).min(self.config.segment_size);
        loop {
            match self.set_step(maintenance, step) {
                Err(error) if history::would_help(&error) => {
                    if self.give_up_one(maintenance, true, false)? {
                        continue;
                    }
                    if maintenance.spares.len() > SPARES_OF_OPENING {
                        let spare = maintenance.spares.remove(0);
                        self.env.disk.remove(&spare.path(&self.ident))?;
                    } else {
                        self.locked.lock().writer.wanted = 0;
                        return Err(error);
                    }
                }
                done => return done.map(|()| true),
            }
        }
    }

    /// Increases the size of prepared segments as the log grows, if there is enough space.
    pub(crate) fn grow_with_log(&self, maintenance: &mut Maintenance) -> Result<()> {
        let (beside, step) = {
            let writer = &self.locked.lock().writer;
            (self.config.step_beside(writer.used_bytes(self.config.segment_size)), writer.step)
        };
        match beside > step {
            true => match self.set_step(maintenance, beside) {
                Err(error) if !error.is_out_of_resources() => Err(error),
                _ => Ok(()),
            },
            false => Ok(()),
        }
    }

    /// Grows the prepared segments and the spare for the next opening to at least `step` bytes, and then allows flushes
    /// of that size.
    pub(crate) fn set_step(&self, maintenance: &mut Maintenance, step: u64) -> Result<()> {
        if !mutants::active("stream_outgrows_spare") {
            maintenance.stock(&self.env, &self.ident, step, SPARES_OF_OPENING)?;
        }
        let short: Vec<Growth> = {
            let writer = &self.locked.lock().writer;
            let short = writer.prepared.iter().filter(|prepared| prepared.len < step);
            short
                .map(|prepared| Growth {
                    generation: prepared.generation,
                    file: prepared.file.clone(),
                    len: step,
                })
                .collect()
        };
        short.iter().try_for_each(|growth| self.grow_file(growth))?;
        let writer = &mut self.locked.lock().writer;
        short.iter().for_each(|growth| writer.grew(growth.generation, Some(growth.len)));
        writer.step = step;
        Ok(())
    }

    /// Truncates the active segment, prepared segments and spares to the initial step. They grow again with the log.
    /// No-op while records wait to be flushed.
    ///
    /// # Errors
    /// Fails on I/O errors. No data is lost.
    pub fn shrink(&self) -> Result<()> {
        self.shrink_to(self.config.step_min(), false)
    }

    /// Like [`ShardLog::shrink`], to `step` bytes. Keeps the blocks that were written before, which make syncs faster.
    pub(crate) fn shrink_unwritten(&self, step: u64) -> Result<()> {
        self.shrink_to(step, true)
    }

    fn shrink_to(&self, step: u64, keeps_written: bool) -> Result<()> {
        let mut maintenance = self.lock_maintenance();
        let segment_size = self.config.segment_size;
        let kept = |len: u64, filled: u64| if keeps_written { len.max(filled) } else { len };
        let (active, mut prepared) = {
            let writer = &mut self.locked.lock().writer;
            // The next opening may otherwise need the space to rewrite the last records.
            if !writer.is_settled() {
                return Ok(());
            }
            writer.close_gather();
            (writer.step, writer.wanted) = (step, 0);
            (writer.stream.hoped, writer.stream.needed_at) = (0, None);
            let place = &mut writer.place;
            // With less room than `ahead`, the segment would grow again at once.
            let ahead = (place.offset / (AHEAD_PART - 1) + 1).next_multiple_of(BLOCK_SIZE as u64);
            let end =
                kept(place.offset + step, place.filled.max(place.offset + ahead)).min(place.len);
            // No thread writes beyond `end` from now on, nor to the prepared segments, which this block takes out of
            // the writer.
            place.filled = place.filled.min(end);
            let len = file_len_for(end, segment_size);
            let active = (end < place.len).then(|| (place.file.clone(), place.generation, len));
            place.len = end;
            (active, std::mem::take(&mut writer.prepared))
        };
        let mut cut = active.map_or(Ok(()), |(file, generation, len)| {
            self.chain.lock().filled.cut(generation, len);
            file.truncate(len)
        });
        for file in prepared.iter_mut().filter(|file| file.len > kept(step, file.filled)) {
            let len = kept(step, file.filled);
            cut = cut.and_then(|()| file.file.truncate(len));
            if cut.is_ok() {
                (file.len, file.filled) = (len, file.filled.min(len));
            }
        }
        self.locked.lock().writer.prepared = prepared;
        cut?;
        while !keeps_written && maintenance.spares.len() > SPARES_OF_OPENING {
            let spare = maintenance.spares.remove(0);
            self.env.disk.remove(&spare.path(&self.ident))?;
        }
        let mut long = maintenance.spares.iter_mut().filter(|it| it.len > kept(step, it.filled));
        let cut = long.try_for_each(|spare| {
            let len = kept(step, spare.filled);
            self.env.disk.open(&spare.path(&self.ident), OpenMode::ReadWrite)?.truncate(len)?;
            (spare.len, spare.filled) = (len, spare.filled.min(len));
            Ok(())
        });
        maintenance.spares.sort_by_key(|spare| (spare.len, spare.filled));
        cut
    }

    /// Truncates a segment to its used length after it has become a data file.
    pub fn cut_data(&self, file: &DataFileState) {
        cut_data(&self.env, &self.ident, file);
    }
}

/// Truncates a former segment to its used length. The manifest already lists it as a data file.
pub(crate) fn cut_data(env: &Env, ident: &LogIdent, file: &DataFileState) {
    let end = file.end - if mutants::active("cut_last_block") { BLOCK_SIZE as u64 } else { 0 };
    let path = ident.dir.join(ShardFile::Segment(file.generation).name());
    let cut = env.disk.open(&path, OpenMode::ReadWrite).and_then(|file| file.truncate(end));
    if let Err(error) = cut {
        tracing::warn!(%error, "could not release unused space of a data file; the next opening retries");
    }
}

impl LogConfig {
    /// File size of a segment whose first flush holds `records` bytes of records.
    pub(crate) fn step_for(&self, records: usize) -> u64 {
        let flush = round_up(slotcask_format::flush::FlushHeader::SIZE + records) as u64;
        file_len_for(SEGMENT_DATA_OFFSET + flush, self.segment_size).max(self.step_min())
    }
}
