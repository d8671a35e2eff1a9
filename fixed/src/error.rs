//! Errors of fixed tables, grouped by what the caller can do about them.

use slotcask_index::IndexError;
use slotcask_io::{IoError, NoMemory};
use std::path::PathBuf;
use std::sync::Arc;

/// Result of an operation on a fixed table.
pub type Result<T> = std::result::Result<T, FixedError>;

/// An error of a fixed table.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum FixedError {
    /// A disk operation failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The disk holds data that no crash can explain.
    #[error("{0}; restore this shard from a replica or a backup")]
    Corrupt(Corruption),
    /// All slots that the schema allows are in use.
    #[error(
        "table {table} has used all of its {slot_count_max} slots; delete keys, or create a table with a higher \
         slot_count_max and move the data"
    )]
    SlotsExhausted {
        /// Id of the table.
        table: u32,
        /// Maximum number of slots of all shards.
        slot_count_max: u32,
    },
    /// The slot file must grow before a new key fits. Run [`crate::FixedTable::grow_plan`] and retry.
    #[error("the slot file of table {table} must grow to {needed} bytes before it takes a new key")]
    NoRoom {
        /// Id of the table.
        table: u32,
        /// Required size of the slot file in bytes.
        needed: u64,
    },
    /// Memory could not be allocated.
    #[error(transparent)]
    Memory(Arc<IndexError>),
    /// A limit leaves too little memory for loading the table.
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
    /// A file belongs to another store, shard or table.
    #[error("{}: {reason}; the file belongs to another store, shard or table: put the right one back", path.display())]
    Foreign {
        /// Path of the file.
        path: PathBuf,
        /// Description of the mismatch.
        reason: String,
    },
    /// A file was written by a newer slotcask.
    #[error("{}: {reason}; open the store with the newer slotcask", path.display())]
    Newer {
        /// Path of the file.
        path: PathBuf,
        /// The file's version and the highest supported version.
        reason: String,
    },
}

/// Damage on disk that no crash can explain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {what} {at} of table {table} on shard {shard} is corrupt: {reason}", path.display())]
pub struct Corruption {
    /// The kind of the damaged item: "slot", "page", "map block", "key", ...
    pub what: &'static str,
    /// Path of the file.
    pub path: PathBuf,
    /// Id of the table.
    pub table: u32,
    /// Number of the shard.
    pub shard: u8,
    /// Number of the slot, page or block; 0 for a whole file.
    pub at: u64,
    /// The broken rule.
    pub reason: String,
}

impl From<Corruption> for FixedError {
    fn from(corruption: Corruption) -> Self {
        Self::Corrupt(corruption)
    }
}

impl From<IndexError> for FixedError {
    fn from(error: IndexError) -> Self {
        Self::Memory(Arc::new(error))
    }
}
