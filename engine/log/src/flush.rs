//! Writes and syncs flushes. Only the thread that holds the flush role calls this, so one flush is in flight at a time.

use crate::open_flush::OpenFlush;
use crate::shard::ShardLog;
use slotcask_format::FORMAT_VERSION;
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::{FLUSH_MAGIC, FlushHeader, flush_seed};
use slotcask_format::mutants;
use slotcask_io::IoError;
use std::sync::atomic::Ordering;
use zerocopy::little_endian::{U16, U32, U64};

impl<S> ShardLog<S> {
    /// Writes and syncs the oldest queued flush, or else the open flush. No-op if there is neither.
    /// The caller holds the flush role. A failure poisons the shard.
    pub(crate) fn flush_once(&self) {
        if self.commit.is_poisoned() {
            return;
        }
        let Some(flight) = self.take_flush() else { return };
        let last = flight.last_sequence();
        if mutants::active("ack_before_sync") && last > self.durable() {
            self.commit.advance(last);
        }
        let started = self.env.clock.monotonic();
        match self.write_flush(&flight) {
            Ok(checksum) => {
                let end = flight.offset + flight.size() as u64;
                {
                    let mut written = self.written.lock();
                    written.flushes += 1;
                    written.bytes += flight.size() as u64;
                    written.lasts.insert(flight.generation, (end, checksum));
                }
                self.files.set_flushed(flight.generation, end);
                if !mutants::active("reader_serves_unsynced") {
                    self.keep_recent(&flight);
                }
                if last > self.durable() {
                    self.commit.advance(last);
                    self.hooks.call(last);
                }
                let elapsed = self.env.clock.monotonic().saturating_sub(started);
                metrics::histogram!("slotcask_flush_seconds").record(elapsed.as_secs_f64());
                metrics::histogram!("slotcask_flush_bytes").record(flight.size() as f64);
            }
            Err(error) => {
                // Keep the flush's memory image: its records are already visible to readers, and
                // may not be on disk.
                self.poison(error.to_string());
                if mutants::active("image_of_failed_flush_goes") {
                    self.files.images().remove(flight.into_image());
                }
                return;
            }
        }
        self.locked.lock().writer.is_writing = false;
        let cacheable = flight.cacheable;
        self.files.images().note_written(flight.into_image(), cacheable);
    }

    /// Keeps a copy of the flush in memory while the log has readers.
    fn keep_recent(&self, flight: &OpenFlush) {
        if self.recent.is_wanted() || self.hooks.any() {
            flight.with_records(|header, records| self.recent.add(header, records));
        } else {
            self.recent.clear();
        }
    }

    /// Flushes all records that were appended before the call. Returns false if another thread is flushing.
    pub fn flush_background(&self) -> bool {
        let last = self.lock().last_sequence();
        let led = self.commit.try_lead(|| {
            loop {
                self.flush_once();
                if self.commit.is_poisoned() || (self.durable() >= last && !self.has_queued()) {
                    break;
                }
                self.commit.wake_flushed();
            }
        });
        self.files.images().settle();
        led
    }

    /// The last sequence of the oldest full flush that waits in the queue.
    #[must_use]
    pub fn first_queued(&self) -> Option<u64> {
        let writer = &self.locked.lock().writer;
        writer.queue.iter().map(OpenFlush::last_sequence).find(|last| *last > self.durable())
    }

    /// True when records wait to be flushed.
    #[must_use]
    pub fn has_unflushed(&self) -> bool {
        let locked = self.locked.lock();
        !locked.writer.queue.is_empty()
            || locked.writer.open_flush.as_ref().is_some_and(|open| open.count > 0)
    }

    /// True when a complete flush waits in the queue.
    #[must_use]
    pub fn has_queued(&self) -> bool {
        !self.locked.lock().writer.queue.is_empty()
    }

    fn take_flush(&self) -> Option<OpenFlush> {
        let mut locked = self.locked.lock();
        let writer = &mut locked.writer;
        if writer.queue.is_empty() {
            if writer.open_flush.as_ref().is_none_or(|open| open.count == 0) {
                return None;
            }
            writer.close_gather();
            writer.stream.interrupt(self.config.stream_size());
        }
        let open = writer.queue.pop_front()?;
        writer.queued_bytes -= open.size();
        // Called under the shard lock, so that a writer whose record is in this flush never waits for the next one.
        self.commit.begin(open.last_sequence());
        writer.is_writing = true;
        Some(open)
    }

    /// Writes and syncs one flush; returns the checksum of its header.
    fn write_flush(&self, flight: &OpenFlush) -> Result<u64, IoError> {
        // Never contended: only the holder of the flush role locks it.
        let mut chain = self.chain.lock();
        chain.time_floor_ms = chain.time_floor_ms.max(self.now_ms());
        let time_ms = chain.repeated_ms.take().unwrap_or(chain.time_floor_ms);
        let seed = flush_seed(self.ident.store, self.ident.shard, flight.generation);
        // Capped, because [`crate::Guard::skip_to`] marks skipped sequences as durable at once, while an older flush
        // without records may still be queued.
        let watermark = self.durable().min(flight.first_sequence - 1);
        let mut header = FlushHeader {
            checksum: U64::ZERO,
            body_checksum: U64::ZERO,
            magic: U32::new(FLUSH_MAGIC),
            version: U16::new(FORMAT_VERSION),
            flags: U16::new(flight.flags),
            generation: U64::new(flight.generation),
            offset: U64::new(flight.offset),
            first_sequence: U64::new(flight.first_sequence),
            count: U32::new(flight.count),
            length: U32::new(flight.payload_len() as u32),
            epoch: U32::new(flight.epoch),
            reserved: U32::ZERO,
            durable_sequence: U64::new(watermark),
            manifest_sequence: U64::new(self.manifest_sequence.load(Ordering::Acquire)),
            previous: U64::new(chain.previous),
            time_floor_ms: U64::new(time_ms),
        };
        let zeros = chain.filled.ahead(flight);
        let len = flight.seal(zeros, |body| {
            header.seal(seed, body);
            header
        });
        // Errors must name the segment. The open file still has the name that it had as a spare.
        if mutants::active("reader_serves_unsynced") {
            self.keep_recent(flight);
        }
        let named = |error: IoError| {
            let name = ShardFile::Segment(flight.generation).name();
            IoError { path: self.ident.dir.join(name), ..error }
        };
        let write = |bytes: &[u8]| flight.file.write_at(flight.offset, bytes);
        flight.with_bytes(len, write).map_err(named)?;
        chain.filled.note(flight.offset + len as u64);
        if !mutants::active("skip_log_sync") {
            match flight.file.sync() {
                Err(_) if mutants::active("retry_failed_sync") => flight.file.sync()?,
                result => result.map_err(named)?,
            }
        }
        chain.previous = header.checksum.get();
        Ok(chain.previous)
    }
}
