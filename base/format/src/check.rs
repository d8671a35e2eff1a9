//! The checks that decoders share. Each returns the [`Reason`] for a violation of its rule.

use crate::checksum::{Seed, StoreId};
use crate::reason::Reason;
use zerocopy::FromBytes;

/// Splits `bytes` into the structure at their start and the rest, or returns [`Reason::Short`].
pub fn front<T: FromBytes>(bytes: &[u8]) -> Result<(T, &[u8]), Reason> {
    T::read_from_prefix(bytes).map_err(|_| Reason::short(size_of::<T>(), bytes))
}

/// Returns [`Reason::Mismatch`] unless the field `what` has the expected value.
#[inline]
pub fn equal<T: Into<u64>>(what: &'static str, expected: T, found: T) -> Result<(), Reason> {
    let (expected, found) = (expected.into(), found.into());
    if expected == found { Ok(()) } else { Err(Reason::Mismatch { what, expected, found }) }
}

/// Returns [`Reason::Range`] if the field `what` exceeds `max`.
#[inline]
pub fn at_most<T: Into<u64>>(what: &'static str, found: T, max: T) -> Result<(), Reason> {
    let (found, max) = (found.into(), max.into());
    if found <= max { Ok(()) } else { Err(Reason::Range { what, found, max }) }
}

pub(crate) const fn magic(expected: u32, found: u32) -> Result<(), Reason> {
    if expected == found { Ok(()) } else { Err(Reason::Magic { expected, found }) }
}

/// Verifies a structure whose first eight bytes are the checksum of the rest.
pub(crate) fn checksum(what: &'static str, seed: Seed, bytes: &[u8]) -> Result<(), Reason> {
    match bytes.split_first_chunk() {
        Some((stored, rest)) if u64::from_le_bytes(*stored) == seed.checksum(rest) => Ok(()),
        _ => Err(Reason::Checksum { what }),
    }
}

/// Rejects newer format versions, and version 0, which never existed.
pub(crate) const fn version(found: u16) -> Result<(), Reason> {
    match found {
        0 => Err(Reason::Unknown { what: "format version", found: 0 }),
        1..=crate::FORMAT_VERSION => Ok(()),
        found => Err(Reason::Version { supported: crate::FORMAT_VERSION, found }),
    }
}

pub(crate) fn store(expected: StoreId, found: [u8; 16]) -> Result<(), Reason> {
    if expected.0 == found { Ok(()) } else { Err(Reason::Store) }
}

/// Rejects reserved bytes and padding that are not zero.
pub(crate) fn zero(what: &'static str, bytes: &[u8]) -> Result<(), Reason> {
    if bytes.iter().all(|byte| *byte == 0) { Ok(()) } else { Err(Reason::Reserved { what }) }
}
