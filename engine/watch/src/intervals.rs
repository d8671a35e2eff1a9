//! Interval index: finds the ranges that contain a key, in O(log n + matches).
//!
//! It is a treap (Seidel, Aragon 1996) ordered by the start of the ranges. Each node stores the furthest end in its
//! subtree.

use crate::scope::KeyRange;
use std::cmp::Ordering;
use std::sync::Arc;

/// Ranges with the ids of their watchers.
#[derive(Debug, Default)]
pub(crate) struct Intervals {
    root: Tree,
}

type Tree = Option<Box<Node>>;
/// First key after a range; `None` if it is unbounded.
type End = Option<Arc<[u8]>>;

#[derive(Debug)]
struct Node {
    range: KeyRange,
    id: u32,
    /// Heap priority. It is higher than the priorities of the node's children.
    priority: u64,
    /// Furthest end in this subtree.
    reach: End,
    left: Tree,
    right: Tree,
}

impl Intervals {
    pub(crate) fn insert(&mut self, range: KeyRange, id: u32) {
        let reach = range.end.clone();
        let node = Node { range, id, priority: priority_of(id), reach, left: None, right: None };
        let (left, right) = split(self.root.take(), &node.range.start, id);
        self.root = join(join(left, Some(Box::new(node))), right);
    }

    pub(crate) fn remove(&mut self, range: &KeyRange, id: u32) {
        let (left, rest) = split(self.root.take(), &range.start, id);
        // Split right after this entry, at the next id.
        let (_, right) = match id.checked_add(1) {
            Some(next) => split(rest, &range.start, next),
            None => split(rest, &[&range.start, &[0][..]].concat(), 0),
        };
        self.root = join(left, right);
    }

    /// Calls `found` with the watcher id of each range that contains `key`.
    #[inline]
    pub(crate) fn containing(&self, key: &[u8], found: &mut impl FnMut(u32)) {
        containing(&self.root, key, found);
    }

    /// Calls `found` with the watcher id of each range that overlaps `start..end`.
    pub(crate) fn overlapping(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        found: &mut impl FnMut(u32),
    ) {
        overlapping(&self.root, start, end, found);
    }
}

fn containing(tree: &Tree, key: &[u8], found: &mut impl FnMut(u32)) {
    let mut next = tree;
    while let Some(node) = next {
        if node.reach.as_ref().is_some_and(|reach| **reach <= *key) {
            return;
        }
        if *node.range.start > *key {
            next = &node.left;
            continue;
        }
        if node.range.end.as_ref().is_none_or(|end| *key < **end) {
            found(node.id);
        }
        containing(&node.left, key, found);
        next = &node.right;
    }
}

fn overlapping(tree: &Tree, start: &[u8], end: Option<&[u8]>, found: &mut impl FnMut(u32)) {
    let Some(node) = tree else { return };
    if node.reach.as_ref().is_some_and(|reach| **reach <= *start) {
        return;
    }
    overlapping(&node.left, start, end, found);
    if end.is_none_or(|end| *node.range.start < *end) {
        if node.range.overlaps(start, end) {
            found(node.id);
        }
        overlapping(&node.right, start, end, found);
    }
}

/// SplitMix64 (Steele, Lea, Flood 2014) of the watcher id. Users cannot choose the ids, so they cannot unbalance the
/// tree.
fn priority_of(id: u32) -> u64 {
    let word = u64::from(id).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

fn further(one: &End, other: &End) -> End {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.max(other).clone()),
        _ => None,
    }
}

impl Node {
    fn settle(mut self: Box<Self>) -> Tree {
        self.reach = self.range.end.clone();
        for below in [&self.left, &self.right].into_iter().flatten() {
            self.reach = further(&self.reach, &below.reach);
        }
        Some(self)
    }
}

/// Splits a tree into the entries before `(start, id)` and the others.
fn split(tree: Tree, start: &[u8], id: u32) -> (Tree, Tree) {
    let Some(mut node) = tree else { return (None, None) };
    let order = (*node.range.start).cmp(start).then(node.id.cmp(&id));
    if order == Ordering::Less {
        let (left, right) = split(node.right.take(), start, id);
        node.right = left;
        (node.settle(), right)
    } else {
        let (left, right) = split(node.left.take(), start, id);
        node.left = right;
        (left, node.settle())
    }
}

/// Joins two trees; all entries of `left` sort before those of `right`.
fn join(left: Tree, right: Tree) -> Tree {
    match (left, right) {
        (None, tree) | (tree, None) => tree,
        (Some(mut left), Some(mut right)) => {
            if left.priority > right.priority {
                left.right = join(left.right.take(), Some(right));
                left.settle()
            } else {
                right.left = join(Some(left), right.left.take());
                right.settle()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys of up to three letters, including the empty key.
    fn key(word: u64) -> Vec<u8> {
        (0..word % 4).map(|at| b'a' + (word >> (8 * at + 8)) as u8 % 4).collect()
    }

    #[test]
    fn finds_what_a_scan_finds() {
        let (mut intervals, mut all) = (Intervals::default(), Vec::<(KeyRange, u32)>::new());
        let mut found_any = 0;
        for round in 0..4000_u32 {
            let word = |salt: u32| priority_of(round * 8 + salt);
            if word(0) % 3 == 0 && !all.is_empty() {
                let (range, id) = all.swap_remove(word(1) as usize % all.len());
                intervals.remove(&range, id);
            } else {
                let range = match word(2) % 4 {
                    0 => KeyRange::prefix(&key(word(3))),
                    1 => KeyRange::within::<Vec<u8>>(&(key(word(3))..)),
                    _ => KeyRange::within::<Vec<u8>>(&(key(word(3))..key(word(4)))),
                };
                intervals.insert(range.clone(), round);
                all.push((range, round));
            }
            let (start, end) = (key(word(5)), Some(key(word(6))).filter(|key| !key.is_empty()));
            let mut found = Vec::new();
            intervals.containing(&start, &mut |id| found.push(id));
            let holds = |(range, _): &&(KeyRange, u32)| range.contains(&start);
            let expected = all.iter().filter(holds).map(|(_, id)| *id);
            found_any += found.len();
            compare(found, expected);
            let mut found = Vec::new();
            intervals.overlapping(&start, end.as_deref(), &mut |id| found.push(id));
            let overlaps = |(range, _): &&(KeyRange, u32)| range.overlaps(&start, end.as_deref());
            compare(found, all.iter().filter(overlaps).map(|(_, id)| *id));
        }
        assert!(found_any > 4000, "{found_any}");
        all.iter().for_each(|(range, id)| intervals.remove(range, *id));
        assert!(intervals.root.is_none());
    }

    fn compare(mut found: Vec<u32>, expected: impl Iterator<Item = u32>) {
        let mut expected: Vec<u32> = expected.collect();
        found.sort_unstable();
        expected.sort_unstable();
        assert_eq!(found, expected);
    }
}
