//! Takes jobs, and waits for them. Waiting workers stand in a line. The first one watches the keys of due jobs, and sleeps
//! until the earliest time that it knows of.

use super::job::{Claim, Job};
use super::rows::{DUE, Progress, body_key, dead_key, due_key, no_body, split_due};
use super::{Queue, Shared, later};
use crate::backing::{Backing, Failure, Outcome};
use crate::options::{Durability, WriteOptions};
use crate::pool::{Lane, Place, Terms, Waiter};
use slotcask_shard::Error;
use slotcask_typed::{
    RowChange, RowWatcher, Transaction, Value, Watched, Work, offload, span_of_prefix,
};
use std::ops::Bound::Included;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// Maximum number of jobs in a take.
const COUNT_MAX: usize = 4096;
/// A take adds no further job once its bodies have this many bytes.
const BYTES_MAX: usize = 16 << 20;

/// A job that has not reached its worker yet.
struct Taken<R> {
    claim: Claim<R>,
    body: Vec<u8>,
    /// The key and the value of its row before the take.
    before: (Vec<u8>, Progress),
}

/// The result of one look at the queue.
struct Look<R> {
    jobs: Vec<Taken<R>>,
    /// The time of the transaction.
    now_ms: u64,
    /// When to look again, if there were no jobs.
    next_ms: u64,
}

/// The wait between two looks. Its times are those of the pool's clock.
struct Pause {
    /// A moment, by this clock and by the queue's.
    began: (Duration, u64),
    until: Duration,
}

impl Pause {
    fn new<R>(now: Duration, look: &Look<R>, until: Duration) -> Self {
        let mut pause = Self { began: (now, look.now_ms), until };
        pause.end_by(look.next_ms);
        pause
    }

    fn end_by(&mut self, due_ms: u64) {
        let left = Duration::from_millis(due_ms.saturating_sub(self.began.1));
        self.until = self.until.min(self.began.0.saturating_add(left));
    }

    /// Takes note of a change. Returns false if the watch has ended, and a new one may go on.
    fn note<E: Failure>(&mut self, change: Option<Result<RowChange, E>>) -> Result<bool, E> {
        match change {
            Some(Ok(RowChange::Put { key, .. })) => {
                self.end_by(split_due(&key).map_or(0, |it| it.0))
            }
            Some(Ok(RowChange::Reread)) => self.end_by(0),
            Some(Ok(_)) => {}
            // The watch learns of a drop before reads do.
            Some(Err(error)) if matches!(error.of_store(), Some(Error::TableDropped { .. })) => {
                return Err(error);
            }
            Some(Err(_)) | None => return Ok(false),
        }
        Ok(true)
    }
}

impl<R: Backing> Look<R> {
    /// Restores the rows of the jobs, which no worker has seen. They keep their attempts, and their place in the queue.
    fn undo(self, options: &WriteOptions) {
        let Some(queue) = self.jobs.first().map(|job| &job.claim.queue) else { return };
        let undone = queue.table.transact(options, |transaction| {
            for Taken { claim, before, .. } in &self.jobs {
                let (leased, dead) = (due_key(claim.due_ms, claim.id), dead_key(claim.id));
                if queue.progress(transaction, &leased)? == Some(claim.progress) {
                    queue.shift(transaction, &leased, &before.0, before.1)?;
                } else if queue.progress(transaction, &dead)? == Some(claim.progress.returned()) {
                    // The lease of its last attempt has ended meanwhile.
                    queue.shift(transaction, &dead, &before.0, before.1)?;
                }
            }
            Ok(())
        });
        if let Err(error) = undone {
            let queue = queue.table.name();
            tracing::warn!(
                queue,
                ?error,
                "could not return jobs that no worker got; each may lose an attempt"
            );
        }
    }
}

impl<R: Backing> Shared<R> {
    fn look(
        self: &Arc<Self>,
        (mut count, lease): (usize, Duration),
        place: Option<&Place>,
    ) -> Outcome<Look<R>, R> {
        loop {
            let mut look = Look { jobs: Vec::new(), now_ms: 0, next_ms: 0 };
            let done =
                self.transact(|it| self.look_in(it, (count, lease), place).map(|last| look = last));
            let Err(error) = done else { return Ok(look) };
            if let Some(Error::NotEnoughReplicas { .. }) = error.of_store() {
                // The take is written all the same. A buffered write does not wait for the followers again.
                look.undo(&WriteOptions::new().durability(Durability::Buffered));
            }
            if !error.is_too_large() || count == 1 {
                return Err(error);
            }
            count /= 2;
        }
    }

    async fn look_async(
        self: &Arc<Self>,
        spawn: impl Fn(Work) -> Outcome<(), R>,
        (count, lease): (usize, Duration),
        waiter: &Waiter,
    ) -> Outcome<Option<Look<R>>, R> {
        let terms = Terms::<Look<R>> {
            lease,
            is_claim: |look| !look.jobs.is_empty(),
            undo: |look| look.undo(&WriteOptions::new()),
            order: Some(self.lane()),
        };
        let next = || {
            let (queue, place) = (Arc::clone(self), waiter.place());
            move || queue.look((count, lease), Some(&place))
        };
        self.table.pool().run_or_undo(spawn, next, terms).await
    }

    fn lane(&self) -> Lane {
        Lane::of(self.table.name())
    }

    fn look_in(
        self: &Arc<Self>,
        transaction: &Transaction<R::Backend>,
        (count, lease): (usize, Duration),
        place: Option<&Place>,
    ) -> Outcome<Look<R>, R> {
        let (now_ms, all) = (transaction.now_ms()?, span_of_prefix(vec![DUE]));
        let due = (all.0.clone(), Included(due_key(now_ms, u128::MAX).to_vec()));
        let place = place.filter(|place| place.is_in_line());
        let mut due =
            transaction.get_rows(&self.table, &due, count + usize::from(place.is_some()))?;
        if let Some(place) = place.filter(|_| due.len() > count) {
            // The next worker need not wait until this take is durable.
            place.leave();
            due.pop();
        }
        let mut look = Look { jobs: Vec::with_capacity(due.len()), now_ms, next_ms: now_ms };
        if due.is_empty() {
            let first = transaction.get_rows(&self.table, &all, 1)?.pop();
            look.next_ms =
                first.map_or(Ok(u64::MAX), |it| self.typed(split_due(&it.0)).map(|it| it.0))?;
        }
        let (due_ms, mut bytes) = (later(now_ms, lease), 0);
        for (key, progress) in due {
            let ((_, id), progress) =
                (self.typed(split_due(&key))?, self.typed(Progress::decode(&progress))?);
            if progress.attempt() >= self.retry.attempts {
                self.shift(transaction, &key, &dead_key(id), progress.returned())?;
                continue;
            }
            let Some(body) = transaction.get_row(&self.table, &body_key(id))? else {
                // Another worker may have finished the job since this transaction read it.
                return transaction.with_reads(|_, _| self.typed(no_body()));
            };
            let (before, progress) = ((key, progress), progress.taken());
            self.shift(transaction, &before.0, &due_key(due_ms, id), progress)?;
            bytes += body.len();
            let claim = Claim { queue: Arc::clone(self), id, due_ms, progress, moves: None };
            look.jobs.push(Taken { claim, body, before });
            if bytes >= BYTES_MAX {
                break;
            }
        }
        Ok(look)
    }

    fn watch(&self) -> Outcome<R::Watcher, R> {
        self.table.watch(Watched::Prefix(vec![DUE]), None)
    }
}

/// Refuses a take that could return nothing, or whose lease has ended when it returns.
fn check(count: usize, lease: Duration) -> Result<usize, Error> {
    let (option, reason) = match (count, lease) {
        (0, _) => ("count", "take at least one job"),
        (_, Duration::ZERO) => {
            ("lease", "give the worker time: at its end, other workers get the job")
        }
        _ => return Ok(count.min(COUNT_MAX)),
    };
    Err(Error::Options { option, reason: reason.to_owned() })
}

impl<V: Value, R: Backing> Queue<V, R> {
    /// Takes the first `count` jobs that are due, or fewer. If none is, waits up to `wait` for one, without polling. No other
    /// worker gets these jobs before `lease` has passed.
    ///
    /// Workers conflict at the head of the queue, so take many jobs at once: up to 4,096, or 16 MiB. A job whose body this
    /// program cannot decode is left out, and uses up an attempt.
    ///
    /// # Errors
    /// `Error::Options` if `count` or `lease` is zero; the errors of transactions and of watches.
    pub fn take(
        &self,
        count: usize,
        lease: Duration,
        wait: Duration,
    ) -> Outcome<Vec<Job<V, R>>, R> {
        let (count, queue, pool) = (check(count, lease)?, &self.shared, self.shared.table.pool());
        let (until, mut watcher) = (pool.now().saturating_add(wait), None);
        let mut waiter = None::<Waiter>;
        pool.wait_undone_in(queue.lane());
        loop {
            let place = waiter.as_ref().map(Waiter::place);
            let mut look = queue.look((count, lease), place.as_deref())?;
            let jobs = self.decode(&mut look);
            if !jobs.is_empty() || look.next_ms > look.now_ms && pool.now() >= until {
                return Ok(jobs);
            }
            if look.next_ms <= look.now_ms {
                continue;
            }
            let waiter = waiter.get_or_insert_with(|| pool.waiter(queue.lane()));
            let Some(changes) = watcher.as_mut().filter(|_| waiter.must_watch()) else {
                watcher = None;
                if waiter.wait_turn(until.saturating_sub(pool.now())) {
                    watcher = Some(queue.watch()?);
                }
                // A job may have come between the look and the start of the watch, so look again.
                continue;
            };
            let mut pause = Pause::new(pool.now(), &look, until);
            while let Some(left) = pause.until.checked_sub(pool.now()).filter(|it| !it.is_zero()) {
                let change = changes.recv_timeout(left.min(Duration::from_secs(3600)));
                if (change.is_some() || changes.has_ended()) && !pause.note(change)? {
                    watcher = None;
                    break;
                }
            }
        }
    }

    /// As [`Queue::take`], as a future for any executor. Its wait occupies no thread. A dropped future returns the
    /// jobs that it has taken, with their attempts, so it is safe in `select!` and under a timeout.
    ///
    /// # Errors
    /// As [`Queue::take`].
    pub async fn take_async(
        &self,
        count: usize,
        lease: Duration,
        wait: Duration,
    ) -> Outcome<Vec<Job<V, R>>, R> {
        let (count, waiter) =
            (check(count, lease)?, self.shared.table.pool().waiter(self.shared.lane()));
        waiter.attend(self.take_in_turn((count, lease), wait, &waiter)).await
    }

    async fn take_in_turn(
        &self,
        wanted: (usize, Duration),
        wait: Duration,
        waiter: &Waiter,
    ) -> Outcome<Vec<Job<V, R>>, R> {
        let (table, pool) = (&self.shared.table, self.shared.table.pool());
        let (until, mut watcher) = (pool.now().saturating_add(wait), None::<R::Watcher>);
        loop {
            let look = if watcher.is_some() && pool.now() < until {
                let spawn = |work| Ok(pool.spawn_in(self.shared.lane(), work)?);
                let look = pool.until(until, self.shared.look_async(spawn, wanted, waiter));
                let Some(look) = look.await? else { continue };
                look
            } else {
                self.shared.look_async(|work| table.spawn(work), wanted, waiter).await?
            };
            let mut look = match look {
                Some(look) => look,
                None if pool.now() < until => continue,
                None => return Ok(Vec::new()),
            };
            {
                let jobs = self.decode(&mut look);
                if !jobs.is_empty() || look.next_ms > look.now_ms && pool.now() >= until {
                    return Ok(jobs);
                }
            }
            if look.next_ms <= look.now_ms {
                continue;
            }
            let Some(changes) = watcher.as_mut().filter(|_| waiter.must_watch()) else {
                watcher = None;
                let turn = async {
                    waiter.turn().await;
                    Ok::<_, R::Error>(())
                };
                if pool.until(until, turn).await?.is_some() {
                    let queue = Arc::clone(&self.shared);
                    watcher = Some(offload(|work| table.spawn(work), move || queue.watch()).await?);
                }
                continue;
            };
            let (mut pause, mut alarm) = (Pause::new(pool.now(), &look, until), None);
            let goes_on = std::future::poll_fn(|context| {
                while pool.now() < pause.until {
                    let Poll::Ready(change) = changes.poll_recv(context) else {
                        alarm.replace(pool.alarm(pause.until, context.waker())?);
                        return Poll::Pending;
                    };
                    if !pause.note(change)? {
                        return Poll::Ready(Ok(false));
                    }
                }
                Poll::Ready(Ok::<_, R::Error>(true))
            });
            if !goes_on.await? {
                watcher = None;
            }
        }
    }

    fn decode(&self, look: &mut Look<R>) -> Vec<Job<V, R>> {
        let decode = |Taken { claim, body, .. }| match V::of_value(&body) {
            Ok(body) => Some(Job { body, claim }),
            Err(error) => {
                let (queue, id) = (self.shared.table.name(), claim.id.to_string());
                tracing::warn!(queue, id, %error, "the body of a job cannot be decoded");
                None
            }
        };
        look.jobs.drain(..).filter_map(decode).collect()
    }
}
