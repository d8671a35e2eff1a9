//! Handles to fixed tables.

mod expiry;
mod iter;
mod write;

pub use iter::Iter;

use crate::options::TableOptions;
use crate::reentry::refuse_in_update;
use crate::store::{Entry, NamedTable, Store, StoreHandle, other_kind, promoted, readable};
use crate::write::GROUP;
use slotcask_fixed::{SlotMeta, SlotReader};
use slotcask_format::schema::TableKind;
use slotcask_shard::TableHandle;
use slotcask_shard::{Error, Result, TableShared, index_hash};
use std::borrow::Borrow;
use zerocopy::{FromBytes, Immutable, IntoBytes};

/// A fixed table: keys of one length and values of one length, held in memory. Cheap to clone. Keeps its store open.
///
/// Reads take no lock and never wait for writers. A read can return a value that is not durable yet, such as a
/// `Buffered` write, and a crash can undo that value. [`Table::get_durable`] returns only durable values. All methods
/// may be called from any thread.
#[derive(Debug, Clone)]
pub struct Table {
    pub(crate) store: StoreHandle,
    pub(crate) shared: TableHandle<TableShared>,
}

impl Store {
    /// Creates a table. Durable when this returns.
    ///
    /// # Errors
    /// [`Error::TableExists`], [`Error::Schema`], [`Error::ReadOnly`], and errors of the disk. After
    /// [`Error::NotEnoughReplicas`], the table exists.
    pub fn create_table(&self, name: &str, options: impl Borrow<TableOptions>) -> Result<Table> {
        promoted!(self.inner, store => store.create_table(name, options));
        let schema = || options.borrow().schema(name, self.inner.shard_count);
        let created = self.inner.create_replicated(schema)?;
        Ok(Table::new(self.inner.clone(), created.into_fixed()?))
    }

    /// Opens a table, or creates it with `options`. An existing table keeps its own options. A new table is durable no
    /// later than its first durable row.
    ///
    /// ```
    /// use slotcask::TableOptions;
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    ///
    /// let prices = store.table_or_create("prices", TableOptions::fixed(4, 8))?;
    /// prices.put(7_u32.to_be_bytes(), 995_u64.to_be_bytes())?;
    /// assert!(prices.contains(7_u32.to_be_bytes())?);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::open_table`] and [`Store::create_table`].
    pub fn table_or_create(&self, name: &str, options: impl Borrow<TableOptions>) -> Result<Table> {
        promoted!(self.inner, store => store.table_or_create(name, options));
        self.await_table(name)?;
        self.inner.open_or_create(
            || self.open_table(name),
            || options.borrow().schema(name, self.inner.shard_count),
            |created| Ok(Table::new(self.inner.clone(), created.into_fixed()?)),
        )
    }

    /// Opens a table. Does not wait for a concurrent creation or drop: a table that is being created is still missing,
    /// and one that is being dropped may still open.
    ///
    /// # Errors
    /// [`Error::NoSuchTable`], [`Error::Closed`], [`Error::Reentered`].
    pub fn open_table(&self, name: &str) -> Result<Table> {
        promoted!(self.inner, store => store.open_table(name));
        Ok(Table::new(self.inner.clone(), self.named(name)?.into_fixed()?))
    }
}

/// Shard and hash of a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route {
    pub shard: usize,
    pub hash: u64,
}

impl Table {
    #[inline]
    pub(crate) fn route(&self, key: &[u8]) -> Route {
        let shard = self.store.route(&self.shared.schema.placement, key);
        Route { shard, hash: index_hash(self.store.hash_seed, key) }
    }

    #[inline]
    pub(crate) fn reader(&self, shard: usize) -> &SlotReader {
        self.shared.readers[shard].as_ref().expect("a key is routed to a shard that has its table")
    }

    #[inline]
    pub(crate) fn check_key(&self, key: &[u8]) -> Result<()> {
        if key.len() == self.shared.layout.key_len {
            Ok(())
        } else {
            Err(self.key_length(key.len()))
        }
    }

    #[inline]
    pub(crate) fn check_value(&self, value: &[u8]) -> Result<()> {
        if value.len() == self.shared.layout.value_len {
            Ok(())
        } else {
            Err(self.value_length(value.len()))
        }
    }

    #[cold]
    fn key_length(&self, found: usize) -> Error {
        Error::KeyLength {
            table: self.name().to_owned(),
            expected: self.shared.layout.key_len,
            found,
        }
    }

    #[cold]
    fn value_length(&self, found: usize) -> Error {
        Error::ValueLength {
            table: self.name().to_owned(),
            expected: self.shared.layout.value_len,
            found,
        }
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`Error::KeyLength`], [`Error::TableDropped`], [`Error::Closed`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let mut value = vec![0; self.shared.layout.value_len];
        Ok(self.get_into(key, &mut value)?.then_some(value))
    }

    /// Copies the value of `key` into `out`, which must have the length of the table's values. Returns false if the key
    /// is missing.
    ///
    /// # Errors
    /// As [`Table::get`], and [`Error::ValueLength`].
    #[inline(always)]
    pub fn get_into(&self, key: impl AsRef<[u8]>, out: &mut [u8]) -> Result<bool> {
        let key = key.as_ref();
        self.check_key(key)?;
        self.check_value(out)?;
        if self.store.is_unreadable(&self.shared) {
            return self.get_forwarded(key, out);
        }
        Ok(self.get_checked(key, out))
    }

    /// As [`Table::get_into`], after its checks.
    #[inline(always)]
    pub(crate) fn get_checked(&self, key: &[u8], out: &mut [u8]) -> bool {
        let route = self.route(key);
        let found = self.reader(route.shard).get(route.hash, key, out);
        found.is_some_and(|(_, meta)| !self.is_over(&meta))
    }

    /// The get of a proxy. It reads inside the gate, because handles would cost more than the read. It is generic,
    /// so that lengths that are known at compile time shorten the hash, the comparison and the copy.
    #[cold]
    #[inline(never)]
    pub(crate) fn get_forwarded<K, V>(&self, key: &K, out: &mut V) -> Result<bool>
    where
        K: IntoBytes + Immutable + ?Sized,
        V: IntoBytes + FromBytes + ?Sized,
    {
        let gate = self.store.gate().ok_or_else(|| self.store.unreadable(&self.shared))?;
        gate.pass_to(Entry::Admitted, &self.shared, |copy| {
            let (key, out) = (key.as_bytes(), out.as_mut_bytes());
            let table = match copy.table(&self.shared)? {
                NamedTable::Fixed(table) => table,
                other => return Err(other_kind(other, TableKind::Fixed)),
            };
            let reader = table.readers[copy.store.route(&table.schema.placement, key)].as_ref();
            let found =
                reader.and_then(|it| it.get(index_hash(copy.store.hash_seed, key), key, out));
            Ok(found
                .is_some_and(|(_, it)| it.deadline_ms == 0 || it.deadline_ms > copy.store.now_ms()))
        })
    }

    /// Returns the value of `key` once it is durable, so that a crash cannot undo the result. For a missing key, waits
    /// until its absence is durable.
    ///
    /// One exception concerns expired values, because the store records the time only with each flush and checkpoint.
    /// An expired value becomes visible again if three things happen: nothing is written after it expires, the process
    /// or machine crashes, and the clock is set back before the next opening. Any durable write after the read rules
    /// this out.
    ///
    /// # Errors
    /// As [`Table::get`], and [`Error::Poisoned`] when the shard failed before the value was durable.
    pub fn get_durable(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let key = key.as_ref();
        let mut value = vec![0; self.shared.layout.value_len];
        self.check_key(key)?;
        readable!(self, table => table.get_durable(key));
        let route = self.route(key);
        let seen = self.reader(route.shard).get(route.hash, key, &mut value);
        let seen = seen.filter(|(_, meta)| !self.is_over(meta));
        self.wait_for_seen(route.shard, seen.map(|(_, meta)| meta))?;
        Ok(seen.map(|_| value))
    }

    /// Waits until the result of a read is durable. For an existing key, waits for the record of its slot. For a
    /// missing key, waits for all records so far.
    pub(crate) fn wait_for_seen(&self, shard: usize, seen: Option<SlotMeta>) -> Result<()> {
        let Some(at) = self.store.shards.get(shard) else { return Ok(()) };
        refuse_in_update()?;
        let sequence = match seen {
            Some(meta) => meta.sequence,
            None => at.lock().last_sequence(),
        };
        self.store.await_seen(shard, sequence)
    }

    /// Returns the values of `keys` in the same order. Faster than single gets, because memory accesses overlap.
    ///
    /// # Errors
    /// As [`Table::get`]; one key of a wrong length fails the call.
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Vec<u8>>>> {
        for key in keys {
            self.check_key(key.as_ref())?;
        }
        readable!(self, table => table.get_many(keys));
        let routes: Vec<Route> = keys.iter().map(|key| self.route(key.as_ref())).collect();
        let mut values = Vec::with_capacity(keys.len());
        for (keys, routes) in keys.chunks(GROUP).zip(routes.chunks(GROUP)) {
            self.prefetch(routes);
            for (key, route) in keys.iter().zip(routes) {
                let mut value = vec![0; self.shared.layout.value_len];
                let found = self.reader(route.shard).get(route.hash, key.as_ref(), &mut value);
                let live = found.is_some_and(|(_, meta)| !self.is_over(&meta));
                values.push(live.then_some(value));
            }
        }
        Ok(values)
    }

    /// Prefetches the buckets of a group of keys into the processor's cache, and then their slots.
    #[inline]
    pub(crate) fn prefetch(&self, routes: &[Route]) {
        for route in routes {
            self.reader(route.shard).prefetch(route.hash);
        }
        for route in routes {
            self.reader(route.shard).prefetch_slot(route.hash);
        }
    }

    /// Returns whether `key` exists.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub fn contains(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        let key = key.as_ref();
        self.check_key(key)?;
        readable!(self, table => table.contains(key));
        let route = self.route(key);
        let found = self.reader(route.shard).contains(route.hash, key);
        Ok(found.is_some_and(|meta| !self.is_over(&meta)))
    }

    /// Iterates over all pairs as they are now, in no particular order. Concurrent writes do not change the result, so
    /// a loop may write to the table.
    ///
    /// The iterator returns [`crate::Error::SnapshotOver`] if the table is cleared, or if writers replace more than
    /// [`crate::Options::snapshot_size`] bytes of rows that it has not read yet. Inside an `update`, it reads the current
    /// rows; writers of other shards continue meanwhile.
    #[must_use]
    pub fn iter(&self) -> Iter {
        Iter::new(self.resolved(Entry::New), None)
    }
}
