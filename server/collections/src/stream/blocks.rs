//! Blocks: the runs of entries that approximate trimming removes as a whole.
//!
//! Blocks hold no entries. They only record where Redis would begin a new node, so that `MAXLEN ~` and `MINID ~` remove
//! the same entries as there. The newest block lies in the head, and the others in a tree by their first id.

use super::entries::{Entries, Words};
use super::{Id, try_visit};
use crate::encoding::{Input, put_number};
use crate::error::{Error, Result, require};
use crate::parts::{Census, Parts};
use crate::tree::Tree;
use siphasher::sip::SipHasher13;
use std::hash::Hasher;
use std::ops::Range;

const ROOT_MAX: (usize, usize) = (128, 96);

const DISAGREE: &str = "the blocks of a stream disagree with its entries";

/// The limits at which a new block begins. 0 is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockLimits {
    /// Number of entries, including deleted ones.
    pub entries: usize,
    /// Bytes that the entries would take in Redis.
    pub size: usize,
}

impl Default for BlockLimits {
    fn default() -> Self {
        Self { entries: 100, size: 4096 }
    }
}

/// All fields but `len` include deleted entries.
#[derive(Debug, Clone, Copy)]
struct Block {
    first_id: Id,
    last_id: Id,
    /// Number of entries; never 0.
    len: usize,
    added: usize,
    size: usize,
    /// Hash of the fields of the first entry. Redis omits the fields of entries that have the same ones.
    fields: u64,
}

impl Block {
    fn encode(&self, out: &mut Vec<u8>) {
        self.last_id.encode(out);
        for number in [self.len as u64, self.added as u64, self.size as u64, self.fields] {
            put_number(out, number);
        }
    }

    fn decode(first_id: Id, input: &mut Input<'_>) -> Result<Self> {
        let (last_id, len, added) = (Id::decode(input)?, input.count()?, input.count()?);
        require(len > 0, DISAGREE)?;
        Ok(Self { first_id, last_id, len, added, size: input.count()?, fields: input.number()? })
    }
}

/// Bytes of an integer in a listpack.
fn integer_size(number: i64) -> usize {
    match 65 - (number ^ number >> 63).leading_zeros() {
        ..=8 if number >= 0 => 2,
        ..=13 => 3,
        14..=16 => 4,
        17..=24 => 5,
        25..=32 => 6,
        _ => 10,
    }
}

/// Bytes of a string in a listpack, which stores decimal numbers as integers.
fn word_size(word: &[u8]) -> usize {
    let is_plain = matches!(word, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text = (is_plain && word.len() <= 20).then(|| std::str::from_utf8(word).ok()).flatten();
    match (text.and_then(|text| text.parse().ok()), word.len()) {
        (Some(number), _) => integer_size(number),
        (None, len @ ..64) => len + 2,
        (None, len @ ..126) => len + 3,
        (None, len @ ..4096) => len + 4,
        (None, len) => len + 7,
    }
}

/// The blocks of a stream. `newest` is `None` only if there are no entries.
#[derive(Debug)]
pub struct Blocks {
    older: Tree,
    newest: Option<Block>,
}

impl Blocks {
    pub const fn new() -> Self {
        Self { older: Tree::new(ROOT_MAX), newest: None }
    }

    pub fn decode(input: &mut Input<'_>) -> Result<Self> {
        let (older, first_id) = (Tree::decode(input, ROOT_MAX)?, Id::decode(input)?);
        let newest = (first_id != Id::MIN).then(|| Block::decode(first_id, input)).transpose()?;
        Ok(Self { older, newest })
    }

    pub fn encode(&self, head: &mut Vec<u8>) {
        self.older.encode(head);
        self.newest.map_or(Id::MIN, |newest| newest.first_id).encode(head);
        self.newest.inspect(|newest| newest.encode(head));
    }

    pub fn len(&self) -> usize {
        self.older.len() + usize::from(self.newest.is_some())
    }

    /// Calls `f` with the block at each of the positions, until it returns false.
    fn visit(
        &self,
        parts: &Parts,
        positions: Range<usize>,
        mut f: impl FnMut(Block) -> Result<bool>,
    ) -> Result<()> {
        let has_newest = positions.contains(&self.older.len());
        let goes_on = try_visit((&self.older, parts), positions, false, |key, value| {
            f(Block::decode(Id::of_key(key)?, &mut Input(value))?)
        })?;
        self.newest.filter(|_| goes_on && has_newest).map(f).transpose().map(drop)
    }

    fn at(&self, parts: &Parts, position: usize) -> Result<Block> {
        let mut found = None;
        self.visit(parts, position..position + 1, |block| Ok(found.replace(block).is_some()))?;
        found.ok_or(Error::Damaged(DISAGREE))
    }

    /// Calls `f` with the number of entries of each block, until it returns false.
    pub fn visit_lens(
        &self,
        parts: &Parts,
        mut f: impl FnMut(usize) -> Result<bool>,
    ) -> Result<()> {
        self.visit(parts, 0..self.len(), |block| f(block.len))
    }

    fn put_older(&mut self, parts: &mut Parts, block: &Block) -> Result<()> {
        let mut value = Vec::new();
        block.encode(&mut value);
        self.older.put(parts, &block.first_id.key(&[]), &value).map(drop)
    }

    /// Counts a new entry.
    pub fn append(
        &mut self,
        parts: &mut Parts,
        id: Id,
        words: Words<'_>,
        limits: BlockLimits,
    ) -> Result<()> {
        let (mut hasher, mut count, mut len) = (SipHasher13::new(), 0, 0);
        let mut sizes = [0, 0];
        for word in words {
            if count % 2 == 0 {
                hasher.write(word);
                hasher.write(&[0xff]);
            }
            sizes[count % 2] += word_size(word);
            (count, len) = (count + 1, len + word.len());
        }
        let (fields, pairs) = (hasher.finish() >> 36, count as i64 / 2);
        let fields_size = integer_size(pairs) + sizes[0];
        let is_full = |block: &mut Block| {
            (1..=block.added).contains(&limits.entries)
                || (1..=block.size + len).contains(&limits.size)
        };
        if let Some(full) = self.newest.take_if(is_full) {
            self.put_older(parts, &full)?;
        }
        // A node begins with the listpack's frame, two counts, the fields, and a terminator.
        let empty = Block { first_id: id, last_id: id, len: 0, added: 0, size: 13, fields };
        let block = self.newest.get_or_insert(Block { size: empty.size + fields_size, ..empty });
        let (own_fields, elements) =
            if fields == block.fields { (0, pairs + 3) } else { (fields_size, 2 * pairs + 4) };
        let first = block.first_id;
        let offsets = [id.ms.wrapping_sub(first.ms), id.sequence.wrapping_sub(first.sequence)];
        let numbers = [0, offsets[0] as i64, offsets[1] as i64, elements];
        block.size += own_fields + sizes[1] + numbers.into_iter().map(integer_size).sum::<usize>();
        (block.last_id, block.len, block.added) = (id, block.len + 1, block.added + 1);
        Ok(())
    }

    /// Counts the deletion of an entry.
    pub fn delete(&mut self, parts: &mut Parts, id: Id) -> Result<()> {
        let position = match self.newest {
            Some(newest) if newest.first_id <= id => self.older.len(),
            _ => {
                let (below, is_first) = self.older.rank(parts, &id.key(&[]))?;
                below.saturating_sub(usize::from(!is_first))
            }
        };
        self.shrink(parts, position, 1)
    }

    /// Takes entries from a block, and drops it if none remain.
    fn shrink(&mut self, parts: &mut Parts, position: usize, count: usize) -> Result<()> {
        let mut block = self.at(parts, position)?;
        block.len = block.len.checked_sub(count).ok_or(Error::Damaged(DISAGREE))?;
        match (position == self.older.len(), block.len) {
            (true, 0) if position == 0 => self.newest = None,
            (true, 0) => {
                self.newest = Some(self.at(parts, position - 1)?);
                self.older.remove_range(parts, position - 1..position)?;
            }
            (true, _) => self.newest = Some(block),
            (false, 0) => self.older.remove_range(parts, position..position + 1)?,
            (false, _) => self.put_older(parts, &block)?,
        }
        Ok(())
    }

    /// Number of entries in the first blocks that have at most `count_max` of them, and only ids below `below`.
    pub fn whole(&self, parts: &Parts, count_max: usize, below: Option<Id>) -> Result<usize> {
        let mut count = 0;
        self.visit(parts, 0..if count_max == 0 { 0 } else { self.len() }, |block| {
            let goes = block.len <= count_max - count && below.is_none_or(|id| block.last_id < id);
            count += if goes { block.len } else { 0 };
            Ok(goes)
        })?;
        Ok(count)
    }

    /// Counts the removal of the first entries.
    pub fn remove_first(&mut self, parts: &mut Parts, mut count: usize) -> Result<()> {
        let mut emptied = 0;
        self.visit(parts, 0..self.older.len(), |block| {
            let Some(rest) = count.checked_sub(block.len) else { return Ok(false) };
            (count, emptied) = (rest, emptied + 1);
            Ok(true)
        })?;
        self.older.remove_range(parts, 0..emptied)?;
        if count > 0 { self.shrink(parts, 0, count) } else { Ok(()) }
    }

    pub fn check(&self, parts: &Parts, entries: &Entries, census: &mut Census) -> Result<()> {
        self.older.check(parts, true, census)?;
        let mut before = 0_usize;
        self.visit(parts, 0..self.len(), |block| {
            require(entries.rank(parts, block.first_id)? == before, DISAGREE)?;
            before += block.len;
            Ok(true)
        })?;
        require(before == entries.len() && self.newest.is_some() == (before > 0), DISAGREE)
    }
}
