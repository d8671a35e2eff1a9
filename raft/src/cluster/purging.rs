//! Keeps the Raft log short: the member syncs its store, and then purges applied entries.
//!
//! The log's budget is its size limit, or half of the disk space that it could take if that is less.
//!
//! | use of the budget | purged entries |
//! | --- | --- |
//! | below half | none |
//! | from half on | all except the newest quarter, and except those that a running member or the archiver still needs |
//! | from [`FILL_URGENT`] on | all except the newest quarter. A member that still needs them gets a copy of the store, and the archive a new base |
//!
//! The newest quarter is kept for members that return after a pause, and for watches. It goes too if the log or the disk is
//! nearly full without anything older. All limits count bytes, because a few large entries can fill the log.

use crate::cluster::upkeep::Surroundings;
use crate::consensus::{FILL_URGENT, Node, NodeState};
use crate::error::Result;
use crate::machine::StateMachine;
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::sleep;

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Maximum wait for the sync of the store, and for a purge. The next check then asks again.
const STEP_TIME: Duration = Duration::from_secs(2);
/// Use of the budget in thousandths at which purging begins.
const FILL_DUE: u32 = 500;
/// Minimum budget in segments. Only whole segments are freed, so a smaller budget would cause purges that free nothing.
const BUDGET_SEGMENTS_MIN: u64 = 3;
/// A [`Mark`] is recorded each time the log advances by its budget divided by this number.
const MARKS: u64 = 256;

/// An applied entry, and the position of the log's end at that time.
#[derive(Debug, Clone, Copy)]
struct Mark {
    index: u64,
    position: u64,
}

/// Purges the log of a node.
pub(super) struct Purger<'a, M: StateMachine, S> {
    node: &'a Node<M>,
    surroundings: &'a S,
    disk_reserve: u64,
    marks: VecDeque<Mark>,
}

impl<'a, M: StateMachine, S: Surroundings> Purger<'a, M, S> {
    pub(super) const fn new(node: &'a Node<M>, surroundings: &'a S, disk_reserve: u64) -> Self {
        Self { node, surroundings, disk_reserve, marks: VecDeque::new() }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        loop {
            if let Err(error) = self.shorten().await {
                tracing::warn!(%error, "the Raft log could not be shortened");
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn shorten(&mut self) -> Result<()> {
        let (node, state) = (self.node, self.node.state());
        let Some(applied) = state.applied.map(|last| last.index) else { return Ok(()) };
        let (log, (segment_size, capacity)) = (node.log().log(), node.log().log().geometry());
        let measured = log.clone();
        let measured = node.blocking(move |handler| {
            let (env, dir) = handler.place();
            (measured.stat().log, env.disk.free_bytes(dir))
        });
        let (status, free) = measured.await?;
        let free = free.filter(|_| !mutants::active("purge_ignores_disk"));
        let room = free.map_or(u64::MAX, |free| {
            status.used_bytes.saturating_add(free).saturating_sub(self.disk_reserve)
        });
        let budget = (room / 2).max(BUDGET_SEGMENTS_MIN * segment_size).min(capacity);
        let old = self.last_old(Mark { index: applied, position: status.position }, budget);
        let purged = state.purged.map_or(0, |last| last.index);
        // With the disk below its reserve, each segment but the active one is worth a purge.
        let is_cramped = room < status.used_bytes && status.used_bytes > segment_size;
        let fill = u32::try_from(status.used_bytes * 1000 / budget).unwrap_or(u32::MAX);
        let upto = if fill >= FILL_URGENT && old > purged {
            old
        } else if node.is_nearly_full() {
            applied
        } else if is_cramped || log.fill() >= FILL_URGENT {
            let unneeded = applied.min(self.last_unneeded(&state));
            if unneeded > purged || log.fill() < FILL_URGENT { unneeded } else { applied }
        } else if fill >= FILL_DUE {
            old.min(self.last_unneeded(&state))
        } else {
            return Ok(());
        };
        if upto > purged && self.purge(upto).await? {
            // Free the segments before the next check, which would otherwise purge more.
            let (log, keeps_spares) = (log.clone(), budget == capacity && !is_cramped);
            node.blocking(move |_| log.free_purged(keeps_spares)).await??;
        }
        Ok(())
    }

    /// Notes the current mark. Returns the index of the last entry before the newest quarter of the budget.
    fn last_old(&mut self, now: Mark, budget: u64) -> u64 {
        if self.marks.back().is_none_or(|last| last.position + budget / MARKS <= now.position) {
            self.marks.push_back(now);
        }
        // Until a mark is old enough, the first mark dates from the start of this process.
        while self.marks.get(1).is_some_and(|mark| mark.position + budget / 4 <= now.position) {
            self.marks.pop_front();
        }
        self.marks[0].index
    }

    /// Syncs the store if necessary, and purges the entries up to `upto`. Returns false if that is not finished yet.
    async fn purge(&self, upto: u64) -> Result<bool> {
        let is_durable = |state: &NodeState| state.snapshot.is_some_and(|last| last.index >= upto);
        if !is_durable(&self.node.state()) {
            self.node.snapshot().await?;
            if self.node.wait_until(STEP_TIME, is_durable).await.is_err() {
                // The store is slow, and the next check wants more entries. Purge those of an earlier sync.
                return self.node.purge(upto).await.map(|()| false);
            }
        }
        self.node.purge(upto).await?;
        let is_purged = |state: &NodeState| state.purged.is_some_and(|last| last.index >= upto);
        Ok(self.node.wait_until(STEP_TIME, is_purged).await.is_ok())
    }

    /// Index of the last entry that neither a running member nor the archiver needs. Returns 0 while a snapshot is being transferred, because
    /// its receiver needs all entries after the snapshot.
    fn last_unneeded(&self, state: &NodeState) -> u64 {
        if self.node.handler().is_copying() {
            return 0;
        }
        let is_running =
            |id: u64| id != self.node.id() && self.surroundings.health_of(id).is_some();
        let running = state.matched.iter().filter(|(id, _)| is_running(**id));
        running.map(|(_, last)| *last).fold(self.surroundings.archived(), u64::min)
    }
}
