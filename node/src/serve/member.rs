//! The process as a member of a cluster: its options, its start and its stop.

use crate::errors::{Failure, raft_failure};
use crate::serve::admin::{cluster_info, groups};
use crate::serve::archiving::Archiving;
use crate::serve::args::ServeArgs;
use crate::serve::descriptors::{self, Port};
use crate::serve::restored::advance_counters;
use crate::serve::role::Role;
use slotcask::Store;
use slotcask::archive::ArchiveOptions;
use slotcask_etcd::EtcdExtension;
use slotcask_format::file_name::SUPERBLOCK;
use slotcask_raft::cluster::{Cluster, ClusterOptions, ClusterStatus};
use slotcask_raft::{Error, RaftLogConfig};
use slotcask_redis::{Evaluator, Server, TLS_PORT};
use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Time that a member waits for a leader before it serves clients without one.
const LEADER_WITHIN: Duration = Duration::from_secs(5);

/// A command waits for a busy leader for this time, plus that of [`SCRIPTS_AHEAD`] scripts.
const BUSY_WITHIN: Duration = Duration::from_secs(60);
const SCRIPTS_AHEAD: u32 = 4;

/// Interval of start attempts while an earlier process still locks the directory.
const AGAIN_AFTER: Duration = Duration::from_millis(10);

/// This server as a member of a cluster.
pub struct Member {
    options: ClusterOptions,
    commands: Arc<Evaluator>,
    /// Set when the first role of the server begins.
    cluster: OnceLock<Arc<Cluster>>,
    /// Replaces an empty member that has restored the archive.
    restored: OnceLock<Arc<Cluster>>,
}

impl Member {
    /// Prepares the member if the options name a cluster.
    ///
    /// # Errors
    /// If options contradict each other, or the secret cannot be used.
    pub fn of(
        args: &ServeArgs,
        archive: Option<&ArchiveOptions>,
    ) -> Result<Option<Arc<Self>>, Failure> {
        if args.redis_cluster_join && (args.cluster.is_empty() || !args.redis_cluster) {
            return Err(Failure::usage(
                "--redis-cluster-join is for the members of a group",
                "give --redis-cluster and --cluster too",
            ));
        }
        if args.cluster.is_empty() {
            if crate::opening::is_of_member(&args.dir) {
                let dir = args.dir.display();
                return Err(Failure::usage(
                    format!("{dir} belongs to a member of a cluster"),
                    format!(
                        "start it with --cluster, or copy its data to a plain store: slotcask cluster leave {dir} NEW_DIR"
                    ),
                ));
            }
            if args.sentinel.is_some() {
                return Err(Failure::usage(
                    "--sentinel names the leader of a cluster, and this server belongs to none",
                    "give --cluster, or leave out --sentinel",
                ));
            }
            return Ok(None);
        }
        if args.replicate.is_some() || args.leader_addr.is_some() {
            return Err(Failure::usage(
                "a member of a cluster has no followers, and follows no leader",
                "leave out --replicate and --leader-addr: the members copy the store among themselves",
            ));
        }
        if args.sync_replicas > 0 {
            return Err(Failure::usage(
                "a cluster answers each write when a majority has it",
                "leave out --sync-replicas",
            ));
        }
        if args.maxmemory > 0 {
            return Err(Failure::usage(
                "a cluster evicts no keys: each member would evict different ones",
                "leave out --maxmemory, and give keys a time to live",
            ));
        }
        let Some(file) = &args.cluster_secret_file else {
            return Err(Failure::usage(
                "--cluster needs a secret, which all members share",
                "openssl rand -hex 32 > cluster-secret && chmod 600 cluster-secret, then give --cluster-secret-file cluster-secret",
            ));
        };
        let mut secrets = crate::secrets::of_members(file)?.into_iter();
        let Some(first) = secrets.next() else {
            return Err(Failure::usage(
                format!("{} has no secret", file.display()),
                "make one with `openssl rand -hex 32`",
            ));
        };
        let store = args.with_cache(crate::keys::options());
        let options = ClusterOptions::new(args.cluster.iter().cloned(), first)
            .timing(args.cluster_heartbeat, 4 * args.cluster_heartbeat);
        let mut options =
            options.store(store).log(RaftLogConfig::default().size_max(args.cluster_log_size));
        if let Some(delay) = args.cluster_founding_delay {
            options = options.founding_delay(delay);
        }
        if let Some(address) = &args.advertise {
            options = options.advertise(address);
        }
        if let Some(address) = args.cluster_listen {
            options = options.listen(address);
        }
        let options = options.connections_max(descriptors::connections_max(Port::Members));
        let options = options.on_restore(advance_counters);
        let options = archive.into_iter().fold(options, |options, archive| {
            options.archive(archive.clone()).hold_founding(args.archive.restore_if_empty)
        });
        let options = secrets.fold(options, ClusterOptions::other_secret);
        let (commands, cluster) = (Arc::<Evaluator>::default(), OnceLock::new());
        let hearing = Arc::clone(&commands);
        let scripts = args.script_time.saturating_mul(SCRIPTS_AHEAD);
        let options = options.request_timeout(BUSY_WITHIN.saturating_add(scripts));
        let options = options.on_broadcast(move |messages| hearing.hear(messages));
        Ok(Some(Arc::new(Self { options, commands, cluster, restored: OnceLock::new() })))
    }

    /// Returns whether `dir` has a member, a store, or a store that is becoming a member.
    pub fn has_files(dir: &Path) -> bool {
        ["member", SUPERBLOCK, "member.new/member"].iter().any(|name| dir.join(name).is_file())
    }

    /// Starts the member unless it is running, and waits until it belongs to a cluster. Then waits for a leader, but at
    /// most for [`LEADER_WITHIN`]. Returns a role that serves the member's store.
    ///
    /// # Errors
    /// If the member cannot take part.
    pub fn begin(
        &self,
        args: &ServeArgs,
        archiving: &Archiving,
        wait: Duration,
    ) -> Result<Role, Failure> {
        let may_be_replaced = args.archive.restore_if_empty && self.cluster().is_none();
        let mut cluster = match self.cluster() {
            Some(cluster) => cluster,
            // Only one thread starts the member.
            None => {
                let started = self.start(args, wait).map_err(|error| raft_failure(&error))?;
                self.cluster.get_or_init(|| started)
            }
        };
        loop {
            if cluster.is_founding_due() && archiving.found(cluster, &self.options, &args.dir)? {
                archiving.report()("making the restored store the first state of the cluster");
                let started = cluster.stop().and_then(|()| self.start(args, wait));
                let started = started.map_err(|error| raft_failure(&error))?;
                cluster = self.restored.get_or_init(|| started);
            }
            archiving.end_report();
            let was_member = cluster.is_member();
            match cluster.wait_ready(if was_member { LEADER_WITHIN } else { AGAIN_AFTER }) {
                Err(Error::NotReady { .. }) if !was_member => {}
                // Without a majority, the member still reports its status and answers local reads.
                Ok(()) | Err(Error::NotReady { .. }) => break,
                Err(error) => return Err(raft_failure(&error)),
            }
        }
        if may_be_replaced && let Some(refusal) = cluster.replacement(&self.options) {
            cluster.stop().map_err(|error| raft_failure(&error))?;
            return Err(refusal.into());
        }
        let (store, trouble) = (cluster.store(), Arc::default());
        Ok(Role::Leads { store, leader: None, former: None, trouble })
    }

    /// Starts the member. Waits up to `wait` for an earlier process that is ending.
    fn start(&self, args: &ServeArgs, wait: Duration) -> Result<Arc<Cluster>, Error> {
        let mut options = self
            .options
            .clone()
            .label(cluster_info::CLIENTS, args.address_for_others().to_string())
            .shared_setting("--table", &args.table)
            .shared_setting("--redis-cluster", if args.redis_cluster { "on" } else { "off" })
            .shared_setting("--cluster-heartbeat", format!("{:?}", args.cluster_heartbeat));
        if let Some(address) = args.sentinel {
            options = options.label(cluster_info::SENTINEL, address.to_string());
        }
        if let Some(address) = &args.redis_cluster_announce {
            options = options.label(groups::ANNOUNCED, address);
        }
        if let Some(port) = args.second_port() {
            options = options.label(TLS_PORT, port.to_string());
        }
        let start = Instant::now();
        let etcd = EtcdExtension::new();
        let options = options.route(etcd.route());
        loop {
            match Cluster::start(&args.dir, &options, self.commands.clone()) {
                Err(Error::Locked { .. }) if start.elapsed() < wait => {
                    std::thread::sleep(AGAIN_AFTER);
                }
                started => return started.map(Arc::new).inspect(|it| etcd.attach(it)),
            }
        }
    }

    /// The member, once it was started.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.restored.get().or(self.cluster.get())
    }

    /// Registers the running server, which evaluates the commands of all members while this member leads.
    pub fn serve(&self, server: &Arc<Server>) {
        self.commands.serve(server);
    }

    /// Transfers leadership if this member leads, and stops the member.
    ///
    /// # Errors
    /// If the files cannot be closed, or the member had already stopped because of an error.
    pub fn stop(&self) -> Result<(), Failure> {
        let Some(cluster) = self.cluster() else { return Ok(()) };
        let trouble = cluster.wait_ready(Duration::ZERO).err().filter(|_| self.trouble().is_some());
        cluster.stop().map_err(|error| raft_failure(&error))?;
        trouble.map_or(Ok(()), |error| Err(raft_failure(&error)))
    }

    /// State of the cluster; `None` before the member has started.
    pub fn status(&self) -> Option<ClusterStatus> {
        self.cluster().map(|cluster| cluster.status())
    }

    /// Returns whether the member has lost its leader, and has not found a new leader within [`LEADER_WITHIN`].
    pub fn is_cut_off(&self) -> bool {
        let status = self.status().filter(|status| status.leader.is_none());
        status.and_then(|status| status.led_for).is_some_and(|time| time >= LEADER_WITHIN)
    }

    /// Returns whether `store` is still the member's current store.
    pub fn has(&self, store: &Store) -> bool {
        self.cluster().is_some_and(|cluster| cluster.store().path() == store.path())
    }

    /// Returns whether `role` serves the member's current store.
    pub fn plays(&self, role: &Role) -> bool {
        matches!(role, Role::Leads { store, .. } if self.has(store))
    }

    /// Reason why the member does not take part any more.
    pub fn trouble(&self) -> Option<String> {
        self.cluster()?.status().trouble
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Member").field("cluster", &self.cluster()).finish_non_exhaustive()
    }
}
