//! Reasons why a file or payload cannot be read.

use crate::codes::{REDIS_VERSION_MAX, VALKEY_VERSION};
use std::fmt;

/// Bytes of a key that a message shows.
const KEY_SHOWN_MAX: usize = 100;

/// The reason of an [`Error`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The input has another signature.
    #[error("it is not a Redis dump (RDB), which begins with REDIS or VALKEY and a version")]
    NotRdb,
    /// The input is from a newer release.
    #[error(
        "RDB version {0} is not supported: the newest are {REDIS_VERSION_MAX} (Redis 8.10) and {VALKEY_VERSION} (Valkey 9.1)"
    )]
    Version(u16),
    /// The input ends early.
    #[error("the dump is truncated")]
    Truncated,
    /// The bytes do not have the stored checksum.
    #[error("the checksum is wrong: stored {expected:016x}, computed {found:016x}")]
    Checksum {
        /// The checksum at the end of the input.
        expected: u64,
        /// The checksum of the bytes before it.
        found: u64,
    },
    /// The named structure breaks a rule of the format.
    #[error("the dump is damaged: invalid {0}")]
    Damaged(&'static str),
    /// More bytes follow the end.
    #[error("more bytes follow the end of the dump, as in an append-only file")]
    Trailing,
    /// The value has the type with this name, which a module defines.
    #[error("the type {0} belongs to a module, and modules are not supported")]
    Module(String),
    /// A field of a hash has a time to live, and the caller has asked for items without times.
    #[error("a field of the hash has a time to live")]
    FieldExpiry,
    /// The input uses the named feature.
    #[error("{0} are not supported")]
    Unsupported(&'static str),
    /// No known release has this type code.
    #[error("the type code {0} is unknown")]
    UnknownType(u8),
    /// A string, or a block of elements, exceeds the caller's limit.
    #[error("a string has {len} bytes, and the limit is {max}")]
    TooLong {
        /// The length that the input claims.
        len: u64,
        /// The limit.
        max: usize,
    },
    /// The input cannot be read.
    #[error(transparent)]
    Io(std::io::Error),
}

/// A failure to read a file or payload, with its place.
#[derive(Debug)]
pub struct Error {
    /// The reason.
    pub cause: Cause,
    /// Bytes that were read before the failure.
    pub offset: u64,
    /// The database and the key whose value was being read.
    pub key: Option<(u64, Vec<u8>)>,
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.cause)?;
        match &self.key {
            Some((database, key)) => {
                let shown = key[..key.len().min(KEY_SHOWN_MAX)].escape_ascii();
                write!(formatter, " (key \"{shown}\" of database {database}, byte {})", self.offset)
            }
            None if matches!(self.cause, Cause::NotRdb | Cause::Version(_)) => Ok(()),
            None => write!(formatter, " (byte {})", self.offset),
        }
    }
}

impl std::error::Error for Error {}
