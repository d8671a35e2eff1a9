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
use std::collections::BTreeMap;
use std::rc::Rc;

/// The changed parts of a collection. They are newer than those in the transaction.
pub(super) type OpenParts = Rc<RefCell<Changes>>;

/// The changes of a collection that keeps its id, its owner row and its expiry time.
struct Collection {
    slot: Slot,
    id: u64,
    /// The bytes of the key.
    stored: Vec<u8>,
    parts: OpenParts,
}

/// What a command has done to the open collections, with the state before it.
enum Change {
    Opened(Rc<[u8]>),
    Head(Rc<[u8]>, Vec<u8>),
    Part(OpenParts, u32, Option<Option<Vec<u8>>>),
    Closed(Rc<[u8]>, Collection, Changes),
}

/// The open collections. A key is open in at most one database.
#[derive(Default)]
pub(super) struct Open {
    by_key: BTreeMap<Rc<[u8]>, Collection>,
    /// It keeps the emptied entries of closed collections.
    parts_by_id: BTreeMap<u64, OpenParts>,
    /// Upper bound on the bytes of their records. It never falls.
    size: usize,
    /// The changes of the running command.
    changes: Vec<Change>,
}

impl Open {
    fn put(&mut self, key: &[u8], (slot, id): (Slot, u64), stored: Vec<u8>, parts: Changes) {
        let key = match self.by_key.get_key_value(key) {
            Some((key, _)) => Rc::clone(key),
            None => key.into(),
        };
        let collection = self.by_key.entry(Rc::clone(&key)).or_insert_with(|| {
            self.size += RECORD_REST + key.len();
            self.changes.push(Change::Opened(Rc::clone(&key)));
            Collection {
                slot,
                id,
                stored: Vec::new(),
                parts: Rc::clone(self.parts_by_id.entry(id).or_default()),
            }
        });
        let size_of = |part: &Option<Vec<u8>>| RECORD_REST + part.as_ref().map_or(0, Vec::len);
        for (number, part) in parts {
            let (size, old) = (size_of(&part), collection.parts.borrow_mut().insert(number, part));
            self.size += size.saturating_sub(old.as_ref().map_or(0, size_of));
            self.changes.push(Change::Part(Rc::clone(&collection.parts), number, old));
        }
        self.size += stored.len().saturating_sub(collection.stored.len());
        self.changes.push(Change::Head(key, std::mem::replace(&mut collection.stored, stored)));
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
                Change::Opened(key) => drop(self.by_key.remove(&key)),
                Change::Head(key, old) => {
                    _ = self.by_key.entry(key).and_modify(|it| it.stored = old)
                }
                Change::Part(parts, number, Some(old)) => {
                    drop(parts.borrow_mut().insert(number, old))
                }
                Change::Part(parts, number, None) => drop(parts.borrow_mut().remove(&number)),
                Change::Closed(key, collection, parts) => {
                    collection.parts.replace(parts);
                    self.by_key.insert(key, collection);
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
        Self { open: Some(Box::default()), writer: Some(0), ..Self::default() }
    }

    /// The bytes of a key, if its collection is open.
    #[inline]
    pub(super) fn open_head(&self, slot: Slot, key: &[u8]) -> Option<&[u8]> {
        let head = self.open.as_ref()?.by_key.get(key).filter(|head| head.slot == slot)?;
        Some(&head.stored)
    }

    pub(super) fn open_parts(&self, id: u64) -> Option<OpenParts> {
        self.open.as_ref()?.parts_by_id.get(&id).cloned()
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
        let open = self.evaluation.open.as_ref().and_then(|open| open.by_key.get(key));
        if open.is_some_and(|open| (open.slot, open.id) != (slot, id)) {
            self.close(key)?;
        }
        self.evaluation.open.get_or_insert_default().put(key, (slot, id), stored, changes);
        Ok(())
    }

    /// Upper bound on the number of written keys.
    pub fn written_keys(&self) -> usize {
        self.evaluation.count + self.evaluation.open.as_ref().map_or(0, |open| open.by_key.len())
    }

    /// Returns whether the collection of a key is open.
    pub fn is_open(&self, key: &[u8]) -> bool {
        self.evaluation.open.as_ref().is_some_and(|open| open.by_key.contains_key(key))
    }

    /// Moves the collection of a key into the transaction, if it is open.
    #[inline]
    pub(super) fn close(&mut self, key: &[u8]) -> Result<(), Error> {
        let closed = self.evaluation.open.as_mut().and_then(|open| open.by_key.remove_entry(key));
        closed.map_or(Ok(()), |(key, collection)| self.finish_close(key, collection))
    }

    /// Moves all open collections into the transaction.
    #[inline]
    pub(super) fn close_all(&mut self) -> Result<(), Error> {
        while let Some((key, collection)) =
            self.evaluation.open.as_mut().and_then(|open| open.by_key.pop_first())
        {
            self.finish_close(key, collection)?;
        }
        Ok(())
    }

    fn finish_close(&mut self, key: Rc<[u8]>, collection: Collection) -> Result<(), Error> {
        let parts = collection.parts.take();
        let staged = self.stage_collection(&key, &collection, &parts);
        self.evaluation
            .open
            .get_or_insert_default()
            .changes
            .push(Change::Closed(key, collection, parts));
        // The collection may be another client's, so the error must not become this command's answer.
        staged.map_err(|_| Error::Conflict)
    }

    fn stage_collection(
        &mut self,
        key: &[u8],
        head: &Collection,
        parts: &Changes,
    ) -> Result<(), Error> {
        let (keyspace, plain) = (self.keyspace, WriteOptions::new());
        let table = |slot| keyspace.existing(slot).map(|table| (slot, &table.cask));
        // A reader without a lock needs the parts before their head.
        for (number, part) in parts {
            let part = part.as_deref().map(|part| (part, plain));
            self.stage_in(table(Slot::PARTS)?, &part_key(head.id, *number), part)?;
        }
        self.stage_in(table(head.slot)?, key, Some((&head.stored, plain.keep_ttl())))
    }
}
