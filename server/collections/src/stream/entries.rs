//! The entries of a stream. The newest ones lie in the head, so most additions write no part, and readers that keep up
//! read none.

use super::{Id, try_visit};
use crate::encoding::Input;
use crate::error::{Result, require};
use crate::node;
use crate::parts::{Census, Parts};
use crate::tree::Tree;
use std::ops::Range;

const ROOT_MAX: (usize, usize) = (1024, 256);

/// The newest entries move to the tree above this size in bytes.
const TAIL_MAX: usize = 512;

/// Limits for a tree that gets no parts.
const UNLIMITED: (usize, usize) = (usize::MAX, usize::MAX);

/// The fields and values of an entry, alternating.
#[derive(Debug, Clone, Copy)]
pub struct Words<'a>(Input<'a>);

impl<'a> Words<'a> {
    pub(super) const fn of(entry: &'a [u8]) -> Self {
        Self(Input(entry))
    }

    /// Returns whether there are fields, each with its value, and nothing else.
    pub(super) fn are_pairs(mut self) -> bool {
        let count = self.by_ref().count();
        count > 0 && count.is_multiple_of(2) && self.0.0.is_empty()
    }
}

impl<'a> Iterator for Words<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let mut rest = self.0;
        let word = rest.bytes().ok()?;
        self.0 = rest;
        Some(word)
    }
}

/// Entries by id. All ids of `tail` are above those of `tree`.
#[derive(Debug)]
pub struct Entries {
    tree: Tree,
    tail: Tree,
}

impl Entries {
    pub const fn new() -> Self {
        Self { tree: Tree::new(ROOT_MAX), tail: Tree::new(UNLIMITED) }
    }

    pub fn decode(input: &mut Input<'_>) -> Result<Self> {
        let (tree, tail) = (Tree::decode(input, ROOT_MAX)?, Tree::decode(input, UNLIMITED)?);
        require(tail.only_leaf().is_some(), "the newest entries of a stream have parts")?;
        Ok(Self { tree, tail })
    }

    pub fn encode(&self, head: &mut Vec<u8>) {
        self.tree.encode(head);
        self.tail.encode(head);
    }

    pub const fn len(&self) -> usize {
        self.tree.len() + self.tail.len()
    }

    fn is_in_tail(&self, key: &[u8]) -> bool {
        let first = node::entries(self.tail.only_leaf().unwrap_or_default()).next();
        first.is_some_and(|first| first.key <= key)
    }

    /// Number of entries below `id`.
    pub fn rank(&self, parts: &Parts, id: Id) -> Result<usize> {
        let key = id.key(&[]);
        match self.is_in_tail(&key) {
            true => Ok(self.tree.len() + self.tail.rank(parts, &key)?.0),
            false => Ok(self.tree.rank(parts, &key)?.0),
        }
    }

    pub fn get(&self, parts: &Parts, id: Id) -> Result<Option<Vec<u8>>> {
        let key = id.key(&[]);
        if self.is_in_tail(&key) { &self.tail } else { &self.tree }.get(parts, &key)
    }

    pub fn visit(
        &self,
        parts: &Parts,
        positions: Range<usize>,
        is_reversed: bool,
        f: &mut dyn FnMut(Id, Words<'_>) -> bool,
    ) -> Result<()> {
        let in_tail = |position: usize| position.saturating_sub(self.tree.len());
        let newest = in_tail(positions.start)..in_tail(positions.end);
        let mut both = [(&self.tree, positions), (&self.tail, newest)];
        if is_reversed {
            both.reverse();
        }
        for (tree, positions) in both {
            let pass = |key: &[u8], entry: &[u8]| Ok(f(Id::of_key(key)?, Words::of(entry)));
            if !try_visit((tree, parts), positions, is_reversed, pass)? {
                break;
            }
        }
        Ok(())
    }

    /// Adds an entry whose id is above all others.
    pub fn append(&mut self, parts: &mut Parts, id: Id, entry: &[u8]) -> Result<()> {
        let (key, tail) = (id.key(&[]), self.tail.only_leaf().unwrap_or_default());
        if tail.len() + key.len() + entry.len() > TAIL_MAX {
            for older in node::entries(tail) {
                self.tree.put(parts, older.key, older.value)?;
            }
            self.tail = Tree::new(UNLIMITED);
        }
        let tree = if entry.len() > TAIL_MAX { &mut self.tree } else { &mut self.tail };
        tree.put(parts, &key, entry).map(drop)
    }

    pub fn remove(&mut self, parts: &mut Parts, id: Id) -> Result<bool> {
        let key = id.key(&[]);
        if self.is_in_tail(&key) { &mut self.tail } else { &mut self.tree }.remove(parts, &key)
    }

    pub fn remove_first(&mut self, parts: &mut Parts, count: usize) -> Result<()> {
        self.tail.remove_range(parts, 0..count.saturating_sub(self.tree.len()))?;
        self.tree.remove_range(parts, 0..count)
    }

    pub fn check(&self, parts: &Parts, census: &mut Census) -> Result<()> {
        self.tree.check(parts, true, census)?;
        self.tail.check(parts, true, census)?;
        let (mut previous, mut is_valid) = (Id::MIN, true);
        self.visit(parts, 0..self.len(), false, &mut |id, words| {
            is_valid = std::mem::replace(&mut previous, id) < id && words.are_pairs();
            is_valid
        })?;
        require(is_valid, "an entry of a stream is out of order or incomplete")
    }
}
