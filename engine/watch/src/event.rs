//! The events of a watch.

use crate::position::Position;
use crate::scope::{KeyRange, Routing};
use std::sync::Arc;

crate::event_types! {
    Position, CancelReason,
    fields {
        /// Placement of keys on shards, for [`Event::removes`].
        pub(crate) routing: Option<(Routing, u8)>,
        /// Id of the changed table, and the shard of the change.
        pub(crate) origin: Option<(u32, u8)>,
    }
    kinds {
        /// A row was evicted from a table that serves as a cache.
        Evict {
            /// The evicted key.
            key: Arc<[u8]>,
            /// The evicted value.
            previous: Previous,
        },
        /// Values of the table expired or were evicted, and the log does not name their keys. Watched keys may be among
        /// them.
        ExpireUnnamed {
            /// Number of these values; 0 if they were not counted.
            count: usize,
        },
        /// A range of keys was deleted. Each affected shard reports its own part; see [`Event::removes`].
        DeleteRange {
            /// Range given to the delete.
            range: KeyRange,
        },
        /// All changes up to this position have been reported.
        Progress,
    }
    keyed { Evict }
}

/// Reason for the end of a watch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CancelReason {
    /// The table was dropped.
    #[error("the table was dropped")]
    TableDropped,
    /// The store was closed. A new watch can continue from the last position, on the reopened store or on another copy
    /// of the store.
    #[error("the store was closed; watch from the last position when it is open again")]
    StoreClosed,
    /// The history of the store no longer contains the position of the watch.
    #[error("the store lost changes that this watch has seen; read the state again")]
    Diverged,
    /// The log could not be read.
    #[error("the log could not be read: {0}")]
    Failed(Arc<str>),
    /// This process is a forked child; the store belongs to its parent.
    #[error("this process was forked while the store was open; the store belongs to its parent")]
    Forked,
}

/// Value replaced by a change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Previous {
    /// The watch did not request previous values.
    #[default]
    NotAsked,
    /// The key had no value.
    Absent,
    /// The replaced value.
    Value(Arc<[u8]>),
    /// The replaced value is no longer available.
    Unavailable,
}

impl Event {
    /// Id of the changed table, and the shard of the change; `None` for events that are not changes.
    #[doc(hidden)]
    #[must_use]
    pub const fn origin(&self) -> Option<(u32, u8)> {
        self.origin
    }

    /// True if the event removes `key`. A range delete or a clear removes only the keys of the reporting shard; a key
    /// of another shard may have been written since.
    #[must_use]
    pub fn removes(&self, key: &[u8]) -> bool {
        let is_there =
            || self.routing.is_none_or(|(routing, shard)| routing.shard_of(key) == shard);
        match &self.kind {
            EventKind::Delete { key: gone, .. }
            | EventKind::Expire { key: gone, .. }
            | EventKind::Evict { key: gone, .. } => **gone == *key,
            EventKind::DeleteRange { range } => range.contains(key) && is_there(),
            EventKind::Clear => is_there(),
            _ => false,
        }
    }
}

impl EventKind {
    /// Size of its keys and values, in bytes.
    pub(crate) fn size(&self) -> usize {
        let of = |previous: &Previous| match previous {
            Previous::Value(value) => value.len(),
            _ => 0,
        };
        match self {
            Self::Put { key, value, previous, .. } => key.len() + value.len() + of(previous),
            Self::Delete { key, previous }
            | Self::Expire { key, previous }
            | Self::Evict { key, previous } => key.len() + of(previous),
            Self::DeleteRange { range } => {
                range.start.len() + range.end.as_ref().map_or(0, |end| end.len())
            }
            _ => 0,
        }
    }
}
