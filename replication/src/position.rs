//! Identities of stores and followers, and positions in a history.

use slotcask_format::StoreId;
use slotcask_format::history::{Epoch, History};
use std::fmt;

/// Identifies an epoch. Ids are random, so two histories that contain the same epoch id are identical up to that epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct EpochId {
    /// Its number; 0 for none.
    pub number: u32,
    /// Its random id.
    pub id: [u8; 16],
}

impl EpochId {
    /// The identity of `epoch`.
    #[must_use]
    pub const fn of(epoch: &Epoch) -> Self {
        Self { number: epoch.number, id: epoch.id }
    }

    /// The newest epoch of `history`.
    #[must_use]
    pub fn newest(history: &History) -> Self {
        history.epochs.last().map(Self::of).unwrap_or_default()
    }
}

/// The part of `history` that `other` does not share, beginning with the epoch at which they diverge.
#[must_use]
pub fn beyond<'a>(history: &'a History, other: &History) -> &'a [Epoch] {
    let same = |(own, other): &(&Epoch, &Epoch)| EpochId::of(own) == EpochId::of(other);
    let common = history.epochs.iter().zip(&other.epochs).take_while(same).count();
    &history.epochs[common..]
}

/// The position of a copy of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Position {
    /// Newest epoch that had begun at this position.
    pub epoch: EpochId,
    /// Last sequence.
    pub sequence: u64,
}

/// Identifies a follower. A copied directory keeps its node id, so each directory also has a nonce.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FollowerId {
    /// Node id of the follower.
    pub node: [u8; 16],
    /// Nonce that distinguishes the follower's directory from copies of that directory.
    pub nonce: u64,
}

impl fmt::Display for FollowerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", StoreId(self.node), self.nonce)
    }
}

impl fmt::Debug for FollowerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FollowerId({self})")
    }
}

/// The secret that seeds the hashes of keys. It never appears in logs, because an attacker who knows it can choose
/// colliding keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HashSecret(pub [u8; 32]);

impl fmt::Debug for HashSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HashSecret(..)")
    }
}

/// The common properties of all copies of a store, and the node id of this copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreIdentity {
    /// Store id.
    pub store: StoreId,
    /// Node id of this copy.
    pub node: [u8; 16],
    /// The secret that seeds the hashes of keys.
    pub secret: HashSecret,
    /// Number of shards, at least 1.
    pub shard_count: u8,
    /// Number of leading key bits that choose the shard; 0 for the whole key.
    pub shard_prefix_bits: u32,
    /// Size of a log segment in bytes.
    pub segment_size: u64,
}
