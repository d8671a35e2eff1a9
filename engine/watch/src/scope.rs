//! Watched keys, and the placement of keys on shards.

use slotcask_format::checksum::route_hash_prefix;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

/// A range of keys from `start`, inclusive, to `end`, exclusive.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyRange {
    /// First key.
    pub start: Arc<[u8]>,
    /// First key after the range; `None` if it is unbounded.
    pub end: Option<Arc<[u8]>>,
}

impl KeyRange {
    /// The range of all keys with `prefix`.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> Self {
        let kept = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = kept.map(|kept| {
            let mut end = prefix[..=kept].to_vec();
            end[kept] += 1;
            end.into()
        });
        Self { start: prefix.into(), end }
    }

    /// The range of keys within `bounds`.
    #[must_use]
    pub fn within<K: AsRef<[u8]>>(bounds: &impl RangeBounds<K>) -> Self {
        // The successor of a key is the key with a zero byte appended.
        let behind = |key: &K| [key.as_ref(), &[0]].concat().into();
        let start = match bounds.start_bound() {
            Bound::Included(key) => key.as_ref().into(),
            Bound::Excluded(key) => behind(key),
            Bound::Unbounded => Arc::default(),
        };
        let end = match bounds.end_bound() {
            Bound::Included(key) => Some(behind(key)),
            Bound::Excluded(key) => Some(key.as_ref().into()),
            Bound::Unbounded => None,
        };
        Self { start, end }
    }

    /// Converts to standard bounds.
    #[must_use]
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (
            Bound::Included(&self.start),
            self.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
        )
    }

    /// True if the range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *key >= *self.start && self.end.as_ref().is_none_or(|end| *key < **end)
    }

    /// True if the ranges overlap.
    #[must_use]
    pub fn overlaps(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let begins = end.is_none_or(|end| *self.start < *end);
        let is_empty = end.is_some_and(|end| start >= end)
            || self.end.as_ref().is_some_and(|end| *self.start >= **end);
        begins && !is_empty && self.end.as_ref().is_none_or(|end| *start < **end)
    }
}

/// The watched keys of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// One key.
    Key(Arc<[u8]>),
    /// A range of keys.
    Range(KeyRange),
}

impl Scope {
    /// True if `key` is watched.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(own) => **own == *key,
            Self::Range(range) => range.contains(key),
        }
    }

    /// True if keys of this range may be watched.
    #[must_use]
    pub fn overlaps(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        match self {
            Self::Key(key) => **key >= *start && end.is_none_or(|end| **key < *end),
            Self::Range(range) => range.overlaps(start, end),
        }
    }
}

/// Placement of keys on the shards of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Routing {
    /// Number of shards.
    pub shard_count: u8,
    /// Number of leading key bits that select the shard; 0 to hash the whole key.
    pub prefix_bits: u32,
}

impl Routing {
    /// Shard of a key, for tables that are spread over all shards.
    #[must_use]
    pub fn shard_of(&self, key: &[u8]) -> u8 {
        let (hash, count) = (route_hash_prefix(key, self.prefix_bits), self.shard_count.max(1));
        (hash % u64::from(count)) as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_prefixes() {
        let prefix = KeyRange::prefix(b"a\xff");
        assert!(prefix.contains(b"a\xff") && prefix.contains(b"a\xff\xff\xff"));
        assert!(!prefix.contains(b"a") && !prefix.contains(b"b"));
        assert!(KeyRange::prefix(b"").contains(b"\xff") && KeyRange::prefix(b"\xff").end.is_none());
        let range = KeyRange::within::<&str>(&("b"..="d"));
        assert!(range.contains(b"b") && range.contains(b"d") && !range.contains(b"d\0"));
        assert!(range.overlaps(b"a", Some(b"b\0")) && !range.overlaps(b"a", Some(b"b")));
        assert!(range.overlaps(b"d", None) && !range.overlaps(b"d\0", None));
        assert!(!range.overlaps(b"c", Some(b"c")));
        let excluded = (Bound::Excluded("b"), Bound::Unbounded);
        let range = KeyRange::within::<&str>(&excluded);
        assert!(!range.contains(b"b") && range.contains(b"b\0"));
    }
}
