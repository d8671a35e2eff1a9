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

/// The id and the number of a part.
type Name = (u64, u32);

/// The bytes of a part, or `None` if it is deleted.
type Part = Option<Vec<u8>>;

/// The changed parts. They are newer than those in the transaction.
pub(super) type OpenParts = Rc<RefCell<BTreeMap<Name, Part>>>;

/// The changed head of a collection that keeps its id, its owner row and its expiry time.
struct Head {
    slot: Slot,
    id: u64,
    stored: Vec<u8>,
}

/// An entry of [`Open`], or its absence.
enum Entry {
    Head(Rc<[u8]>, Option<Head>),
    Part(Name, Option<Part>),
}

impl Entry {
    /// Upper bound on the bytes of its record.
    fn size(&self) -> usize {
        match self {
            Self::Head(key, Some(head)) => RECORD_REST + key.len() + head.stored.len(),
            Self::Part(_, Some(part)) => RECORD_REST + part.as_ref().map_or(0, Vec::len),
            _ => 0,
        }
    }
}

/// The open collections. A key is open in at most one database.
#[derive(Default)]
pub(super) struct Open {
    heads: BTreeMap<Rc<[u8]>, Head>,
    parts: OpenParts,
    size: usize,
    /// The entries that the running command has replaced.
    replaced: Vec<Entry>,
}

impl Open {
    fn swap(&mut self, new: Entry) -> Entry {
        self.size += new.size();
        let mut parts = self.parts.borrow_mut();
        let old = match new {
            Entry::Head(key, Some(head)) => Entry::Head(key.clone(), self.heads.insert(key, head)),
            Entry::Head(key, None) => Entry::Head(key.clone(), self.heads.remove(&key)),
            Entry::Part(name, Some(part)) => Entry::Part(name, parts.insert(name, part)),
            Entry::Part(name, None) => Entry::Part(name, parts.remove(&name)),
        };
        self.size -= old.size();
        old
    }

    fn set(&mut self, new: Entry) {
        let old = self.swap(new);
        self.replaced.push(old);
    }

    /// Number of the running command's changes.
    pub(super) const fn changes(&self) -> usize {
        self.replaced.len()
    }

    /// Keeps only this number of them.
    pub(super) fn undo(&mut self, changes: usize) {
        if mutants::active("round_keeps_failed_changes") {
            return;
        }
        for old in self.replaced.split_off(changes).into_iter().rev() {
            self.swap(old);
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
        let head = self.open.as_ref()?.heads.get(key).filter(|head| head.slot == slot)?;
        Some(&head.stored)
    }

    pub(super) fn open_parts(&self) -> Option<OpenParts> {
        self.open.as_ref().map(|open| Rc::clone(&open.parts))
    }
}

impl View<'_> {
    /// Begins a command of a round. Its savepoint stays open, so that watches get a record of each write to a string or a
    /// short list.
    pub fn begin_in_round(&mut self, db: u8) -> RoundMark {
        let evaluation = &mut *self.evaluation;
        (evaluation.db, evaluation.scope, evaluation.has_write_commands) =
            (db, Scope::Command, false);
        evaluation.open.iter_mut().for_each(|open| open.replaced.clear());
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
        let key = match self.evaluation.open.as_ref().and_then(|it| it.heads.get_key_value(key)) {
            Some((key, head)) if (head.slot, head.id) == (slot, id) => Rc::clone(key),
            Some(_) => self.close(key).map(|()| key.into())?,
            None => key.into(),
        };
        let open = self.evaluation.open.get_or_insert_default();
        changes
            .into_iter()
            .for_each(|(number, part)| open.set(Entry::Part((id, number), Some(part))));
        open.set(Entry::Head(key, Some(Head { slot, id, stored })));
        Ok(())
    }

    /// Moves the collection of a key into the transaction, if it is open.
    #[inline]
    pub(super) fn close(&mut self, key: &[u8]) -> Result<(), Error> {
        match self.evaluation.open.as_ref().and_then(|open| open.heads.get_key_value(key)) {
            Some((key, _)) => self.close_open(Rc::clone(key)),
            None => Ok(()),
        }
    }

    /// Moves all open collections into the transaction.
    #[inline]
    pub(super) fn close_all(&mut self) -> Result<(), Error> {
        while let Some(key) = self.evaluation.open.as_ref().and_then(|it| it.heads.keys().next()) {
            self.close_open(Rc::clone(key))?;
        }
        Ok(())
    }

    fn close_open(&mut self, key: Rc<[u8]>) -> Result<(), Error> {
        let Some(mut open) = self.evaluation.open.take() else { return Ok(()) };
        let (id, first) = (open.heads[&key].id, open.changes());
        let names: Vec<_> =
            open.parts.borrow().range((id, 0)..=(id, u32::MAX)).map(|it| *it.0).collect();
        // A reader without a lock needs the parts before their head.
        names.into_iter().for_each(|name| open.set(Entry::Part(name, None)));
        open.set(Entry::Head(key, None));
        let staged = open.replaced[first..].iter().try_for_each(|entry| self.stage_entry(entry));
        self.evaluation.open = Some(open);
        // The collection may be another client's, so the error must not become this command's answer.
        staged.map_err(|_| Error::Conflict)
    }

    fn stage_entry(&mut self, entry: &Entry) -> Result<(), Error> {
        let (keyspace, plain) = (self.keyspace, WriteOptions::new());
        let table = |slot| keyspace.existing(slot).map(|table| (slot, &table.cask));
        match entry {
            Entry::Part((id, number), Some(part)) => {
                let part = part.as_deref().map(|part| (part, plain));
                self.stage_in(table(Slot::PARTS)?, &part_key(*id, *number), part)
            }
            Entry::Head(key, Some(head)) => {
                self.stage_in(table(head.slot)?, key, Some((&head.stored, plain.keep_ttl())))
            }
            _ => Ok(()),
        }
    }
}
