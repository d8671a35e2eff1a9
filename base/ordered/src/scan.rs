//! Copies keys out of the tree in order.

use crate::keys::Keys;
use crate::leaf::{Leaf, NONE};
use crate::pages::Row;
use crate::tree::Tree;
use std::ops::{Bound, Range};

/// Maximum number of keys for which a chunk reserves memory in advance.
const RESERVED_MAX: usize = 512;

/// A read adds no further leaf once the chunk's keys reach this many bytes.
pub const CHUNK_BYTES_MAX: usize = 1 << 30;

/// Placeholder for a key without a slot, in a chunk whose other keys have slots.
const NO_SLOT: u32 = u32::MAX;

/// Direction of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the lowest key to the highest.
    Ascending,
    /// From the highest key to the lowest.
    Descending,
}

/// A row of a cask table in a chunk, as it was when it was copied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CopiedRow {
    /// Expiry time in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Sequence of the row's record, if the page had the value cached.
    pub sequence: Option<u64>,
    /// Start and end of the value in the chunk, if it was copied.
    value: Option<(u32, u32)>,
}

/// A copy of consecutive keys. They are in ascending order, whatever the direction of the scan.
#[derive(Debug, Default)]
pub struct Chunk {
    /// The keys.
    pub keys: Keys,
    /// Slots of the keys; empty for a cask table.
    pub slots: Vec<u32>,
    /// The metadata of each row; empty for a fixed table, until [`Chunk::copy_slots`].
    rows: Vec<CopiedRow>,
    values: Vec<u8>,
}

impl Chunk {
    /// Creates an empty chunk. `width` is the length of the keys; 0 if it varies.
    pub(crate) const fn new(width: usize) -> Self {
        Self { keys: Keys::new(width), slots: Vec::new(), rows: Vec::new(), values: Vec::new() }
    }

    /// Number of keys.
    #[must_use]
    #[inline]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// True if there are no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the cask row of the key at index `at`.
    #[must_use]
    #[inline]
    pub fn row(&self, at: usize) -> CopiedRow {
        self.rows.get(at).copied().unwrap_or_default()
    }

    /// Returns the value of the key at index `at`, if it was copied.
    #[must_use]
    #[inline]
    pub fn value(&self, at: usize) -> Option<&[u8]> {
        let (start, end) = self.rows.get(at)?.value?;
        Some(&self.values[start as usize..end as usize])
    }

    /// Returns the key at index `at`, with the results of [`Chunk::row`] and [`Chunk::value`].
    #[must_use]
    #[inline(always)]
    pub fn get(&self, at: usize) -> (&[u8], CopiedRow, Option<&[u8]>) {
        let row = self.row(at);
        let value = row.value.map(|(start, end)| &self.values[start as usize..end as usize]);
        (self.keys.get(at), row, value)
    }

    /// Allocated memory in bytes.
    #[must_use]
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        let rows = self.rows.capacity() * size_of::<CopiedRow>();
        self.keys.memory_bytes()
            + self.slots.capacity() * size_of::<u32>()
            + rows
            + self.values.capacity()
    }

    pub(crate) fn has_rows(&self) -> bool {
        !self.rows.is_empty()
    }

    /// Reserves memory for `count` rows like `row`.
    pub(crate) fn reserve_rows(&mut self, count: usize, row: &Row<'_>, with_values: bool) {
        self.keys.reserve_exactly(count, row.key.len().min(256));
        self.rows.reserve(count);
        if let Some(value) = row.value.filter(|_| with_values) {
            self.values.reserve(count * value.bytes.len());
        }
    }

    #[inline(always)]
    pub(crate) fn push_row(&mut self, row: &Row<'_>, with_value: bool) {
        self.keys.push(row.key);
        let start = self.values.len();
        let value = row.value.filter(|_| with_value).and_then(|value| {
            let end = u32::try_from(start + value.bytes.len()).ok()?;
            self.values.extend_from_slice(value.bytes);
            Some((start as u32, end))
        });
        let sequence = row.value.map(|value| value.sequence);
        self.rows.push(CopiedRow { expires_ms: row.expires_ms, sequence, value });
    }

    /// Copies the rows of a fixed table, whose values have `len` bytes and less than 4 GiB in total. `read` gets a slot and
    /// its key, copies the value, and returns its sequence and expiry time (0 for none); `None` if the key has left.
    #[inline(always)]
    pub fn copy_slots(
        &mut self,
        len: usize,
        mut read: impl FnMut(u32, &[u8], &mut [u8]) -> Option<(u64, u64)>,
    ) {
        self.values.resize(self.slots.len() * len, 0);
        self.rows.reserve(self.slots.len());
        for (at, slot) in self.slots.iter().enumerate() {
            let (start, end) = (at * len, at * len + len);
            let found = read(*slot, self.keys.get(at), &mut self.values[start..end]);
            self.rows.push(CopiedRow {
                expires_ms: found.map(|(_, expires_ms)| expires_ms).filter(|it| *it != 0),
                sequence: found.map(|(sequence, _)| sequence),
                value: Some((start as u32, end as u32)),
            });
        }
    }

    /// Removes all keys.
    pub fn clear(&mut self) {
        self.keys.clear();
        self.slots.clear();
        self.rows.clear();
        self.values.clear();
    }

    /// Merges `keys`, which have no slots or values, into the chunk. Then truncates the chunk to
    /// its first `max` keys, or its last `max` if `direction` is descending.
    pub fn add(&mut self, mut keys: Vec<Box<[u8]>>, direction: Direction, max: usize) {
        keys.sort_unstable();
        keys.dedup();
        let mut all: Vec<(&[u8], Option<usize>)> =
            self.keys.iter().enumerate().map(|(at, key)| (key, Some(at))).collect();
        all.extend(keys.iter().map(|key| (&**key, None)));
        // Among equal keys, the key already in the chunk sorts first and survives deduplication.
        all.sort_by(|(a, at), (b, bt)| a.cmp(b).then(bt.cmp(at)));
        all.dedup_by_key(|(key, _)| *key);
        let count = all.len().min(max);
        let first = if direction == Direction::Ascending { 0 } else { all.len() - count };
        let mut merged = Self { values: std::mem::take(&mut self.values), ..Self::default() };
        for (key, at) in &all[first..][..count] {
            merged.keys.push(key);
            if !self.slots.is_empty() {
                merged.slots.push(at.map_or(NO_SLOT, |at| self.slots[at]));
            }
            if self.has_rows() {
                merged.rows.push(at.map(|at| self.rows[at]).unwrap_or_default());
            }
        }
        *self = merged;
    }

    /// Appends a range of keys from a leaf.
    fn append(&mut self, leaf: &Leaf, range: Range<usize>) {
        self.slots.extend_from_slice(&leaf.slots[range.clone()]);
        self.keys.append(&leaf.keys, range);
    }
}

impl Tree {
    /// Appends the first `max` keys of a range to `chunk`, or the last `max` if `direction` is descending.
    pub(crate) fn read(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        max: usize,
        chunk: &mut Chunk,
    ) {
        // One allocation suffices for chunks of the usual size.
        let count = max.min(RESERVED_MAX);
        chunk.keys.reserve_exactly(count, self.width);
        chunk.slots.reserve(count);
        match direction {
            Direction::Ascending => self.read_up(from, to, max, chunk),
            Direction::Descending => self.read_down(from, to, max, chunk),
        }
    }

    fn read_up(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, max: usize, chunk: &mut Chunk) {
        let mut leaf = match from {
            Bound::Unbounded => self.first,
            Bound::Included(key) | Bound::Excluded(key) => self.leaf_of(key),
        };
        let mut start = self.leaves[leaf as usize].start_of(from);
        let mut left = max;
        while leaf != NONE && left > 0 && chunk.keys.bytes_len() < CHUNK_BYTES_MAX {
            let here = &self.leaves[leaf as usize];
            let (end, len) = (here.end_of(to), here.len());
            if here.after != NONE && end == len && len - start < left {
                self.leaves[here.after as usize].prefetch();
            }
            let stop = end.min(start.saturating_add(left));
            if start < stop {
                chunk.append(here, start..stop);
                left -= stop - start;
            }
            if end < len {
                return;
            }
            (leaf, start) = (here.after, 0);
        }
    }

    fn read_down(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, max: usize, chunk: &mut Chunk) {
        let last = match to {
            Bound::Unbounded => self.last,
            Bound::Included(key) | Bound::Excluded(key) => self.leaf_of(key),
        };
        // Go back to the leaf with the first key to copy, then copy forwards.
        let (mut leaf, mut left) = (last, max);
        let mut end = self.leaves[last as usize].end_of(to);
        let mut start = loop {
            let here = &self.leaves[leaf as usize];
            let start = here.start_of(from);
            if start > 0 || end >= left || here.before == NONE {
                break start.max(end.saturating_sub(left));
            }
            left -= end;
            leaf = here.before;
            end = self.leaves[leaf as usize].len();
        };
        loop {
            let here = &self.leaves[leaf as usize];
            let end = if leaf == last { here.end_of(to) } else { here.len() };
            if start < end {
                chunk.append(here, start..end);
            }
            if leaf == last {
                return;
            }
            (leaf, start) = (here.after, 0);
        }
    }
}
