//! The background work of a member.
//!
//! [`run`] purges the Raft log, and hands over the lead of a troubled member. It needs no connections, so simulations
//! run it too. A [`Cluster`](crate::Cluster) runs it by itself, and also logs elections, completes membership changes, and
//! reports why its node has stopped.

use crate::cluster::SILENCE_MAX;
use crate::cluster::change::Change;
use crate::cluster::health::{DAMAGE, keep_leader_healthy, watch_for_damage};
use crate::cluster::member::{Election, Member};
use crate::cluster::purging::Purger;
use crate::consensus::{Node, NodeState};
use crate::error::{Error, Result};
use crate::machine::{Handler, Images, StateMachine};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub use crate::cluster::health::Health;
pub use crate::cluster::options::node_config;

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Interval of checks that the node still runs.
const RUNS_EVERY: Duration = Duration::from_millis(100);

/// The other members, as the upkeep of a node sees them.
pub trait Surroundings: Sync {
    /// Returns the troubles that the member `id` has last reported; `None` if it does not answer.
    fn health_of(&self, id: u64) -> Option<Health>;

    /// Transfers leadership from this node to the voter `id`, after the running requests.
    fn hand_over(&self, id: u64) -> impl Future<Output = Result<()>> + Send;

    /// Returns the index of the last entry that this node's archiver no longer needs.
    fn archived(&self) -> u64 {
        u64::MAX
    }
}

/// Does the upkeep of a node with the configuration [`node_config`], whose disk should keep `disk_reserve` bytes free.
/// Returns when the node has stopped, with the reason.
pub async fn run<M: StateMachine>(
    node: &Node<M>,
    surroundings: &impl Surroundings,
    disk_reserve: u64,
) -> String {
    let work = async {
        tokio::join!(
            Purger::new(node, surroundings, disk_reserve).run(),
            keep_leader_healthy(node, surroundings, disk_reserve),
            watch_for_damage(node),
            remove_leftovers(node),
        );
        std::future::pending().await
    };
    tokio::select! {
        biased;
        reason = stop_of(node) => reason,
        never = work => never,
    }
}

/// Waits until the node has stopped, and returns the reason.
async fn stop_of<M: StateMachine>(node: &Node<M>) -> String {
    loop {
        if let Some(reason) = node.state().stopped {
            return reason;
        }
        sleep(RUNS_EVERY).await;
    }
}

/// Removes the copies of the store that interrupted transfers have left. A leader keeps its image, with which a transfer
/// resumes, until its next purge. Never returns.
async fn remove_leftovers<M: StateMachine>(node: &Node<M>) {
    let mut may_have_some = false;
    loop {
        sleep(LOOK_EVERY).await;
        let leads = node.leads_in().is_some();
        let had_some = std::mem::replace(&mut may_have_some, leads || node.handler().is_copying());
        if had_some && !leads {
            // The only error is the end of the runtime.
            drop(node.blocking(Handler::remove_spent_images).await);
        }
    }
}

impl Surroundings for Member {
    fn health_of(&self, id: u64) -> Option<Health> {
        let heard = self.heard.lock();
        let heard = heard.get(&id).filter(|heard| heard.is_reachable)?;
        Some(Health::from_labels(&heard.labels, heard.is_disk_low))
    }

    fn archived(&self) -> u64 {
        self.archived.load(Ordering::Relaxed)
    }

    async fn hand_over(&self, id: u64) -> Result<()> {
        let Some(address) = self.node.state().members.remove(&id) else { return Ok(()) };
        self.carry_out(&Change::Lead { address }).await
    }
}

impl Member {
    /// Starts the tasks of the upkeep.
    pub(crate) fn start_upkeep(self: &Arc<Self>, disk_reserve: u64) {
        let member = Arc::clone(self);
        let upkeep = async move { run(&member.node, &*member, disk_reserve).await };
        tokio::spawn(self.node.guarded(upkeep));
        tokio::spawn(self.node.guarded(Arc::clone(self).keep()));
        // This task does nothing else, so no panic and no long wait can hide a stop.
        tokio::spawn(Arc::clone(self).report_stop());
    }

    async fn report_stop(self: Arc<Self>) {
        let reason = stop_of(&self.node).await;
        if !self.is_stopping.load(Ordering::Relaxed) {
            let error = self.explain_stop(reason);
            tracing::error!(%error, "this member has stopped");
            self.trouble.send_replace(Some(error));
        }
    }

    /// Runs every second and after each election, until the node stops.
    async fn keep(self: Arc<Self>) {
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
            if state.stopped.is_some() {
                return;
            }
            self.note_health(&state);
            if let Err(error) = self.finish_change().await {
                tracing::info!(%error, "a change of the members could not be completed yet");
            }
        }
    }

    /// Adds the remedy to the reason why the node has stopped.
    fn explain_stop(&self, mut reason: String) -> Error {
        if self.node.has_lost_log(self.node.id()) {
            return lost_log();
        }
        if !self.node.has_panicked() {
            // A disk can fill between two measurements, and they miss a quota.
            if self.evaluator.is_disk_low() || names_full_disk(&reason) {
                // openraft puts the type of an error before its text.
                let cause = reason.rsplit_once("Error: ").map_or(&*reason, |(_, text)| text);
                return Error::DiskFull { dir: self.dir.clone(), cause: cause.to_owned() };
            }
            reason += "; if its files are damaged, start it with an empty directory";
        }
        Error::Consensus { action: "take part in the cluster", reason }
    }

    /// Warns of damage in this member's store, and notes whether the log of another leader is full.
    fn note_health(&self, state: &NodeState) {
        let leader = state.leader.and_then(|id| self.health_of(id));
        let is_full = leader.is_some_and(|health| health.is_log_full);
        self.node.is_leader_full.store(is_full, Ordering::Relaxed);
        let Some(address) = state.members.get(&self.node.id()) else { return };
        if self.node.is_damaged.load(Ordering::Relaxed) {
            self.note(address, DAMAGE, true);
        } else {
            // A copy from the leader has replaced the store.
            self.warnings.lock().retain(|name, text| name != address || !text.ends_with(DAMAGE));
        }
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

/// Returns whether `reason` has the system's error for a full disk or quota. openraft keeps only the text of an error.
fn names_full_disk(reason: &str) -> bool {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};
    let code =
        reason.rsplit_once("(os error ").and_then(|(_, it)| it.split_once(')')?.0.parse().ok());
    let kind = code.map(|code| std::io::Error::from_raw_os_error(code).kind());
    matches!(kind, Some(StorageFull | QuotaExceeded))
}

/// [`Error::LostLog`] with the remedy for a member of a cluster.
pub(crate) fn lost_log() -> Error {
    let reason = "its directory has lost the Raft log, or is an old copy, and so lacks votes: start it with an empty directory, and the other members bring it up to date";
    Error::Founding { reason: reason.to_owned() }
}
