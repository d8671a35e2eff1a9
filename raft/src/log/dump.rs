//! A dump of a log's groups and entries, as data and as text.

use crate::ids::{GroupId, LogId};
use crate::log::core::RaftLog;
use crate::log::group::{GroupState, LogState};
use crate::log::write::Written;
use std::collections::BTreeMap;
use std::fmt;

/// The groups of a log at one moment. Its text form has one line for each group and each entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Dump {
    /// Each group, by id.
    pub groups: BTreeMap<GroupId, DumpedGroup>,
}

/// One group of a [`Dump`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DumpedGroup {
    /// State without the entries.
    pub state: LogState,
    /// The entry ids and their locations in the log. The `sequence` fields are not filled in.
    pub entries: Vec<(LogId, Written)>,
}

impl Dump {
    pub(crate) fn of(groups: &BTreeMap<GroupId, GroupState>) -> Self {
        let groups = groups.iter().map(|(id, group)| (*id, DumpedGroup::of(group)));
        Self { groups: groups.collect() }
    }
}

impl DumpedGroup {
    fn of(group: &GroupState) -> Self {
        let entry = |index| {
            let place = group.entries.place(index)?;
            let (segment, offset, size) = (place.generation, place.offset, place.size as u64);
            Some((group.entries.id(index)?, Written { sequence: 0, segment, offset, size }))
        };
        let indexes = group.entries.first()..group.entries.end();
        Self { state: group.state.clone(), entries: indexes.filter_map(entry).collect() }
    }
}

impl fmt::Display for Dump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, group) in &self.groups {
            writeln!(f, "group {}: {}, {} entries", id.0, group.state, group.entries.len())?;
            for (id, place) in &group.entries {
                let Written { segment, offset, size, .. } = place;
                writeln!(f, "  {id}: {size} bytes at {offset} of segment {segment}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for LogState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or_none = |id: Option<LogId>| id.map_or_else(|| "none".to_owned(), |id| id.to_string());
        match self.vote {
            Some(vote) => write!(f, "vote {vote}")?,
            None => f.write_str("no vote")?,
        }
        let (purged, committed, last) = (self.purged, self.committed, self.last);
        write!(
            f,
            "; purged {}, committed {}, last {}",
            or_none(purged),
            or_none(committed),
            or_none(last)
        )?;
        match &self.user_data {
            Some(data) => write!(f, "; {} bytes of user data", data.len()),
            None => Ok(()),
        }
    }
}

impl RaftLog {
    /// Copies the states and entry ids of all groups. Holds the lock of the log while it copies 48 bytes per entry.
    #[must_use]
    pub fn dump(&self) -> Dump {
        Dump::of(&self.core.log.lock().state_ref().groups)
    }
}
