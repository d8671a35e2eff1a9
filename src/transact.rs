//! Transactions, in two steps. The evaluation collects reads and writes, and changes nothing. The commit compares the
//! reads under the locks of their shards, without disk access, and applies the writes as one batch under the same locks.

pub(crate) mod backend;
mod conflicts;
mod large;
mod passes;
mod ranges;
mod reads;
mod server;

pub(crate) use ranges::KeyWalk;

use crate::batch::{Batch, Savepoint};
use crate::expiry::Expiry;
use crate::options::{Durability, WriteOptions};
use crate::reads::Read;
use crate::reentry::{Closure, ReentryGuard};
use crate::store::{Store, promoted};
use conflicts::Conflicts;
use slotcask_format::mutants;
use slotcask_shard::{Error, KeySpans, Result, at_one_time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The handle for the reads and writes of a transaction; see [`Store::transact`] for an example.
///
/// The signatures below use this crate's [`Error`], [`WriteOptions`] and [`Expiry`]. A table `T` is any kind of
/// [`Map`](crate::Map), a [`FixedMap`](crate::FixedMap) or a table of bytes; `Key` and `Item` are the types
/// of its keys and values.
pub type Transaction = slotcask_typed::Transaction<TransactionBackend>;

/// State of a running transaction: its writes, and the shards of its keys.
#[derive(Debug)]
pub struct TransactionBackend {
    batch: Batch,
    options: WriteOptions,
    /// The time by which all reads judge expiry, in milliseconds since 1970; `None` until it is needed.
    now_ms: Option<u64>,
    reading: reads::Reading,
    /// The runs of deleted and expired keys that ranges have stepped over, by table.
    skipped: BTreeMap<u32, KeySpans>,
    /// The last key that was read has no value.
    found_nothing: bool,
    conflicts: Conflicts,
    passes: Option<Box<passes::Passes>>,
    /// A read is outdated: the closure must run again, regardless of its result.
    has_conflict: bool,
    /// Whether all earlier reads are checked for conflicts after each new read, and not only at the commit.
    compares_early: bool,
}

impl Store {
    /// Runs `f` as an atomic transaction. If a row that `f` read through the transaction has changed by the end, `f`
    /// runs again; otherwise its writes are committed. Durable when this returns. If `f` returns an error, nothing is
    /// written.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let accounts = store.map::<String, i64>("accounts")?;
    /// accounts.put_many(&[("ann", 100), ("bob", 0)])?;
    /// let is_paid = store.transact(|tx| {
    ///     let (ann, bob) = (tx.get(&accounts, "ann")?, tx.get(&accounts, "bob")?);
    ///     let (Some(ann @ 30..), Some(bob)) = (ann, bob) else { return Ok(false) };
    ///     tx.put(&accounts, "ann", &(ann - 30))?;
    ///     tx.put(&accounts, "bob", &(bob + 30))?;
    ///     Ok(true)
    /// })?;
    /// assert!(is_paid && accounts.get("bob")? == Some(30));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// `f` holds no lock, so it may take long. Read and write through the transaction: other reads are not compared,
    /// and other writes return an error.
    ///
    /// All reads of one run judge expiry by the same time. If a value that `f` read expires before the commit, `f` runs
    /// again.
    ///
    /// # Errors
    /// Errors of `f`; [`Error::BatchOverShards`] when the keys lie on independent shards; otherwise as [`Batch::commit`].
    /// The write that makes the transaction too large returns [`Error::BatchTooLarge`]. Only the last write to each key
    /// counts.
    pub fn transact<T>(&self, f: impl FnMut(&Transaction) -> Result<T>) -> Result<T> {
        self.transact_with(&WriteOptions::default(), f)
    }

    /// As [`Store::transact`], with options. A time to live, an expiry time or a lease applies to all values that were
    /// put without options of their own.
    ///
    /// # Errors
    /// As [`Store::transact`] and [`Batch::commit_with`]; [`Error::TimedOut`] also when conflicts repeated until the
    /// timeout.
    pub fn transact_with<T>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction) -> Result<T>,
    ) -> Result<T> {
        self.run(options, f, |error| matches!(error, Error::Conflict))
    }

    /// As [`Store::transact`], for a closure with its own error type. Errors of the store are converted to that type,
    /// so `?` works on both kinds of errors.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// #[derive(Debug)]
    /// enum Refusal {
    ///     SoldOut,
    ///     Store(slotcask::Error),
    /// }
    /// impl From<slotcask::Error> for Refusal {
    ///     fn from(error: slotcask::Error) -> Self {
    ///         Self::Store(error)
    ///     }
    /// }
    ///
    /// let stock = store.map::<String, u32>("stock")?;
    /// let sold = store.try_transact(|tx| match tx.get(&stock, "lamp")? {
    ///     None | Some(0) => Err(Refusal::SoldOut),
    ///     Some(left) => Ok(tx.put(&stock, "lamp", &(left - 1))?),
    /// });
    /// assert!(matches!(sold, Err(Refusal::SoldOut)));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// Errors of `f`, which cancel the transaction; errors of [`Store::transact`], converted.
    pub fn try_transact<T, E: From<Error>>(
        &self,
        f: impl FnMut(&Transaction) -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        self.try_transact_with(&WriteOptions::default(), f)
    }

    /// As [`Store::try_transact`], with the options of [`Store::transact_with`].
    ///
    /// # Errors
    /// As [`Store::try_transact`] and [`Store::transact_with`].
    pub fn try_transact_with<T, E: From<Error>>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction) -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        self.run(options, f, |_| false)
    }

    /// As [`Store::transact`], as a future for any executor. `f` runs on another thread, so it owns its maps: clone them,
    /// and `move` the clones. Once polled, the transaction goes on even if the future is dropped.
    ///
    /// # Errors
    /// As [`Store::transact`] and [`Store::run_async`].
    pub async fn transact_async<T: Send + 'static>(
        &self,
        f: impl FnMut(&Transaction) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run_async(move |store| store.transact(f)).await
    }

    /// Runs any blocking calls on a thread of the store, as a future for any executor:
    /// `store.run_async(move |store| store.try_transact(..)).await`. The store runs 64 closures at a time. If all of
    /// them block, it starts further threads, up to 1,024.
    ///
    /// # Errors
    /// Errors of `f`; [`Error::NoThread`], [`Error::Closed`], [`Error::Forked`].
    pub async fn run_async<T: Send + 'static, E: From<Error> + Send + 'static>(
        &self,
        f: impl FnOnce(&Self) -> std::result::Result<T, E> + Send + 'static,
    ) -> std::result::Result<T, E> {
        let store = self.clone();
        slotcask_typed::offload(|work| Ok(self.inner.spawn(work)?), move || f(&store)).await
    }

    /// Begins a transaction whose evaluation and commit are separate steps: read and write through it, then pass it to
    /// [`Store::commit`]. [`Store::transact`] does both, and repeats them after a conflict.
    ///
    /// Reads are compared only at the commit. Until then they may belong to different moments, so do not act on them
    /// outside of the transaction. Such a transaction can also read a follower's copy.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let visits = store.map::<String, u64>("visits")?;
    /// let count = loop {
    ///     let transaction = store.begin(&slotcask::WriteOptions::new())?;
    ///     let count = transaction.get(&visits, "home")?.unwrap_or(0) + 1;
    ///     transaction.put(&visits, "home", &count)?;
    ///     if store.commit(transaction)? {
    ///         break count;
    ///     }
    /// };
    /// assert_eq!(count, 1);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::ReadOnly`] for a store that was opened for reading, [`Error::Closed`], [`Error::Reentered`],
    /// [`Error::InTransaction`].
    pub fn begin(&self, options: &WriteOptions) -> Result<Transaction> {
        promoted!(self.inner, store => store.begin(options));
        self.inner.check_maintained("transact")?;
        Ok(self.transaction(options, false))
    }

    /// Commits a transaction that was started by [`Store::begin`], with the options passed to `begin`. If a row that
    /// the transaction read has changed or was moved by a merge, returns false and writes nothing. The caller should
    /// then repeat the work in a new transaction.
    ///
    /// # Errors
    /// As [`Batch::commit_with`].
    pub fn commit(&self, transaction: Transaction) -> Result<bool> {
        promoted!(self.inner, store => store.commit(transaction));
        let (mut backend, reads) = transaction.into_parts();
        backend.batch.check_store(&self.inner)?;
        backend.commit(&reads, self.inner.deadline(&backend.options))
    }

    #[inline]
    fn transaction(&self, options: &WriteOptions, compares_early: bool) -> Transaction {
        Transaction::new(TransactionBackend {
            batch: self.batch_here().of_transaction(options),
            options: *options,
            now_ms: None,
            reading: reads::Reading::default(),
            skipped: BTreeMap::new(),
            found_nothing: false,
            conflicts: Conflicts::default(),
            passes: None,
            has_conflict: false,
            compares_early,
        })
    }

    /// Runs `f` until none of its reads is outdated. Also runs `f` again after errors for which `runs_again` returns
    /// true.
    fn run<T, E: From<Error>>(
        &self,
        options: &WriteOptions,
        mut f: impl FnMut(&Transaction) -> std::result::Result<T, E>,
        runs_again: impl Fn(&E) -> bool,
    ) -> std::result::Result<T, E> {
        promoted!(self.inner, store => store.run(options, f, runs_again));
        self.inner.check_writable("transact")?;
        let mut options = *options;
        if mutants::active("transact_answers_early") {
            options.durability = Some(Durability::Buffered);
        }
        let deadline = self.inner.deadline(&options);
        loop {
            let transaction = self.transaction(&options, true);
            let answer = {
                let _mark = ReentryGuard::set(Closure::Transaction);
                f(&transaction)
            };
            let (mut backend, reads) = transaction.into_parts();
            match answer {
                _ if backend.has_conflict => {}
                Err(error) if runs_again(&error) => {}
                Err(error) => return Err(error),
                // Compare the reads even if there were no writes since, because values may have expired.
                Ok(answer) => {
                    if backend.commit(&reads, deadline)? {
                        return Ok(answer);
                    }
                }
            }
            self.inner.check_in_time(deadline)?;
        }
    }
}

impl slotcask_typed::TransactionBackend for TransactionBackend {
    type Error = Error;
    type Read = Read;
    type Options = WriteOptions;
    type Expiry = Expiry;

    fn compare(&mut self, reads: &[Read]) -> Result<()> {
        if !self.compares_early {
            return Ok(());
        }
        if self.conflicts.are_consistent(&self.batch, reads) {
            return Ok(());
        }
        self.has_conflict = true;
        Err(Error::Conflict)
    }

    fn rollback(&mut self) {
        self.undo(Savepoint::default());
        self.passes = None;
    }
}

/// Extracts the writes of a transaction and drops its reads. For callers that exclude other writers themselves, and
/// need no conflict check.
impl From<Transaction> for Batch {
    fn from(transaction: Transaction) -> Self {
        let TransactionBackend { mut batch, now_ms, .. } = transaction.into_parts().0;
        batch.settle();
        // A value that the transaction saw keeps its expiry time, even if that time has passed since.
        if batch.keeps_ttl() {
            batch.now_ms = now_ms;
        }
        batch
    }
}

impl TransactionBackend {
    /// The store, and the shard of the last put; `None` before the first. That record's wave has all writes.
    pub(crate) fn place(&self) -> Option<(Store, u32)> {
        Some((Store { inner: self.batch.store().clone() }, self.batch.last_put_shard()? as u32))
    }

    fn commit(&mut self, reads: &[Read], deadline: Option<Duration>) -> Result<bool> {
        self.batch.settle();
        if let Some(passes) = &self.passes {
            return self.commit_passing(passes, reads, deadline);
        }
        if self.batch.is_empty() && !self.conflicts.has_read_set() {
            return self.batch.commit_reads(&self.options, deadline, reads);
        }
        let now_ms = || self.batch.store().now_ms();
        self.batch
            .commit_if(&self.options, deadline, |guards| self.conflicts.hold(reads, guards, now_ms))
    }

    /// Runs `f` at the time of the transaction.
    #[inline(always)]
    fn at_own_time<T>(&mut self, f: impl FnOnce(&mut Self) -> T) -> T {
        let mut now_ms = self.now_ms.filter(|_| !mutants::active("transact_time_runs"));
        let result = at_one_time(&mut now_ms, || f(self));
        self.now_ms = now_ms;
        result
    }

    /// Runs `join`, which adds keys to the batch. Reads are compared with a shard from its first key on.
    #[inline(always)]
    fn enter<T>(&mut self, join: impl FnOnce(&mut Batch) -> Result<T>) -> Result<T> {
        let before = self.batch.numbers().len();
        let _mark = ReentryGuard::set(Closure::None);
        let joined = join(&mut self.batch);
        if self.batch.numbers().len() != before && self.compares_early {
            self.conflicts.note_shards(&self.batch, before == 0);
        }
        joined
    }
}
