//! The state that all connections share, and the thread for its upkeep.

use crate::redis::backend::replicas::Replicas;
use crate::redis::backend::sync_queue::SyncQueue;
use crate::redis::commands;
use crate::redis::connection::client::Ended;
use crate::redis::connection::clients::{self, Clients};
use crate::redis::connection::stage::{Connections, Ending};
use crate::redis::drain::Drain;
use crate::redis::keyspace::Keyspace;
use crate::redis::lanes::{Lane, Lanes};
use crate::redis::settings::Settings;
use crate::redis::stats::counters::Counters;
use crate::serve::backups::Backups;
use crate::serve::member::Member;
use crate::serve::role::{NextRole, Role};
use parking_lot::{Condvar, Mutex};
use slotcask::{Error, ShardStats};
use slotcask_net::Secret;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Log usage in percent above which writes may have to wait for room.
const BACKPRESSURE_FROM: u64 = 75;

/// A full disk is logged as recovered only after it has had room for this time.
const ROOM_FOR: Duration = Duration::from_secs(10);

/// A running server.
#[derive(Debug)]
pub struct Server {
    /// Limits and timeouts.
    pub settings: Settings,
    /// Address for clients.
    pub address: SocketAddr,
    /// Secret for authentication.
    pub secret: Option<Arc<Secret>>,
    /// The served keys.
    pub keyspace: Keyspace,
    /// Role of the server. A cluster member always has the leader role, without followers.
    pub role: Role,
    /// Set if the server is a member of a cluster.
    pub cluster: Option<Arc<Member>>,
    /// Backups requested by clients.
    pub backups: Backups,
    /// Syncs accepted writes.
    pub commit: SyncQueue,
    /// Followers that must have a write before it is answered.
    pub replicas: Option<Replicas>,
    /// Threads for commands that may block.
    pub lanes: Lanes,
    /// Tells connections that the server stops.
    pub drain: Drain,
    /// All connections, including those that have not reached this role yet or have left it.
    pub clients: Arc<Clients>,
    /// Connections in this role.
    pub connections: Connections,
    /// Counters for `INFO` and metrics.
    pub counters: Arc<Counters>,
    /// Random id of this run.
    pub run_id: String,
    /// Writes may have to wait for room in the log once the count of received bytes reaches this value.
    pub backpressure_from: AtomicU64,
    /// The next role.
    pub next_role: Mutex<NextRole>,
    /// Wakes the server when it should stop or change its role.
    pub ending: Notify,
    /// Stops the thread for upkeep.
    pub ended: (Mutex<bool>, Condvar),
}

impl Server {
    /// Returns whether a write may have to wait for room in the log, or for merges.
    pub fn has_backpressure(&self) -> bool {
        let received = self.counters.received_bytes.load(Ordering::Relaxed);
        received >= self.backpressure_from.load(Ordering::Relaxed)
            || self.lanes.is_busy(Lane::Writes)
    }

    /// Returns the shard with its last accepted sequence; `None` for a copy, which accepts no writes.
    pub fn last_sequence(&self, shard: u32) -> Option<(u32, u64)> {
        self.keyspace.store().accepted(shard).ok().map(|ticket| (shard, ticket.sequence()))
    }

    /// Returns whether the keys exceed `maxmemory` and none may be evicted. Always false on followers, which apply
    /// their leader's writes.
    pub fn is_out_of_memory(&self) -> bool {
        matches!(self.role, Role::Leads { .. })
            && self.clients.maxmemory.is_exceeded(self.keyspace.table())
    }

    /// Numbers of values that have expired, and of evicted ones, since the store was opened.
    pub fn removed(&self) -> [u64; 2] {
        let shards = self.keyspace.store().stats().map_or(Vec::new(), |stats| stats.shards);
        let sum = |count: fn(&ShardStats) -> u64| shards.iter().map(count).sum();
        // In a cluster, expired values are removed by the leader's entries, and counted there.
        let by_entries = self.cluster.as_ref().and_then(|member| member.status());
        [
            by_entries.map_or_else(|| sum(|shard| shard.expired), |status| status.expired),
            sum(|shard| shard.evicted),
        ]
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_counts(&self) {
        self.counters.reset(self.removed());
        self.counters.error_codes.reset();
        commands::reset_stats();
    }

    /// Stops the server after the commands that it has read.
    pub fn shut_down(&self) {
        tracing::info!(cause = "SHUTDOWN", "the server ends");
        self.end_with(NextRole::End);
    }

    /// Ends the current role after the commands already read have run, and begins the next role.
    pub fn end_with(&self, next_role: NextRole) {
        *self.next_role.lock() = next_role;
        self.ending.notify_one();
    }

    /// Returns the reason why writes fail, if they do.
    pub fn failure(&self) -> Option<String> {
        match self.keyspace.store().stats() {
            Ok(stats) => stats.shards.into_iter().find_map(|shard| {
                let refused = shard.refused.as_ref().filter(|_| self.is_full(&shard));
                let refused = refused.map(|cause| format!("writes are refused: {cause}"));
                shard.poisoned.or(refused)
            }),
            Err(error) => Some(error.to_string()),
        }
    }

    /// Returns whether the disk has no room for writes to a shard. A follower that only lacks its reserve still keeps
    /// up, and does not count as full.
    pub fn is_full(&self, shard: &ShardStats) -> bool {
        match &self.role {
            Role::Follows { follower, .. } => follower.status().is_full,
            _ => shard.refused.is_some(),
        }
    }

    /// Logs when the disk becomes full, and when it has room again. `seen` is the last time at which it was full.
    fn log_full_disk(&self, shards: &[ShardStats], seen: &mut Option<Instant>) {
        // A follower already logs the records that it cannot write.
        if matches!(self.role, Role::Follows { .. }) {
            return;
        }
        if let Some(cause) = shards.iter().find_map(|shard| shard.refused.as_ref()) {
            if seen.replace(Instant::now()).is_none() {
                tracing::warn!(%cause, "the disk is full: writes are refused until there is room");
            }
        } else if seen.take_if(|seen| seen.elapsed() >= ROOM_FOR).is_some() {
            tracing::info!("the disk has room again");
        }
    }

    /// Ends input on all connections. Commands that were already read are still answered.
    pub fn end_connections(&self, how: Ending) {
        self.connections.begin_ending(how);
        self.drain.begin();
        if how == Ending::Exit && !self.role.has_to_wait() {
            self.connections.remove(self.clients.park_or_drain());
        } else {
            self.clients.end(Ended::Drain);
        }
    }

    /// Checks timeouts and updates figures until the server has stopped.
    pub fn housekeeping(&self) {
        let (mut second, mut commands) = (Instant::now(), 0);
        let (ended, bell) = &self.ended;
        let mut full = None;
        let mut is_over = ended.lock();
        while !*is_over {
            self.clients.look();
            let stats = self.keyspace.store().stats();
            if let (Err(Error::Closed), Role::Follows { .. }) = (&stats, &self.role) {
                self.end_with(NextRole::Renew);
            }
            if let Some(member) = &self.cluster {
                if member.is_cut_off() {
                    // Subscribers would wait in vain, while other members may have a leader.
                    let clients = self.clients.all().into_iter();
                    clients
                        .filter(|client| {
                            client.is_subscriber() || client.has_watched.load(Ordering::Relaxed)
                        })
                        .for_each(|client| client.end(Ended::Answer));
                }
                if member.trouble().is_some() {
                    self.end_with(NextRole::EndNow);
                } else if !member.has(self.keyspace.store()) {
                    // The member has received a copy of the leader's store.
                    self.end_with(NextRole::Renew);
                }
            }
            if self.role.is_to_lead() {
                self.end_with(NextRole::Lead(Vec::new()));
            }
            if let Ok(stats) = stats {
                self.log_full_disk(&stats.shards, &mut full);
                let room = stats.shards.iter().map(|shard| match shard.merge_behind_permille {
                    0 => (shard.log_capacity * BACKPRESSURE_FROM / 100)
                        .saturating_sub(shard.log_bytes),
                    _ => 0,
                });
                // Until the next check, allow clients to send only half of the free room, because records are larger
                // than their commands.
                let received = self.counters.received_bytes.load(Ordering::Relaxed);
                let from = received + room.min().unwrap_or(0) / 2;
                self.backpressure_from
                    .store(if from > received { from } else { 0 }, Ordering::Relaxed);
            }
            let elapsed = second.elapsed();
            if elapsed >= Duration::from_secs(1) {
                let now = self.counters.commands.load(Ordering::Relaxed);
                let rate = (now - commands) as f64 / elapsed.as_secs_f64();
                self.counters.commands_per_second.store(rate as u64, Ordering::Relaxed);
                (second, commands) = (Instant::now(), now);
            }
            bell.wait_for(&mut is_over, clients::LOOK_EVERY);
        }
    }

    /// Stops the threads of the server.
    pub fn stop(&self) {
        *self.ended.0.lock() = true;
        self.ended.1.notify_all();
        self.commit.stop();
    }
}
