//! Finds the problems of a follower's link to its leader.

use super::{Follower, FollowerShard, FollowerState, FollowerStatus};
use crate::health::Health;
use crate::health::Verdict::{Degraded, Failing};
use crate::store::judge_aside;
use std::{cmp::max_by_key, time::Duration};

/// A copy that has reported no newer state for this time has lost its own leader.
const SILENT_MAX: Duration = Duration::from_secs(10);

impl Follower {
    /// A longer lag is a problem.
    #[doc(hidden)]
    pub const LAG_MAX: Duration = Duration::from_secs(30);

    /// Returns the problems of the copy, as [`Store::health`](crate::Store::health) does, and those of its link to the
    /// leader.
    #[must_use]
    pub fn health(&self) -> Health {
        let (status, copy) = (self.status(), self.store());
        // The copy is closed while a new one replaces it.
        let mut health = copy.as_ref().and_then(|copy| copy.examine().ok()).unwrap_or_default();
        judge(&status, copy.is_some(), &mut health);
        if copy.is_none() {
            judge_aside(&self.shared.dir.env, &self.shared.dir.root, &mut health);
        }
        if status.state == FollowerState::Following
            && let Some((copy, (leader_ms, _))) = copy.zip(self.shared.meter.leader_time())
        {
            // A copy that is behind takes the leader's time, of which this estimate is never behind.
            let wall_ms = self.shared.dir.env.clock.wall_ms();
            let ahead_ms = copy.inner.now_ms().max(wall_ms).saturating_sub(leader_ms).cast_signed();
            // The leader's store may be ahead on purpose, so a clock counts as behind only if it was set back.
            let back_ms = leader_ms.min(self.shared.meter.unset_ms()).saturating_sub(wall_ms);
            let offset_ms = max_by_key(-back_ms.cast_signed(), ahead_ms, |it| it.unsigned_abs());
            let next = "synchronize the clocks of both machines, or expiry times are wrong here. If they are right, restart the leader, and then this follower";
            health.compare_clock(offset_ms, "the leader's time", next);
        }
        health
    }
}

fn judge(status: &FollowerStatus, has_copy: bool, health: &mut Health) {
    let FollowerStatus { leader, state, shards, .. } = status;
    let cause = status.last_error.as_ref().map_or(String::new(), |error| format!(": {error}"));
    let is_connected = shards.iter().any(|shard| shard.connected);
    let lag = shards.iter().map(|shard| shard.behind).max().unwrap_or_default();
    let has_all = |it: &FollowerShard| {
        it.connected && it.lag_records() == 0 && it.heard < Some(SILENT_MAX / 2)
    };
    let is_orphan = status.follows_copy
        && lag > SILENT_MAX
        && status.copy.is_none()
        && shards.iter().all(has_all);
    if status.is_full {
        health.problems.retain(|problem| problem.code != "disk_low");
        let what = "the disk has no room for the leader's records".to_owned();
        health.add(Failing, "disk_full", what, "enlarge the disk, or delete other files");
    } else if status.is_stuck || matches!(state, FollowerState::Failed | FollowerState::Stopped) {
        let what = format!("the copy no longer follows {leader}{cause}");
        health.add(
            Failing,
            "not_following",
            what,
            remedy(status.is_stuck || *state == FollowerState::Stopped),
        );
    } else if status.is_leaderless || is_orphan {
        let what = format!("{leader}, which this copy follows, has no leader itself");
        health.add(Failing, "no_leader", what, "check the health of that server");
    } else if *state == FollowerState::Connecting && status.is_starting {
        let what = format!("the follower has just started, and connects to {leader}");
        health.add(Degraded, "connecting", what, "wait for the connection");
    } else if *state == FollowerState::Connecting || !is_connected && status.last_error.is_some() {
        let what = format!("the follower has no connection to its leader{cause}");
        let next = "start the leader, or check the network. If it is lost, promote a follower (docs/operating/FAILOVER.md)";
        health.add(Failing, "no_leader", what, next);
    } else if let Some(copy) = status.copy {
        let mut errors = shards.iter().zip(&status.shard_errors).filter(|(it, _)| !it.connected);
        let cause = errors.find_map(|(_, error)| error.as_ref());
        let cause = cause.map_or(String::new(), |error| format!(". A shard waits: {error}"));
        let mib = copy.bytes >> 20;
        let what = format!("the follower copies the whole store, and has {mib} MiB so far{cause}");
        let next = "wait for the copy. If it stands still, check the leader's health: a copy needs free space there";
        health.add(if has_copy { Degraded } else { Failing }, "copying", what, next);
    } else if lag > Follower::LAG_MAX {
        let what = format!("the copy is {} s behind its leader", lag.as_secs());
        health.add(Degraded, "lag", what, "check the network, and the follower's disk and load");
    }
}

/// The next step for a follower that does not follow.
pub(super) const fn remedy(needs_restart: bool) -> &'static str {
    match needs_restart {
        true => "remove the cause, and restart the follower",
        false => "remove the cause; the follower keeps asking its leader",
    }
}
