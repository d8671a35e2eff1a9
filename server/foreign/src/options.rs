//! The options of redis-server and etcd, and their equivalents in `slotcask serve`.

/// Names of options without dashes, and the advice for them.
type Equivalents = &'static [(&'static [&'static str], &'static str)];

const DIRECTORY: &str = "the directory is the first argument: slotcask serve DIR";
const NO_USERS: &str =
    "the store keeps the users: define them with ACL SETUSER, or with --acl-file FILE";
const MESSAGES: &str = "logs go to standard error; --log-format and --log-filter shape them";

const REDIS: Equivalents = &[
    (
        &["requirepass"],
        "use --secret-file FILE or SLOTCASK_SECRET; other users can read a command line",
    ),
    (
        &["masterauth", "primaryauth", "masteruser"],
        "a follower uses the same --secret-file FILE as its leader",
    ),
    (&["aclfile", "user"], NO_USERS),
    (&["bind"], "use --listen ADDRESS:PORT"),
    (&["protected-mode"], "addresses other than loopback always need --secret-file FILE"),
    (&["dir", "dbfilename", "appenddirname", "appendfilename"], DIRECTORY),
    (&["appendonly", "appendfsync"], "leave it out: every write is durable before its answer"),
    (&["save"], "leave it out: every write is durable; --backups DIR is the place for BGSAVE"),
    (
        &["replicaof", "slaveof"],
        "use --leader-addr HOST:PORT, with the --replicate address of a slotcask leader",
    ),
    (&["replica-read-only", "slave-read-only"], "leave it out: followers are always read-only"),
    (&["min-replicas-to-write", "min-slaves-to-write"], "use --sync-replicas N"),
    (
        &["cluster-enabled", "cluster-config-file", "cluster-node-timeout"],
        "use --redis-cluster for its protocol, and --cluster HOST:PORT,.. to replicate with Raft",
    ),
    (&["maxclients"], "use --clients-max N"),
    (&["timeout"], "use --idle-timeout TIME"),
    (&["io-threads"], "use --threads N"),
    (&["databases"], "leave it out: there are always 16 databases"),
    (&["lua-time-limit", "busy-reply-threshold"], "use --script-time TIME"),
    (&["proto-max-bulk-len", "client-query-buffer-limit"], "use --request-max SIZE"),
    (&["client-output-buffer-limit"], "use --answers-max SIZE"),
    (
        &["slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold"],
        "set it with CONFIG SET on the running server",
    ),
    (&["loglevel"], "use --log-filter LEVEL"),
    (&["logfile", "syslog-enabled"], MESSAGES),
    (
        &["daemonize", "pidfile", "supervised"],
        "the server stays in the foreground, and notifies systemd by itself",
    ),
    (&["include"], "use --config FILE, a TOML file"),
    (&["loadmodule"], "there are no modules"),
    (
        &["tls-replication", "tls-cluster"],
        "leave it out: followers and members encrypt with their secret",
    ),
];

const ETCD: Equivalents = &[
    (&["data-dir", "wal-dir"], DIRECTORY),
    (&["listen-client-urls"], "use --etcd ADDRESS:PORT"),
    (&["advertise-client-urls"], "use --etcd-advertise URL"),
    (&["listen-peer-urls"], "use --cluster-listen ADDRESS:PORT"),
    (
        &["initial-advertise-peer-urls", "name"],
        "use --advertise HOST:PORT: the address is the member's name",
    ),
    (&["initial-cluster", "discovery", "discovery-srv"], "use --cluster HOST:PORT,.."),
    (
        &["initial-cluster-state"],
        "leave it out; `slotcask cluster add` adds a member to a running cluster",
    ),
    (&["force-new-cluster"], "use `slotcask cluster reset`"),
    (
        &[
            "initial-cluster-token",
            "peer-cert-file",
            "peer-key-file",
            "peer-trusted-ca-file",
            "peer-client-cert-auth",
            "peer-auto-tls",
        ],
        "members authenticate and encrypt with --cluster-secret-file FILE",
    ),
    (&["cert-file", "auto-tls"], "use --etcd-cert-file FILE"),
    (&["trusted-ca-file", "client-cert-auth"], "use --etcd-trusted-ca-file FILE"),
    (
        &["auth-token"],
        "every member accepts the tokens of the others, so there is no choice of their kind; --etcd-auth-token-ttl TIME sets their life",
    ),
    (&["listen-metrics-urls"], "use --metrics ADDRESS:PORT"),
    (
        &["heartbeat-interval", "election-timeout"],
        "use --cluster-heartbeat TIME; the election timeout follows from it",
    ),
    (
        &["auto-compaction-retention", "auto-compaction-mode"],
        "use --etcd-keep-time TIME, or --etcd-keep-revisions N",
    ),
    (
        &["listen-client-http-urls", "enable-grpc-gateway"],
        "leave it out: each address of --etcd serves gRPC and JSON",
    ),
    (&["cors"], "use --etcd-cors ORIGIN,.."),
    (&["max-request-bytes"], "use --etcd-request-max SIZE"),
    (&["max-txn-ops"], "use --etcd-txn-ops-max N"),
    (
        &["watch-progress-notify-interval", "experimental-watch-progress-notify-interval"],
        "use --etcd-progress-interval TIME",
    ),
    (&["snapshot-count", "max-wals", "max-snapshots"], "use --cluster-log-size SIZE"),
    (&["quota-backend-bytes"], "leave it out: only the disk limits the size"),
    (&["log-level"], "use --log-filter LEVEL"),
    (&["logger", "log-outputs"], MESSAGES),
    (&["config-file"], "use --config FILE, a TOML file"),
];

/// Returns the product that has the option `name`, and the advice for it.
fn find(name: &str) -> Option<(&'static str, &'static str)> {
    let name = name.trim_start_matches('-').replace('_', "-");
    [("redis-server", REDIS), ("etcd", ETCD)].into_iter().find_map(|(product, options)| {
        let (_, advice) = options.iter().find(|(names, _)| names.contains(&name.as_str()))?;
        Some((product, *advice))
    })
}

/// Returns the advice for an option that `serve` lacks, if redis-server or etcd has it.
pub fn advice(name: &str) -> Option<String> {
    find(name).map(|(product, advice)| format!("{name} is an option of {product}: {advice}"))
}

/// Returns the product whose configuration file has this text, and the advice for one of its options.
pub fn of_file(text: &str) -> Option<(&'static str, String)> {
    text.lines().find_map(|line| {
        // A line of TOML has `=` after its name.
        let (name, value) = line.trim().split_once([' ', '\t', ':'])?;
        let (product, _) = find(name).filter(|_| !value.trim_start().starts_with('='))?;
        Some((product, advice(name)?))
    })
}

/// Returns the names of all known options, in groups with the same advice.
pub fn all() -> impl Iterator<Item = (&'static [&'static str], &'static str)> {
    REDIS.iter().chain(ETCD).copied()
}
