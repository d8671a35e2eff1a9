//! Keeps the Raft log short: the member syncs its store, and then purges applied entries.
//!
//! | fill of the log | purged entries |
//! | --- | --- |
//! | below half | none |
//! | from half on | all except the newest quarter of the log, and except those that a running member still needs |
//! | from [`FILL_URGENT`] on | all except the newest quarter; if that frees nothing, all applied entries |
//!
//! The newest quarter is kept for members that return after a pause, and for watches. All limits count bytes, because a
//! few large entries can fill the log.

use crate::cluster::member::Member;
use crate::consensus::NodeState;
use crate::error::Result;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Timeout for the sync of the store.
const SYNC_TIME: Duration = Duration::from_secs(600);
/// Log usage in thousandths at which purging begins.
const FILL_DUE: u32 = 500;
/// Log usage in thousandths from which entries are purged even if other members need them. This is below the usage at
/// which a follower refuses the largest entry.
const FILL_URGENT: u32 = 680;
/// A [`Mark`] is recorded each time the log advances by its size limit divided by this number.
const MARKS: u64 = 256;

/// An applied entry, and the position of the log's end at that time.
#[derive(Debug, Clone, Copy)]
struct Mark {
    index: u64,
    position: u64,
}

impl Member {
    /// Purges the log until the node stops.
    pub(crate) async fn keep_log_short(self: Arc<Self>) {
        let mut marks = VecDeque::new();
        while !self.is_stopping.load(Ordering::Relaxed) && self.node.state().stopped.is_none() {
            if let Err(error) = self.shorten(&mut marks).await {
                tracing::warn!(%error, "the Raft log could not be shortened");
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn shorten(&self, marks: &mut VecDeque<Mark>) -> Result<()> {
        let (position, size_max) = (self.log.stat().log.position, self.log.config().size_max);
        let (state, fill) = (self.node.state(), self.node.fill());
        let Some(applied) = state.applied.map(|last| last.index) else { return Ok(()) };
        if marks.back().is_none_or(|last| last.position + size_max / MARKS <= position) {
            marks.push_back(Mark { index: applied, position });
        }
        // Drop old marks, but keep the newest mark that lies at least a quarter of the size limit behind the log's end.
        // Until such a mark exists, the first mark dates from the start of this process.
        while marks.get(1).is_some_and(|mark| mark.position + size_max / 4 <= position) {
            marks.pop_front();
        }
        let (old, purged) = (marks[0].index, state.purged.map_or(0, |last| last.index));
        let upto = match fill {
            ..FILL_DUE => return Ok(()),
            FILL_DUE..FILL_URGENT => old.min(self.last_unneeded(&state)),
            _ if old > purged => old,
            _ => applied,
        };
        if upto <= purged {
            return Ok(());
        }
        let is_durable = |state: &NodeState| {
            state.stopped.is_some() || state.snapshot.is_some_and(|last| last.index >= upto)
        };
        if !is_durable(&state) {
            self.node.snapshot().await?;
            self.node.wait_until(SYNC_TIME, is_durable).await?;
        }
        self.node.purge(upto).await
    }

    /// Index of the last entry that no running member needs. Returns 0 while a snapshot is being transferred, because
    /// its receiver needs all entries after the snapshot.
    fn last_unneeded(&self, state: &NodeState) -> u64 {
        if self.node.handler().is_copying() {
            return 0;
        }
        let heard = self.heard.lock();
        let is_running = |id: &u64| heard.get(id).is_some_and(|member| member.is_reachable);
        let running = state.matched.iter().filter(|(id, _)| is_running(id));
        running.map(|(_, last)| *last).min().unwrap_or(u64::MAX)
    }
}
