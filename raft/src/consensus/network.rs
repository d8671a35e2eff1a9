//! Requests between nodes, over the application's transport.

use crate::consensus::adapter::{SnapshotBody, TypeConfig, off_thread};
use crate::consensus::roster::{Logs, Roster};
use crate::consensus::wire::{Request, Response};
use crate::error::Error;
use crate::machine::{Images, SnapshotReader};
use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

/// Pause after an image could not be created or was refused, because each attempt copies the whole state.
const IMAGE_PAUSE: Duration = Duration::from_secs(3);

/// Future response to a request.
pub type Call = Pin<Box<dyn Future<Output = io::Result<Bytes>> + Send>>;

/// Sends requests to nodes and returns their answers. The receiver passes a request to [`super::Node::handle`]. Encrypt
/// and authenticate requests and answers on networks that others can reach.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request to the node `target` at its `address`.
    fn call(&self, target: u64, address: &str, request: Bytes) -> Call;
}

/// Makes connections for openraft.
pub(crate) struct Network<T> {
    pub transport: Arc<T>,
    pub roster: Arc<Roster>,
    /// See [`super::NodeConfig::sync_time`].
    pub sync_time: Duration,
    /// Set if snapshots get their images on demand.
    pub images: Option<Arc<dyn Images>>,
}

/// A connection to one node.
pub(crate) struct Peer<T> {
    transport: Arc<T>,
    roster: Arc<Roster>,
    target: u64,
    address: String,
    sync_time: Duration,
    images: Option<Arc<dyn Images>>,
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
            target,
            address: node.addr.clone(),
            sync_time: self.sync_time,
            images: self.images.clone(),
            told: None,
        }
    }
}

impl<T: Transport> Peer<T> {
    /// Sends a request and waits for the response. openraft's timeout assumes small messages, so one second per
    /// megabyte and the time for syncing entries are added. Heartbeats are sent separately.
    async fn ask(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<Response, RPCError<TypeConfig>> {
        match self.send(request, option).await? {
            Response::Failed(reason) => Err(NetworkError::from_string(reason).into()),
            response => Ok(response),
        }
    }

    async fn send(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let syncs = matches!(request, Request::Append(append) if !append.entries.is_empty());
        let (request, sync_time) =
            (request.encode(), if syncs { self.sync_time } else { Duration::ZERO });
        let timeout = option.hard_ttl() + sync_time + Duration::from_micros(request.len() as u64);
        let call = self.transport.call(self.target, &self.address, request);
        let answer = match TypeConfig::timeout(timeout, call).await {
            Ok(answer) => answer.map_err(|error| Unreachable::new(&error))?,
            Err(_) => return Err(Unreachable::from_string("no answer in time").into()),
        };
        Ok(Response::decode(&answer).map_err(|error| NetworkError::new(&error))?)
    }

    /// Exchanges rosters with the target: either node may learn that it has lost its log.
    async fn introduce(&mut self, option: &RPCOption) -> Result<(), RPCError<TypeConfig>> {
        let known = self.roster.known();
        // An older build does not know this request.
        if let Response::Logs(told) = self.send(&Request::Logs(known.clone()), option).await? {
            self.roster.learn(&told).map_err(|error| NetworkError::new(&error))?;
        }
        self.roster.check().map_err(|error| NetworkError::new(&error))?;
        self.told = Some(known);
        Ok(())
    }

    async fn ask_for_vote(
        &mut self,
        pre: bool,
        request: VoteRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.introduce(option).await?;
        match self.ask(&Request::Vote { pre, request }, option).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(wrong("vote")),
        }
    }

    async fn send_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotBody,
        option: &RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotBody::Kept(reader) = snapshot else { return Err(wrong("snapshot").into()) };
        let Some(images) = self.images.clone() else {
            return self.send_image(vote, reader, option).await;
        };
        // No image is created for a node that is down.
        self.introduce(option).await?;
        let address = self.address.as_str();
        tracing::info!(address, "a node lacks purged entries, and gets a copy of the state");
        let (opening, last) = (Arc::clone(&images), reader.meta().applied.last);
        drop(reader);
        let sent = match off_thread(move || opening.image_with(last)).await {
            Ok(reader) => self.send_image(vote, reader, option).await,
            Err(error) => Err(NetworkError::new(&error).into()),
        };
        // An interrupted transfer resumes with the same image. A refused image may be damaged.
        if !matches!(sent, Err(StreamingError::Unreachable(_))) {
            drop(TypeConfig::spawn_blocking(move || images.remove_spent_images()).await);
        }
        match &sent {
            Ok(_) => tracing::info!(address, "a node has installed its copy of the state"),
            Err(StreamingError::Unreachable(_)) => {}
            Err(error) => {
                tracing::warn!(address, %error, "a node did not get its copy of the state");
                TypeConfig::sleep(IMAGE_PAUSE).await;
            }
        }
        sent
    }

    async fn send_image(
        &self,
        vote: VoteOf<TypeConfig>,
        reader: SnapshotReader,
        option: &RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let reader = reader.with_term(vote.leader_id.term);
        let offer = Request::Offer { vote, meta: reader.meta().clone() };
        let mut answer = self.ask(&offer, option).await?;
        loop {
            let request = match answer {
                Response::Installed(vote) => return Ok(SnapshotResponse::new(vote)),
                Response::Ack(ack) if ack.complete => Request::Install { vote },
                Response::Ack(ack) => {
                    let chunk = reader
                        .chunk(ack.next)
                        .and_then(|chunk| chunk.ok_or(Error::UnknownSnapshot));
                    Request::Chunk(chunk.map_err(|error| NetworkError::new(&error))?)
                }
                _ => return Err(wrong("snapshot").into()),
            };
            answer = self.ask(&request, option).await?;
        }
    }
}

fn wrong(request: &str) -> RPCError<TypeConfig> {
    NetworkError::from_string(format!("the answer does not match the request ({request})")).into()
}

impl<T: Transport> RaftNetworkV2<TypeConfig> for Peer<T> {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        if self.told.as_ref() != Some(&self.roster.known()) {
            self.introduce(&option).await?;
        }
        let request = Request::Append(rpc);
        let mut answer = self.ask(&request, &option).await;
        if let Ok(Response::Append(AppendEntriesResponse::Conflict)) = answer {
            // A conflict may mean that the target has lost its log since the last request. Exchange rosters, so that
            // such a target refuses the retry.
            self.introduce(&option).await?;
            answer = self.ask(&request, &option).await;
        }
        match answer {
            Ok(Response::Append(response)) => Ok(response),
            Ok(_) => Err(wrong("append")),
            Err(error) => {
                self.told = None;
                Err(error)
            }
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
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sent = pin!(self.send_snapshot(vote, snapshot.snapshot, &option));
        match select(sent, pin!(cancel)).await {
            Either::Left((sent, _)) => sent,
            Either::Right((closed, _)) => Err(closed.into()),
        }
    }
}
