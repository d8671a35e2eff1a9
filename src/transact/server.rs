//! The parts of transactions that only the server uses: a given time, reads at a snapshot, and savepoints. Not part of the
//! documented interface.

use super::{Transaction, TransactionBackend};
use crate::batch::Savepoint;
use crate::cask::CaskTable;
use crate::options::WriteOptions;
use crate::store::{Store, promoted};
use crate::view::TableView;
use slotcask_shard::Result;

impl Store {
    /// A number that is odd while the shard applies a batch, and changes with each batch. Takes no lock.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn batch_mark(&self, shard: u32) -> u64 {
        self.inner.shards.get(shard as usize).map_or(0, |shard| shard.batch_mark.get())
    }

    /// Runs `f` while no other such call runs, and no backup chooses its moment. For clears and writes that belong together,
    /// and for snapshots that must not lie between them.
    #[doc(hidden)]
    pub fn in_one_step<T>(&self, f: impl FnOnce() -> T) -> T {
        promoted!(self.inner, store => store.in_one_step(f));
        let _step = self.inner.step.lock();
        f()
    }

    /// As [`Store::begin`], for a transaction whose reads and times to live all use the time `now_ms`. If that is `None`,
    /// it is set to the current time.
    ///
    /// With a `view`, the transaction reads all cask tables at its snapshot, and has the snapshot's time. A put
    /// that keeps an expiry time then takes it from the snapshot, and the commit compares it only if the key was read.
    ///
    /// # Errors
    /// As [`Store::begin`].
    #[doc(hidden)]
    pub fn begin_at(
        &self,
        now_ms: &mut Option<u64>,
        view: Option<TableView<CaskTable>>,
    ) -> Result<Transaction> {
        let transaction = self.begin(&WriteOptions::new())?;
        let time_ms = view.as_ref().map(|view| view.snapshot.now_ms()).or(*now_ms);
        *now_ms = Some(time_ms.unwrap_or_else(|| self.inner.now_ms()));
        transaction.with_backend(|backend| {
            (backend.now_ms, backend.batch.now_ms) = (*now_ms, *now_ms);
            backend.reading.snapshot = view.map(|view| view.snapshot);
        });
        Ok(transaction)
    }
}

#[doc(hidden)]
impl TransactionBackend {
    /// Makes reads of cask tables fail with [`Error::WouldBlock`](crate::Error::WouldBlock) instead of reading the disk.
    /// Their closures then run under a lock of the cache, and must not call the store.
    pub const fn read_cached_only(&mut self) {
        self.reading.is_cached_only = true;
    }

    /// The last write to a key: `Some(None)` for a delete, `None` if there is no write.
    #[must_use]
    pub fn staged(&self, table: &CaskTable, key: &[u8]) -> Option<Option<&[u8]>> {
        self.batch.staged(&table.store, table.shared.id, key)
    }

    /// Opens a savepoint. Until it is released, the writes before it stay separate records.
    pub fn mark(&mut self) -> Savepoint {
        self.batch.mark()
    }

    /// Discards the writes after a savepoint, which stays open.
    pub fn undo(&mut self, savepoint: Savepoint) {
        self.batch.undo(savepoint);
        self.skipped.clear();
    }

    /// Closes a savepoint and all later ones, and keeps the writes.
    pub fn release(&mut self, savepoint: Savepoint) {
        self.batch.release(savepoint);
    }

    /// Lets the writes exceed a batch by `excess` bytes. They must fit again before the commit.
    pub fn allow_excess(&mut self, excess: usize) {
        self.batch.allow_excess(excess);
    }

    /// Keeps, of the writes since the newest open savepoint, only the last one to each table and key that `is_kept` accepts.
    pub fn retain(&mut self, is_kept: impl Fn(&str, &[u8]) -> bool) {
        self.batch.retain(is_kept);
        self.skipped.clear();
    }

    /// Upper bound on the bytes of the records that a commit would write now.
    pub fn size(&mut self) -> usize {
        self.batch.settle();
        self.batch.plain_sizes().0
    }

    /// Upper bound on the bytes of the last write to each key as a record; 0 if there are no writes.
    #[must_use]
    pub fn live_size(&self) -> usize {
        self.batch.plain_sizes().1
    }
}
