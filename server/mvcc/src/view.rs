//! The keys as of a revision.
//!
//! The table of latest changes may be ahead of the revision being read. A read then walks back through the previous
//! changes of the key. Readers therefore need no lock and no snapshot. They only have to detect a concurrent
//! compaction: see [`View::verify`].

use crate::check::KEY_LEN_MAX;
use crate::error::{Error, Result};
use crate::rows::{Entry, MEMBER, Position, Record, State, meta_key};
use crate::tables::{Pending, Table, Tables, Visit, Writes};
use crate::wire::{KeyValue, Member};
use bytes::Bytes;
use prost::Message;
use std::cell::Cell;
use std::ops::Bound;

/// Maximum bytes of keys and values that one request collects.
const RESPONSE_MAX: usize = 1 << 30;
/// Memory overhead of one key in a response, in bytes.
const KEY_REST: usize = 128;
/// Maximum number of records, and approximate number of bytes, that are fetched together.
const FETCH_COUNT: usize = 4096;
const FETCH_SIZE: usize = 8 << 20;

/// The tables as of a [`State`], with the writes of a batch.
pub struct View<'a> {
    pub(crate) base: &'a dyn Tables,
    pub(crate) writes: Pending,
    pub(crate) state: State,
    /// Number of changes so far in the revision being written, `state.revision + 1`.
    pub(crate) changes: u32,
    /// Maximum size of `writes`.
    pub(crate) room: usize,
    /// Bytes that the current request has collected.
    pub(crate) collected: Cell<usize>,
    /// The oldest revision that was read.
    oldest: Cell<i64>,
}

impl<'a> View<'a> {
    /// Creates a view for reads. `tables` must contain all batches up to `state`. Later batches may be applied while
    /// the view is in use.
    #[must_use]
    pub fn new(tables: &'a dyn Tables, state: State) -> Self {
        let (oldest, writes) = (Cell::new(state.revision), Writes::default().0);
        Self { base: tables, writes, state, changes: 0, room: 0, collected: Cell::new(0), oldest }
    }

    /// The state that the view shows.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Returns the `result` of reads, unless a compaction may have removed rows that they needed.
    ///
    /// # Errors
    /// [`Error::Changed`]: repeat the reads with a newer state.
    pub fn verify<T>(&self, result: Result<T>) -> Result<T> {
        if State::read(self.base)?.removable > self.oldest.get() {
            Err(Error::Changed)
        } else {
            result
        }
    }

    /// Notes for [`View::verify`] that `revision` is read.
    pub(crate) fn reads(&self, revision: i64) {
        self.oldest.set(self.oldest.get().min(revision));
    }

    /// The current revision, with the changes of the running command.
    pub(crate) fn revision(&self) -> i64 {
        self.state.revision + i64::from(self.changes > 0)
    }

    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>> {
        self.writes
            .get(&table, key)
            .map_or_else(|| self.base.get(table, key), |row| Ok(row.cloned()))
    }

    pub(crate) fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visit: Visit<'_>,
    ) -> Result<()> {
        if to.is_some_and(|to| to <= from) {
            return Ok(());
        }
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        self.writes.scan(&table, (bounds, false), |it| self.base.scan(table, from, to, it), visit)
    }

    /// Counts a key or value of `len` bytes for the response.
    pub(crate) fn collect(&self, len: usize) -> Result<()> {
        self.collected.set(self.collected.get() + KEY_REST + len);
        if self.collected.get() > RESPONSE_MAX {
            return Err(Error::ResponseTooLarge { max: RESPONSE_MAX });
        }
        Ok(())
    }

    pub(crate) fn record(&self, position: Position) -> Result<Record> {
        let row = self.get(Table::Revisions, &position.encode())?;
        Record::decode(row.ok_or(Error::Damaged("a revision"))?)
    }

    /// Reads a key with its value for the response.
    pub(crate) fn key_value(&self, entry: &Entry) -> Result<KeyValue> {
        let kv = self.record(entry.position)?.kv;
        self.collect(kv.key.len() + kv.value.len())?;
        Ok(kv)
    }

    /// Reads the records at the first of `positions`: at least one, and about `size` bytes.
    pub(crate) fn records(
        &self,
        positions: impl Iterator<Item = Position>,
        size: usize,
    ) -> Result<Vec<Record>> {
        let mut keys: Vec<_> = positions.take(FETCH_COUNT).map(Position::encode).collect();
        let pending = keys.iter().position(|key| self.writes.get(&Table::Revisions, key).is_some());
        let rows = if keys.len() == 1 || pending == Some(0) {
            vec![self.get(Table::Revisions, &keys[0])?]
        } else {
            keys.truncate(pending.unwrap_or(keys.len()));
            self.base.revisions(&keys, size)?
        };
        rows.into_iter()
            .map(|row| Record::decode(row.ok_or(Error::Damaged("a revision"))?))
            .collect()
    }

    /// Visits the record at each position, with the tag of that position. Reads in the order of the revisions, in which
    /// the records were written to disk.
    pub(crate) fn each_record(
        &self,
        mut tagged: Vec<(Position, usize)>,
        visit: &mut dyn FnMut(Position, usize, Record) -> Result<()>,
    ) -> Result<()> {
        tagged.sort_unstable();
        let (mut rest, mut count) = (&tagged[..], FETCH_COUNT);
        while !rest.is_empty() {
            let records = self.records(rest.iter().take(count).map(|it| it.0), FETCH_SIZE)?;
            let done;
            (done, rest) = rest.split_at(records.len());
            count = 2 * records.len();
            for ((position, tag), record) in done.iter().zip(records) {
                visit(*position, *tag, record)?;
            }
        }
        Ok(())
    }

    /// Reads keys with their values for the response, in the order of `positions`.
    pub(crate) fn key_values(&self, positions: &[Position]) -> Result<Vec<KeyValue>> {
        let mut kvs = vec![KeyValue::default(); positions.len()];
        self.each_record(positions.iter().copied().zip(0..).collect(), &mut |_, at, record| {
            self.collect(record.kv.key.len() + record.kv.value.len())?;
            kvs[at] = record.kv;
            Ok(())
        })?;
        Ok(kvs)
    }

    /// The last change of a key, which may be a delete.
    pub(crate) fn latest(&self, key: &[u8]) -> Result<Option<Entry>> {
        if key.len() > KEY_LEN_MAX {
            return Ok(None);
        }
        self.get(Table::Latest, key)?.map(|row| Entry::decode(&row)).transpose()
    }

    /// Returns the name and the addresses that a member has announced.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn member(&self, id: u64) -> Result<Option<Member>> {
        let row = self.get(Table::Meta, &meta_key(MEMBER, id.cast_signed(), &[]))?;
        row.map(|row| Member::decode(row).map_err(|_| Error::Damaged("a member"))).transpose()
    }
}

impl std::fmt::Debug for View<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("View").field("state", &self.state).finish_non_exhaustive()
    }
}
