//! Membership changes. The leader applies them one at a time.

use crate::cluster::member::Member;
use crate::cluster::message::{Answer, Hello, Message};
use crate::consensus::NodeState;
use crate::error::{Error, Result};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for a leadership transfer.
const HAND_OVER_TIME: Duration = Duration::from_secs(2);
/// Timeout for each remaining voter to answer the check that precedes the removal of a voter.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Timeout for a new member to get its copy of the store.
const CATCH_UP_TIME: Duration = Duration::from_secs(24 * 3600);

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

fn refused(reason: impl Into<String>) -> Error {
    Error::Consensus { action: "change the members", reason: reason.into() }
}

fn id_of(state: &NodeState, address: &str) -> Option<u64> {
    state.members.iter().find(|(_, known)| *known == address).map(|(id, _)| *id)
}

impl Member {
    /// Carries out a change, or asks the leader to do so.
    pub(crate) async fn change(self: Arc<Self>, change: Change) -> Result<()> {
        let Some(cluster) = self.peers.cluster.get().copied() else {
            return Err(refused("this member belongs to no cluster yet"));
        };
        let Some((id, address)) = self.node.leader() else {
            return Err(refused(format!(
                "the cluster has no leader now: repeat this in a moment, or {NO_MAJORITY}"
            )));
        };
        if id == self.node.id() {
            return self.carry_out(&change).await;
        }
        match self.peers.ask(&address, &Message::Change { cluster, change }).await {
            Ok(Answer::Done) => Ok(()),
            Ok(Answer::Refused(why)) => Err(refused(why)),
            Ok(_) => Err(refused("the answer of the leader does not match the request")),
            Err(silence) => {
                let error = std::io::Error::from(silence);
                Err(refused(format!("the leader was lost: repeat this ({address}: {error})")))
            }
        }
    }

    /// Applies a membership change on the leader.
    pub(crate) async fn carry_out(&self, change: &Change) -> Result<()> {
        // A leader may change the membership only after committing an entry of its own term.
        self.node.confirm().await.map_err(|error| match error {
            Error::Consensus { reason, .. } => refused(format!("{reason}: {NO_MAJORITY}")),
            error => error,
        })?;
        if let Change::Add { address, .. } = change {
            let state = self.node.state();
            if state.members.values().filter(|known| *known == address).count() > 1 {
                return Err(refused(format!(
                    "the member at {address} is being replaced: wait for that"
                )));
            }
            let id = match id_of(&state, address) {
                Some(id) => id,
                None => self.find(address).await?.id,
            };
            if !state.voters.contains(&id) {
                self.add_learner(id, address).await?;
            }
        }
        // Take the lock only now, because the wait for a new member to catch up may never end.
        let _one = self.changing.lock().await;
        let state = self.node.state();
        match change {
            Change::Add { address, votes } => match id_of(&state, address) {
                Some(id) if *votes && !state.voters.contains(&id) => {
                    self.node.set_voters(&state.voters | &BTreeSet::from([id])).await
                }
                Some(id) if !*votes && state.voters.contains(&id) => Err(refused(format!(
                    "the member at {address} votes: to make it a learner, remove it, and add it with an empty directory"
                ))),
                Some(_) => Ok(()),
                None => Err(stranger(&state, address)),
            },
            Change::Remove { address } => {
                let Some(id) = id_of(&state, address) else {
                    return Err(stranger(&state, address));
                };
                let voters = &state.voters - &BTreeSet::from([id]);
                match state.voters.contains(&id) {
                    true if voters.is_empty() => Err(refused("the last voter cannot be removed")),
                    true => {
                        self.check_majority(&state, &voters).await?;
                        self.node.set_voters(voters).await
                    }
                    false => self.node.remove_learner(id).await,
                }
            }
            Change::Lead { address } => match id_of(&state, address) {
                Some(id) if self.heard.lock().get(&id).is_some_and(|heard| heard.is_disk_low) => {
                    Err(refused(format!("the disk of the member at {address} is nearly full")))
                }
                Some(id) if state.voters.contains(&id) => self.hand_over(id).await,
                Some(_) => Err(refused(format!("the member at {address} does not vote"))),
                None => Err(stranger(&state, address)),
            },
        }
    }

    /// Adds a learner, and waits until it has the entry that added it. openraft alone accepts a lag of many entries, even
    /// for a node that still needs its copy of the store.
    async fn add_learner(&self, id: u64, address: &str) -> Result<()> {
        self.node.add_learner(id, address).await?;
        let added = self.node.state().applied.map(|last| last.index);
        let has_it = |state: &NodeState| state.matched.get(&id).copied() >= added;
        let is_over = |state: &NodeState| {
            has_it(state)
                || state.leader != Some(self.node.id())
                || !state.members.contains_key(&id)
        };
        match self.node.wait_until(CATCH_UP_TIME, is_over).await {
            Ok(state) if has_it(&state) => Ok(()),
            _ => Err(refused(format!("the member at {address} has not caught up: repeat this"))),
        }
    }

    /// Refuses new voters of which no majority runs. The change could not be committed, and would stop all writes.
    async fn check_majority(&self, state: &NodeState, voters: &BTreeSet<u64>) -> Result<()> {
        let hello = Message::Hello(self.hello());
        let silent = join_all(voters.iter().map(async |id| {
            let address = state.members.get(id).filter(|_| *id != self.node.id())?;
            match timeout(ANSWER_TIME, self.peers.ask(address, &hello)).await {
                Ok(Ok(Answer::Hello(hello))) if hello.id == *id => None,
                _ => Some(address.as_str()),
            }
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

    /// Finds a new member at its address.
    async fn find(&self, address: &str) -> Result<Hello> {
        let hello = match self.peers.ask(address, &Message::Hello(self.hello())).await {
            Ok(Answer::Hello(hello)) => hello,
            Ok(_) => return Err(refused(format!("{address} is no member"))),
            Err(silence) => {
                let error = std::io::Error::from(silence);
                return Err(refused(format!(
                    "no new member answers at {address}: start it first, with the address of another member in its list ({error})"
                )));
            }
        };
        if hello.address != address {
            let known = &hello.address;
            return Err(refused(format!("the member at {address} has the address {known}")));
        }
        match hello.cluster {
            None if !hello.has_store => Ok(hello),
            _ => Err(refused(format!(
                "the member at {address} has a store, or belongs to a cluster, or did before: start it with an empty directory"
            ))),
        }
    }

    /// Starts replacing a member with the empty member that now has its address.
    pub(crate) fn begin_replacing(self: &Arc<Self>, id: u64, address: String) {
        if !self.replacing.lock().insert(id) {
            return;
        }
        let member = Arc::clone(self);
        tokio::spawn(async move {
            if let Err(error) = member.replace(id, &address).await
                && member.may_tell_refusal()
            {
                tracing::warn!(address, %error, "a member was not replaced yet");
            }
            member.replacing.lock().remove(&id);
        });
    }

    /// Resumes replacements that failed, or that an earlier leader began. A replacement is unfinished while a learner
    /// has the same address as a voter.
    pub(crate) fn resume_replacing(self: &Arc<Self>, state: &NodeState) {
        let is_voter = |(id, _): &(&u64, &String)| state.voters.contains(*id);
        for (id, address) in state.members.iter().filter(|member| !is_voter(member)) {
            if state.members.iter().filter(is_voter).any(|(_, voter)| voter == address) {
                self.begin_replacing(*id, address.clone());
            }
        }
    }

    async fn replace(&self, id: u64, address: &str) -> Result<()> {
        self.node.confirm().await?;
        self.add_learner(id, address).await?;
        let _one = self.changing.lock().await;
        let state = self.node.state();
        let had = |member: &(&u64, &String)| *member.0 != id && member.1 == address;
        let old: BTreeSet<u64> = state.members.iter().filter(had).map(|(id, _)| *id).collect();
        // Another task has finished the replacement, or a newer member has taken over the address.
        if old.is_empty() || !state.members.contains_key(&id) {
            return Ok(());
        }
        if !old.is_disjoint(&state.voters) {
            let voters = &(&state.voters - &old) | &BTreeSet::from([id]);
            self.node.set_voters(voters).await?;
        }
        for learner in old.difference(&state.voters) {
            self.node.remove_learner(*learner).await?;
        }
        tracing::info!(address, "a member was replaced by an empty one");
        Ok(())
    }

    /// Completes a change that an earlier leader began.
    pub(crate) async fn finish_change(&self) -> Result<()> {
        let state = self.node.state();
        if state.is_changing && state.leader == Some(self.node.id()) {
            let Ok(_one) = self.changing.try_lock() else { return Ok(()) };
            self.node.confirm().await?;
            self.node.finish_change().await?;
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
