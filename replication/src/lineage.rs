//! Checks that all shards of a follower continue the same history.
//!
//! [`crate::barrier`] knows epochs by their numbers. A leader that got an old disk uses a number again, while a shard
//! may still wait at the epoch of the leader's former life. So an epoch begins only if the records of all shards fit it.

use crate::position::EpochId;
use crate::store::FollowerStore;
use slotcask_format::history::Epoch;
use std::collections::{BTreeMap, HashSet};

/// The epochs of a follower's sessions, by their ids.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    begun: HashSet<EpochId>,
    /// Epochs that finished images have passed, by shard. Saves asking the store at each epoch of a long history.
    in_images: BTreeMap<u8, HashSet<EpochId>>,
}

impl Lineage {
    /// Reports a new session of `shard`, which may replace its image.
    pub(crate) fn join(&mut self, shard: u8) {
        self.in_images.remove(&shard);
    }

    /// Returns whether all shards have exactly the records before `epoch` durable, or an image that continues with it.
    pub(crate) fn fits(&mut self, store: &dyn FollowerStore, epoch: &Epoch) -> bool {
        let id = EpochId::of(epoch);
        (0..=u8::MAX).zip(&epoch.cuts).all(|(shard, cut)| {
            let passed = self.in_images.entry(shard).or_default();
            if passed.contains(&id) {
                return true;
            }
            let Some(image) = store.finished_image(shard) else {
                let held = store.held(shard);
                return held.applied == *cut && held.durable >= *cut;
            };
            *passed = image.epochs.iter().map(EpochId::of).collect();
            // The epoch may have been announced after the image was finished.
            let is_before = passed.is_subset(&self.begun);
            passed.contains(&id) || (is_before && image.sequence == *cut)
        })
    }

    /// Reports that `epoch` was added to the store's history.
    pub(crate) fn begin(&mut self, epoch: &Epoch) {
        self.begun.insert(EpochId::of(epoch));
    }

    /// Returns whether this very epoch has begun.
    pub(crate) fn has_begun(&self, epoch: &Epoch) -> bool {
        self.begun.contains(&EpochId::of(epoch))
    }
}
