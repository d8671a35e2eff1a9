//! Conversions between openraft's types and ours.

use crate::consensus::adapter::members::{decode_members, encode_members};
#[cfg(feature = "sim")]
use crate::consensus::adapter::sim::Runtime;
use crate::error::{Error, Result};
use crate::ids::{Entry, LogId, Vote};
use crate::store::Payload;
use bytes::Bytes;
#[cfg(not(feature = "sim"))]
use openraft::TokioRuntime as Runtime;
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use std::{fmt, io};

/// A proposed command: the body of a [`Payload::Command`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal(pub Bytes);

/// The reply of the state machine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Answer(pub Bytes);

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

openraft::declare_raft_types!(
    /// Types of a group: standard Raft, with one leader per term.
    pub TypeConfig:
        D = Proposal,
        R = Answer,
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = Runtime,
);

pub(crate) fn id_from(id: &LogIdOf<TypeConfig>) -> LogId {
    LogId::new(**id.committed_leader_id(), id.index())
}

pub(crate) fn id_of(id: LogId) -> LogIdOf<TypeConfig> {
    LogIdOf::<TypeConfig>::new_term_index(id.term, id.index)
}

pub(crate) fn vote_from(vote: &VoteOf<TypeConfig>) -> Vote {
    Vote { committed: vote.committed, ..Vote::new(vote.leader_id.term, vote.leader_id.voted_for) }
}

/// Converts a vote of openraft. `None` if it names no node; openraft never saves such a vote.
pub(crate) fn vote_of(vote: Vote) -> Option<VoteOf<TypeConfig>> {
    let mut of = VoteOf::<TypeConfig>::new(vote.term, vote.node?);
    of.committed = vote.committed;
    Some(of)
}

pub(crate) fn entry_from(entry: &EntryOf<TypeConfig>) -> Entry {
    let payload = match &entry.payload {
        openraft::EntryPayload::Blank => Payload::Nothing,
        openraft::EntryPayload::Normal(Proposal(body)) => Payload::Command(body.clone()),
        openraft::EntryPayload::Membership(members) => Payload::Members(encode_members(members)),
    };
    Entry { id: id_from(&entry.log_id), payload: payload.encode() }
}

pub(crate) fn entry_of(entry: &Entry) -> Result<EntryOf<TypeConfig>> {
    let payload = match Payload::decode(&entry.payload)? {
        Payload::Nothing => openraft::EntryPayload::Blank,
        Payload::Command(body) => openraft::EntryPayload::Normal(Proposal(body)),
        Payload::Members(members) => openraft::EntryPayload::Membership(decode_members(&members)?),
    };
    Ok(openraft::Entry { log_id: id_of(entry.id), payload })
}

pub(crate) fn to_io(error: Error) -> io::Error {
    io::Error::other(error)
}
