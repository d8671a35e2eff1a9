//! Linear hashing: maps hashes to buckets, and decides when to add a bucket.
//!
//! With `n` buckets, a hash is masked to the next power of two. If that bucket does not exist yet,
//! the mask's top bit is dropped (W. Litwin, Linear Hashing, VLDB 1980). A new bucket takes its
//! entries from exactly one existing bucket, so growth never needs a full rehash.
//!
//! The lowest 8 bits of a hash are not used: they may have selected the shard, and would then be equal for all keys of
//! that shard. The highest 8 bits are the tag.

/// Number of buckets in an empty table.
#[cfg(not(loom))]
pub(crate) const BUCKETS_MIN: u32 = 8;
/// Loom models start with one bucket, so that splits happen early.
#[cfg(loom)]
pub(crate) const BUCKETS_MIN: u32 = 1;

/// The load factor (entries per bucket, times ten) above which a bucket is split. Buckets have 12
/// places. At 5.9 entries per bucket, the index takes 10.9 to 11.3 bytes per key including overflow
/// buckets, which hold 1.5 % of the keys.
#[cfg(not(loom))]
const LOAD_TIMES_TEN: u64 = 59;
#[cfg(loom)]
const LOAD_TIMES_TEN: u64 = 10;

/// Returns the bits of a hash that select its bucket.
#[inline(always)]
pub(crate) const fn place_of(hash: u64) -> u32 {
    (hash >> 8) as u32
}

/// Returns the bucket of a hash. `bucket_count` must not be 0.
#[inline(always)]
pub(crate) const fn bucket_of(hash: u64, bucket_count: u32) -> u32 {
    let mask = u32::MAX.unbounded_shr((bucket_count - 1).leading_zeros());
    let bucket = place_of(hash) & mask;
    if bucket >= bucket_count { bucket & (mask >> 1) } else { bucket }
}

/// The bucket count and its hash mask, packed into one word so that a lookup gets both with one
/// load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent(u64);

impl Extent {
    /// Packs `bucket_count`, which must not be 0, with its mask.
    pub(crate) const fn new(bucket_count: u32) -> Self {
        let mask = u32::MAX.unbounded_shr((bucket_count - 1).leading_zeros());
        Self((mask as u64) << 32 | bucket_count as u64)
    }

    #[inline(always)]
    pub(crate) const fn from_word(word: u64) -> Self {
        Self(word)
    }

    #[inline(always)]
    pub(crate) const fn word(self) -> u64 {
        self.0
    }

    #[inline(always)]
    pub(crate) const fn count(self) -> u32 {
        self.0 as u32
    }

    /// Like the function [`bucket_of`], with the precomputed mask.
    #[inline(always)]
    pub(crate) const fn bucket_of(self, hash: u64) -> u32 {
        let mask = (self.0 >> 32) as u32;
        let bucket = place_of(hash) & mask;
        if bucket >= self.count() { bucket & (mask >> 1) } else { bucket }
    }
}

/// Returns the bucket that is split when bucket number `bucket_count` is added.
#[inline]
pub(crate) const fn parent_of(bucket_count: u32) -> u32 {
    bucket_count - (1 << bucket_count.ilog2())
}

/// True if `entries` exceed the load factor of `bucket_count` buckets, so that one more is due.
#[inline]
pub(crate) const fn is_growth_due(entries: u64, bucket_count: u32) -> bool {
    entries * 10 > bucket_count as u64 * LOAD_TIMES_TEN
}

/// Returns the number of buckets needed for `entries` entries.
pub(crate) const fn buckets_for(entries: u64) -> u32 {
    let buckets = entries * 10 / LOAD_TIMES_TEN + 1;
    if buckets < BUCKETS_MIN as u64 { BUCKETS_MIN } else { buckets as u32 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_bucket_takes_only_from_its_parent() {
        let mut state = 1_u64;
        for count in 1..300 {
            for _ in 0..200 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let (before, after) = (bucket_of(state, count), bucket_of(state, count + 1));
                let extent = Extent::from_word(Extent::new(count).word());
                assert_eq!((extent.bucket_of(state), extent.count()), (before, count));
                assert!(before < count);
                if after != before {
                    assert_eq!((after, before), (count, parent_of(count)));
                }
            }
        }
    }

    #[test]
    fn buckets_for_entries_are_enough() {
        for entries in (0..100_000).chain([u64::from(u32::MAX)]) {
            assert!(!is_growth_due(entries, buckets_for(entries)));
        }
    }
}
