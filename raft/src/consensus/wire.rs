//! Encoding of requests and responses between nodes: a kind, then fields. The transport adds lengths and checksums.

use crate::consensus::adapter::{
    Proposal, TypeConfig, entry_from, entry_of, id_from, id_of, vote_from, vote_of,
};
use crate::consensus::roster::Logs;
use crate::error::{Error, failed};
use crate::ids::{Entry, LogId, Vote};
use crate::machine::{Ack, Chunk, SnapshotMeta};
use crate::store::Payload;
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use slotcask_format::bytes::Reader;
use slotcask_format::field::{Field, Protocol, Sink, write_len};
use slotcask_format::{Reason, Seed, StoreId, field, fields, kinds};

/// The protocol between members, and of their small files.
pub(crate) enum Wire {}

impl Protocol for Wire {
    const IS_STRICT: bool = false;
    const ITEM_SIZE_MIN: usize = 1;
}

/// A request to another node.
#[derive(Debug)]
pub(crate) enum Request {
    Vote {
        pre: bool,
        request: VoteRequest<TypeConfig>,
        /// The leader of the previous term has asked the sender to take over.
        is_transfer: bool,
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
    [&[INTRODUCED_REQUEST][..], &Wire::encode(logs), request].concat().into()
}

/// The response to a [`Request`].
#[derive(Debug)]
pub(crate) enum Response {
    Vote(VoteResponse<TypeConfig>),
    Append(Appended),
    Ack(Ack),
    /// The snapshot was installed or refused; the vote tells which.
    Installed(VoteOf<TypeConfig>),
    Failed(String),
    Logs(Logs),
    Transferred,
    /// The receiver's roster, and its response to the inner request.
    Introduced(Logs, Box<Self>),
}

/// The response to a [`Request::Append`]. Unlike openraft's result, it repeats no id of the request.
#[derive(Debug)]
pub(crate) enum Appended {
    Success,
    /// The receiver has only the entries up to this one.
    PartialSuccess(Option<LogIdOf<TypeConfig>>),
    /// The receiver lacks the entry before those of the request.
    Conflict,
    HigherVote(VoteOf<TypeConfig>),
}

kinds! { Request, "request":
    1 => Vote { request, is_transfer; pre: false },
    2 => Vote { request, is_transfer; pre: true },
    3 => Append(request),
    4 => Offer { vote, meta },
    5 => Chunk(chunk),
    6 => Install { vote },
    7 => Logs(logs),
    8 => Transfer(request),
    9 => Introduced(logs, request),
}

kinds! { Response, "answer":
    1 => Vote(response),
    6 => Ack(ack),
    7 => Installed(vote),
    8 => Failed(reason),
    9 => Logs(logs),
    10 => Transferred,
    11 => Introduced(logs, response),
    else Append
}

kinds! { Appended, "answer":
    2 => Success,
    3 => PartialSuccess(id),
    4 => Conflict,
    5 => HigherVote(vote),
}

fields! {
    VoteResponse<TypeConfig> { vote_granted, vote, last_log_id }
    AppendEntriesRequest<TypeConfig> { vote, prev_log_id, leader_commit, entries }
    Ack { next, complete }
    LogId { term, index }
}

field!([Bytes], |it, out| u8::write_list(it, out), |reader| reader
    .bytes()
    .map(Self::copy_from_slice));
field!([Chunk], |it, out| it.encode().write(out), |reader| Self::decode(reader.bytes()?));
field!([SnapshotMeta], |it, out| it.encode().write(out), |reader| Self::decode(reader.bytes()?));
field!([Box<Request>], |it, out| (**it).write(out), |reader| inner(reader, INTRODUCED_REQUEST));
field!([Box<Response>], |it, out| (**it).write(out), |reader| inner(reader, INTRODUCED_RESPONSE));

/// Reads the message inside an introduction, which must not be another introduction.
fn inner<T: Field<Wire>>(reader: &mut Reader<'_>, introduced: u8) -> Result<Box<T>, Reason> {
    if reader.clone().u8()? == introduced {
        return Err(Reason::Unknown { what: "introduced message", found: introduced.into() });
    }
    T::read(reader).map(Box::new)
}

field!(
    [Option<LogIdOf<TypeConfig>>],
    |id, out| (id.is_some(), id.as_ref().map(id_from).unwrap_or_default()).write(out),
    |reader| Wire::read(reader).map(|(is_there, id)| bool::then(is_there, || id_of(id)))
);

field!(
    [VoteOf<TypeConfig>],
    |vote, out| {
        let Vote { term, node, committed } = vote_from(vote);
        ((term, node.unwrap_or(0)), committed).write(out)
    },
    |reader| {
        let ((term, node), committed) = Wire::read(reader)?;
        Ok(vote_of(Vote { committed, ..Vote::new(term, node) }).expect("it names a node"))
    }
);

field!([VoteRequest<TypeConfig>], |it, out| (it.vote, it.last_log_id).write(out), |reader| {
    Wire::read(reader).map(|(vote, last)| Self::new(vote, last))
});

field!(
    [TransferLeaderRequest<TypeConfig>],
    |it, out| ((*it.from_leader(), *it.to_node_id()), it.last_log_id().copied()).write(out),
    |reader| Wire::read(reader).map(|((from, to), last)| Self::new(from, to, last))
);

impl Field<Wire> for EntryOf<TypeConfig> {
    fn write(&self, out: &mut impl Sink<Wire>) {
        id_from(&self.log_id).write(out);
        let EntryPayload::Normal(Proposal(command)) = &self.payload else {
            return entry_from(self).payload.write(out);
        };
        // A command may be long, so it is not copied into a payload first.
        write_len(1 + command.len(), out);
        out.put(&[Payload::COMMAND]);
        out.put(command);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let entry = Entry { id: Wire::read(reader)?, payload: Wire::read(reader)? };
        let found = entry.payload.first().map_or(0, |kind| u64::from(*kind));
        let what = match Payload::decode(&entry.payload) {
            Ok(_) => "form of the members of a group, in an entry of kind",
            Err(_) => "entry (a newer build wrote it, update this node) of kind",
        };
        entry_of(&entry).map_err(|_| Reason::Unknown { what, found })
    }
}

/// Encodes a small file: its magic, its content, and a checksum.
pub(crate) fn seal(magic: u32, content: &impl Field<Wire>) -> Vec<u8> {
    let mut bytes = magic.to_le_bytes().to_vec();
    content.write(&mut bytes);
    bytes.extend_from_slice(&checksum(magic, &bytes).to_le_bytes());
    bytes
}

/// Reverses [`seal`], and ignores any bytes after the checksum. `what` names the file in errors.
pub(crate) fn unseal<T: Field<Wire>>(
    magic: u32,
    what: &'static str,
    bytes: &[u8],
) -> Result<T, Reason> {
    let mut reader = Reader::new(bytes);
    let found = reader.u32()?;
    if found != magic {
        return Err(Reason::Magic { expected: magic, found });
    }
    let content = T::read(&mut reader)?;
    let expected = checksum(magic, &bytes[..bytes.len() - reader.remaining()]);
    if reader.u64()? == expected { Ok(content) } else { Err(Reason::Checksum { what }) }
}

fn checksum(magic: u32, bytes: &[u8]) -> u64 {
    Seed::store(StoreId([0; 16])).narrow(magic, 0).checksum(bytes)
}

/// The error for a message that cannot be read.
pub(crate) fn unreadable(reason: &Reason) -> Error {
    failed("decode the message of another node", reason)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            Request::Vote { pre: true, request: VoteRequest::new(vote, id(9)), is_transfer: false },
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
            Response::Append(Appended::PartialSuccess(id(3))),
            Response::Append(Appended::HigherVote(vote)),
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
