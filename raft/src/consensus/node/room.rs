//! Admits entries only while the log has room for them, because openraft stops a node whose log refuses one.

use super::{FILL_LAST, Node, NodeState};
use crate::consensus::adapter::{Proposal, TypeConfig, id_from};
use crate::consensus::wire::{Appended, probe};
use crate::error::{Error, Result, failed};
use crate::log::size_of_entry;
use crate::machine::StateMachine;
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::EntryOf;
use slotcask_format::mutants;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The part of [`Node::proposed`] or [`Node::arriving`] that belongs to one proposal or append.
pub(super) struct Share(Arc<AtomicU64>, u64);

impl Drop for Share {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// A command that holds its share until openraft has appended or refused it.
struct Admitted {
    command: Bytes,
    _share: Arc<Share>,
}

impl AsRef<[u8]> for Admitted {
    fn as_ref(&self) -> &[u8] {
        &self.command
    }
}

impl<M: StateMachine> Node<M> {
    /// Reserves room for a command until both results are dropped. The proposal holds the share because openraft appends
    /// it even if the caller gives up. The caller holds it because [`Node::fill`] omits the newest flush.
    pub(super) fn admit(&self, command: Bytes) -> Result<(Proposal, Arc<Share>)> {
        let share = Arc::new(self.reserve(command.len())?);
        let admitted = Admitted { command, _share: Arc::clone(&share) };
        Ok((Proposal(Bytes::from_owner(admitted)), share))
    }

    /// Reserves room for the proposal of a command of `len` bytes, or for a change of the members.
    pub(super) fn reserve(&self, len: usize) -> Result<Share> {
        let share = Share(Arc::clone(&self.proposed), self.share_of(len));
        let size = self.proposed.fetch_add(share.1, Ordering::Relaxed) + share.1;
        let is_full = !self.has_room_for(size) && !mutants::active("full_log_stops_node");
        if is_full && self.raft.is_leader() { Err(Error::LogFull) } else { Ok(share) }
    }

    /// Takes the entries of an append that fit into the log.
    ///
    /// openraft gets the request even if no entry fits. Otherwise the leader would never learn that the logs differ, and
    /// send no snapshot.
    pub(super) async fn take(
        &self,
        mut request: AppendEntriesRequest<TypeConfig>,
        len: usize,
    ) -> Result<Appended> {
        let size_of = |entry: &EntryOf<TypeConfig>| match &entry.payload {
            EntryPayload::Normal(Proposal(command)) => self.share_of(command.len()),
            _ => 0,
        };
        let share = Share(Arc::clone(&self.arriving), request.entries.iter().map(size_of).sum());
        let earlier = self.arriving.fetch_add(share.1, Ordering::Relaxed);
        let Some((count, refusal)) = self.first_misfit(&request, earlier) else {
            return self.receiver.append(request, len).await;
        };
        if mutants::active("full_log_hides_conflict") {
            return Err(refusal);
        }
        let (vote, misfit) = (request.vote, id_from(&request.entries[count].log_id));
        request.entries.truncate(count);
        let last = request.last_log_id();
        match self.receiver.append(request, len).await? {
            Appended::Success if count > 0 => return Ok(Appended::PartialSuccess(last)),
            Appended::Success => {}
            answer => return Ok(answer),
        }
        // This node makes room by itself: the leader's commits, and so its purges, may depend on it.
        if self.log.log_id(misfit.index).is_some() {
            // openraft truncates the log at an id that does not match.
            self.receiver.append(probe(vote, Some(misfit)), 0).await?;
        }
        let is_too_large = matches!(refusal, Error::TooLarge { .. });
        if !is_too_large && !mutants::active("full_follower_keeps_entries") {
            let NodeState { applied, snapshot, .. } = self.state();
            self.purge(snapshot.map_or(0, |last| last.index)).await?;
            if snapshot < applied {
                self.snapshot().await?;
            }
        }
        // The leader repeats the request. Only an error lets it purge these entries meanwhile.
        Err(refusal)
    }

    /// Returns the position of the first entry that the log cannot take, and the reason. Earlier appends may still need
    /// `size` bytes.
    fn first_misfit(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        mut size: u64,
    ) -> Option<(usize, Error)> {
        request.entries.iter().enumerate().find_map(|(at, entry)| {
            let EntryPayload::Normal(Proposal(command)) = &entry.payload else { return None };
            // The leader may use larger segments.
            if let Err(error) = self.check_len("an entry of the leader", command.len()) {
                return Some((at, error));
            }
            size += self.share_of(command.len());
            // A probe may repeat entries, which take no room.
            let id = id_from(&entry.log_id);
            let is_new =
                || id.index >= self.log.first_index() && self.log.log_id(id.index) != Some(id);
            let is_full = !self.has_room_for(size) && is_new();
            is_full.then(|| (at, failed("answer another node", "its log is full until a purge")))
        })
    }

    /// Bytes of the log that a command may take. Its length counts twice, because it may leave the rest of a segment
    /// unused. The result is capped, so that a log of few segments still takes its largest entry.
    fn share_of(&self, len: usize) -> u64 {
        (2 * size_of_entry(len) as u64).min(self.log.log().geometry().1 / 4)
    }

    fn has_room_for(&self, size: u64) -> bool {
        u64::from(self.fill()) + 1000 * size / self.log.log().geometry().1 <= FILL_LAST.into()
    }
}
