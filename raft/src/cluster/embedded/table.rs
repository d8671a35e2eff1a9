//! The byte table that backs a cluster's map. Each method runs as a transaction.

use crate::cluster::embedded::link::Link;
use crate::cluster::embedded::transaction::{Backend, Transaction};
use crate::error::{Error, Result};
use slotcask::{CaskTable, Expiry, WriteOptions};
use slotcask_typed::{BackendTable, Malformed, ReadRows, Rows, Span, Update};
use std::convert::Infallible;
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
/// | `put_in`, `delete_in`, `at` | cannot be called: use a transaction |
pub type Map<K, V> = slotcask_typed::Map<K, V, ClusterTable>;

type Row = (Vec<u8>, Vec<u8>);

/// The table under a [`Map`].
#[derive(Debug, Clone)]
pub struct ClusterTable {
    pub(crate) link: Link,
    pub(crate) name: Arc<str>,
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
}

impl ReadRows for ClusterTable {
    type Error = Error;
    type Scan = Box<dyn Iterator<Item = Result<Row>> + Send>;
    type Count = u64;

    fn len(&self) -> u64 {
        let count = || -> Result<u64> {
            let reading = self.link.read()?;
            Ok(reading.store().open_cask(&self.name)?.at(reading.snapshot()).len()?)
        };
        // Without a leader, the count may be stale.
        count().unwrap_or_else(|_| self.local().map_or(0, |table| table.len()))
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
        let reading = self.link.read()?;
        let pairs = reading.store().open_cask(&self.name)?.at(reading.snapshot()).range(span)?;
        let pairs = if descending { pairs.descending() } else { pairs };
        Ok(Box::new(pairs.map(|pair| Ok(pair?))))
    }
}

impl Rows for ClusterTable {
    type Options = WriteOptions;
    type Batch = Infallible;
    type Expiry = Expiry;
    type Ticket = ();

    fn put(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<()> {
        self.link.transact(options, |tx| tx.put(self, key, value))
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
        self.link.transact(options, |tx| match tx.get(self, key)? {
            Some(_) => Ok(false),
            None => tx.put(self, key, value).map(|()| true),
        })
    }

    fn take<T>(
        &self,
        key: &[u8],
        options: &WriteOptions,
        mut read: impl FnMut(&[u8]) -> Result<T>,
    ) -> Result<Option<T>> {
        self.link.transact(options, |tx| {
            let Some(value) = tx.get(self, key)? else { return Ok(None) };
            tx.delete(self, key)?;
            read(&value).map(Some)
        })
    }

    fn pop<T>(
        &self,
        last: bool,
        mut read: impl FnMut(&[u8], &[u8]) -> Result<T>,
    ) -> Result<Option<T>> {
        self.transact(|tx| {
            let pair = if last { tx.pop_last(self)? } else { tx.pop_first(self)? };
            pair.map(|(key, value)| read(&key, &value)).transpose()
        })
    }

    fn update(
        &self,
        key: &[u8],
        options: Option<&WriteOptions>,
        f: Update<'_, Error>,
    ) -> Result<()> {
        let options = options.copied().unwrap_or_else(|| WriteOptions::new().keep_ttl());
        self.link.transact(&options, |tx| match f(tx.get(self, key)?.as_deref())? {
            Some(value) => tx.put(self, key, value.as_slice()),
            None => tx.delete(self, key),
        })
    }

    fn delete_range(&self, span: Span) -> Result<u64> {
        self.transact(|tx| {
            let mut count = 0;
            tx.with_backend(|backend| {
                self.keys(backend, &span, false, &mut |backend, key| {
                    count += 1;
                    BackendTable::stage(self, backend, key, None, None).map(|()| true)
                })
            })?;
            Ok(count)
        })
    }

    fn stage(
        &self,
        batch: &mut Infallible,
        _: &[u8],
        _: Option<&[u8]>,
        _: Option<&WriteOptions>,
    ) -> Result<()> {
        match *batch {}
    }

    fn expiry(&self, key: &[u8]) -> Result<Option<Expiry>> {
        self.transact(|tx| tx.expiry(self, key))
    }

    fn expire(&self, key: &[u8], ttl: Option<Duration>) -> Result<Option<Expiry>> {
        let options = ttl.map_or_else(WriteOptions::new, |ttl| WriteOptions::new().ttl(ttl));
        self.link.transact(&options, |tx| {
            let Some(value) = tx.get(self, key)? else { return Ok(None) };
            let before = tx.expiry(self, key)?;
            tx.put(self, key, value.as_slice()).map(|()| before)
        })
    }
}
