//! The state that all shards of a follower share: leader, history and catalogue.

use crate::barrier::{Barrier, Barriers, Passage, Reached};
use crate::end::SessionEnd;
use crate::lineage::Lineage;
use crate::position::StoreIdentity;
use crate::store::{FollowerStore, Result, StoreError};
use parking_lot::{Condvar, Mutex};
use slotcask_format::{StoreId, mutants};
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
    lineage: Lineage,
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
            lineage: Lineage::default(),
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
        if std::mem::replace(&mut state.leader, leader.node) != leader.node {
            store.changed_leader();
        }
        state.shards.insert(shard);
        state.lineage.join(shard);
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
            let mut passage = state.barriers.reach(shard, reached, barrier);
            match (passage, barrier) {
                (Passage::Begin, Barrier::Epoch(epoch))
                    if state.lineage.fits(store, epoch)
                        || mutants::active("epoch_passes_alone") =>
                {
                    store.begin_epoch(epoch)?;
                    state.barriers.begun(epoch.number);
                    state.lineage.begin(epoch);
                }
                // The shards differ until the sessions with the leader's former life have ended.
                (Passage::Begin, _) => passage = Passage::Closed,
                (Passage::Open, Barrier::Epoch(epoch)) if !state.lineage.has_begun(epoch) => {
                    let reason = "other shards have begun another epoch than the leader announced";
                    return Err(StoreError::Unavailable(reason.into()));
                }
                (Passage::Open, Barrier::Catalogue(number))
                    if state.barriers.have_all_reached(*number) =>
                {
                    store.reached_by_all(*number);
                }
                _ => {}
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
    use crate::store::{ImageEnd, LeaderStore};
    use slotcask_format::history::{Epoch, EpochKind};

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

    fn epoch(id: u8, cuts: [u64; 2]) -> Epoch {
        Epoch { number: 1, kind: EpochKind::Recovered, id: [id; 16], time_ms: 0, cuts: cuts.into() }
    }

    /// Returns an empty copy with two shards.
    fn joined() -> (MemoryStore, ShardBarrier) {
        let leader = LeaderStore::identity(&MemoryStore::create(StoreId([1; 16]), [1; 16], 2));
        let copy = MemoryStore::empty([3; 16], 1);
        let joint = ShardBarrier::new(&copy);
        (0..2).for_each(|shard| joint.join(&copy, shard, &leader).unwrap());
        (copy, joint)
    }

    fn pass((copy, joint): &(MemoryStore, ShardBarrier), shard: u8, epoch: &Epoch) -> Result<bool> {
        let (reached, barrier) =
            (Reached { epoch: 1, catalogue: 0 }, Barrier::Epoch(epoch.clone().into()));
        joint.pass(copy, shard, reached, &barrier, Duration::ZERO)
    }

    #[test]
    fn a_shard_does_not_pass_an_epoch_that_only_has_the_number_of_the_stores() {
        let (follower, former, present) = (joined(), epoch(1, [0, 0]), epoch(2, [0, 0]));
        assert!(!pass(&follower, 0, &former).unwrap());
        assert!(pass(&follower, 1, &present).unwrap());
        assert!(matches!(pass(&follower, 0, &former), Err(StoreError::Unavailable(_))));
        assert!(pass(&follower, 0, &present).unwrap());
    }

    #[test]
    fn an_epoch_does_not_begin_beside_the_image_of_another_history() {
        let (follower, former, present) = (joined(), epoch(1, [0, 0]), epoch(2, [0, 0]));
        let end = ImageEnd { sequence: 0, catalogue: 0, epochs: vec![former.clone()] };
        follower.0.begin_image(0, None, None).unwrap();
        follower.0.finish_image(0, end).unwrap();
        assert!(!pass(&follower, 0, &former).unwrap());
        assert!(!pass(&follower, 1, &present).unwrap());
        assert!(pass(&follower, 1, &former).unwrap());
    }
}
