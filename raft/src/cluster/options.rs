//! Options of a member.

use crate::cluster::broadcast::Listener;
use crate::cluster::founding::Permit;
use crate::cluster::leader::application::Route;
use crate::cluster::stores::OnRestore;
use crate::consensus::NodeConfig;
use crate::error::Result;
use crate::log::RaftLogConfig;
use slotcask::{Options, Secret, Store};
use slotcask_io::{Clock, Env, OsOptions};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Time allowed for a follower's sync. Its disk may be busy with a snapshot.
const SYNC_TIME: Duration = Duration::from_secs(2);

/// Default interval of heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// Default of [`ClusterOptions::founding_delay`]. Members probe each other once a second.
const FOUNDING_DELAY: Duration = Duration::from_millis(2500);

/// Prefix of the labels that must be equal on all members.
pub(crate) const SHARED: &str = "shared:";

/// The default configuration of a member's node.
#[must_use]
pub fn node_config() -> NodeConfig {
    // openraft's own snapshots could purge entries that are about to be applied. The upkeep triggers snapshots instead.
    NodeConfig { sync_time: SYNC_TIME, ..NodeConfig::default() }
        .snapshots(u64::MAX, u64::MAX)
        .timing(HEARTBEAT, 4 * HEARTBEAT)
        .pre_vote(true)
}

/// Options of a cluster's member.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ClusterOptions {
    pub(crate) founders: Vec<String>,
    pub(crate) advertise: Option<String>,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) store: Options,
    pub(crate) log: RaftLogConfig,
    pub(crate) node: NodeConfig,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) listener: Listener,
    pub(crate) request_timeout: Duration,
    pub(crate) disk_reserve: u64,
    pub(crate) clock: Option<Arc<dyn Clock>>,
    pub(crate) founding_delay: Duration,
    pub(crate) connections_max: usize,
    pub(crate) on_restore: OnRestore,
    pub(crate) route: Option<Route>,
    pub(crate) permit: Permit,
    #[cfg(feature = "archive")]
    pub(crate) needs_archive: bool,
    #[cfg(feature = "encryption")]
    keys: Option<slotcask::EncryptionKeys>,
    #[cfg(feature = "archive")]
    pub(crate) archive: Option<slotcask::archive::ArchiveOptions>,
}

impl ClusterOptions {
    /// Creates options for a cluster founded by `founders`. Each founder is given as the `host:port` at which the
    /// others reach it. All members need the same `secret`.
    pub fn new(founders: impl IntoIterator<Item = impl Into<String>>, secret: Secret) -> Self {
        let mut founders: Vec<String> = founders.into_iter().map(Into::into).collect();
        founders.sort_unstable();
        founders.dedup();
        Self {
            founders,
            advertise: None,
            listen: None,
            secrets: vec![secret],
            store: Options::new().flush_interval(Duration::from_secs(1)),
            log: RaftLogConfig::default().size_max(2 << 30),
            node: node_config(),
            labels: BTreeMap::new(),
            // Room for two entries of the maximum size, both in the log and in the store.
            disk_reserve: 128 << 20,
            clock: None,
            route: None,
            permit: Permit::Free(None),
            #[cfg(feature = "archive")]
            needs_archive: false,
            #[cfg(feature = "encryption")]
            keys: None,
            #[cfg(feature = "archive")]
            archive: None,
            founding_delay: FOUNDING_DELAY,
            connections_max: 256,
            on_restore: |_| Ok(()),
            listener: Listener(Arc::new(|_| {})),
            request_timeout: Duration::from_secs(60),
        }
    }

    /// Sets the address at which other members reach this one. Default: the first founder address that belongs to this
    /// machine and is free.
    #[must_use]
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Sets the local listen address, for use behind a NAT or proxy that forwards the address of
    /// [`ClusterOptions::advertise`]. Outgoing connections to other members also use this IP address if possible.
    #[must_use]
    pub const fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Also accepts members that use `secret`, and offers it to those that refuse the first. Use it to rotate the
    /// secret one member at a time.
    #[must_use]
    pub fn other_secret(mut self, secret: Secret) -> Self {
        self.secrets.push(secret);
        self
    }

    /// Options of the store: memory, sizes and files. It always has one shard.
    #[must_use]
    pub fn store(mut self, options: Options) -> Self {
        self.store = options.flush_interval(Duration::from_secs(1));
        self
    }

    /// Encrypts all files of this member, as [`Options::encryption`] does for a store. Keys in the options of the store
    /// or the log have the same effect. Each member may have other keys, or none. Needs the cargo feature `encryption`.
    #[cfg(feature = "encryption")]
    #[must_use]
    pub fn encryption(mut self, keys: slotcask::EncryptionKeys) -> Self {
        self.keys = Some(keys);
        self
    }

    /// Makes this member write a continuous archive while it leads. Give all members the same archive, with the same
    /// key; the default is the member's own key. [`open_archive`](super::open_archive) reads it.
    ///
    /// Entries wait for their upload in the Raft log. If that fills, the archive gets a gap and a new base. Needs the
    /// cargo feature `archive`.
    #[cfg(feature = "archive")]
    #[must_use]
    pub fn archive(mut self, options: slotcask::archive::ArchiveOptions) -> Self {
        self.archive = Some(options);
        self
    }

    pub(crate) const fn has_archive(&self) -> bool {
        #[cfg(feature = "archive")]
        return self.archive.is_some();
        #[cfg(not(feature = "archive"))]
        false
    }

    /// The keys of the member's files.
    #[cfg(feature = "archive")]
    pub(crate) fn keys(&self) -> Option<&slotcask::EncryptionKeys> {
        self.keys.as_ref().or(self.store.encryption_keys()).or(self.log.encryption.as_ref())
    }

    /// The environment of all files of the member.
    pub(crate) fn env(&self) -> Env {
        let mut env = Env::system(OsOptions::default());
        env.clock = self.clock.clone().unwrap_or(env.clock);
        #[cfg(feature = "encryption")]
        if let Some(keys) = &self.keys {
            return keys.wrap(env);
        }
        self.log.encrypting(self.store.encrypting(env))
    }

    /// Configuration of the Raft log. All members need the same segment size.
    #[must_use]
    pub fn log(mut self, config: RaftLogConfig) -> Self {
        self.log = config;
        self
    }

    /// Gives this member a label, such as its address for clients. All members show it in their status.
    #[must_use]
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.insert(name.into(), value.into());
        self
    }

    /// Declares a setting of the application that must be the same on all members. A member with another value causes a
    /// warning in the log and the status of the others.
    #[must_use]
    pub fn shared_setting(self, name: &str, value: impl Into<String>) -> Self {
        self.label(format!("{SHARED}{name}"), value)
    }

    /// Calls `hear` with each message of [`Cluster::broadcast`](crate::Cluster::broadcast) from another member. `hear`
    /// must not block.
    #[must_use]
    pub fn on_broadcast(mut self, hear: impl Fn(&[u8]) + Send + Sync + 'static) -> Self {
        self.listener = Listener(Arc::new(hear));
        self
    }

    /// Sends the requests of [`Cluster::run`](crate::Cluster::run) that have the route's tag to its extension, instead of
    /// the application. All members need the same route. Replaces an earlier one.
    #[must_use]
    pub fn route(mut self, route: Route) -> Self {
        self.route = Some(route);
        self
    }

    /// Limits the wait for a leader that is reachable but busy with long requests. The outcome of the request is then
    /// unknown. Default: 60 s.
    #[must_use]
    pub const fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Sets the minimum free disk space in bytes. A leader with less free space transfers leadership if another voter
    /// has room. Until then, it accepts only deletes, and below a quarter of the reserve no writes at all. Default: 128
    /// MiB.
    #[must_use]
    pub const fn disk_reserve(mut self, bytes: u64) -> Self {
        self.disk_reserve = bytes;
        self
    }

    /// Sets the time for which the only founder, or the member that [`reset`](super::reset) has made, waits before it
    /// serves a new cluster. Several founders wait half as long. A running cluster with a member at the same address
    /// makes contact meanwhile, which prevents a second cluster after a lost disk. Default: 2.5 seconds.
    #[must_use]
    pub const fn founding_delay(mut self, delay: Duration) -> Self {
        self.founding_delay = delay;
        self
    }

    /// Sets the maximum number of connections that this member accepts. At the limit, it closes the oldest one that has
    /// not authenticated, or else the one that has been idle longest. Default: 256.
    #[must_use]
    pub const fn connections_max(mut self, count: usize) -> Self {
        self.connections_max = count;
        self
    }

    /// Sets the function that [`reset_with`](super::reset_with) describes, for a founder that starts with a backup.
    #[must_use]
    pub const fn on_restore(mut self, advance: fn(&Store) -> Result<()>) -> Self {
        self.on_restore = advance;
        self
    }

    /// Replaces the clock of the machine, for tests.
    #[must_use]
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = Some(clock);
        self
    }

    /// Sets [`NodeConfig::heartbeat`] and [`NodeConfig::election`]. Defaults: 100 ms and 400 ms. A round trip between members
    /// must take less than `election`.
    #[must_use]
    pub fn timing(mut self, heartbeat: Duration, election: Duration) -> Self {
        self.node = self.node.timing(heartbeat, election);
        self
    }
}
