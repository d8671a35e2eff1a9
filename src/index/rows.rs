//! A table with indexes as the table of a map. Reads go to the rows, and each write becomes a transaction.

use super::table::IndexedTable;
use crate::backing::{Backing, InTransactions, Outcome, Running};
use crate::expiry::Expiry;
use crate::options::{Durability, WriteOptions};
use slotcask_typed::EstimateRows;
use slotcask_typed::{
    AsyncRows, BackendTable, BulkRows, ClearRows, ExpireRows, Keep, LoadRows, Malformed, ReadRows,
    Rows, RowsAt, Span, Started, TransactionBackend, Update, WatchRequest, WatchRows, Work, Writes,
    put_in_groups,
};
use std::time::Duration;

type Read<R> = <<R as Backing>::Backend as TransactionBackend>::Read;

/// The batch of a map with indexes, named for the compiler's message. No such batch exists: a write must read the old row
/// to maintain its entries, and a batch compares no reads.
///
/// ```compile_fail,E0308
/// fn add(users: &slotcask::IndexedMap<u64, u64>, batch: &mut slotcask::Batch) {
///     users.put_in(batch, &7, &1).unwrap();
/// }
/// ```
#[derive(Debug)]
pub enum IndexesNeedATransaction {}

impl<R: Backing> InTransactions<R> for IndexedTable<R> {
    fn backing(&self) -> &R {
        self.rows()
    }
}

impl<R: Backing> ReadRows for IndexedTable<R> {
    type Error = R::Error;
    type Scan = R::Scan;
    type Count = R::Count;

    fn len(&self) -> R::Count {
        self.rows().len()
    }

    fn malformed(&self, error: Malformed) -> R::Error {
        ReadRows::malformed(self.rows(), error)
    }

    #[inline]
    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>, R> {
        self.rows().get_with(key, f)
    }

    fn get_many(&self, keys: &[Vec<u8>]) -> Outcome<Vec<Option<Vec<u8>>>, R> {
        self.rows().get_many(keys)
    }

    fn scan(&self, span: Span, descending: bool) -> Outcome<R::Scan, R> {
        self.rows().scan(span, descending)
    }

    #[inline]
    fn next_with<T>(
        scan: &mut R::Scan,
        f: impl FnOnce(&[u8], &[u8]) -> T,
    ) -> Option<Outcome<T, R>> {
        R::next_with(scan, f)
    }

    fn scan_all(&self, descending: bool) -> Outcome<R::Scan, R> {
        self.rows().scan_all(descending)
    }

    fn scan_keys(&self, span: Option<Span>, descending: bool) -> Outcome<R::Scan, R> {
        self.rows().scan_keys(span, descending)
    }
}

impl<S, R: RowsAt<S>> RowsAt<S> for IndexedTable<R> {
    type Rows = R::Rows;

    fn at(&self, snapshot: &S) -> R::Rows {
        self.rows().at(snapshot)
    }
}

impl<R: Backing> Rows for IndexedTable<R> {
    type Options = WriteOptions;
    type Batch = IndexesNeedATransaction;
    type Expiry = Expiry;
    type Ticket = ();
    type Empty = R::Empty;

    fn is_empty(&self) -> R::Empty {
        self.rows().is_empty()
    }

    fn unstorable(&self, error: Malformed) -> R::Error {
        self.rows().unstorable(error)
    }

    fn put(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Outcome<(), R> {
        if self.put_directly(key, value, options)? {
            return Ok(());
        }
        self.via_transactions().put(key, value, options)
    }

    fn write(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Outcome<(), R> {
        self.put(key, value, options)
    }

    fn put_many(&self, rows: &[(Vec<u8>, Vec<u8>)], options: &WriteOptions) -> Outcome<(), R> {
        self.via_transactions().put_many(rows, options)
    }

    fn put_if_absent(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Outcome<bool, R> {
        self.via_transactions().put_if_absent(key, value, options)
    }

    fn take<T>(
        &self,
        key: &[u8],
        options: &WriteOptions,
        read: impl FnMut(&[u8]) -> Outcome<T, R>,
    ) -> Outcome<Option<T>, R> {
        self.via_transactions().take(key, options, read)
    }

    fn pop<T>(
        &self,
        last: bool,
        read: impl FnMut(&[u8], &[u8]) -> Outcome<T, R>,
    ) -> Outcome<Option<T>, R> {
        self.via_transactions().pop(last, read)
    }

    fn update(
        &self,
        key: &[u8],
        options: Option<&WriteOptions>,
        f: Update<'_, R::Error>,
    ) -> Outcome<(), R> {
        self.via_transactions().update(key, options, f)
    }

    fn delete_range(&self, span: Span) -> Outcome<u64, R> {
        self.via_transactions().delete_range(span)
    }

    fn stage(
        &self,
        batch: &mut IndexesNeedATransaction,
        _: &[u8],
        _: Option<&[u8]>,
        _: Option<&WriteOptions>,
    ) -> Outcome<(), R> {
        match *batch {}
    }

    fn expiry(&self, key: &[u8]) -> Outcome<Option<Expiry>, R> {
        Rows::expiry(self.rows(), key)
    }

    fn expire(&self, key: &[u8], ttl: Option<Duration>) -> Outcome<Option<Expiry>, R> {
        self.via_transactions().expire(key, ttl)
    }
}

impl<R: EstimateRows> EstimateRows for IndexedTable<R> {
    fn estimated_len(&self) -> u64 {
        self.rows().estimated_len()
    }
}

impl<R: Backing> BulkRows for IndexedTable<R> {
    fn clear(&self) -> Outcome<(), R> {
        self.retain(&mut |_, _| Ok(false)).map(drop)
    }

    fn retain(&self, keep: Keep<'_, R::Error>) -> Outcome<u64, R> {
        self.via_transactions().retain_all(keep)
    }
}

impl<R: Backing> ClearRows for IndexedTable<R> {}

impl<R: Backing> ExpireRows for IndexedTable<R> {
    fn expire_at(&self, key: &[u8], deadline_ms: u64) -> Outcome<Option<Expiry>, R> {
        let options = WriteOptions::new().deadline_ms(deadline_ms);
        self.rows().transact(&options, |tx| tx.renew_row(self, key))
    }
}

impl<R: Backing> LoadRows for IndexedTable<R> {
    fn load(&self, rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Outcome<u64, R> {
        let options = WriteOptions::new().durability(Durability::Sync);
        put_in_groups(rows, |group| Rows::put_many(self, group, &options))
    }
}

impl<R: Backing> AsyncRows for IndexedTable<R> {
    #[inline]
    fn get_at_once<T>(
        &self,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Option<Outcome<Option<T>, R>> {
        self.rows().get_at_once(key, f)
    }

    fn spawn(&self, work: Work) -> Outcome<(), R> {
        self.rows().spawn(work)
    }
}

impl<R: Backing> WatchRows for IndexedTable<R> {
    type Position = R::Position;
    type Watcher = R::Watcher;

    fn start_watch(&self, request: WatchRequest<R::Position>) -> Outcome<Started<R::Watcher>, R> {
        self.rows().start_watch(request)
    }
}

impl<R: Backing> BackendTable<R::Backend> for IndexedTable<R> {
    fn malformed(&self, error: Malformed) -> R::Error {
        ReadRows::malformed(self.rows(), error)
    }

    fn refused(&self, error: Malformed) -> R::Error {
        self.rows().unstorable(error)
    }

    fn staged(&self, backend: &R::Backend, key: &[u8]) -> Option<Option<Vec<u8>>> {
        self.rows().staged(backend, key)
    }

    fn writes(&self, backend: &R::Backend) -> Writes {
        self.rows().writes(backend)
    }

    fn writes_in(
        &self,
        backend: &mut R::Backend,
        span: &Span,
        descending: bool,
        limit: usize,
    ) -> Writes {
        self.rows().writes_in(backend, span, descending, limit)
    }

    fn look(&self, backend: &mut R::Backend, key: &[u8]) -> Outcome<(Option<Vec<u8>>, Read<R>), R> {
        self.rows().look(backend, key)
    }

    fn expiry(
        &self,
        backend: &mut R::Backend,
        key: &[u8],
    ) -> Outcome<(Option<Expiry>, Option<Read<R>>), R> {
        BackendTable::expiry(self.rows(), backend, key)
    }

    fn keys(
        &self,
        backend: &mut R::Backend,
        span: &Span,
        descending: bool,
        f: &mut dyn FnMut(&mut R::Backend, &[u8]) -> Outcome<bool, R>,
    ) -> Outcome<Read<R>, R> {
        self.rows().keys(backend, span, descending, f)
    }

    /// Without reads no entry can be maintained, so the guard refuses this write.
    fn stage(
        &self,
        backend: &mut R::Backend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Outcome<(), R> {
        BackendTable::stage(self.rows(), backend, key, value, options)
    }

    fn stage_reading(
        &self,
        running: Running<'_, R::Backend>,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Outcome<(), R> {
        self.stage_with_entries(running, key, value, options)
    }
}
