//! Failures of an import or export.

use crate::Stage;
use slotcask_rdb::Cause;
use std::fmt;

/// Bytes of a key that a message shows.
const KEY_SHOWN_MAX: usize = 100;

/// The reason of [`Error::Unable`] for a key outside the target's hash slots.
pub const OTHER_GROUP: &str = "it belongs to another group";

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

/// Failure of [`import_with`](crate::import_with).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// A failure that any import or export can have.
    #[error(transparent)]
    General(#[from] Error),
    /// The target cannot get some of the chosen keys.
    #[error("{first}")]
    Unsupported {
        /// The reason for the first key.
        first: Error,
        /// The number of such keys.
        count: u64,
    },
    /// A manifest or an append-only file breaks the format.
    #[error("{file} is damaged or truncated after byte {offset}")]
    Damaged {
        /// The file.
        file: String,
        /// Bytes before the first invalid line, command or transaction.
        offset: u64,
    },
    /// The named file of an append-only directory cannot be opened.
    #[error("{0}: {1}")]
    Missing(String, std::io::Error),
    /// A write has consequences beyond single keys, which the target cannot reproduce.
    #[error("the source's {name} cannot be replayed: {reason}")]
    Command {
        /// The command.
        name: String,
        /// The cause.
        reason: &'static str,
    },
    /// Slots have moved to or from the source, which is a node of a Redis Cluster.
    #[error("slots of the source have moved, so keys may be missing")]
    Resharded,
    /// Hash slots have moved to or from the target's group.
    #[error("hash slots of the target have moved, so keys may be missing, or expire far too late")]
    Rebalanced,
    /// The target may have other keys, which the past writes of a log could remove.
    #[error(
        "append-only files cannot be merged: their past writes could remove keys of the target"
    )]
    MergedLog,
    /// Only the times of fields show which of them have expired by the end of a log.
    #[error(
        "append-only files need the times to live of fields: without them, expired fields would return"
    )]
    UntimedLog,
    /// A mistyped choice of keys would leave the target empty.
    #[error("the options choose none of the source's keys, so the target was not flushed")]
    NothingChosen,
    /// Another import writes to the target, so this one would repeat or flush its writes.
    #[error("another import is writing to the target: process {process}, from {address}")]
    Rival {
        /// Its process id.
        process: String,
        /// Its address, as the target sees it.
        address: String,
    },
    /// The user objects to a warning.
    #[error("the import has a warning")]
    Warned,
}

impl From<std::io::Error> for ImportError {
    fn from(error: std::io::Error) -> Self {
        Self::General(error.into())
    }
}

impl ImportError {
    /// As [`Error::advice`].
    #[must_use]
    pub fn advice(&self, stage: Option<Stage>) -> String {
        let advice = match self {
            Self::General(error) => return error.advice(stage),
            Self::Unsupported { first, count } => &format!(
                "{}{}. Unsupported keys so far: {count}; --dry-run lists them, and --skip-unsupported leaves them out",
                first.advice(None),
                match first {
                    Error::Dump(_) | Error::Limit { .. } =>
                        ". Files keep the old key until Redis has finished BGSAVE for a dump, or BGREWRITEAOF for append-only files",
                    _ => "",
                }
            ),
            Self::Damaged { .. } => {
                "use another copy; or run `redis-check-aof --fix` on a copy, which drops all later writes"
            }
            Self::Missing(..) => {
                "the import needs all files of the manifest; if Redis has just rewritten them, import again"
            }
            Self::Command { .. } => {
                "import a dump that is newer than this command, or from the running server"
            }
            Self::Resharded => "finish the resharding first, and import each primary again",
            Self::Rebalanced => "finish the moves first, and import into each group again",
            Self::NothingChosen => "check --match, --skip and --database",
            Self::Rival { .. } => {
                "wait for it, or end it with SIGTERM, which begins the cut-over of --follow"
            }
            Self::Warned => "remove its cause, or leave out --strict to accept it",
            Self::UntimedLog => {
                "leave out --drop-field-expiry; or use it with the running Redis server, or with a dump that SAVE has written"
            }
            Self::MergedLog => {
                "leave out --merge; if the target has other keys, import into a new directory, and run `slotcask redis copy DIR HOST:PORT --match '*' --replace`"
            }
        };
        with_state(advice, stage, false)
    }
}

/// Returns whether a value is intact, but has a type that the target lacks.
pub const fn is_unsupported(error: &slotcask_rdb::Error) -> bool {
    matches!(error.cause, Cause::Module(_) | Cause::Unsupported(_))
}

/// Returns whether an answer comes from a group that serves no keys, as after a restore, or before others confirm it.
pub fn is_outage(answer: &str) -> bool {
    answer.starts_with("CLUSTERDOWN") || answer.starts_with("TRYAGAIN")
}

impl Error {
    /// The reason for the refusal of a key, without its name.
    pub(crate) fn reason(self) -> String {
        match self {
            Self::Dump(error) => error.cause.to_string(),
            Self::Limit { reason, .. } => format!("it {reason}"),
            Self::Unsplit { max, .. } => Self::Unsplit { key: "it".into(), max }.to_string(),
            Self::Unable { reason, .. } => Self::Unable { key: "it".into(), reason }.to_string(),
            other => other.to_string(),
        }
    }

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
                Cause::Module(_) | Cause::TooLong { .. } => CHANGE,
                Cause::Unsupported(_) => "remove them in Redis, and import again",
                _ => AGAIN,
            },
            Self::Limit { .. } => CHANGE,
            Self::Unsplit { .. } => "upgrade the target and all its followers or members first",
            Self::Unable { reason, .. } if reason == OTHER_GROUP => {
                "run the command for each group, with --this-group"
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
            Self::Refused { answer, .. } if answer.contains("need RDB version") => {
                "choose one of them with --rdb-version"
            }
            Self::Refused { answer, .. } if answer.starts_with("MOVED") => {
                "hash slots have moved, or the leader has changed: start again for each group"
            }
            Self::Refused { answer, .. } if answer.starts_with("NOPERM") => {
                "give another user, or extend this one's permissions with ACL SETUSER"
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
        with_state(advice, stage, matches!(self, Self::Lost(Side::Target, _)))
    }
}

/// Adds the state of the target to advice.
fn with_state(advice: &str, stage: Option<Stage>, is_target_lost: bool) -> String {
    let state = match (stage, is_target_lost) {
        (None | Some(Stage::Download | Stage::Check), _) => return advice.to_owned(),
        (Some(Stage::Load), _) | (_, true) => "only a part of the import",
        _ => "the source's keys, but may lack its last writes",
    };
    format!("{advice}. The target has {state}: --flush starts over")
}

/// Describes a key for a message.
pub fn describe(database: u64, key: &[u8]) -> String {
    let shown = key[..key.len().min(KEY_SHOWN_MAX)].escape_ascii();
    format!("key \"{shown}\" of database {database}")
}
