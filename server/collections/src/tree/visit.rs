//! Visits of ranges of a tree. A long visit whose parts come from the disk fetches its next leaves together. Each
//! window is a few times as long as the visit so far, because the caller may end it at any entry.

use super::{Child, WRONG_COUNT};
use crate::error::{Result, require};
use crate::node::{Entry, entries};
use crate::parts::Parts;
use std::ops::Range;

/// Number of leaves that a visit reads singly.
const SINGLE_MAX: usize = 8;

/// A window has this many times the entries of the visit so far.
const GROWTH: usize = 3;

/// Maximum number of leaves in a window.
const WINDOW_MAX: usize = 64 << 10;

/// A node and its height.
type Node<'a> = (&'a [u8], usize);

struct Visit<'a> {
    parts: &'a Parts,
    root: Node<'a>,
    positions: Range<usize>,
    is_reversed: bool,
    /// Numbers of the leaves and of the entries that were visited.
    leaves: usize,
    done: usize,
    /// The value of `done` at the end of the last window.
    fetched: usize,
}

/// Visits positions of a node, which must have them all.
pub(crate) fn visit(
    parts: &Parts,
    root: Node<'_>,
    positions: Range<usize>,
    is_reversed: bool,
    f: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<bool> {
    let all = positions.clone();
    Visit { parts, root, positions, is_reversed, leaves: 0, done: 0, fetched: 0 }.node(root, all, f)
}

impl Visit<'_> {
    fn node(
        &mut self,
        (node, height): Node<'_>,
        positions: Range<usize>,
        f: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool> {
        if height == 0 {
            (self.leaves, self.done) = (self.leaves + 1, self.done + positions.len());
            let mut wanted = entries(node).skip(positions.start).take(positions.len());
            let mut left = positions.len();
            let pass = |entry: Entry<'_>| {
                left -= 1;
                f(entry.key, entry.value)
            };
            let goes_on = match self.is_reversed && positions.len() > 1 {
                true => wanted.collect::<Vec<_>>().into_iter().rev().all(pass),
                false => wanted.all(pass),
            };
            return if goes_on && left > 0 { Err(WRONG_COUNT) } else { Ok(goes_on) };
        }
        for (number, own) in self.children(node, positions)? {
            if self.leaves >= SINGLE_MAX && self.done >= self.fetched && self.parts.is_cold() {
                self.fetched = self.done + self.fetch()?;
            }
            if !self.node((&self.parts.get(number)?, height - 1), own, f)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The children that have some positions of an inner node, in the order of the visit, each with its own positions.
    #[inline]
    fn children(&self, node: &[u8], positions: Range<usize>) -> Result<Vec<(u32, Range<usize>)>> {
        let (mut wanted, mut begin) = (Vec::new(), 0);
        for entry in entries(node) {
            let (child, end) = (Child::of(entry)?, positions.end - begin);
            let own = positions.start.saturating_sub(begin)..end.min(child.count);
            if !own.is_empty() {
                wanted.push((child.number, own));
            }
            begin += child.count;
            if begin >= positions.end {
                break;
            }
        }
        require(begin >= positions.end, "a tree has a wrong count")?;
        if self.is_reversed {
            wanted.reverse();
        }
        Ok(wanted)
    }

    /// Fetches the nodes of the next window, level by level. Returns its number of entries.
    #[cold]
    fn fetch(&self) -> Result<usize> {
        let Range { start, end } = self.positions;
        let len = self.done.saturating_mul(GROWTH).min(self.positions.len() - self.done);
        let len = len.min((self.done / self.leaves).saturating_mul(WINDOW_MAX));
        let first = if self.is_reversed { end - self.done - len } else { start + self.done };
        let mut level = self.children(self.root.0, first..first + len)?;
        for height in (0..self.root.1).rev() {
            let numbers: Vec<_> = level.iter().map(|(number, _)| *number).collect();
            level.truncate(self.parts.fetch(&numbers));
            if height > 0 {
                for (number, own) in std::mem::take(&mut level) {
                    level.append(&mut self.children(&self.parts.get(number)?, own)?);
                }
            }
        }
        Ok(level.iter().map(|(_, own)| own.len()).sum())
    }
}
