//! Ids of entries, and keys of trees that sort like numbers.

#![expect(clippy::big_endian_bytes, reason = "keys are compared as bytes")]

use crate::encoding::{Input, put_number};
use crate::error::{Error, Result};
use std::fmt;

/// The id of an entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    /// Usually the time of the entry, in milliseconds since 1970.
    pub ms: u64,
    /// Orders the entries of one millisecond.
    pub sequence: u64,
}

impl Id {
    /// The lowest id, which no entry has.
    pub const MIN: Self = Self { ms: 0, sequence: 0 };
    /// The highest id.
    pub const MAX: Self = Self { ms: u64::MAX, sequence: u64::MAX };

    /// The next higher id.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        let (sequence, carries) = self.sequence.overflowing_add(1);
        Some(Self { ms: self.ms.checked_add(carries.into())?, sequence })
    }

    /// The next lower id.
    #[must_use]
    pub fn previous(self) -> Option<Self> {
        let (sequence, borrows) = self.sequence.overflowing_sub(1);
        Some(Self { ms: self.ms.checked_sub(borrows.into())?, sequence })
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        put_number(out, self.ms);
        put_number(out, self.sequence);
    }

    pub(super) fn decode(input: &mut Input<'_>) -> Result<Self> {
        Ok(Self { ms: input.number()?, sequence: input.number()? })
    }

    /// The key of this id, after a prefix.
    pub(super) fn key(self, prefix: &[u8]) -> Vec<u8> {
        let mut key = Vec::with_capacity(prefix.len() + 18);
        key.extend_from_slice(prefix);
        put_sortable(&mut key, self.ms);
        put_sortable(&mut key, self.sequence);
        key
    }

    /// The id of a key without a prefix.
    pub(super) fn of_key(key: &[u8]) -> Result<Self> {
        let id = split_sortable(key).and_then(|(ms, rest)| match split_sortable(rest)? {
            (sequence, []) => Some(Self { ms, sequence }),
            _ => None,
        });
        id.ok_or(Error::Damaged("a key of a stream is no id"))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms, self.sequence)
    }
}

/// Appends the count of a number's significant bytes, and these bytes, highest first.
pub fn put_sortable(key: &mut Vec<u8>, number: u64) {
    let bytes = &number.to_be_bytes()[number.leading_zeros() as usize / 8..];
    key.push(bytes.len() as u8);
    key.extend_from_slice(bytes);
}

fn split_sortable(key: &[u8]) -> Option<(u64, &[u8])> {
    let (len, rest) = key.split_first()?;
    let (bytes, rest) = rest.split_at_checked(usize::from(*len))?;
    let number = bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    (bytes.len() <= 8 && bytes.first() != Some(&0)).then_some((number, rest))
}
