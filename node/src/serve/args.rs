//! Arguments of `slotcask serve`.

use crate::logging::LogFormat;
use crate::serve::ports::AuthClients;
use crate::text::{parse_duration, parse_size, parse_time_limit};
use slotcask::Options;
use slotcask_io::{CachePool, FreeMemory, resident_limit};
use slotcask_redis::{Notifications, Policy};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

const EXAMPLES: &str = "\
Redis clients read and write the keys of one cask table. A write is answered when it is durable. SIGTERM, Ctrl-C and \
the command SHUTDOWN stop the server after it has answered all commands that it has read.

The secret comes from --secret-file or from SLOTCASK_SECRET. Each option can also be set in the environment \
(SLOTCASK_LISTEN) or in a TOML file (listen = \"127.0.0.1:6379\"). The command line takes precedence over the \
environment, and the environment over the file. docs/reference/COMMANDS.md lists the commands.

Examples:
  slotcask serve db
  slotcask serve db --listen 0.0.0.0:6379 --secret-file secret --metrics 127.0.0.1:9121
  slotcask serve db --listen none --tls-listen 0.0.0.0:6380 --tls-cert-file cert.pem --tls-key-file key.pem --secret-file secret
  slotcask serve db --replicate 127.0.0.1:7070
  slotcask serve copy --leader-addr 127.0.0.1:7070 --listen 127.0.0.1:6380
  slotcask serve db --cluster db1:7070,db2:7070,db3:7070 --cluster-secret-file secret
  slotcask serve db --archive s3://bucket/db
  slotcask serve db --etcd 127.0.0.1:2379
  slotcask serve db --config serve.toml";

/// Arguments of `serve`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ServeArgs {
    /// Directory of the store, created if missing
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Address and port for clients, or a port of 127.0.0.1; port 0 selects a free one. Addresses other than loopback
    /// need a secret. With `none`, all clients use TLS or --unixsocket
    // The full path of `Option` stops clap from treating this as an optional argument.
    #[arg(long, visible_alias = "port", env = "SLOTCASK_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:6379", value_parser = parse_listen)]
    pub listen: std::option::Option<SocketAddr>,
    /// Address and port for clients with TLS, as for --listen
    #[arg(long, visible_alias = "tls-port", env = "SLOTCASK_TLS_LISTEN", value_name = "ADDRESS", value_parser = parse_address)]
    pub tls_listen: Option<SocketAddr>,
    /// Path of a Unix socket for clients. A socket that an ended server has left there is replaced
    #[arg(long, env = "SLOTCASK_UNIXSOCKET", value_name = "PATH")]
    pub unixsocket: Option<String>,
    /// Permissions of the Unix sockets, in octal. A client needs the permission to write
    #[arg(long, env = "SLOTCASK_UNIXSOCKETPERM", value_name = "MODE", default_value = "700", value_parser = parse_mode)]
    pub unixsocketperm: u32,
    /// PEM file with the server's certificate, followed by intermediate certificates. The TLS files are read again
    /// when they change
    #[arg(long, env = "SLOTCASK_TLS_CERT_FILE", value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// PEM file with the private key of the certificate
    #[arg(long, env = "SLOTCASK_TLS_KEY_FILE", value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// PEM file with the authorities that sign the certificates of clients
    #[arg(long, env = "SLOTCASK_TLS_CA_CERT_FILE", value_name = "FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// File with revocation lists, in PEM or DER. Clients with a certificate in them are refused
    #[arg(long, env = "SLOTCASK_TLS_CRL_FILE", value_name = "FILE")]
    pub tls_crl_file: Option<PathBuf>,
    /// Whether clients need a certificate [default: yes with --tls-ca-cert-file, otherwise no]
    #[arg(long, env = "SLOTCASK_TLS_AUTH_CLIENTS", value_name = "WHEN", value_enum)]
    pub tls_auth_clients: Option<AuthClients>,
    /// Cask table with the keys, created if missing
    #[arg(long, env = "SLOTCASK_TABLE", value_name = "NAME", default_value = "keys")]
    pub table: String,
    /// File with the secret, which clients send with AUTH
    #[arg(long, env = "SLOTCASK_SECRET_FILE", value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// File with the keys that encrypt the files in DIR and the backups; see docs/operating/ENCRYPTION.md
    // Replaces the common option, so that the configuration file can set it.
    #[arg(long, env = "SLOTCASK_KEY_FILE", value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// TOML file with these options, by their names
    #[arg(long, env = "SLOTCASK_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Address and port for the status page, /metrics (Prometheus), /healthz and /readyz; no secret protects them
    #[arg(long, env = "SLOTCASK_METRICS", value_name = "ADDRESS", value_parser = parse_address)]
    pub metrics: Option<SocketAddr>,
    /// Address and port for followers. Addresses other than loopback need a secret, which followers must have too
    #[arg(long, env = "SLOTCASK_REPLICATE", value_name = "ADDRESS", value_parser = parse_address)]
    pub replicate: Option<SocketAddr>,
    /// Follow the leader at this address (the leader's --replicate). The store is then a read-only copy
    #[arg(long, env = "SLOTCASK_LEADER_ADDR", value_name = "HOST:PORT", value_parser = parse_host_port)]
    pub leader_addr: Option<String>,
    /// Remove an outdated copy before the leader sends a new copy, so that the disk never holds both. Until the new
    /// copy is complete, the follower cannot be read or promoted
    #[arg(long, env = "SLOTCASK_REPLACE_COPY")]
    pub replace_copy: bool,
    /// Number of followers that must have a write before it is answered
    #[arg(long, env = "SLOTCASK_SYNC_REPLICAS", value_name = "N", default_value = "0")]
    pub sync_replicas: usize,
    /// What a follower must have done with a write to count for --sync-replicas and WAIT: synced it (durable), or
    /// applied it (received)
    #[arg(long, env = "SLOTCASK_SYNC_LEVEL", value_name = "LEVEL", default_value = "durable", value_parser = parse_sync_level)]
    pub sync_level: slotcask::SyncLevel,
    /// Timeout for the followers of --sync-replicas. After it, the write is answered with UNKNOWN, and stays on the
    /// leader. Later writes get NOREPLICAS and do not run, until the followers have it
    #[arg(long, env = "SLOTCASK_REPLICA_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub replica_timeout: Duration,
    /// Old log to keep even if no known follower lacks it. The store remembers this [default: 0]
    #[arg(long, env = "SLOTCASK_HISTORY_SIZE", value_name = "SIZE", value_parser = parse_size, conflicts_with = "cluster")]
    pub history_size: Option<u64>,
    /// Maximum old log to keep for followers that lack it. The store remembers this [default: auto, which is the size of
    /// the data, and at least four logs]
    #[arg(long, env = "SLOTCASK_HISTORY_LIMIT", value_name = "SIZE", value_parser = parse_history_limit, conflicts_with = "cluster")]
    pub history_limit: Option<HistoryLimit>,
    /// Run as a member of a cluster with these founding members, given by their peer addresses. DIR holds the member's
    /// files. One founding member may start with an existing store, which becomes the cluster's initial data
    #[arg(long, env = "SLOTCASK_CLUSTER", value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = parse_host_port)]
    pub cluster: Vec<String>,
    /// Address of this member in the list; default: the first address that belongs to this machine and is free
    #[arg(long, env = "SLOTCASK_ADVERTISE", value_name = "HOST:PORT", value_parser = parse_host_port)]
    pub advertise: Option<String>,
    /// Local address and port to listen on for other members, if a NAT or a proxy forwards the address of --advertise
    #[arg(long, env = "SLOTCASK_CLUSTER_LISTEN", value_name = "ADDRESS", value_parser = parse_address)]
    pub cluster_listen: Option<SocketAddr>,
    /// File with the secret that the members of the cluster share
    #[arg(long, env = "SLOTCASK_CLUSTER_SECRET_FILE", value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
    /// Maximum size of a member's log. When it is half full, the member removes old entries
    #[arg(long, env = "SLOTCASK_CLUSTER_LOG_SIZE", value_name = "SIZE", default_value = "2G", value_parser = parse_log_size)]
    pub cluster_log_size: u64,
    /// Interval of the leader's heartbeats, from 10ms to 500ms. A round trip between members must take less than 4
    /// intervals. A failover takes about 16 times as long
    #[arg(long, env = "SLOTCASK_CLUSTER_HEARTBEAT", value_name = "TIME", default_value = "100ms", value_parser = parse_heartbeat)]
    pub cluster_heartbeat: Duration,
    /// Time in which an existing cluster can claim an empty founder, up to 1m. Shorten it only in tests [default: 2500ms]
    #[arg(long, env = "SLOTCASK_CLUSTER_FOUNDING_DELAY", value_name = "TIME", value_parser = parse_founding_delay)]
    pub cluster_founding_delay: Option<Duration>,
    /// Address and port for Redis Sentinel clients, which ask there for the current leader; open to all without --sentinel-auth
    #[arg(long, env = "SLOTCASK_SENTINEL", value_name = "ADDRESS", value_parser = parse_address)]
    pub sentinel: Option<SocketAddr>,
    /// Name under which Sentinel clients look up the cluster
    #[arg(long, env = "SLOTCASK_SENTINEL_NAME", value_name = "NAME", default_value = "slotcask", value_parser = parse_word)]
    pub sentinel_name: String,
    /// Speak the protocol of Redis Cluster, as the owner of all hash slots. Clusters with this option can share them: see
    /// `slotcask group`
    #[arg(long, env = "SLOTCASK_REDIS_CLUSTER")]
    pub redis_cluster: bool,
    /// Own no hash slots until `slotcask group add`, and serve after a restart only once another group has answered
    #[arg(long, env = "SLOTCASK_REDIS_CLUSTER_JOIN")]
    pub redis_cluster_join: bool,
    /// Address to which cluster clients are sent, behind a NAT or a mapped port; default: that of --listen
    #[arg(long, env = "SLOTCASK_REDIS_CLUSTER_ANNOUNCE", value_name = "HOST:PORT", value_parser = parse_announced)]
    pub redis_cluster_announce: Option<String>,
    /// Directory or s3://bucket/prefix for the backups of BGSAVE
    #[arg(long, env = "SLOTCASK_BACKUPS", value_name = "DIR|URL")]
    pub backups: Option<PathBuf>,
    /// Threads that run commands; default: one fewer than the cores, or one per core in a cluster
    #[arg(long, env = "SLOTCASK_THREADS", value_name = "N", value_parser = parse_count)]
    pub threads: Option<NonZeroUsize>,
    /// Use epoll for sockets, even if the kernel has io_uring
    #[arg(long, env = "SLOTCASK_NO_IO_URING")]
    pub no_io_uring: bool,
    /// Memory for recently read values [default: up to a quarter of the memory]
    #[arg(long, env = "SLOTCASK_VALUE_CACHE", value_name = "SIZE", value_parser = parse_size)]
    pub value_cache: Option<u64>,
    /// Maximum size of all keys and values, such as 1G; 0: no limit; see docs/library/CACHE.md
    #[arg(long, env = "SLOTCASK_MAXMEMORY", value_name = "SIZE", default_value = "0", value_parser = parse_size)]
    pub maxmemory: u64,
    /// Eviction policy at --maxmemory: allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu,
    /// volatile-random or volatile-ttl. With noeviction, writes are refused
    #[arg(long, env = "SLOTCASK_MAXMEMORY_POLICY", value_name = "NAME", default_value_t = Policy::default())]
    pub maxmemory_policy: Policy,
    /// Classes of keyspace events, in the letters of Redis; empty: none
    #[arg(long, env = "SLOTCASK_NOTIFY_KEYSPACE_EVENTS", value_name = "CLASSES", default_value_t = Notifications::default().to_string(), value_parser = parse_events)]
    pub notify_keyspace_events: String,
    /// Name of the server in HELLO. The cache of redis-py demands redis
    #[arg(long, env = "SLOTCASK_SERVER_NAME", value_name = "NAME", default_value = "slotcask", value_parser = ["slotcask", "redis"])]
    pub server_name: String,
    /// Maximum number of connections
    #[arg(long, env = "SLOTCASK_CLIENTS_MAX", value_name = "N", default_value = "10000", value_parser = parse_count)]
    pub clients_max: NonZeroUsize,
    /// Maximum size of a command
    #[arg(long, env = "SLOTCASK_REQUEST_MAX", value_name = "SIZE", default_value = "64M", value_parser = parse_limit)]
    pub request_max: usize,
    /// Maximum number of arguments of one command
    #[arg(long, env = "SLOTCASK_ARGUMENTS_MAX", value_name = "N", default_value = "1048576", value_parser = parse_count)]
    pub arguments_max: NonZeroUsize,
    /// Maximum size of an answer
    #[arg(long, env = "SLOTCASK_ANSWER_MAX", value_name = "SIZE", default_value = "64M", value_parser = parse_limit)]
    pub answer_max: usize,
    /// Maximum size of a client's unread answers. At this limit, its further commands wait until the client reads
    /// answers
    #[arg(long, env = "SLOTCASK_ANSWERS_MAX", value_name = "SIZE", default_value = "1G", value_parser = parse_limit)]
    pub answers_max: usize,
    /// Maximum memory for commands and answers of all clients, in addition to 64 KiB for each
    #[arg(long, env = "SLOTCASK_BUFFERS_MAX", value_name = "SIZE", default_value = "1G", value_parser = parse_limit)]
    pub buffers_max: usize,
    /// Timeout for receiving a whole command after its first byte, and for authenticating; 0s: no limit
    #[arg(long, env = "SLOTCASK_REQUEST_TIMEOUT", value_name = "TIME", default_value = "60s", value_parser = parse_time_limit)]
    pub request_timeout: Duration,
    /// Timeout for a client that reads none of its answers; 0s: no limit
    #[arg(long, env = "SLOTCASK_ANSWER_TIMEOUT", value_name = "TIME", default_value = "60s", value_parser = parse_time_limit)]
    pub answer_timeout: Duration,
    /// Close connections after this time without a command; 0s: never
    #[arg(long, env = "SLOTCASK_IDLE_TIMEOUT", value_name = "TIME", default_value = "0s", value_parser = parse_time_limit)]
    pub idle_timeout: Duration,
    /// Maximum time of a script. After it, the script is ended and writes nothing
    #[arg(long, env = "SLOTCASK_SCRIPT_TIME", value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub script_time: Duration,
    /// Maximum memory of a script
    #[arg(long, env = "SLOTCASK_SCRIPT_MEMORY", value_name = "SIZE", default_value = "256M", value_parser = parse_limit)]
    pub script_memory: usize,
    /// Shutdown grace period for followers that lack records, and again for the archive; SHUTDOWN NOW does not wait
    #[arg(long, env = "SLOTCASK_SHUTDOWN_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub shutdown_timeout: Duration,
    /// Shutdown grace period for connections
    #[arg(long, env = "SLOTCASK_DRAIN_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub drain_timeout: Duration,
    /// Format of log lines on standard error
    #[arg(long, env = "SLOTCASK_LOG_FORMAT", value_name = "FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Filter of log lines: a level, or levels by module, such as info,slotcask_log=debug
    #[arg(long, env = "RUST_LOG", value_name = "FILTER", default_value = "info")]
    pub log_filter: String,
    /// The continuous archive
    #[command(flatten)]
    pub archive: super::archiving::ArchiveArgs,
    /// Users of Redis clients
    #[command(flatten)]
    pub users: super::users::UserArgs,
    /// The port for etcd's API
    #[command(flatten)]
    pub etcd: super::etcd::EtcdArgs,
    /// Users of etcd's API
    #[command(flatten)]
    pub etcd_auth: super::etcd_auth::EtcdAuthArgs,
}

impl ServeArgs {
    /// Limit of the value cache now.
    pub fn value_cache(&self) -> u64 {
        self.value_cache.unwrap_or_else(|| CachePool::of_process().limit() as u64)
    }

    /// Sets the cache of the served store. By default, a server keeps more unread values in memory than the library:
    /// clients of etcd's API list many keys at once, and expect them to be there.
    pub fn with_cache(&self, options: Options) -> Options {
        // Measured before the first store takes memory.
        static LIMIT: LazyLock<u64> = LazyLock::new(|| {
            let limits = [FreeMemory::now().map(|free| free.bytes), resident_limit()];
            limits.into_iter().flatten().min().unwrap_or(u64::MAX)
        });
        let usual = if self.etcd.is_on() { 1 << 30 } else { 256 << 20 };
        let unread = if *LIMIT < 2 << 30 { (*LIMIT / 8).max(64 << 20) } else { usual };
        match self.value_cache {
            Some(bytes) => options.value_cache(bytes),
            None => options.shared_cache(CachePool::of_process(), unread),
        }
    }

    /// Returns whether Redis clients can connect.
    pub const fn has_redis_port(&self) -> bool {
        self.listen.is_some() || self.tls_listen.is_some() || self.unixsocket.is_some()
    }

    /// The client address to advertise to other servers and their users. Prefers the address without TLS, unless only
    /// the TLS address is reachable from other machines.
    pub fn address_for_others(&self) -> SocketAddr {
        let is_local = |address: SocketAddr| address.ip().is_loopback();
        let tls = self.tls_listen.filter(|tls| !is_local(*tls));
        let plain = self.listen.filter(|plain| tls.is_none() || !is_local(*plain));
        plain.or(self.tls_listen).unwrap_or(SocketAddr::from(([127, 0, 0, 1], 0)))
    }

    /// The port for cluster clients with TLS, if the others get the plain one. Behind a NAT, only the announced one is known.
    pub fn second_port(&self) -> Option<u16> {
        let reported = Some(self.address_for_others()).filter(|it| Some(*it) == self.listen)?;
        let tls = self.tls_listen.filter(|_| self.redis_cluster_announce.is_none())?;
        (tls.ip().is_loopback() == reported.ip().is_loopback()).then_some(tls.port())
    }
}

/// Parses the word `none`, or an address as [`parse_address`] does.
fn parse_listen(text: &str) -> Result<Option<SocketAddr>, String> {
    if text == "none" { Ok(None) } else { parse_address(text).map(Some) }
}

/// Parses an address and port to listen on. A bare port means 127.0.0.1.
pub fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let port = text.strip_prefix("localhost:").unwrap_or(text).parse::<u16>();
    port.map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
        .or_else(|_| text.parse())
        .map_err(|_| "an IP address and port, such as 127.0.0.1:6379, or a port".to_owned())
}

/// Parses the address of a leader: a host name or an IP address, and a port.
fn parse_host_port(text: &str) -> Result<String, String> {
    let port = text.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port);
    match port.map(str::parse::<u16>) {
        Some(Ok(1..)) => Ok(text.to_owned()),
        _ => Err("host and port, such as db1.example:7070 or [::1]:7070".to_owned()),
    }
}

/// As [`parse_host_port`], for an address that stands between spaces in the answers to clients.
fn parse_announced(text: &str) -> Result<String, String> {
    let is_any = text.parse().is_ok_and(|it: std::net::SocketAddr| it.ip().is_unspecified());
    if is_any || text.contains(['/', '@']) {
        return Err("the host and port at which clients reach this server, such as db1:6379".into());
    }
    parse_word(&parse_host_port(text)?)
}

/// Parses a name without spaces, because messages use spaces as separators.
fn parse_word(text: &str) -> Result<String, String> {
    let is_word = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    if is_word {
        Ok(text.to_owned())
    } else {
        Err("a name without spaces, such as mymaster".to_owned())
    }
}

/// Parses the permissions of a file.
fn parse_mode(text: &str) -> Result<u32, String> {
    let mode = u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8)
        .ok()
        .filter(|mode| (1..=0o777).contains(mode));
    mode.ok_or_else(|| "an octal number from 1 to 777, such as 770".to_owned())
}

/// Parses a count of at least 1.
pub fn parse_count(text: &str) -> Result<NonZeroUsize, String> {
    text.parse().map_err(|_| "a whole number, at least 1".to_owned())
}

/// Parses a memory limit between 1K and 4G.
fn parse_limit(text: &str) -> Result<usize, String> {
    let size = parse_size(text)?;
    let fits = (1 << 10..=4 << 30).contains(&size);
    if fits { Ok(size as usize) } else { Err("a size from 1K to 4G".to_owned()) }
}

fn parse_heartbeat(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    match interval.as_millis() {
        10..=500 => Ok(interval),
        _ => Err("a heartbeat interval is between 10ms and 500ms".to_owned()),
    }
}

fn parse_founding_delay(text: &str) -> Result<Duration, String> {
    let delay = parse_duration(text)?;
    if delay > Duration::from_secs(60) { Err("at most 1m".to_owned()) } else { Ok(delay) }
}

/// Parses the size of a member's log, which must have room for some of the largest entries.
fn parse_log_size(text: &str) -> Result<u64, String> {
    let size = parse_size(text)?;
    if size >= 256 << 20 { Ok(size) } else { Err("a size of at least 256M".to_owned()) }
}

fn parse_events(text: &str) -> Result<String, &'static str> {
    Notifications::default().set(text.as_bytes()).map(|()| text.to_owned())
}

/// The value of `--history-limit`; `None` for `auto`.
#[derive(Debug, Clone, Copy)]
pub struct HistoryLimit(pub Option<u64>);

fn parse_history_limit(text: &str) -> Result<HistoryLimit, String> {
    let size = (text != "auto").then(|| parse_size(text)).transpose();
    size.map(HistoryLimit).map_err(|error| format!("{error}; or give auto"))
}

fn parse_sync_level(text: &str) -> Result<slotcask::SyncLevel, &'static str> {
    match text {
        "durable" => Ok(slotcask::SyncLevel::Durable),
        "received" => Ok(slotcask::SyncLevel::Received),
        _ => Err("the levels are durable and received"),
    }
}
