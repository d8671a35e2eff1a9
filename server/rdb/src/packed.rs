//! Parsers for the blocks in which Redis packs small collections: ziplists, sets of integers and zipmaps. Each returns
//! `None` for a damaged block.

use std::borrow::Cow;

/// Last byte of a ziplist, zipmap or listpack.
pub const BLOCK_END: u8 = 0xff;

/// An element of a block.
#[derive(Debug, Clone, Copy)]
pub enum Packed<'a> {
    Integer(i64),
    Bytes(&'a [u8]),
}

impl<'a> Packed<'a> {
    pub fn bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Integer(number) => number.to_string().into_bytes().into(),
            Self::Bytes(bytes) => bytes.into(),
        }
    }

    pub fn integer(self) -> Option<i64> {
        match self {
            Self::Integer(number) => Some(number),
            Self::Bytes(bytes) => str::from_utf8(bytes).ok()?.parse().ok(),
        }
    }

    pub fn score(self) -> Option<f64> {
        match self {
            Self::Integer(number) => Some(number as f64),
            Self::Bytes(bytes) => {
                str::from_utf8(bytes).ok()?.parse().ok().filter(|score: &f64| !score.is_nan())
            }
        }
    }
}

pub fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

/// Takes a signed little-endian integer of 1 to 8 bytes.
pub fn signed(bytes: &mut &[u8], len: usize) -> Option<Packed<'static>> {
    let mut wide = [0; 8];
    wide[8 - len..].copy_from_slice(bytes.split_off(..len)?);
    Some(Packed::Integer(i64::from_le_bytes(wide) >> (64 - 8 * len)))
}

/// Returns whether a block has the number of elements in its header, where `u16::MAX` stands for any number.
pub fn has_count(elements: &[Packed<'_>], count: u16) -> bool {
    count == u16::MAX || elements.len() == usize::from(count)
}

/// A ziplist has its size, the offset of its last element, and a count. Each element begins with the size of the one
/// before it.
pub fn ziplist(block: &[u8]) -> Option<Vec<Packed<'_>>> {
    let mut bytes = block.strip_suffix(&[BLOCK_END])?;
    let size = u32::from_le_bytes(take(&mut bytes)?);
    take::<4>(&mut bytes)?;
    let count = u16::from_le_bytes(take(&mut bytes)?);
    let (mut elements, mut previous_size) = (Vec::new(), 0);
    while !bytes.is_empty() {
        let before = bytes.len();
        if short_or_long(&mut bytes)? != previous_size {
            return None;
        }
        let [first] = take(&mut bytes)?;
        elements.push(match first {
            ..0x40 => Packed::Bytes(bytes.split_off(..usize::from(first))?),
            0x40..0x80 => {
                let len = u16::from_be_bytes([first & 0x3f, *bytes.split_off_first()?]);
                Packed::Bytes(bytes.split_off(..usize::from(len))?)
            }
            0x80..0xc0 => {
                let len = u32::from_be_bytes(take(&mut bytes)?);
                Packed::Bytes(bytes.split_off(..len as usize)?)
            }
            0xc0 => signed(&mut bytes, 2)?,
            0xd0 => signed(&mut bytes, 4)?,
            0xe0 => signed(&mut bytes, 8)?,
            0xf0 => signed(&mut bytes, 3)?,
            0xfe => signed(&mut bytes, 1)?,
            0xf1..=0xfd => Packed::Integer(i64::from(first - 0xf1)),
            _ => return None,
        });
        previous_size = before - bytes.len();
    }
    (size as usize == block.len() && has_count(&elements, count)).then_some(elements)
}

/// Takes a length of one byte, or of the byte 254 and four more.
fn short_or_long(bytes: &mut &[u8]) -> Option<usize> {
    match take(bytes)? {
        [0xff] => None,
        [0xfe] => Some(u32::from_le_bytes(take(bytes)?) as usize),
        [len] => Some(len.into()),
    }
}

/// A set of integers has their width and their count.
pub fn intset(mut bytes: &[u8]) -> Option<Vec<Packed<'_>>> {
    let width = u32::from_le_bytes(take(&mut bytes)?) as usize;
    let count = u32::from_le_bytes(take(&mut bytes)?) as usize;
    if ![2, 4, 8].contains(&width) || count.checked_mul(width)? != bytes.len() {
        return None;
    }
    bytes.chunks(width).map(|mut chunk| signed(&mut chunk, width)).collect()
}

/// A zipmap has a count, and then fields and values. Unused bytes may follow each value.
pub fn zipmap(block: &[u8]) -> Option<Vec<Packed<'_>>> {
    let mut bytes = block.strip_suffix(&[BLOCK_END])?;
    let ([count], mut elements) = (take(&mut bytes)?, Vec::new());
    while !bytes.is_empty() {
        let len = short_or_long(&mut bytes)?;
        elements.push(Packed::Bytes(bytes.split_off(..len)?));
        let (len, [unused]) = (short_or_long(&mut bytes)?, take(&mut bytes)?);
        elements.push(Packed::Bytes(bytes.split_off(..len)?));
        bytes.split_off(..usize::from(unused))?;
    }
    (count >= 0xfe || elements.len() == 2 * usize::from(count)).then_some(elements)
}
