//! Brings the member that answers at an address into the cluster, in place of all members that had the address before.
//! This runs on the leader: for an operator's change, and whenever a probe finds an empty member.

use crate::cluster::change::{in_time, moved, refused};
use crate::cluster::health::NO_ROOM;
use crate::cluster::member::Member;
use crate::cluster::wire::message::Hello;
use crate::consensus::NodeState;
use crate::error::Result;
use slotcask_format::feature::Feature;
use slotcask_format::mutants;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for a new member to get its copy of the store.
const CATCH_UP_TIME: Duration = Duration::from_secs(24 * 3600);
/// Time for which a new member may be silent or lack space, before the wait for it ends.
const TROUBLE_TIME: Duration = Duration::from_secs(5);
/// Interval of checks of a member that catches up.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Ids of the members at an address. There are several while one replaces another.
pub(crate) fn ids_at(state: &NodeState, address: &str) -> BTreeSet<u64> {
    state.members.iter().filter(|(_, known)| *known == address).map(|(id, _)| *id).collect()
}

impl Member {
    /// Adds the member at `address`, and waits until it has caught up.
    pub(crate) async fn add(&self, address: &str, votes: bool) -> Result<()> {
        let state = self.node.state();
        let has_vote = !ids_at(&state, address).is_disjoint(&state.voters);
        if has_vote && !votes {
            return Err(refused(format!(
                "the member at {address} votes: to make it a learner, remove it, and add it with an empty directory"
            )));
        }
        if has_vote && mutants::active("add_trusts_the_list") {
            return Ok(());
        }
        let id = self.find(address).await?.id;
        self.enlist(id, address, true).await?;
        self.catch_up(id, address).await?;
        self.settle(id, address, votes).await
    }

    /// Returns the identity of the member at `address`, if it is empty or belongs to this cluster.
    async fn find(&self, address: &str) -> Result<Hello> {
        let state = self.node.state();
        if state.members.get(&self.node.id()).is_some_and(|own| own == address) {
            return Ok(self.hello());
        }
        let hello = self.hello_of(address).await.map_err(|error| {
            refused(match ids_at(&state, address).is_empty() {
                true => format!(
                    "no new member answers at {address}: start it first, with the address of another member in its list ({error})"
                ),
                false => format!(
                    "the cluster lists a member at {address}, which does not answer: start it, or remove it ({error})"
                ),
            })
        })?;
        if hello.address != address {
            let known = &hello.address;
            return Err(refused(format!("the member at {address} has the address {known}")));
        }
        let is_usable = match hello.cluster {
            None => !hello.has_store,
            Some(cluster) if self.peers.cluster.get() != Some(&cluster) => false,
            // An earlier leader may have contacted the member, and lost the entry that added it.
            Some(cluster) => {
                state.members.contains_key(&hello.id) || self.has_no_entry(cluster, address).await
            }
        };
        is_usable.then_some(hello).ok_or_else(|| {
            refused(format!(
                "the member at {address} has a store, or belongs to a cluster, or did before: start it with an empty directory"
            ))
        })
    }

    /// Lists a member as a learner, unless it is listed. With `is_new` unset, its address must still be on the list.
    async fn enlist(&self, id: u64, address: &str, is_new: bool) -> Result<()> {
        let (_one, state) = self.begin_change().await?;
        if state.members.contains_key(&id) {
            return Ok(());
        }
        if !is_new && ids_at(&state, address).is_empty() {
            return Err(removed(address));
        }
        in_time(async { self.node.list_learner(id, address).await.map(drop) }).await
    }

    /// Waits until a member has all entries that are applied now. Fails as soon as the member cannot get them.
    async fn catch_up(&self, id: u64, address: &str) -> Result<()> {
        let wanted = self.node.state().applied.map(|last| last.index);
        let has_all = |state: &NodeState| state.matched.get(&id).copied() >= wanted;
        let (began, mut well_at) = (Instant::now(), Instant::now());
        let has = |table| self.node.handler().machine().store().open_cask(table).is_ok();
        let needed = Feature::ALL.iter().rfind(|it| it.label.and(it.table).is_some_and(has));
        let knows = |feature| self.heard.lock().get(&id).and_then(|heard| heard.knows(feature));
        while id != self.node.id() {
            // An earlier release receives all entries, and stops only when it applies the feature.
            let is_ready = self.node.wait_until(LOOK_EVERY, has_all).await.is_ok();
            if is_ready && needed.is_none_or(|feature| knows(feature) == Some(true)) {
                break;
            } else if is_ready {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            let state = self.node.state();
            if state.leader != Some(self.node.id()) || state.stopped.is_some() {
                return Err(moved());
            }
            if !state.members.contains_key(&id) {
                return Err(removed(address));
            }
            let heard = self.heard.lock().get(&id).cloned().unwrap_or_default();
            let is_older = needed.and_then(|feature| heard.knows(feature)) == Some(false);
            let why = match heard.trouble.or_else(|| heard.labels.get(NO_ROOM).cloned()) {
                _ if is_older => {
                    "it runs an earlier release, which lacks the types in use, or indexes and renames, or users".to_owned()
                }
                _ if !heard.is_reachable => "it does not answer; its log says why".to_owned(),
                Some(trouble) => trouble,
                None if heard.is_disk_low => "its disk is nearly full".to_owned(),
                None if began.elapsed() >= CATCH_UP_TIME => "it has lagged for a day".to_owned(),
                None => {
                    well_at = Instant::now();
                    continue;
                }
            };
            if well_at.elapsed() >= TROUBLE_TIME {
                return Err(refused(format!(
                    "the member at {address} has not caught up: {why}. It stays on the list: correct the cause and repeat this, or remove it"
                )));
            }
        }
        Ok(())
    }

    /// Removes the earlier members at the address of `id`. The member gets a vote if `votes` is set, or one of them had it.
    async fn settle(&self, id: u64, address: &str, votes: bool) -> Result<()> {
        let (_one, state) = self.begin_change().await?;
        let mut old = ids_at(&state, address);
        if !old.remove(&id) {
            return Err(removed(address));
        }
        let mut voters = &state.voters - &old;
        if votes || voters != state.voters {
            voters.insert(id);
        }
        if voters != state.voters {
            in_time(self.node.set_voters(voters)).await?;
        }
        for learner in old.difference(&state.voters) {
            in_time(self.node.remove_learner(*learner)).await?;
        }
        if !old.is_empty() {
            tracing::info!(address, "a member was replaced by an empty one");
        }
        Ok(())
    }

    /// Starts replacing the members at `address` with the member `id`, which answers there now.
    pub(crate) fn begin_replacing(self: &Arc<Self>, id: u64, address: String) {
        if !self.replacing.lock().insert(id) {
            return;
        }
        let member = Arc::clone(self);
        tokio::spawn(self.node.guarded(async move {
            if let Err(error) = member.replace(id, &address).await
                && member.may_tell_refusal()
            {
                tracing::warn!(address, %error, "a member was not replaced yet");
            }
            member.replacing.lock().remove(&id);
        }));
    }

    /// Replaces each member at whose address another one answers. This also resumes replacements that failed, or that
    /// an earlier leader began.
    pub(crate) fn resume_replacing(self: &Arc<Self>, state: &NodeState) {
        for (id, address) in &state.members {
            let occupant = self.heard.lock().get(id).and_then(|heard| heard.occupant);
            if let Some(occupant) = occupant.filter(|_| !mutants::active("leader_awaits_join")) {
                self.begin_replacing(occupant, address.clone());
            }
        }
    }

    async fn replace(&self, id: u64, address: &str) -> Result<()> {
        in_time(self.node.confirm()).await?;
        if self.find(address).await?.id != id {
            return Err(refused(format!("another member answers at {address} now")));
        }
        self.enlist(id, address, false).await?;
        self.catch_up(id, address).await?;
        self.settle(id, address, false).await
    }
}

fn removed(address: &str) -> crate::Error {
    refused(format!("the member at {address} was removed or replaced meanwhile"))
}
