//! Messages between members: a kind, the cluster, and fields.

use crate::cluster::change::Change;
use crate::cluster::copies::Copies;
use crate::cluster::leader::job::Kind;
use crate::consensus::wire::Wire;
use crate::store::Digest;
use bytes::Bytes;
use slotcask_format::field::Protocol;
use slotcask_format::{field, fields, kinds};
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
    /// A request of another cluster for the leader's application. The answer is [`Answer::Ran`].
    Pass { request: Bytes },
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

kinds! { Message, "message":
    1 => Raft { cluster, target, request },
    2 => Hello(hello),
    3 => Run { cluster, requests },
    4 => Join(hello),
    5 => Change { cluster, change },
    6 => Probe { cluster, from },
    7 => Tell { cluster, messages },
    8 => Digest { cluster, index },
    32 => Claim(claim),
    33 => Copies { cluster, index, wanted, within_ms },
    34 => Pass { request },
}

kinds! { Answer, "answer":
    1 => Raft(answer),
    2 => Hello(hello),
    3 => Ran(outcomes),
    4 => Joins(cluster),
    5 => Refused(why),
    6 => Done,
    7 => Probed(probed),
    8 => Digest(digest),
    9 => Later(why),
    32 => Replaced,
    33 => Copies(copies),
}

kinds! { Change, "change":
    1 => Add { address; votes: true },
    2 => Add { address; votes: false },
    3 => Remove { address },
    4 => Lead { address },
}

kinds! { Outcome, "outcome":
    1 => Done(answer, index),
    2 => NotDone,
    3 => Unknown,
    4 => DiskLow,
}

fields! {
    Hello { id, address, cluster, has_store, founders }
    Claim { cluster, from, address, leads }
    Probed { id, wall_ms, is_stranger, labels }
    Copies { index, count, coming }
    Digest { rows, hash }
}

field!([Kind], |kind, out| (*kind == Self::Own).write(out), |reader| {
    Ok(if Wire::read(reader)? { Self::Own } else { Self::Application })
});

field!(
    [Option<ClusterId>],
    |id, out| (id.is_some(), id.unwrap_or_default()).write(out),
    |reader| Wire::read(reader).map(|(is_there, id)| bool::then_some(is_there, id))
);

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::field::Field;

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
