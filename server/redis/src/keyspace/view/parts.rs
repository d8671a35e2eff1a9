//! Opens and saves collections: their heads, parts and owner rows.

mod reader;

use super::excerpts::Stored;
use super::{Scope, View};
use crate::error::CommandError;
use crate::keyspace::Until;
use crate::keyspace::build::{Build, Changes, RECORD_REST, size_of_changes};
use crate::keyspace::owners::{Owner, owner_key, part_key, size_of_parts};
use crate::keyspace::tables::Slot;
use crate::lanes::may_block;
use crate::types::value::{self, Value};
use reader::{Fetched, Reader, Rows, new_id};
use slotcask::{Error, WriteOptions};
use slotcask_collections::{self as collections, Collection, Finished, Source, Summary};
use slotcask_format::record::VALUE_LEN_MAX;
use std::rc::Rc;
use std::sync::Arc;

/// Maximum bytes that the builds of one command, transaction or script hold in memory.
const BUILDS_MAX: usize = 4 << 30;

impl View<'_> {
    /// Returns whether a value may get parts now.
    pub fn may_split(&self) -> bool {
        self.keyspace.may_span() && self.may_have_types()
    }

    /// Returns whether a value gets parts when it becomes too large for one row.
    pub fn would_split(&self) -> bool {
        self.may_have_types() && (self.keyspace.may_span() || self.keyspace.may_get_waves())
    }

    fn may_have_types(&self) -> bool {
        matches!(self.keyspace.find(Slot::PARTS), Ok(Some(_))) || self.keyspace.may_extend().is_ok()
    }

    fn rows(&self, summary: Summary) -> Result<Option<Rows>, Error> {
        let Some(table) = self.keyspace.find(Slot::PARTS)? else { return Ok(None) };
        let (evaluation, id, stored) = (&*self.evaluation, summary.id, self.stored_rows()?);
        if self.keyspace.only_shard.is_none() && matches!(stored, Stored::Current) {
            // Stamps reveal only parts that are newer than their head. A commit or a follower's wave is applied shard by
            // shard, so the parts of the head that was read may still be older.
            self.keyspace.store().await_changes();
        }
        Ok(Some(Rows {
            table: table.cask.clone(),
            summary,
            open: evaluation.open_parts(id),
            pending: evaluation.transaction.clone(),
            uncommitted: evaluation.uncommitted.clone(),
            build: evaluation.builds.get(id),
            stored,
            fetched: Fetched::default(),
        }))
    }

    /// Returns the stored bytes of a value's parts, as [`size_of_parts`] does. Reads only the index.
    pub fn size_of_parts(&self, summary: Summary, looks_max: usize) -> Result<usize, Error> {
        let Some(rows) = self.rows(summary)? else { return Ok(0) };
        let stored = rows.stored_id();
        Ok(size_of_parts(summary, looks_max, |number| match rows.pending(number, <[u8]>::len) {
            Some(len) => len.unwrap_or(0),
            None => stored.map_or(0, |id| rows.table.size_on_disk(part_key(id, number))),
        }))
    }

    /// The source of a collection without parts.
    pub fn source_for_new(&self) -> Rc<dyn Source> {
        Rc::new(Reader {
            rows: None,
            may_split: self.evaluation.scope != Scope::Read && self.may_split(),
        })
    }

    /// Creates an empty collection of any size, which must not be written.
    pub fn scratch<C: Collection>(&self) -> C {
        C::new(Rc::new(Reader { rows: None, may_split: true }))
    }

    /// Maximum bytes of a string that fits into one part, and into a transaction with its head.
    pub fn whole_max(&self) -> usize {
        (self.keyspace.transaction_max() / 2).min(VALUE_LEN_MAX / 2)
    }

    /// Returns whether a string is too long for one row with its key. More shards have smaller segments, and so smaller rows.
    #[inline]
    pub fn exceeds_row(&self, key: &[u8], string: &[u8]) -> bool {
        string.len() > VALUE_LEN_MAX
            || key.len() + string.len() + 2 * RECORD_REST > self.keyspace.store().batch_len_max()
    }

    /// Refuses a length that no value can have.
    pub fn check_value_len(&self, len: usize) -> Result<(), CommandError> {
        if len > VALUE_LEN_MAX {
            Err(self.explain(collections::Error::Unsplit.into()))
        } else {
            Ok(())
        }
    }

    /// Replaces an error of a collection by one for the client, unless the command should run again.
    pub fn explain(&self, error: CommandError) -> CommandError {
        match error {
            error @ CommandError::Store(Error::NoSuchTable { .. }) => {
                self.keyspace.check_names().err().unwrap_or(error)
            }
            CommandError::Store(Error::BatchTooLarge { .. } | Error::ValueTooLong { .. })
                if !self.keyspace.may_span() && self.may_have_types() =>
            {
                self.repeat_with_parts()
            }
            CommandError::Store(error) => self.repeat_if_over(error).into(),
            CommandError::Collection(collections::Error::Unsplit) => {
                match self.keyspace.may_extend() {
                    Err(error) => error,
                    Ok(()) if !self.keyspace.may_span() => self.repeat_with_parts(),
                    // The obstacle has gone since the command began.
                    Ok(()) if !self.is_stable() => Error::Conflict.into(),
                    Ok(()) => {
                        CommandError::text("ERR the value is too large for one row: try again")
                    }
                }
            }
            CommandError::Collection(error @ collections::Error::Full) => {
                CommandError::Text(format!("ERR {error}"))
            }
            CommandError::Collection(error) if self.is_stable() => CommandError::Text(format!(
                "ERR the value is damaged ({error}): run slotcask check, and restore or delete the key"
            )),
            error => error,
        }
    }

    /// Gives the store waves, without which no value gets parts. Returns the error that repeats the command, or the refusal.
    fn repeat_with_parts(&self) -> CommandError {
        self.keyspace.require_waves().err().unwrap_or(Error::Conflict).into()
    }

    /// Opens a head that this view has read. Drop the collection before the commit.
    pub fn open_head<C: Collection>(&self, head: &[u8]) -> Result<C, CommandError> {
        let source = match Summary::of(head)? {
            Summary { id: 0, .. } => self.source_for_new(),
            summary => Rc::new(Reader { rows: self.rows(summary)?, may_split: true }),
        };
        let mut collection = C::open(source, head)?;
        collection.set_time(self.time_of_reads())?;
        Ok(collection)
    }

    /// Writes a collection, whatever the key had. Without `until`, the key keeps its expiry time.
    pub fn put_collection<C: Collection>(
        &mut self,
        key: &[u8],
        mut collection: C,
        until: Option<Until>,
    ) -> Result<(), CommandError> {
        self.remove_spent(self.slot()?, key)?;
        self.writable(Slot::PARTS)?;
        self.evaluation.staged.add(Slot::PARTS);
        let (old_id, mut stored) = (collection.parts().id(), value::begin_head(collection.tag()));
        let begin = stored.len();
        let Finished { mut summary, before, parts } = collection.finish(&mut stored);
        let has_same_owner = summary.id == old_id
            && before
                .is_none_or(|it| it == summary.extent || it.rounded() == summary.extent.rounded());
        if self.evaluation.open.is_some() && has_same_owner && until.is_none() {
            self.writable(self.slot()?)?;
            return Ok(self.put_open(key, stored, (summary.id, parts))?);
        }
        if summary.id != 0 {
            // A change that a transaction cannot hold goes into a copy.
            let max = self.keyspace.transaction_max();
            if parts.values().flatten().any(|part| part.len() > VALUE_LEN_MAX) {
                return Err(CommandError::text(
                    "ERR an element, or an entry of a stream, must be smaller than 16 MiB, and so must the few members or field names that share a part: split it",
                ));
            }
            // On a single server, so does a large change of most parts: other writers would wait for its one long commit.
            let is_most = self.evaluation.writer.is_some() && 2 * parts.len() > summary.count;
            let is_build = size_of_changes(&parts)
                > if before.is_some() && !is_most { max / 4 * 3 } else { max / 8 };
            if is_build {
                summary.id = self.build(key, summary, before.is_some(), parts)?;
                Summary::set_id(&mut stored[begin..], summary.id);
            } else {
                for (number, part) in &parts {
                    let part = part.as_deref().map(|part| (part, WriteOptions::new()));
                    self.stage(Slot::PARTS, &part_key(summary.id, *number), part)?;
                }
            }
            if is_build || !has_same_owner {
                self.put_owner(key, summary)?;
            }
        }
        self.put_or_replace(key, &stored, until)
    }

    /// Writes the bytes of a key. Without `until`, it keeps its expiry time.
    pub fn put_or_replace(
        &mut self,
        key: &[u8],
        stored: &[u8],
        until: Option<Until>,
    ) -> Result<(), CommandError> {
        match until {
            Some(until) => self.put_stored(key, stored, until),
            None => self.replace_stored(key, stored),
        }
    }

    /// Writes bytes that [`View::stored`] has returned for another key. If `is_copy` is set, the parts are copied too.
    /// Otherwise they move, and the caller must delete the other key.
    pub fn put_taken(
        &mut self,
        key: &[u8],
        mut stored: Vec<u8>,
        (until, is_copy): (Until, bool),
    ) -> Result<(), CommandError> {
        self.note_replacement(key)?;
        if value::lifetime(&stored).is_some() {
            self.put_timer(key)?;
        }
        if let Value::Head(_, head) = Value::decode(&stored) {
            let (mut summary, begin) = (Summary::of(head)?, stored.len() - head.len());
            if summary.id != 0 {
                if is_copy {
                    summary.id = self.build(key, summary, true, Changes::new())?;
                    Summary::set_id(&mut stored[begin..], summary.id);
                }
                self.put_owner(key, summary)?;
            }
        }
        self.put_stored(key, &stored, until)
    }

    fn put_owner(&mut self, key: &[u8], summary: Summary) -> Result<(), CommandError> {
        let owner = Owner { extent: summary.extent, slot: self.slot()?, key }.encode();
        self.stage(Slot::META, &owner_key(summary.id), Some((&owner, WriteOptions::new())))
    }

    /// Adds a build with these changes, and returns its id. With `copies`, it also has the other parts of `summary.id`.
    fn build(
        &mut self,
        key: &[u8],
        summary @ Summary { extent, .. }: Summary,
        copies: bool,
        mut changes: Changes,
    ) -> Result<u64, CommandError> {
        if !may_block() {
            return Err(Error::WouldBlock.into());
        }
        let mut base = None;
        if let Some(rows) = self.rows(summary)?.filter(|_| copies) {
            base = rows.stored_id();
            for number in extent.numbers() {
                if let Some(pending) = rows.pending(number, <[u8]>::to_vec) {
                    changes.entry(number).or_insert(pending);
                }
            }
        }
        if self.evaluation.builds.size + size_of_changes(&changes) > BUILDS_MAX {
            return Err(CommandError::text(
                "ERR a command, transaction or script writes at most 4 GiB; write the elements with several commands",
            ));
        }
        let (id, owner) = (new_id(), Owner { extent, slot: self.slot()?, key }.encode());
        self.evaluation.builds.push(Arc::new(Build { id, base, changes, extent, owner }));
        Ok(id)
    }
}
