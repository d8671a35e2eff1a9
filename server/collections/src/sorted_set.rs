//! Sorted sets. A key of the tree is a score in sortable form, followed by its member. Once the tree has parts, buckets
//! map each member to its score.

#![expect(clippy::big_endian_bytes, reason = "keys are compared as bytes")]

use crate::SMALL_MAX;
use crate::buckets::Buckets;
use crate::collection::{Collection, Kind};
use crate::encoding::Input;
use crate::error::{Error, Result, require};
use crate::node::entries;
use crate::parts::{Census, Parts};
use crate::tree::Tree;
use std::ops::Range;

const ROOT_MAX: (usize, usize) = (SMALL_MAX, 1024);

const SIGN: u64 = 1 << 63;

const DISAGREE: &str = "the two indexes of a sorted set disagree";

/// Members with scores, in the order of their scores and then of their bytes. No score is NaN.
#[derive(Debug)]
pub struct SortedSet {
    parts: Parts,
    tree: Tree,
    scores: Buckets,
}

/// Maps a score to a number with the same order. Both zeros become one.
fn sortable(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

fn key_of(sortable: u64, member: &[u8]) -> Vec<u8> {
    [&sortable.to_be_bytes(), member].concat()
}

/// Splits a key into its member and its score.
fn split(key: &[u8]) -> (&[u8], f64) {
    let (score, member) = key.split_first_chunk().unwrap_or((&[0x80; 8], key));
    let bits = u64::from_be_bytes(*score);
    (member, f64::from_bits(if bits & SIGN == 0 { !bits } else { bits ^ SIGN }))
}

impl SortedSet {
    /// Number of members.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.tree.len()
    }

    /// Returns whether there are no members.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    /// Returns the score of a member.
    pub fn score(&self, member: &[u8]) -> Result<Option<f64>> {
        match self.tree.only_leaf() {
            Some(leaf) => {
                let mut all = entries(leaf).map(|entry| split(entry.key));
                Ok(all.find(|(found, _)| *found == member).map(|(_, score)| score))
            }
            None => self.scores.get(&self.parts, member, |score| split(score).1),
        }
    }

    /// Fetches the parts that have the scores of many members together.
    pub fn fetch<'a>(&self, members: impl Iterator<Item = &'a [u8]> + Clone) {
        self.scores.fetch(&self.parts, members, false);
    }

    /// Returns the position and the score of a member.
    pub fn rank(&self, member: &[u8]) -> Result<Option<(usize, f64)>> {
        let Some(score) = self.score(member)? else { return Ok(None) };
        let (rank, is_found) = self.tree.rank(&self.parts, &key_of(sortable(score), member))?;
        require(is_found, DISAGREE)?;
        Ok(Some((rank, score)))
    }

    /// Number of members with a lower score. With `or_equal`, those with this score count too.
    pub fn count_below(&self, score: f64, or_equal: bool) -> Result<usize> {
        let key = sortable(score).saturating_add(or_equal.into()).to_be_bytes();
        Ok(self.tree.rank(&self.parts, &key)?.0)
    }

    /// Number of members with lower bytes, if their bytes ascend, as they do with equal scores. With `or_equal`, this member
    /// counts too.
    pub fn count_before(&self, member: &[u8], or_equal: bool) -> Result<usize> {
        let probe = |at: usize| {
            let mut found = (false, 0.0);
            let mut compare = |name: &[u8], score| {
                found = (name < member || or_equal && name == member, score);
                false
            };
            self.visit(at..at + 1, false, &mut compare).map(|()| found)
        };
        let (mut low, mut high, first) = (0, self.len(), probe(0)?.1);
        if probe(high.saturating_sub(1))?.1 == first {
            let (rank, is_found) = self.tree.rank(&self.parts, &key_of(sortable(first), member))?;
            return Ok(rank + usize::from(is_found && or_equal));
        }
        while low < high {
            let middle = low.midpoint(high);
            if probe(middle)?.0 { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    /// Calls `f` with the member and score at each of the positions, until it returns false.
    pub fn visit(
        &self,
        positions: Range<usize>,
        is_reversed: bool,
        mut f: impl FnMut(&[u8], f64) -> bool,
    ) -> Result<()> {
        let mut pass = |key: &[u8], _: &[u8]| {
            let (member, score) = split(key);
            f(member, score)
        };
        self.tree.visit(&self.parts, positions, is_reversed, &mut pass).map(drop)
    }

    /// As [`Buckets::scan`]. A set without parts has only one page.
    pub fn scan(&self, page: (u64, usize), mut f: impl FnMut(&[u8], f64)) -> Result<u64> {
        let Some(leaf) = self.tree.only_leaf() else {
            return self.scores.scan(&self.parts, page, &mut |member, it| f(member, split(it).1));
        };
        entries(leaf).map(|entry| split(entry.key)).for_each(|(member, score)| f(member, score));
        Ok(0)
    }

    /// Sets the score of a member. Returns its previous score.
    pub fn put(&mut self, member: &[u8], score: f64) -> Result<Option<f64>> {
        let old = self.score(member)?;
        self.change(member, old, score)?;
        Ok(old)
    }

    /// As [`SortedSet::put`], for a caller that has read the previous score.
    pub fn change(&mut self, member: &[u8], old: Option<f64>, score: f64) -> Result<()> {
        if old == Some(score) {
            return Ok(());
        }
        let mut key = key_of(sortable(old.unwrap_or(score)), member);
        if old.is_some() {
            require(self.tree.remove(&mut self.parts, &key)?, DISAGREE)?;
            key[..8].copy_from_slice(&sortable(score).to_be_bytes());
        }
        self.tree.put(&mut self.parts, &key, &[])?;
        if !self.scores.is_empty() {
            self.scores.put(&mut self.parts, member, &sortable(score).to_be_bytes())?;
        }
        self.adapt_scores()
    }

    /// Removes a member. Returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> Result<bool> {
        let Some(score) = self.score(member)? else { return Ok(false) };
        require(self.tree.remove(&mut self.parts, &key_of(sortable(score), member))?, DISAGREE)?;
        self.scores.remove(&mut self.parts, member)?;
        self.adapt_scores().map(|()| true)
    }

    /// Removes the members at these positions.
    pub fn remove_range(&mut self, positions: Range<usize>) -> Result<()> {
        if positions.len() > self.len() / 2 {
            // Adding the remaining members again is less work.
            self.scores.clear(&mut self.parts);
        }
        if !self.scores.is_empty() {
            self.edit_scores(positions.clone(), |scores, parts, member, _| {
                scores.remove(parts, member)
            })?;
        }
        self.tree.remove_range(&mut self.parts, positions)?;
        self.adapt_scores()
    }

    /// Builds the buckets when the tree gets parts, and drops them when it loses its parts.
    fn adapt_scores(&mut self) -> Result<()> {
        match (self.tree.only_leaf().is_some(), self.scores.is_empty()) {
            (true, false) => self.scores.clear(&mut self.parts),
            (false, true) => self.edit_scores(0..self.len(), Buckets::put)?,
            _ => {}
        }
        Ok(())
    }

    /// Calls `edit` with the member and sortable score at each of the positions.
    fn edit_scores(
        &mut self,
        positions: Range<usize>,
        edit: fn(&mut Buckets, &mut Parts, &[u8], &[u8]) -> Result<bool>,
    ) -> Result<()> {
        // The buckets of a window are fetched together, so a few large windows read less than many small ones.
        const WINDOW_SIZE: usize = 4 << 20;
        let (mut begin, end) = (positions.start, positions.end.min(self.len()));
        while begin < end {
            let (mut keys, mut size) = (Vec::new(), 0);
            self.tree.visit(&self.parts, begin..end, false, &mut |key, _| {
                keys.push(key.to_vec());
                size += size_of::<Vec<u8>>() + key.len();
                size < WINDOW_SIZE
            })?;
            require(!keys.is_empty(), DISAGREE)?;
            begin += keys.len();
            self.fetch(keys.iter().map(|key| split(key).0));
            for key in keys {
                let (score, member) = key.split_at_checked(8).ok_or(Error::Damaged(DISAGREE))?;
                require(edit(&mut self.scores, &mut self.parts, member, score)?, DISAGREE)?;
            }
        }
        Ok(())
    }
}

impl Collection for SortedSet {
    const KIND: Kind = Kind::SortedSet;

    fn empty(parts: Parts) -> Self {
        Self { parts, tree: Tree::new(ROOT_MAX), scores: Buckets::new(0) }
    }

    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self> {
        Ok(Self { parts, tree: Tree::decode(input, ROOT_MAX)?, scores: Buckets::decode(input, 0)? })
    }

    fn encode(&self, head: &mut Vec<u8>) {
        self.tree.encode(head);
        self.scores.encode(head);
    }

    fn parts(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn shorten_head(&mut self) -> Result<()> {
        self.tree.shorten_head(&mut self.parts)?;
        self.adapt_scores()
    }

    fn is_gone(&self) -> bool {
        self.is_empty()
    }

    fn check_elements(&self, census: &mut Census) -> Result<()> {
        self.tree.check(&self.parts, true, census)?;
        self.scores.check(&self.parts, census)?;
        let indexed = if self.tree.only_leaf().is_some() { 0 } else { self.len() };
        let mut agrees = Ok(self.scores.len() == indexed);
        if matches!(agrees, Ok(true)) {
            self.visit(0..self.len(), false, |member, score| {
                agrees = self.score(member).map(|found| found == Some(score));
                matches!(agrees, Ok(true))
            })?;
        }
        require(agrees?, DISAGREE)
    }
}
