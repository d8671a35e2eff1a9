//! Retains the log for followers that copy the store, until they have opened their copy and caught up.
//!
//! A copy that is being made acknowledges nothing as durable. Once it is opened, it has a new [`FollowerId`], and the
//! protocol does not name the former one. So a follower that is new to this leader takes over the hold of a finished
//! copy: the latest one that is not beyond its own position, and among those the one that is silent for the longest
//! time. If two copies swap their holds in this way, the earlier
//! hold remains, and retains the log for both.

use parking_lot::Mutex;
use slotcask_log::Keeping;
use slotcask_replication::position::FollowerId;
use slotcask_replication::wire::Ack;
use slotcask_shard::Shard;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the log is retained after the last message of a copy. In this time the follower can reconnect or restart,
/// or open the copy and catch up.
const GRACE: Duration = Duration::from_secs(300);

/// Holds on the log of one shard.
#[derive(Debug, Default)]
pub(super) struct CopyHolds(Mutex<Holds>);

#[derive(Debug, Default)]
struct Holds {
    by_follower: BTreeMap<FollowerId, Hold>,
    /// Followers that have acknowledged durable records.
    known: BTreeSet<FollowerId>,
    /// Number of messages of copies.
    messages: u64,
}

#[derive(Debug)]
struct Hold {
    keeping: Keeping,
    /// The position of a copy that has the whole image. `None` again once its follower is known.
    finished_at: Option<u64>,
    /// Number of the copy's last message.
    heard: u64,
}

impl CopyHolds {
    /// Retains the log of `shard` after `sequence`, for a copy that begins or continues.
    pub(super) fn begin(&self, follower: FollowerId, shard: &Shard, sequence: u64) {
        self.0.lock().keep(follower, shard, sequence, false);
    }

    /// Records that the whole image was sent, up to `sequence`. The follower may open its copy without another message.
    pub(super) fn finish(&self, follower: FollowerId, sequence: u64) {
        if let Some(hold) = self.0.lock().by_follower.get_mut(&follower) {
            hold.finished_at = Some(sequence);
        }
    }

    /// Advances the hold to the follower's position, and releases it once the opened copy has caught up.
    pub(super) fn note(&self, follower: FollowerId, shard: &Shard, ack: &Ack) {
        let mut holds = self.0.lock();
        if ack.durable > 0 {
            holds.follow(follower, shard, ack);
        } else if ack.applied > 0 {
            holds.keep(follower, shard, ack.applied, true);
        } else {
            holds.extend(follower);
        }
    }
}

impl Holds {
    fn keep(&mut self, follower: FollowerId, shard: &Shard, sequence: u64, is_finished: bool) {
        let keeping = shard.log.keep_from(sequence + 1);
        // Within the limits of the history, this outlasts the hold and a restart.
        shard.log.note_copy((follower.node, follower.nonce), sequence + 1);
        let finished_at = is_finished.then_some(sequence);
        self.by_follower.insert(follower, Hold { keeping, finished_at, heard: 0 });
        self.extend(follower);
    }

    fn extend(&mut self, follower: FollowerId) {
        if let Some(hold) = self.by_follower.get_mut(&follower) {
            self.messages += 1;
            hold.heard = self.messages;
            hold.keeping.end_in(GRACE);
        }
    }

    /// Handles an acknowledgement of an opened copy. It does not extend the hold, so that a follower that never catches
    /// up cannot fill the leader's disk.
    fn follow(&mut self, follower: FollowerId, shard: &Shard, ack: &Ack) {
        if self.known.insert(follower) {
            self.take_over(follower, ack.applied);
        }
        let Some(hold) = self.by_follower.get_mut(&follower) else { return };
        hold.finished_at = None;
        hold.keeping.move_to(ack.durable + 1);
        if ack.applied >= shard.log.durable() {
            self.by_follower.remove(&follower);
        }
    }

    fn take_over(&mut self, follower: FollowerId, applied: u64) {
        self.by_follower.retain(|_, hold| !hold.keeping.has_ended());
        let others = self.by_follower.iter().filter(|(id, _)| **id != follower);
        let finished =
            others.filter_map(|(id, hold)| Some((hold.finished_at?, Reverse(hold.heard), *id)));
        let latest = finished.filter(|(position, ..)| *position <= applied).max();
        if let Some(hold) = latest.and_then(|(.., id)| self.by_follower.remove(&id)) {
            self.by_follower.insert(follower, hold);
        }
    }
}
