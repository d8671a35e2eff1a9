//! The keyspace events of an evaluation, the notes that carry them, and the invalidation of tracked keys.

use super::{Evaluation, View};
use crate::effects::Event;
use crate::error::CommandError;
use crate::keyspace::notes::{self, Note};
use crate::keyspace::tables::Slot;
use crate::keyspace::{Keyspace, Until};
use crate::types::value;
use slotcask::{Error, WriteOptions};
use slotcask_raft::store::WriteSet;
use std::collections::HashSet;

/// Beyond this size in bytes, an evaluation records no event that it has already. So a loop costs no memory.
const REPEATED_MAX: usize = 4 << 20;

/// Upper bound on the bytes of a row of notes in addition to its value and the name of its table.
const ROW_REST: usize = 256;

/// The events of an evaluation.
#[derive(Debug, Default)]
pub(super) struct Events {
    list: Vec<Event>,
    /// Bytes of all events that were recorded.
    pub(super) size: usize,
    /// The events since `size` has reached [`REPEATED_MAX`].
    seen: Option<HashSet<Event>>,
    /// In a cluster's batch: each change of the writer, as the index of its first event and its token.
    writers: Vec<(usize, Option<[u8; 8]>)>,
    /// No one listened when a command had an event.
    has_skipped: bool,
    /// Number of events that the records of the writes imply.
    implied: usize,
    /// Number of those that are implied by the tag of a short list.
    of_lists: usize,
    /// A record implies no event, or the writes do not show which.
    pub(super) is_irregular: bool,
}

impl Events {
    pub(super) const fn len(&self) -> usize {
        self.list.len()
    }

    /// Discards the events of commands that were undone.
    pub(super) fn truncate(&mut self, len: usize) {
        for event in self.list.drain(len.min(self.list.len())..) {
            self.seen.as_mut().map(|seen| seen.remove(&event));
        }
    }

    fn add(&mut self, event: Event) {
        self.size += size_of::<Event>() + event.key.len();
        if self.size <= REPEATED_MAX || self.seen.get_or_insert_default().insert(event.clone()) {
            self.list.push(event);
        }
    }

    /// Returns whether the events differ from those that a reader of the log derives from the records.
    fn need_notes(&self) -> bool {
        let is_plain = |(at, event): (usize, &Event)| match event.name {
            "set" | "del" => true,
            "expire" => at.checked_sub(1).map(|at| &self.list[at]).is_some_and(|before| {
                (before.name, before.db, &before.key) == ("set", event.db, &event.key)
            }),
            _ => false,
        };
        self.is_irregular
            || !self.writers.is_empty()
            || self.implied != self.list.len()
            || self.list.iter().enumerate().filter(|it| !is_plain(*it)).count() != self.of_lists
    }

    /// Encodes the events of one shard in at most `room` bytes. Returns the key and the value of the row.
    fn row<'a>(
        &self,
        keyspace: &'a Keyspace,
        shard: u32,
        room: usize,
    ) -> Option<(&'a [u8], Vec<u8>)> {
        // Without the repeated events, a key may seem to have only one writer.
        let writers = if self.seen.is_none() { &self.writers[..] } else { &[] };
        let own =
            self.list.iter().enumerate().filter(|(_, it)| keyspace.shard_of(&it.key) == shard);
        let notes = own.flat_map(|(at, Event { db, class, name, key })| {
            let change = writers[..writers.partition_point(|(first, _)| *first <= at)].last();
            let writer = change.filter(|(first, _)| *first == at).map(|(_, token)| Note {
                database: 0,
                class: notes::WRITER,
                name: token.as_ref().map_or(&[], |token| token),
                key,
            });
            writer.into_iter().chain([Note {
                database: *db,
                class: *class,
                name: name.as_bytes(),
                key,
            }])
        });
        let room = room.checked_sub(ROW_REST + keyspace.name(Slot::META).len())?;
        Some((keyspace.key_of_notes(shard)?, notes::encode(notes, room)?))
    }
}

impl Keyspace {
    /// The key of the notes on a shard.
    fn key_of_notes(&self, shard: u32) -> Option<&[u8]> {
        let find = |shard| match self.only_shard {
            Some(_) => notes::keys().next(),
            None => notes::keys().find(|key| self.shard_of(key) == shard),
        };
        let all =
            self.keys_of_notes.get_or_init(|| (0..self.store.shard_count()).map(find).collect());
        all.get(shard as usize)?.as_deref()
    }

    /// Tells trackers of a commit that has become visible. `keys` is `None` if any key may have changed.
    #[inline]
    pub(super) fn invalidate(&self, keys: Option<&[Vec<u8>]>, writer: Option<u64>) {
        match keys {
            _ if !self.tracking.is_on() => {}
            Some([]) => {}
            Some(keys) => self.tracking.changed(keys.iter().map(Vec::as_slice), writer),
            None => self.tracking.all_changed(),
        }
    }
}

impl View<'_> {
    /// Records a keyspace event for a key of the selected database. `class` is its letter in `notify-keyspace-events`.
    #[inline]
    pub fn notify(&mut self, class: u8, name: &'static str, key: &[u8]) {
        let Evaluation { events, has_written_directly, db, .. } = &mut *self.evaluation;
        if !self.keyspace.audience.may_listen() {
            events.has_skipped = true;
        } else if !*has_written_directly {
            // The record of `put_last` implies its events.
            events.add(Event { db: *db, class, name, key: key.to_vec() });
        }
    }

    /// Names the client whose commands the evaluation runs, for `NOLOOP`.
    pub const fn set_writer(&mut self, id: u64) {
        self.evaluation.writer = Some(id);
    }

    /// In a cluster's batch: names the client of the next commands, if it tracks with `NOLOOP`.
    pub fn begin_request(&mut self, token: Option<u64>) {
        let (events, token) = (&mut self.evaluation.events, token.map(u64::to_le_bytes));
        if events.writers.last().and_then(|(_, last)| *last) != token {
            events.writers.push((events.list.len(), token));
        }
    }

    /// Returns whether reads may miss commits that were made after the evaluation began.
    pub const fn has_snapshot(&self) -> bool {
        self.evaluation.quiet.is_some()
    }

    /// Returns whether a put would create the key, if the setting asks for the event `new`.
    #[inline]
    pub(super) fn is_new(&mut self, key: &[u8]) -> Result<bool, Error> {
        if !self.keyspace.audience.wants_new_keys() {
            return Ok(false);
        }
        match self.exists(key) {
            Err(Error::Corrupt { .. }) => Ok(false),
            exists => exists.map(|exists| !exists),
        }
    }

    /// Records the event `new` for a key that is about to get another key's value. [`View::note_put`] covers a missing one.
    pub(super) fn note_replacement(&mut self, key: &[u8]) -> Result<(), Error> {
        if self.keyspace.audience.wants_new_keys() && !self.is_new(key)? {
            self.notify(b'n', "new", key);
        }
        Ok(())
    }

    /// Counts the events that the record of a put implies. Without `until`, the key keeps its expiry time.
    #[inline]
    pub(super) fn note_put(
        &mut self,
        key: &[u8],
        value: &[u8],
        until: Option<Until>,
        is_new: bool,
    ) {
        let Evaluation { events, db, .. } = &mut *self.evaluation;
        // Some commands record their event before they write.
        let last = events.list.last().filter(|last| (last.db, &*last.key) == (*db, key));
        let (last, len) = (last.map(|last| last.name), events.list.len());
        events.implied += 1;
        match (value::notification(value), until) {
            (Some((b'$', _)), Some(until)) => {
                events.implied += usize::from(until != Until::Forever)
            }
            (Some((b'l', name)), _) if last.map(str::as_bytes) == Some(name) => {
                events.of_lists += 1
            }
            _ => events.is_irregular = true,
        }
        if is_new {
            self.notify(b'n', "new", key);
            let list = &mut self.evaluation.events.list;
            if list.len() > len
                && last.is_some_and(|it| !matches!(it, "del" | "rename_from" | "move_from"))
            {
                list.swap(len - 1, len);
            }
        }
    }

    /// Counts the event that the record of a delete implies.
    pub(super) const fn note_delete(&mut self) {
        self.evaluation.events.implied += 1;
    }

    /// Adds notes to the writes, if they need any and have room for them. A watch gets each shard's part of a commit alone,
    /// so each part has the notes of its keys. Returns false if the evaluation must be repeated, because the first
    /// subscriber came while it ran.
    pub(super) fn stage_notes(&mut self) -> Result<bool, Error> {
        let keyspace = self.keyspace;
        let events = &self.evaluation.events;
        if events.implied == 0 || !keyspace.audience.may_listen() || keyspace.foreign.is_some() {
            return Ok(true);
        }
        if events.has_skipped || !events.need_notes() {
            return Ok(!events.has_skipped);
        }
        let meta = match self.writable(Slot::META) {
            Ok(meta) => &meta.cask,
            Err(CommandError::Store(error @ (Error::WouldBlock | Error::Conflict))) => {
                return Err(error);
            }
            // A write must not fail for the sake of its events.
            Err(_) => return Ok(true),
        };
        let Evaluation { transaction, has_writes, shards, events, .. } = &*self.evaluation;
        let Some(transaction) = transaction.as_ref().filter(|_| *has_writes) else {
            return Ok(true);
        };
        for shard in keyspace.only_shard.iter().chain(shards) {
            let size = transaction.with_backend(|all| all.size());
            let room = keyspace.store().batch_len_max().saturating_sub(size);
            if let Some((key, value)) = events.row(keyspace, *shard, room) {
                transaction.put_with(meta, key, &value, &WriteOptions::new())?;
            }
        }
        Ok(true)
    }

    /// The keys of the pending writes, for [`Keyspace::invalidate`]. Also `None` if there are no trackers yet.
    pub(super) fn tracked_writes(&self) -> Option<Vec<Vec<u8>>> {
        let Evaluation { staged, cleared, has_deleted_flushed, swapped, .. } = &*self.evaluation;
        if !cleared.is_empty() || *has_deleted_flushed || swapped.is_some() {
            return None;
        }
        let mut keys = Vec::new();
        for slot in staged.iter().filter(|slot| *slot < Slot::PARTS) {
            if !self.keyspace.tracking.is_on() {
                return None;
            }
            let table = &self.keyspace.existing(slot).ok()?.cask;
            keys.extend(self.evaluation.writes(table).map(|(key, _)| key));
        }
        Some(keys)
    }
}

impl Events {
    /// Adds notes to the writes of a cluster's entry, if they need any and stay within `room` bytes.
    pub(super) fn add_notes(&self, keyspace: &Keyspace, writes: &mut WriteSet, room: usize) {
        if self.implied > 0
            && keyspace.foreign.is_none()
            && self.need_notes()
            && let Some((key, value)) = self.row(keyspace, 0, room.saturating_sub(writes.size()))
        {
            writes.put(keyspace.name(Slot::META), key, &value, None);
        }
    }
}
