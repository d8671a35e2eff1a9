//! The encodings of states, requests and answers. `docs/internals/GROUPS.md` has the rules; each value has only one encoding.

use crate::hash_slots::HashSlots;
use crate::map::{GroupId, Map, Owner};
use crate::moves::{Ended, Ending, Incoming, MoveId, Outgoing, Stage};
use crate::roster::{Group, Known, Node, Report, Standing};
use crate::state::State;
use crate::step::Step;
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};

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

pub(crate) trait Wire: Sized {
    fn write(&self, out: &mut Writer);
    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason>;
}

pub(crate) fn encode(value: &impl Wire) -> Vec<u8> {
    encode_after(&[], value)
}

fn encode_after(start: &[u8], value: &impl Wire) -> Vec<u8> {
    let mut out = Writer::new();
    value.write(out.raw(start));
    out.finish()
}

fn decode_after<T: Wire>(start: [u8; 2], bytes: &[u8]) -> Result<T, Reason> {
    let mut reader = Reader::new(bytes);
    let (supported, found) = (u16::from_le_bytes(start), reader.u16()?);
    if found != supported {
        return Err(Reason::Version { supported, found });
    }
    let value = T::read(&mut reader)?;
    reader.finish().map(|()| value)
}

macro_rules! formats {
    ($($name:ident $start:ident)*) => {$(
        impl $name {
            /// Encodes the value.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                encode_after(&$start, self)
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

/// Implements [`Wire`] by two expressions.
macro_rules! wire {
    ($(<$generic:ident>)? [$type:ty], |$value:ident, $out:ident| $write:expr, |$reader:ident| $read:expr) => {
        impl$(<$generic: Wire>)? Wire for $type {
            fn write(&self, $out: &mut Writer) {
                let $value = self;
                $write;
            }

            fn read($reader: &mut Reader<'_>) -> Result<Self, Reason> {
                $read
            }
        }
    };
}

/// Encodes structs as their fields, in this order.
macro_rules! structs {
    ($($name:ident { $($field:ident),* })*) => {$(
        wire!([$name], |value, out| { $(value.$field.write(out);)* }, |reader| {
            Ok(Self { $($field: Wire::read(reader)?),* })
        });
    )*};
}

/// Encodes an enum as the number of its variant, and then the fields.
macro_rules! kinds {
    ($name:ident: $($number:literal => $variant:ident $({ $($field:ident),* })?,)*) => {
        wire!([$name], |value, out| match value {
            $(Self::$variant $({ $($field),* })? => {
                out.u8($number);
                $($($field.write(out);)*)?
            })*
        }, |reader| match reader.u8()? {
            $($number => Ok(Self::$variant $({ $($field: Wire::read(reader)?),* })?),)*
            found => Err(Reason::Unknown { what: stringify!($name), found: found.into() }),
        });
    };
}

wire!([u16], |value, out| out.u16(*value), |reader| reader.u16());
wire!([u64], |value, out| out.u64(*value), |reader| reader.u64());
wire!([u128], |value, out| out.raw(&value.to_le_bytes()), |it| it.array().map(Self::from_le_bytes));
wire!([GroupId], |value, out| out.u64(value.0), |reader| reader.u64().map(Self));
wire!([Vec<u8>], |value, out| out.bytes(value), |reader| reader.bytes().map(<[u8]>::to_vec));
wire!([bool], |value, out| out.u8(u8::from(*value)), |reader| match reader.u8()? {
    found @ 2.. => Err(Reason::Unknown { what: "flag", found: found.into() }),
    found => Ok(found == 1),
});
wire!([String], |value, out| out.bytes(value.as_bytes()), |reader| {
    Self::from_utf8(Wire::read(reader)?).map_err(|_| unknown("text"))
});
wire!(<T> [Box<T>], |value, out| T::write(value, out), |reader| T::read(reader).map(Self::new));
wire!(<T> [(u16, T)], |value, out| value.1.write(out.u16(value.0)), |reader| {
    Ok((reader.u16()?, T::read(reader)?))
});
wire!(<T> [Option<T>], |value, out| {
    value.is_some().write(out);
    value.iter().for_each(|value| value.write(out));
}, |reader| bool::read(reader)?.then(|| T::read(reader)).transpose());
wire!(<T> [Vec<T>], |value, out| {
    out.u32(value.len() as u32);
    value.iter().for_each(|value| value.write(out));
}, |reader| (0..reader.count("items", 4)?).map(|_| T::read(reader)).collect());
wire!([HashSlots], |value, out| value.ranges().to_vec().write(out), |reader| {
    let ranges = Vec::<(u16, u16)>::read(reader)?;
    Self::new(ranges.clone()).filter(|it| it.ranges() == ranges).ok_or(unknown("hash slots"))
});
wire!([Map], |value, out| value.0.write(out), |reader| {
    Some(Self(Wire::read(reader)?)).filter(Self::is_valid).ok_or(unknown("map of hash slots"))
});

structs! {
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

kinds! { Table: 1 => Meta, 2 => Parts, 3 => Keys, }
kinds! { Standing: 1 => Serving, 2 => Held, 3 => Restored, 4 => Silent, }
kinds! { Stage: 1 => Requested, 2 => Copying, 3 => Closing, 4 => Frozen, 5 => Given, }
kinds! { Ending: 1 => Success, 2 => Failed, 3 => Cancelled, }
kinds! { Answer: 1 => Done { report }, 2 => Later { reason }, 3 => Refused { reason }, }
kinds! { Step:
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
