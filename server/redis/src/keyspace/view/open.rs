//! The view of a round, and its open collections. Their heads and parts stay out of the transaction until the commit, so each
//! is logged once, however many commands change it. Any other use of a key closes its collection first.
//!
//! The rows stay encoded, so a command changes nothing before it saves. What it saves can be undone.

use super::marks::Mark;
use super::{Evaluation, Scope, View};
use crate::keyspace::build::{Changes, RECORD_REST};
use crate::keyspace::owners::part_key;
use crate::keyspace::tables::Slot;
use slotcask::{Error, WriteOptions};
use slotcask_format::mutants;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

/// The changed parts of a collection. They are newer than those in the transaction.
pub(super) type OpenParts = Rc<RefCell<Changes>>;

/// The changes of a collection that keeps its id, its owner row and its expiry time.
struct Collection {
    key: Box<[u8]>,
    slot: Slot,
    id: u64,
    /// The bytes of the key.
    stored: Vec<u8>,
    /// `None` without an id. A collection that is opened again shares them with its closed entry.
    parts: Option<OpenParts>,
    is_closed: bool,
}

/// What a command has done to the collection at an index, with the state before it.
enum Change {
    Opened,
    Head(usize, Vec<u8>),
    Part(OpenParts, u32, Option<Option<Vec<u8>>>),
    Closed(usize, Changes),
}

/// The collections of a round, in the order of their opening. They are few, so searches are linear. A key is open in at
/// most one database.
#[derive(Default)]
pub(super) struct Open {
    all: Vec<Collection>,
    /// Number of those that are not closed.
    len: usize,
    /// Upper bound on the bytes of their records. It never falls.
    size: usize,
    /// The changes of the running command.
    changes: Vec<Change>,
}

impl Open {
    /// The index of an open key.
    #[inline]
    fn find(&self, key: &[u8]) -> Option<usize> {
        // Keys often differ only at their ends.
        self.all
            .iter()
            .rposition(|it| it.key.last() == key.last() && !it.is_closed && *it.key == *key)
    }

    fn parts_of(&self, id: u64) -> Option<OpenParts> {
        self.all.iter().rfind(|it| it.id == id)?.parts.clone()
    }

    /// Opens a collection without changes, and returns its index.
    fn add(&mut self, key: &[u8], slot: Slot, id: u64) -> usize {
        let parts = (id != 0).then(|| self.parts_of(id).unwrap_or_default());
        self.all.push(Collection {
            key: key.into(),
            slot,
            id,
            stored: Vec::new(),
            parts,
            is_closed: false,
        });
        (self.len, self.size) = (self.len + 1, self.size + RECORD_REST + key.len());
        self.changes.push(Change::Opened);
        self.all.len() - 1
    }

    fn put(&mut self, at: usize, stored: Vec<u8>, changes: Changes) {
        let collection = &mut self.all[at];
        let size_of = |part: &Option<Vec<u8>>| RECORD_REST + part.as_ref().map_or(0, Vec::len);
        if let Some(parts) = &collection.parts {
            for (number, part) in changes {
                let (size, old) = (size_of(&part), parts.borrow_mut().insert(number, part));
                self.size += size.saturating_sub(old.as_ref().map_or(0, size_of));
                self.changes.push(Change::Part(Rc::clone(parts), number, old));
            }
        }
        self.size += stored.len().saturating_sub(collection.stored.len());
        self.changes.push(Change::Head(at, std::mem::replace(&mut collection.stored, stored)));
    }

    /// Number of the running command's changes.
    pub(super) const fn changes(&self) -> usize {
        self.changes.len()
    }

    /// Keeps only this number of them.
    pub(super) fn undo(&mut self, changes: usize) {
        if mutants::active("round_keeps_failed_changes") {
            return;
        }
        for change in self.changes.drain(changes..).rev() {
            match change {
                Change::Opened => {
                    self.all.pop();
                    self.len -= 1;
                }
                Change::Head(at, old) => self.all[at].stored = old,
                Change::Part(parts, number, Some(old)) => {
                    drop(parts.borrow_mut().insert(number, old))
                }
                Change::Part(parts, number, None) => drop(parts.borrow_mut().remove(&number)),
                Change::Closed(at, changes) => {
                    if let Some(parts) = &self.all[at].parts {
                        parts.replace(changes);
                    }
                    (self.all[at].is_closed, self.len) = (false, self.len + 1);
                }
            }
        }
    }
}

/// The state of a round before a command.
#[derive(Debug, Clone, Copy)]
pub struct RoundMark {
    writes: Mark,
    /// Length and size of the messages.
    effects: (usize, usize),
}

impl Evaluation {
    /// Creates the evaluation of a round. No client that tracks keys may write in it.
    pub fn of_round() -> Self {
        let open = Open { all: Vec::with_capacity(16), ..Open::default() };
        Self { open: Some(Box::new(open)), writer: Some(0), ..Self::default() }
    }

    /// The bytes of a key, if its collection is open.
    #[inline]
    pub(super) fn open_head(&self, slot: Slot, key: &[u8]) -> Option<&[u8]> {
        let open = self.open.as_ref()?;
        let head = &open.all[open.find(key)?];
        (head.slot == slot).then_some(&head.stored)
    }

    pub(super) fn open_parts(&self, id: u64) -> Option<OpenParts> {
        self.open.as_ref()?.parts_of(id)
    }
}

impl View<'_> {
    /// Begins a command of a round. Its savepoint stays open, so that watches get a record of each write to a string or a
    /// short list.
    pub fn begin_in_round(&mut self, db: u8) -> RoundMark {
        let evaluation = &mut *self.evaluation;
        (evaluation.db, evaluation.scope, evaluation.has_write_commands) =
            (db, Scope::Command, false);
        evaluation.open.iter_mut().for_each(|open| open.changes.clear());
        let effects = (evaluation.effects.messages.len(), evaluation.effects.size);
        RoundMark { writes: self.mark(), effects }
    }

    /// Discards the writes and messages of the last command.
    pub fn undo_in_round(&mut self, mark: RoundMark) {
        self.undo(mark.writes);
        self.evaluation.effects.messages.truncate(mark.effects.0);
        self.evaluation.effects.size = mark.effects.1;
    }

    /// Returns whether the last transaction or script has called a command that may write.
    pub const fn has_write_commands(&self) -> bool {
        self.evaluation.has_write_commands
    }

    /// Upper bound on the bytes of a round's writes, events and messages.
    pub fn size_of_round(&self) -> usize {
        let Evaluation { open, events, effects, .. } = &*self.evaluation;
        self.size() + open.as_ref().map_or(0, |open| open.size) + events.size + effects.size
    }

    /// Saves the new bytes of a key, which keeps its expiry time, and the changed parts with an id.
    pub(super) fn put_open(
        &mut self,
        key: &[u8],
        stored: Vec<u8>,
        (id, changes): (u64, Changes),
    ) -> Result<(), Error> {
        let (slot, is_new) = (self.slot()?, self.is_new(key)?);
        self.note_put(key, &stored, None, is_new);
        let open = self.evaluation.open.get_or_insert_default();
        let mut at = open.find(key);
        if let Some(other) = at.take_if(|at| (open.all[*at].slot, open.all[*at].id) != (slot, id)) {
            self.close_among(other..other + 1)?;
        }
        let open = self.evaluation.open.get_or_insert_default();
        let at = at.unwrap_or_else(|| open.add(key, slot, id));
        open.put(at, stored, changes);
        Ok(())
    }

    /// Upper bound on the number of written keys.
    pub fn written_keys(&self) -> usize {
        self.evaluation.count + self.evaluation.open.as_ref().map_or(0, |open| open.len)
    }

    /// Returns whether the collection of a key is open.
    pub fn is_open(&self, key: &[u8]) -> bool {
        self.evaluation.open.as_ref().is_some_and(|open| open.find(key).is_some())
    }

    /// Moves the collection of a key into the transaction, if it is open.
    #[inline]
    pub(super) fn close(&mut self, key: &[u8]) -> Result<(), Error> {
        let at = self.evaluation.open.as_ref().and_then(|open| open.find(key));
        at.map_or(Ok(()), |at| self.close_among(at..at + 1))
    }

    /// Moves all open collections into the transaction.
    #[inline]
    pub(super) fn close_all(&mut self) -> Result<(), Error> {
        match &self.evaluation.open {
            Some(open) if open.len > 0 => self.close_among(0..open.all.len()),
            _ => Ok(()),
        }
    }

    fn close_among(&mut self, mut indexes: Range<usize>) -> Result<(), Error> {
        let Some(mut open) = self.evaluation.open.take() else { return Ok(()) };
        let staged = indexes.try_for_each(|at| {
            let collection = &mut open.all[at];
            if std::mem::replace(&mut collection.is_closed, true) {
                return Ok(());
            }
            let parts = collection.parts.as_ref().map(|parts| parts.take()).unwrap_or_default();
            let staged = self.stage_collection(collection, &parts);
            open.len -= 1;
            open.changes.push(Change::Closed(at, parts));
            staged
        });
        self.evaluation.open = Some(open);
        // The collection may be another client's, so the error must not become this command's answer.
        staged.map_err(|_| Error::Conflict)
    }

    fn stage_collection(&mut self, head: &Collection, parts: &Changes) -> Result<(), Error> {
        let (keyspace, plain) = (self.keyspace, WriteOptions::new());
        let table = |slot| keyspace.existing(slot).map(|table| (slot, &table.cask));
        // A reader without a lock needs the parts before their head.
        for (number, part) in parts {
            let part = part.as_deref().map(|part| (part, plain));
            self.stage_in(table(Slot::PARTS)?, &part_key(head.id, *number), part)?;
        }
        self.stage_in(table(head.slot)?, &head.key, Some((&head.stored, plain.keep_ttl())))
    }
}
