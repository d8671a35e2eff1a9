//! The place of a store in a chain of leaders and followers.

use crate::store::StoreInner;
use crate::store::restored::set_restored;
use crate::store::role::Role;
use parking_lot::Mutex;
use slotcask_directory::{look, write_superblock};
use slotcask_format::superblock::FEATURE_COPY;
use slotcask_replication::position::FollowerId;
use slotcask_replication::wire::Upstream;
use slotcask_shard::Result;
use std::sync::Weak;
use std::sync::atomic::Ordering;

/// A shard that has reached `sequence` contains all writes that the leader made up to `time_ms`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Complete {
    pub sequence: u64,
    pub time_ms: u64,
}

/// The follower that keeps a copy up to date.
pub(crate) trait Feed: Send + Sync {
    /// Returns the data that the copy passes on to its own followers: the last known state of the leader and, if known,
    /// the time up to which the copy has all records of `shard`.
    fn upstream(&self, shard: usize) -> Option<(Upstream, Option<Complete>)>;
}

#[derive(Debug, Default)]
pub(super) struct Chain {
    /// Node ids of the leader and of all servers above it in the chain.
    leaders: Mutex<Vec<[u8; 16]>>,
    follower: Mutex<Option<Weak<dyn Feed>>>,
    /// The follower that this store was handed over to, and the newest epoch at that time.
    heir: Mutex<Option<(FollowerId, u32)>>,
}

impl Role {
    pub(crate) fn set_leader(&self, address: &str) {
        *self.leader.write() = address.into();
    }

    pub(crate) fn set_leaders(&self, nodes: &[[u8; 16]]) {
        *self.chain.leaders.lock() = nodes.to_vec();
    }

    pub(crate) fn leaders(&self) -> Vec<[u8; 16]> {
        self.chain.leaders.lock().clone()
    }

    pub(crate) fn set_follower(&self, follower: Weak<dyn Feed>) {
        *self.chain.follower.lock() = Some(follower);
    }

    /// Last known state of the leader at the top of the chain, for the followers of this copy.
    pub(crate) fn upstream(&self, shard: usize) -> Option<(Upstream, Option<Complete>)> {
        let follower = self.chain.follower.lock().as_ref()?.upgrade()?;
        follower.upstream(shard)
    }
}

impl StoreInner {
    /// Records that the store was handed over to this follower.
    pub(crate) fn set_heir(&self, heir: FollowerId) {
        let epoch = self.epoch.lock().history.last();
        *self.role.chain.heir.lock() = Some((heir, epoch));
    }

    /// The follower that this store was handed over to; `None` once a newer epoch shows that the follower has become
    /// the leader.
    pub(crate) fn heir(&self) -> Option<FollowerId> {
        let (heir, epoch) = (*self.role.chain.heir.lock())?;
        (self.epoch.lock().history.last() == epoch).then_some(heir)
    }

    /// Marks the directory as a copy, for the next opening. No-op if it is one.
    pub(crate) fn mark_as_copy(&self) -> Result<()> {
        if self.role.has(FEATURE_COPY) {
            return Ok(());
        }
        // The beginning of an epoch may also replace the superblock.
        let _epoch = self.epoch.lock();
        let (mut superblock, _) = look(&self.env, &self.root)?.store(&self.root)?;
        superblock.features_required = (superblock.features_required.get() | FEATURE_COPY).into();
        // A copy gets its epochs from its leader.
        set_restored(&mut superblock, false);
        superblock.seal();
        write_superblock(&self.env, &self.root, &superblock)?;
        self.role.features.fetch_or(FEATURE_COPY, Ordering::AcqRel);
        Ok(())
    }

    /// Checks that the store can serve followers. A follower's copy can serve followers too.
    pub(crate) fn check_followable(&self) -> Result<()> {
        self.refuse_proxy("a `Leader`")?;
        if self.role.follows() && !self.using.is_over() && !self.read_only {
            return Ok(());
        }
        self.check_writable("have it followed")
    }
}
