//! The order of a memtable's keys: a B+tree that never removes a key. Nodes hold the first 16 bytes
//! of each key, and look into the arena only if these are equal.

use super::arena::Arena;
use slotcask_format::span::KeySpan;
use slotcask_io::AlignedBuf;
use std::ops::{Index, IndexMut};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// Entries of a node, which then has 1 KiB.
const FANOUT: usize = 42;
const CHUNK: usize = 2 << 20;
const PER_CHUNK: usize = CHUNK / size_of::<Node>();
/// A walk prefetches the row that lies this many keys ahead.
const AHEAD: usize = 6;
const NONE: u32 = u32::MAX;

/// The first 16 bytes of a key, filled up with zeros. Keys whose heads differ have their order.
#[inline(always)]
#[expect(clippy::big_endian_bytes, reason = "this order of bytes is that of keys")]
pub(crate) fn head_of(key: &[u8]) -> u128 {
    if let Some(head) = key.first_chunk() {
        return u128::from_be_bytes(*head);
    }
    let (high, rest) =
        key.split_first_chunk().map_or((None, key), |(high, rest)| (Some(high), rest));
    let low =
        rest.iter().zip((0..8).rev()).fold(0, |low, (byte, at)| low | u64::from(*byte) << (8 * at));
    match high {
        Some(high) => u128::from(u64::from_be_bytes(*high)) << 64 | u128::from(low),
        None => u128::from(low) << 64,
    }
}

#[derive(Debug, Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable)]
#[repr(C)]
struct Entry {
    high: u64,
    low: u64,
    /// Address of a row with the key. In a leaf, it is the newest one.
    row: u32,
    /// In an inner node, the node with the keys from this one on.
    child: u32,
}

#[derive(Debug, FromBytes, IntoBytes, KnownLayout, Immutable)]
#[repr(C)]
struct Node {
    len: u32,
    /// No row of the subtree has an address above both this one and [`Tree::stamps_from`].
    stamp: u32,
    /// The neighbours of a leaf.
    before: u32,
    after: u32,
    /// The key of the first entry of an inner node is never compared.
    entries: [Entry; FANOUT],
}

/// Nodes by number, on huge pages: a search would otherwise spend most of its time on page tables. The
/// first chunk grows to its size.
#[derive(Debug, Default)]
struct Nodes {
    chunks: Vec<AlignedBuf>,
    len: usize,
}

impl Nodes {
    /// Adds a node of zeros.
    fn push(&mut self) -> usize {
        let end = (self.len % PER_CHUNK + 1) * size_of::<Node>();
        match self.chunks.last_mut() {
            Some(last) if end > size_of::<Node>() => {
                if end > last.capacity() {
                    let mut larger = AlignedBuf::on_huge_pages((4 * last.capacity()).min(CHUNK));
                    larger.set_len(last.len());
                    larger.copy_from_slice(last);
                    *last = larger;
                }
            }
            Some(_) => self.chunks.push(AlignedBuf::on_huge_pages(CHUNK)),
            None => self.chunks.push(AlignedBuf::with_capacity(end)),
        }
        self.chunks[self.len / PER_CHUNK].set_len(end);
        self.len += 1;
        self.len - 1
    }

    fn get(&self, number: usize) -> Option<&Node> {
        (number < self.len).then(|| &self[number])
    }
}

impl Index<usize> for Nodes {
    type Output = Node;

    #[inline(always)]
    fn index(&self, number: usize) -> &Node {
        let bytes = &self.chunks[number / PER_CHUNK][number % PER_CHUNK * size_of::<Node>()..];
        Node::ref_from_prefix(bytes).expect("a chunk has whole, aligned nodes").0
    }
}

impl IndexMut<usize> for Nodes {
    #[inline(always)]
    fn index_mut(&mut self, number: usize) -> &mut Node {
        let bytes = &mut self.chunks[number / PER_CHUNK][number % PER_CHUNK * size_of::<Node>()..];
        Node::mut_from_prefix(bytes).expect("a chunk has whole, aligned nodes").0
    }
}

#[derive(Debug, Default)]
pub(super) struct Tree {
    nodes: Nodes,
    root: u32,
    /// Number of levels above the leaves.
    height: usize,
    /// Inserts stamp their nodes from this address on, so that a search for new rows skips the
    /// others. `None` until the first range mark, which keeps this work from other tables.
    stamps_from: Option<u32>,
}

/// A key to search for.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    arena: &'a Arena,
    head: u128,
    key: &'a [u8],
}

impl<'a> Wanted<'a> {
    #[inline(always)]
    fn new(arena: &'a Arena, key: &'a [u8]) -> Self {
        Self { arena, head: head_of(key), key }
    }

    /// Returns the position of the key among `entries`, or where it belongs.
    #[inline(always)]
    fn search(self, entries: &[Entry]) -> Result<usize, usize> {
        let head = |entry: &Entry| u128::from(entry.high) << 64 | u128::from(entry.low);
        let first = entries.partition_point(|entry| head(entry) < self.head);
        if entries.get(first).is_none_or(|entry| head(entry) != self.head) {
            return Err(first);
        }
        let alike = &entries[first..];
        let alike = &alike[..alike.partition_point(|entry| head(entry) == self.head)];
        let found = alike.binary_search_by(|entry| self.arena.key(entry.row).cmp(self.key));
        found.map(|at| first + at).map_err(|at| first + at)
    }
}

impl Node {
    #[inline(always)]
    fn entries(&self) -> &[Entry] {
        &self.entries[..self.len as usize]
    }

    #[inline(always)]
    fn insert(&mut self, at: usize, entry: Entry) {
        self.entries.copy_within(at..self.len as usize, at + 1);
        self.entries[at] = entry;
        self.len += 1;
    }
}

impl Tree {
    fn add_node(&mut self, entries: &[Entry], stamp: u32) -> u32 {
        let number = self.nodes.push();
        let node = &mut self.nodes[number];
        (node.len, node.stamp, node.before, node.after) = (entries.len() as u32, stamp, NONE, NONE);
        node.entries[..entries.len()].copy_from_slice(entries);
        number as u32
    }

    /// Returns the leaf for a key. Calls `passed` with each inner node and the entry taken in it.
    #[inline(always)]
    fn descend(&self, wanted: Wanted<'_>, mut passed: impl FnMut(u32, usize)) -> u32 {
        let mut number = self.root;
        for _ in 0..self.height {
            let entries = self.nodes[number as usize].entries();
            let at = wanted.search(&entries[1..]).map_or_else(|at| at, |at| at + 1);
            passed(number, at);
            number = entries[at].child;
            // The lines of a node arrive together, instead of one for each step of the search.
            self.nodes[number as usize]
                .as_bytes()
                .iter()
                .step_by(64)
                .for_each(slotcask_io::prefetch);
        }

        number
    }

    pub(super) fn get(&self, arena: &Arena, key: &[u8]) -> Option<u32> {
        self.nodes.get(0)?;
        let wanted = Wanted::new(arena, key);
        let entries = self.nodes[self.descend(wanted, |_, _| {}) as usize].entries();
        wanted.search(entries).ok().map(|at| entries[at].row)
    }

    /// Points `key` to `row`, and returns its previous row.
    #[inline]
    pub(super) fn insert(&mut self, arena: &Arena, key: &[u8], row: u32) -> Option<u32> {
        if self.nodes.len == 0 {
            self.add_node(&[], row);
        }
        let (wanted, mut path, mut depth) = (Wanted::new(arena, key), [(0, 0); 8], 0);
        let mut number = self.descend(wanted, |node, at| {
            path[depth] = (node, at);
            depth += 1;
        });
        if self.stamps_from.is_some() {
            let nodes = path[..depth].iter().map(|(node, _)| *node).chain([number]);
            nodes.for_each(|node| self.nodes[node as usize].stamp = row);
        }
        let leaf = &mut self.nodes[number as usize];
        let mut at = match wanted.search(leaf.entries()) {
            Ok(at) => return Some(std::mem::replace(&mut leaf.entries[at].row, row)),
            Err(at) => at,
        };
        let mut entry =
            Entry { high: (wanted.head >> 64) as u64, low: wanted.head as u64, row, child: NONE };
        while self.nodes[number as usize].len as usize == FANOUT {
            entry = self.split(number, at, entry);
            let Some(above) = depth.checked_sub(1) else {
                self.root = self.add_node(&[Entry { child: number, ..entry }, entry], row);
                self.height += 1;
                return None;
            };
            (depth, number, at) = (above, path[above].0, path[above].1 + 1);
        }
        self.nodes[number as usize].insert(at, entry);
        None
    }

    /// Splits a full node, and inserts `entry`. Returns the entry for the new node.
    #[cold]
    fn split(&mut self, number: u32, at: usize, entry: Entry) -> Entry {
        let Node { entries, after, stamp, .. } = self.nodes[number as usize];
        // Ascending keys leave full nodes behind.
        let kept = if at == FANOUT && after == NONE { FANOUT } else { FANOUT / 2 };
        let new = self.add_node(&entries[kept..], stamp);
        let old = &mut self.nodes[number as usize];
        (old.len, old.after) = (kept as u32, new);
        if at < kept {
            old.insert(at, entry);
        }
        if after != NONE {
            self.nodes[after as usize].before = new;
        }
        let node = &mut self.nodes[new as usize];
        (node.before, node.after) = (number, after);
        if at >= kept {
            node.insert(at - kept, entry);
        }
        Entry { child: new, ..node.entries[0] }
    }

    /// The row of one in `step` keys.
    pub(super) fn sample(&self, step: usize) -> impl Iterator<Item = u32> {
        // The first node stays the first leaf.
        let leaves =
            std::iter::successors(self.nodes.get(0), |leaf| self.nodes.get(leaf.after as usize));
        leaves.flat_map(|leaf| leaf.entries()).skip(step / 2).step_by(step).map(|entry| entry.row)
    }

    /// The leaf and the position of the first key from `key` on. The position may be the leaf's end.
    fn seek(&self, arena: &Arena, key: Option<&[u8]>) -> (u32, usize) {
        let Some(key) = key else {
            let last = |number: u32, _| {
                self.nodes[number as usize].entries().last().map_or(NONE, |it| it.child)
            };
            let leaf = (0..self.height).fold(self.root, last);
            return (leaf, self.nodes[leaf as usize].len as usize);
        };
        let wanted = Wanted::new(arena, key);
        let leaf = self.descend(wanted, |_, _| {});
        (leaf, wanted.search(self.nodes[leaf as usize].entries()).unwrap_or_else(|at| at))
    }

    /// Begins to stamp nodes, unless it has begun. The arena ends at `end`.
    pub(super) fn begin_stamps(&mut self, end: u32) {
        self.stamps_from.get_or_insert(end);
    }

    /// Returns whether the stamps tell the rows from `address` on from the older ones.
    pub(super) fn has_stamps_from(&self, address: u32) -> bool {
        self.stamps_from.is_some_and(|from| from <= address)
    }

    /// The first row of a range whose address is new. If an address is new, all higher ones are.
    pub(super) fn first_new(
        &self,
        arena: &Arena,
        (span, descending): (&KeySpan, bool),
        is_new: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        self.nodes.get(0).filter(|_| !span.is_empty())?;
        let is_stamped = |from: u32| from.checked_sub(1).is_none_or(|last| !is_new(last));
        let trusts_stamps = self.stamps_from.is_some_and(is_stamped);
        let bounds = [Some(&span.start), span.end.as_ref()];
        let bounds = bounds.map(|key| key.map(|key| Wanted::new(arena, key)));
        self.first_new_in((self.root, self.height), bounds, (descending, trusts_stamps), &is_new)
    }

    fn first_new_in(
        &self,
        (number, height): (u32, usize),
        [from, to]: [Option<Wanted<'_>>; 2],
        (descending, trusts_stamps): (bool, bool),
        is_new: &impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let is_old = |number: u32| trusts_stamps && !is_new(self.nodes[number as usize].stamp);
        if is_old(number) {
            return None;
        }
        let entries = self.nodes[number as usize].entries();
        let place = |key: Wanted<'_>| match height {
            0 => key.search(entries).unwrap_or_else(|at| at),
            _ => key.search(&entries[1..]).map_or_else(|at| at, |at| at + 1),
        };
        let first = from.map_or(0, place);
        let end = to.map_or(entries.len(), |key| place(key) + usize::from(height > 0));
        let look = |at: usize| match (height, entries[at]) {
            (0, Entry { row, .. }) => is_new(row).then_some(row),
            (_, Entry { child, .. }) if is_old(child) => None,
            (_, Entry { child, .. }) => {
                let bounds = [from.filter(|_| at == first), to.filter(|_| at + 1 == end)];
                self.first_new_in((child, height - 1), bounds, (descending, trusts_stamps), is_new)
            }
        };
        if descending { (first..end).rev().find_map(look) } else { (first..end).find_map(look) }
    }

    /// Calls `each` with the rows of a range until it returns false.
    #[inline]
    pub(super) fn walk(
        &self,
        arena: &Arena,
        (span, descending): (&KeySpan, bool),
        mut each: impl FnMut(u32) -> bool,
    ) {
        if self.nodes.len == 0 || span.is_empty() {
            return;
        }
        let (first, last) =
            (self.seek(arena, Some(&span.start)), self.seek(arena, span.end.as_deref()));
        let (mut number, end) = if descending { (last.0, first.0) } else { (first.0, last.0) };
        loop {
            let leaf = &self.nodes[number as usize];
            let from = if number == first.0 { first.1 } else { 0 };
            let entries =
                &leaf.entries[from..if number == last.0 { last.1 } else { leaf.len as usize }];
            let row =
                |step: usize| entries[if descending { entries.len() - 1 - step } else { step }].row;
            (0..AHEAD.min(entries.len())).for_each(|step| arena.prefetch(row(step)));
            for step in 0..entries.len() {
                if step + AHEAD < entries.len() {
                    arena.prefetch(row(step + AHEAD));
                }
                if !each(row(step)) {
                    return;
                }
            }
            if number == end {
                return;
            }
            number = if descending { leaf.before } else { leaf.after };
        }
    }
}
