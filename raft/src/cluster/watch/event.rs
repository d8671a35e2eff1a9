//! The events of a watch on a cluster, and their positions.

use crate::error::Error;
use slotcask::watch::Previous;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Position in the changes of a cluster: all changes before it have been seen, none after it. It is valid on every member,
/// and so is its text (`to_string`, `parse`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// First bytes of the cluster's id.
    pub(crate) cluster: u64,
    /// Index of the entry with the next change.
    pub(crate) index: u64,
    /// Index of the next change within that entry.
    pub(crate) number: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}-{}", self.cluster, self.index, self.number)
    }
}

impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let (cluster, rest) = text.split_once('-')?;
            let (index, number) = rest.split_once('-')?;
            let cluster = u64::from_str_radix(cluster, 16).ok()?;
            Some(Self { cluster, index: index.parse().ok()?, number: number.parse().ok()? })
        };
        parse().ok_or(Error::Position { reason: "pass the text of one as a member gave it" })
    }
}

/// An event and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// Position after this event. A watch that starts there, on any member, continues with the next event.
    pub position: Position,
    /// Time of the cluster at the change, in milliseconds since 1970; 0 for events that are not changes.
    pub time_ms: u64,
    /// More events of the same entry follow. A transaction never spans entries.
    pub more: bool,
    /// Kind of event.
    pub kind: EventKind,
}

/// Kind of event. Keys and values of maps are encoded: `Key::of_bytes` and `Value::of_value` decode them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// The watch has begun and reports all later writes. First event of each watch.
    Created,
    /// A key has a new value.
    Put {
        /// Key.
        key: Arc<[u8]>,
        /// Value.
        value: Arc<[u8]>,
        /// Expiry time, in milliseconds since 1970.
        deadline_ms: Option<u64>,
        /// The previous value.
        previous: Previous,
    },
    /// A key was deleted, or its lease has ended.
    Delete {
        /// Key.
        key: Arc<[u8]>,
        /// The previous value.
        previous: Previous,
    },
    /// The value of a key expired and was removed.
    Expire {
        /// Key.
        key: Arc<[u8]>,
        /// The value that expired.
        previous: Previous,
    },
    /// The table was cleared.
    Clear,
    /// The watch has ended: this member has purged the next changes from its log. Another member may still have them.
    Compacted {
        /// Oldest position from which a watch can start on this member.
        oldest: Position,
    },
    /// The watch has ended. It can continue on another member.
    Canceled {
        /// Reason.
        reason: String,
    },
}

impl Event {
    /// Key of the event, if it concerns a single key.
    #[must_use]
    pub fn key(&self) -> Option<&[u8]> {
        match &self.kind {
            EventKind::Put { key, .. }
            | EventKind::Delete { key, .. }
            | EventKind::Expire { key, .. } => Some(key),
            _ => None,
        }
    }

    /// True for the last event of a watch.
    #[must_use]
    pub const fn is_last(&self) -> bool {
        matches!(self.kind, EventKind::Compacted { .. } | EventKind::Canceled { .. })
    }
}
