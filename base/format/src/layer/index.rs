//! The index of a layer file: where its blocks of rows begin, and its range marks.

use super::state::{decode_span, encode_span};
use super::{LARGE_KEY_LEN_MAX, LayerBlockHeader};
use crate::bytes::{Reader, Writer};
use crate::reason::Reason;
use crate::span::KeySpan;
use std::ops::Range;

/// The blocks of rows in a file, each with a separator: a key above all earlier rows, and at most
/// the block's first key. The first separator is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Index {
    /// For each block, its end in the file and the end of its separator in `separators`.
    ends: Vec<(u32, u32)>,
    separators: Vec<u8>,
    /// Ranges whose rows in older layers are deleted. They ascend, and do not overlap.
    pub marks: Vec<KeySpan>,
}

impl Index {
    /// Adds the block that ends at the offset `end`.
    pub fn push(&mut self, separator: &[u8], end: u32) {
        self.separators.extend_from_slice(separator);
        self.ends.push((end, self.separators.len() as u32));
    }

    /// Number of blocks.
    #[must_use]
    pub const fn blocks(&self) -> usize {
        self.ends.len()
    }

    /// The bytes of a block in the file.
    #[must_use]
    #[inline]
    pub fn extent(&self, block: usize) -> Range<u64> {
        let start = block.checked_sub(1).map_or(0, |before| self.ends[before].0);
        start.into()..self.ends[block].0.into()
    }

    /// The separator of a block.
    #[must_use]
    #[inline]
    pub fn separator(&self, block: usize) -> &[u8] {
        let start = block.checked_sub(1).map_or(0, |before| self.ends[before].1);
        &self.separators[start as usize..self.ends[block].1 as usize]
    }

    /// Number of leading blocks whose separators meet a condition.
    #[inline]
    fn count_while(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.ends.len());
        while low < high {
            let middle = low.midpoint(high);
            if is_before(self.separator(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// The only block that can have `key`; `None` in a file without rows.
    #[must_use]
    pub fn block_of(&self, key: &[u8]) -> Option<usize> {
        self.count_while(|separator| separator <= key).checked_sub(1)
    }

    /// The blocks that can have keys of a range.
    #[must_use]
    pub fn blocks_of(&self, span: &KeySpan) -> Range<usize> {
        let end = self.count_while(|separator| span.ends_after(separator));
        self.block_of(&span.start).unwrap_or(0).min(end)..end
    }

    /// Frees spare capacity, and returns the bytes of memory that the index takes.
    pub fn shrink(&mut self) -> usize {
        self.ends.shrink_to_fit();
        self.separators.shrink_to_fit();
        let marks = self
            .marks
            .iter()
            .map(|mark| 96 + mark.start.len() + mark.end.as_ref().map_or(0, Vec::len));
        8 * self.ends.len() + self.separators.len() + marks.sum::<usize>()
    }

    /// Encodes the body of its block.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u32(self.ends.len() as u32);
        for (end, separator_end) in &self.ends {
            out.u32(*end).u32(*separator_end);
        }
        out.raw(&self.separators).u32(self.marks.len() as u32);
        self.marks.iter().for_each(|mark| encode_span(mark, &mut out));
        out.finish()
    }

    /// Reads the body of a block that lies at `offset`, where the rows end.
    ///
    /// # Errors
    /// Fails unless the blocks fill the file up to `offset`, and separators and marks ascend.
    pub fn decode(body: &[u8], offset: u64) -> Result<Self, Reason> {
        let invalid = |what, at: usize| Err(Reason::Unknown { what, found: at as u64 });
        let mut reader = Reader::new(body);
        let count = reader.count("blocks of a layer", 8)?;
        let (mut ends, mut before) = (Vec::with_capacity(count), (0_u32, 0_u32));
        for at in 0..count {
            let next = (reader.u32()?, reader.u32()?);
            let has_rows = next.0.saturating_sub(before.0) as usize > LayerBlockHeader::SIZE;
            let len_max = if at == 0 { 0 } else { LARGE_KEY_LEN_MAX };
            if !has_rows || next.1.checked_sub(before.1).is_none_or(|len| len as usize > len_max) {
                return invalid("extent of block", at);
            }
            ends.push(next);
            before = next;
        }
        if u64::from(before.0) != offset {
            return Err(Reason::Mismatch {
                what: "end of rows",
                expected: offset,
                found: before.0.into(),
            });
        }
        let separators = reader.raw(before.1 as usize)?.to_vec();
        let mut index = Self { ends, separators, marks: Vec::new() };
        if let Some(at) = (1..count).find(|at| index.separator(at - 1) >= index.separator(*at)) {
            return invalid("order of block", at);
        }
        for at in 0..reader.count("range marks", 4)? {
            let mark = decode_span(&mut reader)?;
            if index.marks.last().is_some_and(|last| last.ends_after(&mark.start)) {
                return invalid("order of range mark", at);
            }
            index.marks.push(mark);
        }
        reader.finish().map(|()| index)
    }
}
