//! Reasons for rejecting encoded data.

use std::fmt;

/// The first rule that the bytes violate, with the expected and the found value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// Fewer bytes than the structure needs.
    Short {
        /// Bytes needed.
        expected: u64,
        /// Bytes available.
        found: u64,
    },
    /// The magic number is wrong, so the bytes are not of this kind.
    Magic {
        /// The expected magic number.
        expected: u32,
        /// The magic number found.
        found: u32,
    },
    /// The bytes were written by a newer slotcask.
    Version {
        /// Highest version that this build reads.
        supported: u16,
        /// The version found.
        found: u16,
    },
    /// A checksum does not match its bytes.
    Checksum {
        /// The structure whose checksum failed.
        what: &'static str,
    },
    /// The bytes belong to another store.
    Store,
    /// A field does not have the expected value.
    Mismatch {
        /// Name of the field.
        what: &'static str,
        /// Expected value.
        expected: u64,
        /// Found value.
        found: u64,
    },
    /// A number is outside its range.
    Range {
        /// Name of the field.
        what: &'static str,
        /// Found value.
        found: u64,
        /// The highest value allowed.
        max: u64,
    },
    /// A kind, flag or feature that this build does not know.
    Unknown {
        /// Name of the field.
        what: &'static str,
        /// Found value.
        found: u64,
    },
    /// Bytes that must be zero are not.
    Reserved {
        /// Name of the field.
        what: &'static str,
    },
}

impl Reason {
    /// A [`Reason::Short`] for `bytes`, which are fewer than `expected`.
    #[must_use]
    pub const fn short(expected: usize, bytes: &[u8]) -> Self {
        Self::Short { expected: expected as u64, found: bytes.len() as u64 }
    }

    /// A [`Reason::Range`] from numbers of any width.
    pub fn range<T: Into<u64>>(what: &'static str, found: T, max: T) -> Self {
        Self::Range { what, found: found.into(), max: max.into() }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short { expected, found } => {
                write!(f, "expected at least {expected} bytes, found {found}")
            }
            Self::Magic { expected, found } => {
                write!(f, "expected magic {expected:#010x}, found {found:#010x}")
            }
            Self::Version { supported, found } => write!(
                f,
                "format version {found} is newer than {supported}, the highest that this build reads"
            ),
            Self::Checksum { what } => write!(f, "checksum of the {what} does not match"),
            Self::Store => write!(f, "belongs to another store"),
            Self::Mismatch { what, expected, found } => {
                write!(f, "{what}: expected {expected}, found {found}")
            }
            Self::Range { what, found: 0, max } => {
                write!(f, "{what}: found 0, 1 to {max} is allowed")
            }
            Self::Range { what, found, max } => {
                write!(f, "{what}: found {found}, at most {max} is allowed")
            }
            Self::Unknown { what, found } => write!(f, "unknown {what} {found:#x}"),
            Self::Reserved { what } => write!(f, "reserved bytes of the {what} are not zero"),
        }
    }
}

impl std::error::Error for Reason {}
