//! Commands that list or count all keys of a database. Inside a transaction or script, they lock out other writers
//! and see the pending writes.

use super::{Scope, View};
use crate::keyspace::tables::{Slot, Table};
use slotcask::{CaskTable, Error, Snapshot, TableView, at_one_time};
use std::collections::{BTreeMap, BTreeSet};

/// Number of random draws before `RANDOMKEY` falls back to the first key of a full scan.
const DRAWS: usize = 16;

/// Number of times that a listing begins again because the table was cleared just as it began.
const RESTARTS_MAX: usize = 8;

/// Keys of a table that a transaction or script has changed, and whether they have a value.
pub(super) type OwnKeys = BTreeMap<Vec<u8>, bool>;

/// The keys of the selected database.
struct Listing<'a> {
    /// The stored keys; `None` if the table is missing, or the evaluation has cleared or created it.
    table: Option<&'a Table>,
    own: &'a OwnKeys,
}

impl View<'_> {
    fn listing(&mut self) -> Result<Listing<'_>, Error> {
        static NONE: OwnKeys = BTreeMap::new();
        let slot = self.slot()?;
        if self.evaluation.scope == Scope::Transaction && self.evaluation.frozen.is_none() {
            self.index_own_keys(slot)?;
        }
        let table = self.readable(slot)?.filter(|_| !self.evaluation.is_emptied(slot));
        Ok(Listing { table, own: self.evaluation.own.get(&slot).unwrap_or(&NONE) })
    }

    /// Builds the index of the keys that the transaction or script itself has changed in a table.
    pub(super) fn index_own_keys(&mut self, slot: Slot) -> Result<&mut OwnKeys, Error> {
        if !self.evaluation.is_exclusive || self.evaluation.uncommitted.is_some() {
            return Err(Error::Conflict);
        }
        let mut own = OwnKeys::new();
        if let Some(table) = self.keyspace.find(slot)?
            && !self.evaluation.own.contains_key(&slot)
        {
            own.extend(self.evaluation.writes(&table.cask).map(|(key, it)| (key, it.is_some())));
        }
        Ok(self.evaluation.own.entry(slot).or_insert(own))
    }

    /// Calls `f` with each key until it returns false.
    ///
    /// # Errors
    /// Errors of the table. [`Error::Conflict`] inside a transaction, if other writers are not excluded yet.
    pub fn for_each_key(&mut self, mut f: impl FnMut(&[u8]) -> bool) -> Result<(), Error> {
        let is_hidden = self.hidden_filter()?;
        let (frozen, snapshot) = (self.evaluation.frozen.clone(), self.snapshot()?.cloned());
        let Listing { table, own } = self.listing()?;
        if let Some(Table { cask, .. }) = table {
            if let Some(frozen) = frozen {
                return frozen.for_each_key(cask, |key| is_hidden(key) || f(key));
            }
            let begin = || snapshot.as_ref().map_or_else(|| cask.iter(), |it| cask.at(it).iter());
            let (mut records, mut restarts) = (begin(), RESTARTS_MAX);
            loop {
                match records.next_key() {
                    Err(Error::SnapshotOver { .. }) if restarts > 0 => {
                        (records, restarts) = (begin(), restarts - 1);
                    }
                    Err(error) => return Err(error),
                    Ok(None) => break,
                    Ok(Some(key)) if !own.contains_key(&key) && !is_hidden(&key) && !f(&key) => {
                        return Ok(());
                    }
                    // Beginning again would now repeat keys.
                    Ok(Some(_)) => restarts = 0,
                }
            }
        }
        own.iter().filter(|(_, has_value)| **has_value).all(|(key, _)| f(key));
        Ok(())
    }

    /// Returns the next keys from `cursor` on, and the next cursor. Omits stored keys if `keeps` returns false for the
    /// start of their values.
    ///
    /// # Errors
    /// As [`View::for_each_key`].
    pub fn page(
        &mut self,
        (cursor, count): (u64, usize),
        keeps: &dyn Fn(Option<&[u8]>) -> bool,
    ) -> Result<(Vec<Vec<u8>>, u64), Error> {
        let is_hidden = self.hidden_filter()?;
        let (frozen, snapshot) = (self.evaluation.frozen.clone(), self.snapshot()?.cloned());
        let Listing { table, own } = self.listing()?;
        let (mut keys, next) = match (table, frozen) {
            (Some(table), Some(frozen)) => frozen.page(table, (cursor, count), keeps)?,
            (Some(table), None) => {
                read_keys(snapshot.as_ref(), || table.pages.page_where(cursor, count, keeps))?
            }
            (None, _) => (Vec::new(), 0),
        };
        if let (0, Some(Table { cask, .. }), Some(snapshot)) = (next, table, &snapshot) {
            add_removed(cask, snapshot, &mut keys)?;
        }
        keys.retain(|key| !own.contains_key(key) && !is_hidden(key));
        if next == 0 {
            // The last page includes the keys of pending writes, which have no position in the table yet.
            keys.extend(
                own.iter().filter(|(_, has_value)| **has_value).map(|(key, _)| key.clone()),
            );
        }
        Ok((keys, next))
    }

    /// Returns a random key.
    ///
    /// # Errors
    /// As [`View::for_each_key`].
    pub fn random_key(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let is_hidden = self.hidden_filter()?;
        let (frozen, snapshot) = (self.evaluation.frozen.clone(), self.snapshot()?.cloned());
        if let Listing { table: Some(Table { cask, .. }), own } = self.listing()? {
            for _ in 0..DRAWS {
                let drawn = match &frozen {
                    Some(frozen) => frozen.random_key(cask)?,
                    None => read_keys(snapshot.as_ref(), || cask.random_key())?,
                };
                match drawn {
                    Some(key)
                        if own
                            .get(&key)
                            .map_or_else(|| is_hidden(&key), |has_value| !has_value) => {}
                    Some(key) => return Ok(Some(key)),
                    None => break,
                }
            }
        }
        let mut first = None;
        self.for_each_key(|key| {
            first = Some(key.to_vec());
            false
        })?;
        Ok(first)
    }

    /// Number of keys.
    ///
    /// # Errors
    /// As [`View::for_each_key`].
    pub fn len(&mut self) -> Result<u64, Error> {
        let (frozen, snapshot) = (self.evaluation.frozen.clone(), self.snapshot()?.cloned());
        let overlaps_flush = self.slot().map(|_| self.overlaps_flush())?;
        let Listing { table, own } = self.listing()?;
        let past = match (table, frozen, snapshot) {
            (None, ..) => None,
            (Some(table), Some(frozen), _) => return frozen.len(&table.cask),
            // The command runs again after the flush, and must not wait for the shards here.
            (Some(table), _, None) if overlaps_flush => return Ok(table.cask.len()),
            (Some(table), _, None) => return Ok(table.cask.len_between_batches()),
            (Some(table), _, Some(snapshot)) => Some(table.cask.at(&snapshot)),
        };
        let mut len = past.as_ref().map_or(Ok(0), TableView::<CaskTable>::len)?;
        for (key, has_value) in own {
            let had_value = past.as_ref().map_or(Ok(None), |past| past.get(key))?.is_some();
            len = len + u64::from(*has_value) - u64::from(had_value);
        }
        Ok(len)
    }
}

/// Reads the current keys. In an exclusive evaluation, their expiry is judged by the time of its snapshot.
fn read_keys<T>(snapshot: Option<&Snapshot>, read: impl FnOnce() -> T) -> T {
    at_one_time(&mut snapshot.map(Snapshot::now_ms), read)
}

/// Adds the keys that expiry or eviction has removed since the snapshot of an exclusive evaluation.
fn add_removed(
    table: &CaskTable,
    snapshot: &Snapshot,
    keys: &mut Vec<Vec<u8>>,
) -> Result<(), Error> {
    let past = table.at(snapshot);
    if past.len()? == table.len() {
        return Ok(());
    }
    let (listed, mut records) = (BTreeSet::from_iter(keys.clone()), past.iter());
    while let Some(key) = records.next_key()? {
        if !listed.contains(&key) && read_keys(Some(snapshot), || table.version(&key))?.is_none() {
            keys.push(key);
        }
    }
    Ok(())
}
