//! Status of the served store, for `slotcask status`, `INFO`, `ROLE` and metrics.

use crate::serve::{foreign_server, role};
use crate::status::{
    Epoch, Link, Progress, Replica, Role, Shard, State, Status, of_store, progress,
};
use slotcask::{
    Error, Follower, FollowerId, FollowerShard, FollowerState, FollowerStatus, ImageProgress,
    Leader, PromotionLoss, Store,
};
use std::collections::BTreeMap;
use std::time::Duration;

impl role::Role {
    /// Returns the complete status.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn status(&self) -> Result<Status, Error> {
        let mut status = match self {
            Self::Leads { store, leader, former, trouble } => {
                let mut status = of_store(store, State::Leading)?;
                status.copy = leader.as_ref().and_then(|leader| sent(leader));
                status.former_leader.clone_from(former);
                status.last_error.clone_from(&trouble.lock());
                status
            }
            Self::Rests { store, trouble, .. } => {
                let mut status = of_store(store, State::Stopped)?;
                status.last_error.clone_from(trouble);
                status.loss = Some(PromotionLoss::NoLeader.to_string());
                status
            }
            Self::Follows { follower, left, trouble, .. } => {
                let mut status = of_follower(follower)?;
                status.last_error = trouble.clone().or(status.last_error);
                status.has_led = left.is_some();
                status.former_followers.clone_from(left);
                status
            }
        };
        status.replicate = self.leader().map(|leader| leader.address().to_string());
        status.followers = self.replicas();
        Ok(status)
    }

    /// Returns the reason why the server can neither lead nor keep up with its leader, if there is one.
    pub fn failure(&self) -> Option<String> {
        let status = match self {
            Self::Leads { .. } => return None,
            Self::Rests { .. } => return Some(RESTS.to_owned()),
            Self::Follows { follower, .. } => follower.status(),
        };
        if status.state == FollowerState::Failed || status.is_stuck {
            return Some(status.last_error.unwrap_or_else(|| "the follower failed".to_owned()));
        }
        let lag = status.shards.iter().map(|shard| shard.behind).max();
        let lag = lag.filter(|lag| *lag > Follower::LAG_MAX).map(|lag| lag.as_secs());
        leaderless(&status).or(lag.map(|lag| format!("the copy is {lag} s behind its leader")))
    }

    /// Describes the progress of a follower's first copy; `None` once it is complete.
    pub fn first_copy(&self) -> Option<String> {
        let Self::Follows { follower, .. } = self else { return None };
        let status = of_follower(follower).ok().filter(|status| status.store.is_none())?;
        let copied =
            status.copy.as_ref().map_or_else(String::new, |copy| format!(": {}", progress(copy)));
        let error =
            status.last_error.map_or_else(String::new, |error| format!("; last error: {error}"));
        Some(format!("the follower has no copy yet, and makes one{copied}{error}"))
    }

    /// Returns the connected followers. A lost connection is noticed after some seconds.
    pub fn replicas(&self) -> Vec<Replica> {
        match self {
            Self::Leads { store, leader: Some(leader), .. }
            | Self::Rests { store, leader: Some(leader), .. } => replicas(store, leader),
            Self::Follows { follower, leader: Some(leader), .. } => {
                follower.store().map_or_else(Vec::new, |store| replicas(&store, leader))
            }
            _ => Vec::new(),
        }
    }
}

const RESTS: &str = "the store is a copy without a leader: start it with --leader-addr, or promote it with --accept-loss";

fn leaderless(status: &FollowerStatus) -> Option<String> {
    status.is_leaderless.then(|| {
        format!(
            "{}, which this server follows, has no leader, or has not reached it since its start: `slotcask status` of that server says which. Only if no server leads, promote the copy that lacks no records (`slotcask promote ADDR --dry-run --compare ADDR`), with --accept-loss",
            status.leader
        )
    })
}

/// Progress of the full copies that are being sent to followers.
fn sent(leader: &Leader) -> Option<Progress> {
    let images = leader.images();
    let elapsed = images.iter().map(|image| image.elapsed).max()?;
    let sum = |of: fn(&ImageProgress) -> u64| images.iter().map(of).sum();
    let total = sum(|image| image.total_bytes);
    Some(Progress::new(sum(|image| image.bytes), Some(total), elapsed.as_secs_f64()))
}

fn replicas(store: &Store, leader: &Leader) -> Vec<Replica> {
    let ends = store.stats_in_memory().unwrap_or_default();
    let ends: Vec<u64> = ends.iter().map(|shard| shard.durable_sequence).collect();
    let mut replicas: BTreeMap<FollowerId, Replica> = BTreeMap::new();
    for progress in leader.followers().into_iter().filter(|progress| progress.connected) {
        let replica = replicas.entry(progress.follower).or_insert_with(|| Replica {
            id: progress.follower.to_string(),
            address: leader.address_of(progress.follower),
            clients: leader.clients_of(progress.follower),
            copying: false,
            lag_records: 0,
            heard_seconds: 0.0,
            durable: vec![0; ends.len()],
        });
        let heard = leader.silence(&progress).as_secs_f64();
        replica.heard_seconds = replica.heard_seconds.max(heard);
        if let Some(durable) = replica.durable.get_mut(usize::from(progress.shard)) {
            *durable = progress.durable;
        }
    }
    for replica in replicas.values_mut() {
        let shards = || ends.iter().zip(&replica.durable);
        let lag = shards().map(|(end, has)| end.saturating_sub(*has)).sum();
        let copying = shards().any(|(end, has)| *end > 0 && *has == 0);
        (replica.lag_records, replica.copying) = (lag, copying);
    }
    replicas.into_values().collect()
}

fn of_follower(follower: &Follower) -> Result<Status, Error> {
    let now = follower.status();
    let store = follower.store();
    let stats = match store.as_ref().map(Store::stats_in_memory) {
        // The copy is being replaced.
        None | Some(Err(Error::Closed)) => Vec::new(),
        Some(stats) => stats?,
    };
    let durable = |at: usize| stats.get(at).map_or(0, |shard| shard.durable_sequence);
    let poisoned = |at: usize| stats.get(at).and_then(|shard| shard.poisoned.clone());
    let shards = now.shards.iter().enumerate().map(|(at, shard)| Shard {
        shard: at as u32,
        sequence: shard.applied,
        durable: durable(at),
        poisoned: poisoned(at),
        damaged_records: stats.get(at).map_or(0, |shard| shard.damaged_records),
        link: Some(link(shard, now.shard_errors.get(at).cloned().flatten())),
    });
    let shards: Vec<Shard> = shards.collect();
    // If a shard is unknown, the total is unknown.
    let known = Some(&now.shards).filter(|shards| !shards.is_empty());
    let lags: Option<Vec<Duration>> =
        known.and_then(|shards| shards.iter().map(|shard| shard.lag).collect());
    let lag = lags.and_then(|lags| lags.into_iter().max());
    let (records, is_least) = known.map_or((None, false), |shards| missing(shards));
    let bytes = records
        .and_then(|records| size(records, now.shards.iter().map(|shard| shard.lag_bytes).sum()));
    Ok(Status {
        encrypted: crate::keys::given().is_some(),
        role: Role::Follower,
        state: state(now.state),
        store: store.as_ref().map(|store| store.id().to_string()),
        epoch: now.epoch,
        id: now.id.map(|id| id.to_string()),
        leader: Some(now.leader.clone()),
        leader_clients: clients_of_leader(&now),
        lag_records: records,
        lag_at_least: is_least,
        lag_bytes: bytes,
        lag_seconds: lag.map(|lag| lag.as_secs_f64()),
        copy: now.copy.map(|copy| Progress::new(copy.bytes, None, copy.elapsed.as_secs_f64())),
        last_error: foreign_server::found(follower)
            .or(now.last_error.clone())
            .or_else(|| leaderless(&now)),
        disk_full: now.is_full,
        loss: now.promotion_loss().map(|loss| loss.to_string()),
        aside: now.aside.as_ref().map(|dir| dir.display().to_string()),
        shards,
        epochs: store.as_ref().map(|store| Epoch::of(&store.history())).unwrap_or_default(),
        ..Status::default()
    })
}

/// Address on which the leader serves clients, if it reports one.
pub fn clients_of_leader(status: &FollowerStatus) -> Option<String> {
    let leader = status.leader_client_port.zip(status.leader.rsplit_once(':'));
    leader.map(|(port, (host, _))| format!("{host}:{port}"))
}

const fn state(state: FollowerState) -> State {
    match state {
        FollowerState::Copying => State::Copying,
        FollowerState::Following => State::Following,
        FollowerState::Connecting => State::Connecting,
        FollowerState::Stopped => State::Stopped,
        // States that this version does not know need an operator.
        _ => State::Failed,
    }
}

/// Returns the number of missing records, and whether it is only a lower bound. The number is `None` if it would be
/// zero but the leader's last report is stale.
fn missing(shards: &[FollowerShard]) -> (Option<u64>, bool) {
    let is_exact = |shard: &FollowerShard| shard.is_end_known && shard.is_end_exact;
    let is_new = |shard: &FollowerShard| {
        is_exact(shard) || shard.is_confirmed || shard.lag == Some(Duration::ZERO)
    };
    let records = shards.iter().map(FollowerShard::lag_records).sum();
    let records = Some(records).filter(|records| *records > 0 || shards.iter().all(is_new));
    (records, records.is_some() && !shards.iter().all(is_exact))
}

/// Estimated bytes of missing records; `None` before the first record has shown their size.
fn size(records: u64, bytes: u64) -> Option<u64> {
    (records == 0 || bytes > 0).then_some(bytes)
}

fn link(shard: &FollowerShard, last_error: Option<String>) -> Link {
    let (missing, is_least) = missing(std::slice::from_ref(shard));
    Link {
        connected: shard.connected,
        leader_ended: shard.is_end_final,
        leader_sequence: shard.is_end_known.then_some(shard.leader_end),
        lag_records: missing,
        lag_at_least: is_least,
        lag_bytes: missing.and_then(|records| size(records, shard.lag_bytes)),
        lag_seconds: shard.lag.map(|lag| lag.as_secs_f64()),
        heard_seconds: shard.heard.as_ref().map(Duration::as_secs_f64),
        reconnects: shard.reconnects,
        copied_bytes: shard.copied_bytes,
        last_error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_that_was_never_seen_is_not_zero() {
        assert_eq!((size(87, 0), size(87, 900), size(0, 0)), (None, Some(900), Some(0)));
    }
}
