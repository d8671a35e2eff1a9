//! The tables in a store.

use bytes::Bytes;
use slotcask::{CaskOptions, CaskTable, Durability, Placement, Snapshot, Store, WriteOptions};
use slotcask_mvcc::{Error, Result, RevisionKey, State, Table, Tables, Visit, Writes};
use slotcask_raft::cluster::Uncommitted;
use std::ops::Bound;

/// Converts an error of the store.
pub(crate) fn failed(error: slotcask::Error) -> Error {
    match error {
        slotcask::Error::Closed => Error::Changed,
        slotcask::Error::DiskFull { .. } => Error::NoSpace,
        error => Error::Store(error.to_string()),
    }
}

/// The tables of a store. In a cluster they are missing until their first write.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub store: Store,
    tables: [Option<CaskTable>; 3],
    /// If set, reads see the tables as of this snapshot.
    snapshot: Option<Snapshot>,
}

impl Stored {
    /// Opens the tables that exist.
    pub fn open(store: &Store) -> Result<Self> {
        let mut stored = Self { store: store.clone(), tables: [None, None, None], snapshot: None };
        stored.open_missing()?;
        Ok(stored)
    }

    /// Opens the tables, and creates missing ones. They are on one shard, so that a batch is atomic.
    pub fn create(store: &Store) -> Result<Self> {
        let mut stored = Self::open(store)?;
        for (kind, table) in Table::ALL.into_iter().zip(&mut stored.tables) {
            if table.is_none() {
                let options = CaskOptions::new().ordered(true).pinned(0);
                *table = Some(store.create_cask(kind.name(), &options).map_err(failed)?);
            }
        }
        let is_spread = |table: &CaskTable| table.info().placement != Placement::Pinned(0);
        if store.shard_count() > 1 && stored.tables.iter().flatten().any(is_spread) {
            let reason = "the tables of etcd's API lie on several shards: copy the store with `slotcask reshard`, which puts them on one";
            return Err(Error::Store(reason.to_owned()));
        }
        Ok(stored)
    }

    /// Returns the tables as they are now, unaffected by later writes and compactions.
    pub fn frozen(&self) -> Result<Self> {
        let snapshot = Some(self.store.snapshot().map_err(failed)?);
        let mut frozen = Self { snapshot, ..self.clone() };
        // The snapshot may have the first keys of a cluster, whose tables `self` lacks.
        frozen.open_missing()?;
        Ok(frozen)
    }

    fn open_missing(&mut self) -> Result<()> {
        for (kind, table) in Table::ALL.into_iter().zip(&mut self.tables) {
            if table.is_none() {
                *table = match self.store.open_cask(kind.name()) {
                    Err(slotcask::Error::NoSuchTable { .. }) => None,
                    opened => Some(opened.map_err(failed)?),
                };
            }
        }
        Ok(())
    }

    /// Reads the state after a batch that another thread has applied. All rows of that batch are visible afterwards.
    pub fn applied_state(&mut self) -> Result<State> {
        self.open_missing()?;
        let Some(meta) = &self.tables[Table::Meta as usize] else { return Ok(State::first()) };
        // Without a snapshot, a reader may see a part of a batch.
        let row = self.store.snapshot().and_then(|snapshot| meta.at(&snapshot).get(State::KEY));
        let state = State::of_row(row.map_err(failed)?.map(Bytes::from))?;
        self.open_missing()?;
        Ok(state)
    }

    /// Applies writes atomically, and waits until they are durable. The tables must exist.
    pub fn commit(&self, writes: &Writes) -> Result<()> {
        let mut batch = self.store.batch();
        for (table, key, value) in writes.iter() {
            let table = self.tables[table as usize].as_ref().ok_or(Error::Damaged("a table"))?;
            let staged = match value {
                Some(value) => batch.put(table, key, value),
                None => batch.delete(table, key),
            };
            staged.map_err(failed)?;
        }
        batch.commit_with(&WriteOptions::new().durability(Durability::Sync)).map_err(failed)
    }

    /// Returns the sequence in the store's first shard with which the state was last written; 0 if it never was.
    pub fn state_written_at(&self) -> Result<u64> {
        let Some(meta) = &self.tables[Table::Meta as usize] else { return Ok(0) };
        Ok(meta.version(State::KEY).map_err(failed)?.unwrap_or(0))
    }

    /// Returns whether the store has served etcd's API. A cluster has only the table of the state until its first key.
    pub const fn exist(&self) -> bool {
        self.tables[Table::Meta as usize].is_some()
    }

    /// Returns the first of `keys` whose records have about `size` bytes, and their size. Does not read the disk.
    pub fn first_revisions<'k>(
        &self,
        keys: &'k [RevisionKey],
        size: usize,
    ) -> (&'k [RevisionKey], usize) {
        let Some(table) = &self.tables[Table::Revisions as usize] else { return (keys, 0) };
        let mut found = 0;
        let last = keys.iter().position(|key| {
            // Only a snapshot can have a row that the table lacks, and the size of that row is unknown.
            found += Some(table.size_on_disk(key)).filter(|size| *size > 0).unwrap_or(size / 16);
            found >= size
        });
        (&keys[..last.map_or(keys.len(), |last| last + 1)], found)
    }

    /// Reads rows of [`Table::Revisions`] together.
    pub fn fetch_revisions(&self, keys: &[RevisionKey]) -> Result<Vec<Option<Bytes>>> {
        let Some(table) = &self.tables[Table::Revisions as usize] else {
            return Ok(vec![None; keys.len()]);
        };
        // These rows never change, so a snapshot is needed only for those that a compaction has removed.
        let complete = |(row, key): (Option<Vec<u8>>, &RevisionKey)| match row {
            None if self.snapshot.is_some() => self.get(Table::Revisions, key),
            row => Ok(row.map(Bytes::from)),
        };
        table.get_many(keys).map_err(failed)?.into_iter().zip(keys).map(complete).collect()
    }

    /// Returns the total size of the store's log and data files, and the size without known dead records, in bytes.
    pub fn sizes(&self) -> Result<(u64, u64)> {
        let shards = self.store.stats().map_err(failed)?.shards;
        let used: u64 = shards.iter().map(|shard| shard.cask_live_bytes + shard.log_bytes).sum();
        Ok((used + shards.iter().map(|shard| shard.cask_dead_bytes).sum::<u64>(), used))
    }
}

impl Tables for Stored {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>> {
        let Some(table) = &self.tables[table as usize] else { return Ok(None) };
        let value = match &self.snapshot {
            Some(snapshot) => table.at(snapshot).get(key),
            None => table.get(key),
        };
        Ok(value.map_err(failed)?.map(Bytes::from))
    }

    fn revisions(&self, keys: &[RevisionKey], size: usize) -> Result<Vec<Option<Bytes>>> {
        self.fetch_revisions(self.first_revisions(keys, size).0)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let Some(table) = &self.tables[table as usize] else { return Ok(()) };
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        // The two ranges have different types.
        macro_rules! visit_all {
            ($table:expr) => {{
                let mut range = $table.range::<&[u8]>(bounds).map_err(failed)?;
                while let Some((key, value)) = range.next_ref().map_err(failed)?
                    && visit(key, value)?
                {}
            }};
        }
        match &self.snapshot {
            Some(snapshot) => visit_all!(table.at(snapshot)),
            None => visit_all!(table),
        }
        Ok(())
    }
}

/// The tables of a cluster's leader, with the writes of the batches under way.
pub(crate) struct Ahead<'a>(pub &'a Stored, pub &'a Uncommitted);

impl Tables for Ahead<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>> {
        match self.1.get(table.name(), key) {
            Some(row) => Ok(row.map(|(value, _)| value.clone())),
            None => self.0.get(table, key),
        }
    }

    fn revisions(&self, keys: &[RevisionKey], size: usize) -> Result<Vec<Option<Bytes>>> {
        let keys = self.0.first_revisions(keys, size).0;
        match keys.iter().position(|key| self.1.get(Table::Revisions.name(), key).is_some()) {
            Some(0) => Ok(vec![self.get(Table::Revisions, &keys[0])?]),
            written => self.0.fetch_revisions(&keys[..written.unwrap_or(keys.len())]),
        }
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        self.1.scan(
            table.name(),
            (bounds, false),
            &|visit| self.0.scan(table, from, to, visit),
            visit,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_has_the_tables_that_were_created_after_the_opening() {
        let dir = tempfile::tempdir().unwrap();
        let store = slotcask::Options::new().shards(1).log_size(8 << 20).open(dir.path()).unwrap();
        let early = Stored::open(&store).unwrap();
        store.cask(Table::Latest.name()).unwrap().put("key", "row").unwrap();
        assert_eq!(early.frozen().unwrap().get(Table::Latest, b"key").unwrap().unwrap(), "row");
    }
}
