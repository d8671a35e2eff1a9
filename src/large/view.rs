//! Large tables at a snapshot.

use super::LargeTable;
use super::range::{LargeRange, span_of, span_of_prefix};
use crate::reentry::refuse_in_update;
use crate::snapshot::Snapshot;
use slotcask_large::View;
#[cfg(doc)]
use slotcask_shard::Error;
use slotcask_shard::{KeySpan, Result};
use std::ops::RangeBounds;

/// A large table as it was at the moment of a snapshot: `table.at(&snapshot)`.
#[derive(Debug, Clone)]
pub struct LargeView {
    pub(crate) table: LargeTable,
    snapshot: Snapshot,
}

impl LargeTable {
    /// Returns a view of the table at a snapshot.
    #[must_use]
    pub fn at(&self, snapshot: &Snapshot) -> LargeView {
        LargeView { table: self.resolved_at(snapshot), snapshot: snapshot.clone() }
    }
}

impl LargeView {
    fn check(&self) -> Result<()> {
        refuse_in_update()?;
        self.table.check_readable()?;
        self.snapshot.check(&self.table.store, self.table.shared.id)
    }

    fn view(&self, shard: usize) -> Result<View> {
        self.snapshot.large(shard, (self.table.shared.id, self.table.part(shard)))
    }

    /// Calls `f` with the value of `key` and its expiry time.
    pub(crate) fn look<T>(
        &self,
        key: &[u8],
        f: impl FnOnce(&[u8], Option<u64>) -> T,
    ) -> Result<Option<T>> {
        self.table.check_key(key)?;
        self.check()?;
        let view = self.view(self.table.shard_of(key))?;
        let found = view
            .get(key, |row| row.live(self.snapshot.now_ms()).map(|value| f(value, row.expiry())));
        found.map_err(|error| self.table.failed(error))
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// As [`LargeTable::get`], and [`Error::SnapshotOver`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        self.look(key.as_ref(), |value, _| value.to_vec())
    }

    pub(super) fn range_of(&self, span: KeySpan) -> Result<LargeRange> {
        self.check()?;
        let views = self.table.parts().map(|(shard, _)| self.view(shard)).collect::<Result<_>>()?;
        Ok(LargeRange::new(&self.table, (views, self.snapshot.now_ms()), span))
    }

    /// Returns all rows in key order.
    ///
    /// # Errors
    /// As [`LargeTable::scan`], and [`Error::SnapshotOver`].
    pub fn scan(&self) -> Result<LargeRange> {
        self.range_of(KeySpan::default())
    }

    /// Returns the rows with keys in `bounds`, in key order.
    ///
    /// # Errors
    /// As [`LargeView::scan`].
    pub fn range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<LargeRange> {
        self.range_of(span_of(&bounds))
    }

    /// Returns the rows whose keys begin with `prefix`, in key order.
    ///
    /// # Errors
    /// As [`LargeView::scan`].
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<LargeRange> {
        self.range_of(span_of_prefix(prefix.as_ref()))
    }

    /// Counts the rows that had not expired. This reads all of them.
    ///
    /// # Errors
    /// As [`LargeView::scan`].
    pub fn len(&self) -> Result<u64> {
        Ok(self.scan()?.count_rows()?.rows)
    }

    /// Returns whether the table had no rows.
    ///
    /// # Errors
    /// As [`LargeView::scan`].
    pub fn is_empty(&self) -> Result<bool> {
        Ok(self.scan()?.next_ref()?.is_none())
    }
}
