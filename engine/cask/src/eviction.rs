//! Size limits and eviction policies of cache tables.

use crate::group::CacheGroup;
use crate::hash::KeyHash;
use crate::recency::Recency;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// The policy that selects rows to evict when a table exceeds its limits. Eviction compares random
/// samples, so the order is approximate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Eviction {
    /// Evicts the least recently read or written rows.
    #[default]
    Lru,
    /// Evicts the least frequently used rows.
    Lfu,
    /// Evicts random rows.
    Random,
    /// Like `Lru`, but evicts only rows with a time to live.
    VolatileLru,
    /// Like `Lfu`, but evicts only rows with a time to live.
    VolatileLfu,
    /// Like `Random`, but evicts only rows with a time to live.
    VolatileRandom,
    /// Evicts the rows that expire soonest.
    VolatileTtl,
}

impl Eviction {
    /// All variants in the order of their numbers, with the names of `maxmemory-policy` in Redis.
    const ALL: [(Self, &str); 7] = [
        (Self::Lru, "allkeys-lru"),
        (Self::Lfu, "allkeys-lfu"),
        (Self::Random, "allkeys-random"),
        (Self::VolatileLru, "volatile-lru"),
        (Self::VolatileLfu, "volatile-lfu"),
        (Self::VolatileRandom, "volatile-random"),
        (Self::VolatileTtl, "volatile-ttl"),
    ];

    /// The name of this policy in Redis, such as `allkeys-lru`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// The policy with this name in Redis. `None` for `noeviction` and unknown names.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, known)| *known == name).map(|(eviction, _)| eviction)
    }

    /// Returns whether the policy evicts only rows with a time to live.
    #[must_use]
    pub const fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl
        )
    }

    /// Returns whether the policy depends on how recently or how often rows were used.
    #[must_use]
    pub const fn compares_use(self) -> bool {
        !matches!(self, Self::Random | Self::VolatileRandom | Self::VolatileTtl)
    }

    const fn counts_uses(self) -> bool {
        matches!(self, Self::Lfu | Self::VolatileLfu)
    }
}

/// Limits of a cask table that serves as a cache. A put that exceeds a limit evicts other rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct CacheLimits {
    /// Maximum number of rows.
    pub rows_max: Option<u64>,
    /// Maximum size of the live records in bytes: keys, values, and 40 bytes for each row. Sizes from 256 bytes on are
    /// rounded up, by at most an eighth.
    pub size_max: Option<u64>,
    /// The eviction policy.
    pub eviction: Eviction,
}

impl CacheLimits {
    /// Creates a value without any limit.
    #[must_use]
    pub const fn new() -> Self {
        Self { rows_max: None, size_max: None, eviction: Eviction::Lru }
    }

    /// Sets the maximum number of rows, at least 1.
    #[must_use]
    pub const fn rows_max(mut self, rows: u64) -> Self {
        self.rows_max = Some(rows);
        self
    }

    /// Sets the maximum size in bytes, at least 1. The `size_max` field describes how the size is
    /// counted.
    #[must_use]
    pub const fn size_max(mut self, bytes: u64) -> Self {
        self.size_max = Some(bytes);
        self
    }

    /// Sets the eviction policy. The default is [`Eviction::Lru`].
    #[must_use]
    pub const fn eviction(mut self, eviction: Eviction) -> Self {
        self.eviction = eviction;
        self
    }

    /// Splits the limits equally among `count` shards, and returns the limits of one shard. Each shard may keep at
    /// least one row. A limit of 0 is ignored, because it would evict every row.
    #[must_use]
    pub fn part(self, count: u64) -> Self {
        let part =
            |max: Option<u64>| max.filter(|max| *max > 0).map(|max| (max / count.max(1)).max(1));
        Self { rows_max: part(self.rows_max), size_max: part(self.size_max), ..self }
    }
}

/// The limits of a keydir, and the usage statistics of its rows.
#[derive(Debug)]
pub(crate) struct Limited {
    /// Both limits are `u64::MAX` if unset.
    rows_max: AtomicU64,
    size_max: AtomicU64,
    /// Index in [`Eviction::ALL`].
    eviction: AtomicU8,
    recency: Recency,
}

impl Limited {
    pub(crate) fn new(rows: u64) -> Self {
        Self {
            rows_max: u64::MAX.into(),
            size_max: u64::MAX.into(),
            eviction: 0.into(),
            recency: Recency::new(rows),
        }
    }

    pub(crate) fn set(&self, limits: CacheLimits) {
        if self.eviction().counts_uses() != limits.eviction.counts_uses() {
            // LRU and LFU stamps are incompatible, so reset them.
            self.recency.forget();
        }
        self.rows_max.store(limits.rows_max.unwrap_or(u64::MAX), Ordering::Relaxed);
        self.size_max.store(limits.size_max.unwrap_or(u64::MAX), Ordering::Relaxed);
        self.eviction.store(limits.eviction as u8, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn group(&self) -> Option<&Arc<CacheGroup>> {
        self.recency.group.get()
    }

    pub(crate) fn join(&self, group: &Arc<CacheGroup>) {
        if self.recency.group.set(Arc::clone(group)).is_ok() {
            // The stamps are from another clock.
            self.recency.forget();
        }
    }

    pub(crate) fn eviction(&self) -> Eviction {
        let number = usize::from(self.eviction.load(Ordering::Relaxed));
        Eviction::ALL.get(number).map_or(Eviction::Lru, |(eviction, _)| *eviction)
    }

    /// Returns the number of rows to evict. Excess bytes are converted to rows by the average row
    /// size.
    #[inline]
    pub(crate) fn excess(&self, rows: u64, size: u64) -> u64 {
        let above = rows.saturating_sub(self.rows_max.load(Ordering::Relaxed));
        let size_above = size.saturating_sub(self.size_max.load(Ordering::Relaxed));
        let above = match size_above {
            0 => above,
            _ => above.max(size_above.div_ceil((size / rows.max(1)).max(1))),
        };
        // Always keep one row, however large: it is the one just written.
        above.min(rows.saturating_sub(1))
    }

    /// Notes that a row was read.
    #[inline]
    pub(crate) fn note_read(&self, hash: KeyHash) {
        self.recency.note_use(hash, self.eviction().counts_uses(), false);
    }

    /// Records that a row was written. `rows` is the row count including this row. The caller
    /// excludes other writers.
    #[inline]
    pub(crate) fn note_put(&self, hash: KeyHash, is_new: bool, rows: u64) {
        if is_new {
            self.recency.note_new(rows);
        }
        self.recency.note_use(hash, self.eviction().counts_uses(), is_new);
    }

    pub(crate) fn frequency(&self, hash: KeyHash) -> Option<u8> {
        let counts = self.eviction().counts_uses();
        counts.then(|| u8::MAX - self.idleness(hash) as u8)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.recency.memory_bytes()
    }

    /// Returns the eviction rank of a row. Rows with higher values are evicted first.
    pub(crate) fn idleness(&self, hash: KeyHash) -> u16 {
        self.recency.idleness(hash, self.eviction().counts_uses())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_have_the_names_of_redis() {
        for (number, (eviction, name)) in Eviction::ALL.into_iter().enumerate() {
            assert_eq!((eviction as usize, eviction.name()), (number, name));
            assert_eq!(Eviction::named(name), Some(eviction));
            assert_eq!(eviction.is_volatile(), name.starts_with("volatile"));
        }
        assert_eq!(Eviction::named("noeviction"), None);
    }

    #[test]
    fn the_excess_is_a_number_of_rows() {
        let limited = Limited::new(0);
        assert_eq!(limited.excess(1 << 40, 1 << 50), 0);
        limited.set(CacheLimits::new().rows_max(10).size_max(1000));
        assert_eq!(limited.excess(10, 1000), 0);
        assert_eq!(limited.excess(12, 1000), 2);
        assert_eq!(limited.excess(10, 1301), 3);
        assert_eq!((limited.excess(1, 5000), limited.excess(2, 5000)), (0, 1));
    }
}
