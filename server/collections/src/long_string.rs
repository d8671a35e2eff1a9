//! Long strings, as a tree of chunks by their index. Missing chunks, and the missing end of a chunk, are zeros.
//!
//! A string that has never changed may lie in one part instead, so that reading it takes one access to the disk.

#![expect(clippy::big_endian_bytes, reason = "keys are compared as bytes")]

use crate::collection::{Collection, Kind};
use crate::encoding::{Input, put_number};
use crate::error::{Result, require};
use crate::parts::{Census, Parts, Source};
use crate::tree::Tree;
use std::ops::Range;
use std::rc::Rc;

const CHUNK: usize = 4096;

const ROOT_MAX: (usize, usize) = (64, 128);

/// Bytes that can be read and changed in pieces.
#[derive(Debug)]
pub struct LongString {
    parts: Parts,
    chunks: Tree,
    len: usize,
    /// The part that has all bytes; 0 if they lie in chunks.
    whole: u32,
}

fn key_of(offset: usize) -> [u8; 4] {
    ((offset / CHUNK) as u32).to_be_bytes()
}

fn offset_of(key: &[u8]) -> usize {
    key.first_chunk().map_or(0, |key| u32::from_be_bytes(*key) as usize * CHUNK)
}

impl LongString {
    /// Maximum number of bytes.
    pub const LEN_MAX: usize = 512 << 20;

    /// Creates a string in one part.
    pub fn of_whole(source: Rc<dyn Source>, bytes: Vec<u8>) -> Result<Self> {
        let mut string = Self { len: bytes.len(), ..Self::new(source) };
        string.whole = string.parts.add(bytes)?;
        Ok(string)
    }

    fn whole(&self) -> Result<Vec<u8>> {
        let whole = self.parts.get(self.whole)?;
        require(whole.len() == self.len, "a string has a wrong length")?;
        Ok(whole.into_owned())
    }

    /// Number of bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no bytes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the bytes of a range, which is cut at the end of the string.
    pub fn read(&self, range: Range<usize>) -> Result<Vec<u8>> {
        let range = range.start..range.end.min(self.len);
        if self.whole != 0 && !range.is_empty() {
            // A node that takes the number of this part is shorter.
            return match range.len() < self.len && self.len > 2 * CHUNK {
                true => self.parts.get_range(self.whole, self.len, range),
                false if range.len() == self.len => self.whole(),
                false => Ok(self.whole()?[range].to_vec()),
            };
        }
        let mut bytes = vec![0; range.len()];
        if range.is_empty() {
            return Ok(bytes);
        }
        let mut copy = |begin: usize, chunk: &[u8]| {
            let (from, to) = (begin.max(range.start), (begin + chunk.len()).min(range.end));
            if from < to {
                bytes[from - range.start..to - range.start]
                    .copy_from_slice(&chunk[from - begin..to - begin]);
            }
        };
        let (first, last) = (key_of(range.start), key_of(range.end - 1));
        if first == last {
            copy(offset_of(&first), &self.chunks.get(&self.parts, &first)?.unwrap_or_default());
            return Ok(bytes);
        }
        let (begin, _) = self.chunks.rank(&self.parts, &first)?;
        let (end, has_last) = self.chunks.rank(&self.parts, &last)?;
        self.chunks.visit(
            &self.parts,
            begin..end + usize::from(has_last),
            false,
            &mut |key, chunk| {
                copy(offset_of(key), chunk);
                true
            },
        )?;
        Ok(bytes)
    }

    /// Overwrites bytes, after padding the string with zeros up to `offset`. The end must not exceed [`LongString::LEN_MAX`].
    pub fn write(&mut self, mut offset: usize, mut bytes: &[u8]) -> Result<()> {
        if self.whole != 0 && (offset > self.len || !bytes.is_empty()) {
            let whole = self.whole()?;
            self.parts.remove(std::mem::take(&mut self.whole));
            self.write(0, &whole)?;
        }
        self.len = self.len.max(offset + bytes.len());
        while !bytes.is_empty() {
            let (key, begin) = (key_of(offset), offset % CHUNK);
            let (piece, rest) = bytes.split_at(bytes.len().min(CHUNK - begin));
            let old = if piece.len() < CHUNK { self.chunks.get(&self.parts, &key)? } else { None };
            let mut chunk = old.unwrap_or_default();
            chunk.resize(chunk.len().max(begin + piece.len()), 0);
            chunk[begin..begin + piece.len()].copy_from_slice(piece);
            match chunk.iter().rposition(|byte| *byte != 0) {
                Some(last) => self.chunks.put(&mut self.parts, &key, &chunk[..=last])?,
                None => self.chunks.remove(&mut self.parts, &key)?,
            };
            (offset, bytes) = (offset + piece.len(), rest);
        }
        Ok(())
    }
}

impl Collection for LongString {
    const KIND: Kind = Kind::LongString;

    fn empty(parts: Parts) -> Self {
        Self { parts, chunks: Tree::new(ROOT_MAX), len: 0, whole: 0 }
    }

    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self> {
        let (len, whole) = (input.count()?, input.part()?);
        require(len <= Self::LEN_MAX, "a string is too long")?;
        Ok(Self { parts, chunks: Tree::decode(input, ROOT_MAX)?, len, whole })
    }

    fn encode(&self, head: &mut Vec<u8>) {
        put_number(head, self.len as u64);
        put_number(head, self.whole.into());
        self.chunks.encode(head);
    }

    fn parts(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn is_gone(&self) -> bool {
        false
    }

    fn check_elements(&self, census: &mut Census) -> Result<()> {
        if self.whole != 0 {
            let len = self.parts.reach(self.whole, census)?.len();
            require(len == self.len && self.chunks.is_empty(), "a string has a wrong length")?;
        }
        self.chunks.check(&self.parts, true, census)?;
        let is_within =
            self.chunks.visit(&self.parts, 0..self.chunks.len(), false, &mut |key, chunk| {
                key.len() == 4 && chunk.len() <= CHUNK && offset_of(key) + chunk.len() <= self.len
            })?;
        require(is_within, "a chunk lies beyond the end of its string")
    }
}
