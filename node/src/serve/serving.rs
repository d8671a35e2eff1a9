//! The process as the host of a Redis server, for the time of one role with one store.

use crate::opening::AnyTable;
use crate::serve::admin::{groups, info, replication, role_info};
use crate::serve::archiving::Archiving;
use crate::serve::backups::Backups;
use crate::serve::hand_over::Heir;
use crate::serve::member::Member;
use crate::serve::monitor::Monitor;
use crate::serve::reserved;
use crate::serve::role::{NextRole, Role};
use parking_lot::Mutex;
use slotcask::watch::Watch;
use slotcask::{Error, ShardStats, Store};
use slotcask_format::feature::Feature;
use slotcask_redis::{
    Admin, CommandError, Context, Deferred, Host, LOOK_EVERY, Section, Server, fields,
};
use slotcask_resp::Arguments;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// A full disk is logged as recovered only after it has had room for this time.
const ROOM_FOR: Duration = Duration::from_secs(10);

/// The role, and the request to end it.
#[derive(Debug)]
pub struct Serving {
    /// A cluster member always has the leader role, without followers.
    pub role: Role,
    pub store: Store,
    /// Name of the table of the served keys.
    pub table: String,
    /// Set if the server is a member of a cluster.
    pub member: Option<Arc<Member>>,
    pub backups: Backups,
    pub archiving: Arc<Archiving>,
    pub monitor: Weak<Monitor>,
    /// The server has a port for etcd's API.
    pub has_etcd: bool,
    /// The size of the value cache, if it is set.
    pub value_cache: Option<u64>,
    /// The value of `--redis-cluster-announce`.
    pub announced: Option<String>,
    /// The disk was full at the last look of [`Serving::watch_disk`].
    pub was_full: AtomicBool,
    /// The follower that must catch up before this server hands over to it.
    pub heir: Mutex<Option<Heir>>,
    pub next_role: Mutex<NextRole>,
    /// Wakes the server when it should stop or change its role.
    pub ending: Notify,
}

impl Host for Serving {
    fn is_master(&self) -> bool {
        let cluster = self.member.as_ref().and_then(|member| member.status());
        matches!(self.role, Role::Leads { .. }) && cluster.is_none_or(|status| status.is_leader())
    }

    fn info(&self, section: Section, server: &Server, text: &mut String) {
        match (section, &self.member) {
            (Section::Memory, _) => info::memory(self, server, text),
            (Section::Persistence, _) => info::persistence(self, text),
            (Section::Cpu, _) => info::cpu(text),
            (Section::Replication, None) => role_info::info(&self.role, text),
            (Section::Replication, Some(member)) => member.replication(text),
            (Section::Cluster, member) => {
                // This field refers to the protocol of Redis Cluster, not to Raft.
                fields!(text, "cluster_enabled": u8::from(server.keyspace.has_hash_slots()));
                member.iter().for_each(|member| member.info(text));
            }
        }
    }

    fn run(
        &self,
        command: Admin,
        context: &mut Context<'_>,
        arguments: Arguments<'_>,
    ) -> Result<(), CommandError> {
        match (command, &self.member) {
            _ if Monitor::answer(&self.monitor, command, arguments, context.replies) => {}
            (Admin::Role, None) => role_info::of_role(&self.role).role(context.replies),
            (Admin::Role, Some(member)) => member.position().role(context.replies),
            (Admin::LastSave, _) => context.replies.integer(self.backups.last_or_start() as i64),
            (Admin::Wait, _) => replication::wait(self, context, arguments)?,
            (Admin::ReplicaOf, _) => replication::replicaof(self, context, arguments)?,
            (Admin::BgSave, _) => replication::bgsave(self, context, arguments)?,
            (Admin::Slotcask, _) => replication::slotcask(self, context, arguments)?,
            (Admin::Shutdown, _) => replication::shutdown(self, context, arguments)?,
        }
        Ok(())
    }

    fn follower_without(&self, feature: &Feature) -> Option<std::net::SocketAddr> {
        self.role.leader()?.follower_without(feature)
    }

    fn defer(&self, command: Admin, arguments: Arguments<'_>, is_muted: bool) -> Option<Deferred> {
        self.member.as_ref()?.defer(command, arguments, is_muted)
    }

    fn nodes(&self) -> (Vec<slotcask_groups::Node>, usize) {
        groups::nodes(self)
    }

    fn offset(&self, member: Option<u64>) -> u64 {
        groups::offset(self, member).unwrap_or(0)
    }

    fn watch(&self, table: &str) -> Result<Watch, Box<dyn std::error::Error>> {
        if let Some(owner) = reserved::owner(table).filter(|_| table != self.table) {
            return Err(format!(
                "the table {table} belongs to {owner}, and cannot be watched here"
            )
            .into());
        }
        Ok(AnyTable::open(&self.store, table)?.watch())
    }
}

impl Serving {
    /// Ends the current role after the commands already read have run, and begins the next role.
    pub fn end_with(&self, next_role: NextRole) {
        *self.next_role.lock() = next_role;
        self.ending.notify_one();
    }

    /// Returns the reason why writes fail, if they do.
    pub fn failure(&self) -> Option<String> {
        match self.store.quick_stats() {
            Ok(shards) => shards.into_iter().find_map(|shard| {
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

    /// Checks the disk, and prepares a hand-over, until the sender of `stop` is dropped. It needs its own thread, because
    /// it hangs with the disk.
    pub fn watch_disk(&self, server: &Server, stop: &Receiver<()>) {
        let mut full = None;
        loop {
            match (self.store.quick_stats(), &self.role) {
                (Ok(shards), _) => {
                    self.was_full
                        .store(shards.iter().any(|it| self.is_full(it)), Ordering::Relaxed);
                    self.log_full_disk(&shards, &mut full);
                    server.update_backpressure(&shards);
                }
                (Err(Error::Closed), Role::Follows { .. }) => self.end_with(NextRole::Renew),
                (Err(_), _) => {}
            }
            self.await_heir(server, || stop.try_recv() == Err(TryRecvError::Disconnected));
            if stop.recv_timeout(LOOK_EVERY) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Checks timeouts and the role until the sender of `stop` is dropped.
    pub fn upkeep(&self, server: &Server, stop: &Receiver<()>) {
        loop {
            server.look();
            if let Some(member) = &self.member {
                if member.is_cut_off() {
                    // Subscribers would wait in vain, while other members may have a leader.
                    server.clients.end_subscribers();
                }
                if member.trouble().is_some() {
                    self.end_with(NextRole::EndNow);
                } else if !member.has(&self.store) {
                    // The member has received a copy of the leader's store.
                    self.end_with(NextRole::Renew);
                }
            }
            if self.archiving.late_refusal().is_some() {
                self.end_with(NextRole::EndNow);
            }
            if self.role.is_to_lead() {
                self.end_with(NextRole::Lead(Vec::new()));
            }
            if stop.recv_timeout(LOOK_EVERY) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
