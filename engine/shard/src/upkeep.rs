//! Upkeep: prepares segments, grows files, and takes checkpoints. Done by the shard's thread, and by writers that
//! cannot continue otherwise.
//!
//! A round must not visit all tables or files. Writers list the tables that need upkeep ([`crate::due`]), and the data
//! files are rated only after they have changed.

use crate::error::{Error, Result};
use crate::merge::Progress;
use crate::shard::{MergeRefused, Shard, Upkeep};
use parking_lot::MutexGuard;
use slotcask_format::flush::FLUSH_IDLE;
use slotcask_log::{LogError, PACE_FROM_PERMILLE, Preparation};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Minimum amount of log between the starts of two checkpoints, in thousandths of the capacity that
/// writers may fill.
const CHECKPOINT_PERMILLE_MIN: u64 = 80;
/// Minimum and maximum delay before the shard's thread retries a failed checkpoint or merge.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Result of a round of upkeep.
pub(crate) struct UpkeepResult {
    /// There was work to do.
    pub done: bool,
    /// The first error. The rest of the round still ran.
    pub failed: Option<Error>,
}

impl Shard {
    /// Returns the last error of the shard's thread, until a further attempt would have failed too.
    pub fn upkeep_failure(&self) -> Option<String> {
        let (at, error) = self.failure.lock().clone()?;
        (self.env.clock.monotonic() < at + 2 * RETRY_MAX).then_some(error)
    }

    /// Prepares segments, up to the limit of the log.
    pub(crate) fn prepare(&self) -> std::result::Result<bool, LogError> {
        let mut made = false;
        loop {
            match self.log.prepare()? {
                Preparation::Made => made = true,
                Preparation::Enough => return Ok(made),
                Preparation::AtLimit => return Ok(made),
            }
        }
    }

    /// True when a checkpoint is due.
    ///
    /// The log is kept in whole segments from the start of the last checkpoint. It keeps growing
    /// during the next checkpoint, by the concurrent writes plus up to one segment. The threshold
    /// leaves room for that growth, so that writers need not be throttled.
    fn checkpoint_is_due(&self, upkeep: &Upkeep) -> bool {
        let config = self.log.config();
        let capacity = config.capacity_of_writes();
        let goal = capacity * u64::from(PACE_FROM_PERMILLE) / 1000;
        let guard = self.lock();
        let since = guard.position().saturating_sub(upkeep.checkpoint_position);
        // The log that existed at opening counts only after the first write.
        let found = if guard.state_ref().epoch_open { upkeep.found_bytes } else { 0 };
        let since = since + found;
        // Assumes that the next checkpoint lasts as long as the previous one.
        let interval = goal.saturating_sub(config.segment_size + upkeep.checkpoint_meanwhile);
        since > interval.max(capacity * CHECKPOINT_PERMILLE_MIN / 1000)
    }

    /// Ends the active segment of the log.
    ///
    /// # Errors
    /// [`Error::DiskFull`] if no segment can be created, and [`Error::Poisoned`] if the shard has failed.
    pub fn rotate(&self) -> Result<()> {
        let active = self.log.segment();
        // A concurrent writer may take the new segment, but that also ends the active segment.
        while self.log.segment() == active {
            self.check_poison()?;
            let made = {
                let mut guard = self.lock();
                if guard.rotate() {
                    break;
                }
                guard.made()
            };
            self.make_segment(made, None)?;
            if self.lock().made() <= made && self.log.segment() == active && self.log.is_at_limit()
            {
                let cause = "every segment of its log is in use".to_owned();
                return Err(Error::DiskFull { what: "a new log segment", shard: self.id(), cause });
            }
        }
        Ok(())
    }

    /// Continues the log with sequence `next`. All previous records leave the log; their data is in slots and data
    /// files.
    ///
    /// # Errors
    /// Fails if [`Shard::rotate`] or the checkpoint fails.
    pub fn skip_to(&self, next: u64) -> Result<()> {
        loop {
            self.log.sync().map_err(|error| Error::of_log(error, self.id()))?;
            let made = {
                let mut guard = self.lock();
                if guard.skip_to(next) {
                    break;
                }
                guard.made()
            };
            self.make_segment(made, None)?;
        }
        let mut upkeep = self.upkeep.lock();
        self.check_open()?;
        self.checkpoint(&mut upkeep, &mut || self.between())
    }

    /// Shortens the log to its limit. An opening after a crash adds a segment, and a store without writes
    /// takes no checkpoints. Normally the shard's thread shortens the log in the background. If interrupted openings
    /// have left the log over its limit, this call shortens it at once, so that repeated interruptions cannot grow the
    /// log without bound.
    pub fn trim_log(&self) -> Result<()> {
        let mut upkeep = self.upkeep.lock();
        if self.options.background && !self.log.is_over_limit() {
            upkeep.trim_due = true;
            return Ok(());
        }
        self.trim_log_held(&mut upkeep, &mut || {})
    }

    /// Like [`Shard::trim_log`], but always on this thread. The caller holds the upkeep lock. See
    /// [`Shard::checkpoint`] for `between`.
    pub(crate) fn trim_log_held(
        &self,
        upkeep: &mut Upkeep,
        between: &mut dyn FnMut(),
    ) -> Result<()> {
        if self.log.is_at_limit() {
            self.checkpoint_or_wait(upkeep, between)?;
        }
        Ok(())
    }

    /// True when records were appended since the last checkpoint.
    pub(crate) fn checkpoint_would_free(&self, upkeep: &Upkeep) -> bool {
        self.lock().position() != upkeep.checkpoint_position
    }

    /// Grows the files of all tables that are short of space. The caller holds the upkeep lock. Returns whether any
    /// file has grown.
    fn grow_held(&self) -> Result<bool> {
        let growing = {
            let mut guard = self.lock();
            guard.state().inserts = 0;
            guard.state().due.take_growing()
        };
        self.grow_tables(&growing)
    }

    /// Grows the files of those of these tables that are short of space. A failure for one table does not affect the
    /// others, and the next round tries again.
    pub(crate) fn grow_tables(&self, tables: &[u32]) -> Result<bool> {
        let plan = |id: &u32| Some((*id, self.lock().state_ref().table_ref(*id)?.grow_plan()?));
        let plans: Vec<_> = tables.iter().filter_map(plan).collect();
        let (mut done, mut first) = (false, Ok(()));
        for (id, plan) in plans {
            // The table may need another step.
            self.lock().state().due.note_growing(id);
            match plan.execute().map_err(|error| Error::of_fixed(error, self.id(), "")) {
                Ok(grown) => {
                    if let Some(table) = self.lock().state().table(id) {
                        table.grown(grown);
                    }
                    done = true;
                }
                Err(error) => first = first.and(Err(error)),
            }
        }
        first.map(|()| done)
    }

    /// Takes the upkeep lock for the shard's thread. While another thread holds it, buffered writes are still flushed.
    fn upkeep_of_round(&self) -> Result<MutexGuard<'_, Upkeep>> {
        if !self.options.background {
            return Ok(self.upkeep.lock());
        }
        loop {
            if let Some(upkeep) = self.upkeep.try_lock_for(self.options.flush_interval) {
                return Ok(upkeep);
            }
            if !self.closed.load(Ordering::Acquire) && self.flush_is_due(true, false) {
                self.flush()?;
            }
        }
    }

    /// Runs one round of upkeep. The shard's thread calls this each time it wakes. `idle` is true
    /// if the flush interval has passed since the last idle round.
    pub fn round(&self, idle: bool) -> Result<bool> {
        if let Some(client) = self.shelf.cache.client().filter(|_| idle && self.number == 0) {
            client.tend();
        }
        let mut upkeep = self.upkeep_of_round()?;
        if self.closed.load(Ordering::Acquire) {
            return Ok(false);
        }
        if idle && self.number == 0 {
            self.timer.keep_mark(&self.env);
            self.kept_files.iter().for_each(|kept| kept.tend(self.log.config().capacity()));
        }
        let tended = self.tend(&mut upkeep, idle)?;
        let mut done = tended.done | self.merge_or_reclaim(&mut upkeep, idle)?;
        done |= self.make_room_for_expiry(&mut upkeep)?;
        // Without a thread there may be no further round, so the merge is completed here.
        let is_left = |upkeep: &Upkeep| upkeep.merge.as_ref().is_some_and(|merge| !merge.driven);
        if !self.options.background {
            loop {
                MutexGuard::bump(&mut upkeep);
                // Another thread may have closed the store, which cancels the merge.
                if !is_left(&upkeep) {
                    break;
                }
                let _ = self.tend(&mut upkeep, false);
                done |= self.merge_or_reclaim(&mut upkeep, false)?;
            }
        }
        drop(upkeep);
        self.check_poison()?;
        tended.failed.map_or(Ok(done), Err)
    }

    /// The work that writers depend on: prepares segments, grows fixed tables, flushes, takes due checkpoints, and
    /// removes expired values. The caller holds the upkeep lock.
    pub(crate) fn tend(&self, upkeep: &mut Upkeep, idle: bool) -> Result<UpkeepResult> {
        if upkeep.merge.as_ref().is_some_and(|merge| merge.full) {
            // A merge on a full disk is short and will free space. Until then, nothing else should take any.
            if !self.log.is_refused() {
                let _ = self.prepare();
            }
            let done = self.flush_is_due(idle, true);
            if done {
                self.flush()?;
            }
            return Ok(UpkeepResult { done, failed: None });
        }
        // While the log lacks space for segments, the reserve for merges must not grow.
        if idle && !self.log.is_refused() {
            self.keep_reserve(upkeep);
        }
        // A failure here must not prevent the remaining work, especially flushes.
        let (mut done, mut first) = (false, Ok(()));
        self.serve_stream();
        match self.prepare() {
            Ok(made) => done |= made,
            // Writers that need a segment receive this error. Reads and deletes continue.
            Err(error) if error.is_out_of_resources() => {}
            Err(error) => first = Err(Error::of_log(error, self.id())),
        }
        match self.grow_held() {
            Ok(grown) => done |= grown,
            Err(error) if error.is_out_of_resources() => {}
            Err(error) => first = first.and(Err(error)),
        }
        let mut between = || self.between();
        if upkeep.trim_due && !self.role.awaits_leader() {
            match self.trim_log_held(upkeep, &mut between) {
                // A later round tries again.
                Err(error) if !error.is_out_of_resources() => first = first.and(Err(error)),
                _ => {}
            }
            upkeep.trim_due = upkeep.checkpoint_failed.is_some();
            done |= !upkeep.trim_due;
        }
        if idle && let Err(error) = self.log.rest() {
            tracing::warn!(%error, "could not release unused space of the log");
        }
        if self.flush_is_due(idle, upkeep.merge.as_ref().is_some_and(|merge| !merge.is_away())) {
            self.flush()?;
            done = true;
        }
        if idle && self.lock().append_idle_flush(FLUSH_IDLE) {
            self.log.flush_background();
            done = true;
        }
        if self.checkpoint_is_due(upkeep) && self.may_checkpoint(upkeep) {
            done |= self.checkpoint_beside_merge(upkeep, &mut between)?;
        }
        match self.tend_large(idle) {
            Ok(tended) => done |= tended,
            // Writers that need the spill receive this error.
            Err(error) if error.is_out_of_resources() => {}
            Err(error) => first = first.and(Err(error)),
        }
        let mut expired = Ok(false);
        if self.expire_more.swap(false, Ordering::Relaxed) || idle {
            expired = self.expire_due(upkeep);
        }
        if idle && expired.is_ok() {
            done |= matches!(expired, Ok(true));
            expired = self.free_removed(upkeep);
        }
        if idle {
            self.shelf.cache.trim_pages();
            let mut guard = self.lock();
            for table in guard.state().due.take_trimming() {
                guard.state().table(table).into_iter().for_each(|table| table.trim_memory());
            }
        }
        done |= idle && self.remove_left();
        if idle {
            self.count_held_files();
        }
        let result = first.and(expired);
        Ok(UpkeepResult { done: done || matches!(result, Ok(true)), failed: result.err() })
    }

    /// Takes a checkpoint, unless the last checkpoint failed recently. A checkpoint writes all changed pages before it
    /// finds that it cannot commit, so frequent retries would be expensive. Writers that need a checkpoint do not wait
    /// for the delay.
    pub(crate) fn checkpoint_or_wait(
        &self,
        upkeep: &mut Upkeep,
        between: &mut dyn FnMut(),
    ) -> Result<bool> {
        let now = self.env.clock.monotonic();
        let mut wait = RETRY_MIN;
        if let Some((at, before)) = upkeep.checkpoint_failed {
            if now < at + before {
                return Ok(false);
            }
            wait = (before * 2).min(RETRY_MAX);
        }
        upkeep.checkpoint_failed = Some((now, wait));
        self.checkpoint(upkeep, between)?;
        // The checkpoint has freed segments.
        let _ = self.prepare();
        Ok(true)
    }

    /// Between two checkpoints, a running merge gets at least as much time as the last checkpoint took. Otherwise, with
    /// fast writers, a checkpoint would always be due, and merges would free no space.
    fn may_checkpoint(&self, upkeep: &Upkeep) -> bool {
        let now = self.env.clock.monotonic();
        upkeep.merge.as_ref().is_none_or(|merge| now >= merge.checkpoint_from || merge.is_away())
    }

    fn checkpoint_beside_merge(
        &self,
        upkeep: &mut Upkeep,
        between: &mut dyn FnMut(),
    ) -> Result<bool> {
        let started = self.env.clock.monotonic();
        let done = self.checkpoint_or_wait(upkeep, between)?;
        if let Some(merge) = upkeep.merge.as_mut().filter(|_| done) {
            let ended = self.env.clock.monotonic();
            let took = ended.saturating_sub(started);
            merge.checkpoint_from = ended + took;
            merge.due.note_checkpoint(took);
        }
        Ok(done)
    }

    /// Advances the running merge by a step, or begins one that is due. On a full disk, merges the files that free the
    /// most space. A merge that had no space is retried after new writes, or after a growing delay. Any other failed
    /// merge is retried only after the delay.
    fn merge_or_reclaim(&self, upkeep: &mut MutexGuard<'_, Upkeep>, idle: bool) -> Result<bool> {
        let (now, position) = (self.env.clock.monotonic(), self.lock().position());
        self.merge_at_us.store(0, Ordering::Relaxed);
        self.note_load(&mut upkeep.backlog, now);
        self.review_backlog(upkeep);
        if upkeep.merge.is_none() {
            if self.is_copied() {
                self.log.set_behind(0);
                return Ok(false);
            }
            if let Some(refused) = upkeep.merge_refused
                && refused.position.is_none_or(|before| before == position)
                && now < refused.at + refused.wait
            {
                // Writers are not throttled: no merge runs until the retry.
                self.log.set_behind(0);
                return Ok(false);
            }
            if !self.begin_merge_if_due(upkeep, idle)? {
                upkeep.merge_refused = None;
                self.figures.lock().merge_refused = false;
                return Ok(self.end_freeing(upkeep));
            }
        }
        let Some(merge) = upkeep.merge.as_mut().filter(|merge| !merge.driven) else {
            return Ok(false);
        };
        self.lend(merge);
        if merge.is_away() {
            return Ok(true);
        }
        if let Some(early) = self.early(merge) {
            self.merge_at_us.store((now + early).as_micros() as u64, Ordering::Relaxed);
            return Ok(false);
        }
        let inputs = merge.inputs.clone();
        let error = match self.step_merge(upkeep) {
            Ok(progress) => {
                if let Progress::Ended(ended) = progress {
                    upkeep.merge_refused = None;
                    self.figures.lock().merge_refused = false;
                    match ended {
                        Some(_) => self.note_behind(upkeep),
                        None => self.log.set_behind(0),
                    }
                }
                // There may be more work.
                self.bell.ring();
                return Ok(true);
            }
            Err(error) if self.makes_room(&error) => {
                self.bell.ring();
                return Ok(true);
            }
            Err(error) => error,
        };
        let wait = upkeep.merge_refused.map_or(RETRY_MIN, |refused| refused.wait * 2);
        let refused = MergeRefused { position: None, at: now, wait: wait.min(RETRY_MAX) };
        upkeep.merge_refused = Some(refused);
        match self.leave_out(&inputs, &error) {
            // The remaining files are merged next.
            true => self.note_behind(upkeep),
            // Merges are failing, so throttling writers would not help.
            false => self.log.set_behind(0),
        }
        if !error.is_out_of_resources() {
            self.figures.lock().merge_refused = false;
            return Err(error);
        }
        // Logged once, until there is space again.
        if !std::mem::replace(&mut self.figures.lock().merge_refused, true) {
            tracing::warn!(shard = self.number, %error, "merges of cask tables have no disk space, so they cannot free any; make room");
        }
        let urgent = self.lock().prepared() == 0;
        let won = self.reclaim(upkeep, urgent)?;
        let again = MergeRefused { position: Some(position), ..refused };
        upkeep.merge_refused = (!won).then_some(again);
        Ok(won)
    }

    /// Returns an error after the store was closed. Call it with the upkeep lock held, before accessing the directory.
    ///
    /// # Errors
    /// [`Error::Closed`]. Another process may have opened the store.
    pub fn check_open(&self) -> Result<()> {
        if self.closed.load(Ordering::Acquire) { Err(Error::Closed) } else { Ok(()) }
    }
}
