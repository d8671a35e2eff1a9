//! The state that all connections to one store share.

use crate::acl::initial::Storing;
use crate::backend::durable::Syncer;
use crate::backend::format::Answer;
use crate::backend::lease::Lease;
use crate::backend::replicas::{Demand, Replicas};
use crate::backend::tls_ports;
use crate::commands;
use crate::connection::clients::Clients;
use crate::connection::stage::Stage;
use crate::connection::task::Rounds;
use crate::effects::{Kind, add_message};
use crate::error::CommandError;
use crate::groups;
use crate::host::Host;
use crate::keyspace::Keyspace;
use crate::keyspace::maxmemory::Room;
use crate::keyspace::ownership::Ownership;
use crate::keyspace::tables::Slot;
use crate::lanes::{self, Lane, may_block};
use crate::pubsub::listener::Listener;
use crate::receipts;
use crate::settings::Settings;
use crate::stats::counters::Counters;
use crate::sweeper;
use parking_lot::Mutex;
use slotcask::{CaskTable, ShardStats};
use slotcask_groups::GroupId;
use slotcask_raft::Cluster;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// Log usage in percent above which writes may have to wait for room.
const BACKPRESSURE_FROM: u64 = 75;

/// Maximum time that a write waits for evictions.
const EVICTED_WITHIN: Duration = Duration::from_millis(250);

/// How a server makes writes durable.
#[derive(Debug)]
pub enum Backend {
    /// It refuses writes, because its store is a copy.
    ReadOnly,
    /// It syncs its store, and waits for these followers.
    Local(Option<Replicas>),
    /// It forwards commands to the leader of this cluster, which runs them with [`Evaluator`](crate::Evaluator).
    Cluster(Arc<Cluster>),
}

/// Serves the keys of one store. The host creates a new server whenever it has another store or role.
#[derive(Debug)]
pub struct Server {
    /// The served keys.
    pub keyspace: Keyspace,
    /// All connections, including those that have not reached this server yet or have left it.
    pub clients: Arc<Clients>,
    /// The connections of this server.
    pub stage: Arc<Stage>,
    /// Counters for `INFO` and metrics.
    pub counters: Arc<Counters>,
    /// Limits and timeouts.
    pub settings: Settings,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) is_writable: bool,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) lease: Lease,
    /// The groups of all nodes that this server has listed to clients. The state keeps no nodes of a removed group.
    pub(crate) listed_nodes: Mutex<BTreeMap<u64, GroupId>>,
    /// Syncs accepted writes.
    pub(crate) syncer: Arc<Syncer>,
    pub(crate) rounds: Rounds,
    /// Followers that must have a write before it is answered.
    pub(crate) replicas: Option<Demand>,
    /// Watches the keys for subscribers and trackers.
    pub(crate) listener: Listener,
    /// The table of users, once it exists.
    pub(crate) users_table: OnceLock<CaskTable>,
    /// Random id of this run.
    pub(crate) run_id: String,
    /// Writes may have to wait for room in the log once the count of received bytes reaches this value.
    backpressure_from: AtomicU64,
    sweeper: Mutex<Option<JoinHandle<()>>>,
    /// The tasks of a member: for receipts, for its group, and for TLS ports.
    tasks: OnceLock<[AbortHandle; 3]>,
}

impl Server {
    /// Starts the thread that sweeps parts. It runs until [`Server::stop`].
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(
        clients: &Arc<Clients>,
        mut keyspace: Keyspace,
        backend: Backend,
        host: Arc<dyn Host>,
        runtime: &Handle,
    ) -> std::io::Result<Arc<Self>> {
        if let Backend::Local(_) = backend {
            keyspace.become_sole_writer().map_err(std::io::Error::other)?;
        }
        clients.maxmemory.cover(&keyspace);
        let (is_writable, replicas, cluster) = match backend {
            Backend::ReadOnly => (false, None, None),
            Backend::Local(replicas) => (true, replicas.map(Demand::new), None),
            Backend::Cluster(cluster) => (true, None, Some(cluster)),
        };
        keyspace.feature.followers = Some(Box::new(Arc::clone(&host)));
        keyspace.feature.cluster.clone_from(&cluster);
        keyspace.ownership =
            Ownership::new(clients.has_hash_slots.load(Ordering::Relaxed), cluster.as_deref())?;
        lanes::run(|| keyspace.load_ownership(&clients.doubt)).map_err(std::io::Error::other)?;
        let server = Arc::new(Self {
            syncer: Arc::default(),
            rounds: Rounds::default(),
            keyspace,
            clients: Arc::clone(clients),
            stage: Stage::new(clients),
            counters: Arc::clone(&clients.counters),
            settings: clients.settings,
            host,
            is_writable,
            cluster,
            lease: Lease::default(),
            listed_nodes: Mutex::default(),
            replicas,
            listener: Listener::new(runtime),
            users_table: OnceLock::new(),
            run_id: run_id(),
            backpressure_from: u64::MAX.into(),
            sweeper: Mutex::default(),
            tasks: OnceLock::new(),
        });
        server.adopt_users();
        if is_writable && server.cluster.is_none() {
            // Followers then get the users before the writes of any client.
            Storing::default().attempt(&server, runtime);
        }
        server.configure_audience();
        if is_writable {
            let (own, runtime) = (Arc::clone(&server), runtime.clone());
            let thread = std::thread::Builder::new().name("sweeper".to_owned());
            let thread = thread.spawn(move || sweeper::run(&own, &runtime));
            *server.sweeper.lock() = Some(thread.inspect_err(|_| server.stop())?);
        }
        if let Some(cluster) = server.cluster.clone() {
            let upkeep = groups::upkeep::run(Arc::downgrade(&server), Arc::clone(&cluster));
            let receipts = receipts::run(Arc::downgrade(&server), cluster, clients.waiters.clone());
            let ports = tls_ports::share(Arc::downgrade(&server));
            let tasks = [runtime.spawn(receipts), runtime.spawn(upkeep), runtime.spawn(ports)];
            server.tasks.get_or_init(|| tasks.map(|task| task.abort_handle()));
        }
        Ok(server)
    }

    /// Returns whether a write may have to wait for room in the log, for merges or for the disk.
    pub(crate) fn has_backpressure(&self) -> bool {
        let received = self.counters.received_bytes.load(Ordering::Relaxed);
        received >= self.backpressure_from.load(Ordering::Relaxed)
            || self.stage.lanes.is_busy(Lane::Writes)
            || self.syncer.is_stalled()
    }

    /// Returns the shard with its last accepted sequence; `None` for a copy, which accepts no writes.
    pub fn last_sequence(&self, shard: u32) -> Option<(u32, u64)> {
        self.keyspace.store().accepted(shard).ok().map(|ticket| (shard, ticket.sequence()))
    }

    /// Returns whether the keys exceed `maxmemory` and none may be evicted. Always false on followers, which apply
    /// their leader's writes.
    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.is_writable && self.clients.maxmemory.room(&self.keyspace) == Room::None
    }

    /// As [`Server::is_out_of_memory`], but first waits if eviction is far behind. Keys that the policy spares could
    /// otherwise fill more than the limit before the last victim is gone. Before a refusal, it also counts the parts of the
    /// latest removals.
    pub(crate) fn stays_out_of_memory(&self) -> Result<bool, slotcask::Error> {
        let (keyspace, owners) = (&self.keyspace, &self.keyspace.owners);
        let room = match self.is_writable.then(|| self.clients.maxmemory.room(keyspace)) {
            None | Some(Room::Enough) => return Ok(false),
            Some(room) => room,
        };
        let parts = keyspace.find(Slot::PARTS)?.filter(|parts| !parts.cask.is_empty());
        if room == Room::None && (parts.is_none() || owners.is_garbage_current()) {
            return Ok(self.is_out_of_memory());
        }
        if !may_block() {
            return Err(slotcask::Error::WouldBlock);
        }
        if room == Room::Behind || !owners.is_loaded() {
            let (request, done) = channel();
            owners.ask(request);
            let _ = done.recv_timeout(EVICTED_WITHIN);
        }
        parts.inspect(|parts| owners.weigh(&parts.cask, true));
        Ok(self.is_out_of_memory())
    }

    /// Runs a request of the server itself on the cluster's leader. Blocks until the answer, or until the server stops.
    pub(crate) fn ask_leader(
        &self,
        cluster: &Cluster,
        runtime: &Handle,
        request: Vec<u8>,
    ) -> Result<Answer, CommandError> {
        let answer = runtime.block_on(async {
            tokio::select! {
                answer = cluster.run(request) => answer.map_err(|error| error.to_string()),
                () = self.stage.drain.begun() => Err("the server stops".to_owned()),
            }
        });
        Ok(Answer::decode(&answer.map_err(CommandError::Text)?).unwrap_or_default())
    }

    /// Numbers of values that have expired, and of evicted ones, since the store was opened.
    pub(crate) fn removed(&self) -> [u64; 2] {
        let shards = self.keyspace.store().stats_in_memory().unwrap_or_default();
        let sum = |count: fn(&ShardStats) -> u64| shards.iter().map(count).sum();
        // In a cluster, expired values are removed by the leader's entries, and counted there.
        let by_entries = self.cluster.as_ref().map(|cluster| cluster.status());
        [
            by_entries.map_or_else(|| sum(|shard| shard.expired), |status| status.expired),
            sum(|shard| shard.evicted),
        ]
    }

    /// `CONFIG RESETSTAT`.
    pub(crate) fn reset_counts(&self) {
        self.counters.reset(self.removed());
        self.counters.error_codes.reset();
        self.clients.users.log.counts.iter().for_each(|count| count.store(0, Ordering::Relaxed));
        commands::reset_stats();
    }

    /// Tells the keyspace who may hear its events.
    pub(crate) fn configure_audience(&self) {
        let clients = &self.clients;
        let is_replicated = self.cluster.is_some() || clients.settings.replicate_port.is_some();
        self.keyspace.audience.configure(is_replicated, clients.notifications.has(b'n'));
    }

    /// Returns whether this server runs the writes of its store.
    pub(crate) fn leads(&self) -> bool {
        let status = self.cluster.as_ref().map(|cluster| cluster.status());
        self.is_writable && status.is_none_or(|status| status.leader == Some(status.id))
    }

    /// The term of the cluster's leader; `None` on a single server.
    pub(crate) fn term(&self) -> Option<u64> {
        self.cluster.as_ref().map(|cluster| cluster.status().term)
    }

    /// Sends a message at once, also to all other members and groups. Returns the number of local receivers.
    pub(crate) fn publish(&self, kind: Kind, channel: &[u8], text: &[u8]) -> u64 {
        let count = self.clients.channels.publish(kind, channel, text);
        if let Some(cluster) = &self.cluster {
            let mut message = Vec::new();
            add_message(&mut message, Some(kind), channel, text);
            self.publish_to_groups(&message);
            cluster.broadcast(message);
        }
        count
    }

    /// Checks the timeouts of connections, the turns of waiters, the users and the releases of members. Call it several
    /// times a second.
    pub fn look(&self) {
        self.clients.look();
        self.clients.waiters.look(self);
        self.keyspace.note_releases();
        self.refresh_users();
        if let Some(cluster) = self.cluster.as_ref().filter(|_| self.users_table.get().is_none()) {
            // This saves the releases, so that the members need not be up when the first user is written.
            drop(cluster.members_without_users(Duration::ZERO));
        }
    }

    /// Estimates from the state of the shards when writes may begin to wait. Call it several times a second.
    pub fn update_backpressure(&self, shards: &[ShardStats]) {
        let room = shards.iter().map(|shard| match shard.merge_behind_permille {
            0 => (shard.log_capacity * BACKPRESSURE_FROM / 100).saturating_sub(shard.log_bytes),
            _ => 0,
        });
        // Until the next check, allow clients to send only half of the free room, because records are larger
        // than their commands.
        let received = self.counters.received_bytes.load(Ordering::Relaxed);
        let from = received + room.min().unwrap_or(0) / 2;
        self.backpressure_from.store(if from > received { from } else { 0 }, Ordering::Relaxed);
    }

    /// Confirms the last blocking pops of a cluster, and stops the threads of the server.
    pub fn stop(&self) {
        if let Some(tasks) = self.tasks.get() {
            self.clients.waiters.receipts.drain();
            tasks.iter().for_each(AbortHandle::abort);
        }
        if let Some(thread) = self.sweeper.lock().take() {
            self.keyspace.owners.stop();
            // A panic was logged when it happened.
            let _ = thread.join();
        }
    }
}

/// A random id of 40 hex digits for this run.
fn run_id() -> String {
    let now =
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let seed = format!("{} {}", now.as_nanos(), std::process::id());
    let (high, low) = (xxhash_rust::xxh3::xxh3_128(seed.as_bytes()), std::process::id());
    format!("{high:032x}{low:08x}")
}
