//! Membership changes. The leader applies them one at a time.

use crate::cluster::adding::ids_at;
use crate::cluster::member::Member;
use crate::cluster::wire::message::{Answer, Message};
use crate::consensus::NodeState;
use crate::error::{Error, Result};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for a leadership transfer.
const HAND_OVER_TIME: Duration = Duration::from_secs(2);
/// Timeout for each step of a change that needs a majority.
const CHANGE_TIME: Duration = Duration::from_secs(15);
/// Pause before a change is offered to the next leader.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The refusal of a member that has ceased to lead.
const MOVED: &str = "the leader has changed: repeat this";

/// A membership change. Members are named by their peer addresses. Every change is idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Adds a member, and waits until it has caught up. The new member must already be running, with an empty directory
    /// and the address of an existing member in its list.
    Add {
        /// Peer address of the new member.
        address: String,
        /// True for a voter. A non-voter only keeps a copy, and forwards requests to the leader.
        votes: bool,
    },
    /// Removes a member, which should then be stopped.
    Remove {
        /// Peer address of the member.
        address: String,
    },
    /// Transfers leadership to a voter.
    Lead {
        /// Peer address of the new leader.
        address: String,
    },
}

/// The remedy for a cluster without a majority.
pub(crate) const NO_MAJORITY: &str = "start the other members; if most of them are lost for good, `slotcask cluster reset` makes a new cluster from a survivor";

pub(crate) fn refused(reason: impl Into<String>) -> Error {
    Error::Consensus { action: "change the members", reason: reason.into() }
}

pub(crate) fn moved() -> Error {
    refused(MOVED)
}

fn has_moved(result: &Result<()>) -> bool {
    matches!(result, Err(Error::Consensus { reason, .. }) if reason == MOVED)
}

/// Limits a step of a change. openraft waits for a majority without a limit.
pub(crate) async fn in_time(step: impl Future<Output = Result<()>>) -> Result<()> {
    match timeout(CHANGE_TIME, step).await {
        Ok(Err(Error::NotLeader { .. })) => Err(moved()),
        Ok(done) => done,
        Err(_) => Err(refused(format!(
            "a majority has not confirmed the change, which may still take effect: {NO_MAJORITY}"
        ))),
    }
}

impl Member {
    /// Carries out a change, or asks the leader to do so. If that member ceases to lead, asks the next leader.
    pub(crate) async fn change(self: Arc<Self>, change: Change) -> Result<()> {
        if self.peers.cluster.get().is_none() {
            return Err(refused("this member belongs to no cluster yet"));
        }
        let mut result = match self.node.leader() {
            Some((id, address)) => self.change_at(id, &address, &change).await,
            // A leader that removes itself leaves the list before it ceases to lead.
            None if self.node.state().leader.is_some() => Err(moved()),
            None => {
                return Err(refused(format!(
                    "the cluster has no leader now: repeat this in a moment, or {NO_MAJORITY}"
                )));
            }
        };
        let (until, mut turn) = (Instant::now() + self.failover_time, 0);
        while has_moved(&result) && Instant::now() < until {
            sleep(AGAIN_AFTER).await;
            turn += 1;
            // A removed member never hears of the next leader, so it tries one member after another.
            let members = self.node.state().members;
            let next = match members.contains_key(&self.node.id()) {
                true => self.node.leader(),
                false => members.clone().into_iter().nth(turn % members.len().max(1)),
            };
            if let Some((id, address)) = next.filter(|(id, _)| self.reaches(*id)) {
                result = self.change_at(id, &address, &change).await;
            }
        }
        result
    }

    async fn change_at(&self, id: u64, address: &str, change: &Change) -> Result<()> {
        if id == self.node.id() {
            return self.carry_out(change).await;
        }
        let cluster = self.peers.cluster.get().copied().unwrap_or_default();
        let message = Message::Change { cluster, change: change.clone() };
        match self.peers.ask_patiently(address, &message).await {
            Ok(Answer::Done) => Ok(()),
            Ok(Answer::Refused(why)) => Err(refused(why)),
            Ok(_) => Err(refused("the answer of the leader does not match the request")),
            Err(error) => {
                Err(refused(format!("the leader was lost: repeat this ({address}: {error})")))
            }
        }
    }

    /// Applies a membership change on the leader.
    pub(crate) async fn carry_out(&self, change: &Change) -> Result<()> {
        // A leader may change the membership only after committing an entry of its own term.
        let confirmed = async {
            self.node.confirm().await.map_err(|error| match error {
                Error::Consensus { reason, .. } => refused(format!("{reason}: {NO_MAJORITY}")),
                error => error,
            })
        };
        in_time(confirmed).await?;
        match change {
            Change::Add { address, votes } => self.add(address, *votes).await,
            Change::Remove { address } => self.remove(address).await,
            Change::Lead { address } => self.lead(address).await,
        }
    }

    /// Waits for the running change to end. Returns the lock, and the state from which the next change begins.
    pub(crate) async fn begin_change(&self) -> Result<(MutexGuard<'_, ()>, NodeState)> {
        let one = timeout(2 * CHANGE_TIME, self.changing.lock()).await;
        let one = one.map_err(|_| refused("another change is still running: repeat this"))?;
        in_time(self.end_interrupted()).await?;
        // A leader that has removed itself leads on for a moment, but must not change the members again.
        let (state, own) = (self.node.state(), self.node.id());
        match state.leader == Some(own) && state.voters.contains(&own) {
            true => Ok((one, state)),
            false => Err(moved()),
        }
    }

    /// Completes a change whose caller has left. Until then, the state lists the old voters beside the new ones.
    async fn end_interrupted(&self) -> Result<()> {
        let (last, within) = (self.node.log().state().last, 2 * CHANGE_TIME);
        let is_deposed = |state: &NodeState| state.leader != Some(self.node.id());
        let state = self.node.wait_until(within, |it| it.applied >= last || is_deposed(it)).await?;
        if state.is_changing {
            self.node.finish_change().await?;
            self.node.wait_until(within, |it| !it.is_changing || is_deposed(it)).await?;
        }
        Ok(())
    }

    /// Removes all members at an address.
    async fn remove(&self, address: &str) -> Result<()> {
        let was_listed = !ids_at(&self.node.state(), address).is_empty();
        let (_one, state) = self.begin_change().await?;
        let ids = ids_at(&state, address);
        let voters = &state.voters - &ids;
        if ids.is_empty() && !was_listed {
            return Err(stranger(&state, address));
        }
        if voters.is_empty() {
            return Err(refused("the last voter cannot be removed"));
        }
        if voters != state.voters {
            self.check_majority(&state, &voters).await?;
            in_time(self.node.set_voters(voters)).await?;
        }
        for learner in ids.difference(&state.voters) {
            in_time(self.node.remove_learner(*learner)).await?;
        }
        Ok(())
    }

    /// Makes the voter at an address the leader.
    async fn lead(&self, address: &str) -> Result<()> {
        let (_one, state) = self.begin_change().await?;
        let ids = ids_at(&state, address);
        match ids.intersection(&state.voters).next() {
            Some(id) if self.heard.lock().get(id).is_some_and(|heard| heard.is_disk_low) => {
                Err(refused(format!("the disk of the member at {address} is nearly full")))
            }
            Some(id) => self.hand_over(*id).await,
            None if ids.is_empty() => Err(stranger(&state, address)),
            None => Err(refused(format!("the member at {address} does not vote"))),
        }
    }

    /// Refuses new voters of which no majority runs. The change could not be committed, and would stop all writes.
    async fn check_majority(&self, state: &NodeState, voters: &BTreeSet<u64>) -> Result<()> {
        let silent = join_all(voters.iter().map(async |id| {
            let address = state.members.get(id).filter(|_| *id != self.node.id())?;
            let answers = self.hello_of(address).await.is_ok_and(|hello| hello.id == *id);
            (!answers).then_some(address.as_str())
        }));
        let silent: Vec<_> = silent.await.into_iter().flatten().collect();
        if 2 * silent.len() < voters.len() {
            return Ok(());
        }
        Err(refused(format!(
            "the remaining voters would have no majority: first start or remove {}",
            silent.join(", ")
        )))
    }

    /// Completes a change that an earlier leader began.
    pub(crate) async fn finish_change(&self) -> Result<()> {
        let state = self.node.state();
        if state.is_changing && state.leader == Some(self.node.id()) {
            let Ok(_one) = self.changing.try_lock() else { return Ok(()) };
            in_time(self.node.confirm()).await?;
            in_time(self.node.finish_change()).await?;
        }
        Ok(())
    }

    /// Transfers leadership to another voter, and waits until that voter leads.
    pub(crate) async fn hand_over(&self, to: u64) -> Result<()> {
        if to == self.node.id() {
            return Ok(());
        }
        let has_all = || async {
            let last = self.node.log().state().last.map(|last| last.index);
            let has_it = |state: &NodeState| state.matched.get(&to).copied() >= last;
            let waited = self.node.wait_until(HAND_OVER_TIME, has_it).await;
            waited.map(drop).map_err(|_| refused("the other member lags, or does not answer"))
        };
        has_all().await?;
        // Refuse requests during the transfer. Other members retry refused requests, but would abandon queued ones when
        // they learn of the election.
        let _refusing = self.evaluator.queue.pause();
        // Wait for the running batch. Otherwise its entry would have an unknown outcome, and the target would lose the
        // election for lack of that entry.
        let turn = timeout(HAND_OVER_TIME, self.evaluator.turn.lock()).await;
        let _turn = turn.map_err(|_| refused("a majority does not answer"))?;
        has_all().await?;
        let term = self.node.state().term;
        self.node.hand_over(to).await?;
        let is_over = |state: &NodeState| state.leader.is_some() && state.term > term;
        match self.node.wait_until(HAND_OVER_TIME, is_over).await {
            Ok(state) if state.leader == Some(to) => Ok(()),
            _ => Err(refused("the other member did not take over: repeat this")),
        }
    }
}

fn stranger(state: &NodeState, address: &str) -> Error {
    let members = state.members.values().cloned().collect::<Vec<_>>().join(", ");
    refused(format!("the cluster has no member at {address}: its members are {members}"))
}
