//! Commands that list, count or clear all keys. Inside a transaction or script, they lock out other writers and see the
//! pending writes.

use super::{Scope, View};
use slotcask::{CaskTable, Error, Snapshot, TableView, at_one_time};
use std::collections::{BTreeMap, BTreeSet};

/// Number of random draws before `RANDOMKEY` falls back to the first key of a full scan.
const DRAWS: usize = 16;

/// Number of times that a listing begins again because the table was cleared just as it began.
const RESTARTS_MAX: usize = 8;

/// Keys that a transaction or script has changed, and whether they have a value.
pub(super) type OwnKeys = BTreeMap<Vec<u8>, bool>;

impl View<'_> {
    /// Returns the keys that the transaction or script itself has changed, and whether they have a value.
    fn own_keys(&self) -> Result<&OwnKeys, Error> {
        static NONE: OwnKeys = BTreeMap::new();
        if self.evaluation.scope != Scope::Transaction {
            return Ok(&NONE);
        }
        if !self.evaluation.is_exclusive {
            return Err(Error::Conflict);
        }
        Ok(self.evaluation.own.get_or_init(|| {
            let parts = self.evaluation.parts.iter();
            let writes = parts.flat_map(|part| part.transaction.writes(self.keyspace.table()));
            writes.map(|(key, value)| (key, value.is_some())).collect()
        }))
    }

    /// Returns the table at the snapshot of an exclusive evaluation.
    fn past(&self) -> Result<Option<TableView<CaskTable>>, Error> {
        Ok(self.snapshot()?.map(|snapshot| self.keyspace.table().at(snapshot)))
    }

    /// Reads the current keys. In an exclusive evaluation, their expiry is judged by the time of its snapshot.
    fn read_keys<T>(&self, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        at_one_time(&mut self.snapshot()?.map(Snapshot::now_ms), read)
    }

    /// Adds a write to the index of written keys, if a listing has already built that index.
    pub(super) fn note_own(&mut self, key: &[u8], has_value: bool) {
        if let Some(own) = self.evaluation.own.get_mut() {
            own.insert(key.to_vec(), has_value);
        }
    }

    /// Calls `f` with each key until it returns false.
    ///
    /// # Errors
    /// Errors of the table. [`Error::Conflict`] inside a transaction, if other writers are not excluded yet.
    pub fn for_each_key(&self, mut f: impl FnMut(&[u8]) -> bool) -> Result<(), Error> {
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.for_each_key(f);
        }
        let own = self.own_keys()?;
        if self.evaluation.cleared.is_none() {
            let (past, table) = (self.past()?, self.keyspace.table());
            let begin = || past.as_ref().map_or_else(|| table.iter(), |past| past.iter());
            let (mut records, mut restarts) = (begin(), RESTARTS_MAX);
            loop {
                match records.next_key() {
                    Err(Error::SnapshotOver { .. }) if restarts > 0 => {
                        (records, restarts) = (begin(), restarts - 1);
                    }
                    Err(error) => return Err(error),
                    Ok(None) => break,
                    Ok(Some(key)) if !own.contains_key(&key) && !f(&key) => return Ok(()),
                    // Beginning again would now repeat keys.
                    Ok(Some(_)) => restarts = 0,
                }
            }
        }
        own.iter().filter(|(_, has_value)| **has_value).all(|(key, _)| f(key));
        Ok(())
    }

    /// Returns the next keys from `cursor` on, and the next cursor.
    ///
    /// # Errors
    /// As [`View::for_each_key`].
    pub fn page(&self, cursor: u64, count: usize) -> Result<(Vec<Vec<u8>>, u64), Error> {
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.page(self.keyspace, cursor, count);
        }
        let own = self.own_keys()?;
        let (mut keys, next) = match self.evaluation.cleared {
            None => self.read_keys(|| self.keyspace.pages().page(cursor, count))?,
            Some(_) => (Vec::new(), 0),
        };
        if next == 0 && self.evaluation.cleared.is_none() {
            self.add_removed(&mut keys)?;
        }
        keys.retain(|key| !own.contains_key(key));
        if next == 0 {
            // The last page includes the keys of pending writes, which have no position in the table yet.
            keys.extend(
                own.iter().filter(|(_, has_value)| **has_value).map(|(key, _)| key.clone()),
            );
        }
        Ok((keys, next))
    }

    /// Adds the keys that expiry or eviction has removed since the snapshot of an exclusive evaluation.
    fn add_removed(&self, keys: &mut Vec<Vec<u8>>) -> Result<(), Error> {
        let Some(past) = self.past()? else { return Ok(()) };
        if past.len()? == self.keyspace.len() {
            return Ok(());
        }
        let (listed, mut records) = (BTreeSet::from_iter(keys.clone()), past.iter());
        while let Some(key) = records.next_key()? {
            if !listed.contains(&key) && self.read_keys(|| self.keyspace.version(&key))?.is_none() {
                keys.push(key);
            }
        }
        Ok(())
    }

    /// Returns a random key.
    ///
    /// # Errors
    /// As [`View::for_each_key`].
    pub fn random_key(&self) -> Result<Option<Vec<u8>>, Error> {
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.random_key(self.keyspace);
        }
        let own = self.own_keys()?;
        if self.evaluation.cleared.is_none() {
            for _ in 0..DRAWS {
                match self.read_keys(|| self.keyspace.table().random_key())? {
                    Some(key) if own.get(&key) == Some(&false) => {}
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
    pub fn len(&self) -> Result<u64, Error> {
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.len();
        }
        let own = self.own_keys()?;
        let Some(past) = self.past()? else { return Ok(self.keyspace.len()) };
        let is_cleared = self.evaluation.cleared.is_some();
        let mut len = if is_cleared { 0 } else { past.len()? };
        for (key, has_value) in own {
            let had_value = !is_cleared && past.get(key)?.is_some();
            len = len + u64::from(*has_value) - u64::from(had_value);
        }
        Ok(len)
    }

    /// Removes all keys.
    ///
    /// # Errors
    /// [`Error::Conflict`] inside a transaction, if other writers are not excluded yet.
    pub fn clear(&mut self) -> Result<(), Error> {
        if self.evaluation.scope == Scope::Transaction && !self.evaluation.is_exclusive {
            return Err(Error::Conflict);
        }
        self.evaluation.own.take();
        let size = self.evaluation.cleared_size;
        self.evaluation.cleared_size += self.evaluation.live_size();
        let parts = std::mem::take(&mut self.evaluation.parts);
        let cleared = self.evaluation.cleared.replace(BTreeSet::new());
        self.evaluation.before_clears.push((parts, cleared, size));
        Ok(())
    }
}
