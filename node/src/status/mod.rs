//! Status of a store: its role, its progress and its errors. A server sends it as JSON, and `slotcask status` prints
//! it.

mod at_rest;
mod compare;
mod text;

pub use at_rest::of_store;
pub use compare::{Difference, differences};
pub use text::{lag, lines, progress, seconds};

use serde::{Deserialize, Serialize};

/// Prefix of a follower's last error after a failed promotion.
pub const NOT_PROMOTED: &str = "not promoted";

/// Prefix of a leader's last error after a failed hand-over.
pub const NOT_HANDED_OVER: &str = "not handed over";

/// First word of the error for a promotion that would or may lose records.
pub const LOSS: &str = "LOSS";

/// Argument of `SLOTCASK PROMOTE` that accepts the loss.
pub const ACCEPT_LOSS: &str = "ACCEPT-LOSS";

/// End of the error for a backup outside of the directory for backups.
pub const OUTSIDE_BACKUPS: &str = "the server's --backups";

/// The error of a server that has no directory for backups.
pub const NO_BACKUPS: &str = "start the server with --backups DIR, where backups go";

/// End of the error for a backup with the name of an older one.
pub const OTHER_NAME: &str = "give the backup another name";

/// Role of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The store accepts writes.
    #[default]
    Leader,
    /// The store is a copy of a leader's store.
    Follower,
}

/// State of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// No process has the store open.
    #[default]
    Closed,
    /// The store accepts writes.
    Leading,
    /// The whole store is being copied from the leader.
    Copying,
    /// All shards receive the writes of the leader.
    Following,
    /// At least one shard is disconnected and tries to reconnect.
    Connecting,
    /// Replication cannot continue without an operator.
    Failed,
    /// The server is stopping.
    Stopped,
}

/// Status of a store, as `slotcask status --json` prints it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Status {
    /// Whether the store is a leader or a follower.
    pub role: Role,
    /// Current state of the store.
    pub state: State,
    /// Id of the store; `None` before the first copy is complete.
    pub store: Option<String>,
    /// Newest epoch.
    pub epoch: u32,
    /// Id of a follower in the leader's `followers`.
    #[serde(default)]
    pub id: Option<String>,
    /// Replication address of this follower's leader.
    pub leader: Option<String>,
    /// Address on which the leader serves clients, if it reports one.
    #[serde(default)]
    pub leader_clients: Option<String>,
    /// Address on which this server accepts followers.
    pub replicate: Option<String>,
    /// On a promoted leader, the client address of the server that it followed before.
    #[serde(default)]
    pub former_leader: Option<String>,
    /// Whether this follower was the leader until it handed over to its current leader.
    #[serde(default)]
    pub has_led: bool,
    /// The other followers that this server had at that hand-over.
    #[serde(default)]
    pub former_followers: Option<Vec<Replica>>,
    /// Lag in records; `None` if unknown.
    pub lag_records: Option<u64>,
    /// Whether `lag_records` is a lower bound, because the leader's last message is old.
    #[serde(default)]
    pub lag_at_least: bool,
    /// Estimated lag in bytes.
    pub lag_bytes: Option<u64>,
    /// Lag in seconds: the age of the newest leader state that the copy has fully applied.
    pub lag_seconds: Option<f64>,
    /// Progress of the full copy that a follower receives, or of the copies that a leader sends.
    pub copy: Option<Progress>,
    /// The running backup, or else the last one.
    pub backup: Option<Backup>,
    /// The archiver of a server with `--archive`.
    #[serde(default)]
    pub archive: Option<Archive>,
    /// The last error that still persists.
    pub last_error: Option<String>,
    /// Description of the possible loss if this follower is promoted; `None` if it has all records that the leader
    /// reported.
    #[serde(default)]
    pub loss: Option<String>,
    /// The server's `--sync-replicas`, which applies while it leads; `None` for a directory, and in 0.3.0.
    #[serde(default)]
    pub sync_replicas: Option<usize>,
    /// Whether the files, and so the backups, are encrypted.
    #[serde(default)]
    pub encrypted: bool,
    /// Whether the disk has no room for writes, or for the next records of the leader.
    #[serde(default)]
    pub disk_full: bool,
    /// Directory with records that were set aside because the leader lacks them.
    pub aside: Option<String>,
    /// Shards by number.
    pub shards: Vec<Shard>,
    /// Connected followers.
    pub followers: Vec<Replica>,
    /// All epochs, oldest first. Two copies have the same records up to the first epoch that differs.
    pub epochs: Vec<Epoch>,
}

/// Status of an archiver.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Archive {
    /// The archive.
    pub url: String,
    /// `standby`, `starting`, `first_base`, `archiving`, `stalled` or `refused`.
    pub state: String,
    /// The line that the archiver writes.
    pub line: Option<String>,
    /// The newest time that can be restored, if the archiver knows it.
    pub restorable: Option<String>,
    /// Age of that time, or else the time for which the server has led; `None` in standby.
    pub age_seconds: Option<f64>,
    /// Time of the newest base.
    pub base: Option<String>,
    /// Disk space of log that is kept only for its upload.
    pub backlog_bytes: u64,
    /// Bytes that were uploaded in this role.
    pub uploaded_bytes: u64,
    /// How often the archive could not continue its log in this role.
    pub gaps: u64,
    /// The server has expected an archive, has found none, and has begun a new one.
    #[serde(default)]
    pub new: bool,
    /// The error that still persists.
    pub error: Option<String>,
}

/// Progress of a copy.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Progress {
    /// Bytes of copied records.
    pub bytes: u64,
    /// Estimated bytes in total; `None` if unknown.
    pub total_bytes: Option<u64>,
    /// Time since the copy began.
    pub elapsed_seconds: f64,
    /// Estimated remaining time.
    pub left_seconds: Option<f64>,
}

impl Progress {
    /// Estimates the remaining time at a steady pace.
    pub fn new(bytes: u64, total_bytes: Option<u64>, elapsed_seconds: f64) -> Self {
        let left = total_bytes
            .filter(|_| bytes > 0)
            .map(|total| total.saturating_sub(bytes) as f64 * elapsed_seconds / bytes as f64);
        Self { bytes, total_bytes, elapsed_seconds, left_seconds: left }
    }
}

/// Status of a backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Backup {
    /// Directory of the backup.
    pub to: String,
    /// Whether it is still running.
    pub running: bool,
    /// Bytes copied and time taken so far.
    pub progress: Progress,
    /// Last sequence by shard, once it is complete.
    pub sequences: Vec<u64>,
    /// Error, if it failed.
    pub error: Option<String>,
    /// Exit code for that error.
    #[serde(default)]
    pub exit_code: Option<u8>,
    /// Advice for that error.
    #[serde(default)]
    pub help: Option<String>,
}

/// Status of a shard.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Shard {
    /// Number of the shard.
    pub shard: u32,
    /// Last sequence.
    pub sequence: u64,
    /// Last sequence that is durable.
    pub durable: u64,
    /// The error that stopped writes to the shard, if there was one.
    pub poisoned: Option<String>,
    /// Number of damaged records that were found since the store was opened.
    #[serde(default)]
    pub damaged_records: u64,
    /// Connection to the leader, for followers only.
    #[serde(flatten)]
    pub link: Option<Link>,
}

/// Connection of a shard to the leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Link {
    /// Whether the leader is reachable.
    pub connected: bool,
    /// Whether the leader has just shut down cleanly, so that `leader_sequence` is final.
    #[serde(default)]
    pub leader_ended: bool,
    /// Last durable sequence that the leader reported; `None` if unknown.
    pub leader_sequence: Option<u64>,
    /// Lag in records; `None` if unknown.
    pub lag_records: Option<u64>,
    /// Whether `lag_records` is a lower bound.
    #[serde(default)]
    pub lag_at_least: bool,
    /// Estimated lag in bytes.
    pub lag_bytes: Option<u64>,
    /// Lag in seconds: the age of the newest leader state that the shard has fully applied; `None` if unknown.
    pub lag_seconds: Option<f64>,
    /// Time since the leader last answered.
    pub heard_seconds: Option<f64>,
    /// Number of sessions that ended since the follower started.
    pub reconnects: u64,
    /// Bytes of records in the current or most recent full copy.
    pub copied_bytes: u64,
    /// Reason for the end of the last session.
    pub last_error: Option<String>,
}

/// A connected follower, as reported by its leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Replica {
    /// Id of the follower.
    pub id: String,
    /// Remote address of its connection.
    pub address: Option<std::net::SocketAddr>,
    /// Address on which it serves clients, if it reports one.
    #[serde(default)]
    pub clients: Option<std::net::SocketAddr>,
    /// Whether the follower is receiving a full copy, that is, one of its shards has no durable records yet.
    pub copying: bool,
    /// Number of records that are not yet durable on the follower.
    pub lag_records: u64,
    /// Time since its last acknowledgement.
    pub heard_seconds: f64,
    /// Last durable sequence by shard.
    pub durable: Vec<u64>,
}

impl Replica {
    /// Its address for clients, or else the address that it connects from, or else its id.
    pub fn name(&self) -> String {
        self.clients.or(self.address).map_or_else(|| self.id.clone(), |it| it.to_string())
    }

    /// A connected follower acknowledges at least once a second, unless a large frame takes longer.
    pub fn is_silent(&self) -> bool {
        self.heard_seconds > 15.0 && !self.copying
    }
}

/// An epoch: the period from one opening or promotion of the leader to the next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// Number of the epoch.
    pub number: u32,
    /// Reason why the epoch began.
    pub kind: String,
    /// Random id.
    pub id: String,
    /// Start time in milliseconds since 1970.
    pub time_ms: u64,
    /// Last sequence before the epoch, by shard.
    pub cuts: Vec<u64>,
}

impl Epoch {
    /// Lists all epochs of a store.
    pub fn of(history: &slotcask::History) -> Vec<Self> {
        let epochs = history.epochs.iter().map(|epoch| Self {
            number: epoch.number,
            kind: epoch.kind.name().to_owned(),
            id: slotcask::StoreId(epoch.id).to_string(),
            time_ms: epoch.time_ms,
            cuts: epoch.cuts.clone(),
        });
        epochs.collect()
    }
}
