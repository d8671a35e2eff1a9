//! Reads of single keys, and counts.

use super::LargeTable;
use super::range::Count;
use crate::expiry::Expiry;
use crate::reads::Seen;
use crate::reentry::refuse_in_update;
use crate::store::StoreInner;
use slotcask_format::layer::filter::filter_hash;
use slotcask_large::{Part, Row};
use slotcask_shard::{Error, KeySpan, ReadSet, Result};

/// A read of a large table, which a commit compares with the later records in the memtables.
#[derive(Debug)]
pub(crate) struct LargeRead {
    pub table: LargeTable,
    /// The first shard that was read, with the sequence of the table's last record there before the read.
    pub part: (usize, u64),
    /// The same for the other shards of a range.
    pub others: Vec<(usize, u64)>,
    /// The keys that were read, with or without values.
    pub spans: Vec<KeySpan>,
    /// Number of rows that were found in them.
    pub rows: usize,
    /// The earliest expiry time of the values that were found.
    pub expires_ms: Option<u64>,
}

impl LargeRead {
    pub(crate) fn parts(&self) -> impl Iterator<Item = &(usize, u64)> {
        std::iter::once(&self.part).chain(&self.others)
    }

    /// Returns whether the read would have the same result now.
    pub(crate) fn holds(&self) -> bool {
        self.expires_ms.is_none_or(|at| at > self.table.store.now_ms())
            && !self.parts().any(|(shard, sequence)| {
                self.spans.iter().any(|span| self.table.part(*shard).has_changed(span, *sequence))
            })
    }

    pub(crate) fn add_to(&self, set: &mut ReadSet) {
        for span in &self.spans {
            match span.end.as_deref().and_then(|end| end.strip_prefix(span.start.as_slice())) {
                Some([0]) => set.add_key(self.table.shared.id, filter_hash(&span.start)),
                _ => set.add_span(self.table.shared.id, span.clone()),
            }
        }
    }
}

/// The value of a row, unless it has expired. Asks the clock only for rows that expire.
#[inline]
fn live<'a>(store: &StoreInner, row: &Row<'a>) -> Option<&'a [u8]> {
    row.live(if row.expires_ms == 0 { 0 } else { store.now_ms() })
}

/// Number of times that a count begins.
const COUNT_ATTEMPTS: u32 = 8;

impl LargeTable {
    /// A drop empties the table before its handles end, which must not look like a missing key.
    #[inline]
    fn unless_dropped<T>(&self, part: &Part, found: T) -> Result<T> {
        if part.is_dropped() { Err(self.shared.gone()) } else { Ok(found) }
    }

    /// Calls `f` with the live value of a key and its expiry time, and with the sequence of the
    /// table's last record before the read.
    pub(crate) fn look<T>(
        &self,
        key: &[u8],
        f: impl FnOnce(Option<(&[u8], Option<u64>)>, u64) -> T,
    ) -> Result<T> {
        self.check_key(key)?;
        match self.store.is_unreadable(&self.shared) {
            true => self.forward(move |table| table.look_checked(key, f)),
            false => self.look_checked(key, f),
        }
    }

    /// As [`LargeTable::look`], without the checks of the key and the table.
    #[inline]
    fn look_checked<T>(
        &self,
        key: &[u8],
        f: impl FnOnce(Option<(&[u8], Option<u64>)>, u64) -> T,
    ) -> Result<T> {
        refuse_in_update()?;
        let part = self.part(self.shard_of(key));
        let found = part.get(key, |row, sequence| {
            f(live(&self.store, &row).map(|value| (value, row.expiry())), sequence)
        });
        self.unless_dropped(part, found.map_err(|error| self.failed(error))?)
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`Error::KeyTooLong`], [`Error::TableDropped`], [`Error::Closed`], [`Error::Reentered`] and
    /// errors of the disk. [`Error::Corrupt`] if a block that may have the key is damaged.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        self.get_with(key, <[u8]>::to_vec)
    }

    /// Calls `f` with the value of `key`.
    ///
    /// # Errors
    /// As [`LargeTable::get`].
    pub fn get_with<T>(
        &self,
        key: impl AsRef<[u8]>,
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>> {
        self.look(key.as_ref(), |found, _| found.map(|(value, _)| f(value)))
    }

    /// As [`LargeTable::get_with`], but never reads the disk. The outer `Option` is `None` if that
    /// would be needed.
    ///
    /// # Errors
    /// As [`LargeTable::get`].
    pub fn get_cached_with<T>(
        &self,
        key: impl AsRef<[u8]>,
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<Option<T>>> {
        let key = key.as_ref();
        self.check_key(key)?;
        if self.store.is_unreadable(&self.shared) {
            return self.try_forward(move |table| table.get_cached_with(key, f));
        }
        let part = self.part(self.shard_of(key));
        self.unless_dropped(part, part.get_cached(key, |row| live(&self.store, &row).map(f)))
    }

    /// Returns the values of `keys`, in the same order. It reads them one after another.
    ///
    /// # Errors
    /// As [`LargeTable::get`].
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Vec<u8>>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Returns whether the table has `key`.
    ///
    /// # Errors
    /// As [`LargeTable::get`].
    pub fn contains(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.get_with(key, |_| ())?.is_some())
    }

    /// Returns the expiry time of `key`; `None` if the table lacks the key.
    ///
    /// # Errors
    /// As [`LargeTable::get`].
    pub fn expiry(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>> {
        if self.store.gate().is_some() {
            return self.reread(|table| table.expiry(key.as_ref()));
        }
        self.look(key.as_ref(), |found, _| {
            found.map(|(_, at)| Expiry::of(at, || self.store.now_ms()))
        })
    }

    /// Counts the rows that have not expired. **This reads the whole table**;
    /// [`LargeTable::estimated_len`] reads nothing.
    ///
    /// # Errors
    /// As [`LargeTable::scan`].
    pub fn len(&self) -> Result<u64> {
        Ok(self.count(&KeySpan::default())?.rows)
    }

    pub(crate) fn count(&self, span: &KeySpan) -> Result<Count> {
        // Merges on a full disk take the files of a count.
        for _ in 1..COUNT_ATTEMPTS {
            match self.range_of(span.clone())?.count_rows() {
                Err(Error::SnapshotOver { .. }) => {}
                counted => return counted,
            }
        }
        self.range_of(span.clone())?.count_rows()
    }

    /// Returns whether the table has no rows. Expired rows do not count.
    ///
    /// # Errors
    /// As [`LargeTable::scan`].
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.scan()?.next_ref()?.is_none())
    }

    /// The number of puts minus the number of deletes that the table holds. It includes rows that
    /// were overwritten, have expired or lie in a deleted range or a long run of deleted keys, until a
    /// merge drops them.
    #[must_use]
    pub fn estimated_len(&self) -> u64 {
        let of_proxy = self.store.gate().map(|gate| gate.len_of(&self.shared));
        of_proxy.unwrap_or_else(|| self.shared.estimated_len())
    }

    /// Calls `f` with the value of a key. Also returns the `Read` to check at the commit.
    pub(crate) fn see<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Seen<T>> {
        self.look(key, |found, sequence| self.seen(key, found, sequence, f))
    }

    pub(crate) fn seen<T>(
        &self,
        key: &[u8],
        found: Option<(&[u8], Option<u64>)>,
        sequence: u64,
        f: impl FnOnce(&[u8]) -> T,
    ) -> Seen<T> {
        let (table, part) = (self.local(), (self.shard_of(key), sequence));
        let (spans, expires_ms) = (vec![KeySpan::of_key(key)], found.and_then(|(_, at)| at));
        let read = LargeRead { table, part, others: Vec::new(), spans, rows: 1, expires_ms }.into();
        Seen { value: found.map(|(value, _)| f(value)), expires_ms, read }
    }
}
