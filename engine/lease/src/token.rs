//! Fencing tokens: the order of a lock's holders.

use std::fmt;

/// Orders the holders of a lock: each holder has a higher token than all earlier ones, even after restarts,
/// promotions and restores. In a store that was restored, both fields also contain a time, so only their order has a
/// meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FencingToken {
    /// Epoch of the store in which the lock was taken. It is compared first, because a promoted copy may reuse
    /// sequences of the former leader.
    pub epoch: u32,
    /// Sequence of the write that took the lock.
    pub sequence: u64,
}

impl fmt::Display for FencingToken {
    /// The text sorts in the order of the tokens.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:016x}", self.epoch, self.sequence)
    }
}
