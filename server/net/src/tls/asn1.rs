//! The parsers of yasna, behind a check of lengths.
//!
//! yasna 0.7 adds the length of a skipped value to its position unchecked. A length near 2^64 then moves it backwards, so
//! that it panics, or reads the same value without end.

use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader};

/// The first byte of a length that has eight more bytes. A higher one adds leading zeros.
const EIGHT_BYTES: u8 = 0x88;

pub(super) fn parse_der<'a, T>(
    bytes: &'a [u8],
    read: impl for<'b> FnOnce(BERReader<'a, 'b>) -> ASN1Result<T>,
) -> ASN1Result<T> {
    yasna::parse_der(checked(bytes)?, read)
}

pub(super) fn parse_ber<'a, T>(
    bytes: &'a [u8],
    read: impl for<'b> FnOnce(BERReader<'a, 'b>) -> ASN1Result<T>,
) -> ASN1Result<T> {
    yasna::parse_ber(checked(bytes)?, read)
}

/// Refuses bytes that would overflow a position if any place in them were read as a length. A key or signature has such a
/// place by a chance of less than 2^-40.
fn checked(bytes: &[u8]) -> ASN1Result<&[u8]> {
    let length_at = |at: usize| {
        let zeros = bytes[at].checked_sub(EIGHT_BYTES)?;
        let (zeros, rest) = bytes[at + 1..].split_at_checked(zeros.into())?;
        let digits = rest.get(..8).filter(|_| zeros.iter().all(|byte| *byte == 0))?;
        Some(digits.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
    };
    match (0..bytes.len()).filter_map(length_at).any(|length| length > usize::MAX - bytes.len()) {
        true => Err(ASN1Error::new(ASN1ErrorKind::IntegerOverflow)),
        false => Ok(bytes),
    }
}
