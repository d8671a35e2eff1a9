//! Backpressure for large tables. A writer checks them each time the memtables have grown by a step.
//!
//! | state | effect on a writer |
//! | --- | --- |
//! | a memtable is full | it freezes the memtable, and wakes the shard's thread |
//! | the next one fills while the spill runs, or merges leave many layers | it pauses, the longer the worse it gets |
//! | the layers pile up despite the pauses | it does steps of merges for a second |
//! | the log's queue is full | it waits briefly for a flush, so that many writes share a stall of the disk |
//! | the next one is half again as large as it should be | it waits for the spill |
//! | the reserve is too small for the memtables | it extends the reserve. If that fails, puts are refused; deletes go on |

use crate::apply::{ShardGuard, WaitPolicy, WriteBlocked};
use crate::error::{Error, Result};
use crate::shard::Shard;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Maximum bytes between two checks, unless the shard has many tables.
const STEP_MAX: u64 = 128 << 10;
/// A check visits each table, so a step without a pause has this many bytes for each. The margin of
/// the reserve covers them.
const STEP_PER_TABLE: u64 = 2 << 10;
/// Longest pause for one step.
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// A pause for a flush checks the queue this many times.
const FLUSH_LOOKS: u32 = 8;
/// While a merge runs, writers pause above the first number of layers, and longest at the second.
const LAYERS_PAUSED: (f64, f64) = (8.0, 22.0);
/// Writers help with merges from this number of layers on. A long merge keeps up to 20 until its
/// end, so the newer ones are then enough for short merges.
const LAYERS_MERGED: usize = 40;

/// What a writer of a large table waits for.
#[derive(Debug, Clone, Copy)]
pub enum Lack {
    /// The frozen memtables must be spilled.
    Spill,
    /// The reserve must grow.
    Reserve,
    /// Spills or merges are behind.
    Pause(Duration),
    /// Layers must be merged.
    Merge,
    /// The log will block writers once its open flush is full.
    Flush,
}

impl ShardGuard<'_> {
    /// Checks that the memtables may grow.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the write must wait. No row has changed in that case.
    #[inline]
    pub(crate) fn admit_large(&mut self, has_puts: bool) -> std::result::Result<(), WriteBlocked> {
        if self.state_ref().large.room > 0 {
            Ok(())
        } else {
            self.check_large(has_puts).map_err(WriteBlocked::Large)
        }
    }

    #[cold]
    fn check_large(&mut self, has_puts: bool) -> std::result::Result<(), Lack> {
        if self.is_pinned() {
            // The whole part of the wave was admitted.
            return Ok(());
        }
        let (shard, is_queue_full) = (self.shard, self.is_queue_full());
        let (work, large) = (&shard.large, &mut self.state().large);
        let (limit, mut pressure) = (work.home.settings.sizes.memtable, 0.0_f64);
        let mut layers = 0;
        large.is_written = true;
        for part in large.parts.values() {
            match part.unspilled_bytes() {
                (active, 0) if active >= limit => {
                    part.freeze();
                    shard.bell.ring();
                }
                (_, 0) => {}
                (active, _) if active >= limit + limit / 2 || !shard.options.background => {
                    return Err(Lack::Spill);
                }
                (active, _) => pressure = pressure.max(active as f64 / limit as f64 - 0.5),
            }
            layers = layers.max(part.layers().filled().count());
        }
        if work.reserved.load(Relaxed) < shard.reserve_needed(large).total() {
            return if has_puts { Err(Lack::Reserve) } else { Ok(()) };
        }
        large.room = (limit / 8).min(STEP_MAX);
        // Neither a step nor a pause would help a merge that fails.
        if !work.is_stuck.load(Relaxed) {
            if layers >= LAYERS_MERGED {
                return Err(Lack::Merge);
            } else if work.is_merging.load(Relaxed) {
                let (low, high) = LAYERS_PAUSED;
                pressure = pressure.max((layers as f64 - low) / (high - low));
            }
        }
        if is_queue_full && shard.flusher.is_running() {
            return Err(Lack::Flush);
        }
        if pressure > 0.0 && shard.options.background {
            return Err(Lack::Pause(PAUSE_MAX.mul_f64(pressure.min(1.0).powi(2))));
        }
        large.room = large.room.max((limit / 8).min(large.parts.len() as u64 * STEP_PER_TABLE));
        Ok(())
    }
}

impl Shard {
    /// Records the time of `pause` in the metrics. The write goes on afterwards.
    fn slow_writer(&self, pause: impl FnOnce()) {
        let start = self.env.clock.monotonic();
        pause();
        let time = self.env.clock.monotonic().saturating_sub(start);
        metrics::histogram!("slotcask_write_pause_seconds").record(time.as_secs_f64());
    }

    /// Does or awaits what a writer lacks.
    pub(crate) fn wait_for_large(&self, lack: Lack, policy: WaitPolicy) -> Result<()> {
        match (lack, policy) {
            (Lack::Pause(_) | Lack::Flush | Lack::Merge, WaitPolicy::None) => Ok(()),
            (Lack::Pause(_) | Lack::Flush, WaitPolicy::Until(Some(end)))
                if end <= self.env.clock.monotonic() =>
            {
                Ok(())
            }
            (Lack::Merge, WaitPolicy::Until(deadline)) if !self.has_time_to_merge(deadline) => {
                self.wait_for_large(Lack::Pause(PAUSE_MAX), policy)
            }
            (Lack::Merge, _) => {
                self.slow_writer(|| _ = self.merge_briefly(LAYERS_MERGED, || false));
                Ok(())
            }
            (Lack::Flush, _) => {
                self.slow_writer(|| {
                    for _ in (0..FLUSH_LOOKS).take_while(|_| self.lock().is_queue_full()) {
                        std::thread::sleep(PAUSE_MAX / FLUSH_LOOKS);
                    }
                });
                Ok(())
            }
            (Lack::Pause(pause), _) => {
                self.slow_writer(|| std::thread::sleep(pause));
                Ok(())
            }
            (Lack::Reserve, _) if self.hold_large_reserve().is_ok() => Ok(()),
            (_, WaitPolicy::None) => {
                self.bell.ring();
                Err(Error::WouldBlock)
            }
            (Lack::Reserve, WaitPolicy::Until(deadline)) => self.free_for_reserve(deadline),
            (Lack::Spill, WaitPolicy::Until(deadline)) => {
                if let Some(_upkeep) = self.upkeep_unless(|| !self.has_frozen(), deadline)? {
                    self.spill_frozen(&mut || self.between())?;
                    self.advance_large_merges();
                }
                Ok(())
            }
        }
    }
}
