//! Durable queues of jobs, with delivery at least once.
//!
//! A queue is one table; `rows` has its layout. A take moves a job to the end of its lease, so a dead worker needs no
//! cleanup. The take also counts the attempt, so a job that kills its workers becomes a dead letter too.

mod job;
mod rows;
mod take;

pub use job::{DeadLetter, Job};

use crate::backing::{Backing, Outcome};
use crate::either::MapTable;
use crate::options::WriteOptions;
use crate::store::Store;
use rows::{DEAD, Progress, body_key, dead_key, due_key};
use slotcask_shard::{Error, Result};
use slotcask_typed::{
    AsKey, AsValue, Key, Malformed, Map, Place, ReadRows, TransactQueue, Transaction, Value,
    offload, span_of_prefix,
};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How often a queue delivers a job, and how long it waits after a failure. Each handle has its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    attempts: u32,
    first: Duration,
    max: Duration,
}

impl Retry {
    /// A job becomes a dead letter after this many attempts. The back-off is one second at first, and an hour at most.
    #[must_use]
    pub const fn attempts(attempts: u32) -> Self {
        Self { attempts, first: Duration::from_secs(1), max: Duration::from_secs(3600) }
    }

    /// A job is due again `first` after its first `retry`. The time doubles with each further attempt, up to `max`.
    #[must_use]
    pub const fn backoff(self, first: Duration, max: Duration) -> Self {
        Self { first, max, ..self }
    }

    fn delay_after(&self, attempt: u32) -> Duration {
        let factor = 1_u32.checked_shl(attempt.saturating_sub(1)).unwrap_or(u32::MAX);
        self.first.saturating_mul(factor).min(self.max)
    }
}

/// The key type under which the table of a queue is recorded, so that no map opens it.
#[derive(Debug)]
pub struct QueueOf;

impl AsKey<Self> for QueueOf {
    fn write(&self, _: &mut Vec<u8>, _: Place) {}
}

impl Key for QueueOf {
    fn type_name() -> String {
        "Queue".to_owned()
    }

    fn read(_: &mut &[u8], _: Place) -> std::result::Result<Self, Malformed> {
        Ok(Self)
    }
}

/// A durable queue of jobs with bodies `V`; see [`Store::queue`]. It is cheap to clone, and all methods may be called from
/// any thread. They return the errors of transactions.
pub struct Queue<V, R = MapTable> {
    shared: Arc<Shared<R>>,
    bodies: PhantomData<fn() -> V>,
}

struct Shared<R> {
    table: R,
    retry: Retry,
    /// The second half of the ids that this handle gives.
    random: u64,
}

impl Store {
    /// Opens the queue `name` with bodies `V`, or creates it on shard 0. Workers get jobs in the order in which they become
    /// due, each at least once.
    ///
    /// ```
    /// use slotcask::Retry;
    /// use std::time::Duration;
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    ///
    /// let mail = store.queue::<String>("mail", Retry::attempts(5))?;
    /// let sent = store.map::<String, u32>("sent")?;
    /// mail.push("ann@example.org")?;
    ///
    /// let (lease, wait) = (Duration::from_secs(30), Duration::from_secs(1));
    /// for job in mail.take(16, lease, wait)? {
    ///     store.transact(|tx| {
    ///         tx.ack(&job)?; // fails if another worker has the job by now
    ///         tx.put(&sent, &job.body, &job.attempt())
    ///     })?;
    /// }
    /// assert!(mail.is_empty()? && sent.get("ann@example.org")? == Some(1));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::map`]; [`Error::Options`] for zero attempts.
    pub fn queue<V: Value>(&self, name: &str, retry: Retry) -> Result<Queue<V>> {
        Queue::new(&self.pinned_map(name)?, retry)
    }
}

/// The time `delay` after `now_ms`, rounded up to whole milliseconds.
fn later(now_ms: u64, delay: Duration) -> u64 {
    now_ms.saturating_add(u64::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX))
}

#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<V: Value, R: Backing> Queue<V, R> {
    #[doc(hidden)]
    pub fn new(map: &Map<QueueOf, V, R>, retry: Retry) -> Outcome<Self, R> {
        if retry.attempts == 0 {
            let reason = "a job needs at least one".to_owned();
            return Err(Error::Options { option: "attempts", reason }.into());
        }
        let shared = Shared { table: map.table().clone(), retry, random: map.table().random() };
        Ok(Self { shared: Arc::new(shared), bodies: PhantomData })
    }

    /// Adds a job, and returns its id. To add it together with other writes, use `tx.push`.
    pub fn push<W: AsValue<V> + ?Sized>(&self, body: &W) -> Outcome<u128, R> {
        self.push_after(body, Duration::ZERO)
    }

    /// Adds a job that no worker gets before `delay` has passed.
    pub fn push_after<W: AsValue<V> + ?Sized>(
        &self,
        body: &W,
        delay: Duration,
    ) -> Outcome<u128, R> {
        self.shared.transact(|transaction| self.push_in(transaction, body, delay))
    }

    /// Removes a job that is done. Returns `Error::JobLost` if it was taken again or finished meanwhile. To remove it
    /// together with its effects, use `tx.ack`.
    pub fn ack(&self, job: &Job<V, R>) -> Outcome<(), R> {
        self.shared.transact(|transaction| job.claim.ack(transaction))
    }

    /// Returns a job that has failed. It is due again after the back-off. After its last attempt it becomes a dead letter,
    /// and the result is false. Fails as [`Queue::ack`] does.
    pub fn retry(&self, job: &Job<V, R>) -> Outcome<bool, R> {
        self.shared.transact(|transaction| job.claim.retry(transaction))
    }

    /// Makes the lease of a job end after `lease` from now. Fails as [`Queue::ack`] does.
    pub fn extend(&self, job: &mut Job<V, R>, lease: Duration) -> Outcome<(), R> {
        let due_ms = self.shared.transact(job.claim.extension(lease))?;
        job.claim.extended(due_ms);
        Ok(())
    }

    /// Number of jobs that wait or are taken. Takes time in proportion to the number of dead letters.
    pub fn len(&self) -> Outcome<u64, R> {
        let table = self.shared.table.view(&self.shared.table.own_snapshot(None)?);
        let mut dead = table.scan_keys(Some(span_of_prefix(vec![DEAD])), false)?;
        // Each job has two rows.
        dead.try_fold(table.len()? / 2, |count, key| key.map(|_| count.saturating_sub(1)))
    }

    /// Returns whether no job waits or is taken.
    pub fn is_empty(&self) -> Outcome<bool, R> {
        let table = self.shared.table.view(&self.shared.table.own_snapshot(None)?);
        let mut due = table.scan_keys(Some(span_of_prefix(vec![rows::DUE])), false)?;
        Ok(due.next().transpose()?.is_none())
    }

    /// Iterates over the jobs that have used up their attempts, oldest first, as they were at this call.
    pub fn dead(&self) -> impl Iterator<Item = Outcome<DeadLetter<V::Item>, R>> + use<V, R> {
        let table = &self.shared.table;
        let opened = table.own_snapshot(None).and_then(|snapshot| {
            let view = table.view(&snapshot);
            Ok((view.scan(span_of_prefix(vec![DEAD]), false)?, view))
        });
        let (mut error, mut open) = (opened.as_ref().err().cloned(), opened.ok());
        std::iter::from_fn(move || {
            let Some((scan, view)) = &mut open else { return error.take().map(Err) };
            let Some(row) = scan.next() else {
                open = None;
                return None;
            };
            Some(row.and_then(|(key, progress)| {
                let decoded = <(u8, u128)>::of_bytes(&key)
                    .and_then(|(_, id)| Ok((id, Progress::decode(&progress)?)));
                let (id, progress) = decoded.map_err(|error| view.malformed(error))?;
                let body = view.get_with(&body_key(id), V::of_value)?.unwrap_or_else(rows::no_body);
                let body = body.map_err(|mut error| {
                    error.reason += &format!(" (job {id})");
                    view.malformed(error)
                })?;
                Ok(DeadLetter { id, attempts: progress.attempt(), body })
            }))
        })
    }

    /// Returns a dead letter to the queue, with all its attempts. Returns false if there is none with this id.
    pub fn revive(&self, id: u128) -> Outcome<bool, R> {
        let queue = &*self.shared;
        queue.transact(|transaction| {
            let Some(progress) = queue.progress(transaction, &dead_key(id))? else {
                return Ok(false);
            };
            let due = due_key(transaction.now_ms()?, id);
            queue.shift(transaction, &dead_key(id), &due, progress.revived()).map(|()| true)
        })
    }

    /// Removes a dead letter. Returns false if there is none with this id.
    pub fn discard(&self, id: u128) -> Outcome<bool, R> {
        let queue = &*self.shared;
        queue.transact(|transaction| match queue.progress(transaction, &dead_key(id))? {
            Some(_) => queue.remove(transaction, &dead_key(id), id).map(|()| true),
            None => Ok(false),
        })
    }
}

/// Futures. They work on any executor, and never block its thread. Once polled, a call goes on even if its future is
/// dropped.
#[expect(clippy::missing_errors_doc, reason = "the type says once what all methods fail with")]
impl<V: Value, R: Backing> Queue<V, R> {
    /// As [`Queue::push`].
    pub async fn push_async<W: AsValue<V> + ?Sized>(&self, body: &W) -> Outcome<u128, R> {
        self.push_after_async(body, Duration::ZERO).await
    }

    /// As [`Queue::push_after`].
    pub async fn push_after_async<W: AsValue<V> + ?Sized>(
        &self,
        body: &W,
        delay: Duration,
    ) -> Outcome<u128, R> {
        let body = body.to_value().map_err(|error| self.shared.table.unstorable(error))?;
        self.transact_async(move |queue, transaction| queue.push(transaction, &body, delay)).await
    }

    /// As [`Queue::ack`].
    pub async fn ack_async(&self, job: &Job<V, R>) -> Outcome<(), R> {
        let claim = job.claim.clone();
        self.transact_async(move |_, transaction| claim.ack(transaction)).await
    }

    /// As [`Queue::retry`].
    pub async fn retry_async(&self, job: &Job<V, R>) -> Outcome<bool, R> {
        let claim = job.claim.clone();
        self.transact_async(move |_, transaction| claim.retry(transaction)).await
    }

    /// As [`Queue::extend`]. The job stays usable if the future is dropped.
    pub async fn extend_async(&self, job: &mut Job<V, R>, lease: Duration) -> Outcome<(), R> {
        let extend = job.claim.extension(lease);
        let due_ms = self.transact_async(move |_, transaction| extend(transaction)).await?;
        job.claim.extended(due_ms);
        Ok(())
    }

    async fn transact_async<T: Send + 'static>(
        &self,
        f: impl Fn(&Shared<R>, &Transaction<R::Backend>) -> Outcome<T, R> + Send + 'static,
    ) -> Outcome<T, R> {
        let queue = Arc::clone(&self.shared);
        let work = move || queue.transact(|transaction| f(&queue, transaction));
        offload(|work| self.shared.table.spawn(work), work).await
    }
}

impl<R: Backing> Shared<R> {
    fn transact<T>(
        &self,
        f: impl FnMut(&Transaction<R::Backend>) -> Outcome<T, R>,
    ) -> Outcome<T, R> {
        self.table.transact(&WriteOptions::new(), f)
    }

    /// Pushers share no row, so they never conflict. An id begins with a number that grows with the time and with each job
    /// of this process, and ends with the random number of the handle.
    fn push(
        &self,
        transaction: &Transaction<R::Backend>,
        body: &[u8],
        delay: Duration,
    ) -> Outcome<u128, R> {
        static LAST: AtomicU64 = AtomicU64::new(0);
        let now_ms = transaction.now_ms()?;
        LAST.fetch_max(now_ms.saturating_mul(1 << 16).min(u64::MAX / 2), Ordering::Relaxed);
        let id = u128::from(LAST.fetch_add(1, Ordering::Relaxed)) << 64 | u128::from(self.random);
        let due = due_key(later(now_ms, delay), id);
        self.write(
            transaction,
            [(&body_key(id), Some(body)), (&due, Some(&Progress::NEW.encode()))],
        )?;
        Ok(id)
    }
}

impl<V: Value, R: Backing> TransactQueue<R::Backend> for Queue<V, R> {
    type Value = V;

    fn push_in<W: AsValue<V> + ?Sized>(
        &self,
        transaction: &Transaction<R::Backend>,
        body: &W,
        delay: Duration,
    ) -> Outcome<u128, R> {
        let pushed = body.lend_value(|body| self.shared.push(transaction, body, delay));
        pushed.map_err(|error| self.shared.table.unstorable(error))?
    }
}

impl<V, R> Clone for Queue<V, R> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), bodies: PhantomData }
    }
}

impl<V, R: fmt::Debug> fmt::Debug for Queue<V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shared { table, retry, .. } = &*self.shared;
        f.debug_struct("Queue").field("table", table).field("retry", retry).finish()
    }
}
