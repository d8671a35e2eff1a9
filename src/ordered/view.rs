//! Ranges of ordered tables at a snapshot.

use crate::ordered::{OrderedTable, Pair, Range};
use crate::view::TableView;
use slotcask_shard::Result;
use std::ops::RangeBounds;

impl<T> TableView<T>
where
    Self: OrderedTable,
{
    /// Returns all pairs, sorted by key. This and the following methods require an ordered table.
    ///
    /// # Errors
    /// [`crate::Error::NotOrdered`], [`crate::Error::SnapshotOver`], [`crate::Error::TableDropped`], [`crate::Error::Closed`].
    pub fn scan(&self) -> Result<Range<Self>> {
        self.prefix([])
    }

    /// Returns the pairs whose keys lie within `bounds`, sorted by key; [`Range::descending`] reverses the order.
    ///
    /// # Errors
    /// As `scan`.
    pub fn range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<Range<Self>> {
        Range::new(self, bounds)
    }

    /// Returns the pairs whose keys begin with `prefix`, sorted by key.
    ///
    /// # Errors
    /// As `scan`.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Range<Self>> {
        Range::of_prefix(self, prefix.as_ref())
    }

    /// Returns the pair with the lowest key.
    ///
    /// # Errors
    /// As `scan`.
    pub fn first(&self) -> Result<Option<Pair>> {
        self.scan()?.next().transpose()
    }

    /// Returns the pair with the highest key.
    ///
    /// # Errors
    /// As `scan`.
    pub fn last(&self) -> Result<Option<Pair>> {
        self.scan()?.descending().next().transpose()
    }
}
