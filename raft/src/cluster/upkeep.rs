//! Background work that runs every second and after each election. It completes membership changes and keeps the Raft
//! log short: when the log is half full, it takes a snapshot and purges old entries.
//!
//! Purging stays well behind the applied index, because openraft may still need recent entries. The newest entries, up
//! to a quarter of the log's size limit, are kept for members that return after a pause.

use crate::cluster::member::{Election, Member};
use crate::consensus::NodeState;
use crate::error::{Error, Result};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval of checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Minimum number of applied entries to keep.
const KEPT: u64 = 64;
/// Maximum time for a snapshot before another one is triggered.
const SNAPSHOT_TIME: Duration = Duration::from_secs(600);

/// Log positions that decide when and how far to purge.
#[derive(Debug, Default)]
struct Marks {
    /// Indexes of applied entries, with the position of the log's end at that time.
    applied: VecDeque<(u64, u64)>,
    /// The next purge waits until the end of the log reaches this position.
    next: u64,
}

impl Member {
    /// Runs until the node stops, and reports the reason.
    pub(crate) async fn keep(self: Arc<Self>) {
        loop {
            let known = {
                let election = self.election.lock();
                (election.term, election.leader)
            };
            self.node.wait_for_election(known, LOOK_EVERY).await;
            if self.is_stopping.load(Ordering::Relaxed) {
                return;
            }
            let state = self.node.state();
            self.note_election(&state);
            if known != (state.term, state.leader) && state.leader == Some(self.node.id()) {
                self.resume_replacing(&state);
            }
            if let Some(reason) = state.stopped {
                tracing::error!(reason, "this member has stopped");
                let stopped = Error::Consensus { action: "take part in the cluster", reason };
                self.trouble.send_replace(Some(stopped));
                return;
            }
            if let Err(error) = self.finish_change().await {
                tracing::info!(%error, "a change of the members could not be completed yet");
            }
        }
    }

    /// Shortens the log until the node stops. A snapshot may take minutes.
    pub(crate) async fn keep_log_short(self: Arc<Self>) {
        let mut marks = Marks::default();
        while !self.is_stopping.load(Ordering::Relaxed) && self.node.state().stopped.is_none() {
            if let Err(error) = self.shorten(&mut marks).await {
                tracing::warn!(%error, "the Raft log could not be shortened");
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn note_election(&self, state: &NodeState) {
        let (term, leader) = (state.term, state.leader);
        let mut election = self.election.lock();
        if leader != election.leader {
            election.at = Some(Instant::now());
            match leader.map(|id| state.members.get(&id)) {
                Some(address) => tracing::info!(term, leader = address, "the cluster has a leader"),
                None => tracing::warn!(term, "the cluster has no leader"),
            }
        }
        *election = Election { term, leader, at: election.at };
    }

    async fn shorten(&self, marks: &mut Marks) -> Result<()> {
        let (log, size_max) = (self.log.stat().log, self.log.config().size_max);
        let Some(applied) = self.node.state().applied else { return Ok(()) };
        if marks.applied.back().is_none_or(|(index, _)| *index < applied.index) {
            marks.applied.push_back((applied.index, log.position));
        }
        let is_due = log.used_bytes >= size_max / 2 && log.position >= marks.next;
        if !is_due && !self.node.is_nearly_full() {
            return Ok(());
        }
        marks.next = log.position + size_max / 8;
        self.node.snapshot().await?;
        let has_it = |state: &NodeState| {
            state.stopped.is_some()
                || state.snapshot.is_some_and(|last| last.index >= applied.index)
        };
        self.node.wait_until(SNAPSHOT_TIME, has_it).await?;
        let old = log.position.saturating_sub(size_max / 4);
        let count = marks.applied.partition_point(|(_, position)| *position <= old);
        // If no mark is old enough, most of the log was written before this process started.
        let upto =
            marks.applied.drain(..count).next_back().map_or(applied.index, |(index, _)| index);
        self.node.purge(upto.min(applied.index.saturating_sub(KEPT))).await
    }
}
