//! Methods that the kinds of tables share.

use crate::cask::CaskTable;
use crate::conditional::{self, Swapped};
use crate::expiry::Expiry;
use crate::large::LargeTable;
use crate::options::WriteOptions;
use crate::snapshot::Snapshot;
use crate::store::{Entry, NamedTable, Passage, StoreHandle, other_kind, writable};
use crate::table::Table;
use crate::ticket::Ticket;
use crate::watch::{Pairs, Watch, Watcher};
use crate::write::{self, Wait, WriteTable};
use slotcask_shard::Error;
use slotcask_shard::TableHandle;
use slotcask_shard::{CaskShared, LargeShared, Result, TableInfo, TableShared, WaitPolicy};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

macro_rules! table {
    ($table:ty, $shared:ty, $kind:path) => {
        impl $table {
            pub(crate) fn new(store: StoreHandle, shared: TableHandle<$shared>) -> Self {
                Self { store, shared }
            }

            /// A clone for one call, whose reference counts other threads do not write.
            #[inline]
            pub(crate) fn local(&self) -> Self {
                Self { store: self.store.local(), shared: self.shared.local() }
            }

            #[inline]
            pub(crate) fn check_readable(&self) -> Result<()> {
                self.store.check_readable(&self.shared)
            }

            /// The table of this proxy in the current copy.
            fn within(&self, copy: &Passage<'_>) -> Result<Self> {
                let table = copy.table(&self.shared)?;
                let $kind(shared) = table else { return Err(other_kind(table, Self::KIND)) };
                Ok(Self { store: copy.store.local(), shared: shared.local() })
            }

            /// The table of this proxy. For another handle, returns the reason why it cannot be read.
            #[inline(never)]
            fn current(&self, entry: Entry) -> Result<Self> {
                let gate = self.store.gate().ok_or_else(|| self.store.unreadable(&self.shared))?;
                gate.pass_to(entry, &self.shared, |copy| self.within(&copy))
            }

            /// Calls `f` with the table of this proxy.
            #[cold]
            #[inline(never)]
            pub(crate) fn forward<T>(&self, f: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
                f(&self.current(Entry::New)?)
            }

            /// As `forward`, for a read. It runs again if the table was replaced meanwhile.
            #[cold]
            #[inline(never)]
            pub(crate) fn reread<T>(&self, mut f: impl FnMut(&Self) -> Result<T>) -> Result<T> {
                loop {
                    let table = self.current(Entry::New)?;
                    let result = f(&table);
                    if !table.shared.is_retired(Ordering::Acquire) {
                        return result;
                    }
                }
            }

            #[inline(always)]
            pub(crate) fn is_promoted(&self) -> bool {
                self.store.is_promoted()
            }

            /// The id of the table. That of a proxy changes when another table takes its name.
            pub(crate) fn current_id(&self) -> u32 {
                self.behind(Entry::Admitted).as_ref().unwrap_or(self).shared.id
            }

            /// The table of a proxy at a snapshot; a clone of any other table.
            pub(crate) fn resolved_at(&self, snapshot: &Snapshot) -> Self {
                let Some(gate) = self.store.gate() else { return self.clone() };
                match snapshot.table_of(gate, &self.shared) {
                    Some((store, $kind(shared))) => Self { store, shared },
                    _ => self.clone(),
                }
            }

            /// The table of a proxy, for calls that cannot fail. Without it, the proxy reports the error later.
            #[inline]
            pub(crate) fn behind(&self, entry: Entry) -> Option<Self> {
                self.store.gate().and_then(|_| self.current(entry).ok())
            }

            /// A clone that is no proxy, if possible.
            pub(crate) fn resolved(&self, entry: Entry) -> Self {
                self.behind(entry).unwrap_or_else(|| self.clone())
            }

            /// As `forward`, but returns `None` instead of waiting for the next copy or table.
            #[cold]
            #[inline(never)]
            pub(crate) fn try_forward<T>(
                &self,
                f: impl FnOnce(&Self) -> Result<Option<T>>,
            ) -> Result<Option<T>> {
                let gate = self.store.gate().ok_or_else(|| self.store.unreadable(&self.shared))?;
                match gate.try_pass(Entry::New, |copy| self.within(&copy)).map(|it| f(&it?)) {
                    None | Some(Err(Error::TableDropped { .. } | Error::TableKind { .. })) => Ok(None),
                    Some(result) => result,
                }
            }

            /// Name of the table.
            #[must_use]
            pub fn name(&self) -> &str {
                &self.shared.schema.name
            }

            /// Properties and current size of the table.
            #[must_use]
            pub fn info(&self) -> TableInfo {
                let mut info = self.behind(Entry::New).as_ref().unwrap_or(self).shared.info();
                info.len = self.store.gate().map_or(info.len, |gate| gate.len_of(&self.shared));
                info
            }

            /// Builds a watch of the table, which reports durable changes in order. It covers all keys, unless
            /// [`Watch::key`], [`Watch::prefix`] or [`Watch::range`] narrows it.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let users = store.cask("users")?;
            /// let mut watcher = users.watch().prefix("user:").start()?;
            /// users.put("user:ann", "admin")?;
            /// while let Some(event) = watcher.recv() {
            ///     if let slotcask::watch::EventKind::Put { key, .. } = event.kind {
            ///         assert_eq!(&key[..], b"user:ann");
            ///         break;
            ///     }
            /// }
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            pub fn watch(&self) -> Watch {
                let table = Arc::new(self.resolved(Entry::New));
                Watch::new(table.clone(), table.shared.id, &table.shared.schema.placement)
            }

            /// Returns the pairs whose keys begin with `prefix`, and a watcher for all later changes to such keys. The
            /// pairs are collected in memory. [`Watch::scan`] does the same with options.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let users = store.cask("users")?;
            /// users.put("user:ann", "admin")?;
            /// let (rows, mut watcher) = users.scan_and_watch("user:")?;
            /// assert_eq!(rows.len(), 1);
            ///
            /// users.delete("user:ann")?;
            /// while let Some(event) = watcher.recv() {
            ///     if event.removes(b"user:ann") {
            ///         break;
            ///     }
            /// }
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// As [`Watch::scan`].
            pub fn scan_and_watch(&self, prefix: impl AsRef<[u8]>) -> Result<(Pairs, Watcher)> {
                self.watch().prefix(prefix).scan()
            }

            /// Stores `value` under `key`, replacing the old value and its expiry time. A cask table accepts keys of up
            /// to 65,535 bytes and values of up to 16 MiB. A fixed table accepts only the lengths that it was created
            /// with.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let pages = store.cask("pages")?;
            /// pages.put("/index.html", "<h1>hello</h1>")?;
            /// assert_eq!(pages.get("/index.html")?, Some(b"<h1>hello</h1>".to_vec()));
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// [`Error::KeyLength`] and [`Error::ValueLength`] in a fixed table, [`Error::KeyTooLong`] and
            /// [`Error::ValueTooLong`] in a cask table; [`Error::DiskFull`], [`Error::SlotsExhausted`],
            /// [`Error::Poisoned`], [`Error::TableDropped`], [`Error::ReadOnly`], [`Error::Closed`],
            /// [`Error::Reentered`].
            #[doc(alias = "insert")]
            pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
                self.put_with(key, value, &WriteOptions::default())
            }

            /// As `put`, with options.
            ///
            /// # Errors
            /// As `put`, and [`Error::TimedOut`]; [`Error::Deadline`] when the time to live is zero, in the past or too
            /// long; [`Error::Options`] for a time to live in a fixed table without
            /// [`TableOptions::deadlines`](crate::TableOptions::deadlines).
            pub fn put_with(
                &self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
                options: &WriteOptions,
            ) -> Result<()> {
                writable!(self, table => table.put_with(key, value, options));
                let wait = Wait::Durability(self.store.deadline(options));
                write::put(self, key.as_ref(), value.as_ref(), options, wait).map(drop)
            }

            /// Stores many pairs. Each pair is atomic by itself. With `Sync` durability, all pairs are durable when
            /// this returns. Faster than single puts, because the pairs share lock acquisitions and their memory
            /// accesses overlap.
            ///
            /// # Errors
            /// As `put`. All lengths are checked before the first pair is stored. If a later step fails, the pairs that
            /// were already stored remain.
            pub fn put_many<K: AsRef<[u8]>, V: AsRef<[u8]>>(&self, pairs: &[(K, V)]) -> Result<()> {
                self.put_many_with(pairs, &WriteOptions::default())
            }

            /// As `put_many`, with options.
            ///
            /// # Errors
            /// The errors of `put_many` and `put_with`. With a lease or [`WriteOptions::keep_ttl`], each pair's lengths
            /// are checked only when that pair is stored.
            pub fn put_many_with<K: AsRef<[u8]>, V: AsRef<[u8]>>(
                &self,
                pairs: &[(K, V)],
                options: &WriteOptions,
            ) -> Result<()> {
                writable!(self, table => table.put_many_with(pairs, options));
                write::put_many(self, pairs, options)
            }

            /// Stores `value` under `key`, and returns a ticket that reports when it is durable. Waits only for room in
            /// the log, for its turn among busy writers, and in a large table for spills and merges that are behind.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let events = store.cask("events")?;
            /// let tickets = [events.write("1", "start")?, events.write("2", "stop")?];
            /// for ticket in tickets {
            ///     ticket.wait()?; // or `.await`
            /// }
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// As `put`.
            pub fn write(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Ticket> {
                self.write_with(key, value, &WriteOptions::default())
            }

            /// As `write`, with options. The durability option is ignored: wait for the ticket instead.
            ///
            /// # Errors
            /// As `put_with`.
            pub fn write_with(
                &self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
                options: &WriteOptions,
            ) -> Result<Ticket> {
                writable!(self, table => table.write_with(key, value, options));
                let wait = Wait::Room(self.store.deadline(options));
                let accepted = write::put(self, key.as_ref(), value.as_ref(), options, wait)?;
                Ok(self.store.ticket(accepted))
            }

            /// As `write`, but returns [`Error::WouldBlock`] instead of waiting for room in the log or in the file of a
            /// fixed table.
            ///
            /// The call can still block briefly: on the shard lock, while the log file grows, and in the first write
            /// after the store is opened, which syncs a file to begin an epoch.
            ///
            /// The call is not throttled when merges of cask tables fall behind. A program that writes to cask tables
            /// only with this method must monitor `merge_behind_permille` in [`Store::stats`](crate::Store::stats);
            /// otherwise the store can exceed its bound on disk space.
            ///
            /// # Errors
            /// As `put`, and [`Error::WouldBlock`].
            pub fn try_write(
                &self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
            ) -> Result<Ticket> {
                self.try_write_with(key, value, &WriteOptions::default())
            }

            /// As `try_write`, with options.
            ///
            /// # Errors
            /// As `put_with`, and [`Error::WouldBlock`].
            pub fn try_write_with(
                &self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
                options: &WriteOptions,
            ) -> Result<Ticket> {
                writable!(self, table => table.try_write_with(key, value, options));
                let (key, value) = (key.as_ref(), value.as_ref());
                Ok(self.store.ticket(write::put(self, key, value, options, Wait::Nothing)?))
            }

            /// Deletes `key`. Returns whether it existed.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let pages = store.cask("pages")?;
            /// pages.put("/old", "moved")?;
            /// assert!(pages.delete("/old")?);
            /// assert!(!pages.delete("/old")?);
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// As `put`, and as `get`, because a cask table compares the stored key first.
            #[doc(alias = "remove")]
            pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
                self.delete_with(key, &WriteOptions::default())
            }

            /// As `delete`, with options.
            ///
            /// # Errors
            /// As `delete`, and [`Error::TimedOut`].
            pub fn delete_with(
                &self,
                key: impl AsRef<[u8]>,
                options: &WriteOptions,
            ) -> Result<bool> {
                writable!(self, table => table.delete_with(key, options));
                let deadline = self.store.deadline(options);
                let deleted = self.delete_accept(key.as_ref(), WaitPolicy::Until(deadline))?;
                deleted.finish(&self.store, options, deadline)
            }

            /// Deletes `key`, and returns a ticket that reports when the delete is durable.
            ///
            /// # Errors
            /// As `delete`.
            pub fn write_delete(&self, key: impl AsRef<[u8]>) -> Result<Ticket> {
                writable!(self, table => table.write_delete(key));
                let deleted = self.delete_accept(key.as_ref(), WaitPolicy::Until(None))?;
                Ok(self.store.ticket((deleted.shard, deleted.sequence)))
            }

            /// Stores `value` if `key` is missing. Returns whether it was stored.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let owners = store.cask("owners")?;
            /// assert!(owners.put_if_absent("room 7", "ann")?);
            /// assert!(!owners.put_if_absent("room 7", "bob")?);
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// As `put`, and as `get`.
            pub fn put_if_absent(
                &self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
            ) -> Result<bool> {
                self.put_if_absent_with(key, value, &WriteOptions::default())
            }

            /// As `put_if_absent`, with options. A time to live or a lease takes effect together with the value, so the
            /// key can serve as a lock that expires. [`Lock`](crate::Lock) does this for you.
            ///
            /// # Errors
            /// As `put_with`, and as `get`.
            pub fn put_if_absent_with(
                &self,
                key: impl AsRef<[u8]>,
                value: impl AsRef<[u8]>,
                options: &WriteOptions,
            ) -> Result<bool> {
                writable!(self, table => table.put_if_absent_with(key, value, options));
                let put = conditional::put_if_absent(self, key.as_ref(), value.as_ref(), options)?;
                Ok(put.is_some())
            }

            /// If the value of `key` equals `expected`, replaces it with `new`. `None` stands for a missing key, so
            /// `new = None` deletes the key. If the value differs, returns the current one in `Err`.
            ///
            /// The new value does not expire. Use [`WriteOptions::keep_ttl`] to keep the expiry time. Nothing is
            /// written if neither the value nor its expiry time changes.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let doors = store.cask("doors")?;
            /// doors.put("front", "open")?;
            /// assert_eq!(doors.compare_and_swap("front", Some(b"open"), Some(b"shut"))?, Ok(()));
            /// assert_eq!(doors.compare_and_swap("front", Some(b"open"), None)?, Err(Some(b"shut".to_vec())));
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// As `put`, and as `get`.
            pub fn compare_and_swap(
                &self,
                key: impl AsRef<[u8]>,
                expected: Option<&[u8]>,
                new: Option<&[u8]>,
            ) -> Result<Swapped> {
                self.compare_and_swap_with(key, expected, new, &WriteOptions::default())
            }

            /// As `compare_and_swap`, with options: a time to live, or [`WriteOptions::keep_ttl`].
            ///
            /// # Errors
            /// As `put_with`, and as `get`.
            pub fn compare_and_swap_with(
                &self,
                key: impl AsRef<[u8]>,
                expected: Option<&[u8]>,
                new: Option<&[u8]>,
                options: &WriteOptions,
            ) -> Result<Swapped> {
                writable!(self, table => table.compare_and_swap_with(key, expected, new, options));
                conditional::compare_and_swap(self, key.as_ref(), expected, new, options)
            }

            /// Replaces the value of `key` with the result of `f`, and returns the new value. `f` receives `None` if
            /// the key is missing, and returns `None` to delete the key.
            ///
            /// The new value does not expire. Use [`WriteOptions::keep_ttl`] to keep the expiry time. Nothing is
            /// written if neither the value nor its expiry time changes.
            ///
            /// `f` runs under the shard lock, so keep it short; calls to the store from `f` return
            /// [`Error::Reentered`]. If `f` panics, nothing is written. `f` runs again if the write had to wait for
            /// room. A table with compression compresses the result under the same lock.
            ///
            /// ```
            /// # let directory = tempfile::tempdir().unwrap();
            /// # let store = slotcask::Store::open(directory.path().join("s"))?;
            /// let visits = store.cask("visits")?;
            /// visits.put("home", [41])?;
            /// let count = visits.update("home", |old| old.map(|old| vec![old[0] + 1]))?;
            /// assert_eq!(count, Some(vec![42]));
            /// # Ok::<(), slotcask::Error>(())
            /// ```
            ///
            /// # Errors
            /// Fails like `get`, and like a `put` of the result of `f`. Returns [`Error::Reentered`] inside another
            /// `update`.
            pub fn update(
                &self,
                key: impl AsRef<[u8]>,
                f: impl FnMut(Option<&[u8]>) -> Option<Vec<u8>>,
            ) -> Result<Option<Vec<u8>>> {
                self.update_with(key, &WriteOptions::default(), f)
            }

            /// As `update`, with options: a time to live, or [`WriteOptions::keep_ttl`].
            ///
            /// # Errors
            /// As `update`, and as `put_with`.
            pub fn update_with(
                &self,
                key: impl AsRef<[u8]>,
                options: &WriteOptions,
                mut f: impl FnMut(Option<&[u8]>) -> Option<Vec<u8>>,
            ) -> Result<Option<Vec<u8>>> {
                writable!(self, table => table.update_with(key, options, f));
                conditional::update(self, key.as_ref(), options, |old| Ok(f(old)))
            }

            /// Sets the time to live of `key` to `ttl`, in whole milliseconds, and returns the previous expiry. Returns
            /// `None` for a missing key. Writes the value to the log again.
            ///
            /// # Errors
            /// As `put`, and as `get`; [`Error::Options`] for a fixed table without
            /// [`TableOptions::deadlines`](crate::TableOptions::deadlines); [`Error::Deadline`] when `ttl` is zero or
            /// too long.
            pub fn expire_in(
                &self,
                key: impl AsRef<[u8]>,
                ttl: Duration,
            ) -> Result<Option<Expiry>> {
                writable!(self, table => table.expire_in(key, ttl));
                conditional::set_expiry(self, key.as_ref(), &WriteOptions::new().ttl(ttl))
            }

            /// Sets the expiry time of `key`, as [`WriteOptions::deadline_ms`] does. Otherwise works like `expire_in`.
            ///
            /// # Errors
            /// As `expire_in`; [`Error::Deadline`] when the time has passed.
            pub fn expire_at(
                &self,
                key: impl AsRef<[u8]>,
                deadline_ms: u64,
            ) -> Result<Option<Expiry>> {
                writable!(self, table => table.expire_at(key, deadline_ms));
                let options = WriteOptions::new().deadline_ms(deadline_ms);
                conditional::set_expiry(self, key.as_ref(), &options)
            }

            /// Removes the expiry time of `key`, and returns the previous expiry. Returns `None` for a missing key.
            /// Writes nothing if the value had no expiry time.
            ///
            /// # Errors
            /// As `put`, and as `get`.
            pub fn persist(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>> {
                writable!(self, table => table.persist(key));
                conditional::set_expiry(self, key.as_ref(), &WriteOptions::new())
            }
        }
    };
}

table!(Table, TableShared, NamedTable::Fixed);
table!(CaskTable, CaskShared, NamedTable::Cask);
table!(LargeTable, LargeShared, NamedTable::Large);

macro_rules! counted {
    ($table:ty) => {
        impl $table {
            /// Number of keys, including expired ones that are not reclaimed yet. Exact while there are no concurrent
            /// writes.
            #[must_use]
            pub fn len(&self) -> u64 {
                match self.store.gate() {
                    Some(gate) => gate.len_of(&self.shared),
                    None => self.shared.key_count(),
                }
            }

            /// Returns true if the table has no keys. Expired keys do not count.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                !self.behind(Entry::New).as_ref().unwrap_or(self).has_rows()
            }
        }
    };
}

counted!(Table);
counted!(CaskTable);
