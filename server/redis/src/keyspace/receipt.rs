//! The rows of receipts, in the table `meta`. Numbers are little endian.
//!
//! | key | value |
//! | --- | --- |
//! | `r`, id (`u128`) | a **receipt** |
//! | `flushes`, number of a table (`u8`) | how often a cluster has cleared that table (`u64`) |
//!
//! | field of a receipt | bytes |
//! | --- | --- |
//! | [`Source`] | 1 |
//! | number of the key's table | 1 |
//! | that table's count of flushes at the pop | 8 |
//! | the key's expiry time in milliseconds since 1970, or 0 | 8 |
//! | key | its length (`u32`), then the bytes |
//! | each element, in the order of the answer | as the key; in a sorted set, then its score (`f64`) |

use crate::keyspace::tables::Slot;
use crate::settings::DATABASES;
use slotcask_format::bytes::{Reader, Writer};

/// Names a receipt. Each process counts from a random number. It is never 0.
pub type Id = u128;

const FLUSHES: &[u8] = b"flushes";

/// The key of a receipt.
pub fn key(id: Id) -> [u8; 17] {
    let mut key = [b'r'; 17];
    key[1..].copy_from_slice(&id.to_le_bytes());
    key
}

/// The id in the key of a receipt; `None` for other rows of its table.
pub fn id_of(key: &[u8]) -> Option<Id> {
    Some(Id::from_le_bytes(key.strip_prefix(b"r")?.try_into().ok()?))
}

/// The key of a table's count of flushes.
pub fn flushes_key(slot: Slot) -> Vec<u8> {
    [FLUSHES, &[slot.number()]].concat()
}

/// Returns whether [`flushes_key`] has made a key.
pub fn is_flushes_key(key: &[u8]) -> bool {
    key.len() == FLUSHES.len() + 1 && key.starts_with(FLUSHES)
}

/// Where elements came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Head = 0,
    Tail = 1,
    SortedSet = 2,
}

/// A receipt without its elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt<'a> {
    pub source: Source,
    pub slot: Slot,
    pub flushes: u64,
    pub deadline_ms: Option<u64>,
    pub key: &'a [u8],
}

/// An element with its score, which is 0 in a list.
pub type Element<'a> = (&'a [u8], f64);

/// A receipt that is being encoded.
#[derive(Debug)]
pub struct Row {
    bytes: Vec<u8>,
    source: Source,
    /// `None` once an element did not fit.
    room: Option<usize>,
}

impl<'a> Receipt<'a> {
    /// Begins a row whose elements may take `room` bytes.
    pub fn begin(&self, room: usize) -> Row {
        let mut out = Writer::new();
        out.u8(self.source as u8).u8(self.slot.number()).u64(self.flushes);
        out.u64(self.deadline_ms.unwrap_or(0)).bytes(self.key);
        Row { bytes: out.finish(), source: self.source, room: Some(room) }
    }

    /// Decodes a row; `None` if it is malformed.
    pub fn decode(row: &'a [u8]) -> Option<(Self, Vec<Element<'a>>)> {
        let (mut reader, mut elements) = (Reader::new(row), Vec::new());
        let [source, slot @ ..DATABASES] = reader.array().ok()? else { return None };
        let source = *[Source::Head, Source::Tail, Source::SortedSet].get(usize::from(source))?;
        let (flushes, deadline_ms) = (reader.u64().ok()?, reader.u64().ok()?);
        let (key, deadline_ms) = (reader.bytes().ok()?, (deadline_ms > 0).then_some(deadline_ms));
        while reader.remaining() > 0 {
            let element = reader.bytes().ok()?;
            let bits = if source == Source::SortedSet { reader.u64().ok()? } else { 0 };
            elements.push((element, Some(f64::from_bits(bits)).filter(|it| !it.is_nan())?));
        }
        Some((Self { source, slot: Slot::of_keys(slot), flushes, deadline_ms, key }, elements))
    }
}

impl Row {
    /// Adds an element. Returns whether it had room.
    pub fn add(&mut self, (element, score): Element<'_>) -> bool {
        let score = score.to_le_bytes();
        let score = if self.source == Source::SortedSet { &score[..] } else { &[] };
        let pieces = [&(element.len() as u32).to_le_bytes()[..], element, score];
        self.room = self.room.and_then(|it| it.checked_sub(pieces.map(<[u8]>::len).iter().sum()));
        if self.room.is_some() {
            pieces.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
        }
        self.room.is_some()
    }

    /// The bytes; `None` if an element did not fit.
    pub fn finish(self) -> Option<Vec<u8>> {
        self.room.map(|_| self.bytes)
    }
}
