//! The encodings of states, requests and answers. `docs/internals/GROUPS.md` has the rules; each value has only one encoding.

use crate::hash_slots::HashSlots;
use crate::map::{GroupId, Map, Owner};
use crate::moves::{Ended, Ending, Incoming, MoveId, Outgoing, Stage};
use crate::roster::{Group, Known, Node, Report, Standing};
use crate::state::State;
use crate::step::Step;
use slotcask_format::bytes::Reader;
use slotcask_format::field::{Field, Protocol, Sink};
use slotcask_format::{Reason, field, fields, kinds};

/// The first bytes of a state and of an answer.
const VERSION: [u8; 2] = *b"G1";

/// The first bytes of a request. Among the requests of the Redis server, they mean a kind that earlier releases refuse.
const REQUEST: [u8; 2] = [0, 13];

/// The table of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// The owner rows of large values. A purge also deletes timer rows there.
    Meta,
    /// The parts of large values.
    Parts,
    /// The keys of database 0.
    Keys,
}

/// A row that a step writes or deletes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Its table.
    pub table: Table,
    /// Its key.
    pub key: Vec<u8>,
    /// `None` deletes the row.
    pub value: Option<Vec<u8>>,
    /// Its expiry time in milliseconds since 1970.
    pub expires_ms: Option<u64>,
}

/// A step with its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The step.
    pub step: Step,
    /// The rows of a chunk or a purge.
    pub rows: Vec<Row>,
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Answer {
    /// The step is committed.
    Done { report: Option<Box<Report>> },
    /// The step may succeed later.
    Later { reason: String },
    /// The step has no effect.
    Refused { reason: String },
}

/// The protocol between groups, and of their states.
pub(crate) enum Wire {}

impl Protocol for Wire {
    const IS_STRICT: bool = true;
    const ITEM_SIZE_MIN: usize = 4;
}

fn decode_after<T: Field<Wire>>(start: [u8; 2], bytes: &[u8]) -> Result<T, Reason> {
    let (supported, found) = (u16::from_le_bytes(start), Reader::new(bytes).u16()?);
    if found != supported {
        return Err(Reason::Version { supported, found });
    }
    T::decode(&bytes[start.len()..])
}

macro_rules! formats {
    ($($name:ident $start:ident)*) => {$(
        impl $name {
            /// Encodes the value.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                let mut out = $start.to_vec();
                self.write(&mut out);
                out
            }

            /// Decodes a value.
            ///
            /// # Errors
            /// The first rule that the bytes violate.
            pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
                decode_after($start, bytes)
            }
        }
    )*};
}
formats! { State VERSION Request REQUEST Answer VERSION }

impl Request {
    /// Returns whether a request to a leader is meant for its group.
    #[must_use]
    pub fn is_in(bytes: &[u8]) -> bool {
        bytes.starts_with(&REQUEST)
    }
}

const fn unknown(what: &'static str) -> Reason {
    Reason::Unknown { what, found: 0 }
}

impl<T: Field<Wire>> Field<Wire> for Option<T> {
    fn write(&self, out: &mut impl Sink<Wire>) {
        self.is_some().write(out);
        self.iter().for_each(|value| value.write(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        Wire::read::<bool>(reader)?.then(|| T::read(reader)).transpose()
    }
}

field!([GroupId], |id, out| id.0.write(out), |reader| reader.u64().map(Self));
field!([Box<Report>], |it, out| (**it).write(out), |reader| Report::read(reader).map(Self::new));
field!([HashSlots], |it, out| Field::write_list(it.ranges(), out), |reader| {
    let ranges: Vec<(u16, u16)> = Wire::read(reader)?;
    Self::new(ranges.clone()).filter(|it| it.ranges() == ranges).ok_or(unknown("hash slots"))
});
field!([Map], |it, out| it.0.write(out), |reader| {
    Some(Self(Wire::read(reader)?)).filter(Self::is_valid).ok_or(unknown("map of hash slots"))
});

fields! {
    Owner { epoch, group }
    Node { id, address, host, port, is_up }
    Group { id, cluster, standing, users, nodes }
    Known { map, groups, removed }
    MoveId { origin, generation, source, target, epoch }
    Outgoing { id, hash_slots, stage, began_ms, changed_ms }
    Incoming { id, hash_slots, chunks, is_complete }
    Ended { outgoing, ending, reason }
    Report { origin, generation, own, is_empty, silent, last_epoch, outgoing, incoming, known }
    State {
        version, origin, id, cluster, generation, is_held, known, last_epoch, outgoing, incoming, strays,
        strays_version, history
    }
    Row { table, key, value, expires_ms }
    Request { step, rows }
}

kinds! { Table, "Table": 1 => Meta, 2 => Parts, 3 => Keys, }
kinds! { Standing, "Standing": 1 => Serving, 2 => Held, 3 => Restored, 4 => Silent, }
kinds! { Stage, "Stage": 1 => Requested, 2 => Copying, 3 => Closing, 4 => Frozen, 5 => Given, }
kinds! { Ending, "Ending": 1 => Success, 2 => Failed, 3 => Cancelled, }
kinds! { Answer, "Answer": 1 => Done { report }, 2 => Later { reason }, 3 => Refused { reason }, }
kinds! { Step, "Step":
    1 => Look { digest },
    2 => Hear { report },
    3 => Silence { group },
    4 => Found { cluster },
    5 => Join { cluster, report },
    6 => Leave { cluster },
    7 => Move { target, hash_slots },
    8 => Advance { epoch, stage },
    9 => End { epoch, ending, reason },
    10 => Begin { id, hash_slots, now_ms },
    11 => Chunk { id, number, is_last },
    12 => Take { id, hash_slots, given_ms },
    13 => Purge { version, is_last },
    14 => Hold { cluster, generation },
    15 => Resume { cluster, generation, origin, known },
    16 => Claim { cluster, id, report },
}
