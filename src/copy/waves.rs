//! A follower's staged runs, which wait until all shards have their parts of a wave.
//!
//! The sessions stage runs, and then wait here. A session that finds whole waves applies them as one [`Step`]. It leaves
//! each large part to the session of that part's shard, if that one waits too.

mod step;

use crate::store::Store;
use parking_lot::{Condvar, Mutex, MutexGuard};
use slotcask_format::mutants;
use slotcask_replication::store::{Applied, Run};
use slotcask_shard::Result;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use step::{Part, Step};

/// A smaller part takes less time than waking another thread for it.
const SHARED_FROM: usize = 32 << 10;

/// The staged runs of all shards.
#[derive(Default)]
pub(super) struct Staged {
    state: Mutex<State>,
    moved: Condvar,
}

#[derive(Default)]
struct State {
    shards: Vec<Queue>,
    /// Number of sessions that work on a step.
    working: usize,
    is_stopped: bool,
}

/// The staged runs of a shard.
#[derive(Default)]
struct Queue {
    runs: VecDeque<Arc<Run>>,
    /// Bytes of the first run that are applied.
    offset: usize,
    /// What was applied since the session last asked.
    gained: Option<Applied>,
    is_waiting: bool,
    /// A step that needs this shard's session.
    job: Option<Arc<Step>>,
}

impl Staged {
    fn lock(&self, store: &Store) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.shards.resize_with(store.inner.shards.len(), Queue::default);
        state
    }

    /// Adds the next run of a shard.
    pub(super) fn push(&self, store: &Store, shard: usize, run: Run) {
        self.lock(store).shards[shard].runs.push_back(Arc::new(run));
    }

    /// Notes records that a session has applied without staging them. They may complete a wave.
    pub(super) fn note(&self, store: &Store, shard: usize, applied: Option<Applied>) {
        applied.into_iter().for_each(|applied| self.lock(store).shards[shard].gain(applied));
        // A session that has not seen the records holds the lock until it waits.
        drop(self.state.lock());
        self.moved.notify_all();
    }

    /// Discards the runs of a shard, once no step needs them.
    pub(super) fn clear(&self, shard: usize) {
        let mut state = self.state.lock();
        self.moved.wait_while(&mut state, |state| state.working > 0);
        state.shards.get_mut(shard).into_iter().for_each(|queue| *queue = Queue::default());
    }

    pub(super) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.moved.notify_all();
    }

    /// See [`slotcask_replication::store::FollowerStore::apply_staged`].
    pub(super) fn apply(
        &self,
        store: &Store,
        own: usize,
        within: Duration,
    ) -> Result<Option<Applied>> {
        let now = || store.inner.env.clock.monotonic();
        let (mut state, deadline, mut is_late) = (self.lock(store), now() + within, false);
        loop {
            if state.working == 0 && !is_late {
                state.plan(store, own);
                if state.working > usize::from(state.shards[own].job.is_some()) {
                    self.moved.notify_all();
                }
            }
            if let Some(step) = state.shards[own].job.take() {
                let mut work = Work { staged: self, step: &step, own, applied: Vec::new() };
                MutexGuard::unlocked(&mut state, || {
                    let result = step.run(store, own, &mut work.applied);
                    drop(work);
                    result
                })?;
                is_late |= now() > deadline;
                continue;
            }
            // A session that has just shared a step stays for the next one.
            let queue = &state.shards[own];
            let stays = state.working > 0 && !queue.runs.is_empty();
            if queue.gained.is_some() && !stays || is_late || state.is_stopped {
                return Ok(state.shards[own].gained.take());
            }
            state.shards[own].is_waiting = true;
            is_late = self.moved.wait_for(&mut state, deadline.saturating_sub(now())).timed_out();
            state.shards[own].is_waiting = false;
        }
    }
}

/// A session's share of a step. Dropping it records the result, also after a panic.
struct Work<'a> {
    staged: &'a Staged,
    step: &'a Step,
    own: usize,
    /// The bytes of each of its parts, once they are applied.
    applied: Vec<usize>,
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        self.step.abandon();
        let mut state = self.staged.state.lock();
        for ((_, part), len) in self.step.parts_of(self.own).zip(&self.applied) {
            state.shards[part.shard].advance(part, *len);
        }
        state.working -= 1;
        self.staged.moved.notify_all();
    }
}

impl State {
    /// If staged waves are whole, hands their parts to `own` and to other waiting sessions.
    fn plan(&mut self, store: &Store, own: usize) {
        let shards = &store.inner.shards;
        let max = shards[own]
            .log
            .config()
            .gather_size
            .min(shards[own].log.config().wave_len_max(shards.len()));
        let applied = Vec::from_iter(shards.iter().map(|shard| shard.log.changes().sequence()));
        let fitting = Vec::from_iter(self.shards.iter().map(|queue| queue.fitting(max)));
        let runs =
            || self.shards.iter().zip(&fitting).map(|(queue, count)| queue.runs.range(..*count));
        let lasts = runs().map(|mut runs| runs.next_back().map(|run| run.last));
        let at_hand =
            Vec::from_iter(lasts.zip(&applied).map(|(last, applied)| last.unwrap_or(*applied)));
        let is_whole = |run: &&Arc<Run>| {
            run.position.iter().zip(&at_hand).all(|(needed, last)| needed <= last)
                || mutants::active("follower_applies_part_alone")
        };
        // Positions grow in every shard, so their order as lists is that of their waves.
        let newest =
            runs().filter_map(|runs| runs.rev().find(is_whole)).max_by_key(|run| &run.position);
        let Some(position) = newest.map(|run| run.position.clone()) else { return };
        let mut parts = Vec::new();
        for (shard, queue) in self.shards.iter().enumerate() {
            let (first, last) = (applied[shard] + 1, position[shard].min(at_hand[shard]));
            let runs =
                Vec::from_iter(queue.runs.iter().take_while(|run| run.first <= last).cloned());
            if first <= last {
                let len = runs.iter().map(|run| run.records.len()).sum::<usize>() - queue.offset;
                let session = if queue.is_waiting && len >= SHARED_FROM { shard } else { own };
                parts.push(Part { shard, session, runs, offset: queue.offset, first, last });
            }
        }
        let sessions = Vec::from_iter(parts.iter().map(|part| part.session));
        let step = Arc::new(Step::new(parts));
        for session in sessions {
            self.working +=
                usize::from(self.shards[session].job.replace(Arc::clone(&step)).is_none());
        }
    }
}

impl Queue {
    /// The number of the first runs that together have at most `max` bytes, but at least one if there is any.
    fn fitting(&self, max: usize) -> usize {
        let mut len = 0;
        let fits = |run: &&Arc<Run>| {
            len += run.records.len();
            len == run.records.len() || len - self.offset <= max
        };
        self.runs.iter().take_while(fits).count()
    }

    /// Removes an applied part of `len` bytes.
    fn advance(&mut self, part: &Part, len: usize) {
        let mut time_ms = 0;
        self.offset += len;
        for run in self.runs.drain(..self.runs.partition_point(|run| run.last <= part.last)) {
            (self.offset, time_ms) = (self.offset - run.records.len(), run.time_ms);
        }
        let (last, records) = (part.last, part.last + 1 - part.first);
        self.gain(Applied { last, records, bytes: len as u64, time_ms });
    }

    fn gain(&mut self, more: Applied) {
        let Applied { records, bytes, time_ms, .. } = self.gained.unwrap_or_default();
        let (records, bytes) = (records + more.records, bytes + more.bytes);
        self.gained = Some(Applied { records, bytes, time_ms: time_ms.max(more.time_ms), ..more });
    }
}
