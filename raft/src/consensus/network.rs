//! Requests between nodes, over the application's transport.

use crate::consensus::adapter::{SnapshotBody, TypeConfig};
use crate::consensus::field::Field;
use crate::consensus::roster::{LOST, Logs, OLD_COPY, Roster};
use crate::consensus::vitals::{PanicGuard, Vitals};
use crate::consensus::wire::{Appended, Request, Response, introduced, unreadable};
use crate::machine::Images;
use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use slotcask_format::mutants;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

/// Future response to a request.
pub type Call = Pin<Box<dyn Future<Output = io::Result<Bytes>> + Send>>;

/// Sends requests to nodes and returns their answers. The receiver passes a request to [`super::Node::handle`]. Encrypt
/// and authenticate requests and answers on networks that others can reach.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request to the node `target` at its `address`. No other node may handle it, even if it has that address by now:
    /// its answer would count as that of `target`, whose log then seems to have gained or lost entries.
    fn call(&self, target: u64, address: &str, request: Bytes) -> Call;
}

/// Makes connections for openraft.
pub(crate) struct Network<T> {
    pub transport: Arc<T>,
    pub roster: Arc<Roster>,
    pub vitals: Arc<Vitals>,
    /// See [`super::NodeConfig::sync_time`].
    pub sync_time: Duration,
    /// First timeout of the requests that send a snapshot.
    pub patience: Duration,
    /// Set if snapshots get their images on demand.
    pub images: Option<Arc<dyn Images>>,
}

/// A connection to one node.
pub(crate) struct Peer<T> {
    transport: Arc<T>,
    roster: Arc<Roster>,
    vitals: Arc<Vitals>,
    pub(super) guard: PanicGuard,
    target: u64,
    pub(super) address: String,
    sync_time: Duration,
    pub(super) patience: Duration,
    /// Duration of the last attempt to send an offer or a chunk.
    pub(super) took: Duration,
    pub(super) images: Option<Arc<dyn Images>>,
    /// The roster as last sent to the target.
    told: Option<Logs>,
}

impl<T: Transport> RaftNetworkFactory<TypeConfig> for Network<T> {
    type Network = Peer<T>;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer<T> {
        let (transport, roster) = (Arc::clone(&self.transport), Arc::clone(&self.roster));
        Peer {
            transport,
            roster,
            vitals: Arc::clone(&self.vitals),
            guard: self.vitals.guard(),
            target,
            address: node.addr.clone(),
            sync_time: self.sync_time,
            patience: self.patience,
            took: Duration::ZERO,
            images: self.images.clone(),
            told: None,
        }
    }
}

impl<T: Transport> Peer<T> {
    /// Sends a request and waits for the response. If the target may not know this node's roster, the two exchange their
    /// rosters first: either node may learn that it has lost its log.
    pub(super) async fn ask(
        &mut self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let syncs = matches!(request, Request::Append(append) if !append.entries.is_empty());
        let timeout = option.hard_ttl() + if syncs { self.sync_time } else { Duration::ZERO };
        let (known, request) = (self.roster.known(), Bytes::from(request.encode()));
        let answer = match self.told.as_ref() == Some(&known) {
            true => self.send(request, timeout).await,
            false => self.introduce(known, request, timeout).await,
        };
        let error = match answer {
            Ok(Response::Failed(reason)) => NetworkError::from_string(reason).into(),
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        self.told = None;
        Err(error)
    }

    /// openraft's timeout assumes small messages, so one second per megabyte is added. Heartbeats are sent separately.
    async fn send(
        &self,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let timeout = timeout + Duration::from_micros(request.len() as u64);
        let call = self.transport.call(self.target, &self.address, request);
        let answer = match TypeConfig::timeout(timeout, call).await {
            Ok(answer) => answer.map_err(|error| Unreachable::new(&error))?,
            Err(_) => return Err(Unreachable::from_string("no answer in time").into()),
        };
        Ok(Response::decode(&answer).map_err(|reason| NetworkError::new(&unreadable(&reason)))?)
    }

    /// Sends a request together with the roster `known`. With two round trips, the vote of a distant node would come too
    /// late.
    async fn introduce(
        &mut self,
        known: Logs,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Response, RPCError<TypeConfig>> {
        if !mutants::active("vote_takes_two_round_trips")
            && let Response::Introduced(told, response) =
                self.send(introduced(&known, &request), timeout).await?
        {
            self.learn(&told, known)?;
            return Ok(*response);
        }
        // An older build takes the roster in a request of its own, or not at all.
        let told = match self.send(Request::Logs(known.clone()).encode().into(), timeout).await? {
            Response::Logs(told) => told,
            _ => Logs::new(),
        };
        self.learn(&told, known)?;
        self.send(request, timeout).await
    }

    /// Merges the roster with which the target has answered the roster `sent`.
    fn learn(&mut self, told: &Logs, sent: Logs) -> Result<(), NetworkError<TypeConfig>> {
        let learned = self.roster.learn(told).and_then(|()| self.roster.check());
        learned.map_err(|error| NetworkError::new(&error))?;
        self.told = Some(sent);
        Ok(())
    }

    async fn ask_for_vote(
        &mut self,
        pre: bool,
        request: VoteRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.told = None;
        let is_transfer = request.leadership_transfer_from.is_some();
        match self.ask(&Request::Vote { pre, request, is_transfer }, option).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(wrong("vote")),
        }
    }

    pub(super) async fn append(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<Appended, RPCError<TypeConfig>> {
        let (term, last) = (request.vote.leader_id.term, request.last_log_id());
        // Only an answer that has arrived before this request proves what the target must have.
        let must_match = request.prev_log_id.is_some_and(|previous| {
            self.roster.has_acknowledged(self.target, term, previous.index())
        });
        let (request, was_told) = (Request::Append(request), self.told.is_some());
        let mut answer = self.ask(&request, option).await?;
        if was_told && matches!(answer, Response::Append(Appended::Conflict)) {
            // A conflict may mean that the target has lost its log since the last request. Exchange rosters, so that
            // such a target refuses the retry.
            self.told = None;
            answer = self.ask(&request, option).await?;
        }
        let Response::Append(answer) = answer else { return Err(wrong("append")) };
        match (&answer, last) {
            (Appended::Success, Some(id)) | (&Appended::PartialSuccess(Some(id)), _) => {
                self.roster.note_acknowledged(self.target, term, id.index());
            }
            (Appended::Conflict, _) if must_match && !mutants::active("old_copy_takes_part") => {
                // The next request carries the roster, and stops the target.
                tracing::error!(address = self.address, "a node must be replaced: {OLD_COPY}");
                let noted = self.roster.learn(&Logs::from([(self.target, LOST)]));
                noted.map_err(|error| NetworkError::new(&error))?;
                return Err(NetworkError::from_string(OLD_COPY).into());
            }
            _ => {}
        }
        Ok(answer)
    }
}

pub(super) fn wrong(request: &str) -> RPCError<TypeConfig> {
    NetworkError::from_string(format!("the answer does not match the request ({request})")).into()
}

impl<T: Transport> RaftNetworkV2<TypeConfig> for Peer<T> {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        let answer = match rpc.entries.first().map(|entry| entry.log_id.index()) {
            None => self.append(rpc, &option).await,
            Some(first) => {
                // Only an error makes openraft give up these entries, and purge them.
                let vitals = Arc::clone(&self.vitals);
                match select(pin!(vitals.purge_of(first)), pin!(self.append(rpc, &option))).await {
                    Either::Left(_) => {
                        Err(NetworkError::from_string("the entries are purged").into())
                    }
                    Either::Right((answer, _)) => answer,
                }
            }
        };
        match (answer?, previous) {
            (Appended::Success, _) => Ok(Ok(last)),
            (Appended::PartialSuccess(id), _) if (previous..=last).contains(&id) => Ok(Ok(id)),
            (Appended::Conflict, Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            (Appended::HigherVote(higher), _) => Ok(Err(AppendError::HigherVote(higher))),
            _ => Err(wrong("append")),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(false, request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(true, request, &option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(&Request::Transfer(request), &option).await? {
            Response::Transferred => Ok(Ok(())),
            _ => Err(wrong("hand over")),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotBody>,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // openraft drops this future when it cancels the transfer.
        self.send_snapshot(vote, snapshot.snapshot, &option).await
    }
}
