//! The role of a store: leader, or copy of a leader.

#[cfg(feature = "replication")]
use crate::copy::complete::Complete;
#[cfg(feature = "replication")]
use crate::follower::run::Shared;
use crate::store::replicas::Replicas;
use crate::store::{NamedTable, Store, StoreInner};
use parking_lot::{Mutex, RwLock};
#[cfg(feature = "replication")]
use slotcask_directory::{look, write_superblock};
use slotcask_format::history::History;
#[cfg(feature = "replication")]
use slotcask_format::superblock::FEATURE_COPY;
use slotcask_replication::durable::{DurableCursor, DurableEnd};
#[cfg(feature = "replication")]
use slotcask_replication::position::FollowerId;
#[cfg(feature = "replication")]
use slotcask_replication::wire::Upstream;
use slotcask_shard::{Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
#[cfg(feature = "replication")]
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

/// Role of a store in replication.
#[derive(Debug, Default)]
pub(crate) struct Role {
    /// The store is a copy. Only the follower writes to it, with the records of its leader.
    follows: AtomicBool,
    /// Address of the leader, for the error that refuses writes.
    leader: RwLock<Arc<str>>,
    /// Node ids of the leader and of all servers above it in the chain.
    #[cfg(feature = "replication")]
    leaders: Mutex<Vec<[u8; 16]>>,
    /// The follower that keeps this copy up to date.
    #[cfg(feature = "replication")]
    follower: Mutex<Weak<Shared>>,
    /// The follower that this store was handed over to, and the newest epoch at that time.
    #[cfg(feature = "replication")]
    heir: Mutex<Option<(FollowerId, u32)>>,
    /// In a copy: all tables by id, including those that only some shards have dropped. A thread that holds this lock
    /// takes no other lock.
    pub tables: RwLock<BTreeMap<u32, NamedTable>>,
    /// Durable position of each shard, for followers. Empty until a `Leader` is started.
    pub durable: Mutex<Vec<Arc<DurableCursor>>>,
    /// Followers that writes wait for.
    pub replicas: Replicas,
}

impl Role {
    pub(crate) fn new(follows: bool) -> Self {
        Self { follows: AtomicBool::new(follows), ..Self::default() }
    }

    /// True once a `Leader` was started.
    pub(crate) fn has_led(&self) -> bool {
        !self.durable.lock().is_empty()
    }

    #[inline]
    pub(crate) fn follows(&self) -> bool {
        self.follows.load(Ordering::Relaxed)
    }

    #[cfg(feature = "replication")]
    pub(crate) fn set_leader(&self, address: &str) {
        *self.leader.write() = address.into();
    }

    #[cfg(feature = "replication")]
    pub(crate) fn set_leaders(&self, nodes: &[[u8; 16]]) {
        *self.leaders.lock() = nodes.to_vec();
    }

    #[cfg(feature = "replication")]
    pub(crate) fn leaders(&self) -> Vec<[u8; 16]> {
        self.leaders.lock().clone()
    }

    #[cfg(feature = "replication")]
    pub(crate) fn set_follower(&self, follower: Weak<Shared>) {
        *self.follower.lock() = follower;
    }

    /// Last known state of the leader at the top of the chain, for the followers of this copy.
    #[cfg(feature = "replication")]
    pub(crate) fn upstream(&self, shard: usize) -> Option<(Upstream, Option<Complete>)> {
        let follower = self.follower.lock().upgrade();
        follower.and_then(|follower| follower.upstream(shard))
    }

    /// Announces an epoch to followers before they can read its records.
    pub(crate) fn epoch_began(&self, epoch: u32) {
        for cursor in &*self.durable.lock() {
            cursor.advance(DurableEnd { sequence: 0, epoch });
        }
    }

    #[cold]
    pub(crate) fn refusal(&self) -> Error {
        Error::NotLeader { leader: self.leader.read().to_string() }
    }
}

impl Store {
    /// Returns whether the store is a copy. A copy can be read, and accepts writes only after its promotion.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.inner.role.follows()
    }

    /// Returns all epochs of the store. Two copies have the same records up to the epoch in which their histories
    /// differ.
    #[must_use]
    pub fn history(&self) -> History {
        self.inner.epoch.lock().history.clone()
    }
}

impl StoreInner {
    /// Records that the store was handed over to this follower.
    #[cfg(feature = "replication")]
    pub(crate) fn set_heir(&self, heir: FollowerId) {
        let epoch = self.epoch.lock().history.last();
        *self.role.heir.lock() = Some((heir, epoch));
    }

    /// The follower that this store was handed over to; `None` once a newer epoch shows that the follower has become
    /// the leader.
    #[cfg(feature = "replication")]
    pub(crate) fn heir(&self) -> Option<FollowerId> {
        let (heir, epoch) = (*self.role.heir.lock())?;
        (self.epoch.lock().history.last() == epoch).then_some(heir)
    }

    /// Marks the directory as a copy, for the next opening.
    #[cfg(feature = "replication")]
    pub(crate) fn mark_as_copy(&self) -> Result<()> {
        // The beginning of an epoch may also replace the superblock.
        let _epoch = self.epoch.lock();
        let (mut superblock, _) = look(&self.env, &self.root)?.store(&self.root)?;
        superblock.features_required = (superblock.features_required.get() | FEATURE_COPY).into();
        superblock.seal();
        write_superblock(&self.env, &self.root, &superblock)
    }

    /// Makes an opened store a copy: it begins no epoch and removes no expired values.
    pub(crate) fn follow(&self) -> Result<()> {
        let epoch = self.epoch.lock().history.last();
        for shard in &self.shards {
            shard.follows.store(true, Ordering::Relaxed);
            shard.awaits_leader.store(self.options.follow, Ordering::Release);
            let mut guard = shard.lock();
            if guard.epoch() < epoch {
                guard.set_epoch(epoch);
            }
            guard.state().epoch_open = true;
        }
        self.prepare_found_tables()
    }
}
