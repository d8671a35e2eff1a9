//! Failures of an import or export.

use crate::Stage;
use slotcask_rdb::Cause;
use std::fmt;

/// Bytes of a key that a message shows.
const KEY_SHOWN_MAX: usize = 100;

/// One of the two servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The server that is read.
    Source,
    /// The server that is written.
    Target,
}

impl fmt::Display for Side {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if *self == Self::Source { "the source" } else { "the target" })
    }
}

/// Failure of an import or export.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The dump is damaged, or has a value that is not supported.
    #[error(transparent)]
    Dump(#[from] slotcask_rdb::Error),
    /// A key exceeds a limit of the target.
    #[error("{key} {reason}")]
    Limit {
        /// Description of the key.
        key: String,
        /// The limit, as the rest of a sentence.
        reason: String,
    },
    /// A value is too large for a target that keeps each value in one row.
    #[error("{key} exceeds {max} bytes, and the target cannot split values into parts")]
    Unsplit {
        /// Description of the key.
        key: String,
        /// The limit.
        max: usize,
    },
    /// The target's options, or the servers that copy it, rule out a key.
    #[error("the target cannot take {key}: {reason}")]
    Unable {
        /// Description of the key.
        key: String,
        /// The cause, which names what to change.
        reason: String,
    },
    /// A collection has a member twice.
    #[error("the dump is damaged: {0} has a member twice")]
    Repeated(String),
    /// The server lacks the commands for imports and exports.
    #[error("{0} is not `slotcask serve`, or an older one")]
    Foreign(Side),
    /// The target is a follower.
    #[error("the target is read-only")]
    ReadOnly,
    /// The target has this number of keys.
    #[error("the target is not empty: it has {0} keys")]
    NotEmpty(u64),
    /// A connection failed, timed out, or carried another protocol.
    #[error("the connection to {0} failed: {1}")]
    Lost(Side, std::io::Error),
    /// A server answered with an error.
    #[error("{side} refused {what}: {answer}")]
    Refused {
        /// The server.
        side: Side,
        /// The command, and its key.
        what: String,
        /// The server's error.
        answer: String,
    },
    /// The source refused `PSYNC` with this answer.
    #[error("the source cannot be followed, because it refused PSYNC: {0}")]
    NoReplication(String),
    /// The source has discarded commands that were not received.
    #[error("the connection to the source broke, and it no longer has the writes since then")]
    Gap,
    /// At the cut-over, the source's stream of commands is not the one that was replayed.
    #[error("the source has restarted or was replaced, and its writes since then are missing")]
    OtherHistory,
    /// A temporary file, or the file of an export, failed.
    #[error("a file failed: {0}")]
    File(#[from] std::io::Error),
    /// The user asked to stop.
    #[error("interrupted")]
    Interrupted,
}

impl Error {
    /// Advice for the user of the command line. `stage` is the last one that has begun, if its effects stay in the
    /// target.
    #[must_use]
    pub fn advice(&self, stage: Option<Stage>) -> String {
        const CHANGE: &str = "remove or change this key in Redis, and import again";
        const AGAIN: &str = "use another copy of the dump, or import from the running server";
        let advice = match self {
            Self::Dump(error) => match error.cause {
                Cause::NotRdb => {
                    "name a file that SAVE, BGSAVE or `redis-cli --rdb` has written, and unpack it if it is compressed"
                }
                Cause::Version(_) | Cause::UnknownType(_) => "use a newer release of slotcask",
                Cause::Trailing => "start redis-server on this file, and import from its address",
                Cause::FieldExpiry => {
                    "run HPERSIST for its fields in Redis, or remove the key, and import again"
                }
                Cause::Module(_) | Cause::TooLong { .. } => CHANGE,
                Cause::Unsupported(_) => "remove them in Redis, and import again",
                _ => AGAIN,
            },
            Self::Limit { .. } => CHANGE,
            Self::Unsplit { .. } => {
                "import into a store with one shard; in a cluster, upgrade all members first"
            }
            Self::Unable { .. } => "change this at the target, and import again",
            Self::Repeated(_) => AGAIN,
            Self::Foreign(Side::Target) => {
                "name the dump or the Redis server first, and the slotcask server second"
            }
            Self::Foreign(Side::Source) => "for a Redis server, use `redis-cli --rdb FILE`",
            Self::ReadOnly => "name its leader",
            Self::NotEmpty(_) => "--flush removes its keys first, and --merge keeps them",
            Self::Refused { side: Side::Source, answer, .. } if answer.starts_with("NOAUTH") => {
                "give its password: --source-secret-file FILE for an import, --secret-file FILE for an export"
            }
            Self::Refused { answer, .. } if answer.starts_with("NOAUTH") => {
                "give the server's secret: --secret-file FILE, or SLOTCASK_SECRET"
            }
            Self::Refused { side: Side::Target, answer, .. }
                if answer.starts_with("ERR unknown") =>
            {
                "change the client of Redis that uses this command"
            }
            Self::Lost(..) | Self::Refused { .. } => "see the log of that server",
            Self::NoReplication(_) => {
                "allow PSYNC and REPLCONF for this user; or stop the clients of the source, and leave out --follow"
            }
            Self::Gap => "unless Redis has restarted, raise its repl-backlog-size",
            Self::OtherHistory => "do not move the clients yet",
            Self::File(_) => "check the disk; TMPDIR selects the directory for temporary files",
            Self::Interrupted => "run the same command again",
        };
        let state = match (stage, self) {
            (None | Some(Stage::Download | Stage::Check), _) => return advice.to_owned(),
            (Some(Stage::Load), _) | (_, Self::Lost(Side::Target, _)) => {
                "only a part of the import"
            }
            _ => "the source's keys, but may lack its last writes",
        };
        format!("{advice}. The target has {state}: --flush starts over")
    }
}

/// Describes a key for a message.
pub fn describe(database: u64, key: &[u8]) -> String {
    let shown = key[..key.len().min(KEY_SHOWN_MAX)].escape_ascii();
    format!("key \"{shown}\" of database {database}")
}
