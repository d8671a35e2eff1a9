//! Sends blocking requests from an application thread to the leader.

use crate::cluster::leader::evaluator::{PATIENCE, unknown};
use crate::cluster::leader::job::Job;
use crate::cluster::member::Member;
use crate::cluster::reads::Reading;
use crate::cluster::router::Trip;
use crate::cluster::wire::request::{Answer, Request, decode_answer};
use crate::error::{Error, Result, failed};
use crate::log::ENTRY_LEN_MAX;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;
use tokio::runtime::Handle;

/// Number of attempts for a request that may be repeated after the loss of a leader.
const ATTEMPTS: usize = 3;

/// A handle to a member and its runtime. It does not keep the member running.
#[derive(Clone)]
pub(crate) struct Link {
    pub member: Arc<Member>,
    pub runtime: Handle,
    /// Monotonic time at which requests stop waiting for the leader.
    pub deadline: Option<Duration>,
}

impl Link {
    /// Runs a request on the leader. Returns its answer, and the index of an entry that includes the request's effects.
    pub(crate) fn ask(&self, request: Request) -> Result<(Answer, u64)> {
        let (is_repeatable, job) = (request.is_repeatable(), Job::Own(request.into()));
        let (what, size) = ("a transaction with its reads", job.len());
        if size > ENTRY_LEN_MAX {
            return Err(Error::TooLarge { what, size, max: ENTRY_LEN_MAX });
        }
        // Encode for another leader on this thread, because a large transaction would hold up a thread of Raft.
        let node = &self.member.node;
        let leads = node.leader().is_some_and(|(id, _)| id == node.id());
        let job = if leads { job } else { Job::Encoded(job.bytes()) };
        let mut attempts = if is_repeatable { ATTEMPTS } else { 1 };
        loop {
            let (router, job) = (Arc::clone(&self.member.router), job.clone());
            attempts -= 1;
            match self.block_on(async move { router.run(Trip::Once, job).await }, !is_repeatable) {
                Ok((answer, index)) => {
                    return Ok((decode_answer(&answer).map_err(malformed)?, index));
                }
                Err(Error::Consensus { .. }) if attempts > 0 => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns a link whose requests stop waiting after `timeout` from now.
    pub(crate) fn within(&self, timeout: Duration) -> Self {
        Self { deadline: Some(self.now().saturating_add(timeout)), ..self.clone() }
    }

    /// Time until the deadline.
    fn left(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |at| at.saturating_sub(self.now()))
    }

    /// Runs `work` on the member's runtime, and cancels it at the deadline. `may_write` tells whether it may then have had
    /// an effect.
    fn block_on<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
        may_write: bool,
    ) -> Result<T> {
        if self.member.is_stopping.load(Ordering::Relaxed) {
            return Err(Error::Stopped);
        }
        // Use a channel instead of the runtime's `block_on`, because the caller may be a thread of another runtime.
        let (answer, answered) = std::sync::mpsc::sync_channel(1);
        let work = self.member.node.guarded(work);
        let task = self.runtime.spawn(async move { answer.send(work.await).is_ok() });
        match answered.recv_timeout(self.left()) {
            // No election or retry helps a member that a full disk has stopped.
            Ok(Err(error @ (Error::NotLeader { .. } | Error::TimedOut { .. }))) => {
                let trouble = self.member.trouble.borrow().clone();
                Err(trouble.filter(|it| matches!(it, Error::DiskFull { .. })).unwrap_or(error))
            }
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => {
                task.abort();
                Err(slotcask::Error::TimedOut { accepted: may_write }.into())
            }
            Err(RecvTimeoutError::Disconnected) if may_write => Err(unknown()),
            Err(RecvTimeoutError::Disconnected) => Err(Error::Stopped),
        }
    }

    /// Sends a request that continues after the deadline. Returns its answer if that arrives earlier.
    pub(crate) fn tell(&self, request: Request) -> Result<Vec<u8>> {
        let (router, job) = (Arc::clone(&self.member.router), Job::Own(request.into()));
        let told = async move { router.run(Trip::Repeated, job).await };
        let task = self.runtime.spawn(self.member.node.guarded(told));
        let (answer, _) = self.block_on(async { task.await.map_err(|_| Error::Stopped)? }, true)?;
        Ok(decode_answer(&answer).map_err(malformed)??)
    }

    /// Calls [`Link::ask`], and converts a refusal into an error.
    pub(crate) fn body(&self, request: Request) -> Result<Vec<u8>> {
        Ok(self.ask(request)?.0?)
    }

    /// Runs a request that changes tables as a whole, and waits until this member has applied it.
    pub(crate) fn change_tables(&self, what: &'static str, request: Request) -> Result<()> {
        if !self.member.node.handler().machine().store().has_guards() {
            // A member that has just started, or lags, does not know yet which members it must check.
            self.read()?;
        }
        self.member.expect_guards(what)?;
        let (answer, index) = self.ask(request)?;
        answer?;
        // The change is made. A member that lags applies it before its next read.
        drop(self.wait_for(index));
        Ok(())
    }

    /// Waits until this member has applied an entry.
    pub(crate) fn wait_for(&self, index: u64) -> Result<()> {
        self.member.node.handler().wait_applied(index, PATIENCE.min(self.left())).map(drop)
    }

    /// Returns a snapshot that includes all writes acknowledged before the call, and no expired values.
    pub(crate) fn read(&self) -> Result<Reading> {
        let router = Arc::clone(&self.member.router);
        let read = async move {
            let reading = router.read(true).await?;
            if reading.is_settled() {
                return Ok(reading);
            }
            drop(reading);
            router.settle(true).await
        };
        self.block_on(read, false)
    }

    /// Monotonic time.
    pub(crate) fn now(&self) -> Duration {
        self.member.env.clock.monotonic()
    }

    pub(crate) fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        self.member.env.entropy.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }
}

/// The error for an answer that cannot be read.
pub(crate) fn malformed(reason: slotcask_format::Reason) -> Error {
    failed("read the answer of the leader", reason)
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("member", &self.member.node.id()).finish_non_exhaustive()
    }
}
