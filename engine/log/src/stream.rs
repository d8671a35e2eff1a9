//! Large flushes for writers that fill one flush after the other without waiting for them.
//!
//! A device takes two to three times as many bytes in synced writes of 4 MiB as in writes of 512 KiB. One flush is in
//! flight at a time in both cases, and recovery treats a large flush like that of a large batch.
//!
//! | state | flush size |
//! | --- | --- |
//! | full flushes have followed each other for half a large flush | large: the log *streams* |
//! | a writer has waited for its own record within the last second | usual, so that such writers wait briefly |
//! | memory or disk space is short, or the cache could not keep a large flush | usual |
//!
//! A large flush needs larger spares and prepared segments ([`crate::growth`]). They shrink again when the log rests.

use crate::error::Result;
use crate::growth::file_len_for;
use crate::guard::Guard;
use crate::segments::{Maintenance, PREPARED_TARGET};
use crate::shard::{ShardLog, Writer};
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Flushes keep their usual size for this long after a writer has waited for its record.
const SMALL_FOR: Duration = Duration::from_secs(1);
/// Files that grew for a stream shrink this long after its end.
const SHRINK_AFTER: Duration = Duration::from_secs(10);
/// Files grow for a stream only while the disk has room for this many segments.
const FREE_SEGMENTS: u64 = 16;

/// What the writers have done recently. The shard lock protects it.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// A flush was filled while writers wait for their records, and no writer has paused for it yet.
    delays_waiters: bool,
    /// The log would have streamed since the last call of [`Guard::take_load`], or did.
    was_loaded: bool,
    /// Bytes of the flushes that writers have filled since the last flush that was not full.
    run: u64,
    /// The run before the present one was longer than a large flush. The flush interval ends a run, but not a stream.
    goes_on: bool,
    /// The process has the memory for large flushes.
    has_memory: bool,
    /// The disk had too little room for the files to grow. They do not try again before the log has rested.
    pub is_cramped: bool,
    /// The flush size for which the files should grow, or 0.
    pub hoped: usize,
    /// The last time that the stream needed its files, unless they have shrunk since.
    pub needed_at: Option<Duration>,
}

impl Stream {
    /// Counts a flush that was well filled when another shard ended its wave.
    pub(crate) const fn count(&mut self, size: usize) {
        self.run += size as u64;
    }

    /// Notes that a flush is written before it is full.
    pub(crate) fn interrupt(&mut self, large: Option<usize>) {
        self.goes_on = large.is_some_and(|large| self.run >= large as u64);
        self.run = 0;
    }
}

impl<S> Guard<'_, S> {
    /// Sets whether the process has the memory for large flushes. A new log assumes that it has not.
    pub fn allow_streams(&mut self, yes: bool) {
        self.locked.writer.stream.has_memory = yes;
    }

    /// Returns whether writers have filled flushes fast enough for a stream since the last call, even if other writers
    /// that wait for their records have prevented one.
    pub fn take_load(&mut self) -> bool {
        std::mem::take(&mut self.locked.writer.stream.was_loaded)
    }
}

impl<S> ShardLog<S> {
    /// Returns the size of the next flush. Writers have just filled a flush of `filled` bytes, unless that is 0.
    /// `is_cacheable` tells whether reads will look for most of its records in the log's memory.
    pub(crate) fn next_flush_size(
        &self,
        writer: &mut Writer,
        filled: usize,
        is_cacheable: bool,
    ) -> usize {
        let (usual, stream) = (self.config.gather_size, &mut writer.stream);
        let Some(large) = self.config.stream_size() else { return usual };
        stream.run += filled as u64;
        if stream.run == 0 && !stream.goes_on {
            self.is_streaming.store(false, Relaxed);
            return usual;
        }
        let now = self.env.clock.monotonic();
        let has_waiters = self.has_waiters(now);
        if has_waiters && filled > 0 {
            stream.delays_waiters = true;
            self.owe_pace();
        }
        let is_loaded = (stream.goes_on || stream.run >= large as u64 / 2) && stream.has_memory;
        stream.was_loaded |= is_loaded;
        let streams = is_loaded && !has_waiters;
        let size = match (streams, is_cacheable) {
            (true, true) => self.files.images().kept_size(large, usual),
            (true, false) => large,
            (false, _) => usual,
        };
        stream.hoped = if stream.is_cramped { 0 } else { size };
        stream.needed_at = Some(now);
        self.is_streaming.store(size > usual, Relaxed);
        // A buffer that stays half empty would be copied.
        if writer.place.room().min(writer.flush_max()) > size / 2 { size } else { usual }
    }

    fn has_waiters(&self, now: Duration) -> bool {
        (now.as_micros() as u64) < self.small_until_us.load(Relaxed)
    }

    /// The last sequence before the newest full flush, while writers wait for their records. They wait for all queued
    /// flushes, so a writer that has filled one must wait for this sequence. The device then has the next flush at hand.
    /// Only the first call after each such flush returns it.
    #[must_use]
    pub fn delaying_waiters(&self) -> Option<u64> {
        let writer = &mut self.locked.lock().writer;
        let is_due = std::mem::take(&mut writer.stream.delays_waiters);
        writer.queue.back().filter(|_| is_due).map(|newest| newest.first_sequence - 1)
    }

    /// True while writers fill large flushes.
    #[must_use]
    pub fn is_streaming(&self) -> bool {
        self.is_streaming.load(Relaxed)
    }

    /// Notes that a writer is about to wait for its own record. Flushes then stay small for a second.
    #[inline]
    pub fn note_waiter(&self) {
        if self.config.stream_size().is_none() {
            return;
        }
        let until = (self.env.clock.monotonic() + SMALL_FOR).as_micros() as u64;
        // Many writers may wait at once, so the word is written rarely.
        if until > self.small_until_us.load(Relaxed) + 1000 {
            self.small_until_us.store(until, Relaxed);
        }
    }

    /// Gets the memory for the next large flushes, so that writers do not wait for it under the shard lock.
    pub fn stock_buffers(&self) {
        if !self.is_streaming() {
            return;
        }
        let size = {
            let writer = &self.locked.lock().writer;
            writer.open_flush.as_ref().map_or(0, |_| writer.flush_size)
        };
        if size > self.config.gather_size {
            self.files.images().stock(size);
        }
    }

    /// True if writers will soon wait for a file to grow or for a new segment, and the disk has not refused one.
    #[must_use]
    pub fn is_short_of_room(&self) -> bool {
        let is_short = {
            let writer = &self.locked.lock().writer;
            writer.grows_soon() || writer.turned_away || writer.prepared.len() < PREPARED_TARGET
        };
        // Another thread that holds the lock is probably making room.
        is_short && self.maintenance.try_lock().is_some_and(|files| files.refused.is_none())
    }

    /// True if the disk has plenty of room for the files of a stream.
    pub(crate) fn has_room_for_stream(&self) -> bool {
        let free = self.env.disk.free_bytes(&self.ident.dir);
        free.is_none_or(|free| free >= FREE_SEGMENTS * self.config.segment_size)
    }

    /// Grows the spare and the prepared segments for the flushes that a stream hopes for. Returns whether they grew.
    pub(crate) fn grow_for_stream(&self, maintenance: &mut Maintenance) -> Result<bool> {
        let hoped = {
            let writer = &self.locked.lock().writer;
            Some(writer.stream.hoped).filter(|hoped| *hoped > writer.flush_max())
        };
        let Some(hoped) = hoped else { return Ok(false) };
        if self.has_room_for_stream() {
            let step = file_len_for(SEGMENT_DATA_OFFSET + hoped as u64, self.config.segment_size);
            match self.set_step(maintenance, step) {
                Err(error) if error.is_out_of_resources() => {}
                grown => return grown.map(|()| true),
            }
        }
        self.locked.lock().writer.cramp();
        Ok(false)
    }

    /// Releases what a stream has taken, if no record waits for a flush: its buffers at once, and its disk space after
    /// some seconds.
    ///
    /// # Errors
    /// Fails on I/O errors. No data is lost.
    pub fn rest(&self) -> Result<()> {
        let step = {
            let writer = &mut self.locked.lock().writer;
            if !writer.is_settled() {
                return Ok(());
            }
            let step = self.config.step_beside(writer.used_bytes(self.config.segment_size));
            let Stream { has_memory, needed_at, .. } = writer.stream;
            writer.stream = Stream { has_memory, needed_at, ..Stream::default() };
            self.is_streaming.store(false, Relaxed);
            let is_due =
                needed_at.is_some_and(|at| self.env.clock.monotonic() >= at + SHRINK_AFTER);
            Some(step).filter(|step| is_due && *step < writer.step)
        };
        self.files.images().release_large();
        step.map_or(Ok(()), |step| self.shrink_unwritten(step))
    }
}

impl Writer {
    /// Stops the growth of files for the present stream.
    pub(crate) fn cramp(&mut self) {
        (self.stream.is_cramped, self.stream.hoped) = (true, 0);
    }
}
