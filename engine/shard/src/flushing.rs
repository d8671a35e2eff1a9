//! Decides when buffered writes are flushed, and by which thread.
//!
//! | flush | written by |
//! | --- | --- |
//! | a writer waits for it | that writer |
//! | it is full | the flusher once the log has streamed, and before that the shard's thread |
//! | the flush interval has passed, or a future waits for it | the flusher while the log streams, and otherwise the shard's thread |
//!
//! With [waves](slotcask_log::wave), that thread writes the part of its own shard. Each other part goes to the part writer
//! of its shard.

use crate::error::{Error, Result};
use crate::shard::Shard;
use crate::state::ShardState;
use slotcask_format::mutants;
use slotcask_log::ShardLog;
use slotcask_log::wave::{Member, Waves};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Makes all shards of a store flush in waves from now on. The caller holds no shard lock.
pub fn begin_waves(shards: &[Arc<Shard>]) {
    Waves::begin(&Vec::from_iter(
        shards.iter().map(|shard| Arc::clone(shard) as Arc<dyn Member<_>>),
    ));
}

impl Member<ShardState> for Shard {
    fn log(&self) -> &ShardLog<ShardState> {
        &self.log
    }

    fn call_writer(&self) -> bool {
        let is_running = self.part_writer.is_running() || self.part_writer.start();
        self.part_writer.bell.ring();
        is_running
    }
}

impl Shard {
    /// Flushes all accepted records, or hands that job to the flusher.
    pub(crate) fn flush(&self) -> Result<()> {
        // The flusher waits for records, so it would leave a last flush without records in the queue.
        let has_records = || {
            self.lock().last_sequence() > self.log.durable()
                || mutants::active("stream_leaves_empty_flush")
        };
        if !self.log.is_streaming() || !self.flusher.is_running() || !has_records() {
            return self.flush_here();
        }
        self.flush_handed.store(true, Ordering::Relaxed);
        self.flusher.bell.ring();
        Ok(())
    }

    /// If another thread is flushing, waits until all records are durable, because that thread's flush may not contain
    /// all of them.
    fn flush_here(&self) -> Result<()> {
        if self.log.flush_background() {
            return Ok(());
        }
        let last = self.lock().last_sequence();
        self.log.wait_durable(last, None).map_err(|error| Error::of_log(error, self.id()))
    }

    /// The job of the flusher. A failed flush poisons the shard, so writers get the error.
    pub(crate) fn flush_stream(&self) {
        loop {
            // A long step of a checkpoint must not leave writers without a segment.
            if self.upkeep.is_locked() && self.log.is_short_of_room() {
                let _ = self.prepare();
            }
            let is_handed = self.flush_handed.swap(false, Ordering::Relaxed)
                && !mutants::active("stream_keeps_its_end");
            let last = is_handed.then(|| self.lock().last_sequence());
            let last = last.or_else(|| self.log.first_queued());
            if last.is_none_or(|last| self.log.wait_durable(last, None).is_err()) {
                return;
            }
        }
    }

    /// Starts the flusher and prepares memory for writers, if the log streams.
    pub(crate) fn serve_stream(&self) {
        if self.log.is_streaming() && self.options.background {
            self.flusher.start();
            self.log.stock_buffers();
            self.shelf.cache.stock_pages();
        }
    }

    /// Prepares segments, and flushes the log if a flush is due. Called between the steps of a checkpoint, so that
    /// writers do not wait longer than usual.
    pub fn between(&self) {
        let _ = self.prepare();
        self.serve_stream();
        self.flush_between();
    }

    /// Like [`Shard::between`], without preparing segments.
    pub(crate) fn flush_between(&self) {
        let now = self.env.clock.monotonic();
        let before = Duration::from_micros(self.served_us.load(Ordering::Relaxed));
        let interval_passed = now.saturating_sub(before) >= self.options.flush_interval;
        if interval_passed {
            self.served_us.store(now.as_micros() as u64, Ordering::Relaxed);
        }
        if !self.flush_awaited(interval_passed) && self.has_full_flushes() {
            // Returns at once if another thread is flushing.
            self.log.flush_background();
        }
    }

    /// Flushes if it was requested, or if buffered writes have waited long enough. Returns whether it did.
    fn flush_awaited(&self, interval_passed: bool) -> bool {
        let asked = self.flush_asked.swap(false, Ordering::Relaxed);
        let is_due = (asked || interval_passed) && self.log.has_unflushed();
        if is_due {
            // A failure poisons the shard, which also ends the current operation.
            let _ = self.flush();
        }
        is_due
    }

    /// True if full flushes wait for the shard's thread.
    fn has_full_flushes(&self) -> bool {
        !self.flusher.is_running() && self.log.has_queued()
    }

    /// Returns whether the shard's thread should flush. While it merges, it leaves full flushes to
    /// the writers that fill the queue: flushing here as well measured up to twice as slow.
    pub(crate) fn flush_is_due(&self, idle: bool, merges: bool) -> bool {
        let asked = self.flush_asked.swap(false, Ordering::Relaxed);
        if idle || asked { self.log.has_unflushed() } else { !merges && self.has_full_flushes() }
    }
}
