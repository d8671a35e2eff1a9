//! Sends a snapshot to a node that lacks purged entries.

use crate::consensus::adapter::{SnapshotBody, TypeConfig, off_thread};
use crate::consensus::network::{Peer, Transport, wrong};
use crate::consensus::wire::{Appended, Request, Response, probe};
use crate::error::Error;
use crate::ids::LogId;
use crate::machine::{Images, SnapshotReader};
use openraft::errors::{NetworkError, RPCError, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::SnapshotResponse;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::VoteOf;
use slotcask_format::mutants;
use std::sync::Arc;
use std::time::Duration;

/// Pause after an image could not be created or was refused, because each attempt copies the whole state.
const IMAGE_PAUSE: Duration = Duration::from_secs(3);

type Sent<T = SnapshotResponse<TypeConfig>> = Result<T, StreamingError<TypeConfig>>;

impl<T: Transport> Peer<T> {
    pub(super) async fn send_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotBody,
        option: &RPCOption,
    ) -> Sent {
        let SnapshotBody::Kept(reader) = snapshot else { return Err(wrong("snapshot").into()) };
        let last = reader.meta().applied.last;
        // Nothing is copied for a node that is down, follows a later leader, has the entries, or is still installing them.
        let asks = !mutants::active("offer_answered_without_openraft")
            && !mutants::active("copy_sent_during_install");
        if asks && let Some(answer) = self.answer_without_copy(vote, last, option).await? {
            self.remove_spent_images().await;
            return Ok(answer);
        }
        let Some(images) = self.images.clone() else {
            return self.send_image(vote, reader, option).await;
        };
        drop(reader);
        let sent = self.send_new_image(vote, (images, last), option).await;
        // An interrupted transfer resumes with the same image. A refused image may be damaged.
        if !matches!(sent, Err(StreamingError::Unreachable(_))) {
            self.remove_spent_images().await;
        }
        let address = self.address.as_str();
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

    /// Asks the target's openraft whether it has the entry `last`. Returns the answer for this node's openraft, or `None`
    /// if the target needs a snapshot.
    async fn answer_without_copy(
        &mut self,
        vote: VoteOf<TypeConfig>,
        last: Option<LogId>,
        option: &RPCOption,
    ) -> Sent<Option<SnapshotResponse<TypeConfig>>> {
        match self.append(probe(vote, last), option).await {
            Ok(Appended::Success) => Ok(Some(SnapshotResponse::new(vote))),
            Ok(Appended::HigherVote(higher)) if higher > vote => {
                Ok(Some(SnapshotResponse::new(higher)))
            }
            Ok(Appended::Conflict) => Ok(None),
            Ok(_) => Err(wrong("snapshot").into()),
            // openraft pauses before it retries an unreachable node.
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }

    async fn remove_spent_images(&self) {
        let (Some(images), guard) = (self.images.clone(), self.guard.clone()) else { return };
        let removed = TypeConfig::spawn_blocking(move || {
            let _guard = guard;
            images.remove_spent_images();
        });
        drop(removed.await);
    }

    /// Sends an image that includes the entry `last`.
    async fn send_new_image(
        &mut self,
        vote: VoteOf<TypeConfig>,
        (images, last): (Arc<dyn Images>, Option<LogId>),
        option: &RPCOption,
    ) -> Sent {
        let (address, guard) = (self.address.as_str(), self.guard.clone());
        tracing::info!(address, "a node lacks purged entries, and gets a copy of the state");
        let opened = off_thread(move || {
            let _guard = guard;
            images.image_with(last)
        });
        let reader = opened.await.map_err(|error| NetworkError::new(&error))?;
        self.send_image(vote, reader, option).await
    }

    async fn send_image(
        &mut self,
        vote: VoteOf<TypeConfig>,
        reader: SnapshotReader,
        option: &RPCOption,
    ) -> Sent {
        let reader = reader.with_term(vote.leader_id.term);
        let offer = Request::Offer { vote, meta: reader.meta().clone() };
        let mut answer = match self.ask(&offer, option).await {
            // The image is not at fault, so it is kept for the next offer.
            Err(error @ RPCError::Network(_)) => {
                tracing::warn!(address = self.address, %error, "a node refuses its copy of the state");
                drop(reader);
                TypeConfig::sleep(IMAGE_PAUSE).await;
                return Err(Unreachable::new(&error).into());
            }
            answer => answer?,
        };
        loop {
            let request = match answer {
                Response::Installed(higher) if higher > vote => {
                    return Ok(SnapshotResponse::new(higher));
                }
                Response::Installed(_) => break,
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
        if mutants::active("offer_answered_without_openraft") {
            return Ok(SnapshotResponse::new(vote));
        }
        // An older build may answer with this node's vote without asking openraft.
        let confirmed = self.answer_without_copy(vote, reader.meta().applied.last, option).await?;
        confirmed.ok_or_else(|| wrong("snapshot").into())
    }
}
