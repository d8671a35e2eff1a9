//! The acknowledged progress of all followers, and the writes that wait for it.

use crate::position::FollowerId;
use crate::progress::waiters::Waiters;
use crate::wire::Ack;
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

mod waiters;

pub use waiters::Replicated;

/// Progress of a follower in one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The follower.
    pub follower: FollowerId,
    /// The shard.
    pub shard: u8,
    /// Last applied sequence.
    pub applied: u64,
    /// Last durable sequence.
    pub durable: u64,
    /// Time of the last acknowledgement, on the leader's monotonic clock.
    pub last_seen: Duration,
    /// Whether the follower has a session for the shard.
    pub connected: bool,
}

/// A write is durable on too few followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{have} followers have sequence {sequence} of shard {shard} durable, {wanted} were asked for"
)]
pub struct NotEnoughReplicas {
    /// The shard.
    pub shard: u8,
    /// The sequence.
    pub sequence: u64,
    /// Number of followers on which the sequence is durable.
    pub have: usize,
    /// Number of required followers.
    pub wanted: usize,
}

/// Progress of all followers. Not persistent: followers report their position when they connect.
#[derive(Debug, Default)]
pub struct Progress {
    state: Mutex<State>,
    moved: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Progress by follower and shard, with the number of the session that reported it.
    followers: BTreeMap<(FollowerId, u8), (u64, FollowerProgress)>,
    waiters: Waiters,
}

impl State {
    /// Number of connected followers on which `sequence` of `shard` is durable.
    fn count(&self, shard: u8, sequence: u64) -> usize {
        let has =
            |one: &FollowerProgress| one.shard == shard && one.connected && one.durable >= sequence;
        self.followers.values().filter(|(_, one)| has(one)).count()
    }

    /// Removes and returns the waiters of `shard` that now have enough followers.
    fn take_ready(&mut self, shard: u8) -> Vec<Waker> {
        if self.waiters.is_empty() {
            return Vec::new();
        }
        let connected =
            self.followers.values().filter(|(_, one)| one.shard == shard && one.connected);
        let mut durable: Vec<u64> = connected.map(|(_, one)| one.durable).collect();
        durable.sort_unstable_by(|a, b| b.cmp(a));
        self.waiters.take_ready(shard, &durable)
    }
}

impl Progress {
    /// Progress of all known followers and shards.
    #[must_use]
    pub fn list(&self) -> Vec<FollowerProgress> {
        self.state.lock().followers.values().map(|(_, one)| *one).collect()
    }

    /// Number of followers with a session for `shard`.
    #[must_use]
    pub fn connected(&self, shard: u8) -> usize {
        self.state.lock().count(shard, 0)
    }

    /// Number of connected followers on which all these sequences are durable. Each sequence is given with its shard.
    #[must_use]
    pub fn count(&self, sequences: &[(u8, u64)]) -> usize {
        let state = self.state.lock();
        let followers: std::collections::BTreeSet<FollowerId> =
            state.followers.keys().map(|(follower, _)| *follower).collect();
        let has = |follower: &&FollowerId, (shard, sequence): &(u8, u64)| {
            let one = state.followers.get(&(**follower, *shard));
            one.is_some_and(|(_, one)| one.connected && one.durable >= *sequence)
        };
        followers.iter().filter(|follower| sequences.iter().all(|at| has(follower, at))).count()
    }

    /// A future that completes when `sequence` of `shard` is durable on `wanted` connected followers. It occupies no
    /// thread and has no timeout.
    pub fn replicated(self: &Arc<Self>, shard: u8, sequence: u64, wanted: usize) -> Replicated {
        Replicated::new(Arc::clone(self), shard, sequence, wanted)
    }

    /// Waits until `sequence` of `shard` is durable on `wanted` connected followers, or until the timeout.
    ///
    /// # Errors
    /// [`NotEnoughReplicas`]. The write remains on the leader, and followers may still receive it.
    pub fn wait(
        &self,
        shard: u8,
        sequence: u64,
        wanted: usize,
        timeout: Duration,
    ) -> Result<(), NotEnoughReplicas> {
        let mut state = self.state.lock();
        let is_short = |state: &mut State| state.count(shard, sequence) < wanted;
        self.moved.wait_while_for(&mut state, is_short, timeout);
        let have = state.count(shard, sequence);
        if have >= wanted {
            return Ok(());
        }
        Err(NotEnoughReplicas { shard, sequence, have, wanted })
    }

    /// Records an acknowledgement of session `number`. If a later session of the same follower exists, ignores the
    /// acknowledgement, which may be outdated, and returns false.
    pub(crate) fn note(
        &self,
        who: (FollowerId, u8),
        number: u64,
        ack: Ack,
        last_seen: Duration,
    ) -> bool {
        let ((follower, shard), Ack { applied, durable, .. }) = (who, ack);
        let one =
            FollowerProgress { follower, shard, applied, durable, last_seen, connected: true };
        let mut state = self.state.lock();
        if state.followers.get(&who).is_some_and(|(newer, _)| *newer > number) {
            return false;
        }
        state.followers.insert(who, (number, one));
        let ready = state.take_ready(shard);
        drop(state);
        self.moved.notify_all();
        ready.into_iter().for_each(Waker::wake);
        true
    }

    /// Records the end of session `number`.
    pub(crate) fn leave(&self, who: (FollowerId, u8), number: u64) {
        if let Some((newest, one)) = self.state.lock().followers.get_mut(&who) {
            one.connected &= *newest != number;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_session_says_nothing_any_more() {
        let (progress, at) = (Progress::default(), Duration::ZERO);
        let who = (FollowerId { node: [1; 16], nonce: 1 }, 0);
        let ack = |durable| Ack { applied: durable, durable, room: 0, wait_ms: 0 };
        assert!(progress.note(who, 1, ack(100), at));
        // The follower starts a new copy, in which nothing is durable.
        assert!(progress.note(who, 2, ack(0), at));
        assert!(!progress.note(who, 1, ack(101), at));
        progress.leave(who, 1);
        assert_eq!((progress.list()[0].durable, progress.connected(0)), (0, 1));
        progress.leave(who, 2);
        assert_eq!(progress.connected(0), 0);
    }
    #[test]
    fn only_connected_followers_count() {
        let (progress, at) = (Progress::default(), Duration::ZERO);
        let who = |node| (FollowerId { node: [node; 16], nonce: 1 }, 0);
        let ack = |durable| Ack { applied: durable, durable, room: 0, wait_ms: 0 };
        assert!(progress.note(who(1), 1, ack(5), at));
        assert!(progress.note(who(2), 2, ack(9), at));
        assert_eq!((progress.count(&[(0, 5)]), progress.count(&[(0, 6)])), (2, 1));
        assert_eq!(progress.count(&[(0, 5), (1, 1)]), 0);
        progress.leave(who(2), 2);
        assert_eq!((progress.count(&[(0, 5)]), progress.count(&[(0, 6)])), (1, 0));
        let few = progress.wait(0, 6, 1, Duration::ZERO).unwrap_err();
        assert_eq!((few.have, few.wanted), (0, 1));
    }
}
