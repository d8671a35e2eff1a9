//! Sends a snapshot to a node that lacks purged entries.

use crate::consensus::adapter::{SnapshotBody, TypeConfig, off_thread};
use crate::consensus::network::{Peer, Transport, wrong};
use crate::consensus::wire::{Appended, Request, Response, probe};
use crate::error::Error;
use crate::ids::LogId;
use crate::machine::{Images, SnapshotReader};
use openraft::Instant;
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
        let option = self.limited(Duration::ZERO, option);
        match self.append(probe(vote, last), &option).await {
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

    /// Shortens openraft's timeout for a request that should take `time`. A lost request delays the transfer by its
    /// timeout, and openraft sends no entries meanwhile.
    fn limited(&self, time: Duration, option: &RPCOption) -> RPCOption {
        let is_long = mutants::active("lost_request_stalls_copy");
        let limit = option.hard_ttl();
        RPCOption::new(if is_long { limit } else { limit.min(self.patience + time) })
    }

    /// Sends a request that is safe to repeat. A timeout may also mean a slow link or disk, so each further attempt gets
    /// more than twice the time, up to openraft's timeout.
    async fn ask_again(
        &mut self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<Response, RPCError<TypeConfig>> {
        loop {
            let (began, attempt) = (TypeConfig::now(), self.limited(2 * self.took, option));
            let answer = self.ask(request, &attempt).await;
            self.took = began.elapsed();
            let is_late = matches!(answer, Err(RPCError::Unreachable(_)));
            if !is_late || !(attempt.hard_ttl()..option.hard_ttl()).contains(&self.took) {
                return answer;
            }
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
        let mut answer = match self.ask_again(&offer, option).await {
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
            answer = match answer {
                Response::Installed(higher) if higher > vote => {
                    return Ok(SnapshotResponse::new(higher));
                }
                Response::Installed(_) => break,
                Response::Ack(ack) if ack.complete => {
                    // An installation gets one second per megabyte, and goes on after a timeout.
                    let option = self.limited(Duration::from_micros(reader.meta().size()), option);
                    self.ask(&Request::Install { vote }, &option).await?
                }
                Response::Ack(ack) => {
                    let chunk = reader
                        .chunk(ack.next)
                        .and_then(|chunk| chunk.ok_or(Error::UnknownSnapshot));
                    let chunk = chunk.map_err(|error| NetworkError::new(&error))?;
                    self.ask_again(&Request::Chunk(chunk), option).await?
                }
                _ => return Err(wrong("snapshot").into()),
            };
        }
        if mutants::active("offer_answered_without_openraft") {
            return Ok(SnapshotResponse::new(vote));
        }
        // An older build may answer with this node's vote without asking openraft.
        let confirmed = self.answer_without_copy(vote, reader.meta().applied.last, option).await?;
        confirmed.ok_or_else(|| wrong("snapshot").into())
    }
}
