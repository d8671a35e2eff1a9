//! The stored form of leases: a special expiry time that refers to a lease, and one row per lease.
//!
//! The expiry time of a value attached to a lease is the lease id with the highest bit set, a time
//! that is never reached. The attachment therefore moves with the value, and ends with the key's
//! next put. Every shard with such a value also stores a row for the lease in a hidden table.

use crate::reason::Reason;
use crate::schema::TableSchema;
use std::fmt;
use std::num::NonZeroU64;

/// Prefix of the names of internal tables. It starts with a NUL byte, which no command-line
/// argument can contain.
const RESERVED: &str = "\0leases-";
/// The bit that distinguishes a lease id from a real expiry time.
const IS_LEASE: u64 = 1 << 63;

/// The id of a lease: 1 to [`LeaseId::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(NonZeroU64);

impl LeaseId {
    /// The highest lease id. The last 50 days of the `u64` range of expiry times are not leases;
    /// they mean "as late as possible".
    pub const MAX: u64 = (1 << 63) - (1 << 32);

    /// Creates a lease id. Returns `None` for 0 and for numbers above [`LeaseId::MAX`].
    #[must_use]
    pub const fn new(id: u64) -> Option<Self> {
        match NonZeroU64::new(id) {
            Some(id) if id.get() <= Self::MAX => Some(Self(id)),
            _ => None,
        }
    }

    /// Returns the id as a number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0.get()
    }

    /// The deadline of values that are attached to the lease.
    #[must_use]
    pub const fn deadline_ms(self) -> u64 {
        IS_LEASE | self.get()
    }

    /// Returns the lease that an expiry time refers to, or `None` if it is a real time.
    #[must_use]
    #[inline]
    pub const fn of_deadline(deadline_ms: u64) -> Option<Self> {
        if deadline_ms & IS_LEASE == 0 { None } else { Self::new(deadline_ms ^ IS_LEASE) }
    }

    /// Returns the key of the lease's rows.
    #[must_use]
    pub const fn row_key(self) -> [u8; 8] {
        self.get().to_le_bytes()
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Converts a time to a value's expiry time. A time in the range of lease ids is postponed to the first time after that
/// range, 584 million years from now.
#[must_use]
#[inline]
pub const fn time_as_deadline(deadline_ms: u64) -> u64 {
    match LeaseId::of_deadline(deadline_ms) {
        None => deadline_ms,
        Some(_) => (IS_LEASE | LeaseId::MAX) + 1,
    }
}

/// The row of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseRow {
    /// Id of the lease.
    pub lease: LeaseId,
    /// Time to live of the lease in milliseconds.
    pub ttl_ms: u64,
}

impl LeaseRow {
    /// The value of the row.
    #[must_use]
    pub const fn value(&self) -> [u8; 8] {
        self.ttl_ms.to_le_bytes()
    }

    /// Reads a row.
    ///
    /// # Errors
    /// Fails if `key` and `value` are not a valid lease row.
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Self, Reason> {
        let number = |what, bytes: &[u8]| {
            let found = bytes.len() as u64;
            let bytes = <[u8; 8]>::try_from(bytes);
            bytes.map(u64::from_le_bytes).map_err(|_| Reason::Mismatch { what, expected: 8, found })
        };
        let id = number("bytes of the id of a lease", key)?;
        let lease = LeaseId::new(id);
        let lease =
            lease.ok_or(Reason::Range { what: "id of a lease", found: id, max: LeaseId::MAX })?;
        match number("bytes of the time to live of a lease", value)? {
            0 => Err(Reason::Mismatch { what: "time to live of a lease", expected: 1, found: 0 }),
            ttl_ms => Ok(Self { lease, ttl_ms }),
        }
    }
}

/// Returns the name of a shard's lease table, which is a cask table pinned to that shard.
#[must_use]
pub fn lease_table(shard: u8) -> String {
    format!("{RESERVED}{shard}")
}

/// Returns whether `name` is the name of an internal table, which users can neither see nor change.
#[must_use]
pub fn is_reserved(name: &str) -> bool {
    name.starts_with(RESERVED)
}

impl TableSchema {
    /// True for a table with the leases of a shard.
    #[must_use]
    pub fn has_leases(&self) -> bool {
        is_reserved(&self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_is_a_time_or_a_lease() {
        for id in [1, 7, u64::from(u32::MAX), LeaseId::MAX] {
            let lease = LeaseId::new(id).unwrap();
            assert_eq!(LeaseId::of_deadline(lease.deadline_ms()), Some(lease));
            let put_off = time_as_deadline(lease.deadline_ms());
            assert!(put_off > lease.deadline_ms() && LeaseId::of_deadline(put_off).is_none());
        }
        for time in [0, 1, 1_767_225_600_000, u64::MAX / 2, 1 << 63, u64::MAX - 1, u64::MAX] {
            assert_eq!(LeaseId::of_deadline(time), None, "{time}");
            assert_eq!(time_as_deadline(time), time);
        }
        assert_eq!((LeaseId::new(0), LeaseId::new(LeaseId::MAX + 1)), (None, None));
    }

    #[test]
    fn a_row_that_is_none_is_refused() {
        let row = LeaseRow { lease: LeaseId::new(7).unwrap(), ttl_ms: 10_000 };
        let (key, value) = (row.lease.row_key(), row.value());
        assert_eq!(LeaseRow::decode(&key, &value), Ok(row));
        assert_eq!((key, value), ([7, 0, 0, 0, 0, 0, 0, 0], [0x10, 0x27, 0, 0, 0, 0, 0, 0]));
        assert_eq!(row.lease.deadline_ms(), 0x8000_0000_0000_0007);
        assert_eq!(lease_table(3), "\0leases-3");
        for (key, value) in [
            (&key[..7], &value[..]),
            (&key[..], &value[..0]),
            (&[0; 8][..], &value[..]),
            (&[0xff; 8][..], &value[..]),
            (&key[..], &[0; 8][..]),
            (&key[..], &[1; 9][..]),
        ] {
            assert!(LeaseRow::decode(key, value).is_err(), "{key:?} {value:?}");
        }
    }
}
