//! Builds the tree of a fixed table from its slots.

use crate::keys::{Keys, common_len, separator};
use crate::leaf::{LEAF_KEYS_MAX, Leaf, NONE};
use crate::sorted::{BATCH_PART, Tournament, sorted};
use crate::tree::{CHILDREN_MAX, Inner, Tree};
use slotcask_io::{NoMemory, check_memory, side_by_side};
use std::collections::VecDeque;
use std::ops::Range;

/// Fill factor (7/8) of bulk-loaded leaves and inner nodes. The spare room keeps the first insert
/// from splitting them.
const FILL: (usize, usize) = (7, 8);
/// Minimum number of slots in a batch.
const BATCH_MIN: usize = 1 << 12;
/// Number of slots in a piece of a run. The merge frees each piece that it has read.
const PIECE: usize = 1 << 10;
/// Prefetch distance, in slots of a run.
const AHEAD: usize = 4;
/// Memory limits are checked each time the tree has grown by about this many bytes.
const CHECK_BYTES: usize = 1 << 20;
const WHAT: &str = "the sorted keys of a table";

/// The slots of a fixed table.
pub trait Slots: Sync {
    /// Number of slots, with or without a key.
    fn count(&self) -> u32;
    /// Returns whether the slot holds a key.
    fn is_live(&self, slot: u32) -> bool;
    /// Copies the key of a slot.
    fn key_of(&self, slot: u32, key: &mut [u8]);
    /// Prefetches the memory of a slot.
    fn prefetch(&self, slot: u32);
}

/// Slots in the order of their keys.
struct Run {
    pieces: VecDeque<Vec<u32>>,
    /// Position of the next slot in the first piece.
    at: usize,
    /// The key of that slot.
    key: Vec<u8>,
}

impl Run {
    fn slot(&self, ahead: usize) -> Option<u32> {
        let at = self.at + ahead;
        self.pieces.get(at / PIECE)?.get(at % PIECE).copied()
    }

    fn key(&self) -> Option<&[u8]> {
        self.slot(0).map(|_| &self.key[..])
    }

    fn advance(&mut self, slots: &impl Slots) {
        self.at += 1;
        if self.at == PIECE {
            self.pieces.pop_front();
            self.at = 0;
        }
        self.slot(AHEAD).into_iter().for_each(|slot| slots.prefetch(slot));
        self.slot(0).into_iter().for_each(|slot| slots.key_of(slot, &mut self.key));
    }
}

/// Returns the live slots of a range in the order of their keys.
fn sort_batch(slots: &impl Slots, range: Range<u32>, width: usize) -> Vec<u32> {
    let (mut live, mut keys) = (Vec::with_capacity(range.len()), vec![0; range.len() * width]);
    for slot in range.filter(|slot| slots.is_live(*slot)) {
        slots.key_of(slot, &mut keys[live.len() * width..][..width]);
        live.push(slot);
    }
    sorted(live.len(), |at| &keys[at * width..][..width]).map(|at| live[at]).collect()
}

/// Sorts the slots in batches. Returns the runs, and the length of the prefix that all keys share.
fn runs_of(
    slots: &impl Slots,
    width: usize,
    threads: usize,
) -> Result<(Vec<Run>, usize), NoMemory> {
    let count = slots.count();
    let batch = (count as usize / BATCH_PART / threads).max(BATCH_MIN);
    let range = |first: u32| first..first.saturating_add(batch as u32).min(count);
    let batches: Vec<Range<u32>> = (0..count).step_by(batch).map(range).collect();
    let (mut runs, mut same, mut last) = (Vec::<Run>::new(), width, vec![0; width]);
    for round in batches.chunks(threads) {
        check_memory(WHAT, (round.len() * round[0].len() * (width + 28)) as u64)?;
        for live in side_by_side(round.to_vec(), |range| sort_batch(slots, range, width)) {
            let [first, end] = [live.first(), live.last()];
            let Some((first, end)) = first.zip(end) else { continue };
            let mut key = vec![0; width];
            slots.key_of(*first, &mut key);
            slots.key_of(*end, &mut last);
            let known = runs.first().map_or(&key, |run| &run.key);
            same = same.min(common_len(known, &key)).min(common_len(known, &last));
            // This thread allocates the pieces, so that its leaves reuse their memory.
            runs.push(Run { pieces: live.chunks(PIECE).map(Vec::from).collect(), at: 0, key });
        }
    }
    Ok((runs, same))
}

impl Tree {
    /// Builds the tree of `len` distinct keys of `width` bytes, sorting them on `threads` threads.
    pub(crate) fn of_slots(
        slots: &impl Slots,
        (len, width): (usize, usize),
        threads: usize,
    ) -> Result<Self, NoMemory> {
        let (mut runs, same) = runs_of(slots, width, threads.max(1))?;
        let mut builder = Builder::new(width);
        if runs.is_empty() {
            return Ok(builder.finish());
        }
        let leaves = len.div_ceil(Leaf::keys_max(width).min(LEAF_KEYS_MAX * FILL.0 / FILL.1));
        check_memory(WHAT, (leaves * size_of::<Leaf>()) as u64)?;
        builder.tree.leaves.reserve_exact(leaves);
        let mut merge = Tournament::new(runs.len(), same, |run| runs[run].key());
        let mut checked = 0;
        while let Some(slot) = runs[merge.first()].slot(0) {
            let run = &mut runs[merge.first()];
            builder.push(&run.key, slot);
            run.advance(slots);
            merge.advance(|run| runs[run].key());
            if builder.tree.leaf_bytes > checked + CHECK_BYTES {
                checked = builder.tree.leaf_bytes;
                check_memory(WHAT, CHECK_BYTES as u64)?;
            }
        }
        Ok(builder.finish())
    }
}

/// Builds a tree from ascending, distinct keys.
pub(crate) struct Builder {
    tree: Tree,
    /// The keys of the next leaf. The tree gets a copy without spare capacity.
    next: Leaf,
}

impl Builder {
    pub(crate) fn new(width: usize) -> Self {
        let mut tree = Tree::new(width);
        tree.leaves.clear();
        Self { tree, next: Leaf::new(width) }
    }

    /// Adds a key.
    ///
    /// # Panics
    /// Panics if the keys do not ascend.
    pub(crate) fn push(&mut self, key: &[u8], slot: u32) {
        if let Some(last) = self.next.len().checked_sub(1) {
            assert!(self.next.keys.get(last) < key, "keys to be loaded ascend");
            if last + 1 >= LEAF_KEYS_MAX * FILL.0 / FILL.1 || self.next.is_full(key.len()) {
                self.end_leaf(self.tree.leaves.len() as u32 + 1);
            }
        }
        self.next.push(key, slot);
        self.tree.len += 1;
    }

    fn end_leaf(&mut self, after: u32) {
        let before = self.tree.leaves.len().checked_sub(1).map_or(NONE, |before| before as u32);
        let leaf =
            Leaf { keys: self.next.keys.clone(), slots: self.next.slots.clone(), before, after };
        self.tree.leaf_bytes += leaf.memory_bytes();
        self.tree.leaves.push(leaf);
        self.next.keys.clear();
        self.next.slots.clear();
    }

    pub(crate) fn finish(mut self) -> Tree {
        self.end_leaf(NONE);
        let mut tree = self.tree;
        tree.leaves.shrink_to_fit();
        tree.last = (tree.leaves.len() - 1) as u32;
        // The nodes of the highest level so far, each with its first leaf.
        let mut level: Vec<(u32, u32)> = (0..=tree.last).map(|leaf| (leaf, leaf)).collect();
        while level.len() > 1 {
            let above = level.chunks(CHILDREN_MAX * FILL.0 / FILL.1).map(|children| {
                let mut separators = Keys::new(0);
                for (_, leaf) in &children[1..] {
                    let (left, right) =
                        (&tree.leaves[*leaf as usize - 1], &tree.leaves[*leaf as usize]);
                    separators.push(separator(left.keys.get(left.len() - 1), right.keys.get(0)));
                }
                separators.shrink();
                let first = children[0].1;
                let children = children.iter().map(|(child, _)| *child).collect();
                (tree.add_inner(Inner { separators, children }), first)
            });
            level = above.collect();
            tree.height += 1;
        }
        tree.root = level[0].0;
        tree
    }
}
