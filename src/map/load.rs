//! Bulk loads of large maps.

use super::LargeMap;
use crate::large::LargeOptions;
use crate::store::Store;
use slotcask_shard::{Error, Result};
use slotcask_typed::{AsKey, AsValue, Key, Rows, Value};

impl Store {
    /// Creates the large map `name` from rows in ascending order of their keys, as [`Store::loader`]
    /// does.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let squares: slotcask::LargeMap<u64, u64> = store.load_map("squares", (0..1000_u64).map(|n| (n, n * n)))?;
    /// assert_eq!(squares.get(&12)?, Some(144));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::loader`], [`Loader::push`](crate::Loader::push) and [`Loader::finish`](crate::Loader::finish).
    /// No map is created then, except after [`Error::NotEnoughReplicas`].
    pub fn load_map<K: Key, V: Value>(
        &self,
        name: &str,
        rows: impl IntoIterator<Item = (impl AsKey<K>, impl AsValue<V>)>,
    ) -> Result<LargeMap<K, V>> {
        self.load_map_with(name, &LargeOptions::new(), rows.into_iter().map(Ok))
    }

    /// As [`Store::load_map`], with options, and for rows whose source may fail.
    ///
    /// # Errors
    /// As [`Store::load_map`], and the first error among the rows.
    pub fn load_map_with<K: Key, V: Value, E: From<Error>>(
        &self,
        name: &str,
        options: &LargeOptions,
        rows: impl IntoIterator<Item = std::result::Result<(impl AsKey<K>, impl AsValue<V>), E>>,
    ) -> std::result::Result<LargeMap<K, V>, E> {
        let mut loader = self.loader(name, options)?;
        for row in rows {
            let (key, value) = row?;
            let pushed = value.lend_value(|value| key.lend(|key| loader.push(key, value)));
            pushed.map_err(|error| loader.named(loader.table.unstorable(error)))??;
        }
        self.record_types_by_id(loader.table.shared.id, (K::type_name(), V::value_name()))?;
        Ok(LargeMap::new(loader.finish()?))
    }
}
