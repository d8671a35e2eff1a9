//! Rebuilds the groups from the log's records when the log is opened.
//!
//! The oldest segments may have been freed. A state record supersedes the earlier records, and live entries from freed
//! segments were rewritten later in the log. Entries can therefore appear in any order, and a group is checked for gaps
//! only at the end.

use crate::error::{Error, Result};
use crate::format::{Command, decode_state};
use crate::ids::{GroupId, LogId};
use crate::log::group::{GroupState, LogState};
use crate::log::index::{Index, Place};
use crate::log::write::join;
use slotcask_format::file_name::ShardFile;
use slotcask_format::mutants;
use slotcask_format::record::Record;
use slotcask_log::LogError;
use slotcask_log::recovery::LogVisitor;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The groups after the records read so far.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    dir: PathBuf,
    groups: BTreeMap<GroupId, Replayed>,
}

#[derive(Debug, Default)]
struct Replayed {
    state: LogState,
    /// Index of the first entry.
    first: u64,
    /// Segment of the newest state record.
    stated: Option<u64>,
    entries: Index,
    /// Entries that were written again.
    moved: BTreeMap<u64, (LogId, Place)>,
    /// Location of a multi-record entry whose last record has not been read yet.
    open: Option<Place>,
}

impl Replay {
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), groups: BTreeMap::new() }
    }

    /// Returns the complete groups.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if records of a group are missing.
    pub(crate) fn finish(self) -> Result<BTreeMap<GroupId, GroupState>> {
        let whole = |(id, group): (GroupId, Replayed)| match group.finish() {
            Ok(group) => Ok((id, group)),
            Err(reason) => {
                let reason = format!("group {}: {reason}. Restore this node from its peers", id.0);
                Err(Error::Corrupt { path: self.dir.clone(), reason })
            }
        };
        self.groups.into_iter().map(whole).collect()
    }
}

impl LogVisitor for Replay {
    type Error = LogError;

    fn record(&mut self, _: &Record<'_>) -> Result<(), LogError> {
        unreachable!("records come with their places")
    }

    fn record_at(
        &mut self,
        record: &Record<'_>,
        generation: u64,
        offset: u64,
    ) -> Result<(), LogError> {
        let place = Place { generation, offset, size: record.size() };
        let group = self.groups.entry(GroupId(record.table)).or_default();
        group.replay(record, place).map_err(|reason| {
            let path = self.dir.join(ShardFile::Segment(generation).name());
            LogError::corrupt(&path, offset, format!("group {}: {reason}", record.table))
        })
    }
}

/// Refuses the highest index, after which no range can end.
fn check_index(id: LogId) -> Result<(), String> {
    if id.index < u64::MAX { Ok(()) } else { Err(format!("entry {id} has an impossible index")) }
}

impl Replayed {
    fn replay(&mut self, record: &Record<'_>, place: Place) -> Result<(), String> {
        let command = Command::decode(record.key).map_err(|reason| reason.to_string())?;
        let index_after = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        if let Command::Entry(id)
        | Command::Moved(id)
        | Command::Truncate(Some(id))
        | Command::Purge(id) = command
        {
            check_index(id)?;
        }
        let Some(place) = join(&mut self.open, record, place) else { return Ok(()) };
        match command {
            Command::Entry(id) => {
                if !self.entries.is_empty() && id.index != self.entries.end() {
                    let expected = self.entries.end();
                    return Err(format!("found entry {id}, expected index {expected}"));
                }
                if self.first >= index_after(self.state.last) {
                    self.first = id.index;
                }
                self.entries.push(id, place);
                self.state.last = Some(id);
            }
            Command::Moved(id) if !mutants::active("raft_replay_passes_moved") => {
                self.moved.insert(id.index, (id, place));
            }
            Command::Moved(_) => {}
            Command::Truncate(_) if mutants::active("raft_replay_passes_truncations") => {}
            Command::Truncate(last) => {
                let from = index_after(last);
                self.entries.truncate(from);
                drop(self.moved.split_off(&from));
                self.state.last = last;
                self.first = self.first.min(from);
            }
            Command::Purge(upto) => {
                drop(self.entries.purge(upto.index + 1));
                self.moved = self.moved.split_off(&(upto.index + 1));
                self.state.purged = Some(upto);
                if self.state.last.is_none_or(|last| last.index <= upto.index) {
                    self.state.last = Some(upto);
                }
                self.first = self.first.max(upto.index + 1);
            }
            Command::Commit(upto) => self.state.committed = Some(upto),
            Command::Vote(vote) => self.state.vote = Some(vote),
            Command::UserData => self.state.user_data = Some(record.value.to_vec().into()),
            Command::State => {
                let (state, first) =
                    decode_state(record.value).map_err(|reason| reason.to_string())?;
                [state.last, state.purged].into_iter().flatten().try_for_each(check_index)?;
                (self.state, self.first) = (state, first);
                self.stated = Some(place.generation);
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Result<GroupState, String> {
        let Some(stated) = self.stated else {
            return Err("its state record is missing".to_owned());
        };
        let end = self.state.last.map_or(self.first, |last| last.index + 1);
        if !self.moved.is_empty() {
            let mut entries = Index::default();
            for index in self.first..end {
                let found = self.moved.get(&index).copied();
                let found =
                    found.or_else(|| Some((self.entries.id(index)?, self.entries.place(index)?)));
                let Some((id, place)) = found else {
                    return Err(format!("entry {index} is missing"));
                };
                entries.push(id, place);
            }
            self.entries = entries;
        }
        let found = (self.entries.first(), self.entries.end());
        let is_whole = found == (self.first, end) || (self.entries.is_empty() && self.first >= end);
        if !is_whole {
            return Err(format!(
                "expected entries from {} up to, not including, {end}, found {} to {}",
                self.first, found.0, found.1
            ));
        }
        if self.entries.is_empty() {
            drop(self.entries.purge(end));
        }
        let last = self.state.last.and_then(|last| self.entries.id(last.index));
        if !self.entries.is_empty() && last != self.state.last {
            return Err(format!("the last entry is {last:?}, expected {:?}", self.state.last));
        }
        Ok(GroupState { state: self.state, entries: self.entries, stated })
    }
}
