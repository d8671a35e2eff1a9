//! The inner nodes above the pages. Each node owns its children, so there are no links to maintain.
//!
//! Invariants
//!  1. A node with n children has n - 1 separators, and n is at least 1.
//!  2. Keys left of a separator are less than it; keys right of it are greater or equal.
//!  3. All pages have the same depth. A page may be empty.

use super::page::{PAGE_SIZE, Page};
use super::separators::Separators;
use crate::keys::grow;
use crate::scan::Direction;
use slotcask_format::mutants;
use slotcask_io::{BiasedLock, Block};
use std::collections::VecDeque;

const CHILDREN_MAX: usize = 64;
/// Number of children of a bulk-loaded node.
const CHILDREN_LOADED: usize = CHILDREN_MAX / 8 * 7;

/// A page and its lock, in one cache line.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct Slot(pub BiasedLock<Page>);

const _: () = assert!(size_of::<Slot>() == 64);

#[derive(Debug)]
pub(super) struct Node {
    separators: Separators,
    children: Children,
}

#[derive(Debug)]
enum Children {
    Nodes(Vec<Node>),
    Pages(Vec<Slot>),
}

/// Mutable access to the pages under one lowest-level node.
pub(super) struct Siblings<'a> {
    separators: &'a mut Separators,
    pages: &'a mut Vec<Slot>,
    /// The lowest key of the next node.
    end: Option<&'a [u8]>,
}

impl Default for Node {
    fn default() -> Self {
        let page = Slot(Page::new(Block::on_heap([])).into());
        Self { separators: Separators::default(), children: Children::Pages(vec![page]) }
    }
}

impl Node {
    /// Builds a tree from ascending pages, each with the separator before it.
    pub(super) fn load(pages: Vec<(Vec<u8>, Page)>) -> Self {
        let slots = pages.into_iter().map(|(separator, page)| (separator, Slot(page.into())));
        let mut level = Self::level_above(slots, Children::Pages);
        while level.len() > 1 {
            level = Self::level_above(level.into_iter(), Children::Nodes);
        }
        level.pop().map(|(_, root)| root).unwrap_or_default()
    }

    /// Appends the pages that have rows to `all`, in ascending order.
    pub(super) fn into_pages(self, all: &mut VecDeque<Page>) {
        match self.children {
            Children::Nodes(nodes) => nodes.into_iter().for_each(|node| node.into_pages(all)),
            Children::Pages(slots) => {
                let pages = slots.into_iter().map(|slot| slot.0.into_inner());
                all.extend(pages.filter(|page| page.len() > 0));
            }
        }
    }

    fn level_above<T>(
        mut below: impl Iterator<Item = (Vec<u8>, T)>,
        wrap: fn(Vec<T>) -> Children,
    ) -> Vec<(Vec<u8>, Self)> {
        let mut level = Vec::new();
        while let Some((before, first)) = below.next() {
            let (mut separators, mut children) = (Separators::default(), vec![first]);
            separators.change(|keys| {
                for (separator, child) in below.by_ref().take(CHILDREN_LOADED - 1) {
                    keys.push(&separator);
                    children.push(child);
                }
            });
            children.shrink_to_fit();
            level.push((before, Self { separators, children: wrap(children) }));
        }
        level
    }

    fn len(&self) -> usize {
        match &self.children {
            Children::Nodes(nodes) => nodes.len(),
            Children::Pages(pages) => pages.len(),
        }
    }

    /// True if the tree has few pages.
    pub(super) fn is_small(&self) -> bool {
        matches!(&self.children, Children::Pages(pages) if pages.len() < CHILDREN_MAX / 2)
    }

    /// Finds the page for `key`.
    #[inline]
    pub(super) fn page_of(&self, key: &[u8]) -> &BiasedLock<Page> {
        let mut node = self;
        loop {
            match &node.children {
                Children::Nodes(nodes) => node = &nodes[node.separators.child_of(key)],
                Children::Pages(pages) => {
                    prefetch_ends(pages);
                    return &pages[node.separators.child_of(key)].0;
                }
            }
        }
    }

    /// Finds the page for `key`, and the lowest key of the next page.
    #[inline]
    pub(super) fn page_and_end(&self, key: &[u8]) -> (&BiasedLock<Page>, Option<&[u8]>) {
        let (mut node, mut end) = (self, None);
        loop {
            let at = node.separators.child_of(key);
            end = node.separators.get(at).or(end);
            match &node.children {
                Children::Nodes(nodes) => node = &nodes[at],
                Children::Pages(pages) => return (&pages[at].0, end),
            }
        }
    }

    /// Returns the first page in `direction`, and the second if it has the same parent.
    #[inline]
    pub(super) fn edge(
        &self,
        direction: Direction,
    ) -> (&BiasedLock<Page>, Option<&BiasedLock<Page>>) {
        let mut node = self;
        loop {
            let (at, next) = match direction {
                Direction::Ascending => (0, 1),
                Direction::Descending => (node.len() - 1, node.len().wrapping_sub(2)),
            };
            match &node.children {
                Children::Nodes(nodes) => node = &nodes[at],
                Children::Pages(pages) => return (&pages[at].0, pages.get(next).map(|it| &it.0)),
            }
        }
    }

    /// Passes pages to `f` in `direction`, beginning with the page that holds `start`. Stops and
    /// returns false as soon as `f` returns false.
    pub(super) fn visit<'a>(
        &'a self,
        mut start: Option<&[u8]>,
        direction: Direction,
        f: &mut impl FnMut(&'a BiasedLock<Page>) -> bool,
    ) -> bool {
        let (first, step) = match direction {
            Direction::Ascending => (0, 1),
            Direction::Descending => (self.len() - 1, -1),
        };
        if let Children::Pages(pages) = &self.children {
            prefetch_ends(pages);
        }
        let mut at = start.map_or(first, |key| self.separators.child_of(key));
        while at < self.len() {
            let next = at.wrapping_add_signed(step);
            let goes_on = match &self.children {
                Children::Nodes(nodes) => nodes[at].visit(start.take(), direction, f),
                Children::Pages(pages) => {
                    pages.get(next).into_iter().for_each(slotcask_io::prefetch);
                    f(&pages[at].0)
                }
            };
            if !goes_on {
                return false;
            }
            at = next;
        }
        true
    }

    /// Finds the page for `key`, and calls `f` with all pages of the same parent and the index of that page. `f` may
    /// add one page and remove any number of pages. Must be called on the root.
    pub(super) fn change<T>(&mut self, key: &[u8], f: impl FnOnce(Siblings<'_>, usize) -> T) -> T {
        let result = self.change_below(key, None, f);
        if self.len() > CHILDREN_MAX {
            let (separator, right) = self.split();
            let nodes = vec![std::mem::take(self), right];
            self.children = Children::Nodes(nodes);
            self.separators.change(|keys| keys.push(&separator));
        }
        while let Children::Nodes(nodes) = &mut self.children
            && nodes.len() <= 1
        {
            *self = nodes.pop().unwrap_or_default();
        }
        if self.len() == 0 {
            *self = Self::default();
        }
        result
    }

    fn change_below<T>(
        &mut self,
        key: &[u8],
        end: Option<&[u8]>,
        f: impl FnOnce(Siblings<'_>, usize) -> T,
    ) -> T {
        let Self { separators, children } = self;
        let at = separators.child_of(key);
        let nodes = match children {
            Children::Pages(pages) => return f(Siblings { separators, pages, end }, at),
            Children::Nodes(nodes) => nodes,
        };
        let result = nodes[at].change_below(key, separators.get(at).or(end), f);
        let is_to_join = |left: &usize| {
            let pair = nodes.get(*left..).and_then(|nodes| nodes.get(..2));
            pair.is_some_and(|pair| pair[0].len() + pair[1].len() <= CHILDREN_MAX * 3 / 4)
        };
        if nodes[at].len() > CHILDREN_MAX {
            let (separator, right) = nodes[at].split();
            insert_child(separators, nodes, at + 1, &separator, right);
        } else if nodes[at].len() == 0 {
            remove_child(separators, nodes, at);
        } else if let Some(left) = [at.wrapping_sub(1), at].into_iter().find(is_to_join) {
            let separator = separators.keys().get(left).to_vec();
            let right = remove_child(separators, nodes, left + 1);
            nodes[left].join(&separator, right);
        }
        result
    }

    /// Moves the upper half of the children to a new node. Returns the separator and the new node.
    fn split(&mut self) -> (Vec<u8>, Self) {
        fn upper<T>(children: &mut Vec<T>, at: usize) -> Vec<T> {
            let upper = children.split_off(at);
            children.shrink_to_fit();
            upper
        }
        let at = self.len() / 2;
        let children = match &mut self.children {
            Children::Nodes(nodes) => Children::Nodes(upper(nodes, at)),
            Children::Pages(pages) => Children::Pages(upper(pages, at)),
        };
        let mut separators = Separators::default();
        let separator = self.separators.change(|keys| {
            separators.change(|upper| *upper = keys.split_off(at));
            let separator = keys.get(at - 1).to_vec();
            keys.remove(at - 1);
            separator
        });
        (separator, Self { separators, children })
    }

    /// Appends the children of the next node.
    fn join(&mut self, separator: &[u8], right: Self) {
        self.separators.change(|keys| {
            keys.push(separator);
            right.separators.keys().iter().for_each(|key| keys.push(key));
        });
        match (&mut self.children, right.children) {
            (Children::Nodes(nodes), Children::Nodes(more)) => nodes.extend(more),
            (Children::Pages(pages), Children::Pages(more)) => pages.extend(more),
            _ => unreachable!("all pages have the same depth"),
        }
    }

    /// Allocated memory in bytes, without long keys.
    pub(super) fn memory_bytes(&self) -> usize {
        let children = match &self.children {
            Children::Nodes(nodes) => {
                let below: usize = nodes.iter().map(Self::memory_bytes).sum();
                below + nodes.capacity() * size_of::<Self>()
            }
            Children::Pages(pages) => {
                let first = pages[0].0.read().capacity();
                first + (pages.len() - 1) * PAGE_SIZE + pages.capacity() * size_of::<Slot>()
            }
        };
        children + self.separators.memory_bytes()
    }
}

/// Prefetches the first and the last slot, so that their addresses are translated while the separators are searched.
#[inline(always)]
fn prefetch_ends(pages: &[Slot]) {
    pages.first().into_iter().chain(pages.last()).for_each(slotcask_io::prefetch);
}

/// Inserts a child at index `at`, which must be at least 1.
fn insert_child<T>(
    separators: &mut Separators,
    children: &mut Vec<T>,
    at: usize,
    separator: &[u8],
    child: T,
) {
    separators.insert(at - 1, separator);
    grow(children, 1);
    children.insert(at, child);
}

/// Removes a child. The previous child, if there is one, takes over its key range.
fn remove_child<T>(separators: &mut Separators, children: &mut Vec<T>, at: usize) -> T {
    if children.len() > 1 {
        separators.change(|keys| keys.remove(at.saturating_sub(1)));
    }
    children.remove(at)
}

impl Siblings<'_> {
    pub(super) fn len(&self) -> usize {
        self.pages.len()
    }

    pub(super) fn page(&mut self, at: usize) -> &mut Page {
        self.pages[at].0.get_mut()
    }

    /// Returns the exclusive upper bound of the keys of page `at`, or `None` for the last page of
    /// the tree.
    pub(super) fn end_of(&self, at: usize) -> Option<&[u8]> {
        self.separators.get(at).or(self.end)
    }

    pub(super) fn insert(&mut self, at: usize, separator: &[u8], page: Page) {
        insert_child(self.separators, self.pages, at, separator, Slot(page.into()));
    }

    pub(super) fn remove(&mut self, at: usize) {
        remove_child(self.separators, self.pages, at);
    }

    /// Fills page `left` with rows of its right neighbour; see [`Page::pack`]. Returns true if the
    /// neighbour became empty and was removed.
    pub(super) fn pack(&mut self, left: usize) -> bool {
        let [Slot(page), Slot(right), ..] = &mut self.pages[left..] else { return false };
        let Some(separator) = page.get_mut().pack(right.get_mut()) else {
            self.remove(left + 1);
            return true;
        };
        if !mutants::active("page_pack_keeps_separator") {
            self.separators.change(|keys| {
                keys.remove(left);
                keys.insert(left, &separator);
            });
        }
        false
    }
}
