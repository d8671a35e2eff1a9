//! Changes to a group: check, append a record, update the memory. A change holds the lock of the log, and waits for the
//! disk only if the log is full.

use crate::error::{Error, Result};
use crate::format::{Command, CommandHeader, StateBody, encode_state};
use crate::ids::{Entry, GroupId, LogId, Vote};
use crate::log::core::{Core, Group, Logs};
use crate::log::group::{GroupState, LogState};
use crate::log::index::Place;
use bytes::Bytes;
use slotcask_format::mutants;
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, Record, RecordKind, SLOT_NONE, VALUE_LEN_MAX,
    record_size,
};
use slotcask_log::{Append, Guard, Preparation, Refusal, Urgency};
use std::sync::atomic::Ordering;

/// Maximum payload of an entry in bytes. It is large enough for a put with a store's longest key and value. Logs with
/// segments below 32 MiB have a lower limit: see [`Group::entry_len_max`].
pub const ENTRY_LEN_MAX: usize = 24 << 20;

/// Maximum bytes of user data. The limit is low because user data is rewritten whenever space is freed.
const USER_DATA_LEN_MAX: usize = 1 << 20;

/// Location of a write in the log. The write is durable when a later flush has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Written {
    /// Number of the last record, counted over all groups.
    pub sequence: u64,
    /// Number of the segment, as in its file name.
    pub segment: u64,
    /// Offset of the first record in bytes.
    pub offset: u64,
    /// Size of all records in bytes.
    pub size: u64,
}

/// Size of a record with a value of this length.
pub(crate) const fn size_of_record(value_len: usize) -> usize {
    record_size(0, CommandHeader::SIZE, value_len)
}

/// Size of the records of an entry with a payload of this length.
pub(crate) const fn size_of_entry(len: usize) -> usize {
    match len.div_ceil(VALUE_LEN_MAX) {
        0 | 1 => size_of_record(len),
        count => {
            let last = len - (count - 1) * VALUE_LEN_MAX;
            (count - 1) * size_of_record(VALUE_LEN_MAX) + size_of_record(last)
        }
    }
}

/// Appends a command to space that was already reserved. A value too long for one record is split over several, which
/// form an atomic batch.
pub(crate) fn append(
    guard: &mut Guard<'_, Logs>,
    group: GroupId,
    command: Command,
    value: &[u8],
) -> Place {
    let (generation, offset) = guard.next_place();
    let count = value.len().div_ceil(VALUE_LEN_MAX).max(1);
    for number in 0..count {
        let first = if number == 0 { FLAG_BATCH_FIRST } else { 0 };
        let last = if number + 1 == count { FLAG_BATCH_LAST } else { 0 };
        let start = number * VALUE_LEN_MAX;
        guard.append(Append {
            table: group.0,
            slot: SLOT_NONE,
            kind: RecordKind::Put,
            flags: if count == 1 { 0 } else { FLAG_BATCH | first | last },
            extension: &[],
            key: &command.encode(),
            value: &value[start..value.len().min(start + VALUE_LEN_MAX)],
        });
    }
    Place { generation, offset, size: size_of_entry(value.len()) }
}

/// True if the value continues in the next record.
pub(crate) const fn continues(record: &Record<'_>) -> bool {
    record.flags & FLAG_BATCH != 0 && record.flags & FLAG_BATCH_LAST == 0
}

/// Joins the records of an entry. At the last record, returns the location of the whole entry; until then, `open`
/// accumulates it.
pub(crate) fn join(open: &mut Option<Place>, record: &Record<'_>, place: Place) -> Option<Place> {
    let joined = match open.take() {
        Some(first) => Place { size: first.size + place.size, ..first },
        None => place,
    };
    if continues(record) {
        *open = Some(joined);
        return None;
    }
    Some(joined)
}

/// Appends a record with the state of the group without its entries.
pub(crate) fn append_state(guard: &mut Guard<'_, Logs>, id: GroupId) {
    let group = guard.state().groups.entry(id).or_default();
    let mut state = group.state.clone();
    if mutants::active("raft_state_forgets_vote") {
        state.vote = None;
    }
    if mutants::active("raft_state_forgets_purged") {
        state.purged = None;
    }
    if mutants::active("raft_state_forgets_user_data") {
        state.user_data = None;
    }
    let value = encode_state(&state, group.entries.first());
    let place = append(guard, id, Command::State, &value);
    guard.state().groups.entry(id).or_default().stated = place.generation;
}

impl Core {
    /// Locks the log, runs `check`, and reserves the number of bytes that `check` returns. A new group first gets a
    /// state record.
    pub(crate) fn reserve<T>(
        &self,
        id: GroupId,
        urgency: Urgency,
        mut check: impl FnMut(&GroupState) -> Result<(usize, T)>,
    ) -> Result<(Guard<'_, Logs>, T)> {
        let empty = GroupState::default();
        // Rewriting large entries may take as many segments as it frees. One pass over the log shows that.
        let mut reclaims_left = self.log.config().segment_count;
        loop {
            let mut guard = self.log.lock();
            if guard.state_ref().closed {
                return Err(Error::Closed);
            }
            let (size, checked) = check(guard.state_ref().groups.get(&id).unwrap_or(&empty))?;
            match guard.reserve(size + size_of_record(StateBody::SIZE), urgency) {
                Ok(()) => {
                    // Make the flush thread flush this write within `flush_interval`, even without a request.
                    self.flush_bell.ring(false);
                    if !guard.state_ref().groups.contains_key(&id) {
                        append_state(&mut guard, id);
                    }
                    return Ok((guard, checked));
                }
                Err(refusal) => {
                    drop(guard);
                    self.make_room(refusal, &mut reclaims_left)?;
                }
            }
        }
    }

    /// Removes the cause of a refusal, so that the write can be retried.
    fn make_room(&self, refusal: Refusal, reclaims_left: &mut u32) -> Result<()> {
        if let Refusal::Poisoned(cause) = refusal {
            return Err(Error::Poisoned { cause });
        }
        self.check_thread()?;
        if matches!(refusal, Refusal::QueueFull) {
            let next = self.log.durable() + 1;
            let result = self.log.wait_durable(next, None);
            self.call_back();
            return Ok(result?);
        }
        let mut reclaim = || match reclaims_left.checked_sub(1) {
            Some(left) => {
                *reclaims_left = left;
                self.reclaim(true)
            }
            None => Ok(false),
        };
        match self.log.prepare() {
            Ok(Preparation::Made | Preparation::Enough) => Ok(()),
            Ok(Preparation::AtLimit) if reclaim()? => Ok(()),
            Ok(Preparation::AtLimit) => Err(self.full()),
            Err(error) if error.is_out_of_resources() && reclaim()? => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates the error for a full log. It names the group with the oldest entries.
    fn full(&self) -> Error {
        let guard = self.log.lock();
        let groups = guard.state_ref().groups.iter();
        let oldest = groups.filter_map(|(id, group)| {
            let (generation, _) = group.entries.oldest()?;
            Some((generation, group.entries.first(), *id))
        });
        let (_, from, holder) = oldest.min().unwrap_or_default();
        Error::Full { size: self.log.config().capacity(), holder, from }
    }
}

impl Group {
    /// Appends a single record other than an entry, and changes the group.
    fn write(
        &self,
        command: Command,
        value: &[u8],
        check: impl Fn(&GroupState) -> Result<bool>,
        change: impl FnOnce(&mut Logs),
    ) -> Result<Written> {
        let check = |group: &GroupState| Ok((size_of_record(value.len()), check(group)?));
        let (mut guard, changes) = self.log.core.reserve(self.id, Urgency::Reserve, check)?;
        if !changes {
            return Ok(nothing(&guard));
        }
        let place = append(&mut guard, self.id, command, value);
        change(guard.state());
        Ok(written(&guard, place))
    }

    /// Saves a vote.
    ///
    /// # Errors
    /// [`Error::VoteReversal`] if the vote contradicts the saved one. Otherwise as [`Group::append`].
    pub fn save_vote(&self, vote: Vote) -> Result<Written> {
        let is_logged = !mutants::active("raft_vote_not_logged");
        let check = |group: &GroupState| group.check_vote(vote).map(|()| is_logged);
        let written = self.write(Command::Vote(vote), &[], check, |logs| {
            logs.of(self.id).state.vote = Some(vote)
        })?;
        if !is_logged {
            self.log.core.log.lock().state().of(self.id).state.vote = Some(vote);
        }
        Ok(written)
    }

    /// Appends entries, all or none. They can be read at once. The first entry of a group may have any index.
    ///
    /// # Errors
    /// [`Error::TooLarge`] above [`Group::entry_len_max`] or [`Group::append_size_max`]; [`Error::Gap`] and
    /// [`Error::LogIdReversal`] if the ids do not follow each other; [`Error::Full`] until a group purges entries;
    /// [`Error::Poisoned`] after a failed write or sync. Nothing has changed.
    pub fn append(&self, entries: &[Entry]) -> Result<Written> {
        let core = &self.log.core;
        for entry in entries {
            self.check_len("an entry", entry.payload.len())?;
        }
        let size = entries.iter().map(|entry| size_of_entry(entry.payload.len())).sum::<usize>();
        let max = self.append_size_max();
        if size > max {
            return Err(Error::TooLarge { what: "an append", size, max });
        }
        let check = |group: &GroupState| Ok((size, group.check_append(entries)?));
        let (mut guard, ()) = core.reserve(self.id, Urgency::Normal, check)?;
        let (generation, offset) = guard.next_place();
        for entry in entries {
            append(&mut guard, self.id, Command::Entry(entry.id), &entry.payload);
        }
        let logs = guard.state();
        let group = logs.of(self.id);
        let mut next = offset;
        for entry in entries {
            let size = size_of_entry(entry.payload.len());
            group.entries.push(entry.id, Place { generation, offset: next, size });
            next += size as u64;
        }
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            group.state.last = Some(last.id);
            let payloads = entries.iter().map(|entry| &entry.payload);
            logs.cache.extend(self.id, first.id.index, payloads);
        }
        Ok(written(&guard, Place { generation, offset, size }))
    }

    /// Maximum bytes of records in one append. A record has 64 bytes more than its payload, rounded up to 8.
    #[must_use]
    pub fn append_size_max(&self) -> usize {
        self.log.core.log.config().batch_len_max() - size_of_record(StateBody::SIZE)
    }

    /// Maximum payload of an entry in this log in bytes: [`ENTRY_LEN_MAX`], or the room in a segment if that is less.
    #[must_use]
    pub fn entry_len_max(&self) -> usize {
        // An entry has at most two records.
        (self.append_size_max() - 2 * size_of_record(0)).min(ENTRY_LEN_MAX)
    }

    /// Refuses a payload that does not fit into an entry of this log.
    pub(crate) fn check_len(&self, what: &'static str, size: usize) -> Result<()> {
        let max = self.entry_len_max();
        if size > max { Err(Error::TooLarge { what, size, max }) } else { Ok(()) }
    }

    /// Removes the entries from index `from` on. No-op if `from` is the next index.
    ///
    /// # Errors
    /// [`Error::TruncateCommitted`], and [`Error::IndexNotFound`] if `from` was purged or lies beyond the next index.
    /// Otherwise as [`Group::append`].
    pub fn truncate(&self, from: u64) -> Result<Written> {
        let core = &self.log.core;
        let check = |group: &GroupState| Ok((size_of_record(0), group.check_truncate(from)?));
        let (mut guard, last) = core.reserve(self.id, Urgency::Reserve, check)?;
        let Some(last) = last else { return Ok(nothing(&guard)) };
        let mut written = nothing(&guard);
        if !mutants::active("raft_truncate_not_logged") {
            written = {
                let place = append(&mut guard, self.id, Command::Truncate(last), &[]);
                self::written(&guard, place)
            };
        }
        let logs = guard.state();
        let group = logs.of(self.id);
        group.entries.truncate(from);
        group.state.last = last;
        logs.cache.truncate(self.id, from);
        drop(guard);
        core.purged.store(true, Ordering::Release);
        core.upkeep_bell.ring(false);
        Ok(written)
    }

    /// Removes the entries up to `upto`. If `upto` lies beyond the last entry, the log becomes empty and continues
    /// after `upto`, as after the installation of a snapshot. Space is freed in the background, or by
    /// [`crate::RaftLog::poll`].
    ///
    /// # Errors
    /// [`Error::Conflict`] if the entry at that index has another term. Otherwise as [`Group::append`].
    pub fn purge(&self, upto: LogId) -> Result<Written> {
        let core = &self.log.core;
        let check = |group: &GroupState| Ok((size_of_record(0), group.check_purge(upto)?));
        let (mut guard, changes) = core.reserve(self.id, Urgency::Reserve, check)?;
        let mut written = nothing(&guard);
        if !changes {
            return Ok(written);
        }
        if !mutants::active("raft_purge_not_logged") {
            written = {
                let place = append(&mut guard, self.id, Command::Purge(upto), &[]);
                self::written(&guard, place)
            };
        }
        let logs = guard.state();
        let group = logs.of(self.id);
        group.note_purge(upto);
        let entries = group.entries.purge(upto.index + 1);
        let payloads = logs.cache.purge(self.id, upto.index + 1);
        drop(guard);
        drop((entries, payloads));
        core.purged.store(true, Ordering::Release);
        core.upkeep_bell.ring(false);
        Ok(written)
    }

    /// Saves the last committed entry of the group.
    ///
    /// # Errors
    /// [`Error::CommitBeyondLast`], [`Error::Conflict`], and [`Error::LogIdReversal`] if a later entry is committed.
    /// Otherwise as [`Group::append`].
    pub fn commit(&self, upto: LogId) -> Result<Written> {
        let is_logged = !mutants::active("raft_commit_not_logged");
        let check =
            |group: &GroupState| group.check_commit(upto).map(|changes| changes && is_logged);
        let written = self.write(Command::Commit(upto), &[], check, |logs| {
            logs.of(self.id).state.committed = Some(upto);
        })?;
        if !is_logged {
            self.log.core.log.lock().state().of(self.id).state.committed = Some(upto);
        }
        Ok(written)
    }

    /// As [`Group::commit`], but appends no record. The id is saved with the next state record of the group.
    #[cfg(feature = "openraft")]
    pub(crate) fn commit_in_memory(&self, upto: LogId) -> Result<()> {
        let mut guard = self.log.core.log.lock();
        let group = guard.state().groups.get_mut(&self.id);
        let group = group.ok_or(Error::CommitBeyondLast { last: None, given: upto })?;
        group.check_commit(upto)?;
        group.state.committed = Some(upto);
        Ok(())
    }

    /// Saves up to 1 MiB of data for the application; `None` removes it.
    ///
    /// # Errors
    /// [`Error::TooLarge`]. Otherwise as [`Group::append`].
    pub fn save_user_data(&self, data: Option<Bytes>) -> Result<Written> {
        let (size, max) = (data.as_ref().map_or(0, Bytes::len), self.user_data_len_max());
        if size > max {
            return Err(Error::TooLarge { what: "user data", size, max });
        }
        match data {
            Some(data) => {
                let value = data.clone();
                self.write(
                    Command::UserData,
                    &value,
                    |_| Ok(true),
                    |logs| {
                        logs.of(self.id).state.user_data = Some(data);
                    },
                )
            }
            None => self.update_state(|state| state.user_data = None),
        }
    }

    /// Replaces the state of the group without checking it against earlier votes and commits. Use it to restore a
    /// group.
    ///
    /// # Errors
    /// [`Error::StateMismatch`] if the state contradicts the entries in the log. Otherwise as [`Group::append`].
    pub fn update_state(&self, update: impl Fn(&mut LogState)) -> Result<Written> {
        let max = self.user_data_len_max();
        let updated = |group: &GroupState| {
            let mut state = group.state.clone();
            update(&mut state);
            group.check_state(&state)?;
            let size = state.user_data.as_ref().map_or(0, Bytes::len);
            match size > max {
                true => Err(Error::TooLarge { what: "user data", size, max }),
                false => Ok((size_of_record(StateBody::SIZE + size), (size, state))),
            }
        };
        let (mut guard, (size, state)) =
            self.log.core.reserve(self.id, Urgency::Reserve, updated)?;
        let (generation, offset) = guard.next_place();
        let group = guard.state().of(self.id);
        if group.entries.is_empty() {
            drop(group.entries.purge(state.last.map_or(0, |last| last.index + 1)));
        }
        group.state = state;
        append_state(&mut guard, self.id);
        let size = size_of_record(StateBody::SIZE + size);
        Ok(written(&guard, Place { generation, offset, size }))
    }

    /// Maximum bytes of user data in this log: less than 1 MiB if its segments are small.
    fn user_data_len_max(&self) -> usize {
        (self.append_size_max() - size_of_record(StateBody::SIZE)).min(USER_DATA_LEN_MAX)
    }
}

fn written(guard: &Guard<'_, Logs>, place: Place) -> Written {
    Written {
        sequence: guard.last_sequence(),
        segment: place.generation,
        offset: place.offset,
        size: place.size as u64,
    }
}

/// Result of a call without effect: the end of the log.
fn nothing(guard: &Guard<'_, Logs>) -> Written {
    let (generation, offset) = guard.next_place();
    written(guard, Place { generation, offset, size: 0 })
}

impl Logs {
    /// Returns the state of a group, creating an empty state if there is none.
    pub(crate) fn of(&mut self, id: GroupId) -> &mut GroupState {
        self.groups.entry(id).or_default()
    }
}
