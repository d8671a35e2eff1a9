//! The byte table that backs a cluster's map. Each method runs as a transaction.

use crate::cluster::embedded::link::Link;
use crate::cluster::embedded::transaction::{Backend, Transaction};
use crate::cluster::embedded::{Batch, ClusterView, Snapshot};
use crate::cluster::leader::overlay::WRITE_REST;
use crate::cluster::wire::request::Request;
use crate::error::{Error, Result};
use slotcask::backing::InTransactions;
use slotcask::{CaskTable, Expiry, WriteOptions};
use slotcask_typed::{
    AsyncRows, BackendTable, BulkRows, ClearRows, ExpireRows, Keep, LoadRows, Malformed, ReadRows,
    Rows, RowsAt, Span, Update, Work, put_in_groups,
};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// An ordered map of a cluster, whose keys and values are Rust types; see [`Cluster::map`](crate::Cluster::map).
///
/// The map has the methods of [`slotcask::Map`], with these differences:
///
/// | method | on a cluster |
/// | --- | --- |
/// | reads | linearizable. An iterator reads a snapshot taken at its first pair |
/// | `len`, `is_empty` | without a leader, they count the rows of this member |
/// | `update`, `modify` | the closure holds no lock, and runs again after a conflict |
/// | `write` | waits like `put` |
/// | `get_async` | always asks the leader, on another thread |
pub type Map<K, V> = slotcask_typed::Map<K, V, ClusterTable>;

type Row = (Vec<u8>, Vec<u8>);

/// Bytes of the deletes in one part of a large range delete.
const PART_SIZE: usize = 128 << 10;
/// Number of snapshots that a read tries.
const READS_MAX: usize = 4;

/// The table under a [`Map`].
#[derive(Debug, Clone)]
pub struct ClusterTable {
    pub(crate) link: Link,
    pub(crate) name: Arc<str>,
    /// The names of the map's types; `None` for a table of bytes.
    pub(crate) types: Option<Arc<str>>,
}

impl ClusterTable {
    /// Name of the table.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The table in the member's current store.
    pub(crate) fn local(&self) -> slotcask::Result<CaskTable> {
        self.link.member.node.handler().machine().store().open_cask(&self.name)
    }

    fn transact<T>(&self, f: impl FnMut(&Transaction) -> Result<T>) -> Result<T> {
        self.link.transact(&WriteOptions::new(), f)
    }

    /// Calls `f` with the table at a new snapshot, and again if a change of tables has ended that snapshot at once.
    fn at_latest<T>(&self, f: impl Fn(&ClusterView) -> Result<T>) -> Result<T> {
        let read = || f(&self.at(&Snapshot::open(&self.link)?));
        let is_over =
            |it: &Result<T>| matches!(it, Err(Error::Store(slotcask::Error::SnapshotOver { .. })));
        std::iter::repeat_with(read)
            .take(READS_MAX - 1)
            .find(|it| !is_over(it))
            .unwrap_or_else(read)
    }

    /// Deletes a range that no transaction can hold. Its keys come from snapshots, so other writers cause no conflicts.
    fn delete_in_parts(&self, mut span: Span) -> Result<u64> {
        let mut removed = 0;
        loop {
            let (mut keys, mut size) = (Vec::new(), 0);
            for row in self.scan_keys(Some(span.clone()), false)? {
                let (key, _) = row?;
                size += WRITE_REST + self.name.len() + key.len();
                keys.push(key);
                if size >= PART_SIZE {
                    break;
                }
            }
            self.transact(|tx| keys.iter().try_for_each(|key| tx.delete(self, key.as_slice())))?;
            removed += keys.len() as u64;
            let Some(last) = keys.pop().filter(|_| size >= PART_SIZE) else { return Ok(removed) };
            span.0 = Bound::Excluded(last);
        }
    }
}

impl ReadRows for ClusterTable {
    type Error = Error;
    type Scan = Box<dyn Iterator<Item = Result<Row>> + Send>;
    type Count = u64;

    fn len(&self) -> u64 {
        // Without a leader, the count may be stale.
        self.at_latest(ReadRows::len)
            .unwrap_or_else(|_| self.local().map_or(0, |table| table.len()))
    }

    fn malformed(&self, error: Malformed) -> Error {
        BackendTable::<Backend>::malformed(self, error)
    }

    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        Ok(self.transact(|tx| tx.get(self, key))?.map(|value| f(&value)))
    }

    fn get_many(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>> {
        self.transact(|tx| keys.iter().map(|key| tx.get(self, key.as_slice())).collect())
    }

    fn scan(&self, span: Span, descending: bool) -> Result<Self::Scan> {
        self.at_latest(|view| view.scan(span.clone(), descending))
    }

    fn scan_keys(&self, span: Option<Span>, descending: bool) -> Result<Self::Scan> {
        self.at_latest(|view| view.scan_keys(span.clone(), descending))
    }
}

impl InTransactions<Self> for ClusterTable {
    fn backing(&self) -> &Self {
        self
    }
}

impl Rows for ClusterTable {
    type Options = WriteOptions;
    type Batch = Batch;
    type Expiry = Expiry;
    type Ticket = ();
    type Empty = bool;

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn unstorable(&self, error: Malformed) -> Error {
        self.refused(error)
    }

    fn put(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<()> {
        self.via_transactions().put(key, value, options)
    }

    fn write(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<()> {
        self.put(key, value, options)
    }

    fn put_many(&self, rows: &[Row], options: &WriteOptions) -> Result<()> {
        self.link.transact(options, |tx| {
            rows.iter().try_for_each(|(key, value)| tx.put(self, key.as_slice(), value.as_slice()))
        })
    }

    fn put_if_absent(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<bool> {
        self.via_transactions().put_if_absent(key, value, options)
    }

    fn take<T>(
        &self,
        key: &[u8],
        options: &WriteOptions,
        read: impl FnMut(&[u8]) -> Result<T>,
    ) -> Result<Option<T>> {
        self.via_transactions().take(key, options, read)
    }

    fn pop<T>(&self, last: bool, read: impl FnMut(&[u8], &[u8]) -> Result<T>) -> Result<Option<T>> {
        self.via_transactions().pop(last, read)
    }

    fn update(
        &self,
        key: &[u8],
        options: Option<&WriteOptions>,
        f: Update<'_, Error>,
    ) -> Result<()> {
        self.via_transactions().update(key, options, f)
    }

    fn delete_range(&self, span: Span) -> Result<u64> {
        let at_once = self.transact(|tx| {
            let mut count = 0;
            tx.with_backend(|backend| {
                self.keys(backend, &span, false, &mut |backend, key| {
                    count += 1;
                    BackendTable::stage(self, backend, key, None, None).map(|()| true)
                })
            })?;
            Ok(count)
        });
        match at_once {
            Err(Error::TooLarge { .. })
                if !slotcask::backing::Backing::has_atomic_range_deletes(self) =>
            {
                self.delete_in_parts(span)
            }
            removed => removed,
        }
    }

    fn stage(
        &self,
        batch: &mut Batch,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        batch.stage(self, key, value, options)
    }

    fn expiry(&self, key: &[u8]) -> Result<Option<Expiry>> {
        self.transact(|tx| tx.expiry(self, key))
    }

    fn expire(&self, key: &[u8], ttl: Option<Duration>) -> Result<Option<Expiry>> {
        self.via_transactions().expire(key, ttl)
    }
}

impl BulkRows for ClusterTable {
    fn clear(&self) -> Result<()> {
        // Fails if the name has passed to a map of other types.
        self.at_latest(ReadRows::len)?;
        self.link.change_tables("a clear", Request::Clear(self.name().to_owned()))
    }

    fn retain(&self, keep: Keep<'_, Error>) -> Result<u64> {
        self.via_transactions().retain_all(keep)
    }
}

impl ClearRows for ClusterTable {}

impl ExpireRows for ClusterTable {
    fn expire_at(&self, key: &[u8], deadline_ms: u64) -> Result<Option<Expiry>> {
        let options = WriteOptions::new().deadline_ms(deadline_ms);
        self.link.transact(&options, |tx| tx.renew_row(self, key))
    }
}

impl LoadRows for ClusterTable {
    fn load(&self, rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<u64> {
        // A group may exceed one transaction.
        put_in_groups(rows, |group| self.via_transactions().put_many(group, &WriteOptions::new()))
    }
}

impl AsyncRows for ClusterTable {
    /// Each read asks the leader.
    fn get_at_once<T>(&self, _: &[u8], _: impl FnOnce(&[u8]) -> T) -> Option<Result<Option<T>>> {
        None
    }

    fn spawn(&self, work: Work) -> Result<()> {
        Ok(self.link.member.pool.spawn(work)?)
    }
}
