//! The acknowledged progress of all followers, and the writes that wait for it.

use crate::position::FollowerId;
use crate::progress::waiters::{Need, Waiters};
use crate::wire::Ack;
use parking_lot::Mutex;
use slotcask_format::mutants;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Waker;
use std::time::Duration;

mod waiters;

pub use waiters::Replicated;

/// What a follower must have done with a write to confirm it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[non_exhaustive]
pub enum SyncLevel {
    /// The follower has applied the write, so its readers see it. The write is lost if the leader is lost, and the
    /// follower crashes before its sync.
    Received,
    /// The follower has also synced the write. The write is lost only with both disks.
    #[default]
    Durable,
}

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

impl FollowerProgress {
    /// The last sequence that the follower confirms at `level`; `None` without a session.
    fn confirms(&self, level: SyncLevel) -> Option<u64> {
        // A new copy reports applied records, but nothing durable: a promotion would not use it.
        let is_lasting = self.durable > 0 || mutants::active("new_copy_confirms_receipt");
        let has_received = level == SyncLevel::Received || mutants::active("receipt_is_durable");
        self.connected.then_some(if has_received && is_lasting {
            self.applied
        } else {
            self.durable
        })
    }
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
    level: SyncLevel,
    /// The last Ack that has woken waiters has woken several.
    has_crowd: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// Progress by shard and follower, with the number of the session that reported it.
    followers: BTreeMap<(u8, FollowerId), (u64, FollowerProgress)>,
    waiters: Waiters,
    /// Number of the newest session.
    sessions: u64,
}

impl State {
    fn of_shard(&self, shard: u8) -> impl Iterator<Item = &FollowerProgress> {
        let from = self.followers.range((shard, FollowerId { node: [0; 16], nonce: 0 })..);
        from.map(|(_, (_, one))| one).take_while(move |one| one.shard == shard)
    }

    /// Number of connected followers that each confirm all `sequences`. This rule decides every wait for followers.
    fn count(&self, sequences: &[(u8, u64)], level: SyncLevel) -> usize {
        let has_all = |first: &&FollowerProgress| {
            sequences.iter().all(|(shard, sequence)| {
                let one = self.followers.get(&(*shard, first.follower));
                one.and_then(|(_, one)| one.confirms(level)) >= Some(*sequence)
            })
        };
        self.of_shard(sequences.first().map_or(0, |(shard, _)| *shard)).filter(has_all).count()
    }

    /// Removes and returns the waiters of `shard` that now have enough followers.
    fn take_ready(&mut self, shard: u8) -> Vec<Waker> {
        let mut ready = Vec::new();
        for level in [SyncLevel::Received, SyncLevel::Durable] {
            if self.waiters.is_empty() {
                break;
            }
            let mut ends =
                Vec::from_iter(self.of_shard(shard).filter_map(|one| one.confirms(level)));
            ends.sort_unstable_by(|a, b| b.cmp(a));
            self.waiters.take_ready((shard, level), &ends, &mut ready);
        }
        ready
    }
}

impl Progress {
    /// Creates the progress of a store whose writes wait for `level`.
    #[must_use]
    pub fn new(level: SyncLevel) -> Self {
        Self { level, ..Self::default() }
    }

    /// The level that the store's writes wait for.
    #[must_use]
    pub const fn level(&self) -> SyncLevel {
        self.level
    }

    /// True if an Ack has just woken several writers, which are about to write again.
    #[must_use]
    pub fn has_crowd(&self) -> bool {
        self.has_crowd.load(Relaxed)
    }

    /// Progress of all known followers and shards.
    #[must_use]
    pub fn list(&self) -> Vec<FollowerProgress> {
        let mut all = Vec::from_iter(self.state.lock().followers.values().map(|(_, one)| *one));
        all.sort_unstable_by_key(|one| (one.follower, one.shard));
        all
    }

    /// Number of followers with a session for `shard`.
    #[must_use]
    pub fn connected(&self, shard: u8) -> usize {
        self.count(&[(shard, 0)])
    }

    /// Number of connected followers on which all these sequences are durable. Each sequence is given with its shard.
    #[must_use]
    pub fn count(&self, sequences: &[(u8, u64)]) -> usize {
        self.count_at(sequences, SyncLevel::Durable)
    }

    /// As [`Progress::count`], for any level.
    #[must_use]
    pub fn count_at(&self, sequences: &[(u8, u64)], level: SyncLevel) -> usize {
        self.state.lock().count(sequences, level)
    }

    /// A future that completes when `sequence` of `shard` is durable on `wanted` connected followers. It occupies no
    /// thread and has no timeout.
    pub fn replicated(self: &Arc<Self>, shard: u8, sequence: u64, wanted: usize) -> Replicated {
        self.confirmed(vec![(shard, sequence)], wanted, SyncLevel::Durable)
    }

    /// As [`Progress::replicated`], for followers that each confirm all `sequences` at `level`.
    pub fn confirmed(
        self: &Arc<Self>,
        sequences: Vec<(u8, u64)>,
        wanted: usize,
        level: SyncLevel,
    ) -> Replicated {
        Replicated::new(Arc::clone(self), sequences, Need::new(wanted, level))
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
        self.wait_all(&[(shard, sequence)], wanted, SyncLevel::Durable, timeout)
    }

    /// As [`Progress::wait`], for followers that each confirm all `sequences` at `level`.
    ///
    /// # Errors
    /// [`NotEnoughReplicas`], with the sequence that the fewest followers have.
    pub fn wait_all(
        &self,
        sequences: &[(u8, u64)],
        wanted: usize,
        level: SyncLevel,
        timeout: Duration,
    ) -> Result<(), NotEnoughReplicas> {
        if Need::new(wanted, level).wait(self, sequences, timeout) {
            return Ok(());
        }
        let state = self.state.lock();
        let have = state.count(sequences, level);
        let fewest = sequences.iter().min_by_key(|at| state.count(&[**at], level));
        let (shard, sequence) = fewest.copied().unwrap_or_default();
        if have >= wanted {
            Ok(())
        } else {
            Err(NotEnoughReplicas { shard, sequence, have, wanted })
        }
    }

    /// Returns the number of a new session, which is higher than all earlier ones.
    pub fn next_session(&self) -> u64 {
        let mut state = self.state.lock();
        state.sessions += 1;
        state.sessions
    }

    /// Forgets the followers that have no session.
    pub fn forget_absent(&self) {
        self.state.lock().followers.retain(|_, (_, one)| one.connected);
    }

    /// Records an acknowledgement of session `number`, and returns how many waiters it has woken. If a later session of
    /// the same follower exists, ignores the acknowledgement, which may be outdated, and returns `None`.
    pub(crate) fn note(
        &self,
        (follower, shard): (FollowerId, u8),
        number: u64,
        Ack { applied, durable, .. }: Ack,
        last_seen: Duration,
    ) -> Option<usize> {
        let one =
            FollowerProgress { follower, shard, applied, durable, last_seen, connected: true };
        let mut state = self.state.lock();
        if state.followers.get(&(shard, follower)).is_some_and(|(newer, _)| *newer > number) {
            return None;
        }
        state.followers.insert((shard, follower), (number, one));
        let ready = state.take_ready(shard);
        drop(state);
        let count = ready.len();
        if count > 0 {
            self.has_crowd.store(count > 1, Relaxed);
        }
        ready.into_iter().for_each(Waker::wake);
        Some(count)
    }

    /// Records the end of session `number`.
    pub(crate) fn leave(&self, (follower, shard): (FollowerId, u8), number: u64) {
        if let Some((newest, one)) = self.state.lock().followers.get_mut(&(shard, follower)) {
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
        assert!(progress.note(who, 1, ack(100), at).is_some());
        // The follower starts a new copy, in which nothing is durable.
        assert!(progress.note(who, 2, ack(0), at).is_some());
        assert!(progress.note(who, 1, ack(101), at).is_none());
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
        assert!(progress.note(who(1), 1, ack(5), at).is_some());
        assert!(progress.note(who(2), 2, ack(9), at).is_some());
        assert_eq!((progress.count(&[(0, 5)]), progress.count(&[(0, 6)])), (2, 1));
        assert_eq!(progress.count(&[(0, 5), (1, 1)]), 0);
        progress.leave(who(2), 2);
        assert_eq!((progress.count(&[(0, 5)]), progress.count(&[(0, 6)])), (1, 0));
        let few = progress.wait(0, 6, 1, Duration::ZERO).unwrap_err();
        assert_eq!((few.have, few.wanted), (0, 1));
    }
}
