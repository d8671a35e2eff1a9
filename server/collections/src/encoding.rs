//! Numbers and byte strings in heads and parts. A number takes one byte for each 7 bits, lowest bits first.

use crate::error::{Error, Result};

const TRUNCATED: Error = Error::Damaged("a head or part is truncated");

/// Appends a number.
#[inline]
pub fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Encodes one or two numbers without an allocation.
#[inline]
pub(crate) fn encode<const N: usize>(buffer: &mut [u8; 20], numbers: [usize; N]) -> &[u8] {
    let mut len = 0;
    for mut number in numbers {
        while number >= 0x80 {
            buffer[len] = number as u8 | 0x80;
            (len, number) = (len + 1, number >> 7);
        }
        buffer[len] = number as u8;
        len += 1;
    }
    &buffer[..len]
}

/// Appends a length and bytes.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Returns the first number, and the bytes after it.
#[inline]
pub(crate) fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    if let [first @ ..0x80, rest @ ..] = bytes {
        return Some(((*first).into(), rest));
    }
    let mut number = 0;
    for (at, byte) in bytes.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            return Some((number, &bytes[at + 1..]));
        }
    }
    None
}

/// The unread bytes of a head or part. All methods return [`Error::Damaged`] if the bytes end too early.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    /// Reads a number.
    #[inline]
    pub fn number(&mut self) -> Result<u64> {
        let Some((number, rest)) = split_number(self.0) else { return Err(TRUNCATED) };
        self.0 = rest;
        Ok(number)
    }

    /// Reads a number below 2^48, to which counts can be added without overflow.
    #[inline]
    pub fn count(&mut self) -> Result<usize> {
        match self.number()? {
            count @ ..0x1_0000_0000_0000 => Ok(count as usize),
            _ => Err(Error::Damaged("a count is out of range")),
        }
    }

    /// Reads a number below 2^31.
    #[inline]
    pub fn part(&mut self) -> Result<u32> {
        match self.number()? {
            number @ ..0x8000_0000 => Ok(number as u32),
            _ => Err(Error::Damaged("the number of a part is out of range")),
        }
    }

    /// Reads 8 bytes as a little-endian number.
    pub fn fixed(&mut self) -> Result<u64> {
        let Some((bytes, rest)) = self.0.split_first_chunk() else { return Err(TRUNCATED) };
        self.0 = rest;
        Ok(u64::from_le_bytes(*bytes))
    }

    /// Reads a length and bytes.
    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        let len = self.count()?;
        let Some((bytes, rest)) = self.0.split_at_checked(len) else { return Err(TRUNCATED) };
        self.0 = rest;
        Ok(bytes)
    }
}
