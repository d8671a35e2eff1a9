//! Errors of watches.

use crate::position::Position;

/// Reason for refusing a watch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The limit of watchers is reached.
    #[error("the limit of {max} watchers is reached; drop some, or raise the limit")]
    TooManyWatchers {
        /// The limit.
        max: usize,
    },
    /// The changes after the position are no longer in the log or its kept history.
    #[error(
        "the changes after this position are no longer kept; read the state again, or watch from the oldest position"
    )]
    Compacted {
        /// Oldest position from which a watch can start.
        oldest: Position,
    },
    /// The position is not part of the store's history: either a follower was promoted before it had reached the
    /// position, or the store was restored from a backup.
    #[error(
        "the store lost changes from before this position; read the state again, or watch from the last common position"
    )]
    Diverged {
        /// Last position common to both histories.
        common: Position,
    },
    /// The position belongs to another store.
    #[error(
        "the position belongs to store {found}, this one is {expected}; watch the store that gave it, or begin without a position"
    )]
    ForeignPosition {
        /// Id of this store.
        expected: slotcask_format::StoreId,
        /// Store of the position.
        found: slotcask_format::StoreId,
    },
}
