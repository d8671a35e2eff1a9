//! Lists. Short items at both ends stay in the head, so most pushes and pops write no part.

use crate::SMALL_MAX;
use crate::collection::{Collection, Kind};
use crate::encoding::{Input, put_bytes};
use crate::error::{Error, Result, require};
use crate::node::{self, entries};
use crate::parts::{Census, Parts, Source};
use crate::tree::{self, Tree};
use std::ops::Range;
use std::rc::Rc;

/// The limits of the tree's root. It changes rarely, but each push writes it.
const ROOT_MAX: (usize, usize) = (SMALL_MAX, 96);

/// The items of an end move into the tree above this size in bytes.
const EDGE_MAX: usize = 640;

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The first items.
    Head,
    /// The last items.
    Tail,
}

/// Encoded items before or after the tree.
#[derive(Debug, Default)]
struct Edge {
    node: Vec<u8>,
    len: usize,
}

impl Edge {
    fn of(node: Vec<u8>) -> Self {
        Self { len: node::count(&node), node }
    }

    /// Replaces the items at some positions by one or none.
    fn splice(&mut self, positions: Range<usize>, item: Option<&[u8]>) {
        let place = match positions.start {
            0 if positions.is_empty() => 0..0,
            start if start == self.len => self.node.len()..self.node.len(),
            _ => node::place_of(&self.node, positions.clone()),
        };
        match item {
            Some(item) => node::replace_by_item(&mut self.node, place, item),
            None => node::replace(&mut self.node, place, &[]),
        }
        self.len = self.len - positions.len() + usize::from(item.is_some());
    }
}

/// Items in a sequence.
#[derive(Debug)]
pub struct List {
    parts: Parts,
    tree: Tree,
    /// By [`End`].
    edges: [Edge; 2],
}

impl List {
    /// Creates a list without parts, even if it is long. Its first change splits it.
    pub fn of_items<'a>(source: Rc<dyn Source>, items: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut leaf = Vec::with_capacity(256);
        items.for_each(|item| node::push(&mut leaf, &[], item));
        Self { tree: Tree::of_leaf(leaf, ROOT_MAX), ..Self::new(source) }
    }

    /// Returns all items if the list has no parts.
    pub fn small_items(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let nodes = [&self.edges[0].node, self.tree.only_leaf()?, &self.edges[1].node];
        Some(nodes.into_iter().flat_map(entries).map(|entry| entry.value))
    }

    /// Number of items.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.edges[0].len + self.tree.len() + self.edges[1].len
    }

    /// Returns whether there are no items.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Divides positions among the first edge, the tree and the last edge.
    fn divide(&self, positions: Range<usize>) -> [Range<usize>; 3] {
        let mut begin = 0;
        [self.edges[0].len, self.tree.len(), self.edges[1].len].map(|len| {
            let within = |position: usize| position.saturating_sub(begin).min(len);
            let own = within(positions.start)..within(positions.end.max(positions.start));
            begin += len;
            own
        })
    }

    /// Calls `f` with the item at each of the positions, until it returns false.
    pub fn visit(
        &self,
        positions: Range<usize>,
        is_reversed: bool,
        mut f: impl FnMut(&[u8]) -> bool,
    ) -> Result<()> {
        let (divided, mut f) = (self.divide(positions), |_: &[u8], item: &[u8]| f(item));
        for at in if is_reversed { [2, 1, 0] } else { [0, 1, 2] } {
            let (own, edge) = (divided[at].clone(), (&self.edges[at / 2].node[..], 0));
            let goes_on = match at {
                _ if own.is_empty() => true,
                1 => self.tree.visit(&self.parts, own, is_reversed, &mut f)?,
                _ => tree::visit(&self.parts, edge, own, is_reversed, &mut f)?,
            };
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// Adds an item at an end.
    pub fn push(&mut self, end: End, item: &[u8]) -> Result<()> {
        self.insert(if end == End::Head { 0 } else { self.len() }, item)
    }

    /// Inserts an item before a position, which may be the length.
    pub fn insert(&mut self, position: usize, item: &[u8]) -> Result<()> {
        let (first, last) = (self.edges[0].len, self.edges[0].len + self.tree.len());
        // While the tree has no parts, it takes the items itself, and so decides when the list splits.
        let has_edges = self.tree.only_leaf().is_none();
        if position < first || position == first && has_edges {
            self.change_edge(End::Head, position..position, item)
        } else if position > last || position == last && has_edges {
            self.change_edge(End::Tail, position - last..position - last, item)
        } else {
            self.tree.insert(&mut self.parts, position - first, &node::entry(&[], item))
        }
    }

    /// Replaces the item at a position below the length.
    pub fn set(&mut self, position: usize, item: &[u8]) -> Result<()> {
        match self.divide(position..position + 1) {
            [first, ..] if !first.is_empty() => self.change_edge(End::Head, first, item),
            [.., last] if !last.is_empty() => self.change_edge(End::Tail, last, item),
            [_, own, _] => self.tree.replace(&mut self.parts, own.start, &node::entry(&[], item)),
        }
    }

    /// Replaces positions of an edge by an item, and moves a large edge into the tree.
    fn change_edge(&mut self, end: End, positions: Range<usize>, item: &[u8]) -> Result<()> {
        let edge = &mut self.edges[end as usize];
        edge.splice(positions, Some(item));
        if edge.node.len() <= EDGE_MAX {
            return Ok(());
        }
        let position = if end == End::Head { 0 } else { self.tree.len() };
        self.tree.insert(&mut self.parts, position, &edge.node)?;
        edge.node.clear();
        edge.len = 0;
        Ok(())
    }

    /// Removes and returns the item at an end.
    pub fn pop(&mut self, end: End) -> Result<Option<Vec<u8>>> {
        let Some(last) = self.len().checked_sub(1) else { return Ok(None) };
        if self.edges[end as usize].len == 0 && self.tree.only_leaf().is_none() {
            let len = self.tree.len();
            let outer = if end == End::Head { 0 } else { len.saturating_sub(1) };
            let edge = Edge::of(self.tree.leaf_at(&self.parts, outer)?);
            let kept =
                len.checked_sub(edge.len).ok_or(Error::Damaged("a list has a wrong count"))?;
            let moved = if end == End::Head { 0..edge.len } else { kept..len };
            self.tree.remove_range(&mut self.parts, moved)?;
            self.edges[end as usize] = edge;
        }
        let (position, mut item) = (if end == End::Head { 0 } else { last }, None);
        self.visit(position..position + 1, false, |found| item.replace(found.to_vec()).is_some())?;
        self.remove_range(position..position + 1)?;
        Ok(item)
    }

    /// Removes the items at these positions.
    pub fn remove_range(&mut self, positions: Range<usize>) -> Result<()> {
        let [first, own, last] = self.divide(positions);
        for (edge, positions) in self.edges.iter_mut().zip([first, last]) {
            if !positions.is_empty() {
                edge.splice(positions, None);
            }
        }
        self.tree.remove_range(&mut self.parts, own)
    }
}

impl Collection for List {
    const KIND: Kind = Kind::List;

    fn empty(parts: Parts) -> Self {
        Self { parts, tree: Tree::new(ROOT_MAX), edges: Default::default() }
    }

    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self> {
        let tree = Tree::decode(input, ROOT_MAX)?;
        let edges = [input.bytes()?, input.bytes()?].map(|node| Edge::of(node::with_room(node)));
        Ok(Self { parts, tree, edges })
    }

    fn encode(&self, head: &mut Vec<u8>) {
        self.tree.encode(head);
        self.edges.iter().for_each(|edge| put_bytes(head, &edge.node));
    }

    fn parts(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn shorten_head(&mut self) -> Result<()> {
        for end in [End::Head, End::Tail] {
            let edge = std::mem::take(&mut self.edges[end as usize]);
            if edge.len > 0 {
                let position = if end == End::Head { 0 } else { self.tree.len() };
                self.tree.insert(&mut self.parts, position, &edge.node)?;
            }
        }
        self.tree.shorten_head(&mut self.parts)
    }

    fn is_gone(&self) -> bool {
        self.is_empty()
    }

    fn check_elements(&self, census: &mut Census) -> Result<()> {
        require(self.edges.iter().all(|edge| node::is_whole(&edge.node)), "a head is truncated")?;
        self.tree.check(&self.parts, false, census)
    }
}
