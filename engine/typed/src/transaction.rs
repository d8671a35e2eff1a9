//! Reads and writes of a transaction's closure.
//!
//! The transaction collects its writes. For each read, it keeps a token that later shows whether the read is still
//! valid. After each read, all earlier reads are validated, so the closure never acts on an inconsistent state. The
//! [`TransactionBackend`] validates reads and commits writes.

use crate::bounds::{KeyPrefix, KeyRange, Span, prefix_span};
use crate::key::{AsKey, Key, Malformed};
use crate::map::Map;
use crate::value::{AsValue, Value};
use slotcask_format::mutants;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Bound, RangeBounds};

/// Number of rows that [`Transaction::delete_range`] holds in memory.
const DELETED_AT_ONCE: usize = 64;

/// An encoded key and its value.
type Row = (Vec<u8>, Vec<u8>);

/// Writes of a transaction to one table, by key; `None` for a delete.
pub type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Backend of a transaction: the visible contents and the collected writes.
pub trait TransactionBackend {
    /// Error type.
    type Error;
    /// Token that identifies the version that was read.
    type Read;
    /// Write options.
    type Options;
    /// Expiry time of a value.
    type Expiry;

    /// Checks that all reads are still valid.
    ///
    /// # Errors
    /// An error that restarts the closure.
    fn compare(&mut self, reads: &[Self::Read]) -> Result<(), Self::Error>;

    /// Discards the writes.
    fn rollback(&mut self);
}

/// A table of bytes on a [`TransactionBackend`].
#[allow(clippy::type_complexity)]
pub trait BackendTable<G: TransactionBackend> {
    /// Converts a decoding error into the backend's error type.
    fn malformed(&self, error: Malformed) -> G::Error;

    /// Converts an encoding error into the backend's error type.
    fn refused(&self, error: Malformed) -> G::Error {
        self.malformed(error)
    }

    /// Returns the transaction's own write to a key: `Some(None)` for a delete.
    fn staged(&self, backend: &G, key: &[u8]) -> Option<Option<Vec<u8>>>;

    /// Returns the transaction's own writes to the table.
    fn writes(&self, backend: &G) -> Writes;

    /// Returns the transaction's own writes in `span`. Only the writes that can affect the first `limit` rows are
    /// needed, so an implementation may stop after `limit` puts in the given direction. It may also omit the deletes of
    /// keys that [`BackendTable::keys`] leaves out.
    fn writes_in(&self, backend: &mut G, span: &Span, _descending: bool, _limit: usize) -> Writes {
        let mut writes = self.writes(backend);
        writes.retain(|key, _| span.contains(key));
        writes
    }

    /// Reads a key, ignoring the transaction's own writes.
    ///
    /// # Errors
    /// Errors of the table.
    fn look(&self, backend: &mut G, key: &[u8]) -> Result<(Option<Vec<u8>>, G::Read), G::Error>;

    /// Returns the expiry time of a key, taking the transaction's own writes into account; `None` for an absent key. If
    /// the table had to be read, also returns a read token.
    ///
    /// # Errors
    /// Errors of the table.
    fn expiry(
        &self,
        backend: &mut G,
        key: &[u8],
    ) -> Result<(Option<G::Expiry>, Option<G::Read>), G::Error>;

    /// Calls `f` with the keys of a range, in order, until `f` returns false. May leave out keys that the transaction
    /// has deleted.
    ///
    /// # Errors
    /// Errors of the table and of `f`.
    fn keys(
        &self,
        backend: &mut G,
        span: &Span,
        descending: bool,
        f: &mut dyn FnMut(&mut G, &[u8]) -> Result<bool, G::Error>,
    ) -> Result<G::Read, G::Error>;

    /// Collects a put, or a delete if `value` is `None`. A put without options uses the options of the transaction.
    ///
    /// # Errors
    /// Errors of the table.
    fn stage(
        &self,
        backend: &mut G,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&G::Options>,
    ) -> Result<(), G::Error>;

    /// As [`BackendTable::stage`], for a table that may have to read first. It adds the tokens of its reads to `reads`.
    ///
    /// # Errors
    /// Errors of the table.
    #[inline(always)]
    fn stage_reading(
        &self,
        (backend, _reads): (&mut G, &mut Vec<G::Read>),
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&G::Options>,
    ) -> Result<(), G::Error> {
        self.stage(backend, key, value, options)
    }
}

/// A table usable in transactions: a typed map, or a table of bytes.
pub trait TransactTable<G: TransactionBackend> {
    /// Type of the keys.
    type Key: Key;
    /// Type of the values.
    type Value: Value;
    /// Underlying table of bytes.
    type Rows: BackendTable<G>;

    /// Underlying table of bytes.
    fn rows(&self) -> &Self::Rows;

    /// Converts an encoded key to the bytes that the table stores. They differ only in a `FixedMap`.
    #[doc(hidden)]
    #[inline(always)]
    fn stored_key<'a>(&self, encoded: &'a [u8]) -> Result<Cow<'a, [u8]>, G::Error> {
        Ok(Cow::Borrowed(encoded))
    }

    /// Decodes a key that the table stores.
    #[doc(hidden)]
    #[inline(always)]
    fn key_of_stored(&self, stored: &[u8]) -> Result<Self::Key, Malformed> {
        Self::Key::of_bytes(stored)
    }
}

/// As [`TransactTable::stored_key`], for both ends of a range.
#[inline]
fn stored_span<G: TransactionBackend>(
    table: &impl TransactTable<G>,
    mut span: Span,
) -> Result<Span, G::Error> {
    for end in [&mut span.0, &mut span.1] {
        if let Bound::Included(key) | Bound::Excluded(key) = end
            && let Cow::Owned(stored) = table.stored_key(key)?
        {
            *key = stored;
        }
    }
    Ok(span)
}

impl<G: TransactionBackend, K: Key, V: Value, R: BackendTable<G>> TransactTable<G>
    for Map<K, V, R>
{
    type Key = K;
    type Value = V;
    type Rows = R;

    fn rows(&self) -> &R {
        self.table()
    }
}

/// Type of values that a transaction reads from table `T`.
type Item<G, T> = <<T as TransactTable<G>>::Value as Value>::Item;
type Pair<G, T> = (<T as TransactTable<G>>::Key, Item<G, T>);
type Pairs<G, T> = Vec<Pair<G, T>>;

/// A transaction: reads and writes that take effect together. Besides the errors of its table, every method may return
/// an error that reports a conflict. The closure must pass that error on; the store then runs the closure again.
pub struct Transaction<G: TransactionBackend> {
    state: RefCell<State<G>>,
}

struct State<G: TransactionBackend> {
    backend: G,
    reads: Vec<G::Read>,
}

impl<G: TransactionBackend> fmt::Debug for Transaction<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

fn typed<G: TransactionBackend, T>(
    table: &impl BackendTable<G>,
    result: Result<T, Malformed>,
) -> Result<T, G::Error> {
    result.map_err(|error| table.malformed(error))
}

// The backend's associated types are bound to parameters, so that rustdoc shows `Error` instead of
// `<G as TransactionBackend>::Error`.
#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<G, Error, WriteOptions, Expiry> Transaction<G>
where
    G: TransactionBackend<Error = Error, Options = WriteOptions, Expiry = Expiry>,
{
    /// Creates an empty transaction.
    pub const fn new(backend: G) -> Self {
        Self { state: RefCell::new(State { backend, reads: Vec::new() }) }
    }

    /// Returns the backend and the reads.
    pub fn into_parts(self) -> (G, Vec<G::Read>) {
        let State { backend, reads } = self.state.into_inner();
        (backend, reads)
    }

    /// Returns the value of `key`, taking the transaction's own writes into account.
    #[inline]
    pub fn get<T, Q>(&self, table: &T, key: &Q) -> Result<Option<Item<G, T>>, Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
    {
        let mut state = self.state.borrow_mut();
        let value = key.lend(|key| state.read(table.rows(), &table.stored_key(key)?))?;
        state.compare()?;
        drop(state);
        value.map(|value| typed::<G, _>(table.rows(), T::Value::of_value(&value))).transpose()
    }

    /// Stores `value` under `key`.
    #[doc(alias = "insert")]
    pub fn put<T, Q, W>(&self, table: &T, key: &Q, value: &W) -> Result<(), Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
        W: AsValue<T::Value> + ?Sized,
    {
        self.stage(table, key, value, None)
    }

    /// Like [`Transaction::put`], with options for this value only. The options can set a time to live, an expiry time
    /// or a lease, or keep the expiry time of the previous value. They replace the options of the transaction.
    pub fn put_with<T, Q, W>(
        &self,
        table: &T,
        key: &Q,
        value: &W,
        options: &WriteOptions,
    ) -> Result<(), Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
        W: AsValue<T::Value> + ?Sized,
    {
        self.stage(table, key, value, Some(options))
    }

    #[inline]
    fn stage<T, Q, W>(
        &self,
        table: &T,
        key: &Q,
        value: &W,
        options: Option<&WriteOptions>,
    ) -> Result<(), Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
        W: AsValue<T::Value> + ?Sized,
    {
        let (rows, State { backend, reads }) = (table.rows(), &mut *self.state.borrow_mut());
        let done = value.lend_value(|value| {
            key.lend(|key| {
                rows.stage_reading((backend, reads), &table.stored_key(key)?, Some(value), options)
            })
        });
        done.map_err(|error| rows.refused(error))?
    }

    /// Removes `key`; no-op if it is absent.
    pub fn delete<T, Q>(&self, table: &T, key: &Q) -> Result<(), Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
    {
        let State { backend, reads } = &mut *self.state.borrow_mut();
        key.lend(|key| {
            table.rows().stage_reading((backend, reads), &table.stored_key(key)?, None, None)
        })
    }

    /// Removes `key` and returns its value. Unlike [`Transaction::delete`], this reads the key. A value that cannot be
    /// decoded stays.
    pub fn remove<T, Q>(&self, table: &T, key: &Q) -> Result<Option<Item<G, T>>, Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
    {
        self.get(table, key)?.map(|value| self.delete(table, key).map(|()| value)).transpose()
    }

    /// Removes the keys that [`Transaction::range`] finds, without decoding their values, and returns their number. Each
    /// key counts towards the size of the transaction. After an error, the transaction may hold some of the deletes, so
    /// pass the error on.
    pub fn delete_range<T: TransactTable<G>>(
        &self,
        table: &T,
        range: impl KeyRange<T::Key>,
    ) -> Result<u64, Error> {
        let (mut span, mut count) = (stored_span(table, range.span())?, 0);
        loop {
            let rows = self.get_rows(table.rows(), &span, DELETED_AT_ONCE)?;
            let is_last = rows.len() < DELETED_AT_ONCE;
            for (key, _) in rows {
                self.set_row(table.rows(), &key, None, None)?;
                span.0 = Bound::Excluded(key);
                count += 1;
            }
            if is_last {
                return Ok(count);
            }
        }
    }

    /// Returns the expiry time of `key`, taking the transaction's own writes into account; `None` if the key is absent.
    pub fn expiry<T, Q>(&self, table: &T, key: &Q) -> Result<Option<Expiry>, Error>
    where
        T: TransactTable<G>,
        Q: AsKey<T::Key> + ?Sized,
    {
        let mut state = self.state.borrow_mut();
        let (expiry, read) =
            key.lend(|key| table.rows().expiry(&mut state.backend, &table.stored_key(key)?))?;
        state.reads.extend(read);
        state.compare()?;
        Ok(expiry)
    }

    /// Returns the first `limit` pairs with keys in `range`, including the transaction's own writes. If another writer
    /// adds a key to the part that was read, the transaction conflicts. The table must be ordered and lie on one shard.
    pub fn range<T: TransactTable<G>>(
        &self,
        table: &T,
        range: impl KeyRange<T::Key>,
        limit: usize,
    ) -> Result<Pairs<G, T>, Error> {
        self.pairs(table, &stored_span(table, range.span())?, limit, false)
    }

    /// As [`Transaction::range`], from the other end: returns the last `limit` pairs, the highest key first.
    pub fn range_descending<T: TransactTable<G>>(
        &self,
        table: &T,
        range: impl KeyRange<T::Key>,
        limit: usize,
    ) -> Result<Pairs<G, T>, Error> {
        self.pairs(table, &stored_span(table, range.span())?, limit, true)
    }

    /// As [`Transaction::range`], for the keys with a prefix: the first parts of a tuple, `&(7,)`, or the beginning of
    /// a string.
    pub fn prefix<T: TransactTable<G>, P: KeyPrefix<T::Key> + ?Sized>(
        &self,
        table: &T,
        prefix: &P,
        limit: usize,
    ) -> Result<Pairs<G, T>, Error> {
        self.pairs(table, &prefix_span(prefix), limit, false)
    }

    /// As [`Transaction::prefix`], from the other end: returns the last `limit` pairs, the highest key first.
    pub fn prefix_descending<T: TransactTable<G>, P: KeyPrefix<T::Key> + ?Sized>(
        &self,
        table: &T,
        prefix: &P,
        limit: usize,
    ) -> Result<Pairs<G, T>, Error> {
        self.pairs(table, &prefix_span(prefix), limit, true)
    }

    fn pairs<T: TransactTable<G>>(
        &self,
        table: &T,
        span: &Span,
        limit: usize,
        descending: bool,
    ) -> Result<Pairs<G, T>, Error> {
        let rows = self.state.borrow_mut().range(table.rows(), span, limit, descending)?;
        let pair =
            |(key, value): Row| Ok((table.key_of_stored(&key)?, T::Value::of_value(&value)?));
        rows.into_iter().map(|row| typed::<G, _>(table.rows(), pair(row))).collect()
    }

    /// Removes and returns the pair with the lowest key.
    pub fn pop_first<T: TransactTable<G>>(&self, table: &T) -> Result<Option<Pair<G, T>>, Error> {
        self.pop(table, false)
    }

    /// Removes and returns the pair with the highest key.
    pub fn pop_last<T: TransactTable<G>>(&self, table: &T) -> Result<Option<Pair<G, T>>, Error> {
        self.pop(table, true)
    }

    fn pop<T: TransactTable<G>>(&self, table: &T, last: bool) -> Result<Option<Pair<G, T>>, Error> {
        let end = self.pairs(table, &(Bound::Unbounded, Bound::Unbounded), 1, last)?.pop();
        end.map(|(key, value)| self.delete(table, &key).map(|()| (key, value))).transpose()
    }

    /// Returns the transaction's own writes to a table, indexed by encoded key; `None` for a delete.
    pub fn writes<T: TransactTable<G>>(&self, table: &T) -> Writes {
        table.rows().writes(&self.state.borrow().backend)
    }

    /// Discards all writes so far. The transaction continues.
    pub fn rollback(&self) {
        self.state.borrow_mut().backend.rollback();
    }
}

#[doc(hidden)]
impl<G: TransactionBackend> Transaction<G> {
    /// Calls `f` with the backend.
    pub fn with_backend<T>(&self, f: impl FnOnce(&mut G) -> T) -> T {
        f(&mut self.state.borrow_mut().backend)
    }

    /// Calls `f` with the backend and the tokens of the reads, to which it adds its own. Then validates all reads.
    ///
    /// # Errors
    /// A conflict, or else the error of `f`.
    pub fn with_reads<T>(
        &self,
        f: impl FnOnce(&mut G, &mut Vec<G::Read>) -> Result<T, G::Error>,
    ) -> Result<T, G::Error> {
        let state = &mut *self.state.borrow_mut();
        let result = f(&mut state.backend, &mut state.reads);
        state.compare().and(result)
    }

    /// As [`Transaction::get`], for bytes. The read is validated by a later read, or by the commit.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn get_row(
        &self,
        table: &impl BackendTable<G>,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, G::Error> {
        self.state.borrow_mut().read(table, key)
    }

    /// As [`Transaction::range`], for bytes.
    ///
    /// # Errors
    /// As [`Transaction::range`].
    pub fn get_rows(
        &self,
        table: &impl BackendTable<G>,
        span: &Span,
        limit: usize,
    ) -> Result<Vec<Row>, G::Error> {
        self.state.borrow_mut().range(table, span, limit, false)
    }

    /// Stores the value of `key` again, with the expiry time of the transaction's options. Returns the previous expiry.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn renew_row(
        &self,
        table: &impl BackendTable<G>,
        key: &[u8],
    ) -> Result<Option<G::Expiry>, G::Error> {
        let Some(value) = self.get_row(table, key)? else { return Ok(None) };
        let before = self.with_reads(|backend, reads| {
            let (expiry, read) = table.expiry(backend, key)?;
            reads.extend(read);
            Ok(expiry)
        })?;
        self.set_row(table, key, Some(&value), None).map(|()| before)
    }

    /// As [`Transaction::put`] for bytes, or as [`Transaction::delete`] if there is no value.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn set_row(
        &self,
        table: &impl BackendTable<G>,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&G::Options>,
    ) -> Result<(), G::Error> {
        let State { backend, reads } = &mut *self.state.borrow_mut();
        table.stage_reading((backend, reads), key, value, options)
    }
}

impl<G: TransactionBackend> State<G> {
    fn compare(&mut self) -> Result<(), G::Error> {
        self.backend.compare(&self.reads)
    }

    /// Reads a key without validating the earlier reads.
    fn read(
        &mut self,
        table: &impl BackendTable<G>,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, G::Error> {
        let staged = table.staged(&self.backend, key);
        if let Some(value) = staged.filter(|_| !mutants::active("transact_reads_past_writes")) {
            return Ok(value);
        }
        let (value, read) = table.look(&mut self.backend, key)?;
        if value.is_some() || !mutants::active("transact_forgets_missing") {
            self.reads.push(read);
        }
        Ok(value)
    }

    fn range(
        &mut self,
        table: &impl BackendTable<G>,
        span: &Span,
        limit: usize,
        descending: bool,
    ) -> Result<Vec<Row>, G::Error> {
        let Self { backend, reads } = self;
        let mut own = table.writes_in(backend, span, descending, limit);
        let mut found = Vec::new();
        let read = table.keys(backend, span, descending, &mut |backend, key| {
            // The transaction's own writes take precedence; deleted and expired keys are skipped.
            let value = match own.remove(key) {
                Some(value) => value,
                None => {
                    let (value, read) = table.look(backend, key)?;
                    reads.push(read);
                    value
                }
            };
            found.extend(value.map(|value| (key.to_vec(), value)));
            Ok(found.len() < limit)
        })?;
        reads.push(read);
        // The remaining writes are new keys. Keys beyond the end of a limited scan are cut off by the limit.
        found.extend(own.into_iter().filter_map(|(key, value)| Some((key, value?))));
        found.sort_unstable();
        if descending {
            found.reverse();
        }
        found.truncate(limit);
        self.compare()?;
        Ok(found)
    }
}
