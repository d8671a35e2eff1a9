//! Lock-free reading.
//!
//! The steps of a lookup:
//!  1. Load the bucket count (Acquire), which determines the bucket of the hash. Then load the
//!     current reservation, and use it for all remaining steps.
//!  2. Load the version of that bucket (Acquire). Retry if it is odd.
//!  3. Load the bucket's tags. For each match, load the slot number and probe the slot under the
//!     slot's own version. Retry if the slot is being changed.
//!  4. Before returning a hit or a miss, reload the bucket count (Acquire). Retry if the hash now
//!     maps to another bucket.
//!  5. After step 4, and also before following a link, fence and reload the version of the chain's
//!     *head*. Retry if it differs from step 2. This check must come last: the table may have been
//!     cleared and regrown to a count that maps to the same bucket, and the bucket's version then
//!     changed before that count was published.
//!
//! A miss is correct because of steps 4 and 5: for an interval within the call, the chain was
//! unchanged and was the chain of this hash. A key that was in the index throughout was therefore
//! in a place that the lookup examined. Its slot held the key, because a live key leaves its slot
//! only together with a change of the index, so the lookup would have hit it. A hit is correct
//! because key and value were copied under one version of the slot, and the entry was in the index
//! before and after the copy. The second condition is necessary: a slow reader with an old entry
//! could otherwise see a key that was written to a reused slot but not yet indexed, and its next
//! lookup would miss that key.

use crate::bucket::{Bucket, tag_of};
use crate::copy;
use crate::geometry::Geometry;
use crate::mapping::{BUCKETS_MIN, Extent};
use crate::prefetch;
use crate::slot::{Probe, Slot, SlotMeta};
use crate::space::{Space, Spaces};
use crate::sync::{AtomicU32, AtomicU64, Backoff, Ordering};
use crossbeam::utils::CachePadded;
use slotcask_format::slot::SlotLayout;
use std::mem::MaybeUninit;
use zerocopy::FromBytes;

/// Counters that every insert updates. They have their own cache lines, so that they do not slow
/// down lookups.
pub(crate) struct Counters {
    pub(crate) len: AtomicU64,
    pub(crate) slot_count: AtomicU32,
    /// High-water marks: the numbers of slots, overflow buckets and buckets whose memory was ever
    /// used.
    pub(crate) slots_touched: AtomicU32,
    pub(crate) overflow_touched: AtomicU32,
    pub(crate) buckets_touched: AtomicU32,
}

/// The number of buckets. Changes with each split.
pub(crate) struct BucketCount(CachePadded<AtomicU64>);

impl BucketCount {
    fn new(bucket_count: u32) -> Self {
        Self(CachePadded::new(AtomicU64::new(Extent::new(bucket_count).word())))
    }

    #[inline(always)]
    pub(crate) fn extent(&self, ordering: Ordering) -> Extent {
        Extent::from_word(self.0.load(ordering))
    }

    #[inline(always)]
    pub(crate) fn load(&self, ordering: Ordering) -> u32 {
        self.extent(ordering).count()
    }

    pub(crate) fn store(&self, bucket_count: u32, ordering: Ordering) {
        self.0.store(Extent::new(bucket_count).word(), ordering);
    }
}

/// Reads a table without locks, from any number of threads, while one [`SlotWriter`](crate::SlotWriter) changes it.
///
/// A call is linearizable: its result was true at some moment during the call. It waits only while the writer
/// changes the same bucket or slot.
pub struct SlotReader {
    pub(crate) spaces: Spaces,
    pub(crate) geometry: Geometry,
    layout: SlotLayout,
    pub(crate) bucket_count: BucketCount,
    pub(crate) counters: CachePadded<Counters>,
}

#[cfg(not(loom))]
const _: () = {
    const fn is_send_and_sync<T: Send + Sync>() {}
    is_send_and_sync::<SlotReader>();
};

impl SlotReader {
    pub(crate) fn new(layout: SlotLayout, geometry: Geometry, spaces: Spaces) -> Self {
        Self {
            spaces,
            geometry,
            layout,
            bucket_count: BucketCount::new(BUCKETS_MIN),
            counters: CachePadded::new(Counters {
                len: AtomicU64::new(0),
                slot_count: AtomicU32::new(0),
                slots_touched: AtomicU32::new(0),
                overflow_touched: AtomicU32::new(0),
                buckets_touched: AtomicU32::new(BUCKETS_MIN),
            }),
        }
    }

    /// Layout of the slots.
    #[must_use]
    pub fn layout(&self) -> &SlotLayout {
        &self.layout
    }

    /// Looks up a key and copies its value into `value`. Returns the slot number and its metadata.
    /// On a miss, the contents of `value` are unspecified.
    ///
    /// # Panics
    /// Panics if the length of `key` or `value` does not match the layout.
    // Always inlined, so that lengths that the caller knows at compile time shorten the comparison and the copy.
    #[inline(always)]
    pub fn get(&self, hash: u64, key: &[u8], value: &mut [u8]) -> Option<(u32, SlotMeta)> {
        assert_eq!(value.len(), self.geometry.value_len);
        self.lookup_meta(hash, key, copy::as_uninit(value))
    }

    /// Looks up a key; returns its value as a `V` with the metadata of the slot.
    ///
    /// # Panics
    /// Panics if the length of `key` or the size of `V` does not match the layout.
    #[inline]
    pub fn get_into<V: FromBytes>(&self, hash: u64, key: &[u8]) -> Option<(V, SlotMeta)> {
        self.value_and(hash, key, |slot, geometry| slot.meta(geometry))
    }

    /// Looks up a key and returns its value as a `V`, with a single copy. Returns `None` if
    /// `is_wanted` rejects the value's expiry time (milliseconds since 1970, or 0 for none).
    ///
    /// # Panics
    /// Panics if the length of `key` or the size of `V` does not match the layout.
    #[inline(always)]
    pub fn value_if<V: FromBytes>(
        &self,
        hash: u64,
        key: &[u8],
        is_wanted: impl FnOnce(u64) -> bool,
    ) -> Option<V> {
        let (value, deadline_ms) =
            self.value_and(hash, key, |slot, geometry| slot.deadline_ms(geometry))?;
        is_wanted(deadline_ms).then_some(value)
    }

    #[inline(always)]
    fn value_and<V: FromBytes, T>(
        &self,
        hash: u64,
        key: &[u8],
        read: impl Fn(Slot<'_>, &Geometry) -> T,
    ) -> Option<(V, T)> {
        let size = std::mem::size_of::<V>();
        assert!(size == self.geometry.value_len, "the value has a wrong length");
        let mut value = MaybeUninit::<V>::uninit();
        // SAFETY: the slice covers the bytes of `value`, which stays exclusively borrowed while the
        // slice is used. `MaybeUninit<u8>` has no validity requirements.
        let bytes = unsafe { std::slice::from_raw_parts_mut(value.as_mut_ptr().cast(), size) };
        let seen = self.lookup(hash, key, bytes, |_, slot| read(slot, &self.geometry))?;
        // SAFETY: a hit has initialised all `size_of::<V>()` bytes, and `FromBytes` guarantees that
        // any initialised bytes are a valid `V`.
        Some((unsafe { value.assume_init() }, seen))
    }

    /// Looks up a key and returns its metadata, without copying the value.
    ///
    /// # Panics
    /// Panics if the length of `key` does not match the layout.
    #[inline]
    pub fn contains(&self, hash: u64, key: &[u8]) -> Option<SlotMeta> {
        self.lookup_meta(hash, key, &mut []).map(|(_, meta)| meta)
    }

    /// Returns the slot number of a key and its metadata. `value` has the same meaning as in [`lookup`](Self::lookup).
    #[inline(always)]
    pub(crate) fn lookup_meta(
        &self,
        hash: u64,
        key: &[u8],
        value: &mut [MaybeUninit<u8>],
    ) -> Option<(u32, SlotMeta)> {
        self.lookup(hash, key, value, |number, slot| (number, slot.meta(&self.geometry)))
    }

    /// Looks up a key by the protocol in the module documentation. `value` must have the length of
    /// a value, or be empty. On a hit, the result of `read` comes from the same version of the slot
    /// as the value.
    #[inline(always)]
    fn lookup<T>(
        &self,
        hash: u64,
        key: &[u8],
        value: &mut [MaybeUninit<u8>],
        read: impl Fn(u32, Slot<'_>) -> T,
    ) -> Option<T> {
        assert!(key.len() == self.geometry.key_len, "the key has a wrong length");
        match self.attempt_first(hash, key, value, &read) {
            Ok(answer) => answer,
            Err(Undecided) => self.search(hash, key, value, &read),
        }
    }

    /// The fast path, which probes only the first matching tag. That tag nearly always belongs to the key. Keeping this
    /// path short lets the CPU start the next lookup while this one waits for memory.
    #[inline(always)]
    fn attempt_first<T>(
        &self,
        hash: u64,
        key: &[u8],
        value: &mut [MaybeUninit<u8>],
        read: &impl Fn(u32, Slot<'_>) -> T,
    ) -> Result<Option<T>, Undecided> {
        let extent = self.bucket_count.extent(Ordering::Acquire);
        let space = self.spaces.now();
        let head = &space.memory.buckets()[extent.bucket_of(hash) as usize];
        let front = head.front();
        let version = front.version();
        if version & 1 != 0 {
            return Err(Undecided);
        }
        let answer = match front.places_of(tag_of(hash)).next() {
            Some(place) => {
                let number = head.slot(place);
                let Some(slot) = space.slot_checked(&self.geometry, number) else {
                    return Err(Undecided);
                };
                // SAFETY: `lookup` has checked the length of the key, and its callers have checked
                // the length of the value.
                let probe =
                    unsafe { slot.probe(&self.geometry, key, value, |slot| read(number, slot)) };
                let Probe::Hit(seen) = probe else { return Err(Undecided) };
                Some(seen)
            }
            None if front.has_link() => return Err(Undecided),
            None => None,
        };
        let is_still = self.bucket_count.extent(Ordering::Acquire) == extent;
        if is_still && head.is_unchanged(version) { Ok(answer) } else { Err(Undecided) }
    }

    /// The slow path: probes all matching tags, and retries until no concurrent change interferes.
    #[cold]
    #[inline(never)]
    fn search<T>(
        &self,
        hash: u64,
        key: &[u8],
        value: &mut [MaybeUninit<u8>],
        read: &impl Fn(u32, Slot<'_>) -> T,
    ) -> Option<T> {
        let mut backoff = Backoff::default();
        loop {
            if let Ok(answer) = self.attempt(hash, key, value, read) {
                return answer;
            }
            backoff.wait();
        }
    }

    /// One attempt at a lookup.
    fn attempt<T>(
        &self,
        hash: u64,
        key: &[u8],
        value: &mut [MaybeUninit<u8>],
        read: &impl Fn(u32, Slot<'_>) -> T,
    ) -> Result<Option<T>, Changed> {
        let tag = tag_of(hash);
        let extent = self.bucket_count.extent(Ordering::Acquire);
        let number = extent.bucket_of(hash);
        let space = self.spaces.now();
        let head = &space.memory.buckets()[number as usize];
        let front = head.front();
        let version = front.version();
        if version & 1 != 0 {
            return Err(Changed);
        }
        let answer = 'search: {
            let (mut bucket, mut front) = (head, front);
            loop {
                for place in front.places_of(tag) {
                    let number = bucket.slot(place);
                    // The writer may have turned this place into a link; the checks below detect that.
                    let Some(slot) = space.slot_checked(&self.geometry, number) else {
                        return Err(Changed);
                    };
                    // SAFETY: `lookup` has checked the length of the key, and its callers have
                    // checked the length of the value.
                    let probe = unsafe {
                        slot.probe(&self.geometry, key, value, |slot| read(number, slot))
                    };
                    match probe {
                        Probe::Hit(seen) => break 'search Some(seen),
                        Probe::Other => {}
                        Probe::Busy => return Err(Changed),
                    }
                }
                if !front.has_link() {
                    break 'search None;
                }
                bucket = follow(space, head, version, bucket)?;
                front = bucket.front();
            }
        };
        if self.is_still(hash, extent, number) && head.is_unchanged(version) {
            Ok(answer)
        } else {
            Err(Changed)
        }
    }

    #[inline(always)]
    pub(crate) fn bucket_for(&self, hash: u64) -> &Bucket {
        let number = self.bucket_count.extent(Ordering::Acquire).bucket_of(hash);
        &self.spaces.now().memory.buckets()[number as usize]
    }

    /// Returns whether `hash` still maps to bucket `number`, as it did under `extent`.
    #[inline(always)]
    fn is_still(&self, hash: u64, extent: Extent, number: u32) -> bool {
        let now = self.bucket_count.extent(Ordering::Acquire);
        now == extent || now.bucket_of(hash) == number
    }

    /// Returns a slot, or `None` if the number is out of range. Use this for numbers read during a
    /// possible concurrent change.
    #[inline(always)]
    pub(crate) fn slot_checked(&self, slot: u32) -> Option<Slot<'_>> {
        self.spaces.now().slot_checked(&self.geometry, slot)
    }

    #[inline(always)]
    pub(crate) fn slot(&self, slot: u32) -> Slot<'_> {
        Slot::new(self.spaces.now().memory.arena(), &self.geometry, slot)
    }

    /// Copies a consistent version of a slot's key and value, and returns its metadata. A slot that
    /// was never written has the kind `Free`. Returns `None` if the slot is not allocated.
    ///
    /// # Panics
    /// Panics if the length of `key` or `value` does not match the layout.
    pub fn read_slot(&self, slot: u32, key: &mut [u8], value: &mut [u8]) -> Option<SlotMeta> {
        let geometry = &self.geometry;
        assert_eq!((key.len(), value.len()), (geometry.key_len, geometry.value_len));
        let mut backoff = Backoff::default();
        loop {
            if slot >= self.slot_count() {
                return None;
            }
            let slot = self.slot(slot);
            if let Some(version) = slot.version() {
                copy::load(&slot.words[geometry.key_word..], copy::as_uninit(key));
                copy::load(&slot.words[geometry.value_word..], copy::as_uninit(value));
                let meta = slot.meta(geometry);
                if slot.is_unchanged(version) {
                    return Some(meta);
                }
            }
            backoff.wait();
        }
    }

    /// Copies the value of `slot` if it holds the live key `key`, without using the index. Returns
    /// `None` if the slot holds another key or is being changed; the caller should then fall back
    /// to [`SlotReader::get`]. On `None`, the contents of `value` are unspecified.
    ///
    /// # Panics
    /// Panics if the length of `key` or `value` does not match the layout.
    #[inline(always)]
    pub fn get_in(&self, slot: u32, key: &[u8], value: &mut [u8]) -> Option<SlotMeta> {
        let geometry = &self.geometry;
        assert!(key.len() == geometry.key_len && value.len() == geometry.value_len);
        let slot = self.slot_checked(slot)?;
        // SAFETY: both lengths were asserted above.
        match unsafe {
            slot.probe(geometry, key, copy::as_uninit(value), |slot| slot.meta(geometry))
        } {
            Probe::Hit(meta) => Some(meta),
            Probe::Other | Probe::Busy => None,
        }
    }

    /// Prefetches a slot for a later call of [`SlotReader::get_in`].
    #[inline]
    pub fn prefetch_in(&self, slot: u32) {
        if let Some(slot) = self.slot_checked(slot) {
            prefetch::lines(slot.words);
        }
    }

    /// Returns the number of allocated slots, including free slots and tombstones.
    #[must_use]
    pub fn slot_count(&self) -> u32 {
        self.counters.slot_count.load(Ordering::Acquire)
    }

    /// Returns the number of keys in the index.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.counters.len.load(Ordering::Relaxed)
    }

    /// True when the index holds no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Prefetches the bucket of a hash.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        prefetch::line(self.bucket_for(hash));
    }

    /// Reads the bucket of a hash, and prefetches the slot that probably holds the key.
    #[inline]
    pub fn prefetch_slot(&self, hash: u64) {
        let bucket = self.bucket_for(hash);
        if let Some(place) = bucket.front().places_of(tag_of(hash)).next()
            && let Some(slot) = self.slot_checked(bucket.slot(place))
        {
            prefetch::lines(slot.words);
        }
    }
}

/// Follows the link of `bucket` to its overflow bucket, and fails if the chain has changed. An unchanged chain is
/// finite, so a walk along the links terminates.
#[cold]
fn follow<'a>(
    space: &'a Space,
    head: &Bucket,
    version: u32,
    bucket: &Bucket,
) -> Result<&'a Bucket, Changed> {
    let link = bucket.slot(crate::bucket::LINK_PLACE);
    if !head.is_unchanged(version) {
        return Err(Changed);
    }
    space.memory.overflow().get(link as usize).ok_or(Changed)
}

/// A concurrent change interfered with the read, which must be retried.
struct Changed;

/// The fast path could not decide: the first candidate was another key, the chain continues, or a
/// concurrent change interfered.
struct Undecided;

impl std::fmt::Debug for SlotReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SlotReader").field("len", &self.len()).finish_non_exhaustive()
    }
}
