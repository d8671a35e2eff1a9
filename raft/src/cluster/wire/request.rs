//! Requests that the embedded API sends to the leader, and the leader's refusals.

use crate::cluster::wire::message::text;
use crate::error::Error;
use slotcask::LeaseId;
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_typed::Span;
use std::ops::Bound;
use xxhash_rust::xxh3::Xxh3;

/// The only byte of a request for a read index, which no batch runs. It differs from the first byte of each [`Request`].
pub(crate) const READ_INDEX: u8 = 11;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    /// No-op. Its outcome names an entry by which all expired values are removed or hidden.
    Barrier,
    /// Makes each member retain its state at this entry, for a comparison.
    Digest,
    /// Creates a table if it is missing. `types` names the key and value types of a map, and is empty for a byte table.
    Open {
        table: String,
        types: String,
    },
    /// Applies the writes if all reads have the same result on the leader.
    Commit {
        reads: Vec<Read>,
        writes: Vec<Change>,
    },
    Grant {
        lease: LeaseId,
        ttl_ms: u64,
    },
    /// Renews a lease. The answer is its time to live.
    Renew(LeaseId),
    Revoke(LeaseId),
    /// Lists one lease, or all leases for `None`. The answer has id, time to live and remaining time.
    Leases(Option<LeaseId>),
    /// Lists the table and key of each value attached to a lease.
    Keys(LeaseId),
    /// If the key is absent, grants the lease and attaches the value. The answer is then the fencing token.
    Lock {
        table: String,
        key: Vec<u8>,
        holder: Vec<u8>,
        lease: LeaseId,
        ttl_ms: u64,
    },
}

/// A read of a transaction, with a digest of its result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Read {
    pub table: String,
    pub place: Place,
    pub digest: u128,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Place {
    Value(Vec<u8>),
    Expiry(Vec<u8>),
    /// The first `limit` pairs of a range.
    Range {
        span: Span,
        descending: bool,
        limit: u64,
    },
}

/// A put, or a delete if there is no value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub table: String,
    pub key: Vec<u8>,
    pub value: Option<(Vec<u8>, Life)>,
}

/// Expiry of a new value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Life {
    /// Keep the expiry of the previous value, if there is one.
    pub keeps: bool,
    pub end: End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum End {
    #[default]
    Never,
    /// Milliseconds after the commit.
    After(u64),
    /// Milliseconds since 1970.
    At(u64),
    With(LeaseId),
}

/// Reason why a request had no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// A read is outdated.
    Conflict,
    NoSuchLease(LeaseId),
    LeaseExists(LeaseId),
    /// An expiry time has passed, or is too far away.
    Deadline {
        deadline_ms: u64,
        now_ms: u64,
    },
    TooLarge {
        size: u64,
        max: u64,
    },
    /// The map exists with different types, named here.
    Types(String),
    /// An error of the leader's store.
    Failed(String),
}

/// Digest of a sequence of byte strings.
#[derive(Default)]
pub(crate) struct Hasher(Xxh3);

impl Hasher {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.0.update(&(bytes.len() as u64).to_le_bytes());
        self.0.update(bytes);
    }

    pub(crate) fn finish(&self) -> u128 {
        self.0.digest128()
    }

    /// Digest of a value, or of its absence.
    pub(crate) fn of_value(value: Option<&[u8]>) -> u128 {
        value.map_or(0, xxhash_rust::xxh3::xxh3_128)
    }

    /// Digest of the expiry time of a value, or of its absence.
    pub(crate) fn of_expiry(expiry: Option<Option<u64>>) -> u128 {
        expiry.map_or(0, |at| 1 << 64 | u128::from(at.unwrap_or(0)))
    }
}

fn unknown(what: &'static str, found: impl Into<u64>) -> Reason {
    Reason::Unknown { what, found: found.into() }
}

pub(crate) fn lease(reader: &mut Reader<'_>) -> Result<LeaseId, Reason> {
    let found = reader.u64()?;
    LeaseId::new(found).ok_or(unknown("id of a lease", found))
}

fn bytes(reader: &mut Reader<'_>) -> Result<Vec<u8>, Reason> {
    reader.bytes().map(<[u8]>::to_vec)
}

impl Read {
    /// Length of the encoding in bytes.
    pub(crate) fn len(&self) -> usize {
        let mut out = Writer::new();
        self.write(&mut out);
        out.finish().len()
    }

    fn write(&self, out: &mut Writer) {
        out.bytes(self.table.as_bytes()).raw(&self.digest.to_le_bytes());
        match &self.place {
            Place::Value(key) => drop(out.u8(1).bytes(key)),
            Place::Expiry(key) => drop(out.u8(2).bytes(key)),
            Place::Range { span, descending, limit } => {
                out.u8(3).u8(u8::from(*descending)).u64(*limit);
                for bound in [&span.0, &span.1] {
                    match bound {
                        Bound::Unbounded => out.u8(1),
                        Bound::Included(key) => out.u8(2).bytes(key),
                        Bound::Excluded(key) => out.u8(3).bytes(key),
                    };
                }
            }
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let (table, digest) = (text(reader)?, u128::from_le_bytes(reader.array()?));
        let place = match reader.u8()? {
            1 => Place::Value(bytes(reader)?),
            2 => Place::Expiry(bytes(reader)?),
            3 => {
                let (descending, limit) = (reader.u8()? != 0, reader.u64()?);
                let mut bound = || match reader.u8()? {
                    1 => Ok(Bound::Unbounded),
                    2 => bytes(reader).map(Bound::Included),
                    3 => bytes(reader).map(Bound::Excluded),
                    found => Err(unknown("bound", found)),
                };
                Place::Range { span: (bound()?, bound()?), descending, limit }
            }
            found => return Err(unknown("read", found)),
        };
        Ok(Self { table, place, digest })
    }
}

impl Change {
    fn write(&self, out: &mut Writer) {
        out.bytes(self.table.as_bytes()).bytes(&self.key);
        let Some((value, life)) = &self.value else {
            out.u8(1);
            return;
        };
        match life.end {
            End::Never => out.u8(2),
            End::After(ms) => out.u8(3).u64(ms),
            End::At(ms) => out.u8(4).u64(ms),
            End::With(lease) => out.u8(5).u64(lease.get()),
        };
        out.u8(u8::from(life.keeps)).bytes(value);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let (table, key) = (text(reader)?, bytes(reader)?);
        let end = match reader.u8()? {
            1 => return Ok(Self { table, key, value: None }),
            2 => End::Never,
            3 => End::After(reader.u64()?),
            4 => End::At(reader.u64()?),
            5 => End::With(lease(reader)?),
            found => return Err(unknown("write", found)),
        };
        let life = Life { keeps: reader.u8()? != 0, end };
        Ok(Self { table, key, value: Some((bytes(reader)?, life)) })
    }
}

impl Request {
    /// Returns whether the request may be sent again after an unknown outcome.
    pub(crate) fn is_repeatable(&self) -> bool {
        match self {
            Self::Commit { writes, .. } => writes.is_empty(),
            Self::Grant { .. } | Self::Revoke(_) | Self::Lock { .. } => false,
            _ => true,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        match self {
            Self::Barrier => out.u8(1),
            Self::Digest => out.u8(2),
            Self::Open { table, types } => {
                out.u8(3).bytes(table.as_bytes()).bytes(types.as_bytes())
            }
            Self::Commit { reads, writes } => {
                out.u8(4).u32(reads.len() as u32);
                reads.iter().for_each(|read| read.write(&mut out));
                out.u32(writes.len() as u32);
                writes.iter().for_each(|change| change.write(&mut out));
                &mut out
            }
            Self::Grant { lease, ttl_ms } => out.u8(5).u64(lease.get()).u64(*ttl_ms),
            Self::Renew(lease) => out.u8(6).u64(lease.get()),
            Self::Revoke(lease) => out.u8(7).u64(lease.get()),
            Self::Leases(lease) => out.u8(8).u64(lease.map_or(0, LeaseId::get)),
            Self::Keys(lease) => out.u8(9).u64(lease.get()),
            Self::Lock { table, key, holder, lease, ttl_ms } => {
                out.u8(10).bytes(table.as_bytes()).bytes(key).bytes(holder);
                out.u64(lease.get()).u64(*ttl_ms)
            }
        };
        out.finish()
    }

    pub(crate) fn decode(frame: &[u8]) -> Result<Self, Reason> {
        let mut whole = Reader::new(frame);
        let reader = &mut whole;
        let request = match reader.u8()? {
            1 => Self::Barrier,
            2 => Self::Digest,
            3 => Self::Open { table: text(reader)?, types: text(reader)? },
            4 => {
                let reads = (0..reader.count("reads", 21)?).map(|_| Read::decode(reader));
                let reads = reads.collect::<Result<_, _>>()?;
                let writes = (0..reader.count("writes", 9)?).map(|_| Change::decode(reader));
                Self::Commit { reads, writes: writes.collect::<Result<_, _>>()? }
            }
            5 => Self::Grant { lease: lease(reader)?, ttl_ms: reader.u64()? },
            6 => Self::Renew(lease(reader)?),
            7 => Self::Revoke(lease(reader)?),
            8 => Self::Leases(LeaseId::new(reader.u64()?)),
            9 => Self::Keys(lease(reader)?),
            10 => Self::Lock {
                table: text(reader)?,
                key: bytes(reader)?,
                holder: bytes(reader)?,
                lease: lease(reader)?,
                ttl_ms: reader.u64()?,
            },
            found => return Err(unknown("request", found)),
        };
        whole.finish()?;
        Ok(request)
    }
}

/// The body of an answer, or the reason why there is none.
pub(crate) type Answer = Result<Vec<u8>, Refusal>;

pub(crate) fn encode_answer(answer: &Answer) -> Vec<u8> {
    let mut out = Writer::new();
    match answer {
        Ok(body) => out.u8(1).bytes(body),
        Err(Refusal::Conflict) => out.u8(2),
        Err(Refusal::NoSuchLease(lease)) => out.u8(3).u64(lease.get()),
        Err(Refusal::LeaseExists(lease)) => out.u8(4).u64(lease.get()),
        Err(Refusal::Deadline { deadline_ms, now_ms }) => out.u8(5).u64(*deadline_ms).u64(*now_ms),
        Err(Refusal::TooLarge { size, max }) => out.u8(6).u64(*size).u64(*max),
        Err(Refusal::Types(found)) => out.u8(7).bytes(found.as_bytes()),
        Err(Refusal::Failed(why)) => out.u8(8).bytes(why.as_bytes()),
    };
    out.finish()
}

pub(crate) fn decode_answer(frame: &[u8]) -> Result<Answer, Reason> {
    let reader = &mut Reader::new(frame);
    Ok(Err(match reader.u8()? {
        1 => return bytes(reader).map(Ok),
        2 => Refusal::Conflict,
        3 => Refusal::NoSuchLease(lease(reader)?),
        4 => Refusal::LeaseExists(lease(reader)?),
        5 => Refusal::Deadline { deadline_ms: reader.u64()?, now_ms: reader.u64()? },
        6 => Refusal::TooLarge { size: reader.u64()?, max: reader.u64()? },
        7 => Refusal::Types(text(reader)?),
        8 => Refusal::Failed(text(reader)?),
        found => return Err(unknown("answer", found)),
    }))
}

impl From<slotcask::Error> for Refusal {
    fn from(error: slotcask::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        Self::Failed(reason.to_string())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Store(match refusal {
            Refusal::Conflict => slotcask::Error::Conflict,
            Refusal::NoSuchLease(id) => slotcask::Error::NoSuchLease { id },
            Refusal::LeaseExists(id) => slotcask::Error::LeaseExists { id },
            Refusal::Deadline { deadline_ms, now_ms } => {
                slotcask::Error::Deadline { deadline_ms: Some(deadline_ms), now_ms }
            }
            Refusal::TooLarge { size, max } => {
                let (what, size, max) = ("a write set", size as usize, max as usize);
                return Self::TooLarge { what, size, max };
            }
            Refusal::Types(why) | Refusal::Failed(why) => return Self::machine(why),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_what_they_were() {
        let (table, key, lease) = ("t".to_owned(), b"k".to_vec(), LeaseId::new(7).unwrap());
        let span = (Bound::Excluded(key.clone()), Bound::Unbounded);
        let range = Place::Range { span, descending: true, limit: 3 };
        let reads = [Place::Value(key.clone()), Place::Expiry(Vec::new()), range];
        let reads = reads.map(|place| Read { table: table.clone(), place, digest: 9 }).into();
        let ends = [End::Never, End::After(1), End::At(2), End::With(lease)];
        let values = ends.map(|end| Some((key.clone(), Life { keeps: true, end })));
        let change = |value| Change { table: table.clone(), key: key.clone(), value };
        let writes = values.into_iter().chain([None]).map(change).collect();
        for request in [
            Request::Commit { reads, writes },
            Request::Open { table: table.clone(), types: "u8 to u8".to_owned() },
            Request::Leases(None),
            Request::Lock { table, key, holder: Vec::new(), lease, ttl_ms: 5 },
        ] {
            let frame = request.encode();
            assert_eq!(Request::decode(&frame), Ok(request));
            for len in 0..frame.len() {
                assert!(Request::decode(&frame[..len]).is_err(), "{len} bytes");
            }
        }
    }
}
