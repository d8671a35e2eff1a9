//! Encoding of requests and responses between nodes: a kind, then fields. The transport adds lengths and checksums.

use crate::consensus::adapter::{
    TypeConfig, entry_from, entry_of, id_from, id_of, vote_from, vote_of,
};
use crate::consensus::roster::{self, Logs};
use crate::error::{Error, Result};
use crate::ids::{Entry, LogId, Vote};
use crate::machine::{Ack, Chunk, SnapshotMeta};
use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};

/// A request to another node.
#[derive(Debug)]
pub(crate) enum Request {
    Vote {
        pre: bool,
        request: VoteRequest<TypeConfig>,
    },
    Append(AppendEntriesRequest<TypeConfig>),
    /// Offers a snapshot.
    Offer {
        vote: VoteOf<TypeConfig>,
        meta: SnapshotMeta,
    },
    Chunk(Chunk),
    /// Installs the snapshot after all chunks were sent.
    Install {
        vote: VoteOf<TypeConfig>,
    },
    /// The sender's roster. The response is [`Response::Logs`].
    Logs(Logs),
    /// Transfers leadership.
    Transfer(TransferLeaderRequest<TypeConfig>),
    /// The sender's roster and another request, in one round trip. The response is [`Response::Introduced`]; that of an
    /// older build is [`Response::Failed`].
    Introduced(Logs, Box<Self>),
}

/// Kinds of [`Request::Introduced`] and [`Response::Introduced`]. They cannot be nested.
const INTRODUCED_REQUEST: u8 = 9;
const INTRODUCED_RESPONSE: u8 = 11;

/// An append without entries. It succeeds if the receiver accepts the leader, and has the entry `last` durably.
pub(crate) fn probe(
    vote: VoteOf<TypeConfig>,
    last: Option<LogId>,
) -> AppendEntriesRequest<TypeConfig> {
    let (prev_log_id, entries) = (last.map(id_of), Vec::new());
    AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None }
}

/// Encodes a [`Request::Introduced`] from an encoded request.
pub(crate) fn introduced(logs: &Logs, request: &[u8]) -> Bytes {
    let mut out = Writer::new();
    roster::write(out.u8(INTRODUCED_REQUEST), logs);
    out.raw(request);
    out.finish().into()
}

/// The response to a [`Request`].
#[derive(Debug)]
pub(crate) enum Response {
    Vote(VoteResponse<TypeConfig>),
    Append(AppendEntriesResponse<TypeConfig>),
    Ack(Ack),
    /// The snapshot was installed or refused; the vote tells which.
    Installed(VoteOf<TypeConfig>),
    Failed(String),
    Logs(Logs),
    Transferred,
    /// The receiver's roster, and its response to the inner request.
    Introduced(Logs, Box<Self>),
}

fn put_id(out: &mut Writer, id: Option<&LogIdOf<TypeConfig>>) {
    let LogId { term, index } = id.map(id_from).unwrap_or_default();
    out.u8(u8::from(id.is_some())).u64(term).u64(index);
}

fn get_id(reader: &mut Reader<'_>) -> Result<Option<LogIdOf<TypeConfig>>, Reason> {
    let is_there = reader.u8()? != 0;
    let id = LogId::new(reader.u64()?, reader.u64()?);
    Ok(is_there.then(|| id_of(id)))
}

fn put_vote(out: &mut Writer, vote: &VoteOf<TypeConfig>) {
    let Vote { term, node, committed } = vote_from(vote);
    out.u64(term).u64(node.unwrap_or(0)).u8(u8::from(committed));
}

fn get_vote(reader: &mut Reader<'_>) -> Result<VoteOf<TypeConfig>, Reason> {
    let vote = Vote::new(reader.u64()?, reader.u64()?);
    let vote = Vote { committed: reader.u8()? != 0, ..vote };
    Ok(vote_of(vote).expect("it names a node"))
}

fn bad(reason: &Reason) -> Error {
    Error::Consensus { action: "decode the message of another node", reason: reason.to_string() }
}

impl Request {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        match self {
            Self::Vote { pre, request } => {
                out.u8(if *pre { 2 } else { 1 });
                put_vote(&mut out, &request.vote);
                put_id(&mut out, request.last_log_id.as_ref());
                out.u8(u8::from(request.leadership_transfer));
            }
            Self::Append(request) => {
                out.u8(3);
                put_vote(&mut out, &request.vote);
                put_id(&mut out, request.prev_log_id.as_ref());
                put_id(&mut out, request.leader_commit.as_ref());
                out.u32(request.entries.len() as u32);
                for entry in request.entries.iter().map(entry_from) {
                    out.u64(entry.id.term).u64(entry.id.index).bytes(&entry.payload);
                }
            }
            Self::Offer { vote, meta } => {
                out.u8(4);
                put_vote(&mut out, vote);
                out.bytes(&meta.encode());
            }
            Self::Chunk(chunk) => {
                out.u8(5).bytes(&chunk.encode());
            }
            Self::Install { vote } => {
                out.u8(6);
                put_vote(&mut out, vote);
            }
            Self::Logs(logs) => roster::write(out.u8(7), logs),
            Self::Transfer(request) => {
                out.u8(8);
                put_vote(&mut out, request.from_leader());
                out.u64(*request.to_node_id());
                put_id(&mut out, request.last_log_id());
            }
            Self::Introduced(logs, request) => return introduced(logs, &request.encode()),
        }
        out.finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader::new(bytes);
        let request = if bytes.first() == Some(&INTRODUCED_REQUEST) {
            let logs = reader.u8().and_then(|_| roster::read(&mut reader));
            Self::Introduced(logs.map_err(|reason| bad(&reason))?, Self::read(&mut reader)?.into())
        } else {
            Self::read(&mut reader)?
        };
        reader.finish().map_err(|reason| bad(&reason))?;
        Ok(request)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let bad = |reason: Reason| bad(&reason);
        Ok(match reader.u8().map_err(bad)? {
            kind @ (1 | 2) => {
                let vote = get_vote(reader).map_err(bad)?;
                let mut request = VoteRequest::new(vote, get_id(reader).map_err(bad)?);
                request.leadership_transfer = reader.u8().map_err(bad)? != 0;
                Self::Vote { pre: kind == 2, request }
            }
            3 => {
                let vote = get_vote(reader).map_err(bad)?;
                let (prev_log_id, leader_commit) =
                    (get_id(reader).map_err(bad)?, get_id(reader).map_err(bad)?);
                let count = reader.count("entries", 20).map_err(bad)?;
                let mut entries = Vec::with_capacity(count);
                for _ in 0..count {
                    let id = LogId::new(reader.u64().map_err(bad)?, reader.u64().map_err(bad)?);
                    let payload = Bytes::copy_from_slice(reader.bytes().map_err(bad)?);
                    entries.push(entry_of(&Entry { id, payload })?);
                }
                Self::Append(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
            }
            4 => {
                let vote = get_vote(reader).map_err(bad)?;
                let meta = SnapshotMeta::decode(reader.bytes().map_err(bad)?).map_err(bad)?;
                Self::Offer { vote, meta }
            }
            5 => Self::Chunk(Chunk::decode(reader.bytes().map_err(bad)?).map_err(bad)?),
            6 => Self::Install { vote: get_vote(reader).map_err(bad)? },
            7 => Self::Logs(roster::read(reader).map_err(bad)?),
            8 => {
                let (from, to) = (get_vote(reader).map_err(bad)?, reader.u64().map_err(bad)?);
                let last = get_id(reader).map_err(bad)?;
                Self::Transfer(TransferLeaderRequest::new(from, to, last))
            }
            found => return Err(bad(Reason::Unknown { what: "request", found: u64::from(found) })),
        })
    }
}

impl Response {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        match self {
            Self::Vote(response) => {
                out.u8(1).u8(u8::from(response.vote_granted));
                put_vote(&mut out, &response.vote);
                put_id(&mut out, response.last_log_id.as_ref());
            }
            Self::Append(AppendEntriesResponse::Success) => drop(out.u8(2)),
            Self::Append(AppendEntriesResponse::PartialSuccess(id)) => {
                out.u8(3);
                put_id(&mut out, id.as_ref());
            }
            Self::Append(AppendEntriesResponse::Conflict) => drop(out.u8(4)),
            Self::Append(AppendEntriesResponse::HigherVote(vote)) => {
                out.u8(5);
                put_vote(&mut out, vote);
            }
            Self::Ack(ack) => drop(out.u8(6).u64(ack.next).u8(u8::from(ack.complete))),
            Self::Installed(vote) => {
                out.u8(7);
                put_vote(&mut out, vote);
            }
            Self::Failed(reason) => drop(out.u8(8).bytes(reason.as_bytes())),
            Self::Logs(logs) => roster::write(out.u8(9), logs),
            Self::Transferred => drop(out.u8(10)),
            Self::Introduced(logs, response) => {
                roster::write(out.u8(INTRODUCED_RESPONSE), logs);
                out.raw(&response.encode());
            }
        }
        out.finish().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader::new(bytes);
        let response = if bytes.first() == Some(&INTRODUCED_RESPONSE) {
            let logs = reader.u8().and_then(|_| roster::read(&mut reader));
            logs.and_then(|logs| Ok(Self::Introduced(logs, Self::read(&mut reader)?.into())))
        } else {
            Self::read(&mut reader)
        };
        let response = response.map_err(|reason| bad(&reason))?;
        reader.finish().map_err(|reason| bad(&reason))?;
        Ok(response)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        Ok(match reader.u8()? {
            1 => {
                let granted = reader.u8()? != 0;
                let vote = get_vote(reader)?;
                Self::Vote(VoteResponse::new(vote, get_id(reader)?, granted))
            }
            2 => Self::Append(AppendEntriesResponse::Success),
            3 => Self::Append(AppendEntriesResponse::PartialSuccess(get_id(reader)?)),
            4 => Self::Append(AppendEntriesResponse::Conflict),
            5 => Self::Append(AppendEntriesResponse::HigherVote(get_vote(reader)?)),
            6 => Self::Ack(Ack { next: reader.u64()?, complete: reader.u8()? != 0 }),
            7 => Self::Installed(get_vote(reader)?),
            8 => Self::Failed(String::from_utf8_lossy(reader.bytes()?).into_owned()),
            9 => Self::Logs(roster::read(reader)?),
            10 => Self::Transferred,
            found => return Err(Reason::Unknown { what: "answer", found: u64::from(found) }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Payload;

    #[test]
    fn what_is_said_is_understood() {
        let vote = vote_of(Vote { committed: true, ..Vote::new(3, 1) }).unwrap();
        let id = |index| Some(id_of(LogId::new(2, index)));
        let entries = [Payload::Nothing, Payload::Command(Bytes::from_static(b"x"))];
        let entries = (5..).zip(entries).map(|(index, payload)| {
            entry_of(&Entry { id: LogId::new(2, index), payload: payload.encode() }).unwrap()
        });
        let entries = entries.collect();
        let append =
            AppendEntriesRequest { vote, prev_log_id: id(4), entries, leader_commit: None };
        let requests = [
            Request::Vote { pre: true, request: VoteRequest::new(vote, id(9)) },
            Request::Append(append),
            Request::Offer { vote, meta: SnapshotMeta::default() },
            Request::Chunk(Chunk::new([1; 16], 3, 0, Bytes::from(vec![1; 4096]))),
            Request::Install { vote },
            Request::Logs(Logs::from([(1, [7; 16])])),
            Request::Transfer(TransferLeaderRequest::new(vote, 3, id(9))),
            Request::Introduced(Logs::from([(1, [7; 16])]), Request::Install { vote }.into()),
        ];
        let nested = introduced(&Logs::new(), &requests[7].encode());
        assert!(Request::decode(&nested).is_err());
        for request in requests {
            let bytes = request.encode();
            let again = Request::decode(&bytes).unwrap();
            assert_eq!(format!("{again:?}"), format!("{request:?}"));
            for len in 0..bytes.len() {
                assert!(Request::decode(&bytes[..len]).is_err(), "{len} bytes of {request:?}");
            }
        }
        for response in [
            Response::Vote(VoteResponse::new(vote, None, true)),
            Response::Append(AppendEntriesResponse::PartialSuccess(id(3))),
            Response::Append(AppendEntriesResponse::HigherVote(vote)),
            Response::Ack(Ack { next: 9, complete: true }),
            Response::Installed(vote),
            Response::Failed("no".to_owned()),
            Response::Logs(Logs::from([(1, [7; 16])])),
            Response::Transferred,
            Response::Introduced(Logs::from([(1, [7; 16])]), Response::Transferred.into()),
        ] {
            let again = Response::decode(&response.encode()).unwrap();
            assert_eq!(format!("{again:?}"), format!("{response:?}"));
        }
    }
}
