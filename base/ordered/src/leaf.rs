//! Leaves of the tree. Each holds a run of consecutive keys with their slots.

use crate::keys::{Keys, compare, grow, prefetch_all, shrink};
use std::ops::Bound;

/// Maximum number of keys in a leaf.
pub(crate) const LEAF_KEYS_MAX: usize = 64;
/// A leaf is split when its keys exceed this many bytes, provided that it has at least
/// `LEAF_KEYS_MIN` keys.
const LEAF_BYTES_MAX: usize = 2048;
const LEAF_KEYS_MIN: usize = 4;
/// Leaf index that means "no leaf".
pub(crate) const NONE: u32 = u32::MAX;

#[derive(Debug)]
pub(crate) struct Leaf {
    pub keys: Keys,
    /// Slots of the keys.
    pub slots: Vec<u32>,
    pub before: u32,
    pub after: u32,
}

impl Leaf {
    pub(crate) const fn new(width: usize) -> Self {
        Self { keys: Keys::new(width), slots: Vec::new(), before: NONE, after: NONE }
    }

    /// Prefetches keys and slots.
    #[inline]
    pub(crate) fn prefetch(&self) {
        self.keys.prefetch();
        prefetch_all(&self.slots);
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Number of keys less than `key`.
    #[inline]
    pub(crate) fn rank(&self, key: &[u8]) -> usize {
        // Keys often arrive in ascending order, so compare with the last one first.
        match self.len().checked_sub(1) {
            Some(last) if compare(self.keys.get(last), key).is_lt() => last + 1,
            _ => self.keys.rank(key, false),
        }
    }

    /// Reserves memory for a full leaf of keys with `len` bytes.
    pub(crate) fn reserve(&mut self, len: usize) {
        self.keys.reserve_exactly(LEAF_KEYS_MAX.min(LEAF_BYTES_MAX / len.max(1)), len);
    }

    /// Number of keys of `len` bytes that fill a leaf.
    pub(crate) fn keys_max(len: usize) -> usize {
        (LEAF_BYTES_MAX / len.max(1)).clamp(LEAF_KEYS_MIN, LEAF_KEYS_MAX)
    }

    /// True if a leaf must be split before a key of `len` bytes is added.
    pub(crate) fn is_full(&self, len: usize) -> bool {
        let count = self.len();
        count >= LEAF_KEYS_MAX
            || (count >= LEAF_KEYS_MIN && self.keys.bytes_len() + len > LEAF_BYTES_MAX)
    }

    /// True if the keys of both leaves fit into a single leaf, with some room to spare.
    pub(crate) fn is_to_join(&self, other: &Self) -> bool {
        self.len() + other.len() <= LEAF_KEYS_MAX * 3 / 4
            && self.keys.bytes_len() + other.keys.bytes_len() <= LEAF_BYTES_MAX * 3 / 4
    }

    pub(crate) fn insert(&mut self, at: usize, key: &[u8], slot: u32) {
        debug_assert!(self.len() < LEAF_KEYS_MAX);
        self.keys.insert(at, key);
        grow(&mut self.slots, 1);
        self.slots.insert(at, slot);
    }

    pub(crate) fn remove(&mut self, at: usize) {
        self.keys.remove(at);
        self.slots.remove(at);
        shrink(&mut self.slots);
    }

    /// Moves the keys from index `at` on to a new, unlinked leaf.
    pub(crate) fn split_off(&mut self, at: usize) -> Self {
        let (keys, slots) = (self.keys.split_off(at), self.slots.split_off(at));
        let mut right = Self { keys, slots, before: NONE, after: NONE };
        shrink(&mut self.slots);
        right.shrink();
        right
    }

    /// Appends the keys of the next leaf.
    pub(crate) fn append(&mut self, right: &Self) {
        self.keys.reserve_exact(&right.keys);
        self.keys.append(&right.keys, 0..right.len());
        self.slots.reserve_exact(right.slots.len());
        self.slots.extend_from_slice(&right.slots);
    }

    pub(crate) fn push(&mut self, key: &[u8], slot: u32) {
        self.keys.push(key);
        self.slots.push(slot);
    }

    /// Returns the index of the first key within the lower bound `from`.
    pub(crate) fn start_of(&self, from: Bound<&[u8]>) -> usize {
        match from {
            Bound::Unbounded => 0,
            Bound::Included(key) => self.keys.rank(key, false),
            Bound::Excluded(key) => self.keys.rank(key, true),
        }
    }

    /// Returns the index of the first key beyond the upper bound `to`.
    pub(crate) fn end_of(&self, to: Bound<&[u8]>) -> usize {
        // Most leaves of a scan lie entirely within its range, so compare with the last key first.
        match (to, self.len().checked_sub(1)) {
            (Bound::Unbounded, _) | (_, None) => self.len(),
            (Bound::Included(key) | Bound::Excluded(key), Some(last))
                if compare(self.keys.get(last), key).is_lt() =>
            {
                self.len()
            }
            (Bound::Included(key), _) => self.keys.rank(key, true),
            (Bound::Excluded(key), _) => self.keys.rank(key, false),
        }
    }

    pub(crate) fn shrink(&mut self) {
        self.keys.shrink();
        self.slots.shrink_to_fit();
    }

    /// Allocated memory in bytes, without the struct.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.slots.capacity() * size_of::<u32>()
    }
}
