//! A job in the hands of a worker.

use super::rows::{Progress, dead_key, due_key};
use super::{Shared, later};
use crate::backing::{Backing, Outcome};
use crate::either::MapTable;
use parking_lot::Mutex;
use slotcask_format::mutants;
use slotcask_shard::Error;
use slotcask_typed::{TransactJob, Transaction, Value};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A job that a worker has taken from a [`Queue`](crate::Queue). Finish it with `ack` or `retry`. If you drop it, the queue
/// delivers it again when its lease ends.
#[must_use = "a job comes back when its lease ends, unless it is acknowledged"]
pub struct Job<V: Value, R = MapTable> {
    /// The value that was pushed.
    pub body: V::Item,
    pub(super) claim: Claim<R>,
}

/// A job that has used up its attempts; see [`Queue::dead`](crate::Queue::dead).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter<T> {
    /// The id that `push` has returned.
    pub id: u128,
    /// Number of attempts that the job had.
    pub attempts: u32,
    /// The value that was pushed.
    pub body: T,
}

/// The row that a take has written. The worker has the job as long as that row is unchanged.
pub(super) struct Claim<R> {
    pub queue: Arc<Shared<R>>,
    pub id: u128,
    pub due_ms: u64,
    pub progress: Progress,
    /// The times to which extensions may have moved the row, oldest first. An extension can take effect although its future
    /// was dropped, or its call has failed.
    pub moves: Option<Arc<Mutex<Vec<u64>>>>,
}

impl<V: Value, R> Job<V, R> {
    /// The id that `push` has returned. It is the same in each attempt, so it can serve as an idempotency key.
    pub const fn id(&self) -> u128 {
        self.claim.id
    }

    /// Number of this attempt, from 1.
    pub const fn attempt(&self) -> u32 {
        self.claim.progress.attempt()
    }
}

impl<R: Backing> Claim<R> {
    /// Returns the key of the job's row, if the worker still has the job.
    fn key(&self, transaction: &Transaction<R::Backend>) -> Outcome<[u8; 25], R> {
        // The list can grow meanwhile. The row only moves towards its end, so this loop cannot miss it.
        let moves = (0..).map_while(|at: usize| self.moves.as_ref()?.lock().get(at).copied());
        for due_ms in std::iter::once(self.due_ms).chain(moves) {
            let key = due_key(due_ms, self.id);
            let found = self.queue.progress(transaction, &key)?;
            if found == Some(self.progress) || mutants::active("ack_ignores_attempt") {
                return Ok(key);
            }
        }
        let (queue, id) = (self.queue.table.name().to_owned(), self.id.to_string());
        Err(Error::JobLost { queue, id, attempt: self.progress.attempt() }.into())
    }

    pub(super) fn ack(&self, transaction: &Transaction<R::Backend>) -> Outcome<(), R> {
        self.queue.remove(transaction, &self.key(transaction)?, self.id)
    }

    pub(super) fn retry(&self, transaction: &Transaction<R::Backend>) -> Outcome<bool, R> {
        let (key, retry, progress) =
            (self.key(transaction)?, self.queue.retry, self.progress.returned());
        if progress.attempt() >= retry.attempts {
            return self
                .queue
                .shift(transaction, &key, &dead_key(self.id), progress)
                .map(|()| false);
        }
        let due_ms = later(transaction.now_ms()?, retry.delay_after(progress.attempt()));
        self.queue.shift(transaction, &key, &due_key(due_ms, self.id), progress).map(|()| true)
    }

    /// Returns the closure of a transaction that extends the lease. Pass its result to [`Claim::extended`].
    pub(super) fn extension(
        &mut self,
        lease: Duration,
    ) -> impl Fn(&Transaction<R::Backend>) -> Outcome<u64, R> + use<R> {
        let (moves, claim) = (Arc::clone(self.moves.get_or_insert_default()), self.clone());
        move |transaction| {
            let (key, due_ms) = (claim.key(transaction)?, later(transaction.now_ms()?, lease));
            moves.lock().push(due_ms);
            claim.queue.shift(transaction, &key, &due_key(due_ms, claim.id), claim.progress)?;
            Ok(due_ms)
        }
    }

    /// Forgets the earlier places of the row, unless another extension still runs, or came later.
    pub(super) fn extended(&mut self, due_ms: u64) {
        let moves = self.moves.as_mut().and_then(Arc::get_mut);
        if moves.is_some_and(|moves| moves.get_mut().last() == Some(&due_ms)) {
            (self.due_ms, self.moves) = (due_ms, None);
        }
    }
}

impl<V: Value, R: Backing> TransactJob<R::Backend> for Job<V, R> {
    fn ack_in(&self, transaction: &Transaction<R::Backend>) -> Outcome<(), R> {
        self.claim.ack(transaction)
    }

    fn retry_in(&self, transaction: &Transaction<R::Backend>) -> Outcome<bool, R> {
        self.claim.retry(transaction)
    }
}

impl<R> Clone for Claim<R> {
    fn clone(&self) -> Self {
        Self { queue: Arc::clone(&self.queue), moves: self.moves.clone(), ..*self }
    }
}

impl<V: Value<Item: fmt::Debug>, R> fmt::Debug for Job<V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut job = f.debug_struct("Job");
        job.field("id", &self.id())
            .field("attempt", &self.attempt())
            .field("body", &self.body)
            .finish()
    }
}
