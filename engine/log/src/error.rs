//! Errors of the log.

use crate::reader::Gone;
use slotcask_io::IoError;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Result of an operation on a log.
pub type Result<T, E = LogError> = std::result::Result<T, E>;

/// The error that poisoned a shard.
pub type Cause = Arc<str>;

/// An error of the log.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// An operation on the disk failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// A limit leaves too little memory for reading the log.
    #[error(transparent)]
    Memory(#[from] slotcask_io::NoMemory),
    /// An earlier write or sync failed: the shard accepts no more writes until it is opened again.
    #[error("the shard is poisoned by an earlier failure: {cause}")]
    Poisoned {
        /// The original failure.
        cause: Cause,
    },
    /// The files contradict each other, or a checksum does not match.
    #[error("{} is corrupt at byte {at}: {reason}", path.display())]
    Corrupt {
        /// Path of the file.
        path: PathBuf,
        /// Offset in bytes.
        at: u64,
        /// Description of the damage.
        reason: String,
    },
    /// A file was written by a newer slotcask.
    #[error("{} has format version {found}, newer than {supported}", path.display())]
    Newer {
        /// Path of the file.
        path: PathBuf,
        /// Format version of the file.
        found: u16,
        /// Highest version that this build reads.
        supported: u16,
    },
    /// The requested records are no longer in the log or its kept history.
    #[error(transparent)]
    Gone(#[from] Gone),
    /// The wait took longer than allowed.
    #[error("timed out waiting for the log")]
    TimedOut,
}

impl LogError {
    /// Creates [`LogError::Corrupt`].
    #[must_use]
    pub fn corrupt(path: &Path, at: u64, reason: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), at, reason: reason.into() }
    }

    /// Returns whether the error is temporary: it ends once disk space, quota or file descriptors
    /// are available.
    #[must_use]
    pub fn is_out_of_resources(&self) -> bool {
        matches!(self, Self::Io(error) if error.is_out_of_resources())
    }
}

/// Why a write was not accepted. A refused write has changed nothing.
#[derive(Debug, Clone)]
pub enum Refusal {
    /// No segment is ready. A checkpoint must free one, or a new one must be created.
    NoSegment,
    /// Too many bytes are waiting to be flushed.
    QueueFull,
    /// The shard is poisoned.
    Poisoned(Cause),
}
