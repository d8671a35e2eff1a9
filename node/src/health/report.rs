//! The JSON of `SLOTCASK HEALTH`, `slotcask health --json` and the page's `status.json`.
//!
//! Members of different releases exchange [`Vitals`], so their structs accept missing and unknown fields.

use crate::status::Archive;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Marks an authority of clients among [`Vitals::certificates`].
pub const AUTHORITY: &str = "-ca";

/// A verdict, with the facts behind it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Report {
    pub verdict: Verdict,
    /// The worst problems come first.
    pub problems: Vec<Problem>,
    #[serde(flatten)]
    pub facts: Facts,
    /// Only in `status.json`.
    #[serde(flatten, skip_deserializing)]
    pub details: Option<Details>,
}

/// The JSON form of [`slotcask::Verdict`]. Its number is the value of the metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Healthy,
    Degraded,
    Failing,
}

/// A reason for a verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub verdict: Verdict,
    /// A stable name for scripts, such as `disk_low`.
    pub code: String,
    /// The address of the server that has the problem; `None` for the whole cluster.
    pub server: Option<String>,
    /// The id of the group that has the problem, if it concerns a group as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    pub what: String,
    /// The next step. Commands stand between backticks.
    pub next: String,
}

/// Everything on which a verdict depends.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// The clock of the asked server, in milliseconds since 1970.
    pub time_ms: u64,
    /// All members, by address. Outside of a cluster: the asked server's leader, that server, and its followers.
    pub servers: Vec<Server>,
    /// Set on a member.
    pub cluster: Option<Cluster>,
    /// The reason why the asked member does not answer for the hash slots of its group yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// Number of followers that must confirm each write.
    pub sync_replicas: usize,
    /// The time for which a write waits for them.
    pub replica_timeout_seconds: f64,
    /// The groups of a Redis Cluster, beginning with that of the asked server. A single one that serves is not listed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Group>,
}

/// A group, as the asked server's leader has last heard of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Group {
    pub id: String,
    /// The asked server belongs to it.
    pub asked: bool,
    pub state: GroupState,
    /// The asked server belongs to it, and knows no leader.
    pub leaderless: bool,
    /// Number of its hash slots, and their inclusive ranges.
    pub hash_slots: usize,
    pub ranges: Vec<(u16, u16)>,
    /// Number of the hash slots that move to it. Only the source and the target know of a move.
    pub receiving: usize,
    /// It has the same users as the asked server.
    pub same_users: bool,
    /// Its leader comes first.
    pub members: Vec<GroupMember>,
}

/// The condition of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupState {
    #[default]
    Serving,
    /// It serves, but a recovery is unfinished.
    Recovering,
    /// It serves no keys until a recovery.
    Restored,
    Unreachable,
    /// It has left the others.
    Removed,
}

/// A member of a group.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupMember {
    pub address: String,
    pub clients: Option<String>,
    /// It answers within its group.
    pub up: bool,
}

/// A cluster, as the asked member sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    pub term: u64,
    /// Time since the member learned of its leader, or lost it.
    pub leader_seconds: Option<u64>,
    /// The leader's disk is below its reserve.
    pub refuses_writes: bool,
}

/// The asked server, or one that it knows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// A member's address in its cluster. Other servers have their address for clients, if that is known.
    pub address: String,
    /// A member's address for clients.
    pub clients: Option<String>,
    /// The address at which the asked server follows it, and which its errors name.
    pub replicate: Option<String>,
    /// This server has made the report.
    pub asked: bool,
    pub role: Role,
    /// False for a learner, and outside of a cluster.
    pub votes: bool,
    /// The address of the server whose log it receives, or should receive.
    pub follows: Option<String>,
    /// `None` for a leader, or if unknown.
    pub lag: Option<Lag>,
    /// The asked member's warnings about this one.
    pub warnings: Vec<String>,
    /// Only the asked server and the reachable members of its cluster have them.
    pub vitals: Option<Vitals>,
}

/// The part that a server plays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It has no store yet.
    #[default]
    Starting,
    /// It takes writes, and accepts no followers.
    Single,
    Leader,
    Follower,
    /// A member without a vote.
    Learner,
    /// A voter or a copy that has no leader.
    Waiting,
    Unreachable,
}

/// The distance of a follower or member from its leader.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lag {
    /// Missing records by shard. A member has one number: the missing entries of the Raft log.
    pub records: Vec<u64>,
    /// Age of the oldest missing write.
    pub seconds: f64,
    /// It receives a full copy.
    pub copying: bool,
}

/// A server's measurements of itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    pub version: String,
    pub uptime_seconds: u64,
    /// For how long the store has not answered, or not finished a write.
    pub stuck_seconds: u64,
    /// For how long a member's Raft log has been full.
    pub log_full_seconds: u64,
    /// The reason why the server does not serve yet.
    pub starting: Option<String>,
    /// The problems that [`slotcask::Store::health`] and its counterpart for followers have found.
    pub problems: Vec<Problem>,
    /// An import through this server has ended unfinished.
    pub unfinished_import: bool,
    /// Keys and connections of Redis clients.
    pub keys: u64,
    pub clients: u64,
    /// `--clients-max` leaves no room for another one.
    pub at_clients_max: bool,
    /// `--maxmemory` leaves no room for a write.
    pub at_maxmemory: bool,
    /// `CLIENT PAUSE` stops commands.
    pub paused: bool,
    /// It has a key for encryption. Release 0.3.0 does not tell.
    pub encrypted: Option<bool>,
    /// The number of voters for which a member's cluster was built; 0 if that is unknown.
    pub voters_planned: usize,
    /// The server has etcd's API.
    pub etcd: bool,
    pub etcd_alarm: Option<String>,
    pub disk_free_bytes: Option<u64>,
    pub disk_size_bytes: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
    /// By how much its clock is ahead of most members, of its leader, or of its own store.
    pub clock_offset_ms: i64,
    /// Set with `--archive`.
    pub archive: Option<Archive>,
    pub archive_interval_seconds: f64,
    /// For how long the archiver has had an error.
    pub archive_stalled_seconds: f64,
    /// Set with `--backups`.
    pub backup: Option<Backup>,
    /// Seconds until each certificate ends, by its port: `redis` or `etcd`, with the suffix [`AUTHORITY`] for the
    /// authority of clients. Negative after the end.
    pub certificates: BTreeMap<String, i64>,
    /// Their whole validity in seconds.
    pub certificate_lives: BTreeMap<String, i64>,
    /// The reason why changed TLS files are not in use.
    pub tls_error: Option<String>,
    /// A member's last applied entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<u64>,
    /// The lags of the other members by address, which only their leader knows.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lags: BTreeMap<String, Lag>,
    /// The groups whose set-up differs from this member's, by id. Only a leader knows them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unlike_groups: BTreeMap<String, Setup>,
    /// The worst problem of a leader's group. It ignores other groups, so that no problem echoes between them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_trouble: Option<Verdict>,
}

impl Vitals {
    /// The set-up of this member's group, as it compares with itself.
    pub const fn setup(&self) -> Setup {
        let (archived, encrypted) = (self.archive.is_some(), self.encrypted);
        Setup { archived, encrypted, clock_offset_ms: 0, trouble: None }
    }
}

/// The settings on which all groups should agree, as a group's leader has them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    pub archived: bool,
    pub encrypted: Option<bool>,
    /// By how much its time is ahead of the asked group's; 0 within the tolerance.
    pub clock_offset_ms: i64,
    /// Its [`Vitals::group_trouble`].
    pub trouble: Option<Verdict>,
}

/// The backups of a server.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Backup {
    /// Age of the last complete backup; `None` without one.
    pub age_seconds: Option<u64>,
    /// The error of the last backup, if it failed.
    pub error: Option<String>,
}

/// The figures that only the page shows.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Details {
    /// The largest tables, in descending order.
    pub tables: Vec<Table>,
    /// Number of all tables.
    pub table_count: usize,
    /// One series for each kind of request: `reads`, `writes`, and with `--etcd` also `etcd`.
    pub traffic: Vec<Traffic>,
    /// The times that can be restored, oldest first; `None` without an archive, or until it was read.
    pub restorable: Option<Vec<Span>>,
}

/// A table of the store.
#[derive(Debug, Clone, Serialize)]
pub struct Table {
    pub name: String,
    /// `fixed`, `cask` or `large`.
    pub kind: &'static str,
    /// An estimate for a large table.
    pub rows: u64,
    /// Size of the live rows on disk.
    pub bytes: u64,
    pub memory_bytes: u64,
}

/// The requests of one kind since the start of the server.
#[derive(Debug, Clone, Serialize)]
pub struct Traffic {
    pub name: &'static str,
    /// Number of requests.
    pub total: u64,
    /// Upper bounds of the buckets in microseconds.
    pub bounds_us: Vec<u64>,
    /// Samples of latency in each bucket alone. The last bucket has no bound. A sample may stand for several requests.
    pub counts: Vec<u64>,
}

/// Times in the form of `restore --at`, such as `2026-12-19T14:02:07.417Z`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Span {
    pub from: String,
    pub to: String,
}
