//! Requests that the embedded API sends to the leader, and the leader's refusals.

use crate::consensus::wire::Wire;
use crate::error::Error;
use bytes::Bytes;
use slotcask::{Lease, LeaseId, LeasedKey};
use slotcask_format::bytes::Reader;
use slotcask_format::field::Field;
use slotcask_format::guards::GuardKind;
use slotcask_format::{Reason, field, fields, kinds};
use slotcask_typed::Span;
use std::ops::Bound;
use std::time::Duration;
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
    /// Creates a table whose name makes it the guard of an existing one, unless the named migration is complete.
    Guard {
        guard: String,
        migration: String,
    },
    /// Drops a guard if its list of indexes is empty.
    Unguard(String),
    /// Removes all rows of a table.
    Clear(String),
    /// Drops a table with its guards.
    Drop(String),
    /// Renames a table with its guards, and replaces any table of the new name.
    Rename {
        from: String,
        to: String,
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
    /// The transaction maintains the indexes of the table, or the table is a guard. There is no digest.
    Pass,
    /// The names of the map's types, which a drop or a rename may change; no digest for a table of bytes. Once the
    /// cluster has the feature `guards`, a commit has this read for each table that it writes.
    Types,
}

/// A put, or a delete if there is no value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub table: String,
    pub key: Vec<u8>,
    pub value: Option<Put<Life>>,
}

/// A new value with its expiry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Put<E> {
    pub bytes: Bytes,
    pub expiry: E,
}

impl<E> AsRef<[u8]> for Put<E> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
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
    /// A write lacks the pass for the guard of this name.
    Guarded(String),
    NoSuchTable(String),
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

impl Request {
    /// Returns whether the request changes tables as a whole, and so needs a batch of its own.
    pub(crate) const fn is_alone(&self) -> bool {
        matches!(
            self,
            Self::Guard { .. }
                | Self::Unguard(_)
                | Self::Clear(_)
                | Self::Drop(_)
                | Self::Rename { .. }
        )
    }

    /// Returns whether the request may be sent again after an unknown outcome.
    pub(crate) fn is_repeatable(&self) -> bool {
        match self {
            Self::Commit { writes, .. } => writes.is_empty(),
            Self::Grant { .. } | Self::Revoke(_) | Self::Lock { .. } => false,
            Self::Clear(_) | Self::Drop(_) | Self::Rename { .. } => false,
            _ => true,
        }
    }
}

/// The body of an answer, or the reason why there is none.
pub(crate) type Answer = Result<Vec<u8>, Refusal>;

/// Reads an answer, and ignores any bytes after it.
pub(crate) fn decode_answer(frame: &[u8]) -> Result<Answer, Reason> {
    Answer::read(&mut Reader::new(frame))
}

kinds! { Request, "request":
    1 => Barrier,
    2 => Digest,
    3 => Open { table, types },
    4 => Commit { reads, writes },
    5 => Grant { lease, ttl_ms },
    6 => Renew(lease),
    7 => Revoke(lease),
    8 => Leases(lease),
    9 => Keys(lease),
    10 => Lock { table, key, holder, lease, ttl_ms },
    12 => Guard { guard, migration },
    13 => Clear(table),
    14 => Drop(table),
    15 => Rename { from, to },
    16 => Unguard(guard),
}

kinds! { Refusal, "answer":
    2 => Conflict,
    3 => NoSuchLease(lease),
    4 => LeaseExists(lease),
    5 => Deadline { deadline_ms, now_ms },
    6 => TooLarge { size, max },
    7 => Types(found),
    8 => Failed(why),
    9 => Guarded(guard),
    10 => NoSuchTable(table),
}

kinds! { Answer, "answer": 1 => Ok(body), else Err }
kinds! { Place, "read":
    1 => Value(key),
    2 => Expiry(key),
    3 => Range { descending, limit, span },
    4 => Pass,
    5 => Types,
}
kinds! { Bound<Vec<u8>>, "bound": 1 => Unbounded, 2 => Included(key), 3 => Excluded(key), }
kinds! { Option<Put<Life>>, "write": 1 => None, else Some }
kinds! { End, "write": 2 => Never, 3 => After(ms), 4 => At(ms), 5 => With(lease), }

fields! {
    Read { table, digest, place }
    Change { table, key, value }
    Put<Life> { expiry, bytes }
    Life { end, keeps }
    Lease { id, ttl, left }
    LeasedKey { table, key }
}

field!([Duration], |it, out| (it.as_millis() as u64).write(out), |reader| {
    reader.u64().map(Self::from_millis)
});

field!([LeaseId], |id, out| id.get().write(out), |reader| {
    let found = reader.u64()?;
    Self::new(found).ok_or(Reason::Unknown { what: "id of a lease", found })
});

field!([Option<LeaseId>], |id, out| id.map_or(0, LeaseId::get).write(out), |reader| {
    reader.u64().map(LeaseId::new)
});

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
        Self::from(match refusal {
            Refusal::Guarded(guard) => {
                let (kind, table) =
                    GuardKind::of_name(&guard).unwrap_or((GuardKind::Indexes, &guard));
                slotcask::Error::guarded(kind, table)
            }
            Refusal::NoSuchTable(table) => slotcask::Error::NoSuchTable { table },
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
        let reads = [
            Place::Value(key.clone()),
            Place::Expiry(Vec::new()),
            range,
            Place::Pass,
            Place::Types,
        ];
        let reads = reads.map(|place| Read { table: table.clone(), place, digest: 9 }).into();
        let ends = [End::Never, End::After(1), End::At(2), End::With(lease)];
        let values =
            ends.map(|end| Some(Put { bytes: "v".into(), expiry: Life { keeps: true, end } }));
        let change = |value| Change { table: table.clone(), key: key.clone(), value };
        let writes = values.into_iter().chain([None]).map(change).collect();
        for request in [
            Request::Commit { reads, writes },
            Request::Open { table: table.clone(), types: "u8 to u8".to_owned() },
            Request::Leases(None),
            Request::Guard { guard: table.clone(), migration: "001".to_owned() },
            Request::Unguard(table.clone()),
            Request::Clear(table.clone()),
            Request::Drop(table.clone()),
            Request::Rename { from: table.clone(), to: "u".to_owned() },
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
