//! The collection that a round has changed last. Its head and parts stay out of the transaction until the round writes
//! something else or ends, so each is staged once, however many commands change it.

use super::{Evaluation, Scope, View};
use crate::keyspace::build::Changes;
use crate::keyspace::owners::part_key;
use crate::keyspace::tables::Slot;
use slotcask::{Error, WriteOptions};
use std::cell::RefCell;
use std::rc::Rc;

/// The changes of a collection that keeps its id, its owner row and its expiry time.
#[derive(Debug)]
pub(super) struct Held {
    slot: Slot,
    key: Vec<u8>,
    /// The bytes of the key.
    stored: Vec<u8>,
    id: u64,
    /// Open collections share them.
    parts: Rc<RefCell<Changes>>,
    /// Bytes of the parts.
    size: usize,
}

impl Evaluation {
    /// The bytes of a key, if they are held.
    #[inline]
    pub(super) fn held_value(&self, slot: Slot, key: &[u8]) -> Option<&[u8]> {
        let held = self.held.as_ref().filter(|held| held.slot == slot && held.key == key)?;
        Some(&held.stored)
    }

    /// The changed parts with an id, if they are held. They are newer than those in the transaction.
    pub(super) fn held_parts(&self, id: u64) -> Option<Rc<RefCell<Changes>>> {
        self.held.as_ref().filter(|held| held.id == id).map(|held| Rc::clone(&held.parts))
    }
}

impl View<'_> {
    /// Begins the evaluation of a round. Its commands cannot be undone one by one.
    pub fn begin_round(&mut self, db: u8, writer: u64) {
        self.restart(db, Scope::Command, false);
        self.set_writer(writer);
        self.evaluation.is_round = true;
    }

    /// Upper bound on the bytes that a round has written so far, without the held head.
    pub fn size_of_round(&self) -> usize {
        self.evaluation.live_size() + self.evaluation.held.as_ref().map_or(0, |held| held.size)
    }

    /// Holds the new bytes of a key, which keeps its expiry time, and the changed parts with an id.
    pub(super) fn hold(
        &mut self,
        key: &[u8],
        stored: Vec<u8>,
        (id, changes): (u64, Changes),
    ) -> Result<(), Error> {
        let (slot, is_new) = (self.slot()?, self.is_new(key)?);
        self.note_put(key, &stored, None, is_new);
        if self.evaluation.held_value(slot, key).is_none() {
            self.stage_held()?;
        }
        let held = self.evaluation.held.get_or_insert_with(|| {
            let (key, (stored, parts)) = (key.to_vec(), Default::default());
            Box::new(Held { slot, key, stored, id, parts, size: 0 })
        });
        held.stored = stored;
        let (mut parts, len) =
            (held.parts.borrow_mut(), |it: &Option<Vec<u8>>| it.as_ref().map_or(0, Vec::len));
        for (number, part) in changes {
            held.size += len(&part);
            held.size -= parts.insert(number, part).as_ref().map_or(0, len);
        }
        Ok(())
    }

    /// Moves the held changes into the transaction, with the head last.
    ///
    /// # Errors
    /// Errors of the table. The evaluation must then not be committed.
    #[inline]
    pub fn stage_held(&mut self) -> Result<(), Error> {
        self.evaluation.held.take().map_or(Ok(()), |held| self.stage_all(&held))
    }

    fn stage_all(&mut self, held: &Held) -> Result<(), Error> {
        let parts = &self.keyspace.existing(Slot::PARTS)?.cask;
        for (number, part) in held.parts.take() {
            let part = part.as_deref().map(|part| (part, WriteOptions::new()));
            self.stage_in((Slot::PARTS, parts), &part_key(held.id, number), part)?;
        }
        let (table, head) = (&self.keyspace.existing(held.slot)?.cask, &held.stored[..]);
        self.stage_in((held.slot, table), &held.key, Some((head, WriteOptions::new().keep_ttl())))
    }
}
