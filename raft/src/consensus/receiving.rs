//! Receives entries and snapshots from a leader.
//!
//! A leader takes the answer to an append or to a snapshot as proof that it still leads, and that this node has its entries
//! durably. So openraft decides every such answer. Only refusals, and the acknowledgements of chunks, bypass it.

use crate::consensus::adapter::{Machine, SnapshotBody, TypeConfig, id_of, members_of, off_thread};
use crate::consensus::vitals::Vitals;
use crate::consensus::wire::{Appended, Response, probe};
use crate::error::{Error, Result};
use crate::ids::LogId;
use crate::log::Group;
use crate::machine::{Chunk, Handler, Images, SnapshotMeta, StateMachine};
use openraft::Raft;
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::storage::Snapshot;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{MutexOf, VoteOf};
use openraft::type_config::async_runtime::Mutex;
use slotcask_format::mutants;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Receiver<M: StateMachine> {
    pub raft: Raft<TypeConfig, Machine<M>>,
    pub log: Group,
    pub handler: Arc<Handler<M>>,
    pub vitals: Arc<Vitals>,
    /// Maximum wait for openraft's answer to an empty append. The sender has given up by then.
    pub patience: Duration,
    /// Locked while a snapshot is verified and installed.
    pub installing: MutexOf<TypeConfig, ()>,
}

fn failed(reason: impl fmt::Display) -> Error {
    Error::Consensus { action: "answer another node", reason: reason.to_string() }
}

impl<M: StateMachine> Receiver<M> {
    /// Passes an append of `len` bytes to openraft. The wait has a limit, because openraft answers no append during an
    /// installation, and each waiting request holds a connection.
    pub(super) async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        len: usize,
    ) -> Result<Appended> {
        let limit = self.patience + Duration::from_micros(len as u64);
        let last = request.last_log_id();
        let answer = TypeConfig::timeout(limit, self.raft.append_entries(request)).await;
        Ok(match answer.map_err(|_| failed("it is busy with its disk"))?.map_err(failed)? {
            Ok(accepted) if accepted == last => Appended::Success,
            Ok(accepted) => Appended::PartialSuccess(accepted),
            Err(AppendError::Conflict { .. }) => Appended::Conflict,
            Err(AppendError::HigherVote(higher)) => Appended::HigherVote(higher),
        })
    }

    /// Answers the offer of a snapshot. An offer waits for a running installation, which may make it needless.
    pub(super) async fn offer(
        &self,
        vote: VoteOf<TypeConfig>,
        meta: SnapshotMeta,
    ) -> Result<Response> {
        if !mutants::active("copy_sent_during_install") {
            drop(self.installing.lock().await);
        }
        let last = meta.applied.last;
        let offered =
            self.blocking(move |handler| handler.offer_snapshot(vote.leader_id.term, &meta));
        match offered.await? {
            Ok(ack) => Ok(Response::Ack(ack)),
            Err(Error::OldSnapshot { .. })
                if mutants::active("offer_answered_without_openraft") =>
            {
                Ok(Response::Installed(vote))
            }
            // The leader did not know yet that this node has all these entries.
            Err(Error::OldSnapshot { .. }) => self.confirm(vote, last).await,
            Err(error) => Err(error),
        }
    }

    pub(super) async fn chunk(&self, chunk: Chunk) -> Result<Response> {
        self.blocking(move |handler| handler.receive_chunk(&chunk)).await?.map(Response::Ack)
    }

    /// Installs the received snapshot. The installation goes on if the sender gives up.
    pub(super) async fn install(self: Arc<Self>, vote: VoteOf<TypeConfig>) -> Result<Response> {
        let installed = TypeConfig::spawn(async move {
            let _guard = self.vitals.guard();
            let _one = self.installing.lock().await;
            let installed = self.verify_and_install(vote).await;
            // openraft skips a snapshot that it does not need, and the files remain.
            self.blocking(Handler::remove_spent_images).await?;
            installed
        });
        installed.await.map_err(failed)?
    }

    async fn verify_and_install(&self, vote: VoteOf<TypeConfig>) -> Result<Response> {
        let received = self.blocking(Handler::finish_receiving).await??;
        let applied = received.meta().applied.clone();
        let meta = openraft::storage::SnapshotMeta {
            last_log_id: applied.last.map(id_of),
            last_membership: members_of(&applied)?,
        };
        // The log below must have all queued writes. openraft submits them before it answers an append.
        drop(self.append(probe(vote, None), 0).await);
        if let Some(conflict) = applied.last.and_then(|last| self.conflict_before(last)) {
            // openraft truncates the log at an id that does not match, if it accepts the leader.
            self.append(probe(vote, Some(conflict)), 0).await?;
        }
        let snapshot = Snapshot { meta, snapshot: SnapshotBody::Received(received) };
        let answer = self.raft.install_full_snapshot(vote, snapshot).await.map_err(failed)?;
        if answer.vote != vote {
            return Ok(Response::Installed(answer.vote));
        }
        // If openraft has skipped the snapshot, it has not waited until the entries in its place are durable.
        self.confirm(vote, applied.last).await
    }

    /// If the log ends before a snapshot's entry `last`, but in a later term, returns an id that conflicts with its first
    /// entry of a later term.
    ///
    /// Such entries can never be committed, because terms do not decrease along the committed log. openraft leaves them
    /// in place, although its purge and its recovery both expect a shorter log to end with a lower id.
    fn conflict_before(&self, last: LogId) -> Option<LogId> {
        let end = self.log.state().last.filter(|end| end.index < last.index)?;
        let is_later = |index: &u64| self.log.log_id(*index).is_some_and(|id| id.term > last.term);
        let first = (0..=end.index).rev().take_while(is_later).last()?;
        Some(LogId::new(last.term, first))
    }

    /// Answers as for an installed snapshot if openraft accepts the leader, and has the entry `last` durably.
    async fn confirm(&self, vote: VoteOf<TypeConfig>, last: Option<LogId>) -> Result<Response> {
        match self.append(probe(vote, last), 0).await? {
            Appended::Success => Ok(Response::Installed(vote)),
            Appended::HigherVote(higher) => Ok(Response::Installed(higher)),
            _ => Err(failed("it lacks the last entry of the snapshot")),
        }
    }

    /// Runs `work`, which waits for the disk, on a blocking thread.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Handler<M>) -> T + Send + 'static,
    ) -> Result<T> {
        let (handler, guard) = (Arc::clone(&self.handler), self.vitals.guard());
        let done = off_thread(move || {
            let _guard = guard;
            Ok(work(&handler))
        });
        done.await.map_err(failed)
    }
}
