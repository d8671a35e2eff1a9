//! The hash slot of a key.

use crc::{CRC_16_XMODEM, Crc};

/// Number of hash slots.
pub const COUNT: u16 = 16_384;

static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// The hash tag of a key: the text between its first `{` and the next `}`, unless that is empty.
#[must_use]
pub fn tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    Some(&rest[..rest.iter().position(|byte| *byte == b'}').filter(|len| *len > 0)?])
}

/// The hash slot of a key: the CRC-16 of its hash tag, or else of the whole key.
#[must_use]
pub fn of(key: &[u8]) -> u16 {
    CRC.checksum(tag(key).unwrap_or(key)) % COUNT
}

/// Cuts all hash slots into inclusive ranges, before each of `starts`.
pub(crate) fn pieces(starts: impl IntoIterator<Item = u16>) -> Vec<(u16, u16)> {
    let mut starts = Vec::from_iter(starts.into_iter().chain([0, COUNT]));
    starts.sort_unstable();
    starts.dedup();
    starts.windows(2).map(|pair| (pair[0], pair[1] - 1)).collect()
}
