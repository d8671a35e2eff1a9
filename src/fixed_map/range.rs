//! Ranges of a `FixedMap`.

use crate::fixed_map::{FixedKey, FixedMap, FixedValue, read};
use crate::ordered::Range;
use crate::table::Table;
use slotcask_shard::Result;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};

/// Iterator over a range of a [`FixedMap`]; see [`Range`].
pub struct MapRange<K, V> {
    range: Range<Table>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> fmt::Debug for MapRange<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.range.fmt(f)
    }
}

impl<K: FixedKey, V: FixedValue> FixedMap<K, V> {
    /// Returns the pairs whose keys lie within `bounds`, sorted by the bytes of the keys. Integers sort by value only
    /// if they are big endian (`zerocopy::big_endian`). Requires an ordered table; see
    /// [`crate::TableOptions::ordered`].
    ///
    /// # Errors
    /// [`crate::Error::NotOrdered`], [`crate::Error::TableDropped`], [`crate::Error::Closed`].
    pub fn range(&self, bounds: impl RangeBounds<K>) -> Result<MapRange<K, V>> {
        let bytes = |bound: Bound<&K>| bound.map(|key| key.as_bytes().to_vec());
        let bounds = (bytes(bounds.start_bound()), bytes(bounds.end_bound()));
        Ok(MapRange { range: self.table().range(bounds)?, types: PhantomData })
    }

    /// Returns the pair with the lowest key.
    ///
    /// # Errors
    /// As [`FixedMap::range`].
    pub fn first(&self) -> Result<Option<(K, V)>> {
        self.range(..)?.next().transpose()
    }

    /// Returns the pair with the highest key.
    ///
    /// # Errors
    /// As [`FixedMap::range`].
    pub fn last(&self) -> Result<Option<(K, V)>> {
        self.range(..)?.descending().next().transpose()
    }

    /// Removes all keys within `bounds`; see [`Table::delete_range`].
    ///
    /// # Errors
    /// As [`Table::delete_range`].
    pub fn delete_range(&self, bounds: impl RangeBounds<K>) -> Result<u64> {
        let bytes = |bound: Bound<&K>| bound.map(|key| key.as_bytes().to_vec());
        self.table().delete_range((bytes(bounds.start_bound()), bytes(bounds.end_bound())))
    }
}

impl<K: FixedKey, V: FixedValue> MapRange<K, V> {
    /// Reverses the order: the highest key comes first.
    #[must_use]
    pub fn descending(mut self) -> Self {
        self.range = self.range.descending();
        self
    }

    /// Starts after `key` in the direction of the scan, so call `descending` first. The key need not exist.
    #[must_use]
    pub fn after(mut self, key: &K) -> Self {
        self.range = self.range.after(key.as_bytes());
        self
    }

    /// Ends the scan after `count` more pairs; see [`Range::limit`].
    #[must_use]
    pub fn limit(mut self, count: usize) -> Self {
        self.range = self.range.limit(count);
        self
    }
}

impl<K: FixedKey, V: FixedValue> Iterator for MapRange<K, V> {
    type Item = Result<(K, V)>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.range.next_ref();
        let next = next.map(|pair| pair.map(|(key, value)| (read(key), read(value))));
        self.range.ended.item(next)
    }
}
