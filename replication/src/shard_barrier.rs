//! The state that all shards of a follower share: leader, history and catalogue.

use crate::barrier::{Barrier, Barriers, Passage, Reached};
use crate::end::SessionEnd;
use crate::position::StoreIdentity;
use crate::store::{FollowerStore, Result};
use parking_lot::{Condvar, Mutex};
use slotcask_format::StoreId;
use std::collections::BTreeSet;
use std::time::Duration;

/// State shared by the sessions of a follower's shards. Its lock is held while an epoch begins, so that the epoch
/// begins only once.
pub(crate) struct ShardBarrier {
    state: Mutex<State>,
    moved: Condvar,
}

struct State {
    barriers: Barriers,
    /// The node that the shards follow, and the shards with a session.
    leader: [u8; 16],
    shards: BTreeSet<u8>,
    stop: bool,
}

fn barriers(store: &dyn FollowerStore) -> Barriers {
    let shard_count = store.identity().map_or(0, |identity| identity.shard_count);
    let catalogues = (0..shard_count).map(|shard| store.held(shard).catalogue);
    Barriers::new(store.history().last(), catalogues)
}

impl ShardBarrier {
    pub(crate) fn new(store: &dyn FollowerStore) -> Self {
        let state = State {
            barriers: barriers(store),
            leader: [0; 16],
            shards: BTreeSet::new(),
            stop: false,
        };
        Self { state: Mutex::new(state), moved: Condvar::new() }
    }

    /// Registers the session of `shard` with `leader`. Fails if other shards are connected to another node. The first
    /// call creates the store.
    pub(crate) fn join(
        &self,
        store: &dyn FollowerStore,
        shard: u8,
        leader: &StoreIdentity,
    ) -> std::result::Result<(), SessionEnd> {
        let mut state = self.state.lock();
        if state.shards.iter().any(|other| *other != shard) && state.leader != leader.node {
            let (follows, found) = (StoreId(state.leader), StoreId(leader.node));
            return Err(SessionEnd::OtherLeader { follows, found });
        }
        if store.identity().is_none() {
            store.create(leader)?;
            state.barriers = barriers(store);
        }
        store.led_by(&[leader.node]);
        state.leader = leader.node;
        state.shards.insert(shard);
        Ok(())
    }

    /// Removes the session of `shard`.
    pub(crate) fn leave(&self, shard: u8) {
        let mut state = self.state.lock();
        state.shards.remove(&shard);
        state.barriers.leave(shard);
        self.moved.notify_all();
    }

    /// Waits until `shard` may pass `barrier`, or until the timeout. Returns whether it may pass.
    pub(crate) fn pass(
        &self,
        store: &dyn FollowerStore,
        shard: u8,
        reached: Reached,
        barrier: &Barrier,
        within: Duration,
    ) -> Result<bool> {
        let mut state = self.state.lock();
        for waited in [false, true] {
            let before = state.barriers.moves();
            let passage = state.barriers.reach(shard, reached, barrier);
            if let (Passage::Begin, Barrier::Epoch(epoch)) = (passage, barrier) {
                store.begin_epoch(epoch)?;
                state.barriers.begun(epoch.number);
            }
            // This may have been the last shard that others waited for.
            let seen = state.barriers.moves();
            if seen != before {
                self.moved.notify_all();
            }
            if passage != Passage::Closed {
                return Ok(true);
            }
            if !waited {
                let still = |state: &mut State| state.barriers.moves() == seen && !state.stop;
                self.moved.wait_while_for(&mut state, still, within);
            }
        }
        // The session sends a heartbeat to the leader and tries again.
        Ok(false)
    }

    /// Wakes all waiting shards. No shard waits after this call.
    pub(crate) fn stop(&self) {
        self.state.lock().stop = true;
        self.moved.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryStore;
    use crate::store::LeaderStore;

    #[test]
    fn all_shards_follow_one_node() {
        let leader = |node| LeaderStore::identity(&MemoryStore::create(StoreId([1; 16]), node, 2));
        let (first, second) = (leader([1; 16]), leader([2; 16]));
        let copy = MemoryStore::empty([3; 16], 1);
        let joint = ShardBarrier::new(&copy);
        joint.join(&copy, 0, &first).expect("the first one decides");
        let other = joint.join(&copy, 1, &second);
        assert!(matches!(other, Err(SessionEnd::OtherLeader { .. })), "{other:?}");
        joint.join(&copy, 1, &first).expect("the same node");
        joint.leave(1);
        // The last connected shard may change to another node, and the others follow it.
        joint.join(&copy, 0, &second).expect("nobody else is connected");
        joint.join(&copy, 1, &second).expect("the same node");
    }
}
