//! Computes the status of a follower from its copy, its sessions and its meter.

use super::run::Shared;
use super::siblings::lacks;
use super::{CopyProgress, FollowerShard, FollowerState, FollowerStatus};
use crate::store::{Complete, Feed};
use slotcask_replication::client::ShardStatus;
use slotcask_replication::end::SessionEnd;
use slotcask_replication::store::{FollowerStore, StoreError};
use slotcask_replication::wire::{ErrorCode, Upstream};
use std::time::Duration;

/// How long the last sequence of a stopped leader counts as final. The leader may restart out of this follower's reach,
/// and failed connection attempts cannot rule that out.
const FINAL_FOR: Duration = Duration::from_secs(10);

impl Feed for Shared {
    fn upstream(&self, shard: usize) -> Option<(Upstream, Option<Complete>)> {
        let state = self.state.lock();
        // While a new copy is made, followers follow the older one.
        let store = self.dir.store()?;
        let at = store.inner.shards.get(shard)?;
        let held = at.lock().last_sequence();
        let shards = state.session.as_ref().map(|(_, client)| client.status()).unwrap_or_default();
        // Read the time before the lag, so that the copy never looks newer than it is.
        let (time_ms, ahead) =
            self.meter.leader_time().unwrap_or_else(|| (store.inner.now_ms(), Duration::ZERO));
        let status = self.shard_status(shard, shards.get(shard), Some(held));
        let upstream = Upstream {
            time_ms,
            end: status.leader_end,
            is_end_known: status.is_end_known,
            is_end_exact: status.is_confirmed || status.is_end_final,
            is_end_final: status.is_end_final,
        };
        // Add the error of the estimate: followers compare this time with later estimates, which may be more accurate.
        let lag = status.lag.map(|lag| if lag.is_zero() { lag } else { lag + ahead });
        let lag_ms = lag.and_then(|lag| u64::try_from(lag.as_micros().div_ceil(1000)).ok());
        // The sequence is read after the lag, so that it includes all records that the lag counts.
        let sequence = at.lock().last_sequence();
        let complete = |lag| Complete { sequence, time_ms: time_ms.saturating_sub(lag) };
        Some((upstream, lag_ms.map(complete)))
    }
}

impl Shared {
    pub(super) fn status(&self) -> FollowerStatus {
        let state = self.state.lock();
        let (store, copying, aside) = {
            let copies = self.dir.state.lock();
            let is_there = |path: &std::path::PathBuf| {
                self.dir.env.disk.stat(path).is_ok_and(|stat| stat.is_some())
            };
            (copies.store.clone(), copies.copying, copies.aside.clone().filter(is_there))
        };
        let shards = state.session.as_ref().map(|(_, client)| client.status()).unwrap_or_default();
        let has_stopped = shards.iter().any(|shard| shard.stopped);
        let (time, limits) = (self.dir.env.clock.monotonic(), &self.client.limits);
        let is_linked = |at: &ShardStatus| at.is_linked(time, limits) && !at.is_stuck;
        let connected = !shards.is_empty() && shards.iter().all(is_linked);
        let now = if state.stop {
            FollowerState::Stopped
        } else if has_stopped {
            FollowerState::Failed
        } else if copying || store.is_none() {
            FollowerState::Copying
        } else if connected {
            FollowerState::Following
        } else {
            FollowerState::Connecting
        };
        let ends = shards.iter().filter(|shard| !shard.following || shard.is_stuck);
        let ends: Vec<&SessionEnd> = ends.filter_map(|shard| shard.last_end.as_ref()).collect();
        let refusal = shards.iter().find(|shard| shard.stopped).and_then(|it| it.last_end.as_ref());
        let cause = refusal.or(ends.first().copied()).map(ToString::to_string);
        let is_circle = |end: &&SessionEnd| matches!(end, SessionEnd::Told(error) if error.code == ErrorCode::FollowEachOther);
        let is_circle = ends.iter().any(is_circle);
        let is_stuck = ends.iter().any(|end| matches!(end, SessionEnd::Store(_)));
        let is_full = |end: &&SessionEnd| matches!(end, SessionEnd::Store(StoreError::NoRoom(_)));
        let is_full = ends.iter().any(is_full);
        // Report the content of the copy even without a leader.
        let store = store.as_ref().filter(|_| !copying);
        let held = store.map(|store| store.inner.shards.iter().map(|at| at.lock().last_sequence()));
        let held: Vec<u64> = held.into_iter().flatten().collect();
        let shard = |at: usize| self.shard_status(at, shards.get(at), held.get(at).copied());
        let all: Vec<FollowerShard> = (0..shards.len().max(held.len())).map(shard).collect();
        let copy = (now == FollowerState::Copying).then(|| CopyProgress {
            bytes: self.meter.copied(),
            elapsed: self.meter.copying_for(),
        });
        let error = |shard: &ShardStatus| shard.last_end.as_ref().map(ToString::to_string);
        let ports = (0..all.len()).map(|at| self.meter.read(at, shards.get(at)).leader_client_port);
        FollowerStatus {
            id: state.session.as_ref().map(|(target, _)| target.follower()),
            leader_client_port: ports.flatten().next(),
            leader: self.client.leader.clone(),
            state: now,
            epoch: store.map_or(0, |store| store.inner.epoch.lock().history.last()),
            copy,
            last_error: state.trouble.clone().or(cause),
            is_starting: shards.iter().all(|at| is_linked(at) || !at.following && at.ended == 0),
            is_stuck: is_stuck || state.trouble.is_some(),
            is_full,
            follows_copy: self.meter.read(0, shards.first()).upstream.is_some(),
            shard_errors: shards.iter().map(error).collect(),
            is_leaderless: is_circle || all.iter().any(|at| at.connected && !at.is_end_known),
            aside,
            shards: all,
        }
    }

    /// Status of a shard. `held` is the last sequence of its copy.
    fn shard_status(
        &self,
        shard: usize,
        client: Option<&ShardStatus>,
        held: Option<u64>,
    ) -> FollowerShard {
        let gauge = self.meter.read(shard, client);
        let applied = held.or(client.map(|client| client.applied)).unwrap_or(0);
        let (heard, age) = self.meter.ages(&gauge);
        let (now, limits) = (self.dir.env.clock.monotonic(), &self.client.limits);
        let connected = client.is_some_and(|client| client.is_linked(now, limits));
        // The leader refuses a copy that has records that the leader lacks.
        let lacks = client.and_then(lacks);
        let end = gauge.leader_end.max(lacks.map(|lacks| applied.saturating_add(lacks)));
        let is_receiving = client.is_some_and(|client| client.is_receiving);
        let coming =
            client.filter(|_| is_receiving).map(|client| client.coming_end.max(applied + 1));
        let end = end.map(|end| end.max(coming.unwrap_or(applied)));
        // A leader that is a copy may lack records itself.
        let upstream = gauge.upstream;
        let end = end.map(|end| end.max(upstream.map_or(0, |upstream| upstream.end)));
        let missing = end.unwrap_or_default().saturating_sub(applied);
        // Maximum interval between two answers of the leader.
        let due = limits.heartbeat + limits.heartbeat / 4 + gauge.delay;
        let is_heard = connected && missing == 0 && heard.is_some_and(|heard| heard <= due);
        // If the leader had more records and was not slow, they would have arrived by now.
        let is_current =
            is_heard && !self.meter.is_slow(&gauge) && age.is_some_and(|age| age <= due);
        let is_confirmed =
            is_heard && gauge.is_confirmed && upstream.is_none_or(|upstream| upstream.is_end_exact);
        // A leader that has handed over takes no writes after a restart.
        let is_final = gauge.is_end_final
            && (heard.is_some_and(|heard| heard <= FINAL_FOR)
                || client.is_some_and(ShardStatus::is_to_lead));
        let is_end_final = match upstream {
            // In a chain, the intermediate follower must still be connected to confirm that the end is final, or must
            // have shut down cleanly itself.
            Some(upstream) => upstream.is_end_final && (connected || is_final),
            None => is_final,
        };
        let is_end_known = end.is_some() && upstream.is_none_or(|upstream| upstream.is_end_known);
        let lag = if is_current { Some(Duration::ZERO) } else { age };
        let lag = lag.filter(|_| is_end_known || upstream.is_none());
        FollowerShard {
            applied,
            leader_end: end.unwrap_or_default(),
            is_end_known,
            is_end_exact: is_end_final || is_confirmed && is_current,
            is_confirmed,
            connected,
            is_closed_by_leader: gauge.is_closed_by_leader || lacks.is_some(),
            is_end_final,
            has_stopped: gauge.is_end_final && upstream.is_none(),
            lag_bytes: gauge.size_of(missing),
            lag,
            age,
            behind: lag.unwrap_or_else(|| self.meter.running_for()),
            heard,
            reconnects: gauge.ended + client.map_or(0, |client| client.ended),
            copied_bytes: gauge.copied,
        }
    }
}
