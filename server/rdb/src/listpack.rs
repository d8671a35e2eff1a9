//! Listpacks: the blocks of Redis 7 and of all streams. A listpack has its size and a count. Each element ends with its
//! own size.

use crate::packed::{BLOCK_END, Packed, has_count, signed, take};

/// Bytes of the size and the count.
const HEADER: usize = 6;

/// Bytes that the size at the end of an element takes. The bounds are those of Redis, which are one below the powers
/// of 128.
const fn trailer_len(size: usize) -> usize {
    match size {
        ..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

/// Returns whether releases disagree about the encoding of a string with this length in a stream.
///
/// For an element whose size is one below a power of 128, Redis 7.2 expects one more byte of trailer than Redis 8.8 and
/// Valkey 9.1. No trailer is valid for both, and so long a string has only one encoding. This crate writes that of Redis
/// 7.2, and reads both.
#[must_use]
pub const fn is_disputed_len(len: usize) -> bool {
    let size = len.saturating_add(5);
    size > 128 && trailer_len(size) != trailer_len(size - 1)
}

/// Parses a listpack; `None` if it is damaged.
pub fn parse(block: &[u8]) -> Option<Vec<Packed<'_>>> {
    let mut bytes = block.strip_suffix(&[BLOCK_END])?;
    let size = u32::from_le_bytes(take(&mut bytes)?);
    let count = u16::from_le_bytes(take(&mut bytes)?);
    let mut elements = Vec::new();
    while !bytes.is_empty() {
        let before = bytes.len();
        let [first] = take(&mut bytes)?;
        elements.push(match first {
            ..0x80 => Packed::Integer(first.into()),
            0x80..0xc0 => Packed::Bytes(bytes.split_off(..usize::from(first & 0x3f))?),
            0xc0..0xe0 => {
                let bits = i16::from_be_bytes([first, *bytes.split_off_first()?]);
                Packed::Integer((bits << 3 >> 3).into())
            }
            0xe0..0xf0 => {
                let len = u16::from_be_bytes([first & 0x0f, *bytes.split_off_first()?]);
                Packed::Bytes(bytes.split_off(..usize::from(len))?)
            }
            0xf0 => {
                let len = u32::from_le_bytes(take(&mut bytes)?);
                Packed::Bytes(bytes.split_off(..len as usize)?)
            }
            0xf1..=0xf3 => signed(&mut bytes, usize::from(first - 0xef))?,
            0xf4 => signed(&mut bytes, 8)?,
            _ => return None,
        });
        take_trailer(before - bytes.len(), &mut bytes)?;
    }
    (size as usize == block.len() && has_count(&elements, count)).then_some(elements)
}

/// Takes the size at the end of an element: groups of seven bits, the highest first. A zero may precede them.
fn take_trailer(size: usize, bytes: &mut &[u8]) -> Option<()> {
    let mut found = usize::from(*bytes.split_off_first()?);
    for _ in 0..4 {
        if found >= size {
            break;
        }
        found = found << 7 | usize::from(bytes.split_off_first()? & 0x7f);
    }
    (found == size).then_some(())
}

/// Encodes the elements of a listpack.
#[derive(Debug, Default)]
pub struct Builder {
    bytes: Vec<u8>,
    count: usize,
}

impl Builder {
    pub const fn size(&self) -> usize {
        self.bytes.len()
    }

    pub fn integer(&mut self, number: i64) {
        let bytes = number.to_le_bytes();
        match number {
            0..0x80 => self.push(&bytes[..1], &[]),
            -0x1000..0x1000 => self.push(&[0xc0 | bytes[1] & 0x1f, bytes[0]], &[]),
            -0x8000_0000..0x8000_0000 => self.push(&[0xf3], &bytes[..4]),
            _ => self.push(&[0xf4], &bytes),
        }
    }

    pub fn string(&mut self, bytes: &[u8]) {
        let [a, b, c, d] = (bytes.len() as u32).to_le_bytes();
        match bytes.len() {
            ..0x40 => self.push(&[0x80 | a], bytes),
            0x40..0x1000 => self.push(&[0xe0 | b, a], bytes),
            _ => self.push(&[0xf0, a, b, c, d], bytes),
        }
    }

    fn push(&mut self, head: &[u8], body: &[u8]) {
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(body);
        let size = head.len() + body.len();
        let len = trailer_len(size);
        let group = |at: usize| (size >> (7 * (len - 1 - at))) as u8 & 0x7f | u8::from(at > 0) << 7;
        self.bytes.extend((0..len).map(group));
        self.count += 1;
    }

    /// Returns a listpack with these elements, and then those of `rest`; `None` if it would exceed 4 GiB.
    pub fn finish(self, rest: &Self) -> Option<Vec<u8>> {
        let size = u32::try_from(HEADER + self.bytes.len() + rest.bytes.len() + 1).ok()?;
        let count = u16::try_from(self.count + rest.count).unwrap_or(u16::MAX);
        let (size, count) = (size.to_le_bytes(), count.to_le_bytes());
        Some([&size[..], &count, &self.bytes, &rest.bytes, &[BLOCK_END]].concat())
    }
}
