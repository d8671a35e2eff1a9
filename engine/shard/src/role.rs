//! A shard's role in replication, and the transitions between roles.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

/// A shard's role in replication. A shard begins as a leader without followers. It never stops following or being
/// followed, because a promotion opens the store again.
#[derive(Debug, Default)]
pub struct ShardRole {
    follows: AtomicBool,
    awaits_leader: AtomicBool,
    has_heard: AtomicBool,
    is_followed: AtomicBool,
    was_read: AtomicBool,
}

impl ShardRole {
    /// Makes the shard part of a follower. From now on, the leader decides which values expire.
    pub fn follow(&self) {
        self.follows.store(true, Relaxed);
    }

    /// Keeps all segments in the log until [`ShardRole::join_leader`], because the follower may have to roll back the
    /// end of its log.
    pub fn await_leader(&self) {
        self.awaits_leader.store(true, Release);
    }

    /// Records that the leader has accepted the shard's position, or sends a new copy. Segments may leave the log again.
    pub fn join_leader(&self) {
        self.awaits_leader.store(false, Release);
        self.has_heard.store(true, Relaxed);
    }

    /// Returns whether [`ShardRole::join_leader`], which each heartbeat repeats, was called since the last call.
    pub(crate) fn take_heard(&self) -> bool {
        self.has_heard.swap(false, Relaxed)
    }

    /// Records that the store accepts followers. Their watchers need the keys of expired values.
    pub fn accept_followers(&self) {
        self.is_followed.store(true, Relaxed);
    }

    /// Records that a watcher or an archiver reads the log, and may resume after the next opening.
    pub fn note_reader(&self) {
        self.was_read.store(true, Relaxed);
    }

    /// True if the shard has had such a reader since the opening.
    pub(crate) fn was_read(&self) -> bool {
        self.was_read.load(Relaxed)
    }

    #[inline]
    pub(crate) fn follows(&self) -> bool {
        self.follows.load(Relaxed)
    }

    /// Returns whether the leader has yet to accept the shard.
    #[inline]
    pub fn awaits_leader(&self) -> bool {
        self.awaits_leader.load(Acquire)
    }

    #[inline]
    pub(crate) fn is_followed(&self) -> bool {
        self.is_followed.load(Relaxed)
    }
}
