//! Sends blocking requests from an application thread to the leader.

use crate::cluster::embedded::request::{Answer, Request, decode_answer};
use crate::cluster::evaluator::{Kind, PATIENCE, unknown};
use crate::cluster::member::Member;
use crate::error::{Error, Result};
use crate::log::ENTRY_LEN_MAX;
use bytes::Bytes;
use slotcask::{Snapshot, Store};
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
    pub(crate) fn ask(&self, request: &Request) -> Result<(Answer, u64)> {
        let frame = Bytes::from(request.encode());
        if frame.len() > ENTRY_LEN_MAX {
            let what = "a transaction with its reads";
            return Err(Error::TooLarge { what, size: frame.len(), max: ENTRY_LEN_MAX });
        }
        let mut attempts = if request.is_repeatable() { ATTEMPTS } else { 1 };
        loop {
            if self.member.is_stopping.load(Ordering::Relaxed) {
                return Err(Error::Stopped);
            }
            // Use a channel instead of `block_on`, because the caller may be a thread of another runtime.
            let (answer, answered) = std::sync::mpsc::sync_channel(1);
            let (router, frame) = (Arc::clone(&self.member.router), frame.clone());
            self.runtime
                .spawn(async move { answer.send(router.run(Kind::Own, frame).await).is_ok() });
            attempts -= 1;
            let left = self.deadline.map_or(Duration::MAX, |at| at.saturating_sub(self.now()));
            let answer = match answered.recv_timeout(left) {
                Err(RecvTimeoutError::Timeout) => {
                    let accepted = !request.is_repeatable();
                    return Err(slotcask::Error::TimedOut { accepted }.into());
                }
                received => received.unwrap_or_else(|_| Err(unknown())),
            };
            match answer {
                Ok((answer, index)) => {
                    return Ok((decode_answer(&answer).map_err(malformed)?, index));
                }
                Err(Error::Consensus { .. }) if attempts > 0 => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Calls [`Link::ask`], and converts a refusal into an error.
    pub(crate) fn body(&self, request: &Request) -> Result<Vec<u8>> {
        Ok(self.ask(request)?.0?)
    }

    /// Waits until this member has applied an entry.
    pub(crate) fn wait_for(&self, index: u64) -> Result<()> {
        self.member.node.handler().wait_applied(index, PATIENCE).map(drop)
    }

    /// Waits until this member has applied all writes that were acknowledged before the call.
    pub(crate) fn catch_up(&self) -> Result<()> {
        self.wait_for(self.ask(&Request::Barrier)?.1)
    }

    /// Returns a snapshot that includes all writes acknowledged before the call.
    pub(crate) fn snapshot(&self) -> Result<(Store, Snapshot)> {
        self.catch_up()?;
        self.member.node.handler().machine().snapshot()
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
    Error::Consensus { action: "read the answer of the leader", reason: reason.to_string() }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("member", &self.member.node.id()).finish_non_exhaustive()
    }
}
