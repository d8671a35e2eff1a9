//! Errors of data files.

use slotcask_io::{IoError, NoMemory};
use std::path::{Path, PathBuf};

/// Result of an operation on data files.
pub type Result<T> = std::result::Result<T, CaskError>;

/// An error of data files.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CaskError {
    /// An operation on the disk failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// A limit leaves too little memory.
    #[error(transparent)]
    Memory(#[from] NoMemory),
    /// A checksum does not match, or files contradict each other.
    #[error("{} is corrupt at byte {offset}: {reason}", path.display())]
    Corrupt {
        /// Path of the file.
        path: PathBuf,
        /// Offset in bytes.
        offset: u64,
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
    /// A location that a keydir cannot represent.
    #[error(
        "a record of {size} bytes at {offset} of file {generation} is outside the address range of a keydir"
    )]
    Place {
        /// Generation of the file.
        generation: u64,
        /// Offset in bytes.
        offset: u64,
        /// Size of the record in bytes.
        size: usize,
    },
}

impl CaskError {
    /// Creates [`CaskError::Corrupt`].
    #[must_use]
    pub fn corrupt(path: &Path, offset: u64, reason: impl ToString) -> Self {
        Self::Corrupt { path: path.to_owned(), offset, reason: reason.to_string() }
    }

    /// Returns whether the error is temporary: it ends once disk space, quota, file descriptors or memory
    /// are available.
    #[must_use]
    pub fn is_out_of_resources(&self) -> bool {
        matches!(self, Self::Io(error) if error.is_out_of_resources())
            || matches!(self, Self::Memory(_))
    }
}
