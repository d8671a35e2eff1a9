//! Half-open ranges of keys.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// A half-open range of keys. The default has all keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySpan {
    /// First key of the range.
    pub start: Vec<u8>,
    /// First key after the range; `None` if the range has no end.
    pub end: Option<Vec<u8>>,
}

impl KeySpan {
    /// Converts bounds of any kind.
    #[must_use]
    pub fn of(from: Bound<&[u8]>, to: Bound<&[u8]>) -> Self {
        let start = match from {
            Unbounded => Vec::new(),
            Included(key) => key.to_vec(),
            Excluded(key) => successor(key),
        };
        let end = match to {
            Unbounded => None,
            Included(key) => Some(successor(key)),
            Excluded(key) => Some(key.to_vec()),
        };
        Self { start, end }
    }

    /// The range that has only `key`.
    #[must_use]
    pub fn of_key(key: &[u8]) -> Self {
        Self::of(Included(key), Included(key))
    }

    /// The bounds of the range.
    #[must_use]
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Included(&self.start), self.end.as_deref().map_or(Unbounded, Excluded))
    }

    /// Returns whether the range has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.ends_after(&self.start)
    }

    /// Returns whether `key` lies before the end.
    #[must_use]
    #[inline]
    pub fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Returns whether `key` lies in the range.
    #[must_use]
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_slice() <= key && self.ends_after(key)
    }

    /// Returns whether two ranges, neither of them empty, share a key.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.ends_after(&other.start) && other.ends_after(&self.start)
    }

    /// Returns whether all keys of `other` lie in this range.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.start <= other.start && rank(other.end.as_deref()) <= rank(self.end.as_deref())
    }

    /// Narrows the range to the keys that `other` has too.
    pub fn clip(&mut self, other: &Self) {
        if other.start > self.start {
            self.start.clone_from(&other.start);
        }
        if rank(other.end.as_deref()) < rank(self.end.as_deref()) {
            self.end.clone_from(&other.end);
        }
    }

    /// Widens the range until it covers `other`.
    pub fn widen(&mut self, other: &Self) {
        if other.start < self.start {
            self.start.clone_from(&other.start);
        }
        if rank(other.end.as_deref()) > rank(self.end.as_deref()) {
            self.end.clone_from(&other.end);
        }
    }
}

/// The next key in byte order.
#[must_use]
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Orders the ends of ranges: a missing end is the highest.
#[must_use]
pub const fn rank(end: Option<&[u8]>) -> (bool, Option<&[u8]>) {
    (end.is_none(), end)
}
