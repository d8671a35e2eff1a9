//! Retains the log while followers copy the store, so that they can follow the log once the copy is complete.

use parking_lot::Mutex;
use slotcask_log::Keeping;
use slotcask_replication::position::FollowerId;
use slotcask_replication::wire::Ack;
use slotcask_shard::Shard;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the log is retained after a follower's last message, so that the follower can reconnect or restart.
const GRACE: Duration = Duration::from_secs(300);

/// Holds on the log, by follower and shard.
#[derive(Debug, Default)]
pub(super) struct CopyHolds(Mutex<BTreeMap<(FollowerId, u8), Keeping>>);

impl CopyHolds {
    /// Retains the log of `shard` after `sequence`, for a copy that begins or continues.
    pub(super) fn begin(&self, follower: FollowerId, shard: &Shard, sequence: u64) {
        let keeping = shard.log.keep_from(sequence + 1);
        keeping.end_in(GRACE);
        self.0.lock().insert((follower, shard.id() as u8), keeping);
    }

    /// Advances the hold to the follower's position. Releases the hold once the follower reports durable records,
    /// because its copy is then complete.
    pub(super) fn note(&self, follower: FollowerId, shard: &Shard, ack: &Ack) {
        let key = (follower, shard.id() as u8);
        let mut holds = self.0.lock();
        if ack.durable > 0 {
            holds.remove(&key);
            return;
        }
        let is_kept = holds.get(&key).is_some_and(|kept| {
            if ack.applied > 0 {
                kept.move_to(ack.applied + 1);
            }
            kept.end_in(GRACE)
        });
        drop(holds);
        if !is_kept && ack.applied > 0 {
            self.begin(follower, shard, ack.applied);
        }
    }
}
