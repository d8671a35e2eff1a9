//! The table of bytes underneath a map. It stores the map's encoded keys and values.

use crate::bounds::Span;
use crate::key::Malformed;
use std::ops::Bound;
use std::time::Duration;

/// Function that computes the new bytes of a value. An error leaves the value unchanged.
pub type Update<'a, E> = &'a mut dyn FnMut(Option<&[u8]>) -> Result<Option<Vec<u8>>, E>;

/// Function that decides by its key and value whether a row stays. An error leaves the row, and ends the call.
pub type Keep<'a, E> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool, E>;

/// A table of bytes that a [`Map`](crate::Map) can read. Its rows are the encoded keys and values of the map, sorted by
/// key.
#[expect(clippy::len_without_is_empty, reason = "a count may fail")]
pub trait ReadRows {
    /// Error type.
    type Error;
    /// Iterator over rows in key order.
    type Scan: Iterator<Item = Result<(Vec<u8>, Vec<u8>), Self::Error>>;
    /// Result of `len`: a number, or a `Result` if counting can fail.
    type Count;

    /// Number of rows.
    fn len(&self) -> Self::Count;

    /// A clone for one iterator. It need not be cheap to clone again on other threads.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    fn for_iterator(&self) -> Self
    where
        Self: Clone,
    {
        self.clone()
    }

    /// Converts a decoding error into the table's error type.
    fn malformed(&self, error: Malformed) -> Self::Error;

    /// Calls `f` with the value of `key`.
    ///
    /// # Errors
    /// Errors of the underlying table. All other methods return these errors too.
    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T)
    -> Result<Option<T>, Self::Error>;

    /// Returns whether `key` has a value.
    ///
    /// # Errors
    /// As `get_with`.
    #[inline]
    fn has(&self, key: &[u8]) -> Result<bool, Self::Error> {
        Ok(self.get_with(key, |_| ())?.is_some())
    }

    /// Returns the values of `keys`, in the same order.
    ///
    /// # Errors
    /// As `get_with`.
    fn get_many(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>, Self::Error>;

    /// Iterates over the rows of a range.
    ///
    /// # Errors
    /// As `get_with`.
    fn scan(&self, span: Span, descending: bool) -> Result<Self::Scan, Self::Error>;

    /// Passes the next row of a scan to `f`. Returns `None` at the end. A table may lend the row instead of copying it.
    fn next_with<T>(
        scan: &mut Self::Scan,
        f: impl FnOnce(&[u8], &[u8]) -> T,
    ) -> Option<Result<T, Self::Error>> {
        Some(scan.next()?.map(|(key, value)| f(&key, &value)))
    }

    /// Iterates over all rows, at a snapshot if the table supports that.
    ///
    /// # Errors
    /// As `get_with`.
    fn scan_all(&self, descending: bool) -> Result<Self::Scan, Self::Error> {
        self.scan((Bound::Unbounded, Bound::Unbounded), descending)
    }

    /// Iterates over all rows of a table that does not sort its keys. Returns `None` for an ordered table.
    #[inline]
    fn scan_unordered(&self) -> Option<Self::Scan> {
        None
    }

    /// As `scan`, or as `scan_all` without a span. The values of the rows may be left empty.
    ///
    /// # Errors
    /// As `get_with`.
    fn scan_keys(&self, span: Option<Span>, descending: bool) -> Result<Self::Scan, Self::Error> {
        match span {
            Some(span) => self.scan(span, descending),
            None => self.scan_all(descending),
        }
    }
}

/// A table of bytes that can be read as it was at the moment of a snapshot `S`.
pub trait RowsAt<S> {
    /// The table at that moment.
    type Rows;

    /// Returns the table as it was at the snapshot.
    fn at(&self, snapshot: &S) -> Self::Rows;
}

/// A table of bytes that a [`Map`](crate::Map) can read and write. A store implements this for its tables; programs use
/// `Map` instead.
pub trait Rows: ReadRows {
    /// Write options.
    type Options: Default;
    /// Atomic batch of writes.
    type Batch;
    /// Expiry time of a value.
    type Expiry;
    /// Resolves when a write is durable.
    type Ticket;
    /// Result of `is_empty`: a `bool`, or a `Result` if finding out can fail.
    type Empty;

    /// True if the table is empty.
    fn is_empty(&self) -> Self::Empty;

    /// Converts an encoding error into the table's error type.
    fn unstorable(&self, error: Malformed) -> Self::Error {
        self.malformed(error)
    }

    /// Stores a row.
    ///
    /// # Errors
    /// As `get_with`.
    fn put(&self, key: &[u8], value: &[u8], options: &Self::Options) -> Result<(), Self::Error>;

    /// Stores a row without waiting until it is durable.
    ///
    /// # Errors
    /// As `get_with`.
    fn write(
        &self,
        key: &[u8],
        value: &[u8],
        options: &Self::Options,
    ) -> Result<Self::Ticket, Self::Error>;

    /// Stores many rows.
    ///
    /// # Errors
    /// As `get_with`.
    fn put_many(
        &self,
        rows: &[(Vec<u8>, Vec<u8>)],
        options: &Self::Options,
    ) -> Result<(), Self::Error>;

    /// Stores a row if its key is absent; returns true if the row was stored.
    ///
    /// # Errors
    /// As `get_with`.
    fn put_if_absent(
        &self,
        key: &[u8],
        value: &[u8],
        options: &Self::Options,
    ) -> Result<bool, Self::Error>;

    /// Removes a row and returns its value, decoded by `read`. Only one of several concurrent callers gets the value.
    /// If `read` fails, the row stays.
    ///
    /// # Errors
    /// The same errors as `get_with`, and any error that `read` returns.
    fn take<T>(
        &self,
        key: &[u8],
        options: &Self::Options,
        read: impl FnMut(&[u8]) -> Result<T, Self::Error>,
    ) -> Result<Option<T>, Self::Error>;

    /// Removes the first or last row and returns it, decoded by `read`. Concurrent callers get different rows. If
    /// `read` fails, the row stays.
    ///
    /// # Errors
    /// The same errors as `get_with`, and any error that `read` returns.
    fn pop<T>(
        &self,
        last: bool,
        read: impl FnMut(&[u8], &[u8]) -> Result<T, Self::Error>,
    ) -> Result<Option<T>, Self::Error>;

    /// Atomically replaces a value with the result of `f`. Without `options`, the value keeps its expiry time.
    ///
    /// # Errors
    /// The same errors as `get_with`, and any error that `f` returns.
    fn update(
        &self,
        key: &[u8],
        options: Option<&Self::Options>,
        f: Update<'_, Self::Error>,
    ) -> Result<(), Self::Error>;

    /// Removes the rows of a range; returns their number.
    ///
    /// # Errors
    /// As `get_with`.
    fn delete_range(&self, span: Span) -> Result<u64, Self::Error>;

    /// Adds a put to a batch, or a delete if `value` is `None`. A put without options uses the options of the batch.
    ///
    /// # Errors
    /// As `get_with`.
    fn stage(
        &self,
        batch: &mut Self::Batch,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&Self::Options>,
    ) -> Result<(), Self::Error>;

    /// Returns the expiry time of a key; `None` if the key is absent.
    ///
    /// # Errors
    /// As `get_with`.
    fn expiry(&self, key: &[u8]) -> Result<Option<Self::Expiry>, Self::Error>;

    /// Sets the time to live of a key; `None` removes its expiry time. Returns the previous expiry.
    ///
    /// # Errors
    /// As `get_with`.
    fn expire(
        &self,
        key: &[u8],
        ttl: Option<Duration>,
    ) -> Result<Option<Self::Expiry>, Self::Error>;
}

/// A table of bytes that can remove any number of rows.
pub trait BulkRows: Rows {
    /// Removes all rows.
    ///
    /// # Errors
    /// Errors of the underlying table.
    fn clear(&self) -> Result<(), Self::Error>;

    /// Removes the rows for which `keep` returns false; returns their number.
    ///
    /// # Errors
    /// Errors of the underlying table and of `keep`.
    fn retain(&self, keep: Keep<'_, Self::Error>) -> Result<u64, Self::Error>;
}

/// A table of bytes that must read its rows to count them.
pub trait EstimateRows {
    /// Estimates the number of rows without reading any.
    fn estimated_len(&self) -> u64;
}

/// A table of bytes that can remove a range without counting its rows.
pub trait ClearRows: Rows {
    /// Removes the rows of a range.
    ///
    /// # Errors
    /// Errors of the underlying table.
    fn clear_range(&self, span: Span) -> Result<(), Self::Error> {
        self.delete_range(span).map(drop)
    }
}

/// A table of bytes whose rows can expire at a given time.
pub trait ExpireRows: Rows {
    /// Sets the expiry time of a key, in milliseconds since 1970. Returns the previous expiry.
    ///
    /// # Errors
    /// Errors of the underlying table.
    fn expire_at(&self, key: &[u8], deadline_ms: u64) -> Result<Option<Self::Expiry>, Self::Error>;
}

/// A table of bytes that takes any number of rows in one call.
pub trait LoadRows: Rows {
    /// Stores the rows, and returns their number once all are durable.
    ///
    /// # Errors
    /// Errors of the underlying table.
    fn load(&self, rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<u64, Self::Error>;
}

/// Implements [`LoadRows::load`] with [`Rows::put_many`], in groups that limit the use of memory.
///
/// # Errors
/// Errors of the table.
pub fn put_in_groups<E>(
    rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    put_many: impl Fn(&[(Vec<u8>, Vec<u8>)]) -> Result<(), E>,
) -> Result<u64, E> {
    const GROUP_SIZE: usize = 1 << 20;
    let (mut group, mut size, mut count) = (Vec::new(), 0, 0);
    for row in rows {
        size += size_of_val(&row) + row.0.len() + row.1.len();
        count += 1;
        group.push(row);
        if size >= GROUP_SIZE {
            put_many(&group)?;
            group.clear();
            size = 0;
        }
    }
    put_many(&group).map(|()| count)
}
