//! Closes a shard, and leaves little for the next opening to read.
//!
//! | state of the shard | work before the log is closed |
//! | --- | --- |
//! | it has no new records | none, unless the opening has recovered a long log |
//! | the log is short, changes no catalogue, and little space is unneeded | none: a replay costs less than the syncs of a checkpoint |
//! | the log is longer | a long active segment ends, and a checkpoint empties the log |
//! | much space is unneeded, and the shard is [small](Shard::is_small) | also merges, as in an idle shard |
//! | watchers, an archiver or unknown followers may resume from it | the same, but the active segment stays |
//! | the shard waits for its leader | none, so that it can still roll back records that the leader lacks |

use crate::error::{Error, Result};
use crate::merge::Progress;
use crate::merge::job::Stage;
use crate::shard::{Shard, Upkeep};
use crate::state::ShardState;
use parking_lot::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A closing removes expired rows in at most this many rounds.
const EXPIRY_ROUNDS_MAX: usize = 64;
/// A closing begins no merge after it has read this many segments' worth of data files.
const READ_SEGMENTS_MAX: u64 = 32;

impl Shard {
    /// Removes expired rows before writers are refused. A short run ends before the shard's thread would get to them.
    pub fn expire_before_closing(&self) {
        if !self.options.background || !self.expires_within(Duration::ZERO) {
            return;
        }
        let upkeep = &mut self.upkeep.lock();
        // After a failure the rows stay hidden, and the next run removes them.
        for _ in 0..EXPIRY_ROUNDS_MAX {
            if !matches!(self.expire_due(upkeep), Ok(true)) {
                break;
            }
        }
    }

    /// Flushes, frees space, and marks the end of the log.
    pub fn close(&self) -> Result<()> {
        if self.closed.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        // A bulk load completes its file first.
        drop(self.loading.write());
        let mut upkeep = self.upkeep.lock();
        let result = self.close_held(&mut upkeep);
        self.release_layers();
        // Threads that wait for the upkeep lock must give up, because the directory may soon belong to another process.
        upkeep.ended = true;
        upkeep.merge = None;
        result
    }

    fn close_held(&self, upkeep: &mut MutexGuard<'_, Upkeep>) -> Result<()> {
        // Complete a committed merge, and cancel an uncommitted one.
        while let Some(Stage::Telling(..)) = upkeep.merge.as_ref().map(|merge| &merge.stage) {
            self.step_merge(upkeep)?;
        }
        upkeep.merge = None;
        self.remove_all_left();
        if self.number == 0 {
            self.timer.keep_mark(&self.env);
        }
        self.log.sync().map_err(|error| Error::of_log(error, self.id()))?;
        if !self.role.awaits_leader() {
            self.empty_log(upkeep)?;
        }
        self.leave_large();
        self.keep_opening_spare(upkeep)?;
        // Values that this run saw as expired must stay so, even if the clock is then set back.
        self.log.close_with(self.has_expiries()).map_err(|error| Error::of_log(error, self.id()))
    }

    fn empty_log(&self, upkeep: &mut Upkeep) -> Result<()> {
        let short = self.log.config().short_size();
        let (has_written, has_changes, has_unlisted) = {
            let guard = self.lock();
            let ShardState { tables, large, epoch_open, .. } = guard.state_ref();
            let has_dirty = tables.iter().flatten().any(|table| table.has_dirty());
            (
                *epoch_open && guard.position() > 0,
                has_dirty || large.unspilled_bytes() > 0,
                large.unlisted.is_some(),
            )
        };
        let frees = has_written && self.has_space_to_free();
        let is_long = (has_written || has_changes) && self.log.status().used_bytes > short;
        // Tools look for tables in the manifest.
        let listed = || self.log.manifest_state().ddl.map_or(0, |ddl| ddl.number);
        let has_new_tables = has_written && listed() < self.lock().state_ref().catalogue.number();
        if !(frees || is_long || has_unlisted || has_new_tables) {
            return Ok(());
        }
        if !self.has_unknown_readers() && self.lock().end_place().1 > short {
            self.between();
            // A log at its limit has no new segment before a checkpoint has freed one.
            if !self.lock().rotate() && self.log.is_at_limit() {
                self.checkpoint(upkeep, &mut || {})?;
                self.between();
                self.lock().rotate();
            }
        }
        let merges = frees && self.is_small() && self.options.merge_rate.is_none();
        self.stopping.store(!merges, Ordering::Relaxed);
        upkeep.freeing.is_merging = frees;
        self.checkpoint(upkeep, &mut || {})?;
        if merges && let Err(error) = self.merge_at_closing(upkeep) {
            tracing::warn!(shard = self.number, %error, "could not free the space of dead records at the closing");
        }
        if self.end_freeing(upkeep) {
            // Otherwise a power failure could bring back the deleted files.
            self.env.disk.sync_dir(&self.log.ident().dir)?;
        }
        Ok(())
    }

    fn merge_at_closing(&self, upkeep: &mut Upkeep) -> Result<()> {
        let read = || self.upkeep_stats().merge_bytes_read;
        let read_max = read() + READ_SEGMENTS_MAX * self.log.config().segment_size;
        while read() < read_max && self.begin_chosen_merge(upkeep)? {
            while self.step_merge(upkeep)? == Progress::More {}
        }
        Ok(())
    }
}
