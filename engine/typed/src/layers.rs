//! The methods of maps and transactions for indexes and queues, which other crates implement on top of tables.

use crate::bounds::{KeyRange, Span};
use crate::byte_table::ReadRows;
use crate::key::{AsKey, Key};
use crate::map::Map;
use crate::transaction::{Transaction, TransactionBackend};
use crate::value::{AsValue, Value};
use std::ops::Bound::Included;
use std::time::Duration;

/// A backend with a clock.
pub trait Timed: TransactionBackend {
    /// The time of the transaction in milliseconds since 1970.
    ///
    /// # Errors
    /// Errors of the backend.
    fn now_ms(&mut self) -> Result<u64, Self::Error>;
}

/// A table that may have indexes.
#[expect(clippy::missing_errors_doc, reason = "the methods of `Map` describe them")]
pub trait IndexRows: ReadRows {
    /// See [`Map::index_names`].
    fn index_names(&self) -> Result<Vec<String>, Self::Error>;

    /// See [`Map::drop_undeclared_indexes`].
    fn drop_undeclared_indexes(&self) -> Result<Vec<String>, Self::Error>;
}

impl<K, V, R: IndexRows> Map<K, V, R> {
    /// Returns the sorted names of the map's stored indexes, also those that are half built or that this handle lacks.
    ///
    /// # Errors
    /// The errors of reads.
    pub fn index_names(&self) -> Result<Vec<String>, R::Error> {
        self.table().index_names()
    }

    /// Removes the indexes and the later versions that this handle does not declare, and returns their sorted names. A plain
    /// map declares none. Earlier versions of declared indexes stay until `build_indexes` replaces them.
    ///
    /// Call it at each start, before `build_indexes`, so that the program still works after a roll-back. A newer program
    /// that runs at the same time loses its indexes, and their checks for duplicates, until it builds them again.
    ///
    /// # Errors
    /// The errors of reads, and those of writes if there is something to remove. The next call resumes.
    pub fn drop_undeclared_indexes(&self) -> Result<Vec<String>, R::Error> {
        self.table().drop_undeclared_indexes()
    }
}

/// An index that transactions can search.
pub trait TransactIndex<G: TransactionBackend> {
    /// Type of the keys in the index.
    type Key: Key;
    /// The key and the value of a row.
    type Row;

    /// Returns the rows of the first `limit` entries in a range of encoded keys.
    ///
    /// # Errors
    /// Errors of the tables.
    fn rows_in(
        &self,
        transaction: &Transaction<G>,
        span: &Span,
        limit: usize,
    ) -> Result<Vec<Self::Row>, G::Error>;
}

/// A queue that transactions can add jobs to.
pub trait TransactQueue<G: TransactionBackend> {
    /// Type of the bodies.
    type Value: Value;

    /// Adds a job that is due after `delay`. Returns its id.
    ///
    /// # Errors
    /// Errors of the table.
    fn push_in<W: AsValue<Self::Value> + ?Sized>(
        &self,
        transaction: &Transaction<G>,
        body: &W,
        delay: Duration,
    ) -> Result<u128, G::Error>;
}

/// A job that a transaction can finish.
pub trait TransactJob<G: TransactionBackend> {
    /// Removes the job.
    ///
    /// # Errors
    /// Errors of the table.
    fn ack_in(&self, transaction: &Transaction<G>) -> Result<(), G::Error>;

    /// Returns the job to its queue. Returns false if it has become a dead letter.
    ///
    /// # Errors
    /// Errors of the table.
    fn retry_in(&self, transaction: &Transaction<G>) -> Result<bool, G::Error>;
}

#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<G: TransactionBackend<Error = Error>, Error> Transaction<G> {
    /// The time of the store, or of the cluster's leader, in milliseconds since 1970. It stands still during one run of the
    /// closure.
    pub fn now_ms(&self) -> Result<u64, Error>
    where
        G: Timed,
    {
        self.with_backend(G::now_ms)
    }

    /// Returns the first row that has `key` in an index: `tx.find(&users.by(&EMAIL), "ann@example.org")`. It sees the
    /// transaction's own writes. The transaction conflicts if the result changes.
    pub fn find<I, Q>(&self, index: &I, key: &Q) -> Result<Option<I::Row>, Error>
    where
        I: TransactIndex<G>,
        Q: AsKey<I::Key> + ?Sized,
    {
        Ok(self.find_all(index, key, 1)?.pop())
    }

    /// As [`Transaction::find`], for the first `limit` rows.
    pub fn find_all<I, Q>(&self, index: &I, key: &Q, limit: usize) -> Result<Vec<I::Row>, Error>
    where
        I: TransactIndex<G>,
        Q: AsKey<I::Key> + ?Sized,
    {
        index.rows_in(self, &(Included(key.to_bytes()), Included(key.to_bytes())), limit)
    }

    /// As [`Transaction::find_all`], for a range of keys in the index.
    pub fn find_range<I: TransactIndex<G>>(
        &self,
        index: &I,
        range: impl KeyRange<I::Key>,
        limit: usize,
    ) -> Result<Vec<I::Row>, Error> {
        index.rows_in(self, &range.span(), limit)
    }

    /// Adds a job to a queue, together with the transaction's other writes. Returns the id of the job.
    pub fn push<Q, W>(&self, queue: &Q, body: &W) -> Result<u128, Error>
    where
        Q: TransactQueue<G>,
        W: AsValue<Q::Value> + ?Sized,
    {
        queue.push_in(self, body, Duration::ZERO)
    }

    /// As [`Transaction::push`], for a job that no worker gets before `delay` has passed.
    pub fn push_after<Q, W>(&self, queue: &Q, body: &W, delay: Duration) -> Result<u128, Error>
    where
        Q: TransactQueue<G>,
        W: AsValue<Q::Value> + ?Sized,
    {
        queue.push_in(self, body, delay)
    }

    /// Removes a job from its queue. Returns `Error::JobLost` if it was taken again or finished meanwhile. Pass that error
    /// on, and the transaction's other writes take effect exactly once for each job.
    pub fn ack(&self, job: &impl TransactJob<G>) -> Result<(), Error> {
        job.ack_in(self)
    }

    /// Returns a job to its queue, where it is due after the back-off. After its last attempt it becomes a dead letter, and
    /// the result is false. Fails as [`Transaction::ack`] does.
    pub fn retry(&self, job: &impl TransactJob<G>) -> Result<bool, Error> {
        job.retry_in(self)
    }
}
