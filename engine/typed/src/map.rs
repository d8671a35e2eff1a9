//! The typed map.

use crate::bounds::{KeyPrefix, KeyRange, prefix_span};
use crate::byte_table::{BulkRows, ReadRows, Rows, RowsAt};
use crate::byte_table::{ClearRows, EstimateRows, ExpireRows, LoadRows};
use crate::key::{AsKey, Key, Malformed};
use crate::pairs::{Keys, Pairs};
use crate::value::{AsValue, Value};
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

/// An ordered map from keys `K` to values `V`. It is cheap to clone, and all methods may be called from any thread.
///
/// Keys and values are passed by reference. Borrowed forms are accepted: `str` for `String`, `(7, "a")` for
/// `(u64, String)`. Methods that end in `_with` take options: a time to live, durability, a timeout.
///
/// Every method can return the errors of the underlying table. If a row was written with a different type, the error
/// names the expected type.
pub struct Map<K, V, R> {
    table: R,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V, R: Clone> Clone for Map<K, V, R> {
    fn clone(&self) -> Self {
        Self::new(self.table.clone())
    }
}

impl<K, V, R: fmt::Debug> fmt::Debug for Map<K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Map").field(&self.table).finish()
    }
}

impl<K, V, R> Map<K, V, R> {
    /// Creates a map over `table`. The caller must have checked the types of the table.
    pub const fn new(table: R) -> Self {
        Self { table, types: PhantomData }
    }

    /// The underlying table.
    pub const fn table(&self) -> &R {
        &self.table
    }

    /// Returns the map as it was at the moment of a snapshot, for reading.
    #[must_use]
    pub fn at<S>(&self, snapshot: &S) -> Map<K, V, R::Rows>
    where
        R: RowsAt<S>,
    {
        Map::new(self.table.at(snapshot))
    }
}

// The table's associated types are bound to parameters, so that rustdoc shows `Error` instead of
// `<R as ReadRows>::Error`.
#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<K: Key, V: Value, R, Error, Count> Map<K, V, R>
where
    R: ReadRows<Error = Error, Count = Count> + Clone,
{
    /// Number of keys, including expired keys that are not reclaimed yet. A large map reads all its rows,
    /// and counts only those that have not expired.
    pub fn len(&self) -> Count {
        self.table.len()
    }

    /// Estimates the number of keys of a large map without reading any. Rows that were overwritten, have
    /// expired or lie in a deleted range count until a merge drops them.
    pub fn estimated_len(&self) -> u64
    where
        R: EstimateRows,
    {
        self.table.estimated_len()
    }

    pub(crate) fn typed<T>(&self, value: Result<T, Malformed>) -> Result<T, Error> {
        value.map_err(|error| self.table.malformed(error))
    }

    /// Returns the value of `key`.
    #[inline]
    pub fn get<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<Option<V::Item>, Error> {
        let value = key.lend(|key| self.table.get_with(key, V::of_value))?;
        value.map(|value| self.typed(value)).transpose()
    }

    /// Returns the values of `keys`, in the same order.
    pub fn get_many<Q: AsKey<K>>(&self, keys: &[Q]) -> Result<Vec<Option<V::Item>>, Error> {
        let keys: Vec<Vec<u8>> = keys.iter().map(Q::to_bytes).collect();
        let values = self.table.get_many(&keys)?.into_iter();
        values.map(|value| value.map(|value| self.typed(V::of_value(&value))).transpose()).collect()
    }

    /// True if the map contains `key`.
    pub fn contains<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<bool, Error> {
        key.lend(|key| self.table.has(key))
    }

    /// Iterates over all pairs in key order, as `for pair in &map` does. A loop that writes to the map gets each pair
    /// once, as it was when the loop began. If the store can no longer keep these pairs, the iterator returns an error.
    pub fn iter(&self) -> Pairs<K, V, R> {
        Pairs::new(self.table.for_iterator(), None)
    }

    /// Iterates over all keys in order, as they were when the loop began. No value is decoded. For the keys of a range,
    /// use [`Pairs::keys`].
    pub fn keys(&self) -> Keys<K, R> {
        self.iter().keys()
    }

    /// Iterates in key order over the pairs with keys in `range`: `10..20`, `"a"..="b"`, `..`. In a store, the iterator
    /// may see writes that were made after it began; for one moment, use `map.at(&snapshot).range(..)`.
    pub fn range(&self, range: impl KeyRange<K>) -> Pairs<K, V, R> {
        Pairs::new(self.table.for_iterator(), Some(range.span()))
    }

    /// Iterates in key order over the pairs with a key prefix: the first parts of a tuple, `&(7,)`, or the beginning of
    /// a string.
    pub fn prefix<P: KeyPrefix<K> + ?Sized>(&self, prefix: &P) -> Pairs<K, V, R> {
        Pairs::new(self.table.for_iterator(), Some(prefix_span(prefix)))
    }

    /// Returns the pair with the lowest key.
    pub fn first(&self) -> Result<Option<(K, V::Item)>, Error> {
        self.range(..).next().transpose()
    }

    /// Returns the pair with the highest key.
    pub fn last(&self) -> Result<Option<(K, V::Item)>, Error> {
        self.range(..).descending().next().transpose()
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<K: Key, V: Value, R, Error, WriteOptions: Default, Batch, Expiry, Ticket> Map<K, V, R>
where
    R: Rows<Error = Error, Options = WriteOptions, Batch = Batch, Expiry = Expiry, Ticket = Ticket>
        + Clone,
{
    pub(crate) fn storable<T>(&self, value: Result<T, Malformed>) -> Result<T, Error> {
        value.map_err(|error| self.table.unstorable(error))
    }

    /// True if the map has no keys. Expired keys do not count.
    pub fn is_empty(&self) -> R::Empty {
        self.table.is_empty()
    }

    #[doc(alias = "insert")]
    /// Stores `value` under `key` without an expiry time. To keep the expiry time of the previous value, use
    /// [`Map::update`].
    ///
    /// A key may have up to 65,535 bytes, in a large map 1,024, and a value up to 16 MiB.
    pub fn put<Q, W>(&self, key: &Q, value: &W) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        self.put_with(key, value, &WriteOptions::default())
    }

    /// As [`Map::put`], with options.
    pub fn put_with<Q, W>(&self, key: &Q, value: &W, options: &WriteOptions) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        let done = value.lend_value(|value| key.lend(|key| self.table.put(key, value, options)));
        self.storable(done)?
    }

    /// As [`Map::put`], but returns at once with a ticket that resolves when the value is durable. Async code can await
    /// the ticket.
    pub fn write<Q, W>(&self, key: &Q, value: &W) -> Result<Ticket, Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        self.write_with(key, value, &WriteOptions::default())
    }

    /// As [`Map::write`], with options.
    pub fn write_with<Q, W>(
        &self,
        key: &Q,
        value: &W,
        options: &WriteOptions,
    ) -> Result<Ticket, Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        let done = value.lend_value(|value| key.lend(|key| self.table.write(key, value, options)));
        self.storable(done)?
    }

    /// Stores many pairs with a single wait for durability. Each pair is atomic by itself.
    pub fn put_many<Q: AsKey<K>, W: AsValue<V>>(&self, pairs: &[(Q, W)]) -> Result<(), Error> {
        self.put_many_with(pairs, &WriteOptions::default())
    }

    /// As [`Map::put_many`], with options.
    pub fn put_many_with<Q, W>(&self, pairs: &[(Q, W)], options: &WriteOptions) -> Result<(), Error>
    where
        Q: AsKey<K>,
        W: AsValue<V>,
    {
        let rows = pairs.iter().map(|(key, value)| Ok((key.to_bytes(), value.to_value()?)));
        let rows: Result<Vec<_>, Malformed> = rows.collect();
        self.table.put_many(&self.storable(rows)?, options)
    }

    /// Stores any number of pairs in any order, and returns their number once all are durable. Of several pairs with one
    /// key, the last one counts. After an error or a crash, any part of the pairs may be stored: repeat the load.
    ///
    /// A store's map in a cask table, without indexes, may write sorted files that bypass the log, as `CaskTable::load`
    /// does. Followers and watchers cannot resume from before such a load. Other maps write groups of pairs to the log.
    /// For a new large map, `Store::load_map` bypasses the log.
    pub fn load<Q: AsKey<K>, W: AsValue<V>>(
        &self,
        pairs: impl IntoIterator<Item = (Q, W)>,
    ) -> Result<u64, Error>
    where
        R: LoadRows,
    {
        let mut encoded = Ok(());
        let count = self.table.load(pairs.into_iter().map_while(|(key, value)| {
            Some((key.to_bytes(), value.to_value().map_err(|error| encoded = Err(error)).ok()?))
        }))?;
        self.storable(encoded).map(|()| count)
    }

    /// Stores `value` if the map does not contain `key`. Returns whether it was stored. Only one of several concurrent
    /// callers succeeds.
    pub fn put_if_absent<Q, W>(&self, key: &Q, value: &W) -> Result<bool, Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        self.put_if_absent_with(key, value, &WriteOptions::default())
    }

    /// As [`Map::put_if_absent`], with options.
    pub fn put_if_absent_with<Q, W>(
        &self,
        key: &Q,
        value: &W,
        options: &WriteOptions,
    ) -> Result<bool, Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        let done =
            value.lend_value(|value| key.lend(|key| self.table.put_if_absent(key, value, options)));
        self.storable(done)?
    }

    /// Removes `key` and returns its value. Only one of several concurrent callers gets the value. A value that cannot be
    /// decoded stays in the map; [`Map::delete`] removes it.
    pub fn remove<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<Option<V::Item>, Error> {
        self.remove_with(key, &WriteOptions::default())
    }

    /// Removes `key` without decoding its value. Returns whether the map contained the key.
    pub fn delete<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<bool, Error> {
        Ok(key.lend(|key| self.table.take(key, &WriteOptions::default(), |_| Ok(())))?.is_some())
    }

    /// As [`Map::remove`], with options.
    pub fn remove_with<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        options: &WriteOptions,
    ) -> Result<Option<V::Item>, Error> {
        key.lend(|key| self.table.take(key, options, |value| self.typed(V::of_value(value))))
    }

    /// Atomically replaces the value of `key` with the result of `f`, and returns the new value. `None` means an absent
    /// key, both as argument and as result. The value keeps its expiry time.
    ///
    /// `f` runs under a lock, possibly more than once. It must be short, and calls to the store inside it are refused.
    pub fn update<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        f: impl FnMut(Option<V::Item>) -> Option<V::Item>,
    ) -> Result<Option<V::Item>, Error> {
        self.update_by(key, None, f)
    }

    /// As [`Map::update`], with options. The options replace the expiry time: unless they set a time to live or keep
    /// the old one, the new value does not expire.
    pub fn update_with<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        options: &WriteOptions,
        f: impl FnMut(Option<V::Item>) -> Option<V::Item>,
    ) -> Result<Option<V::Item>, Error> {
        self.update_by(key, Some(options), f)
    }

    /// Changes the value of `key` in place and returns the new value: `hits.modify("page", 0, |count| *count += 1)`. If
    /// the key is absent, `f` receives `start`. Otherwise works like [`Map::update`].
    pub fn modify<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        start: V::Item,
        mut f: impl FnMut(&mut V::Item),
    ) -> Result<V::Item, Error>
    where
        V::Item: Clone,
    {
        let mut new = start.clone();
        self.update_by(key, None, |old| {
            let mut value = old.unwrap_or_else(|| start.clone());
            f(&mut value);
            new = value.clone();
            Some(value)
        })?;
        Ok(new)
    }

    /// The key may have any type, so that a future can pass its encoded bytes.
    pub(crate) fn update_by<T, Q: AsKey<T> + ?Sized>(
        &self,
        key: &Q,
        options: Option<&WriteOptions>,
        mut f: impl FnMut(Option<V::Item>) -> Option<V::Item>,
    ) -> Result<Option<V::Item>, Error> {
        let mut new = None;
        let mut change = |old: Option<&[u8]>| {
            new = f(old.map(|old| self.typed(V::of_value(old))).transpose()?);
            new.as_ref().map(|new| self.storable(new.to_value())).transpose()
        };
        key.lend(|key| self.table.update(key, options, &mut change))?;
        Ok(new)
    }

    /// Removes and returns the pair with the lowest key. Concurrent callers get different pairs.
    pub fn pop_first(&self) -> Result<Option<(K, V::Item)>, Error> {
        self.pop(false)
    }

    /// Removes and returns the pair with the highest key. Concurrent callers get different pairs.
    pub fn pop_last(&self) -> Result<Option<(K, V::Item)>, Error> {
        self.pop(true)
    }

    fn pop(&self, last: bool) -> Result<Option<(K, V::Item)>, Error> {
        let pair = |key: &[u8], value: &[u8]| Ok((K::of_bytes(key)?, V::of_value(value)?));
        self.table.pop(last, |key, value| self.typed(pair(key, value)))
    }

    /// Removes all keys in `range`, however many, and returns their number. The removal is atomic per shard as long as it
    /// fits one record of the log. Beyond that, and in a map with indexes, the keys go in parts, from the lowest on: after
    /// an error or a crash, repeat the call. The store's option `atomic_range_deletes` forbids parts.
    pub fn delete_range(&self, range: impl KeyRange<K>) -> Result<u64, Error> {
        self.table.delete_range(range.span())
    }

    /// As [`Map::delete_range`], without the count. A large map without indexes then reads none of the removed rows.
    pub fn clear_range(&self, range: impl KeyRange<K>) -> Result<(), Error>
    where
        R: ClearRows,
    {
        self.table.clear_range(range.span())
    }

    /// As [`Map::delete_range`], for the keys that [`Map::prefix`] finds.
    pub fn delete_prefix<P: KeyPrefix<K> + ?Sized>(&self, prefix: &P) -> Result<u64, Error> {
        self.table.delete_range(prefix_span(prefix))
    }

    /// Replaces the value of `key` with `new` if it equals `expected`. `None` means an absent key. If it differs, the inner
    /// error has the current value. The value keeps its expiry time.
    pub fn compare_and_swap<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        expected: Option<&V::Item>,
        new: Option<&V::Item>,
    ) -> Result<Result<(), Option<V::Item>>, Error>
    where
        V::Item: PartialEq,
    {
        let new = self.storable(new.map(AsValue::to_value).transpose())?;
        let mut swapped = Ok(());
        let mut swap = |old: Option<&[u8]>| {
            let found = self.typed(old.map(V::of_value).transpose())?;
            swapped = if found.as_ref() == expected { Ok(()) } else { Err(found) };
            Ok(if swapped.is_ok() { new.clone() } else { old.map(<[u8]>::to_vec) })
        };
        key.lend(|key| self.table.update(key, None, &mut swap))?;
        Ok(swapped)
    }

    /// Removes all pairs. This is atomic, except in a map with indexes. Open snapshots can no longer read the map.
    pub fn clear(&self) -> Result<(), Error>
    where
        R: BulkRows,
    {
        self.table.clear()
    }

    /// Removes the pairs for which `keep` returns false, and returns their number. Pairs go in groups, so a crash may leave
    /// some of them. If another writer changes a pair meanwhile, `keep` sees the new value: it may get a pair twice.
    pub fn retain(&self, mut keep: impl FnMut(&K, &V::Item) -> bool) -> Result<u64, Error>
    where
        R: BulkRows,
    {
        self.table.retain(&mut |key, value| {
            Ok(keep(&self.typed(K::of_bytes(key))?, &self.typed(V::of_value(value))?))
        })
    }

    /// Adds a put to a batch. A map with indexes needs a transaction instead.
    pub fn put_in<Q, W>(&self, batch: &mut Batch, key: &Q, value: &W) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        self.stage(batch, key, value, None)
    }

    /// Adds a put to a batch, with options for this value only. The options can set a time to live, an expiry time or a
    /// lease, or keep the expiry time of the previous value.
    pub fn put_in_with<Q, W>(
        &self,
        batch: &mut Batch,
        key: &Q,
        value: &W,
        options: &WriteOptions,
    ) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        self.stage(batch, key, value, Some(options))
    }

    fn stage<Q, W>(
        &self,
        batch: &mut Batch,
        key: &Q,
        value: &W,
        options: Option<&WriteOptions>,
    ) -> Result<(), Error>
    where
        Q: AsKey<K> + ?Sized,
        W: AsValue<V> + ?Sized,
    {
        let done = value
            .lend_value(|value| key.lend(|key| self.table.stage(batch, key, Some(value), options)));
        self.storable(done)?
    }

    /// Adds a delete to a batch.
    pub fn delete_in<Q: AsKey<K> + ?Sized>(&self, batch: &mut Batch, key: &Q) -> Result<(), Error> {
        key.lend(|key| self.table.stage(batch, key, None, None))
    }

    /// Returns the expiry time of `key`; `None` if the map does not contain the key.
    pub fn expiry<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<Option<Expiry>, Error> {
        key.lend(|key| self.table.expiry(key))
    }

    /// Sets the time to live of `key` to `ttl`. Returns the previous expiry, or `None` if the key is absent.
    pub fn expire_in<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        ttl: Duration,
    ) -> Result<Option<Expiry>, Error> {
        key.lend(|key| self.table.expire(key, Some(ttl)))
    }

    /// Sets the expiry time of `key` to a time of the store, in milliseconds since 1970; `Store::time_of` converts a date.
    /// A time that has passed is refused. Returns the previous expiry, or `None` if the key is absent.
    pub fn expire_at<Q: AsKey<K> + ?Sized>(
        &self,
        key: &Q,
        deadline_ms: u64,
    ) -> Result<Option<Expiry>, Error>
    where
        R: ExpireRows,
    {
        key.lend(|key| self.table.expire_at(key, deadline_ms))
    }

    /// Removes the expiry time of `key`. Returns the previous expiry, or `None` if the key is absent.
    pub fn persist<Q: AsKey<K> + ?Sized>(&self, key: &Q) -> Result<Option<Expiry>, Error> {
        key.lend(|key| self.table.expire(key, None))
    }
}

impl<K: Key, V: Value, R: ReadRows + Clone> IntoIterator for &Map<K, V, R> {
    type Item = Result<(K, V::Item), R::Error>;
    type IntoIter = Pairs<K, V, R>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
