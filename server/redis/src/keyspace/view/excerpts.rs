//! Reads of ranges of long values, whose cost does not depend on the length of the value.
//!
//! The first read after a restart or merge verifies the whole value. Later ones read pieces of 16 KiB.

use super::{Scope, View};
use crate::error::CommandError;
use crate::keyspace::frozen::Frozen;
use crate::lanes::may_block;
use crate::types::value::Value;
use slotcask::{CachedRecord, CaskTable, Error, Excerpt, Snapshot, at_one_time};
use std::cell::OnceCell;
use std::ops::Range;
use std::rc::Rc;

/// The stored rows that an evaluation sees, without its own writes. The commit does not validate these reads.
#[derive(Debug)]
pub(super) enum Stored {
    Current,
    Past(Snapshot),
    Frozen(Rc<Frozen>),
}

impl Stored {
    /// As [`CaskTable::excerpt`].
    #[inline]
    pub(super) fn excerpt<T>(
        &self,
        (table, key): (&CaskTable, &[u8]),
        (range, may_block): (Range<usize>, bool),
        f: impl FnMut(Excerpt<'_>) -> T,
    ) -> Result<Option<T>, Error> {
        match self {
            Self::Current => table.excerpt(key, range, may_block, f),
            Self::Past(snapshot) => table.at(snapshot).excerpt(key, range, may_block, f),
            Self::Frozen(frozen) => frozen.excerpt((table, key), (range, may_block), f),
        }
    }

    /// Returns whether a current record of a table is among the rows.
    pub(super) fn has(&self, table: &CaskTable, record: &CachedRecord) -> bool {
        match self {
            Self::Current => true,
            Self::Past(snapshot) => table.at(snapshot).has_record(record),
            Self::Frozen(frozen) => table.at(frozen.snapshot()).has_record(record),
        }
    }
}

/// A long string that is stored as one value.
#[derive(Debug)]
pub struct LongValue {
    stored: Stored,
    table: CaskTable,
    key: Vec<u8>,
    sequence: u64,
    now_ms: Option<u64>,
    /// The place of the string in the value.
    string: Range<usize>,
    /// The record, once a read has had to load all of it.
    whole: OnceCell<CachedRecord>,
}

impl LongValue {
    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.string.len()
    }

    /// Returns the bytes of a range within the string.
    pub fn read(&self, range: Range<usize>) -> Result<Vec<u8>, CommandError> {
        let range = self.string.start + range.start..self.string.start + range.end;
        if let Some(whole) = self.whole.get() {
            return Ok(whole.value().get(range).unwrap_or_default().to_vec());
        }
        let copy = |found: Excerpt<'_>| {
            (found.head.sequence() == self.sequence).then(|| {
                found.whole.map(|whole| self.whole.get_or_init(|| whole.clone()));
                found.bytes.to_vec()
            })
        };
        let read = || self.stored.excerpt((&self.table, &self.key), (range, may_block()), copy);
        let bytes = at_one_time(&mut { self.now_ms }, read)?.flatten();
        // Another writer has changed the key, so the command runs again.
        bytes.ok_or(CommandError::Collection(slotcask_collections::Error::Outdated(0)))
    }
}

impl View<'_> {
    pub(super) fn stored_rows(&self) -> Result<Stored, Error> {
        if let Some(frozen) = &self.evaluation.frozen {
            return Ok(Stored::Frozen(Rc::clone(frozen)));
        }
        Ok(self.snapshot()?.cloned().map_or(Stored::Current, Stored::Past))
    }

    /// Opens the value of a key without reading all of it, if that is a long string which the evaluation has not written.
    /// Returns `None` for any other key. The commit validates this read.
    ///
    /// # Errors
    /// Errors of the table.
    #[inline]
    pub fn long_value(&mut self, key: &[u8]) -> Result<Option<LongValue>, Error> {
        match self.readable(self.slot()?)? {
            Some(table) if table.cask.may_be_long(key) => self.open_long(&table.cask, key),
            _ => Ok(None),
        }
    }

    fn open_long(&mut self, table: &CaskTable, key: &[u8]) -> Result<Option<LongValue>, Error> {
        // This records the read, and closes an open collection.
        if self.evaluation.scope != Scope::Read && !self.exists(key)? {
            return Ok(None);
        }
        if self.evaluation.has_written(table, key)
            || self.evaluation.uncommitted(table, key).is_some()
        {
            return Ok(None);
        }
        let stored = self.stored_rows()?;
        let string = |found: Excerpt<'_>| {
            let Some(Value::String(start)) = Value::of_start(found.start) else { return None };
            let string = found.start.len() - start.len()..found.value_len;
            Some((string, found.head.sequence(), found.whole.cloned()))
        };
        let read = || stored.excerpt((table, key), (0..0, may_block()), string);
        let found = at_one_time(&mut self.evaluation.now_ms, read);
        let found = found.map_err(|it| self.repeat_if_over(it))?.flatten();
        Ok(found.map(|(string, sequence, whole)| {
            let (table, key, now_ms) = (table.clone(), key.to_vec(), self.evaluation.now_ms);
            let whole = whole.map_or_else(OnceCell::new, OnceCell::from);
            LongValue { stored, table, key, sequence, now_ms, string, whole }
        }))
    }
}
