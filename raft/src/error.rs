//! Errors of Raft logs, state machines and nodes.

use crate::ids::{GroupId, LogId, Vote};
use slotcask_io::IoError;
use slotcask_log::LogError;
use std::path::PathBuf;
use std::sync::Arc;

/// Result of an operation on a Raft log.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of a Raft log, a state machine or a node. A refused call has changed nothing.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The vote contradicts the saved one.
    #[error("the vote for {given} contradicts the saved one: {saved}")]
    VoteReversal {
        /// The saved vote.
        saved: Vote,
        /// The refused vote.
        given: Vote,
    },
    /// The log id is not greater than the one before it.
    #[error("log id {given} is not greater than {last}: truncate the log first")]
    LogIdReversal {
        /// The previous id.
        last: LogId,
        /// The refused id.
        given: LogId,
    },
    /// The entry leaves a gap.
    #[error("the entry at index {given} leaves a gap: the next index is {expected}")]
    Gap {
        /// The next index.
        expected: u64,
        /// The refused index.
        given: u64,
    },
    /// Committed entries cannot be truncated.
    #[error("the log cannot be truncated from index {from} on: it is committed up to {committed}")]
    TruncateCommitted {
        /// The last committed entry.
        committed: LogId,
        /// First index to truncate.
        from: u64,
    },
    /// The commit lies beyond the end of the log.
    #[error("{given} cannot be committed: the log ends at {last:?}")]
    CommitBeyondLast {
        /// The end of the log.
        last: Option<LogId>,
        /// The refused id.
        given: LogId,
    },
    /// The entry at this index has another term.
    #[error("this log does not have the entry {given}, but {stored} at its index")]
    Conflict {
        /// The entry at that index.
        stored: LogId,
        /// The id that was given.
        given: LogId,
    },
    /// No entry has this index.
    #[error(
        "no entry has index {index}: the log has entries from {first} up to, not including, {end}"
    )]
    IndexNotFound {
        /// The requested index.
        index: u64,
        /// First index in the log.
        first: u64,
        /// Index after the last.
        end: u64,
    },
    /// The state contradicts the entries in the log.
    #[error("the state contradicts the entries of this log: {reason}")]
    StateMismatch {
        /// Description of the contradiction.
        reason: String,
    },
    /// The input exceeds its limit.
    #[error("{what} of {size} bytes is too large: the limit is {max}")]
    TooLarge {
        /// The kind of input, such as "an entry".
        what: &'static str,
        /// Size of the input in bytes.
        size: usize,
        /// Limit in bytes.
        max: usize,
    },
    /// The log has reached `size_max`, and no entry can be freed until a group purges.
    #[error(
        "the log is full ({size} bytes): group {} holds the oldest entries, from index {from} on. Take a snapshot and purge them, or raise `size_max`",
        holder.0
    )]
    Full {
        /// Limit of the log in bytes.
        size: u64,
        /// The group with the oldest entries.
        holder: GroupId,
        /// First index of that group.
        from: u64,
    },
    /// An earlier write or sync failed. The log accepts no writes until it is opened again.
    #[error("the log is poisoned by an earlier failure, open it again: {cause}")]
    Poisoned {
        /// Text of the earlier failure.
        cause: Arc<str>,
    },
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    /// A flush callback called a method that may wait for a flush.
    #[error(
        "a flush callback called a method that may wait for a flush: call it from another thread"
    )]
    InCallback,
    /// The log is open, in another process or in this one.
    #[error("{} is open in another process, or in this one", path.display())]
    Locked {
        /// Directory of the log.
        path: PathBuf,
    },
    /// The wait for an entry to be applied timed out.
    #[error("the entry at index {index} was not applied in time; the last one is {last:?}")]
    TimedOut {
        /// The index that was waited for.
        index: u64,
        /// Last applied entry.
        last: Option<LogId>,
    },
    /// A former leader sent a snapshot.
    #[error("a leader of term {given} sent a snapshot, but the current term is {known}")]
    StaleTerm {
        /// Highest known term of a leader.
        known: u64,
        /// The refused term.
        given: u64,
    },
    /// The snapshot has no new entries.
    #[error("the snapshot ends with {given:?}, but {last:?} is already applied")]
    OldSnapshot {
        /// Last entry in the snapshot.
        given: Option<LogId>,
        /// Last applied entry.
        last: Option<LogId>,
    },
    /// The snapshot was not offered, or is not complete.
    #[error("this snapshot was not offered, or is not complete: offer it again")]
    UnknownSnapshot,
    /// This node is not the leader.
    #[error("this node is not the leader: {}", leader.map_or_else(|| "an election is under way, try again".to_owned(), |leader| format!("ask node {leader}")))]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<u64>,
    },
    /// This member has lost an earlier log, or runs on an old copy of it. Under its old id it could help elect a leader
    /// that lacks acknowledged writes.
    #[error(
        "node {id} had another log before, or this is an old copy of it, so it lacks votes and entries: start an empty directory as a new node, with an id that was never used, add it with `add_learner` and \
         `set_voters`, and leave node {id} out of the voters"
    )]
    LostLog {
        /// Id of the node that lost its log.
        id: u64,
    },
    /// The member cannot found or join a cluster with these options or this directory.
    #[error("this member cannot take part: {reason}")]
    Founding {
        /// The reason and the remedy.
        reason: String,
    },
    /// The member did not join a cluster with a leader before the timeout.
    #[error("this member is not ready: {reason}")]
    NotReady {
        /// The members that this member is waiting for, and why.
        reason: String,
    },
    /// The member was stopped.
    #[error("this member of the cluster was stopped")]
    Stopped,
    /// The disk of the leader is nearly full. The request had no effect.
    #[error(
        "the disk of the leader is nearly full, and the cluster takes no writes: free some space there, or delete keys"
    )]
    DiskLow,
    /// This member has stopped, because its own disk is full.
    #[error(
        "this member has stopped, because the disk of {} is full: free some space, and start it again with the same directory ({cause})",
        dir.display()
    )]
    DiskFull {
        /// Directory of the member.
        dir: PathBuf,
        /// Text of the failure.
        cause: String,
    },
    /// The log of the leader is full until its oldest entries are purged. The request had no effect.
    #[error(
        "the Raft log of the leader is full, and the write was not applied: retry; if this lasts, check the leader's disk, or raise the size of the log (--cluster-log-size)"
    )]
    LogFull,
    /// This member's clock differs from the majority of members. The cluster uses the majority's time.
    #[error(
        "the clock of this member is {} s {} that of most members, whose time the cluster uses: set the clock",
        offset_ms.unsigned_abs() / 1000,
        if *offset_ms > 0 { "ahead of" } else { "behind" }
    )]
    ClockOff {
        /// Milliseconds by which the clock is ahead; negative if it is behind.
        offset_ms: i64,
    },
    /// The watch position is not valid on this cluster.
    #[error("this watch position is not valid on this cluster: {reason}")]
    Position {
        /// The reason and the remedy.
        reason: &'static str,
    },
    /// An error of the underlying store. Those of indexes, queues and migrations have the variants below, so that a program
    /// matches them in the same way on a store and on a cluster.
    #[error(transparent)]
    Store(slotcask::Error),
    /// See [`slotcask::Error::Duplicate`].
    #[error("{}", self.to_store())]
    #[expect(missing_docs, reason = "the store's error describes the fields")]
    Duplicate { table: Box<str>, index: Box<str>, key: Box<str>, owner: Box<str>, row: Box<str> },
    /// See [`slotcask::Error::IndexNotDeclared`].
    #[error("{}", self.to_store())]
    #[expect(missing_docs, reason = "the store's error describes the fields")]
    IndexNotDeclared { table: String, index: Option<(String, u32)> },
    /// See [`slotcask::Error::IndexBuilding`].
    #[error("{}", self.to_store())]
    #[expect(missing_docs, reason = "the store's error describes the fields")]
    IndexBuilding { table: String, index: String },
    /// See [`slotcask::Error::IndexChanged`].
    #[error("{}", self.to_store())]
    #[expect(missing_docs, reason = "the store's error describes the fields")]
    IndexChanged { table: String, index: String, reason: String },
    /// See [`slotcask::Error::Migrated`].
    #[error("{}", self.to_store())]
    #[expect(missing_docs, reason = "the store's error describes the fields")]
    Migrated { table: String },
    /// See [`slotcask::Error::JobLost`].
    #[error("{}", self.to_store())]
    #[expect(missing_docs, reason = "the store's error describes the fields")]
    JobLost { queue: String, id: String, attempt: u32 },
    /// Some members run a release that lacks a feature, or have not answered yet. Nothing has changed.
    #[error(
        "{what} needs this release on all members: upgrade and start, or remove, {}",
        members.join(", ")
    )]
    NotUpgraded {
        /// The refused call.
        what: &'static str,
        /// Addresses of these members.
        members: Vec<String>,
    },
    /// The consensus library failed. A write may have been applied, or may still be.
    #[error("{action}: {reason}")]
    Consensus {
        /// The failed call.
        action: &'static str,
        /// Text of the library's error.
        reason: String,
    },
    /// The state machine failed.
    #[error("the state machine: {0}")]
    Machine(Arc<dyn std::error::Error + Send + Sync>),
    /// The state machine cannot read this command. It was not proposed.
    #[error("the command cannot be applied, and was not proposed: {reason}")]
    InvalidCommand {
        /// The first rule that the command violates.
        reason: String,
    },
    /// The command's time is too far ahead of this node's clock, so the command was not proposed. A replicated store's
    /// time never goes back, so applying it would expire all values with a time to live.
    #[error(
        "the command is dated {given_ms} ms since 1970, and it is {now_ms} here: set the clock of the node that is wrong, and give times in milliseconds"
    )]
    ClockAhead {
        /// Time of the command, milliseconds since 1970.
        given_ms: u64,
        /// Time of this node, milliseconds since 1970.
        now_ms: u64,
    },
    /// The configuration is invalid.
    #[error("{what} cannot be {found}: {rule}")]
    Config {
        /// Name of the invalid field.
        what: &'static str,
        /// The refused value.
        found: u64,
        /// The valid values.
        rule: &'static str,
    },
    /// The options of a member's archive cannot be used.
    #[error("{reason}")]
    Archive {
        /// The error of the archive, with its advice.
        reason: String,
    },
    /// The files are damaged.
    #[error("{} is corrupt: {reason}", path.display())]
    Corrupt {
        /// File or directory.
        path: PathBuf,
        /// The damage and its remedy.
        reason: String,
    },
    /// The underlying log failed.
    #[error(transparent)]
    Log(LogError),
    /// The disk failed.
    #[error(transparent)]
    Io(IoError),
}

impl From<IoError> for Error {
    fn from(error: IoError) -> Self {
        // The errors of encrypted files are the same as for a store.
        match slotcask::Error::from(error) {
            slotcask::Error::Io(error) => Self::Io(error),
            slotcask::Error::Corrupt { path, reason, .. } => Self::Corrupt { path, reason },
            error => Self::Store(error),
        }
    }
}

/// Converts in both directions between the variants that the errors of stores and of clusters have in common.
macro_rules! common {
    ($($variant:ident { $($field:ident),* })*) => {
        impl From<slotcask::Error> for Error {
            fn from(error: slotcask::Error) -> Self {
                match error {
                    $(slotcask::Error::$variant { $($field),* } => Self::$variant { $($field),* },)*
                    error => Self::Store(error),
                }
            }
        }

        /// Lets `?` pass the errors of a cluster to code that was written for a store.
        impl From<Error> for slotcask::Error {
            fn from(error: Error) -> Self {
                match error {
                    $(Error::$variant { $($field),* } => Self::$variant { $($field),* },)*
                    Error::Store(error) => error,
                    Error::Stopped => Self::Closed,
                    error => {
                        let may_be_applied = matches!(error, Error::Consensus { .. });
                        Self::Cluster { reason: error.to_string(), may_be_applied }
                    }
                }
            }
        }
    };
}

common! {
    Duplicate { table, index, key, owner, row }
    IndexNotDeclared { table, index }
    IndexBuilding { table, index }
    IndexChanged { table, index, reason }
    Migrated { table }
    JobLost { queue, id, attempt }
}

impl From<LogError> for Error {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Poisoned { cause } => Self::Poisoned { cause },
            LogError::Io(error) => error.into(),
            error => Self::Log(error),
        }
    }
}

/// The error for an action of a node that has failed.
#[cfg(feature = "openraft")]
pub(crate) fn failed(action: &'static str, reason: impl std::fmt::Display) -> Error {
    Error::Consensus { action, reason: reason.to_string() }
}

impl Error {
    /// An error of a state machine.
    #[must_use]
    pub fn machine(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Machine(Arc::from(error.into()))
    }

    fn to_store(&self) -> slotcask::Error {
        self.clone().into()
    }

    /// True for damage, as opposed to misuse, lack of space and failures of the disk.
    #[must_use]
    pub const fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Log(LogError::Corrupt { .. }))
    }
}
