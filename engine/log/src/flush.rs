//! Writes and syncs flushes. Only the thread that holds the flush role calls this, so one flush is in flight at a time.

use crate::commit::Commit;
use crate::open_flush::OpenFlush;
use crate::shard::{ShardLog, Writer};
use slotcask_format::FORMAT_VERSION;
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::{FLUSH_MAGIC, FlushHeader, flush_seed};
use slotcask_format::mutants;
use slotcask_io::IoError;
use std::sync::atomic::Ordering;
use std::time::Duration;
use zerocopy::little_endian::{U16, U32, U64};

/// A flush that is written, but not synced.
pub(crate) struct Sent {
    /// Checksum of its header.
    checksum: u64,
    /// When the write began, on the monotonic clock.
    started: Duration,
}

impl<S> ShardLog<S> {
    /// Writes and syncs the oldest queued flush, or else the open flush. No-op if there is neither.
    /// The caller holds the log's own flush role. A failure poisons the shard.
    pub(crate) fn flush_once(&self) {
        if self.commit.is_poisoned() || self.waves.get().is_some() {
            return;
        }
        if let Some(flight) = self.take_flush() {
            self.flush_alone(flight);
        }
    }

    /// Writes and syncs a flush that needs no other one to be durable.
    pub(crate) fn flush_alone(&self, flight: OpenFlush) {
        let last = flight.last_sequence();
        if mutants::active("ack_before_sync") {
            self.advance(last);
        }
        let written = self.write_flush(&flight, self.now_ms());
        if self.sync_flush(&flight, written) {
            self.advance(last);
            self.release_flush(flight);
        }
    }

    /// Makes the records up to `last` count as durable.
    pub(crate) fn advance(&self, last: u64) {
        if last > self.durable() {
            self.commit.advance(last);
            self.hooks.call(last);
        }
    }

    /// Syncs a flush that [`ShardLog::write_flush`] has written. Poisons the shard, and returns false, if either fails.
    pub(crate) fn sync_flush(&self, flight: &OpenFlush, written: Result<Sent, IoError>) -> bool {
        let synced = written.and_then(|sent| match mutants::active("skip_log_sync") {
            true => Ok(sent),
            false => match flight.file.sync() {
                Err(_) if mutants::active("retry_failed_sync") => flight.file.sync().map(|()| sent),
                result => result.map(|()| sent),
            },
        });
        let Sent { checksum, started } = match synced {
            Ok(sent) => sent,
            Err(error) => {
                // Errors must name the segment. The open file still has the name that it had as a spare.
                let path = self.ident.dir.join(ShardFile::Segment(flight.generation).name());
                // Keep the flush's memory image: its records are already visible to readers, and
                // may not be on disk.
                self.poison(IoError { path, ..error }.to_string());
                if mutants::active("image_of_failed_flush_goes") {
                    self.files.images().remove(flight.image());
                }
                return false;
            }
        };
        let end = flight.offset + flight.size() as u64;
        {
            let mut written = self.written.lock();
            written.flushes += 1;
            written.bytes += flight.size() as u64;
            written.lasts.insert(flight.generation, (end, checksum));
        }
        self.files.set_flushed(flight.generation, end);
        if !mutants::active("reader_serves_unsynced") {
            self.keep_recent(flight);
        }
        let elapsed = self.env.clock.monotonic().saturating_sub(started);
        metrics::histogram!("slotcask_flush_seconds").record(elapsed.as_secs_f64());
        metrics::histogram!("slotcask_flush_bytes").record(flight.size() as f64);
        true
    }

    /// Hands the memory of a synced flush to the cache.
    pub(crate) fn release_flush(&self, flight: OpenFlush) {
        self.locked.lock().writer.is_writing = false;
        let cacheable = flight.cacheable;
        self.files.images().note_written(flight.into_image(), cacheable);
    }

    /// Runs `work` if the flush role is free, and returns whether it ran. `work` gets the function that writes the next
    /// flush or wave, and the waiters of that role.
    pub(crate) fn try_lead(&self, work: impl FnOnce(&dyn Fn(), &Commit)) -> bool {
        if let Some(waves) = self.waves.get() {
            return waves.try_lead(self, work);
        }
        let mut led = false;
        self.commit.try_lead(|| {
            // Waves begin only under this role.
            if self.waves.get().is_none() {
                led = true;
                work(&|| self.flush_once(), &self.commit);
            }
        });
        led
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
        let led = self.try_lead(|flush, waiters| {
            loop {
                flush();
                let may_end = || !self.has_queued() || self.awaits_waves.load(Ordering::Relaxed);
                if self.commit.is_poisoned() || (self.durable() >= last && may_end()) {
                    break;
                }
                waiters.wake_flushed();
            }
        });
        self.settle_images();
        led
    }

    /// Lets the caches take the flushes that this thread has written. The caller holds no lock and no role.
    pub(crate) fn settle_images(&self) {
        match self.waves.get() {
            Some(waves) => waves.members().for_each(|member| member.log().files.images().settle()),
            None => self.files.images().settle(),
        }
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
        let open = writer.take_queued()?;
        // Called under the shard lock, so that a writer whose record is in this flush never waits for the next one.
        self.commit.begin(open.last_sequence());
        Some(open)
    }

    /// Writes one flush at the time `now_ms`, without a sync.
    pub(crate) fn write_flush(&self, flight: &OpenFlush, now_ms: u64) -> Result<Sent, IoError> {
        let started = self.env.clock.monotonic();
        // Never contended: one flush is in flight at a time.
        let mut chain = self.chain.lock();
        chain.time_floor_ms = chain.time_floor_ms.max(now_ms);
        let time_ms = chain.repeated_ms.take().unwrap_or(chain.time_floor_ms);
        chain.manifest_named = self.manifest_sequence.load(Ordering::Acquire);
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
            wave_shards: U32::new(flight.wave_shards as u32),
            durable_sequence: U64::new(watermark),
            manifest_sequence: U64::new(chain.manifest_named),
            previous: U64::new(chain.previous),
            time_floor_ms: U64::new(time_ms),
        };
        let zeros = chain.filled.ahead(flight);
        let len = flight.seal(zeros, |body| {
            header.seal(seed, body);
            header
        });
        if mutants::active("reader_serves_unsynced") {
            self.keep_recent(flight);
        }
        flight.with_bytes(len, |bytes| flight.file.write_at(flight.offset, bytes))?;
        chain.filled.note(flight.offset + len as u64);
        chain.previous = header.checksum.get();
        Ok(Sent { checksum: chain.previous, started })
    }
}

impl Writer {
    /// Takes the oldest queued flush, in order to write it.
    pub(crate) fn take_queued(&mut self) -> Option<OpenFlush> {
        let open = self.queue.pop_front()?;
        self.queued_bytes -= open.size();
        self.is_writing = true;
        Some(open)
    }
}
