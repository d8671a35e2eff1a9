//! The fields of a hash that have expiry times.
//!
//! | tree | key | value |
//! | --- | --- | --- |
//! | queue | time, field | the field's value |
//! | index, once the queue has parts | cursor of the field in a scan, field | time |
//!
//! The expired fields are the start of the queue, so one search counts them.

#![expect(clippy::big_endian_bytes, reason = "keys are compared as bytes")]

use crate::SMALL_MAX;
use crate::buckets::Buckets;
use crate::encoding::Input;
use crate::error::{Error, Result, require};
use crate::node::entries;
use crate::parts::{Census, Parts};
use crate::tree::Tree;
use std::ops::Range;

const QUEUE_ROOT_MAX: (usize, usize) = (SMALL_MAX, 512);
const INDEX_ROOT_MAX: (usize, usize) = (512, 512);

/// The cursor after the last one.
pub const END: u64 = 1 << 32;

const DISAGREE: &str = "the expiry times of a hash disagree";

/// An expiry time and its field.
type Due = (u64, Vec<u8>);

/// Fields with values and times. The methods include expired fields, unless their names say otherwise.
#[derive(Debug)]
pub struct Timed {
    queue: Tree,
    index: Tree,
    /// The seed of the hash's buckets, so that one cursor serves for both.
    seed: u64,
    /// The earliest and the latest time.
    first_ms: u64,
    last_ms: u64,
    /// Number of expired fields. It is not stored.
    expired: usize,
}

fn queue_key(at: u64, field: &[u8]) -> Vec<u8> {
    [&at.to_be_bytes(), field].concat()
}

/// Splits bytes into a time and the rest. The time of damaged bytes is 0, which no field has.
fn split(key: &[u8]) -> (u64, &[u8]) {
    key.split_first_chunk().map_or((0, key), |(at, field)| (u64::from_be_bytes(*at), field))
}

impl Timed {
    pub fn new(parts: &Parts, buckets: &mut Buckets) -> Self {
        let (queue, index) = (Tree::new(QUEUE_ROOT_MAX), Tree::new(INDEX_ROOT_MAX));
        let seed = buckets.keep_seed(parts.secret());
        Self { queue, index, seed, first_ms: u64::MAX, last_ms: 0, expired: 0 }
    }

    pub fn decode(input: &mut Input<'_>, buckets: &mut Buckets) -> Result<Self> {
        let (queue, index) =
            (Tree::decode(input, QUEUE_ROOT_MAX)?, Tree::decode(input, INDEX_ROOT_MAX)?);
        let (seed, first_ms, last_ms) = (input.fixed()?, input.fixed()?, input.fixed()?);
        require(std::mem::take(&mut input.0) == [u8::from(buckets.is_empty())], DISAGREE)?;
        require(buckets.keep_seed(seed) == seed && !queue.is_empty(), DISAGREE)?;
        Ok(Self { queue, index, seed, first_ms, last_ms, expired: 0 })
    }

    /// Appends the end of a head. [`Lifetime::of`](super::Lifetime::of) reads its last 17 bytes.
    pub fn encode(&self, head: &mut Vec<u8>, buckets: &Buckets) {
        self.queue.encode(head);
        self.index.encode(head);
        head.extend(
            [self.seed, self.first_ms, self.last_ms].into_iter().flat_map(u64::to_le_bytes),
        );
        head.push(buckets.is_empty().into());
    }

    pub const fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub const fn live_len(&self) -> usize {
        self.queue.len().saturating_sub(self.expired)
    }

    pub fn count_expired(&mut self, parts: &Parts, now_ms: u64) -> Result<()> {
        self.expired = match now_ms {
            _ if now_ms < self.first_ms => 0,
            _ if now_ms >= self.last_ms => self.queue.len(),
            _ => self.queue.rank(parts, &(now_ms + 1).to_be_bytes())?.0,
        };
        Ok(())
    }

    pub fn cursor_of(&self, field: &[u8]) -> u64 {
        Buckets::cursor_of(self.seed, field).into()
    }

    fn index_key(&self, field: &[u8]) -> Vec<u8> {
        [&Buckets::cursor_of(self.seed, field).to_be_bytes(), field].concat()
    }

    pub fn time_of(&self, parts: &Parts, field: &[u8]) -> Result<Option<u64>> {
        Ok(match self.queue.only_leaf() {
            Some(leaf) => {
                entries(leaf).map(|it| split(it.key)).find(|it| it.1 == field).map(|it| it.0)
            }
            None => self.index.get(parts, &self.index_key(field))?.map(|at| split(&at).0),
        })
    }

    /// The value of a field that has this time.
    pub fn value(&self, parts: &Parts, at: u64, field: &[u8]) -> Result<Vec<u8>> {
        self.queue.get(parts, &queue_key(at, field))?.ok_or(Error::Damaged(DISAGREE))
    }

    /// The fields at these positions of the queue.
    fn fields(&self, parts: &Parts, positions: Range<usize>) -> Result<Vec<Due>> {
        let mut all = Vec::new();
        self.queue.visit(parts, positions, false, &mut |key, _| {
            let (at, field) = split(key);
            all.push((at, field.to_vec()));
            true
        })?;
        Ok(all)
    }

    fn field(&self, parts: &Parts, position: usize) -> Result<Due> {
        self.fields(parts, position..position + 1)?.pop().ok_or(Error::Damaged(DISAGREE))
    }

    pub fn live_field(&self, parts: &Parts, index: usize) -> Result<Vec<u8>> {
        Ok(self.field(parts, self.expired + index)?.1)
    }

    /// Calls `f` with each live field, its value and its time, until it returns false. Returns its last result.
    pub fn visit_live(
        &self,
        parts: &Parts,
        mut f: impl FnMut(&[u8], &[u8], u64) -> bool,
    ) -> Result<bool> {
        self.queue.visit(parts, self.expired..self.queue.len(), false, &mut |key, value| {
            let (at, field) = split(key);
            f(field, value, at)
        })
    }

    /// Returns about `count` fields from a cursor on, and the next cursor or [`END`]. Without an index, returns all fields.
    pub fn page(&self, parts: &Parts, cursor: u32, count: usize) -> Result<(Vec<Due>, u64)> {
        if self.queue.only_leaf().is_some() {
            return Ok((self.fields(parts, 0..self.queue.len())?, END));
        }
        let positions = self.index.rank(parts, &cursor.to_be_bytes())?.0..self.index.len();
        let (mut all, mut last, mut next) = (Vec::new(), cursor, END);
        self.index.visit(parts, positions, false, &mut |key, at| {
            let (own, field) = key.split_first_chunk().unwrap_or((&[0; 4], key));
            let own = u32::from_be_bytes(*own);
            // Fields with the same cursor must share a page.
            if all.len() >= count && own > last {
                next = own.into();
                return false;
            }
            all.push((split(at).0, field.to_vec()));
            last = own;
            true
        })?;
        Ok((all, next))
    }

    /// Changes a field whose time is `old`: gives it a time after `now_ms` and a value, or removes it.
    pub fn change(
        &mut self,
        parts: &mut Parts,
        (field, old): (&[u8], Option<u64>),
        new: Option<(u64, &[u8])>,
        now_ms: u64,
    ) -> Result<()> {
        if let Some((at, value)) = new.filter(|(at, _)| Some(*at) == old) {
            self.queue.put(parts, &queue_key(at, field), value)?;
            return self.adapt_index(parts);
        }
        if let Some(old) = old {
            require(self.queue.remove(parts, &queue_key(old, field))?, DISAGREE)?;
            self.expired = self.expired.saturating_sub(usize::from(old <= now_ms));
        }
        if let Some((at, value)) = new {
            self.queue.put(parts, &queue_key(at, field), value)?;
            (self.first_ms, self.last_ms) = (self.first_ms.min(at), self.last_ms.max(at));
        }
        if !self.index.is_empty() {
            let key = self.index_key(field);
            match new {
                Some((at, _)) => self.index.put(parts, &key, &at.to_be_bytes())?,
                None => self.index.remove(parts, &key)?,
            };
        }
        old.map_or(Ok(()), |old| self.adapt_bounds(parts, old))?;
        self.adapt_index(parts)
    }

    /// Removes up to `count` expired fields, and returns their number.
    pub fn purge(&mut self, parts: &mut Parts, count: usize) -> Result<usize> {
        let count = count.min(self.expired);
        if count == 0 {
            return Ok(0);
        }
        if !self.index.is_empty() {
            for (_, field) in self.fields(parts, 0..count)? {
                require(self.index.remove(parts, &self.index_key(&field))?, DISAGREE)?;
            }
        }
        self.queue.remove_range(parts, 0..count)?;
        self.expired -= count;
        self.adapt_bounds(parts, self.first_ms)?;
        self.adapt_index(parts).map(|()| count)
    }

    /// Updates the earliest and the latest time, after a field has lost this one.
    fn adapt_bounds(&mut self, parts: &Parts, lost: u64) -> Result<()> {
        let Some(last) = self.queue.len().checked_sub(1) else { return Ok(()) };
        if lost == self.first_ms {
            self.first_ms = self.field(parts, 0)?.0;
        }
        if lost == self.last_ms {
            self.last_ms = self.field(parts, last)?.0;
        }
        Ok(())
    }

    /// Builds the index when the queue gets parts, and drops it when the queue loses them.
    fn adapt_index(&mut self, parts: &mut Parts) -> Result<()> {
        match (self.queue.only_leaf().is_some(), self.index.is_empty()) {
            (true, false) => self.index.remove_range(parts, 0..self.index.len()),
            (false, true) => {
                self.fields(parts, 0..self.queue.len())?.iter().try_for_each(|(at, field)| {
                    self.index.put(parts, &self.index_key(field), &at.to_be_bytes()).map(drop)
                })
            }
            _ => Ok(()),
        }
    }

    pub fn shorten_head(&mut self, parts: &mut Parts) -> Result<()> {
        self.queue.shorten_head(parts)?;
        self.adapt_index(parts)?;
        self.index.shorten_head(parts)
    }

    /// Verifies both trees and their agreement, and passes each field to `each`.
    pub fn check(
        &self,
        parts: &Parts,
        census: &mut Census,
        each: impl Fn(&[u8]) -> Result<()>,
    ) -> Result<()> {
        self.queue.check(parts, true, census)?;
        self.index.check(parts, true, census)?;
        let len = self.queue.len();
        let indexed = if self.queue.only_leaf().is_some() { 0 } else { len };
        let bounds = (self.field(parts, 0)?.0, self.field(parts, len.saturating_sub(1))?.0);
        require(self.index.len() == indexed && bounds == (self.first_ms, self.last_ms), DISAGREE)?;
        let mut result = Ok(());
        self.queue.visit(parts, 0..len, false, &mut |key, _| {
            let (at, field) = split(key);
            let agrees = |found| require(at > 0 && found == Some(at), DISAGREE);
            result = self.time_of(parts, field).and_then(agrees).and_then(|()| each(field));
            result.is_ok()
        })?;
        result
    }
}
