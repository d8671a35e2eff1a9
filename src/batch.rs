//! Atomic batches over any tables and shards.

mod commit;
mod ledger;
mod search;
mod spanning;

pub use ledger::Savepoint;

use crate::cask::CaskTable;
use crate::either::{AnyTable, any};
use crate::large::LargeTable;
use crate::options::WriteOptions;
use crate::store::{Store, StoreHandle, promoted, writable};
use crate::table::Table;
use crate::write::WriteTable;
use slotcask_shard::{Error, Result, Shard, TableHead};
use slotcask_typed::Writes;
use std::sync::OnceLock;

/// Writes that are applied atomically: after a crash, either all or none of them exist. A concurrent read without a
/// snapshot may see only some of the writes.
///
/// ```
/// # let directory = tempfile::tempdir().unwrap();
/// # let store = slotcask::Store::open(directory.path().join("s"))?;
/// let (mails, unread) = (store.cask("mails")?, store.cask("unread")?);
/// let mut batch = store.batch();
/// batch.put(&mails, "7", "hello")?.put(&unread, "7", "")?;
/// batch.commit()?;
/// assert!(unread.contains("7")?);
/// # Ok::<(), slotcask::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "a batch does nothing until it is committed"]
pub struct Batch {
    store: StoreHandle,
    /// The shard of the first key.
    shard: Option<usize>,
    /// The shards of all keys in ascending order, if there are several.
    spanned: Vec<usize>,
    operations: Vec<Operation>,
    /// At least one put keeps the expiry time of the previous value.
    keeps_ttl: bool,
    /// Index of the writes by key. Built when a large batch is first read.
    newest: OnceLock<Box<search::Newest>>,
    /// Index of the puts by table and key. Built when a transaction first reads a range.
    sorted: Option<Box<search::Sorted>>,
    /// Only the batch of a transaction has a ledger.
    ledger: Option<ledger::Ledger>,
    /// The time from which times to live count, in milliseconds since 1970; `None` for the time of the commit.
    pub(crate) now_ms: Option<u64>,
}

/// A put, or a delete if there is no value.
#[derive(Debug)]
struct Operation {
    table: AnyTable,
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    /// The compressed value, if that is shorter.
    packed: Option<Vec<u8>>,
    /// Options of this put, instead of those of the batch.
    options: Option<WriteOptions>,
    /// Index of the previous operation on the same key. Set only in transactions, and for puts with `keep_ttl`.
    replaces: Option<usize>,
}

mod sealed {
    pub trait Sealed {}
    impl Sealed for crate::table::Table {}
    impl Sealed for crate::cask::CaskTable {}
    impl Sealed for crate::large::LargeTable {}
}

/// A table that batches can write to: [`Table`], [`CaskTable`] or [`LargeTable`].
pub trait BatchTable: sealed::Sealed {
    #[doc(hidden)]
    fn stage(
        &self,
        batch: &mut Batch,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()>;
    #[doc(hidden)]
    fn read(&self, batch: &Batch, key: &[u8]) -> Result<Option<Vec<u8>>>;
}

macro_rules! batched {
    ($table:ty, $kind:path) => {
        impl BatchTable for $table {
            fn stage(
                &self,
                batch: &mut Batch,
                key: &[u8],
                value: Option<&[u8]>,
                options: Option<&WriteOptions>,
            ) -> Result<()> {
                writable!(self, table => table.stage(batch, key, value, options));
                self.check_lengths(key, value)?;
                batch.stage($kind(self.clone()), (key, value), options)
            }

            fn read(&self, batch: &Batch, key: &[u8]) -> Result<Option<Vec<u8>>> {
                writable!(self, table => table.read(batch, key));
                match batch.staged(&self.store, self.shared.id, key) {
                    Some(value) => Ok(value.map(<[u8]>::to_vec)),
                    None => self.get(key),
                }
            }
        }
    };
}

batched!(Table, AnyTable::Fixed);
batched!(CaskTable, AnyTable::Cask);
batched!(LargeTable, AnyTable::Large);

impl Store {
    /// Returns an empty batch.
    pub fn batch(&self) -> Batch {
        promoted!(self.inner, store => store.batch());
        self.batch_here()
    }

    /// As [`Store::batch`], for callers that have dealt with a promotion.
    #[inline(always)]
    pub(crate) fn batch_here(&self) -> Batch {
        Batch {
            store: self.inner.local(),
            shard: None,
            spanned: Vec::new(),
            operations: Vec::new(),
            keeps_ttl: false,
            newest: OnceLock::new(),
            sorted: None,
            ledger: None,
            now_ms: None,
        }
    }
}

impl Batch {
    /// Adds a put.
    ///
    /// # Errors
    /// [`Error::KeyLength`], [`Error::ValueLength`], [`Error::KeyTooLong`], [`Error::ValueTooLong`],
    /// and with independent shards [`Error::BatchOverShards`]. The batch is then unchanged.
    #[doc(alias = "insert")]
    pub fn put(
        &mut self,
        table: &impl BatchTable,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<&mut Self> {
        table.stage(self, key.as_ref(), Some(value.as_ref()), None)?;
        Ok(self)
    }

    /// Adds a put with its own expiry: a time to live, an expiry time, a lease, or [`WriteOptions::keep_ttl`]. This
    /// overrides the expiry given to [`Batch::commit_with`]. A time to live starts at the commit. If an expiry time
    /// passes before the commit, the value is stored as already expired.
    ///
    /// # Errors
    /// As [`Batch::put`]; [`Error::Deadline`]; [`Error::Options`] for a fixed table without room for expiry times, and
    /// for a durability or a timeout, which apply only to the whole batch.
    pub fn put_with(
        &mut self,
        table: &impl BatchTable,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &WriteOptions,
    ) -> Result<&mut Self> {
        table.stage(self, key.as_ref(), Some(value.as_ref()), Some(options))?;
        Ok(self)
    }

    /// Adds a delete. In a cask table, a tombstone is logged even if the key is missing.
    ///
    /// # Errors
    /// As [`Batch::put`].
    pub fn delete(&mut self, table: &impl BatchTable, key: impl AsRef<[u8]>) -> Result<&mut Self> {
        table.stage(self, key.as_ref(), None, None)?;
        Ok(self)
    }

    /// Returns the value that `key` will have after this batch: the batch's newest write to it, or else the table's
    /// current value.
    ///
    /// # Errors
    /// As [`Table::get`] and [`CaskTable::get`].
    pub fn get(&self, table: &impl BatchTable, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        table.read(self, key.as_ref())
    }

    /// Number of operations.
    #[must_use]
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Returns whether there are no operations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// The numbers of the shards of all keys, in ascending order.
    #[inline]
    pub(crate) fn numbers(&self) -> &[usize] {
        if self.spanned.is_empty() { self.shard.as_slice() } else { &self.spanned }
    }

    /// The shards of all keys, in ascending order.
    #[inline]
    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard> + Clone {
        self.numbers().iter().map(|shard| &*self.store.shards[*shard])
    }

    /// The shard of the batch, if it has exactly one.
    #[inline]
    pub(crate) fn only_shard(&self) -> Option<&Shard> {
        Some(&self.store.shards[self.shard.filter(|_| self.spanned.is_empty())?])
    }

    /// The newest write of this batch to each key of a table.
    pub(crate) fn writes(&self, table: u32) -> Writes {
        let of_table = self.operations.iter().filter(|operation| operation.table.id() == table);
        of_table.map(|operation| (operation.key.clone(), operation.value.clone())).collect()
    }

    fn stage(
        &mut self,
        table: AnyTable,
        (key, value): (&[u8], Option<&[u8]>),
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        if let Some(options) = options {
            options.check_for_one_put()?;
            any!(&table, table => table.expires_ms(options))?;
        }
        any!(&table, table => self.join(&table.store, table.locate(key).0))?;
        self.store.check_unguarded("write")?;
        let packed = value.and_then(|value| any!(&table, table => table.pack(value)));
        let (key, value) = (key.to_vec(), value.map(<[u8]>::to_vec));
        let common = self.ledger.as_ref().map(|ledger| ledger.common);
        let keeping = options.copied().or(common).filter(|it| it.keeps_ttl && value.is_some());
        let looks = common.is_some() || keeping.is_some();
        let replaces = looks.then(|| self.newest_of(table.id(), &key)).flatten();
        // A put with `keep_ttl` takes over the options of the previous write, so that the previous write can be dropped.
        let options = match (keeping, replaces.map(|at| &self.operations[at])) {
            (Some(_), Some(Operation { value: Some(_), options, .. })) => *options,
            // There is no expiry time to keep.
            (Some(keeping), Some(_)) => Some(WriteOptions { keeps_ttl: false, ..keeping }),
            _ => options.copied(),
        };
        let operation = Operation { table, key, value, packed, options, replaces };
        self.check_size(&operation)?;
        self.keeps_ttl |= options.is_some_and(|options| options.keeps_ttl);
        self.push(operation);
        self.compact_if_due();
        Ok(())
    }

    /// Returns an error if `store` is not the store of this batch.
    pub(crate) fn check_store(&self, store: &StoreHandle) -> Result<()> {
        if store.is(&self.store) {
            return Ok(());
        }
        let reason = "the table belongs to another store".to_owned();
        Err(Error::Options { option: "batch", reason })
    }

    /// Checks that a key belongs to the store of this batch, and adds its shard.
    #[inline]
    pub(crate) fn join(&mut self, store: &StoreHandle, shard: usize) -> Result<()> {
        if !store.is(&self.store) {
            self.join_promoted(store)?;
        }
        match self.shard {
            Some(first) if first != shard => self.span(first, shard),
            _ => {
                self.shard = Some(shard);
                Ok(())
            }
        }
    }

    /// Refuses another store, unless this batch is older than the promotion that has opened it.
    #[cold]
    fn join_promoted(&mut self, store: &StoreHandle) -> Result<()> {
        if let Some(promoted) = self.store.promoted() {
            self.store = promoted.inner;
        }
        self.check_store(store)
    }

    /// The newest write of this batch to a key: `Some(None)` for a delete, `None` if there is no write.
    pub(crate) fn staged(
        &self,
        store: &StoreHandle,
        table: u32,
        key: &[u8],
    ) -> Option<Option<&[u8]>> {
        if !store.is(&self.store) {
            return None;
        }
        Some(self.operations[self.newest_of(table, key)?].value.as_deref())
    }

    /// As [`Batch::staged`], with the put's own options.
    pub(crate) fn staged_with_options(
        &self,
        table: u32,
        key: &[u8],
    ) -> Option<Option<(&[u8], Option<WriteOptions>)>> {
        let operation = &self.operations[self.newest_of(table, key)?];
        Some(operation.value.as_deref().map(|value| (value, operation.options)))
    }

    /// The table of each operation.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &TableHead> {
        self.operations.iter().map(|operation| operation.table.head())
    }

    /// Returns whether the newest write of this batch to a key is a delete.
    pub(crate) fn has_deleted(&self, table: u32, key: &[u8]) -> bool {
        self.newest_of(table, key).is_some_and(|at| self.operations[at].value.is_none())
    }

    /// Returns whether a put of this batch has `keep_ttl` among its own options.
    pub(crate) const fn keeps_ttl(&self) -> bool {
        self.keeps_ttl
    }

    /// The store of this batch.
    pub(crate) const fn store(&self) -> &StoreHandle {
        &self.store
    }
}
