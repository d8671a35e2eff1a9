//! Messages between members: a kind, the cluster, and fields.

use crate::cluster::change::Change;
use crate::cluster::copies::Copies;
use crate::cluster::leader::evaluator::Kind;
use crate::store::Digest;
use bytes::Bytes;
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};
use std::collections::BTreeMap;

/// Id of a cluster, chosen when it is founded.
pub(crate) type ClusterId = [u8; 16];

/// The message with which a member introduces itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Hello {
    pub id: u64,
    pub address: String,
    /// The founder addresses that the sender was started with.
    pub founders: Vec<String>,
    /// The sender's cluster; `None` before it belongs to one.
    pub cluster: Option<ClusterId>,
    /// True if the sender started with an existing store and is still founding a cluster on it.
    pub has_store: bool,
}

/// The statement that the receiver's address belongs to a member of the sender's cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    pub cluster: ClusterId,
    /// Id and address of the sender.
    pub from: u64,
    pub address: String,
    /// True if the sender leads a majority.
    pub leads: bool,
}

/// A member's answer to a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Probed {
    pub id: u64,
    /// The member's wall time in milliseconds since 1970.
    pub wall_ms: u64,
    pub labels: BTreeMap<String, String>,
    /// True if the answering member is the leader and the asking member is not in the membership.
    pub is_stranger: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    /// A request of [`crate::consensus::Transport`] to the node `target`.
    Raft { cluster: ClusterId, target: u64, request: Bytes },
    /// Introduces the sender. The answer is [`Answer::Hello`].
    Hello(Hello),
    /// Requests for the leader. The answer is [`Answer::Ran`].
    Run { cluster: ClusterId, requests: Vec<(Kind, Bytes)> },
    /// An empty member asks to take part. The answer is [`Answer::Joins`].
    Join(Hello),
    /// The answer is [`Answer::Done`] or [`Answer::Replaced`].
    Claim(Claim),
    /// Asks the leader how many followers have the entry `index`. The answer is [`Answer::Copies`].
    Copies { cluster: ClusterId, index: u64, wanted: u32, within_ms: u32 },
    /// A change for the leader. The answer is [`Answer::Done`].
    Change { cluster: ClusterId, change: Change },
    /// Asks for a member's time and labels. The answer is [`Answer::Probed`].
    Probe { cluster: ClusterId, from: u64 },
    /// Messages for the application. The answer is [`Answer::Done`].
    Tell { cluster: ClusterId, messages: Vec<Bytes> },
    /// Asks for the digest of the rows at the entry `index`. The answer is [`Answer::Digest`].
    Digest { cluster: ClusterId, index: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    Raft(Bytes),
    Hello(Hello),
    /// One outcome for each request.
    Ran(Vec<Outcome>),
    /// The member belongs to this cluster, or soon will.
    Joins(ClusterId),
    /// The receiver's cluster was made from the store of the sender's cluster, and has taken its place.
    Replaced,
    Copies(Copies),
    Done,
    Refused(String),
    /// The request should be retried shortly.
    Later(String),
    Probed(Probed),
    Digest(Digest),
}

/// Outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The answer, and the index of an entry that includes the effects of the request.
    Done(Bytes, u64),
    /// The request had no effect, because the leader's disk is nearly full.
    DiskLow,
    /// The request definitely had no effect, and may be retried.
    NotDone,
    /// The request may have been applied, or may be applied later.
    Unknown,
}

impl Hello {
    fn write(&self, out: &mut Writer) {
        out.u64(self.id).bytes(self.address.as_bytes());
        out.u8(u8::from(self.cluster.is_some())).raw(&self.cluster.unwrap_or_default());
        out.u8(u8::from(self.has_store)).u32(self.founders.len() as u32);
        for address in &self.founders {
            out.bytes(address.as_bytes());
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let (id, address) = (reader.u64()?, text(reader)?);
        let cluster = (reader.u8()? != 0, reader.array()?);
        let has_store = reader.u8()? != 0;
        let count = reader.count("members", 4)?;
        let founders = (0..count).map(|_| text(reader)).collect::<Result<_, _>>()?;
        Ok(Self { id, address, founders, cluster: cluster.0.then_some(cluster.1), has_store })
    }
}

pub(crate) fn text(reader: &mut Reader<'_>) -> Result<String, Reason> {
    Ok(String::from_utf8_lossy(reader.bytes()?).into_owned())
}

fn bytes(reader: &mut Reader<'_>) -> Result<Bytes, Reason> {
    Ok(Bytes::copy_from_slice(reader.bytes()?))
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        match self {
            Self::Raft { cluster, target, request } => {
                out.u8(1).raw(cluster).u64(*target).bytes(request);
            }
            Self::Hello(hello) => hello.write(out.u8(2)),
            Self::Run { cluster, requests } => {
                out.u8(3).raw(cluster).u32(requests.len() as u32);
                for (kind, request) in requests {
                    out.u8(u8::from(*kind == Kind::Own)).bytes(request);
                }
            }
            Self::Join(hello) => hello.write(out.u8(4)),
            Self::Claim(Claim { cluster, from, address, leads }) => {
                out.u8(32).raw(cluster).u64(*from).bytes(address.as_bytes()).u8(u8::from(*leads));
            }
            Self::Copies { cluster, index, wanted, within_ms } => {
                out.u8(33).raw(cluster).u64(*index).u32(*wanted).u32(*within_ms);
            }
            Self::Change { cluster, change } => {
                let (kind, address) = match change {
                    Change::Add { address, votes: true } => (1, address),
                    Change::Add { address, votes: false } => (2, address),
                    Change::Remove { address } => (3, address),
                    Change::Lead { address } => (4, address),
                };
                out.u8(5).raw(cluster).u8(kind).bytes(address.as_bytes());
            }
            Self::Probe { cluster, from } => drop(out.u8(6).raw(cluster).u64(*from)),
            Self::Tell { cluster, messages } => {
                out.u8(7).raw(cluster).u32(messages.len() as u32);
                for message in messages {
                    out.bytes(message);
                }
            }
            Self::Digest { cluster, index } => drop(out.u8(8).raw(cluster).u64(*index)),
        }
        out.finish()
    }

    pub(crate) fn decode(frame: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(frame);
        let message = match reader.u8()? {
            1 => Self::Raft {
                cluster: reader.array()?,
                target: reader.u64()?,
                request: bytes(&mut reader)?,
            },
            2 => Self::Hello(Hello::read(&mut reader)?),
            3 => {
                let cluster = reader.array()?;
                let count = reader.count("requests", 4)?;
                let request = |_| {
                    let kind = if reader.u8()? == 0 { Kind::Application } else { Kind::Own };
                    Ok((kind, bytes(&mut reader)?))
                };
                let requests = (0..count).map(request).collect::<Result<_, Reason>>()?;
                Self::Run { cluster, requests }
            }
            4 => Self::Join(Hello::read(&mut reader)?),
            32 => Self::Claim(Claim {
                cluster: reader.array()?,
                from: reader.u64()?,
                address: text(&mut reader)?,
                leads: reader.u8()? != 0,
            }),
            33 => Self::Copies {
                cluster: reader.array()?,
                index: reader.u64()?,
                wanted: reader.u32()?,
                within_ms: reader.u32()?,
            },
            5 => {
                let (cluster, kind, address) = (reader.array()?, reader.u8()?, text(&mut reader)?);
                let change = match kind {
                    1 | 2 => Change::Add { address, votes: kind == 1 },
                    3 => Change::Remove { address },
                    4 => Change::Lead { address },
                    found => return Err(Reason::Unknown { what: "change", found: found.into() }),
                };
                Self::Change { cluster, change }
            }
            6 => Self::Probe { cluster: reader.array()?, from: reader.u64()? },
            7 => {
                let (cluster, count) = (reader.array()?, reader.count("messages", 4)?);
                let messages = (0..count).map(|_| bytes(&mut reader)).collect::<Result<_, _>>()?;
                Self::Tell { cluster, messages }
            }
            8 => Self::Digest { cluster: reader.array()?, index: reader.u64()? },
            found => return Err(Reason::Unknown { what: "message", found: found.into() }),
        };
        reader.finish()?;
        Ok(message)
    }
}

impl Answer {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        match self {
            Self::Raft(answer) => drop(out.u8(1).bytes(answer)),
            Self::Hello(hello) => hello.write(out.u8(2)),
            Self::Ran(outcomes) => {
                out.u8(3).u32(outcomes.len() as u32);
                for outcome in outcomes {
                    match outcome {
                        Outcome::Done(answer, index) => drop(out.u8(1).bytes(answer).u64(*index)),
                        Outcome::DiskLow => drop(out.u8(4)),
                        Outcome::NotDone => drop(out.u8(2)),
                        Outcome::Unknown => drop(out.u8(3)),
                    }
                }
            }
            Self::Joins(cluster) => drop(out.u8(4).raw(cluster)),
            Self::Replaced => drop(out.u8(32)),
            Self::Copies(Copies { index, count, coming }) => {
                out.u8(33).u64(*index).u32(*count).u32(*coming);
            }
            Self::Refused(why) => drop(out.u8(5).bytes(why.as_bytes())),
            Self::Later(why) => drop(out.u8(9).bytes(why.as_bytes())),
            Self::Done => drop(out.u8(6)),
            Self::Probed(Probed { id, wall_ms, labels, is_stranger }) => {
                out.u8(7)
                    .u64(*id)
                    .u64(*wall_ms)
                    .u8(u8::from(*is_stranger))
                    .u32(labels.len() as u32);
                for (name, value) in labels {
                    out.bytes(name.as_bytes()).bytes(value.as_bytes());
                }
            }
            Self::Digest(Digest { rows, hash }) => {
                out.u8(8).u64(*rows).raw(&hash.to_le_bytes());
            }
        }
        out.finish()
    }

    pub(crate) fn decode(frame: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(frame);
        let answer = match reader.u8()? {
            1 => Self::Raft(bytes(&mut reader)?),
            2 => Self::Hello(Hello::read(&mut reader)?),
            3 => {
                let count = reader.count("outcomes", 1)?;
                let outcome = |_| -> Result<Outcome, Reason> {
                    Ok(match reader.u8()? {
                        1 => Outcome::Done(bytes(&mut reader)?, reader.u64()?),
                        2 => Outcome::NotDone,
                        3 => Outcome::Unknown,
                        4 => Outcome::DiskLow,
                        found => {
                            return Err(Reason::Unknown { what: "outcome", found: found.into() });
                        }
                    })
                };
                Self::Ran((0..count).map(outcome).collect::<Result<_, _>>()?)
            }
            4 => Self::Joins(reader.array()?),
            32 => Self::Replaced,
            33 => Self::Copies(Copies {
                index: reader.u64()?,
                count: reader.u32()?,
                coming: reader.u32()?,
            }),
            5 => Self::Refused(text(&mut reader)?),
            9 => Self::Later(text(&mut reader)?),
            6 => Self::Done,
            7 => {
                let (id, wall_ms, is_stranger) = (reader.u64()?, reader.u64()?, reader.u8()? != 0);
                let count = reader.count("labels", 8)?;
                let label = |_| Ok((text(&mut reader)?, text(&mut reader)?));
                let labels = (0..count).map(label).collect::<Result<_, Reason>>()?;
                Self::Probed(Probed { id, wall_ms, labels, is_stranger })
            }
            8 => Self::Digest(Digest {
                rows: reader.u64()?,
                hash: u128::from_le_bytes(reader.array()?),
            }),
            found => return Err(Reason::Unknown { what: "answer", found: found.into() }),
        };
        reader.finish()?;
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_answers_are_what_they_were() {
        let (cluster, request) = ([7; 16], Bytes::from_static(b"x"));
        let hello = |cluster| Hello {
            id: 3,
            address: "a:1".to_owned(),
            founders: vec!["a:1".to_owned(), "b:1".to_owned()],
            cluster,
            has_store: true,
        };
        for message in [
            Message::Raft { cluster, target: 9, request: request.clone() },
            Message::Hello(hello(None)),
            Message::Run {
                cluster,
                requests: vec![(Kind::Own, request.clone()), (Kind::Application, Bytes::new())],
            },
            Message::Probe { cluster, from: 4 },
            Message::Tell { cluster, messages: vec![request.clone()] },
            Message::Digest { cluster, index: 5 },
            Message::Join(hello(Some(cluster))),
            Message::Claim(Claim { cluster, from: 4, address: "a:1".to_owned(), leads: true }),
            Message::Copies { cluster, index: 5, wanted: 2, within_ms: 9 },
            Message::Change {
                cluster,
                change: Change::Add { address: "d:1".to_owned(), votes: false },
            },
            Message::Change { cluster, change: Change::Lead { address: "a:1".to_owned() } },
        ] {
            let frame = message.encode();
            assert_eq!(Message::decode(&frame), Ok(message));
            for len in 0..frame.len() {
                assert!(Message::decode(&frame[..len]).is_err(), "{len} bytes");
            }
        }
        for answer in [
            Answer::Raft(request.clone()),
            Answer::Hello(hello(None)),
            Answer::Ran(vec![
                Outcome::Done(request, 8),
                Outcome::NotDone,
                Outcome::DiskLow,
                Outcome::Unknown,
            ]),
            Answer::Probed(Probed {
                id: 1,
                wall_ms: 2,
                labels: [("a".to_owned(), "b".to_owned())].into(),
                is_stranger: true,
            }),
            Answer::Digest(Digest { rows: 3, hash: 4 }),
            Answer::Joins(cluster),
            Answer::Replaced,
            Answer::Copies(Copies { index: 5, count: 2, coming: 1 }),
            Answer::Refused("no".to_owned()),
            Answer::Done,
            Answer::Later("soon".to_owned()),
        ] {
            let frame = answer.encode();
            assert_eq!(Answer::decode(&frame), Ok(answer));
            assert!(Answer::decode(&frame[..frame.len() - 1]).is_err());
        }
    }
}
