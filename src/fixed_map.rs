//! Fixed tables with Rust types as keys and values.

mod as_map;
mod range;
mod types;

pub use range::MapRange;

use crate::either::MapTable;
use crate::expiry::Expiry;
use crate::options::{TableOptions, WriteOptions};
use crate::store::{Store, promoted, readable};
use crate::table::{Iter, Route, Table};
use crate::ticket::Ticket;
use crate::write::GROUP;
use slotcask_shard::{Error, Result};
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// A type that can be a key: plain bytes without padding. Implemented for all types that qualify.
///
/// The table stores the bytes as they are in memory, and an ordered table sorts by them. This has two pitfalls, which
/// [`Store::map`] avoids:
///
/// | type | pitfall |
/// | --- | --- |
/// | `u64` and other integers | little endian: 256 sorts before 1. `zerocopy::big_endian::U64` sorts as a number |
/// | a struct | needs `#[repr(C)]`. Otherwise the order of the fields may change with the compiler's version |
pub trait FixedKey: FromBytes + IntoBytes + Immutable + KnownLayout + Copy {}
impl<T: FromBytes + IntoBytes + Immutable + KnownLayout + Copy> FixedKey for T {}

/// A type that can be a value. It has the same requirements as [`FixedKey`].
pub trait FixedValue: FromBytes + IntoBytes + Immutable + KnownLayout + Copy {}
impl<T: FromBytes + IntoBytes + Immutable + KnownLayout + Copy> FixedValue for T {}

/// A fixed table with keys of type `K` and values of type `V`. Cheap to clone. See [`Table`] for the guarantees of
/// reads and writes. Transactions take it directly; [`FixedMap::as_map`] gives it batches, snapshots, watches and futures.
pub struct FixedMap<K, V> {
    table: Table,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Clone for FixedMap<K, V> {
    fn clone(&self) -> Self {
        Self { table: self.table.clone(), types: PhantomData }
    }
}

impl<K, V> fmt::Debug for FixedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FixedMap").field("table", &self.table.name()).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the table `name` with keys `K` and values `V`, or creates it.
    ///
    /// A new or empty table records the types of its numbers, so that `u64` rows cannot be opened as `f64` or `[u32; 2]`.
    /// Structs and arrays of `u8` are compared only by their size. [`FixedMap::of`] skips the comparison.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let prices = store.fixed_map::<u32, u64>("prices")?;
    /// prices.put(&7, &995)?;
    /// assert_eq!(prices.get(&7)?, Some(995));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::SchemaMismatch`] when the table has other lengths or number types, or was created by [`Store::map`]; otherwise as
    /// [`Store::create_table`].
    pub fn fixed_map<K: FixedKey, V: FixedValue>(&self, name: &str) -> Result<FixedMap<K, V>> {
        promoted!(self.inner, store => store.fixed_map(name));
        let options = TableOptions::fixed(size_of::<K>(), size_of::<V>());
        let table = self.table_or_create(name, options)?;
        let map = self.fixed_map_of(table)?;
        if let Some(gate) = self.inner.gate() {
            gate.expect(&map.table.shared, |store, table| {
                let table = Table::new(store.inner.clone(), table.into_fixed()?);
                store
                    .lacks_number_types::<K, V>(&store.fixed_map_of::<K, V>(table)?.table)
                    .map(|lacks| !lacks)
            });
        }
        Ok(map)
    }

    fn fixed_map_of<K: FixedKey, V: FixedValue>(&self, table: Table) -> Result<FixedMap<K, V>> {
        self.check_no_map(&MapTable::Fixed(table.clone()))?;
        let map = FixedMap::of(table)?;
        self.check_number_types::<K, V>(&map.table)?;
        Ok(map)
    }
}

impl<K: FixedKey, V: FixedValue> FixedMap<K, V> {
    /// Returns a typed handle to `table`. Only the lengths of `K` and `V` are checked.
    ///
    /// # Errors
    /// [`Error::SchemaMismatch`] when the lengths differ.
    pub fn of(table: Table) -> Result<Self> {
        let layout = table.shared.layout;
        for (what, expected, found) in [
            ("key length", size_of::<K>(), layout.key_len),
            ("value length", size_of::<V>(), layout.value_len),
        ] {
            if expected != found {
                return Err(Error::SchemaMismatch {
                    table: table.name().to_owned(),
                    what,
                    expected: expected.to_string(),
                    found: found.to_string(),
                });
            }
        }
        Ok(Self { table, types: PhantomData })
    }

    /// The underlying table.
    #[must_use]
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Number of keys; see [`Table::len`].
    #[must_use]
    pub fn len(&self) -> u64 {
        self.table.len()
    }

    /// Returns true if the table has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// As [`Table::get`].
    // Always inlined, so that few instructions lie between two lookups. The processor can then start the memory
    // accesses of the next lookup early.
    #[inline(always)]
    pub fn get(&self, key: &K) -> Result<Option<V>> {
        // Two returns would make the compiler copy the value once more.
        Ok(match self.table.store.is_unreadable(&self.table.shared) {
            true => self.get_forwarded(key)?,
            false => self.get_routed(key, self.table.route(key.as_bytes())),
        })
    }

    #[cold]
    #[inline(never)]
    fn get_forwarded(&self, key: &K) -> Result<Option<V>> {
        let mut value = V::new_zeroed();
        Ok(self.table.get_forwarded(key, &mut value)?.then_some(value))
    }

    #[inline(always)]
    fn get_routed(&self, key: &K, route: Route) -> Option<V> {
        let reader = self.table.reader(route.shard);
        reader
            .value_if(route.hash, key.as_bytes(), |deadline_ms| !self.table.is_over_by(deadline_ms))
    }

    /// Returns the value of `key` once it is durable; see [`Table::get_durable`].
    ///
    /// # Errors
    /// As [`Table::get_durable`].
    pub fn get_durable(&self, key: &K) -> Result<Option<V>> {
        readable!(self.table, table => Self::of(table.clone())?.get_durable(key));
        let route = self.table.route(key.as_bytes());
        let seen = self.table.reader(route.shard).get_into::<V>(route.hash, key.as_bytes());
        let seen = seen.filter(|(_, meta)| !self.table.is_over(meta));
        self.table.wait_for_seen(route.shard, seen.as_ref().map(|(_, meta)| *meta))?;
        Ok(seen.map(|(value, _)| value))
    }

    /// Returns the values of `keys` in the same order; see [`Table::get_many`].
    ///
    /// # Errors
    /// As [`Table::get`].
    pub fn get_many(&self, keys: &[K]) -> Result<Vec<Option<V>>> {
        let mut values = vec![None; keys.len()];
        self.get_many_into(keys, &mut values)?;
        Ok(values)
    }

    /// As [`FixedMap::get_many`], but writes the result to `values`.
    ///
    /// # Errors
    /// As [`Table::get`].
    ///
    /// # Panics
    /// If `values` and `keys` have different lengths.
    pub fn get_many_into(&self, keys: &[K], values: &mut [Option<V>]) -> Result<()> {
        assert_eq!(keys.len(), values.len(), "a place for each key");
        readable!(self.table, table => Self::of(table.clone())?.get_many_into(keys, values));
        let mut routes = [Route { shard: 0, hash: 0 }; GROUP];
        for (keys, values) in keys.chunks(GROUP).zip(values.chunks_mut(GROUP)) {
            for (route, key) in routes.iter_mut().zip(keys) {
                *route = self.table.route(key.as_bytes());
            }
            self.table.prefetch(&routes[..keys.len()]);
            for ((key, value), route) in keys.iter().zip(values).zip(&routes) {
                *value = self.get_routed(key, *route);
            }
        }
        Ok(())
    }

    /// Returns whether `key` exists.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub fn contains(&self, key: &K) -> Result<bool> {
        self.table.contains(key.as_bytes())
    }

    /// Stores `value` under `key`.
    ///
    /// # Errors
    /// As [`Table::put`].
    #[inline]
    #[doc(alias = "insert")]
    pub fn put(&self, key: &K, value: &V) -> Result<()> {
        self.table.put(key.as_bytes(), value.as_bytes())
    }

    /// As [`FixedMap::put`], with options.
    ///
    /// # Errors
    /// As [`Table::put_with`].
    pub fn put_with(&self, key: &K, value: &V, options: &WriteOptions) -> Result<()> {
        self.table.put_with(key.as_bytes(), value.as_bytes(), options)
    }

    /// Returns when the value of `key` expires; see [`Table::expiry`].
    ///
    /// # Errors
    /// As [`Table::expiry`].
    pub fn expiry(&self, key: &K) -> Result<Option<Expiry>> {
        self.table.expiry(key.as_bytes())
    }

    /// Sets the time to live of `key`; see [`Table::expire_in`].
    ///
    /// # Errors
    /// As [`Table::expire_in`].
    pub fn expire_in(&self, key: &K, ttl: Duration) -> Result<Option<Expiry>> {
        self.table.expire_in(key.as_bytes(), ttl)
    }

    /// Sets the expiry time of `key`, in milliseconds since 1970; see [`Table::expire_at`].
    ///
    /// # Errors
    /// As [`Table::expire_at`].
    pub fn expire_at(&self, key: &K, deadline_ms: u64) -> Result<Option<Expiry>> {
        self.table.expire_at(key.as_bytes(), deadline_ms)
    }

    /// Removes the expiry time; see [`Table::persist`].
    ///
    /// # Errors
    /// As [`Table::persist`].
    pub fn persist(&self, key: &K) -> Result<Option<Expiry>> {
        self.table.persist(key.as_bytes())
    }

    /// Stores many pairs; see [`Table::put_many`].
    ///
    /// # Errors
    /// As [`Table::put_many`].
    pub fn put_many(&self, pairs: &[(K, V)]) -> Result<()> {
        self.put_many_with(pairs, &WriteOptions::default())
    }

    /// As [`FixedMap::put_many`], with options.
    ///
    /// # Errors
    /// As [`Table::put_many_with`].
    pub fn put_many_with(&self, pairs: &[(K, V)], options: &WriteOptions) -> Result<()> {
        let mut bytes: [(&[u8], &[u8]); 4 * GROUP] = [(&[], &[]); 4 * GROUP];
        for pairs in pairs.chunks(bytes.len()) {
            for (at, (key, value)) in bytes.iter_mut().zip(pairs) {
                *at = (key.as_bytes(), value.as_bytes());
            }
            self.table.put_many_with(&bytes[..pairs.len()], options)?;
        }
        Ok(())
    }

    /// Stores `value` if `key` is missing. Returns whether it was stored.
    ///
    /// # Errors
    /// As [`Table::put`].
    pub fn put_if_absent(&self, key: &K, value: &V) -> Result<bool> {
        self.put_if_absent_with(key, value, &WriteOptions::default())
    }

    /// As [`FixedMap::put_if_absent`], with options.
    ///
    /// # Errors
    /// As [`Table::put_with`].
    pub fn put_if_absent_with(&self, key: &K, value: &V, options: &WriteOptions) -> Result<bool> {
        self.table.put_if_absent_with(key.as_bytes(), value.as_bytes(), options)
    }

    /// Deletes `key`. Returns whether it existed.
    ///
    /// # Errors
    /// As [`Table::put`].
    #[doc(alias = "remove")]
    pub fn delete(&self, key: &K) -> Result<bool> {
        self.table.delete(key.as_bytes())
    }

    /// As [`FixedMap::delete`], with options.
    ///
    /// # Errors
    /// As [`Table::delete_with`].
    pub fn delete_with(&self, key: &K, options: &WriteOptions) -> Result<bool> {
        self.table.delete_with(key.as_bytes(), options)
    }

    /// If the value equals `expected`, replaces it with `new`; see [`Table::compare_and_swap`].
    ///
    /// # Errors
    /// As [`Table::put`].
    #[allow(clippy::type_complexity)]
    pub fn compare_and_swap(
        &self,
        key: &K,
        expected: Option<&V>,
        new: Option<&V>,
    ) -> Result<std::result::Result<(), Option<V>>> {
        self.compare_and_swap_with(key, expected, new, &WriteOptions::default())
    }

    /// As [`FixedMap::compare_and_swap`], with options: a time to live, or [`WriteOptions::keep_ttl`].
    ///
    /// # Errors
    /// As [`Table::compare_and_swap_with`].
    #[allow(clippy::type_complexity)]
    pub fn compare_and_swap_with(
        &self,
        key: &K,
        expected: Option<&V>,
        new: Option<&V>,
        options: &WriteOptions,
    ) -> Result<std::result::Result<(), Option<V>>> {
        let (expected, new) = (expected.map(IntoBytes::as_bytes), new.map(IntoBytes::as_bytes));
        let answer = self.table.compare_and_swap_with(key.as_bytes(), expected, new, options)?;
        Ok(answer.map_err(|value| value.map(|bytes| read(&bytes))))
    }

    /// Replaces the value with the result of `f`; see [`Table::update`].
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let visits = store.fixed_map::<u32, u64>("visits")?;
    /// visits.update(&7, |count| Some(count.unwrap_or(0) + 1))?;
    /// assert_eq!(visits.get(&7)?, Some(1));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Table::update`].
    pub fn update(&self, key: &K, f: impl FnMut(Option<V>) -> Option<V>) -> Result<Option<V>> {
        self.update_with(key, &WriteOptions::default(), f)
    }

    /// As [`FixedMap::update`], with options: a time to live, or [`WriteOptions::keep_ttl`].
    ///
    /// # Errors
    /// As [`Table::update_with`].
    pub fn update_with(
        &self,
        key: &K,
        options: &WriteOptions,
        mut f: impl FnMut(Option<V>) -> Option<V>,
    ) -> Result<Option<V>> {
        let new = self.table.update_with(key.as_bytes(), options, |bytes| {
            f(bytes.map(read)).map(|value| value.as_bytes().to_vec())
        })?;
        Ok(new.map(|bytes| read(&bytes)))
    }

    /// Stores `value`, and returns a ticket that reports when it is durable; see [`Table::write`].
    ///
    /// # Errors
    /// As [`Table::write`].
    #[inline]
    pub fn write(&self, key: &K, value: &V) -> Result<Ticket> {
        self.table.write(key.as_bytes(), value.as_bytes())
    }

    /// As [`FixedMap::write`], with options.
    ///
    /// # Errors
    /// As [`Table::write_with`].
    pub fn write_with(&self, key: &K, value: &V, options: &WriteOptions) -> Result<Ticket> {
        self.table.write_with(key.as_bytes(), value.as_bytes(), options)
    }

    /// As [`FixedMap::write`], but does not wait for room; see [`Table::try_write`].
    ///
    /// # Errors
    /// As [`Table::try_write`].
    pub fn try_write(&self, key: &K, value: &V) -> Result<Ticket> {
        self.table.try_write(key.as_bytes(), value.as_bytes())
    }

    /// Iterates over all pairs; see [`Table::iter`].
    #[must_use]
    pub fn iter(&self) -> FixedMapIter<K, V> {
        FixedMapIter { inner: self.table.iter(), types: PhantomData }
    }
}

/// Iterator over all pairs of a [`FixedMap`].
pub struct FixedMapIter<K, V> {
    inner: Iter,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> fmt::Debug for FixedMapIter<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FixedMapIter").finish_non_exhaustive()
    }
}

impl<K: FixedKey, V: FixedValue> Iterator for FixedMapIter<K, V> {
    type Item = Result<(K, V)>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.inner.next_ref();
        let next = next.map(|pair| pair.map(|(key, value)| (read(key), read(value))));
        self.inner.ended.item(next)
    }
}

fn read<T: FromBytes>(bytes: &[u8]) -> T {
    T::read_from_bytes(bytes).expect("lengths were compared when the handle was made")
}
