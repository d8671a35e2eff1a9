//! Background work that runs every second and after each election. It logs elections, completes membership changes, and
//! hands over the lead when the disk is nearly full.

use crate::cluster::SILENCE_MAX;
use crate::cluster::change::Change;
use crate::cluster::member::{Election, Member};
use crate::consensus::NodeState;
use crate::error::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Member {
    /// Runs until the node stops, and reports the reason.
    pub(crate) async fn keep(self: Arc<Self>) {
        let mut was_lost = false;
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
            let is_lost = self.node.leader_silent_for().is_some_and(|time| time >= SILENCE_MAX);
            if !std::mem::replace(&mut was_lost, is_lost) && is_lost {
                tracing::warn!("this member has lost its leader, or the majority that it led");
            }
            if state.leader == Some(self.node.id()) {
                self.resume_replacing(&state);
            }
            if let Some(reason) = state.stopped {
                let error = self.explain_stop(reason);
                tracing::error!(%error, "this member has stopped");
                self.trouble.send_replace(Some(error));
                return;
            }
            if let Err(error) = self.finish_change().await {
                tracing::info!(%error, "a change of the members could not be completed yet");
            }
            if let Err(error) = self.leave_full_disk(&state).await {
                tracing::warn!(%error, "the lead could not be handed to a member with free space");
            }
        }
    }

    /// Adds the remedy to the reason why the node has stopped.
    fn explain_stop(&self, mut reason: String) -> Error {
        if self.node.has_lost_log() {
            return lost_log();
        }
        if self.evaluator.is_disk_low() {
            reason = format!("the disk is full: free some space, and start it again ({reason})");
        } else {
            reason += "; if its files are damaged, start it with an empty directory";
        }
        Error::Consensus { action: "take part in the cluster", reason }
    }

    /// If this member leads and its disk is nearly full, transfers leadership to a voter with free space.
    async fn leave_full_disk(&self, state: &NodeState) -> Result<()> {
        if state.leader != Some(self.node.id()) || !self.evaluator.is_disk_low() {
            return Ok(());
        }
        let has_room = |id: &&u64| {
            self.heard.lock().get(*id).is_some_and(|heard| heard.is_reachable && !heard.is_disk_low)
        };
        let heir = state.voters.iter().filter(has_room).max_by_key(|id| state.matched.get(*id));
        let Some(address) = heir.and_then(|id| state.members.get(id)) else { return Ok(()) };
        tracing::warn!(address, "the disk is nearly full: handing over the lead");
        self.carry_out(&Change::Lead { address: address.clone() }).await
    }

    fn note_election(&self, state: &NodeState) {
        let (term, leader) = (state.term, state.leader);
        let mut election = self.election.lock();
        if leader != election.leader {
            election.at = Some(Instant::now());
            match leader.map(|id| state.members.get(&id)) {
                Some(address) => tracing::info!(term, leader = address, "the cluster has a leader"),
                None => tracing::info!(term, "the cluster has no leader, and elects one"),
            }
        }
        *election = Election { term, leader, at: election.at };
    }
}

/// [`Error::LostLog`] with the remedy for a member of a cluster.
pub(crate) fn lost_log() -> Error {
    let reason = "its directory has lost the Raft log, with its votes: start it with an empty directory, and the other members bring it up to date";
    Error::Founding { reason: reason.to_owned() }
}
