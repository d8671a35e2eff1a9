//! Byte strings packed into one allocation.

use slotcask_io::prefetch_at;
use std::cmp::Ordering;
use std::ops::Range;

/// A packed list of keys. Offsets are stored only if the keys have different lengths.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    bytes: Vec<u8>,
    /// End of each key; empty while all keys have one length.
    ends: Vec<u32>,
    /// Common length of all keys; 0 if `ends` is used.
    width: u32,
}

/// Compares two keys byte by byte.
#[must_use]
#[inline]
pub fn compare(a: &[u8], b: &[u8]) -> Ordering {
    // Most keys differ in their first 8 bytes. Comparing those inline avoids a call to `memcmp`.
    if let (Some(a), Some(b)) = (a.first_chunk(), b.first_chunk()) {
        let word = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes).swap_bytes();
        let (a, b) = (word(a), word(b));
        if a != b {
            return a.cmp(&b);
        }
    }
    a.cmp(b)
}

/// Converts the first eight bytes to an integer that sorts in the same order. Shorter input is
/// padded with zeros.
#[must_use]
#[inline]
pub fn word_of(bytes: &[u8]) -> u64 {
    match bytes.first_chunk() {
        Some(bytes) => u64::from_le_bytes(*bytes).swap_bytes(),
        None => {
            (0..).zip(bytes).fold(0, |word, (at, byte)| word | u64::from(*byte) << (56 - 8 * at))
        }
    }
}

/// Length of the common prefix of two keys.
pub(crate) fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

impl Keys {
    /// Creates an empty list. `width` is the expected length of the keys; 0 if unknown.
    #[must_use]
    pub const fn new(width: usize) -> Self {
        Self { bytes: Vec::new(), ends: Vec::new(), width: width as u32 }
    }

    /// Number of keys.
    #[must_use]
    #[inline]
    pub const fn len(&self) -> usize {
        if self.width == 0 { self.ends.len() } else { self.bytes.len() / self.width as usize }
    }

    /// True if there are no keys.
    #[must_use]
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the key at index `at`.
    ///
    /// # Panics
    /// Panics if `at` is out of bounds.
    #[must_use]
    #[inline]
    pub fn get(&self, at: usize) -> &[u8] {
        let (start, end) = (self.start(at), self.start(at + 1));
        &self.bytes[start..end]
    }

    /// Returns the offset of the key at index `at`, or the end of the last key if `at == len`.
    #[inline]
    fn start(&self, at: usize) -> usize {
        match (self.width, at) {
            (0, 0) => 0,
            (0, at) => self.ends[at - 1] as usize,
            (width, at) => width as usize * at,
        }
    }

    /// Iterates over all keys.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// Prefetches all keys at once, because a binary search would load one cache line after another.
    #[inline]
    pub(crate) fn prefetch(&self) {
        prefetch_all(&self.bytes);
        prefetch_all(&self.ends);
    }

    /// Reserves memory for exactly `count` keys of `len` bytes.
    pub(crate) fn reserve_exactly(&mut self, count: usize, len: usize) {
        self.bytes.reserve_exact(count * len);
    }

    /// Switches to offsets if a key of length `len` needs them.
    #[inline]
    fn expect(&mut self, len: usize) {
        if len != self.width as usize {
            self.expect_another(len);
        }
    }

    #[cold]
    fn expect_another(&mut self, len: usize) {
        if self.is_empty() {
            self.width = len as u32;
        } else if self.width > 0 {
            self.ends = (1..=self.len() as u32).map(|count| count * self.width).collect();
            self.width = 0;
        }
    }

    /// Appends a key.
    ///
    /// # Panics
    /// Panics if the keys exceed 4 GiB in total.
    #[inline]
    pub fn push(&mut self, key: &[u8]) {
        self.expect(key.len());
        self.bytes.extend_from_slice(key);
        if self.width == 0 {
            self.ends.push(u32::try_from(self.bytes.len()).expect("keys of 4 GiB at most"));
        }
    }

    /// Removes all keys.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// Inserts a key at index `at`.
    pub(crate) fn insert(&mut self, at: usize, key: &[u8]) {
        self.expect(key.len());
        let (start, old_len) = (self.start(at), self.bytes.len());
        grow(&mut self.bytes, key.len());
        self.bytes.resize(old_len + key.len(), 0);
        self.bytes.copy_within(start..old_len, start + key.len());
        self.bytes[start..start + key.len()].copy_from_slice(key);
        if self.width == 0 {
            grow(&mut self.ends, 1);
            self.ends.insert(at, start as u32);
            for end in &mut self.ends[at..] {
                *end += key.len() as u32;
            }
        }
    }

    pub(crate) fn remove(&mut self, at: usize) {
        let (start, end) = (self.start(at), self.start(at + 1));
        self.bytes.drain(start..end);
        if self.width == 0 {
            self.ends.remove(at);
            for later in &mut self.ends[at..] {
                *later -= (end - start) as u32;
            }
        }
        shrink(&mut self.bytes);
        shrink(&mut self.ends);
    }

    /// Moves the keys from index `at` on to a new list.
    pub(crate) fn split_off(&mut self, at: usize) -> Self {
        let start = self.start(at);
        let bytes = self.bytes.split_off(start);
        let mut ends = Vec::new();
        if self.width == 0 {
            ends = self.ends.split_off(at);
            for end in &mut ends {
                *end -= start as u32;
            }
        }
        shrink(&mut self.bytes);
        shrink(&mut self.ends);
        Self { bytes, ends, width: self.width }
    }

    /// Appends a range of keys from `other`.
    pub(crate) fn append(&mut self, other: &Self, range: Range<usize>) {
        if self.is_empty() {
            self.width = other.width;
        }
        if self.width != other.width {
            range.for_each(|at| self.push(other.get(at)));
            return;
        }
        let (first, last) = (other.start(range.start), other.start(range.end));
        let here = self.bytes.len() as u32;
        self.bytes.extend_from_slice(&other.bytes[first..last]);
        if self.width == 0 {
            let shifted = |end: &u32| end - first as u32 + here;
            self.ends.extend(other.ends[range].iter().map(shifted));
        }
    }

    /// Reserves memory for exactly the keys of `other`.
    pub(crate) fn reserve_exact(&mut self, other: &Self) {
        self.bytes.reserve_exact(other.bytes.len());
        self.ends.reserve_exact(other.ends.len());
    }

    /// Number of keys less than `key`, or less than or equal to it if `inclusive`. The keys must ascend.
    #[inline]
    pub(crate) fn rank(&self, key: &[u8], inclusive: bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            match compare(self.get(middle), key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal if inclusive => low = middle + 1,
                _ => high = middle,
            }
        }
        low
    }

    /// Total length of the keys in bytes.
    #[must_use]
    pub const fn bytes_len(&self) -> usize {
        self.bytes.len()
    }

    /// Allocated memory in bytes, without the struct.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<u32>()
    }

    pub(crate) fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
    }
}

/// Prefetches the first 2 KiB of `items`.
#[inline]
pub(crate) fn prefetch_all<T>(items: &[T]) {
    const { assert!(size_of::<T>() <= 64) };
    prefetch_lines(items.as_ptr().cast(), size_of_val(items).div_ceil(64).min(32));
}

/// Prefetches `count` cache lines from any address on.
#[inline(always)]
pub(crate) fn prefetch_lines(start: *const u8, count: usize) {
    (0..count).for_each(|line| prefetch_at(start.wrapping_add(line * 64)));
}

/// Reserves memory for `count` more items, in steps of an eighth. Doubling would waste a quarter of the memory of all
/// leaves.
pub(crate) fn grow<T>(items: &mut Vec<T>, count: usize) {
    if items.capacity() - items.len() < count {
        items.reserve_exact(count.max(items.len() / 8));
    }
}

/// Releases unused capacity once it exceeds a third of the allocation.
pub(crate) fn shrink<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() + items.len() / 2 + 16 {
        items.shrink_to(items.len() + items.len() / 8);
    }
}

/// Returns the shortest separator of two neighbouring keys: greater than `below`, and at most `at`.
/// `at` must be greater than `below`.
pub(crate) fn separator<'a>(below: &[u8], at: &'a [u8]) -> &'a [u8] {
    &at[..(common_len(below, at) + 1).min(at.len())]
}
