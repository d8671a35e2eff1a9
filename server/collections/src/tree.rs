//! A counted B+tree, whose root lies in the head.
//!
//! An entry of an inner node has the lowest possible key of a child, the child's number, and its count of entries. The key of
//! the first child is ignored. So a search by key or by position reads one part on each level. In a tree that is used only
//! by position, all keys are empty. A large entry gets a leaf of its own.

mod edit;
mod visit;

pub(crate) use visit::visit;

use crate::encoding::{Input, put_bytes, put_number};
use crate::error::{Error, Result, require};
use crate::node::{self, Entry, entries};
use crate::parts::{Census, Parts};
use edit::{Edit, Target};
use std::borrow::Cow;
use std::ops::Range;

/// Maximum number of inner levels. Only a damaged head has more.
const HEIGHT_MAX: usize = 40;

const WRONG_COUNT: Error = Error::Damaged("a tree has a wrong count");

/// Entries with a key and a value, in the order of their keys or of their insertion.
#[derive(Debug, Clone)]
pub struct Tree {
    root: Vec<u8>,
    /// Number of inner levels; 0 if the root is a leaf.
    height: usize,
    len: usize,
    /// Maximum bytes of the root as a leaf, and as an inner node.
    limits: (usize, usize),
}

/// An entry of an inner node.
#[derive(Debug, Clone, Copy)]
struct Child<'a> {
    entry: Entry<'a>,
    number: u32,
    count: usize,
}

impl<'a> Child<'a> {
    #[inline]
    fn of(entry: Entry<'a>) -> Result<Self> {
        let mut input = Input(entry.value);
        Ok(Self { entry, count: input.count()?, number: input.part()? })
    }
}

/// Returns the child that has the target, and the number of entries before it. The last child has all positions beyond.
fn child_for<'a>(node: &'a [u8], target: Target<'_>) -> Result<(Child<'a>, usize)> {
    let mut all = entries(node);
    let (mut found, mut before) = (all.next().ok_or(WRONG_COUNT)?, 0_usize);
    for next in all {
        let through = before.saturating_add(Input(found.value).count()?);
        let is_here = match target {
            Target::Key(key) => key < next.key,
            Target::Position(position) => position < through,
        };
        if is_here {
            break;
        }
        (found, before) = (next, through);
    }
    Ok((Child::of(found)?, before))
}

impl Tree {
    /// Creates an empty tree. Its root takes at most `leaf_max` bytes of the head, and `inner_max` once it has children.
    #[must_use]
    pub const fn new((leaf_max, inner_max): (usize, usize)) -> Self {
        Self { root: Vec::new(), height: 0, len: 0, limits: (leaf_max, inner_max) }
    }

    /// Reads a tree from a head. `limits` are those of [`Tree::new`].
    pub fn decode(input: &mut Input<'_>, limits: (usize, usize)) -> Result<Self> {
        let (len, height) = (input.count()?, input.count()?);
        require(height <= HEIGHT_MAX, "a tree is too high")?;
        Ok(Self { root: input.bytes()?.to_vec(), height, len, limits })
    }

    /// Creates a tree without parts from encoded entries.
    pub(crate) fn of_leaf(root: Vec<u8>, limits: (usize, usize)) -> Self {
        Self { len: entries(&root).count(), root, height: 0, limits }
    }

    /// Appends the tree to a head.
    pub fn encode(&self, head: &mut Vec<u8>) {
        put_number(head, self.len as u64);
        put_number(head, self.height as u64);
        put_bytes(head, &self.root);
    }

    /// Number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The encoded entries, if all of them lie in the head.
    pub(crate) fn only_leaf(&self) -> Option<&[u8]> {
        (self.height == 0).then_some(&self.root)
    }

    /// Returns the leaf that has the target, and the number of entries before it.
    fn leaf<'a>(&'a self, parts: &'a Parts, target: Target<'_>) -> Result<(Cow<'a, [u8]>, usize)> {
        let (mut node, mut skipped) = (Cow::from(&self.root), 0_usize);
        for _ in 0..self.height {
            let (child, before) = child_for(&node, target.after(skipped))?;
            (node, skipped) = (parts.get(child.number)?, skipped.saturating_add(before));
        }
        Ok((node, skipped))
    }

    /// Returns the encoded entries of the leaf that has a position.
    pub(crate) fn leaf_at(&self, parts: &Parts, position: usize) -> Result<Vec<u8>> {
        Ok(self.leaf(parts, Target::Position(position))?.0.into_owned())
    }

    /// Returns the number of keys below `key`, and whether the tree has this key.
    pub fn rank(&self, parts: &Parts, key: &[u8]) -> Result<(usize, bool)> {
        let (leaf, mut rank) = self.leaf(parts, Target::Key(key))?;
        let next = entries(&leaf).find(|entry| {
            rank = rank.saturating_add(usize::from(entry.key < key));
            entry.key >= key
        });
        require(rank <= self.len, "a tree has a wrong count")?;
        Ok((rank, next.is_some_and(|next| next.key == key)))
    }

    /// Returns the value of a key.
    pub fn get(&self, parts: &Parts, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let (leaf, _) = self.leaf(parts, Target::Key(key))?;
        Ok(entries(&leaf).find(|entry| entry.key == key).map(|entry| entry.value.to_vec()))
    }

    /// Calls `f` with the key and value at each of the positions, until it returns false. Returns its last result.
    /// Positions beyond the last entry are ignored.
    pub fn visit(
        &self,
        parts: &Parts,
        positions: Range<usize>,
        is_reversed: bool,
        f: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool> {
        let positions = positions.start..positions.end.min(self.len);
        if positions.is_empty() {
            return Ok(true);
        }
        visit(parts, (&self.root, self.height), positions, is_reversed, f)
    }

    /// Sets the value of a key. Returns whether the key is new.
    pub fn put(&mut self, parts: &mut Parts, key: &[u8], value: &[u8]) -> Result<bool> {
        let len = self.len;
        self.edit(parts, Target::Key(key), Edit::Put(&node::entry(key, value)))?;
        Ok(self.len > len)
    }

    /// Removes a key. Returns whether it existed.
    pub fn remove(&mut self, parts: &mut Parts, key: &[u8]) -> Result<bool> {
        let len = self.len;
        self.edit(parts, Target::Key(key), Edit::Remove(1))?;
        Ok(self.len < len)
    }

    /// Removes the entries at these positions. It reads no leaf that it removes entirely.
    pub fn remove_range(&mut self, parts: &mut Parts, positions: Range<usize>) -> Result<()> {
        let kept = self.len - (positions.start..positions.end.min(self.len)).len();
        while self.len > kept {
            let len = self.len;
            self.edit(parts, Target::Position(positions.start), Edit::Remove(len - kept))?;
            require(self.len < len, "a tree has a wrong count")?;
        }
        Ok(())
    }

    /// Inserts encoded entries before a position, in a tree without keys.
    pub(crate) fn insert(&mut self, parts: &mut Parts, position: usize, new: &[u8]) -> Result<()> {
        self.edit(parts, Target::Position(position), Edit::Insert(new))
    }

    /// Replaces the entry at a position, in a tree without keys.
    pub(crate) fn replace(&mut self, parts: &mut Parts, position: usize, new: &[u8]) -> Result<()> {
        self.edit(parts, Target::Position(position), Edit::Put(new))
    }

    /// Reads all nodes, and verifies their counts. If `has_keys` is set, also verifies the order of the keys.
    pub fn check(&self, parts: &Parts, has_keys: bool, census: &mut Census) -> Result<()> {
        let bounds = has_keys.then_some((&[][..], None));
        let count = check(parts, (&self.root, self.height), bounds, census)?;
        require(count == self.len, "a tree has a wrong count")
    }
}

/// The lowest possible key of a node, and that of the next node.
type Bounds<'a> = (&'a [u8], Option<&'a [u8]>);

/// Verifies a node and its children, and returns its count.
fn check(
    parts: &Parts,
    (node, height): (&[u8], usize),
    bounds: Option<Bounds<'_>>,
    census: &mut Census,
) -> Result<usize> {
    require(node::is_whole(node), "a node is truncated")?;
    let all: Vec<_> = entries(node).collect();
    if let Some((low, high)) = bounds {
        let keys = all.get(height.min(1)..).unwrap_or_default();
        let is_within = |it: &Entry<'_>| low <= it.key && high.is_none_or(|high| it.key < high);
        let is_sorted = keys.is_sorted_by(|one, next| one.key < next.key);
        require(is_sorted && keys.iter().all(is_within), "the keys of a tree are out of order")?;
    }
    if height == 0 {
        return Ok(all.len());
    }
    let mut sum = 0;
    for (at, entry) in all.iter().enumerate() {
        let child = Child::of(*entry)?;
        let bounds = bounds.map(|(low, high)| {
            (if at == 0 { low } else { entry.key }, all.get(at + 1).map(|next| next.key).or(high))
        });
        let count =
            check(parts, (&parts.reach(child.number, census)?, height - 1), bounds, census)?;
        require(count == child.count && count > 0, "a tree has a wrong count")?;
        sum += count;
    }
    Ok(sum)
}
