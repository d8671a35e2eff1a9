//! A `FixedMap` as a `Map`, and in transactions.

use super::{FixedKey, FixedMap, FixedValue};
use crate::either::MapTable;
use crate::map::Map;
use crate::table::Table;
use crate::transact::TransactionBackend;
use slotcask_shard::Result;
use slotcask_typed::{BackendTable, Key, Malformed, Plain, PlainKey, TransactTable, Value};
use std::borrow::Cow;

impl<K: FixedKey, V: FixedValue> FixedMap<K, V> {
    /// Returns a [`Map`] of the same rows, for batches, snapshots, watches, futures and the other methods of maps. This
    /// only clones the handle. The map takes and returns each key as a [`PlainKey`].
    ///
    /// ```
    /// use slotcask::PlainKey;
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    ///
    /// let prices = store.fixed_map::<u32, u64>("prices")?;
    /// prices.put(&7, &995)?;
    /// let before = prices.as_map().at(&store.snapshot()?);
    /// store.transact(|tx| tx.put(&prices, &7, &899))?;
    /// assert_eq!(before.get(&PlainKey(7))?, Some(995));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// A table that [`Store::fixed_map`](crate::Store::fixed_map) creates has neither an order nor expiry times. `iter`
    /// and `keys` then have no particular order. Ranges, `rev`, `first`, `last`, pops and `retain` return
    /// [`Error::NotOrdered`](crate::Error::NotOrdered), and a time to live [`Error::Options`](crate::Error::Options).
    #[must_use]
    pub fn as_map(&self) -> Map<PlainKey<K>, Plain<V>> {
        Map::new(MapTable::Fixed(self.table().clone()))
    }
}

/// Transactions take a `FixedMap` whose keys are numbers or arrays of them. For other keys, pass [`FixedMap::as_map`].
/// Ranges have the order of [`FixedMap::range`].
impl<K: FixedKey + Key, V: FixedValue> TransactTable<TransactionBackend> for FixedMap<K, V> {
    type Key = K;
    type Value = Plain<V>;
    type Rows = Table;

    fn rows(&self) -> &Table {
        self.table()
    }

    fn stored_key<'a>(&self, encoded: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        let key = K::of_bytes(encoded).map_err(|error| self.table().refused(error))?;
        Ok(Cow::Owned(key.as_bytes().to_vec()))
    }

    fn key_of_stored(&self, stored: &[u8]) -> std::result::Result<K, Malformed> {
        Plain::of_value(stored)
    }
}
