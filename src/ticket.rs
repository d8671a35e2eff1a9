//! Tickets for writes that become durable later.

use crate::reentry::refuse_in_update;
use crate::store::replicas::Demand;
use crate::store::{Store, StoreInner, promoted};
use slotcask_shard::Shard;
use slotcask_shard::{Error, Result};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// Reports when a write is durable. A ticket is also a [`Future`] that works with any executor; the shard's thread then
/// does the flush. Dropping a ticket does not undo the write. A ticket does not keep its store open: closing the store
/// completes the ticket.
///
/// With `Options::sync_replicas`, a write counts as durable only when the followers have it too.
#[derive(Debug, Clone)]
#[must_use = "a ticket tells when the write is durable"]
pub struct Ticket {
    shard: Arc<Shard>,
    sequence: u64,
    followers: Option<Box<Followers>>,
}

/// A ticket's wait for the followers of its store.
struct Followers {
    demand: Arc<Demand>,
    /// The wait of the future, once the write is durable here.
    wait: Option<Pin<Box<dyn Future<Output = Result<()>> + Send + Sync>>>,
}

impl Clone for Followers {
    fn clone(&self) -> Self {
        Self { demand: Arc::clone(&self.demand), wait: None }
    }
}

impl fmt::Debug for Followers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.demand.fmt(f)
    }
}

impl StoreInner {
    /// The ticket of a write that a shard accepted.
    #[inline]
    pub(crate) fn ticket(&self, (shard, sequence): (usize, u64)) -> Ticket {
        let demand = self.role.replicas.lasting.clone();
        let followers = demand.map(|demand| Box::new(Followers { demand, wait: None }));
        Ticket { shard: self.shards[shard].clone(), sequence, followers }
    }

    /// The ticket of all writes that a shard has accepted so far.
    pub(crate) fn ticket_of_all(&self, shard: usize) -> Ticket {
        let sequence = self.shards[shard].lock().last_sequence();
        self.ticket((shard, sequence))
    }
}

impl Ticket {
    /// This ticket, without a wait for followers.
    pub(crate) fn here(self) -> Self {
        Self { followers: None, ..self }
    }

    /// Waits up to `timeout` for the followers, or else for the time of their demand.
    fn await_followers(&self, timeout: Option<Duration>) -> Result<()> {
        let Some(Followers { demand, .. }) = self.followers.as_deref() else { return Ok(()) };
        demand.wait(self.shard.id() as usize, self.sequence, timeout.unwrap_or(demand.timeout))
    }

    /// Returns whether the followers have the write within `timeout`. After the store's close, their lack is an error.
    fn has_followers_within(&self, timeout: Duration) -> Result<bool> {
        let is_closed = || self.followers.as_ref().is_some_and(|it| it.demand.is_closed());
        match self.await_followers(Some(timeout)) {
            Err(_) if !is_closed() => Ok(false),
            found => found.map(|()| true),
        }
    }

    /// Shard of the write.
    #[must_use]
    pub fn shard(&self) -> u32 {
        self.shard.id()
    }

    /// Sequence of the write on its shard.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns [`Error::Forked`] in a forked child. Only the parent flushes, and the child cannot see the parent's
    /// progress.
    fn check_process(&self) -> Result<()> {
        if self.shard.process.is_this() { Ok(()) } else { Err(Error::Forked) }
    }

    /// Keeps the flushes of the shard small, if the caller must wait for one.
    fn note_wait(&self) {
        if self.shard.log.durable() < self.sequence {
            self.shard.log.note_waiter();
        }
    }

    /// Waits until the write is durable. This thread flushes the log unless another thread is already doing so.
    ///
    /// # Errors
    /// [`Error::Poisoned`] when the shard failed before the write was durable; [`Error::NotEnoughReplicas`],
    /// [`Error::Forked`].
    pub fn wait(self) -> Result<()> {
        refuse_in_update()?;
        self.note_wait();
        self.shard.wait_durable(self.sequence, None)?;
        self.await_followers(None)
    }

    /// As [`Ticket::wait`], for at most `timeout`. Returns false if the write is not durable by then.
    ///
    /// # Errors
    /// As [`Ticket::wait`], but [`Error::NotEnoughReplicas`] only once the store is closed.
    pub fn wait_timeout(&self, timeout: Duration) -> Result<bool> {
        refuse_in_update()?;
        let deadline = self.shard.env.clock.monotonic().saturating_add(timeout);
        self.note_wait();
        match self.shard.wait_durable(self.sequence, Some(deadline)) {
            Ok(()) => {
                let left = || deadline.saturating_sub(self.shard.env.clock.monotonic());
                if self.followers.is_none() { Ok(true) } else { self.has_followers_within(left()) }
            }
            Err(Error::TimedOut { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the write is durable. Neither waits nor flushes.
    ///
    /// # Errors
    /// As [`Ticket::wait`], but [`Error::NotEnoughReplicas`] only once the store is closed.
    pub fn poll(&self) -> Result<bool> {
        self.check_process()?;
        if self.shard.log.durable() >= self.sequence {
            return self.has_followers_within(Duration::ZERO);
        }
        match self.shard.log.poison_cause() {
            Some(cause) => Err(self.shard.poisoned(&cause)),
            None => Ok(false),
        }
    }
}

impl Store {
    /// Returns a ticket for all writes that a shard has accepted so far. One wait then makes the buffered writes of
    /// many callers durable.
    ///
    /// # Errors
    /// [`Error::Options`] when the shard does not exist; [`Error::ReadOnly`], [`Error::Closed`], [`Error::Reentered`].
    pub fn accepted(&self, shard: u32) -> Result<Ticket> {
        promoted!(self.inner, store => store.accepted(shard));
        self.inner.check_unguarded("wait for writes")?;
        let at = shard as usize;
        if at >= self.inner.shards.len() {
            let reason = format!("{shard} is not below {}", self.shard_count());
            return Err(Error::Options { option: "shard", reason });
        }
        Ok(self.inner.ticket_of_all(at))
    }
}

impl Future for Ticket {
    type Output = Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        refuse_in_update()?;
        self.check_process()?;
        if self.shard.log.register(self.sequence, context.waker()) {
            self.note_wait();
            self.shard.flush_soon();
            return Poll::Pending;
        }
        // The result is known, so this does not wait.
        self.shard.wait_durable(self.sequence, None)?;
        let Self { shard, sequence, followers } = self.get_mut();
        let Some(Followers { demand, wait }) = followers.as_deref_mut() else {
            return Poll::Ready(Ok(()));
        };
        let begin = || Box::pin(Arc::clone(demand).confirmed(shard.id() as usize, *sequence)) as _;
        let result = ready!(wait.get_or_insert_with(begin).as_mut().poll(context));
        *wait = None;
        Poll::Ready(result)
    }
}
