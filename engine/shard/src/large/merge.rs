//! Runs the merges of large tables. They need no upkeep lock, and go on during backups and copies.
//!
//! A table may have several merges at once, each among layers that are newer than those of the one
//! before. The newest merge is the shortest and gets most steps, so that a long one does not let
//! layers pile up.

use super::commit::Edit;
use super::space::Borrower;
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_large::{Job, LargeError, Part, Urge};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::Duration;

/// One in this many steps of a table goes to its oldest merge.
const OLDEST_TURN: u64 = 3;
/// An opening merges a table with this many layers.
const LAYERS_AT_OPENING: usize = 24;
/// An opening or a writer begins steps of merges for this long.
const MERGING_MAX: Duration = Duration::from_secs(1);
/// Minimum and maximum delay before a failed step is tried again.
const RETRY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));

/// The time of the next attempt after a failure, and the last delay.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Retry {
    at: Duration,
    delay: Duration,
}

impl Retry {
    fn fail(&mut self, now: Duration) {
        self.delay = (2 * self.delay).clamp(RETRY.0, RETRY.1);
        self.at = now + self.delay;
    }
}

/// The running merges of a table, oldest first.
#[derive(Debug, Default)]
struct Running {
    jobs: Vec<(Job, Retry)>,
    steps: u64,
}

/// The running merges of a shard.
#[derive(Debug, Default)]
pub(super) struct Merges {
    tables: BTreeMap<u32, Running>,
    /// The table of the last step.
    last: u32,
}

impl Running {
    /// Begins a merge that is due, and returns the merge for the next step.
    fn choose(&mut self, part: &Part, urge: Urge, (now, now_ms): (Duration, u64)) -> Option<usize> {
        let layers = part.layers();
        self.jobs.retain(|(job, _)| job.era == layers.era);
        let first = self.jobs.last().map_or(0, |(job, _)| job.layers.end);
        let due = layers.due(first, (&part.home.settings.sizes, urge), now_ms);
        self.jobs.extend(due.map(|job| (job, Retry::default())));
        let mut ready = (0..self.jobs.len()).filter(|at| self.jobs[*at].1.at <= now);
        if self.steps % OLDEST_TURN == OLDEST_TURN - 1 { ready.next() } else { ready.next_back() }
    }
}

impl Shard {
    fn may_merge_large(&self) -> bool {
        let is_held = [&self.stopping, &self.closed, &self.awaits_leader]
            .iter()
            .any(|flag| flag.load(Acquire));
        !is_held && self.log.poison_cause().is_none()
    }

    fn urge(&self) -> Urge {
        let is_short = self.large.is_short.load(Relaxed) || self.log.is_refused();
        if is_short { Urge::Space } else { Urge::Usual }
    }

    /// Does one step of a merge of a table. Returns false if none is due. `now` decides which failed
    /// merges are tried again.
    fn step_table(
        &self,
        running: &mut Running,
        (table, part): (u32, &Part),
        (urge, now): (Urge, Duration),
    ) -> Result<bool> {
        let now_ms = self.timer.now_ms(&self.env);
        let Some(at) = running.choose(part, urge, (now, now_ms)) else { return Ok(false) };
        running.steps += 1;
        let (job, retry) = &mut running.jobs[at];
        let before = job.layers.len();
        let stepped = self.step_job(job, (table, part), now_ms);
        self.remove_retired(false);
        match stepped {
            Ok(()) => *retry = Retry::default(),
            Err(error) => {
                retry.fail(self.env.clock.monotonic());
                return Err(error);
            }
        }
        let (after, is_done) = (job.layers.len(), job.is_done());
        for (newer, _) in &mut running.jobs[at + 1..] {
            newer.layers = newer.layers.start + after - before..newer.layers.end + after - before;
        }
        if is_done {
            running.jobs.remove(at);
            self.large.merge_count.fetch_add(1, Relaxed);
        }
        Ok(true)
    }

    fn step_job(&self, job: &mut Job, (table, part): (u32, &Part), now_ms: u64) -> Result<()> {
        let layers = part.layers();
        if layers.era != job.era {
            return Ok(());
        }
        let leaves = self.reserve_needed(&self.lock().state_ref().large).spills;
        let goes_on = &mut || self.may_merge_large() && part.layers().era == job.era;
        let step =
            match job.step((part, &layers), now_ms, &mut Borrower { shard: self, leaves, goes_on })
            {
                // The store is being closed, or a clear or a range mark has removed inputs.
                Err(LargeError::Cancelled | LargeError::Revoked) => return Ok(()),
                Err(error) => {
                    if let LargeError::Corrupt { path, .. } = &error {
                        job.end_at_damage(&layers, path);
                    }
                    return Err(Error::of_large(error, self.id()));
                }
                Ok(step) => step,
            };
        let (era, written, layers) =
            (job.era, step.written.as_slice(), Box::new(|layers: &_| job.after(&step, layers)));
        let is_committed = self.commit_layers(&[Edit {
            table,
            part,
            era,
            written,
            memtables: 0,
            now_ms,
            layers,
        }])?;
        if is_committed {
            job.advance(&step);
        }
        Ok(())
    }

    /// Does one step of a merge; the tables take turns. Returns false if none is due.
    fn step_large(&self, urge: Urge, now: Duration) -> Result<bool> {
        // A close waits for the step.
        let _directory = self.loading.read();
        self.step_merges(&mut self.large.merges.lock(), 0, (urge, now))
    }

    /// As [`Shard::step_large`], among the tables with at least `layers` layers.
    fn step_merges(
        &self,
        merges: &mut Merges,
        layers: usize,
        (urge, now): (Urge, Duration),
    ) -> Result<bool> {
        if !self.may_merge_large() {
            return Ok(false);
        }
        let mut parts = self.large_parts();
        parts.retain(|(_, part)| part.layers().filled().count() >= layers);
        parts.sort_by_key(|(id, _)| *id <= merges.last);
        let mut stepped = Ok(false);
        for (id, part) in &parts {
            merges.last = *id;
            stepped =
                self.step_table(merges.tables.entry(*id).or_default(), (*id, part), (urge, now));
            if !matches!(stepped, Ok(false)) {
                break;
            }
        }
        self.note_stuck(merges);
        stepped
    }

    fn log_failed_merge(&self, error: &Error) {
        tracing::warn!(shard = self.number, %error, "a merge of a large table failed; it is tried again");
    }

    /// Merges the layers that short runs of a program have left. Each run adds one, and may end
    /// before the merging thread completes a step.
    pub fn merge_at_opening(&self) {
        if self.large.is_used() {
            self.merge_briefly(LAYERS_AT_OPENING, || false);
        }
    }

    /// Returns whether a writer with this deadline has the time for [`Shard::merge_briefly`].
    pub(super) fn has_time_to_merge(&self, deadline: Option<Duration>) -> bool {
        deadline.is_none_or(|end| end >= self.env.clock.monotonic() + 3 * MERGING_MAX)
    }

    /// Does the steps that are due in tables with at least `layers` layers, until `is_enough` or the
    /// time is up. Returns whether it was enough.
    pub(super) fn merge_briefly(&self, layers: usize, is_enough: impl Fn() -> bool) -> bool {
        let _directory = self.loading.read_recursive();
        let start = self.env.clock.monotonic();
        let Some(mut merges) = self.large.merges.try_lock_for(MERGING_MAX) else { return false };
        while self.env.clock.monotonic() < start + MERGING_MAX {
            // With the time of the start, a failed merge is not tried again.
            match self.step_merges(&mut merges, layers, (self.urge(), start)) {
                Ok(true) if is_enough() => return true,
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.log_failed_merge(&error),
            }
        }
        false
    }

    /// Forgets the merges of dropped tables, and notes whether others run or have failed.
    fn note_stuck(&self, merges: &mut Merges) {
        let guard = self.lock();
        merges.tables.retain(|table, _| guard.state_ref().large.parts.contains_key(table));
        drop(guard);
        let mut jobs = merges.tables.values().flat_map(|running| &running.jobs);
        self.large.is_merging.store(jobs.clone().next().is_some(), Relaxed);
        self.large.is_stuck.store(jobs.any(|(_, retry)| !retry.delay.is_zero()), Relaxed);
    }

    /// Runs the merges that are due, until none is left. Returns whether there were any.
    pub(crate) fn run_large_merges(&self) -> bool {
        let (mut done, counters) = (false, &self.large.home.counters);
        let may_rest = || self.urge() == Urge::Usual && self.may_merge_large();
        loop {
            let (start, written) =
                (self.env.clock.monotonic(), counters.bytes_written.load(Relaxed));
            match self.step_large(self.urge(), start) {
                Ok(true) if self.options.background => {
                    let bytes = counters.bytes_written.load(Relaxed) - written;
                    let time = self.env.clock.monotonic().saturating_sub(start);
                    let reads = || may_rest().then(|| counters.reads.load(Relaxed));
                    self.large.pace.rest((bytes, time), reads);
                    done = true;
                }
                Ok(true) => done = true,
                Ok(false) => return done,
                Err(error) => self.log_failed_merge(&error),
            }
        }
    }

    /// Wakes the merging thread if it has work. Without that thread, does the work: all of it in a
    /// store without threads, else one step. Returns whether it did any.
    pub(super) fn advance_large_merges(&self) -> bool {
        if !self.options.background {
            return self.run_large_merges();
        }
        let Some(mut merges) = self.large.merges.try_lock() else { return false };
        let times = (self.env.clock.monotonic(), self.timer.now_ms(&self.env));
        let is_due = |(id, part): (u32, Arc<Part>)| {
            merges.tables.entry(id).or_default().choose(&part, self.urge(), times).is_some()
        };
        let has_work = self.large_parts().into_iter().any(is_due);
        self.note_stuck(&mut merges);
        drop(merges);
        if has_work && self.large.merger.start() {
            self.large.merger.bell.ring();
        } else if has_work {
            if let Err(error) = self.step_large(self.urge(), times.0) {
                self.log_failed_merge(&error);
            }
            self.bell.ring();
            return true;
        }
        false
    }

    /// Merges the layers of each large table into one, without deletes and expired rows. Layers
    /// that are spilled meanwhile may remain. Returns whether there was anything to merge.
    ///
    /// # Errors
    /// The first failure, after all tables were tried.
    pub fn merge_large(&self) -> Result<bool> {
        if !self.large.is_used() {
            return Ok(false);
        }
        let (mut done, mut first) = (false, Ok(()));
        for (id, part) in self.large_parts() {
            match self.merge_thoroughly(id, &part) {
                Ok(merged) => done |= merged,
                Err(error) => first = first.and(Err(error)),
            }
        }
        let _directory = self.loading.read();
        self.check_open()?;
        if self.stopping.load(Acquire) {
            return Err(Error::Closed);
        }
        self.trim_large_reserve();
        first.map(|()| done)
    }

    fn merge_thoroughly(&self, id: u32, part: &Arc<Part>) -> Result<bool> {
        let (mut done, mut is_begun) = (false, false);
        loop {
            let _directory = self.loading.read();
            let merges = &mut *self.large.merges.lock();
            let running = merges.tables.entry(id).or_default();
            if !self.may_merge_large() {
                return self
                    .log
                    .poison_cause()
                    .map_or(Ok(done), |cause| Err(self.poisoned(&cause)));
            }
            let (layers, now_ms) = (part.layers(), self.timer.now_ms(&self.env));
            running.jobs.retain(|(job, _)| job.era == layers.era);
            if !std::mem::replace(&mut is_begun, true) {
                // Each step has left the table whole, so the running merges need not end first.
                let all = layers.due(0, (&part.home.settings.sizes, Urge::Thorough), now_ms);
                running.jobs = all.map(|job| (job, Retry::default())).into_iter().collect();
            }
            if !running.jobs.first().is_some_and(|(job, _)| job.is_thorough) {
                return Ok(done);
            }
            done |= self.step_table(running, (id, part), (Urge::Usual, Duration::MAX))?;
        }
    }

    /// Returns whether the shard's thread may try a spill. Writers that need one do not ask.
    pub(super) fn may_retry_spill(&self) -> bool {
        self.large.spill_retry.lock().at <= self.env.clock.monotonic()
    }

    pub(super) fn note_failed_spill(&self) {
        self.large.spill_retry.lock().fail(self.env.clock.monotonic());
    }
}
