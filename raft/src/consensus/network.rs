//! Requests between nodes, over the application's transport.

use crate::consensus::adapter::{SnapshotBody, TypeConfig};
use crate::consensus::roster::{LOST, Logs, OLD_COPY, Roster};
use crate::consensus::streaming;
use crate::consensus::vitals::{PanicGuard, Vitals};
use crate::consensus::wire::{Appended, Request, Response, introduced, unreadable};
use crate::machine::Images;
use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::{BoxStream, Stream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{LogIdOf, SnapshotOf, VoteOf};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use slotcask_format::field::Field;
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

    /// Returns an ordered connection to the node, on which a leader sends entries without waiting for earlier answers. The
    /// leader drops it whenever all requests are answered, so reuse idle sockets. Default: `None`, and each request for
    /// [`Transport::call`] waits for the answer to the last one.
    fn connect(&self, _target: u64, _address: &str) -> Option<Box<dyn Connection>> {
        None
    }
}

/// Carries several requests to one node at a time; see [`Transport::connect`].
pub trait Connection: Send {
    /// As [`Transport::call`]. The receiver should first poll [`super::Node::handle`] in the order of the calls, and should not
    /// wait for one answer before it begins the next request. Another order is safe, but costs round trips.
    fn call(&mut self, request: Bytes) -> Call;
}

/// The answers to a stream of appends.
type Answers<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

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
    pub(super) vitals: Arc<Vitals>,
    pub(super) guard: PanicGuard,
    target: u64,
    pub(super) address: String,
    sync_time: Duration,
    pub(super) patience: Duration,
    /// Duration of the last attempt to send an offer or a chunk.
    pub(super) took: Duration,
    pub(super) images: Option<Arc<dyn Images>>,
    /// The roster as last sent to the target.
    pub(super) told: Option<Logs>,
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
    /// Returns whether the target knows this node's roster.
    pub(super) fn has_told(&self) -> bool {
        self.told.as_ref() == Some(&self.roster.known())
    }

    /// Returns an ordered connection, if the transport has one and no roster must be sent.
    pub(super) fn connect(&self) -> Option<Box<dyn Connection>> {
        self.has_told().then(|| self.transport.connect(self.target, &self.address))?
    }

    /// openraft's timeout assumes small messages, so one second per megabyte is added. Heartbeats are sent separately.
    pub(super) fn timeout(&self, syncs: bool, len: usize, option: &RPCOption) -> Duration {
        let sync_time = if syncs { self.sync_time } else { Duration::ZERO };
        option.hard_ttl() + sync_time + Duration::from_micros(len as u64)
    }

    /// Sends a request and waits for the response. If the target may not know this node's roster, the two exchange their
    /// rosters first: either node may learn that it has lost its log.
    pub(super) async fn ask(
        &mut self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let syncs = matches!(request, Request::Append(append) if !append.entries.is_empty());
        let (known, request) = (self.roster.known(), Bytes::from(request.encode()));
        let timeout = self.timeout(syncs, request.len(), option);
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

    async fn send(
        &self,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let call = self.transport.call(self.target, &self.address, request);
        decode(TypeConfig::timeout(timeout, call).await.map_err(|_| late())?)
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
        let term = request.vote.leader_id.term;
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
        if matches!(answer, Appended::Conflict)
            && must_match
            && !mutants::active("old_copy_takes_part")
        {
            // The next request carries the roster, and stops the target.
            tracing::error!(address = self.address, "a node must be replaced: {OLD_COPY}");
            let noted = self.roster.learn(&Logs::from([(self.target, LOST)]));
            noted.map_err(|error| NetworkError::new(&error))?;
            return Err(NetworkError::from_string(OLD_COPY).into());
        }
        Ok(answer)
    }

    /// Notes the answer to an append of `term` with the entries after `previous` up to `last`, and converts it for openraft.
    pub(super) fn conclude(
        &self,
        term: u64,
        (previous, last): (Option<LogIdOf<TypeConfig>>, Option<LogIdOf<TypeConfig>>),
        answer: Appended,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let accepted = match (answer, previous) {
            (Appended::Success, _) => last,
            (Appended::PartialSuccess(id), _) if (previous..=last).contains(&id) => id,
            (Appended::Conflict, Some(log_id)) => {
                return Ok(Err(AppendError::Conflict { log_id, hint: None }));
            }
            (Appended::HigherVote(higher), _) => return Ok(Err(AppendError::HigherVote(higher))),
            _ => return Err(wrong("append")),
        };
        accepted.inspect(|id| self.roster.note_acknowledged(self.target, term, id.index()));
        Ok(Ok(accepted))
    }
}

pub(super) fn decode(answer: io::Result<Bytes>) -> Result<Response, RPCError<TypeConfig>> {
    let answer = answer.map_err(|error| Unreachable::new(&error))?;
    Ok(Response::decode(&answer).map_err(|reason| NetworkError::new(&unreadable(&reason)))?)
}

pub(super) fn late() -> RPCError<TypeConfig> {
    Unreachable::from_string("no answer in time").into()
}

pub(super) fn wrong(request: &str) -> RPCError<TypeConfig> {
    NetworkError::from_string(format!("the answer does not match the request ({request})")).into()
}

/// Waits for the answer to an append whose entries begin at `first`, unless their purge is due. Only an error makes openraft
/// give up these entries, and purge them.
pub(super) async fn unless_purged<A>(
    vitals: &Vitals,
    first: Option<u64>,
    answer: impl Future<Output = Result<A, RPCError<TypeConfig>>>,
) -> Result<A, RPCError<TypeConfig>> {
    let Some(first) = first else { return answer.await };
    match select(pin!(vitals.purge_of(first)), pin!(answer)).await {
        Either::Left(_) => Err(NetworkError::from_string("the entries are purged").into()),
        Either::Right((answer, _)) => answer,
    }
}

impl<T: Transport> RaftNetworkV2<TypeConfig> for Peer<T> {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (term, range) = (rpc.vote.leader_id.term, (rpc.prev_log_id, rpc.last_log_id()));
        let first = rpc.entries.first().map(|entry| entry.log_id.index());
        let vitals = Arc::clone(&self.vitals);
        let answer = unless_purged(&vitals, first, self.append(rpc, &option)).await?;
        self.conclude(term, range, answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let answers: Answers<'s> = Box::pin(streaming::stream(self, input, option));
        Box::pin(std::future::ready(Ok(answers)))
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
