//! Bulk loads. A load fills a table under a hidden name, and then gives it its name. So nobody sees
//! a part of the rows, and an opening drops what a crash has left.

use super::{LargeOptions, LargeTable};
use crate::options::WriteOptions;
use crate::store::{Store, promoted};
use crate::write::WriteTable;
use slotcask_format::guards::LOADING;
use slotcask_shard::{Change, Error, HashedKey, LargeLoad, Result, WaitPolicy};

/// Fills a new large table with rows in ascending order of their keys; see [`Store::loader`].
/// Dropping it before [`Loader::finish`] removes the rows.
#[derive(Debug)]
#[must_use = "the table appears only at `finish`"]
pub struct Loader {
    /// The table under its hidden name.
    pub(crate) table: LargeTable,
    name: String,
    /// By shard; `None` if its rows go through the log.
    loads: Vec<Option<LargeLoad>>,
    last_key: Vec<u8>,
    rows: u64,
    /// Keys may come in any order.
    takes_any_order: bool,
    /// An error after which rows may be missing.
    failed: Option<Error>,
}

impl Store {
    /// Begins a bulk load of the new large table `name`. The rows are written once, straight to their
    /// files. The table appears with all its rows at [`Loader::finish`], or not at all.
    ///
    /// While the store has followers, watchers, an archiver or a running backup, the rows go through
    /// the log instead, which is slower. A follower or watch that resumes from before a load that
    /// bypassed the log needs a new copy, or gets [`Error::Compacted`].
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let mut loader = store.loader("words", &slotcask::LargeOptions::new())?;
    /// loader.push("apple", "Apfel")?;
    /// loader.push("pear", "Birne")?;
    /// let words = loader.finish()?;
    /// assert!(words.contains("pear")?);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::create_large`].
    pub fn loader(&self, name: &str, options: &LargeOptions) -> Result<Loader> {
        promoted!(self.inner, store => store.loader(name, options));
        self.inner.check_writable("load a table")?;
        let mut schema = options.schema(name)?;
        self.inner.check_free(name)?;
        schema.name = format!("{LOADING}{:016x}", self.inner.random());
        let created = self.inner.create(schema).map_err(|error| error.refusing("a new table"))?;
        Ok(Loader::of(LargeTable::new(self.inner.clone(), created.into_large()?), name))
    }
}

impl Loader {
    fn of(table: LargeTable, name: &str) -> Self {
        let parts = table.store.shards.iter().zip(&table.shared.parts);
        let loads =
            parts.map(|(shard, part)| shard.load_large(table.shared.id, part.as_ref()?)).collect();
        Self {
            table,
            name: name.to_owned(),
            loads,
            last_key: Vec::new(),
            rows: 0,
            takes_any_order: false,
            failed: None,
        }
    }

    /// Accepts keys in any order; the last row of a key counts. From the first key that does not
    /// ascend, the rows go through the log and are sorted like puts, which is slower. The table still
    /// appears with all its rows, or not at all.
    pub const fn any_order(mut self) -> Self {
        self.takes_any_order = true;
        self
    }

    /// As [`LargeTable::check_pair`].
    ///
    /// # Errors
    /// [`Error::KeyTooLong`], [`Error::ValueTooLong`].
    pub fn check_pair(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.table.check_pair(key, value).map_err(|error| self.named(error))
    }

    /// Adds the files to the table. Later rows go through the log.
    fn commit(&mut self) -> Result<()> {
        self.failed.take().map_or(Ok(()), Err)?;
        let table = &self.table;
        table.store.check_writable("load a table")?;
        self.loads.iter_mut().flatten().try_for_each(LargeLoad::finish)?;
        for load in self.loads.iter_mut().filter_map(Option::take) {
            load.commit(|row| {
                table.put_until(row.key, row.value.unwrap_or_default(), row.expiry())
            })?;
        }
        Ok(())
    }

    /// Replaces the hidden name in an error.
    #[cold]
    pub(crate) fn named(&self, mut error: Error) -> Error {
        if let Error::KeyTooLong { table, .. }
        | Error::ValueTooLong { table, .. }
        | Error::Unstorable { table, .. } = &mut error
        {
            table.clone_from(&self.name);
        }
        error
    }

    /// Adds a row. Its key must be above all earlier ones, in the order of their bytes; but see
    /// [`Loader::any_order`].
    ///
    /// # Errors
    /// [`Error::Unsorted`], [`Error::KeyTooLong`] and [`Error::ValueTooLong`] refuse only this row.
    /// After any other error of [`LargeTable::put`], all calls return that error.
    #[inline]
    pub fn push(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.push_until(key.as_ref(), value.as_ref(), None)
    }

    /// As [`Loader::push`], with the time to live or the expiry time of `options`.
    ///
    /// # Errors
    /// As [`Loader::push`]. [`Error::Deadline`], and [`Error::Options`] for a lease, refuse only
    /// this row.
    pub fn push_with(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &WriteOptions,
    ) -> Result<()> {
        self.push_until(key.as_ref(), value.as_ref(), self.table.expires_ms(options)?)
    }

    fn push_until(&mut self, key: &[u8], value: &[u8], expires_ms: Option<u64>) -> Result<()> {
        self.failed.clone().map_or(Ok(()), Err)?;
        self.check_pair(key, value)?;
        if self.rows > 0 && key <= self.last_key.as_slice() {
            if !self.takes_any_order {
                return Err(Error::Unsorted {
                    table: self.name.clone(),
                    row: self.rows + 1,
                    is_repeated: key == self.last_key,
                });
            }
            self.commit().inspect_err(|error| self.failed = Some(error.clone()))?;
        }
        self.table.store.check_writable("load a table")?;
        let pushed = match &mut self.loads[self.table.shard_of(key)] {
            Some(load) => load.push(key, value, expires_ms.unwrap_or(0)),
            None => self.table.put_until(key, value, expires_ms),
        };
        pushed.inspect_err(|error| self.failed = Some(error.clone()))?;
        key.clone_into(&mut self.last_key);
        self.rows += 1;
        Ok(())
    }

    /// Makes the rows durable, and gives the table its name.
    ///
    /// # Errors
    /// [`Error::TableExists`] if another table has taken the name meanwhile. Otherwise as
    /// [`Store::rename_table`] and [`LargeTable::put`].
    pub fn finish(mut self) -> Result<LargeTable> {
        self.commit()?;
        let store = &self.table.store;
        let loaded = store.name_loaded(self.table.name(), &self.name)?;
        store.await_followers()?;
        Ok(LargeTable::new(store.clone(), loaded.into_large()?))
    }
}

impl Drop for Loader {
    fn drop(&mut self) {
        self.loads.clear();
        let (store, name) = (&self.table.store, self.table.name());
        if name != self.name
            && store.check_writable("drop a table").is_ok()
            && self.table.check_readable().is_ok()
            && let Err(error) = store.drop_table(name, None)
        {
            tracing::warn!(%error, "could not remove the table of a bulk load; the next opening does");
        }
    }
}

impl LargeTable {
    /// Loads the rows of a table of another store into this empty one, which nobody else uses. Returns their number.
    pub(crate) fn fill_from(&self, source: &Self) -> Result<u64> {
        let (mut loader, mut rows) = (Loader::of(self.clone(), self.name()), source.scan()?);
        while let Some(row) = rows.next_row()? {
            loader.push_until(row.key, row.value.unwrap_or_default(), row.expiry())?;
        }
        loader.commit().map(|()| loader.rows)
    }

    /// Logs a put whose expiry time may have passed, and does not wait for durability.
    fn put_until(&self, key: &[u8], value: &[u8], expires_ms: Option<u64>) -> Result<()> {
        let (shard, put) = (self.shard_of(key), Change::put(key, value, None, expires_ms));
        let write = |guard: &mut slotcask_shard::ShardGuard<'_>| {
            guard.write(guard.find(HashedKey::Large(&self.shared))?, &put)
        };
        self.store.accept(shard, WaitPolicy::Until(None), write).map(drop)
    }
}
