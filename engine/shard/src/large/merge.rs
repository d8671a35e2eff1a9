//! Runs the merges of large tables. They need no upkeep lock, and go on during backups and copies.
//!
//! A table may have several merges at once, each among layers that are newer than those of the one
//! before. The newest merge is the shortest and gets most steps, so that a long one does not let
//! layers pile up.

use super::agenda::Agenda;
use super::steps::Steps;
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_large::{Job, Part, Urge};
use std::collections::{BTreeMap, VecDeque};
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
    /// The tables that have merges, or may need one. The others are not visited.
    tables: BTreeMap<u32, Running>,
    /// When rows expire in the other tables.
    expiries: Agenda,
    /// The urge at the last look.
    urge: Urge,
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

impl Merges {
    /// Chooses the merge for the next step of a table. Forgets a table that has no merges.
    fn choose(
        &mut self,
        (table, part): (u32, Option<&Part>),
        urge: Urge,
        times: (Duration, u64),
    ) -> Option<usize> {
        let running = self.tables.entry(table).or_default();
        let at = part.and_then(|part| running.choose(part, urge, times));
        if part.is_none() || running.jobs.is_empty() {
            self.tables.remove(&table);
            self.expiries.set(table, part.and_then(|part| part.layers().next_expiry_ms(times.1)));
        }
        at
    }

    /// The tables in the order of their turns.
    fn turns(&self) -> Vec<u32> {
        let later = self.tables.range(self.last + 1..);
        later.chain(self.tables.range(..=self.last)).map(|(table, _)| *table).collect()
    }
}

impl Shard {
    pub(super) fn may_merge_large(&self) -> bool {
        let is_held =
            self.stopping.load(Acquire) || self.closed.load(Acquire) || self.role.awaits_leader();
        !is_held && self.log.poison_cause().is_none()
    }

    pub(super) fn lacks_space(&self) -> bool {
        self.large.is_short.load(Relaxed) || self.log.is_refused()
    }

    fn urge(&self) -> Urge {
        match self.large.is_resting.load(Relaxed) {
            _ if self.lacks_space() => Urge::Space,
            true => Urge::Rest,
            false => Urge::Usual,
        }
    }

    /// The time by which a table's merges drop expired rows.
    pub(super) fn merge_time(&self, table: u32) -> u64 {
        let (now_ms, lacks_space) = (self.timer.now_ms(&self.env), self.lacks_space());
        self.lock().drop_time(table, now_ms, lacks_space)
    }

    /// Adds the tables for which a merge may have become due.
    fn find_merges(&self, merges: &mut Merges, urge: Urge) {
        let mut tables = std::mem::take(&mut *self.large.spilled.lock());
        let now_ms = self.timer.now_ms(&self.env);
        tables.extend(std::iter::from_fn(|| merges.expiries.pop(now_ms)));
        if std::mem::replace(&mut merges.urge, urge) != urge && urge != Urge::Usual {
            tables.extend(self.lock().state_ref().large.parts.keys());
        }
        tables.into_iter().for_each(|table| _ = merges.tables.entry(table).or_default());
    }

    /// Does one step of a merge of a table. Returns false if none is due. `now` decides which failed
    /// merges are tried again.
    pub(super) fn step_table(
        &self,
        (merges, steps): (&mut Merges, &mut Steps),
        (table, part): (u32, Option<Arc<Part>>),
        (urge, now): (Urge, Duration),
    ) -> Result<bool> {
        let now_ms = self.merge_time(table);
        let at = merges.choose((table, part.as_deref()), urge, (now, now_ms));
        let (Some(at), Some(part)) = (at, part) else { return Ok(false) };
        let running = merges.tables.entry(table).or_default();
        running.steps += 1;
        let (job, retry) = &mut running.jobs[at];
        self.lock().dropping(table, now_ms);
        let stepped = self.add_step(steps, (table, &part), (at, job), now_ms);
        stepped.inspect_err(|_| retry.fail(self.env.clock.monotonic())).map(|()| true)
    }

    /// Commits steps, and advances their merges.
    pub(super) fn end_steps(&self, merges: &mut Merges, steps: Steps) -> Result<()> {
        let committed = self.commit_pending(&steps.pending);
        for pending in steps.pending {
            let jobs = &mut merges.tables.entry(pending.table).or_default().jobs;
            let (job, retry) = &mut jobs[pending.at];
            let before = job.layers.len();
            match committed {
                Ok(true) => job.advance(&pending.step),
                Ok(false) => continue,
                Err(_) => {
                    retry.fail(self.env.clock.monotonic());
                    continue;
                }
            }
            *retry = Retry::default();
            let (after, is_done) = (job.layers.len(), job.is_done());
            for (newer, _) in &mut jobs[pending.at + 1..] {
                newer.layers =
                    newer.layers.start + after - before..newer.layers.end + after - before;
            }
            if is_done {
                jobs.remove(pending.at);
                self.large.merge_count.fetch_add(1, Relaxed);
            }
        }
        self.remove_retired(false);
        self.note_stuck(merges);
        committed.map(drop)
    }

    /// Does the steps of one commit; the tables take turns. Returns false if none is due.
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
        self.find_merges(merges, urge);
        let (mut steps, mut stepped) = (Steps::default(), Ok(false));
        for table in merges.turns() {
            let part = self.large_part(table);
            if part.as_ref().is_some_and(|part| part.layers().filled().count() < layers) {
                continue;
            }
            merges.last = table;
            let step = self.step_table((merges, &mut steps), (table, part), (urge, now));
            stepped = stepped.and_then(|earlier| Ok(earlier | step?));
            if stepped.is_err() || steps.is_full {
                break;
            }
        }
        self.end_steps(merges, steps).and(stepped)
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

    /// Notes whether merges run or have failed.
    fn note_stuck(&self, merges: &Merges) {
        let mut jobs = merges.tables.values().flat_map(|running| &running.jobs);
        self.large.is_merging.store(jobs.clone().next().is_some(), Relaxed);
        self.large.is_stuck.store(jobs.any(|(_, retry)| !retry.delay.is_zero()), Relaxed);
    }

    /// Runs the merges that are due, until none is left. Returns whether there were any.
    pub(crate) fn run_large_merges(&self) -> bool {
        let (mut done, counters) = (false, &self.large.home.counters);
        let may_rest = || self.urge() != Urge::Space && self.may_merge_large();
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
        let (now, urge) = (self.env.clock.monotonic(), self.urge());
        self.find_merges(&mut merges, urge);
        let has_work = merges.turns().into_iter().any(|table| {
            let times = (now, self.merge_time(table));
            merges.choose((table, self.large_part(table).as_deref()), urge, times).is_some()
        });
        self.note_stuck(&merges);
        drop(merges);
        if has_work && self.large.merger.start() {
            self.large.merger.bell.ring();
        } else if has_work {
            if let Err(error) = self.step_large(self.urge(), now) {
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
        // Without room for the records of a sweep, the merge must still free space.
        let swept = self
            .finish_expiry()
            .or_else(|it| if it.is_out_of_resources() { Ok(()) } else { Err(it) });
        let (mut done, mut first) = (false, swept);
        let mut left = self
            .large_parts()
            .into_iter()
            .map(|(table, _)| (table, false))
            .collect::<VecDeque<_>>();
        while !left.is_empty() {
            let _directory = self.loading.read();
            let merges = &mut *self.large.merges.lock();
            if !self.may_merge_large() {
                first = first.and(self.check_poison());
                break;
            }
            let (mut steps, mut stepped) = (Steps::default(), Vec::new());
            while !steps.is_full
                && let Some((table, is_begun)) = left.pop_front()
            {
                match self.step_thoroughly((merges, &mut steps), table, is_begun) {
                    Ok(true) => stepped.push(table),
                    Ok(false) => {}
                    Err(error) => first = first.and(Err(error)),
                }
            }
            done |= !stepped.is_empty();
            match self.end_steps(merges, steps) {
                Ok(()) => {
                    stepped.into_iter().rev().for_each(|table| left.push_front((table, true)))
                }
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

    /// Does a step of the merge of all layers of a table. Returns false if that has ended.
    fn step_thoroughly(
        &self,
        (merges, steps): (&mut Merges, &mut Steps),
        table: u32,
        is_begun: bool,
    ) -> Result<bool> {
        let Some(part) = self.large_part(table) else { return Ok(false) };
        let running = merges.tables.entry(table).or_default();
        let (layers, now_ms) = (part.layers(), self.merge_time(table));
        running.jobs.retain(|(job, _)| job.era == layers.era);
        if !is_begun {
            // Each step has left the table whole, so the running merges need not end first.
            let all = layers.due(0, (&part.home.settings.sizes, Urge::Thorough), now_ms);
            running.jobs = all.map(|job| (job, Retry::default())).into_iter().collect();
        }
        if !running.jobs.first().is_some_and(|(job, _)| job.is_thorough) {
            return Ok(false);
        }
        drop(layers);
        self.step_table((merges, steps), (table, Some(part)), (Urge::Usual, Duration::MAX))
    }

    /// Returns whether the shard's thread may try a spill. Writers that need one do not ask.
    pub(super) fn may_retry_spill(&self) -> bool {
        self.large.spill_retry.lock().at <= self.env.clock.monotonic()
    }

    pub(super) fn note_failed_spill(&self) {
        self.large.spill_retry.lock().fail(self.env.clock.monotonic());
    }
}
