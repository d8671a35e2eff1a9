//! Background work: ticks and automatic compaction. In a cluster, it also tracks applied entries and the current
//! leader.

use crate::hub::Published;
use crate::retention::Retention;
use crate::service::{Identity, Service};
use crate::stored::Stored;
use slotcask_mvcc::wire::{Command, CompactionRequest, Empty};
use slotcask_mvcc::{Error, Result, State};
use slotcask_raft::cluster::{Cluster, ClusterStatus};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Interval of the leader's ticks while there are leases.
const TICK_EVERY: Duration = Duration::from_millis(200);
/// Tick interval of followers. They tick too, because the leader may have no port for etcd's API.
const FOLLOWER_TICK_EVERY: Duration = Duration::from_millis(800);
/// Interval at which the cluster's status and store are polled.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Once the member has had no leader for this long, requests that require a leader fail.
const LEADERLESS_AFTER: Duration = Duration::from_secs(2);

impl Identity {
    pub fn of(status: &ClusterStatus) -> Self {
        let cluster = status.cluster.as_deref().and_then(|id| u128::from_str_radix(id, 16).ok());
        let cluster = cluster.unwrap_or_default() as u64;
        Self { cluster, member: status.id, term: status.term, leader: status.leader }
    }
}

impl Service {
    /// Expires leases, compacts, and continues compactions and large deletes.
    pub async fn keep_ticking(&self) {
        let mut retention = Retention::new(self.options.keep_revisions, self.options.keep_time);
        let mut has_failed = false;
        loop {
            let Identity { member, leader, .. } = *self.identity.read();
            if leader != Some(member) || has_failed {
                sleep(FOLLOWER_TICK_EVERY).await;
            } else {
                drop(timeout(TICK_EVERY, self.hub.wait_for(State::has_work)).await);
            }
            let state = self.hub.current().state.clone();
            if let Some(revision) = retention.due(Instant::now(), state.revision, state.compacted) {
                // Another member may have compacted already.
                let compact = CompactionRequest { revision, physical: false };
                drop(self.run(Command::Compact(compact)).await);
            }
            has_failed = (state.leases > 0 || state.has_work())
                && (self.run(Command::Tick(Empty {})).await.is_err()
                    || self.state(false).await.is_err());
        }
    }

    /// Keeps the identity, the health and the metrics of the cluster up to date.
    pub async fn follow_leader(&self, cluster: &Cluster) {
        let (mut led_at, mut counted_at) = (Instant::now(), Instant::now());
        let (mut last_leader, mut syncs) = (None, (0, Duration::ZERO));
        loop {
            let status = cluster.status();
            let identity = Identity::of(&status);
            *self.identity.write() = identity;
            if let Some(leader) = identity.leader.map(|id| (id, identity.term))
                && last_leader.replace(leader) != Some(leader)
            {
                self.metrics.leader_changes.fetch_add(1, Ordering::Relaxed);
            }
            let (count, time) = std::mem::replace(&mut syncs, (status.syncs, status.sync_time));
            self.metrics.syncs.add(syncs.1.saturating_sub(time), syncs.0.saturating_sub(count));
            if counted_at.elapsed() >= Duration::from_secs(1) {
                counted_at = Instant::now();
                self.count_silences(&status);
            }
            if identity.leader.is_some() {
                led_at = Instant::now();
            }
            let is_leaderless = led_at.elapsed() >= LEADERLESS_AFTER;
            self.health.send_if_modified(|health| {
                std::mem::replace(&mut health.is_leaderless, is_leaderless) != is_leaderless
            });
            sleep(LOOK_EVERY).await;
        }
    }

    /// Counts a second for each member that does not answer.
    fn count_silences(&self, status: &ClusterStatus) {
        let mut silences = self.metrics.silences.lock();
        silences.retain(|id, _| status.members.iter().any(|member| member.id == *id));
        for member in status.members.iter().filter(|member| member.id != status.id) {
            *silences.entry(member.id).or_default() += u64::from(!member.is_reachable);
        }
    }

    /// Announces this member's client address to the other members.
    pub async fn announce(&self) {
        while self.run(Command::Announce(self.own_member())).await.is_err() {
            sleep(FOLLOWER_TICK_EVERY).await;
        }
    }

    /// Publishes the state whenever the member has applied entries. Blocks until the server has stopped.
    pub fn follow_entries(&self, cluster: &Cluster) {
        let (mut next, mut last_error) = (0, None);
        while !self.health.borrow().has_stopped {
            if let Some(applied) = cluster.wait_for_entry(next, LOOK_EVERY) {
                next = applied + 1;
            }
            // `Changed`: the member is switching to a copy of the leader's store.
            let error = self.publish(cluster).err().filter(|error| *error != Error::Changed);
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::error!(%error, "etcd's clients see no new revisions on this member");
            }
            last_error = error;
        }
    }

    fn publish(&self, cluster: &Cluster) -> Result<()> {
        let (current, store) = (self.hub.current(), cluster.store());
        let is_same_store = store.path() == current.tables.store.path();
        let mut tables = if is_same_store { current.tables.clone() } else { Stored::open(&store)? };
        // Skip entries of the other application: taking a snapshot for each would slow its writes.
        if is_same_store
            && current.state.sequence > 0
            && State::read(&tables)?.sequence == current.state.sequence
        {
            return Ok(());
        }
        let state = tables.applied_state()?;
        if state.sequence > current.state.sequence
            || !is_same_store && state.sequence == current.state.sequence
        {
            self.hub.publish(Published { state, tables });
        }
        Ok(())
    }
}
