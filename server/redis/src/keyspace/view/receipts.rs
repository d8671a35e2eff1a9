//! Writes the receipts of blocking pops, and returns their elements.

use super::View;
use crate::error::CommandError;
use crate::keyspace::Until;
use crate::keyspace::receipt::{self, Element, Id, Receipt, Row, Source};
use crate::keyspace::tables::Slot;
use crate::types::collections::Type;
use slotcask::{Error, Expiry, WriteOptions};
use slotcask_collections::{self as collections, End, List, SortedSet};

impl View<'_> {
    fn flushes(&mut self, slot: Slot) -> Result<u64, Error> {
        let row = self.stored_in(Slot::META, &receipt::flushes_key(slot))?;
        Ok(row.and_then(|row| row.try_into().ok()).map_or(0, u64::from_le_bytes))
    }

    /// Writes the receipt of a pop that is about to happen. `fill` adds the elements. Returns false if they are too large,
    /// or a member has an earlier release.
    pub fn put_receipt(
        &mut self,
        (id, source, key): (Id, Source, &[u8]),
        fill: impl FnOnce(&mut Row) -> collections::Result<()>,
    ) -> Result<bool, CommandError> {
        if !self.may_split() {
            return Ok(false);
        }
        let slot = self.slot()?;
        let deadline_ms = match self.expiry(key)? {
            Some(Expiry::At { deadline_ms, .. }) => Some(deadline_ms),
            _ => None,
        };
        let receipt = Receipt { source, slot, flushes: self.flushes(slot)?, deadline_ms, key };
        // The pop itself may need three quarters of a transaction.
        let mut row = receipt.begin(self.whole_max() / 2);
        fill(&mut row)?;
        let Some(row) = row.finish() else { return Ok(false) };
        // This table brings the required feature.
        self.writable(Slot::PARTS)?;
        self.stage(Slot::META, &receipt::key(id), Some((&row, WriteOptions::new())))?;
        Ok(true)
    }

    /// Makes the receipts of the selected database return nothing.
    pub fn void_receipts(&mut self) -> Result<(), CommandError> {
        let slot = self.slot()?;
        for needed in [slot, Slot::PARTS, Slot::META] {
            if self.keyspace.find(needed)?.is_none() {
                return Ok(());
            }
        }
        let count = self.flushes(slot)?.wrapping_add(1).to_le_bytes();
        self.stage(Slot::META, &receipt::flushes_key(slot), Some((&count, WriteOptions::new())))
    }

    /// Deletes a receipt.
    pub fn delete_receipt(&mut self, id: Id) -> Result<(), CommandError> {
        self.stage(Slot::META, &receipt::key(id), None)
    }

    /// Deletes a receipt if it exists, and returns its elements, unless they would have gone with their key.
    pub fn return_receipt(&mut self, id: Id) -> Result<(), CommandError> {
        let Some(row) = self.stored_in(Slot::META, &receipt::key(id))? else { return Ok(()) };
        let malformed = || CommandError::text("ERR a receipt is malformed");
        let (receipt, elements) = Receipt::decode(&row).ok_or_else(malformed)?;
        self.delete_receipt(id)?;
        if receipt.flushes != self.flushes(receipt.slot)? {
            return Ok(());
        }
        match self.in_db(self.mapping()?.db(receipt.slot), |it| it.put_back(receipt, &elements)) {
            Err(CommandError::WrongType) => Ok(()),
            result => result,
        }
    }

    fn put_back(
        &mut self,
        receipt: Receipt<'_>,
        elements: &[Element<'_>],
    ) -> Result<(), CommandError> {
        let (end, event) = match receipt.source {
            Source::Head => (End::Head, "lpush"),
            Source::Tail => (End::Tail, "rpush"),
            Source::SortedSet => {
                // A member that was added again keeps its new score.
                return self.refill(receipt, "zadd", |set: &mut SortedSet| {
                    elements.iter().try_for_each(|(member, score)| match set.score(member)? {
                        Some(_) => Ok(()),
                        None => set.change(member, None, *score),
                    })
                });
            }
        };
        self.refill(receipt, event, |list: &mut List| {
            elements.iter().rev().try_for_each(|(item, _)| list.push(end, item))
        })
    }

    /// Adds elements to a key. A missing key gets the expiry time that it had at the pop.
    fn refill<C: Type>(
        &mut self,
        Receipt { key, deadline_ms, .. }: Receipt<'_>,
        event: &'static str,
        add: impl FnOnce(&mut C) -> collections::Result<()>,
    ) -> Result<(), CommandError> {
        if let Some(mut collection) = self.open::<C>(key)? {
            add(&mut collection)?;
            return self.save(key, collection, event);
        }
        let now_ms = self.now_ms()?;
        if deadline_ms.is_some_and(|at| at <= now_ms) {
            return Ok(());
        }
        let mut collection = self.new_collection::<C>();
        add(&mut collection)?;
        self.store(key, collection, (deadline_ms.map_or(Until::Forever, Until::At), event))
    }
}
