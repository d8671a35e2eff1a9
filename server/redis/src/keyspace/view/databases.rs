//! The database of a view, and the tables that an evaluation finds or creates.

use super::{Scope, View};
use crate::effects::notice::Notice;
use crate::error::CommandError;
use crate::keyspace::feature::PROBED_WITHIN;
use crate::keyspace::tables::{MAPPING_KEY, Mapping, Slot, Table};
use crate::lanes::may_block;
use slotcask::{Error, WriteOptions};

impl<'a> View<'a> {
    /// The selected database.
    pub const fn db(&self) -> u8 {
        self.evaluation.db
    }

    /// Selects the database of later calls.
    pub const fn select(&mut self, db: u8) {
        self.evaluation.db = db;
    }

    /// Runs `f` with another database selected.
    pub fn in_db<T>(&mut self, db: u8, f: impl FnOnce(&mut Self) -> T) -> T {
        let selected = std::mem::replace(&mut self.evaluation.db, db);
        let result = f(self);
        self.evaluation.db = selected;
        result
    }

    /// The map of databases, including a pending swap.
    #[inline]
    pub fn mapping(&self) -> Result<Mapping, Error> {
        if let Some(mapping) = self.evaluation.swapped.or(self.evaluation.mapping.get()) {
            return Ok(mapping);
        }
        self.evaluation.flush_mark.get_or_init(|| self.keyspace.flush_mark());
        let mapping = match &self.evaluation.frozen {
            Some(frozen) => {
                let meta = self.keyspace.find(Slot::META)?;
                let row = meta.map(|meta| frozen.stored(&meta.cask, MAPPING_KEY)).transpose()?;
                Mapping::decode(row.flatten().as_deref())
            }
            None => self.keyspace.mapping()?,
        };
        self.evaluation.mapping.set(Some(mapping));
        Ok(mapping)
    }

    /// The table of the selected database.
    #[inline]
    pub fn slot(&self) -> Result<Slot, Error> {
        let (slot, mut used) =
            (self.mapping()?.slot(self.evaluation.db), self.evaluation.used.get());
        used.add(slot);
        self.evaluation.used.set(used);
        Ok(slot)
    }

    /// Returns whether the map of databases is still the one that was read, and the tables that were missing still are.
    #[inline]
    pub fn has_same_tables(&self) -> Result<bool, Error> {
        for slot in self.evaluation.missing.get().iter() {
            if self.keyspace.find(slot)?.is_some() {
                return Ok(false);
            }
        }
        self.evaluation.mapping.get().map_or(Ok(true), |read| Ok(read == self.keyspace.mapping()?))
    }

    /// Returns a table for reading, if it exists.
    #[inline]
    pub(super) fn readable(&self, slot: Slot) -> Result<Option<&'a Table>, Error> {
        let table = self.keyspace.find(slot)?;
        if table.is_none() {
            if slot < Slot::PARTS && self.keyspace.foreign.is_some() {
                // The database is not served, and must not look empty. `explain` names the reason.
                return self.keyspace.existing(slot).map(Some);
            }
            let mut missing = self.evaluation.missing.get();
            missing.add(slot);
            self.evaluation.missing.set(missing);
        }
        Ok(table)
    }

    /// Returns a table for writing, and creates it if it is missing.
    #[inline]
    pub(super) fn writable(&mut self, slot: Slot) -> Result<&'a Table, CommandError> {
        match self.keyspace.find(slot)? {
            Some(table) => Ok(table),
            None => self.create(slot),
        }
    }

    /// Creates a table. Other writers are excluded meanwhile, so none can commit a read that found the table missing.
    fn create(&mut self, slot: Slot) -> Result<&'a Table, CommandError> {
        match slot {
            Slot::PARTS => self.keyspace.may_extend_within(PROBED_WITHIN)?,
            Slot::META => {}
            _ => drop(self.writable(Slot::PARTS)?),
        }
        if !may_block() {
            return Err(Error::WouldBlock.into());
        }
        if !self.evaluation.is_exclusive || self.evaluation.scope == Scope::Read {
            return Err(Error::Conflict.into());
        }
        // The snapshot does not cover the new table.
        self.evaluation.created.add(slot);
        Ok(self.keyspace.create(slot)?)
    }

    /// Exchanges the keys of two databases.
    ///
    /// # Errors
    /// [`Error::Conflict`] if other writers are not excluded yet.
    pub fn swap(&mut self, one: u8, other: u8) -> Result<(), CommandError> {
        if !self.evaluation.is_exclusive {
            return Err(Error::Conflict.into());
        }
        self.writable(Slot::PARTS)?;
        let mapping = self.mapping()?.swapped(one, other);
        for key in self.keyspace.copies_of_mapping().chain([MAPPING_KEY.to_vec()]) {
            self.stage(Slot::META, &key, Some((&mapping.0.to_le_bytes(), WriteOptions::new())))?;
        }
        self.evaluation.swapped = Some(mapping);
        for db in [one, other] {
            Notice::Wake(db, None).add_to(&mut self.evaluation.effects.messages);
        }
        Ok(())
    }
}
