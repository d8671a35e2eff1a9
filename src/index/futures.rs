//! The futures and tickets that a map with indexes does not share with other maps.

use super::IndexedMap;
use crate::backing::{Backing, Outcome};
use crate::options::{Durability, WriteOptions};
use crate::ticket::Ticket;
use crate::transact::TransactionBackend;
use slotcask_shard::{Error, Result};
use slotcask_typed::{AsKey, AsValue, Key, Value, offload};
use std::fmt::Debug;

impl<K: Key + 'static, V: Value + 'static, R: Backing> IndexedMap<K, V, R> {
    /// As `run_async`, but `f` can also use the methods for indexes, such as `by`. Once polled, the calls go on
    /// even if the future is dropped.
    ///
    /// ```
    /// use slotcask::{Index, IndexedMap, Result};
    ///
    /// const CITY: Index<String, String> = Index::new("city", 1, |city| vec![city.clone()]);
    ///
    /// async fn in_oslo(users: &IndexedMap<u64, String>) -> Result<usize> {
    ///     users.build_indexes_async().await?;
    ///     users.run_indexed_async(|users| Ok(users.by(&CITY).all("Oslo").count())).await
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`Store::run_async`](crate::Store::run_async).
    pub async fn run_indexed_async<T: Send + 'static>(
        &self,
        f: impl FnOnce(&Self) -> Outcome<T, R> + Send + 'static,
    ) -> Outcome<T, R> {
        let map = self.clone();
        offload(|work| self.table().rows().spawn(work), move || f(&map)).await
    }

    /// As [`IndexedMap::build_indexes`], as a future. Once polled, the build goes on even if the future is dropped.
    ///
    /// # Errors
    /// As [`IndexedMap::build_indexes`] and [`IndexedMap::run_indexed_async`].
    pub async fn build_indexes_async(&self) -> Outcome<(), R>
    where
        K: Debug,
    {
        self.run_indexed_async(Self::build_indexes).await
    }
}

impl<K: Key, V: Value, R> IndexedMap<K, V, R>
where
    R: Backing<Backend = TransactionBackend, Error = Error>,
{
    /// Stores `value` in a map of a store, and returns a ticket that resolves when the row and its entries are durable.
    /// Other maps do this in `write`, which in a map with indexes waits as `put` does.
    ///
    /// The call reads the old row, possibly from the disk. Only `put_async` never blocks.
    ///
    /// ```
    /// async fn add(users: &slotcask::IndexedMap<u64, String>) -> slotcask::Result<()> {
    ///     users.write_ticket(&7, "Oslo")?.await
    /// }
    /// ```
    ///
    /// # Errors
    /// As `put`.
    pub fn write_ticket<Q, W>(&self, key: &Q, value: &W) -> Result<Ticket>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        let buffered = WriteOptions::new().durability(Durability::Buffered);
        let place = self.table().rows().transact(&buffered, |tx| {
            tx.put(self, key, value)?;
            Ok(tx.with_backend(|backend| backend.place()))
        })?;
        let (store, shard) = place.expect("a put determines the shard of its transaction");
        Ok(store.inner.ticket_of_all(shard as usize))
    }
}
