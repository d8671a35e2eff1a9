//! The events of a watch on a cluster, and their positions.

use crate::error::Error;
use std::fmt;
use std::str::FromStr;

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

slotcask_watch::event_types! {
    Position, String,
    fields {
        /// Name of the changed table, in a watch of all tables.
        pub(crate) table: Option<std::sync::Arc<str>>,
    }
    kinds {}
    keyed {}
}

impl Event {
    /// Name of the changed table, for the changes of [`Watch::all_tables`](super::Watch::all_tables).
    #[doc(hidden)]
    #[must_use]
    pub fn table(&self) -> Option<&str> {
        self.table.as_deref()
    }
}
