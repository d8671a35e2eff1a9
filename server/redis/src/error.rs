//! Errors of commands. They have the texts of Redis, because some clients compare them.

pub mod denial;

use crate::error::denial::Denial;
use slotcask::Error;
use slotcask_resp::Arguments;
use std::fmt;
use thiserror::Error as ThisError;

/// Maximum bytes of arguments in the error for an unknown command.
const REPEATED: usize = 128;

/// Follows the refusal of writes that exceed a batch.
pub const WHAT_COUNTS: &str = "Each changed key counts with its name and its value. A collection or a string of up to 64 KiB counts with about 250 bytes and twice its name, until such changes add up to 256 MiB more. Nothing was written: change fewer keys at once, or send a pipeline without MULTI";

/// Reason why a command failed.
#[derive(Debug, ThisError)]
#[expect(missing_docs, reason = "the texts describe the variants")]
pub enum CommandError {
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR wrong number of arguments for '{command}' command")]
    ArgumentCount { command: String },
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("WRONGTYPE {0}")]
    Unreadable(Unreadable),
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    #[error("ERR decrement would overflow")]
    DecrementOverflow,
    #[error("ERR invalid expire time in '{command}' command")]
    ExpireTime { command: &'static str },
    #[error("ERR invalid cursor")]
    Cursor,
    #[error("ERR DB index is out of range")]
    Database,
    #[error("NOAUTH Authentication required.")]
    NoSecret,
    #[error("WRONGPASS invalid username-password pair or user is disabled.")]
    WrongSecret,
    #[error("{0}")]
    Denied(Box<Denial>),
    #[error("ERR unknown subcommand '{name}'. Try {command} HELP.")]
    Subcommand { command: String, name: String },
    #[error(
        "ERR the answer has more than {max} bytes (--answer-max); ask for fewer keys or elements, or for a range"
    )]
    AnswerTooLong { max: usize },
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    #[error("ERR the buffers of all clients are full (--buffers-max); try again")]
    BuffersFull,
    /// The command must wait until this number of bytes is free for its answer. Never sent to a client.
    #[error("ERR the answer needs {0} bytes of memory")]
    AnswerMemory(usize),
    /// The command has to wait for the end of `CLIENT PAUSE`. Never sent to a client.
    #[error("ERR commands are paused")]
    Paused,
    /// The command has to wait for the end of a move of its hash slot, or of the member's doubt. Sent only if that takes too long.
    #[error(
        "TRYAGAIN the hash slot moves, or other groups must confirm its owner after a start. The command did not run"
    )]
    Held,
    /// Too few followers can confirm a write. Its whole transaction or script then writes nothing.
    #[error(
        "NOREPLICAS Not enough good replicas to write. Fewer than {0} (--sync-replicas) have an earlier write, so this one did not run"
    )]
    NoReplicas(usize),
    /// An attempt of a blocking command must have no effect. Never sent to a client.
    #[error("ERR the lists are empty")]
    Blocked,
    /// A script was aborted, so its whole transaction writes nothing.
    #[error("{0}")]
    ScriptEnded(String),
    /// A server of an earlier release rules out the write. Its whole transaction or script then writes nothing.
    #[error("ERR {0}")]
    NotUpgraded(String),
    /// A part does not fit its head. Unless the value is damaged, another writer has changed it, and the command runs again.
    #[error("ERR {0}")]
    Collection(slotcask_collections::Error),
    #[error("{0}")]
    Text(String),
    #[error("{}", store_error(.0))]
    Store(#[from] Error),
}

impl From<slotcask_collections::Error> for CommandError {
    fn from(error: slotcask_collections::Error) -> Self {
        match error {
            slotcask_collections::Error::Source(error) => match error.downcast() {
                Ok(error) => Self::Store(*error),
                Err(error) => Self::Text(format!("ERR {error}")),
            },
            error => Self::Collection(error),
        }
    }
}

impl CommandError {
    /// An error with its own text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }
}

/// The reason why a typed value cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ThisError)]
pub enum Unreadable {
    /// The tag is unknown to this release.
    #[error(
        "the value has the unknown type tag {0:#04x}: read it with the release that wrote it, or replace or delete the key"
    )]
    Tag(u8),
    /// The value has the tag of a list, but no items, or ends within an item.
    #[error("the value is marked as a list, but is incomplete: replace or delete the key")]
    List,
}

/// The error with Redis's general code, `ERR`.
#[cold]
pub fn refusal(reason: impl fmt::Display) -> CommandError {
    CommandError::Text(format!("ERR {reason}"))
}

/// Fails with a [`refusal`].
pub fn refuse<T>(reason: &str) -> Result<T, CommandError> {
    Err(refusal(reason))
}

/// Converts an error of the store to one for the client. The first word tells clients whether they can retry.
pub fn store_error(error: &Error) -> String {
    let code = match error {
        Error::ReadOnly { .. } | Error::NotLeader { .. } => "READONLY",
        // Clients repeat a command after NOREPLICAS, but this write has taken effect.
        Error::NotEnoughReplicas { .. } => return format!("UNKNOWN {error} (NOREPLICAS)"),
        Error::DiskFull { .. } | Error::Poisoned { .. } | Error::Io(_) => "MISCONF",
        Error::Memory { .. } => "OOM",
        // A new copy replaces the store, and is served in a moment.
        Error::Closed => "LOADING",
        Error::BatchTooLarge { .. } => return format!("ERR {error}. {WHAT_COUNTS}"),
        _ => "ERR",
    };
    format!("{code} {error}")
}

/// The error for an unknown command, with the first of its arguments.
pub fn unknown(arguments: Arguments<'_>) -> CommandError {
    let text =
        |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(REPEATED)]).into_owned();
    let mut repeated = String::new();
    for argument in arguments.from(1) {
        if repeated.len() >= REPEATED {
            break;
        }
        repeated += &format!("'{}' ", text(argument));
    }
    let name = text(arguments.get(0));
    CommandError::Text(format!(
        "ERR unknown command '{name}', with args beginning with: {repeated}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_the_store_have_the_first_words_that_clients_know() {
        let error = Error::Poisoned { shard: 1, cause: "no sync".to_owned() };
        assert!(store_error(&error).starts_with("MISCONF "), "{}", store_error(&error));
        assert!(store_error(&Error::Closed).starts_with("LOADING "));
    }
}
