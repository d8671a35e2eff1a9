//! Waves: the logs of a store with several shards flush together, so that a crash leaves the writes up to one moment.
//!
//! Each write reads the store's [`WaveCounter`] under its shard lock. An open flush of an older wave is closed first, and
//! closing a flush ends its wave. So a shard has at most one flush in a wave: its *part*. One flush role serves all
//! shards. Its holder visits each shard for its part, and ends each part with the wave's *position*: the last sequence of
//! every shard. The parts are then written side by side.
//!
//! Invariants
//!  1. A write that follows another one, on any shard, is in the same wave or a later one.
//!  2. A batch over several shards is in one wave: see [`Guard::pin`].
//!  3. No part counts as durable, and no part of the next wave is written, before all parts are synced.
//!  4. An opening drops each last flush whose position the other logs do not reach ([`crate::recovery::agree`]).
//!  5. A failure of one log poisons all.

mod begin;
mod counter;
mod flush;

pub use counter::WaveCounter;

use crate::commit::{Commit, WaitError};
use crate::error::Cause;
use crate::guard::Guard;
use crate::open_flush::OpenFlush;
use crate::shard::{ShardLog, Writer};
use flush::Parts;
use parking_lot::Mutex;
use slotcask_format::mutants;
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The owner of a log that flushes in waves.
pub trait Member<S>: Send + Sync {
    /// Its log.
    fn log(&self) -> &ShardLog<S>;

    /// Wakes a thread that calls [`ShardLog::write_part`]. Returns false if there is no such thread.
    fn call_writer(&self) -> bool;
}

/// What the logs of a store share in order to flush in waves.
pub struct Waves<S> {
    counter: Arc<WaveCounter>,
    /// The flush role and its waiters. Its sequences are the numbers of waves.
    commit: Commit,
    /// The last wave whose parts were all taken.
    begun: AtomicU64,
    /// By shard: the log, and the last sequence that a wave has taken from it.
    shards: Vec<(Weak<dyn Member<S>>, AtomicU64)>,
    /// Position of the last durable wave.
    position: Mutex<Arc<[u64]>>,
    /// Time of the last wave, in milliseconds since 1970.
    time_ms: AtomicU64,
    parts: Parts,
}

/// What a writer needs of the waves. The shard lock protects it.
pub(crate) struct Membership {
    pub counter: Arc<WaveCounter>,
    shards: usize,
}

impl<S> Waves<S> {
    /// The members that still exist. All do while the store is open.
    pub(crate) fn members(&self) -> impl Iterator<Item = Arc<dyn Member<S>>> {
        self.shards.iter().filter_map(|(member, _)| member.upgrade())
    }

    pub(crate) fn poison(&self, cause: &Cause) {
        if !mutants::active("failure_spares_other_shards") {
            self.members().for_each(|member| member.log().commit.poison(cause));
        }
        self.commit.poison(cause);
    }

    /// The earliest wave that may make `sequence` of `log` durable; `None` if it is durable.
    fn wave_of(&self, log: &ShardLog<S>, sequence: u64) -> Option<u64> {
        // These are read first, so that the result is never later than the record's wave.
        let (done, begun) = (self.commit.durable(), self.begun.load(Ordering::Acquire));
        let taken = self.shards[usize::from(log.ident.shard)].1.load(Ordering::Acquire);
        (log.durable() < sequence).then_some(if sequence <= taken { done + 1 } else { begun + 1 })
    }

    /// See [`ShardLog::wait_durable`].
    pub(crate) fn wait(
        &self,
        log: &ShardLog<S>,
        sequence: u64,
        deadline: Option<Duration>,
    ) -> Result<(), WaitError> {
        while let Some(wave) = self.wave_of(log, sequence) {
            let has_led = Cell::new(false);
            let flush = || {
                has_led.set(true);
                self.flush(log);
            };
            let waited = self.commit.wait(wave, deadline, || log.env.clock.monotonic(), flush);
            if has_led.get() {
                log.settle_images();
            }
            waited?;
        }
        Ok(())
    }

    /// See [`ShardLog::is_flush_coming`].
    pub(crate) fn is_flush_coming(&self, log: &ShardLog<S>, sequence: u64) -> bool {
        self.wave_of(log, sequence).is_none_or(|wave| self.commit.is_flush_coming(wave))
    }

    /// See [`ShardLog::try_lead`].
    pub(crate) fn try_lead(
        &self,
        log: &ShardLog<S>,
        work: impl FnOnce(&dyn Fn(), &Commit),
    ) -> bool {
        self.commit.try_lead(|| work(&|| self.flush(log), &self.commit))
    }
}

impl<S> ShardLog<S> {
    /// Returns whether the log flushes in waves.
    #[inline]
    #[must_use]
    pub fn has_waves(&self) -> bool {
        self.waves.get().is_some()
    }

    /// The last sequence of every shard in the last durable wave; `None` without waves. Not for hooks and wakers.
    #[must_use]
    pub fn wave_position(&self) -> Option<Arc<[u64]>> {
        let (waves, durable) = (self.waves.get()?, self.durable());
        loop {
            // The position follows the durable cursors by a moment.
            let position = waves.position.lock().clone();
            if position[usize::from(self.ident.shard)] >= durable || self.commit.is_poisoned() {
                return Some(position);
            }
            std::thread::yield_now();
        }
    }
}

impl<S> Guard<'_, S> {
    /// The wave of the flush in which room was just reserved; 0 without waves.
    #[must_use]
    pub fn wave(&self) -> u64 {
        self.locked.writer.open_flush.as_ref().map_or(0, |open| open.wave)
    }

    /// While the log is pinned, all records join the open flush, even if its wave has ended. That is safe under the
    /// lock that reserved their room, because the wave cannot take the flush. Unpin before releasing the lock.
    pub fn pin(&mut self, is_pinned: bool) {
        self.locked.writer.is_pinned = is_pinned;
    }

    /// See [`Guard::pin`].
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.locked.writer.is_pinned
    }
}

impl Writer {
    /// The wave that a new record belongs to; 0 without waves.
    #[inline]
    pub(crate) fn current_wave(&self) -> u64 {
        self.wave.as_ref().map_or(0, |wave| wave.counter.current())
    }

    /// Returns whether a new record may join this flush.
    #[inline]
    pub(crate) fn is_current(&self, open: &OpenFlush) -> bool {
        self.wave.as_ref().is_none_or(|wave| {
            wave.counter.current() == open.wave || mutants::active("write_ignores_counter")
        })
    }

    /// Number of shards in the position of a wave; 0 without waves.
    pub(crate) fn wave_shards(&self) -> usize {
        self.wave.as_ref().map_or(0, |wave| wave.shards)
    }
}
