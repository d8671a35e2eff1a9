//! Errors of large tables.

use slotcask_io::{IoError, NoMemory};
use std::path::PathBuf;

/// Result of an operation on a large table.
pub type Result<T> = std::result::Result<T, LargeError>;

/// An error of a large table.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LargeError {
    /// An operation on the disk failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// A limit leaves too little memory.
    #[error(transparent)]
    Memory(#[from] NoMemory),
    /// A file is damaged or missing.
    #[error("{}: corrupt at {offset}: {reason}", path.display())]
    Corrupt {
        /// Path of the file.
        path: PathBuf,
        /// Offset of the block in bytes.
        offset: u64,
        /// The violated rule.
        reason: String,
    },
    /// A reader needs a file that a merge has replaced, and that was deleted to free space.
    #[error("a file that a merge had replaced was deleted to free space")]
    Revoked,
    /// The [`Host`](crate::Host) has ended the work, or the store was closed.
    #[error("the work was cancelled")]
    Cancelled,
}
