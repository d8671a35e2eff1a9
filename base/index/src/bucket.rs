//! A bucket of the hash index: one cache line with 12 *places* for entries.
//!
//! Each place holds a tag (8 bits of the hash) and a slot number. Tag 0 marks an empty place. Tag
//! 255 marks a link and is allowed only in the last place: its slot number is then the number of an
//! overflow bucket that continues this one. The version of a chain's first bucket guards the whole
//! chain.

use crate::sync::{AtomicU32, AtomicU64, Ordering, fence};

/// Number of places in a bucket.
pub(crate) const PLACES: usize = 12;
/// The place that holds the link to an overflow bucket.
pub(crate) const LINK_PLACE: usize = PLACES - 1;

const TAG_EMPTY: u8 = 0;
const TAG_LINK: u8 = 255;
const TAGS_LOW: usize = 4;
const EACH: u64 = 0x0101_0101_0101_0101;

/// A version and 12 places in one cache line. The module documentation describes the layout.
#[repr(C, align(64))]
pub(crate) struct Bucket {
    version: AtomicU32,
    tags_low: AtomicU32,
    tags_high: AtomicU64,
    slots: [AtomicU32; PLACES],
}

#[cfg(not(loom))]
const _: () = assert!(std::mem::size_of::<Bucket>() == 64);

/// Returns the tag of a hash. The tag is never `TAG_EMPTY` or `TAG_LINK`.
#[inline(always)]
pub(crate) const fn tag_of(hash: u64) -> u8 {
    // Map 0..=255 to 1..=254 without a branch.
    ((hash >> 56) as u32 * 254 / 256 + 1) as u8
}

/// A copy of the twelve tags.
#[derive(Clone, Copy)]
pub(crate) struct Tags {
    low: u32,
    high: u64,
}

/// A set of places in a bucket, iterated in no particular order.
#[derive(Clone, Copy)]
pub(crate) struct Places(u64);

impl Iterator for Places {
    type Item = usize;
    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        if self.0 == 0 {
            return None;
        }
        let bit = self.0.trailing_zeros() as usize;
        self.0 &= self.0 - 1;
        // Bit 8k + 7 represents place 4 + k, and bit 8k + 6 represents place k.
        Some(bit / 8 + if bit & 1 == 1 { TAGS_LOW } else { 0 })
    }
}

/// Returns a word with bit 7 set in exactly those bytes of `word` that equal `tag`.
#[inline(always)]
const fn bytes_equal(word: u64, tag: u8) -> u64 {
    let differs = word ^ (EACH * tag as u64);
    let low_bits = 0x7f * EACH;
    !(((differs & low_bits) + low_bits) | differs | low_bits)
}

impl Tags {
    /// Returns the places in the bucket that hold this tag.
    #[inline(always)]
    pub(crate) const fn places_of(self, tag: u8) -> Places {
        // Mask out the upper half of the widened low word, which holds no tags.
        let low = bytes_equal(self.low as u64, tag) & 0x8080_8080;
        Places(bytes_equal(self.high, tag) | (low >> 1))
    }

    /// Returns an empty place, if there is one.
    #[inline(always)]
    pub(crate) fn free_place(self) -> Option<usize> {
        self.places_of(TAG_EMPTY).next()
    }

    #[inline(always)]
    pub(crate) const fn has_link(self) -> bool {
        (self.high >> 56) as u8 == TAG_LINK
    }

    #[inline]
    pub(crate) const fn tag(self, place: usize) -> u8 {
        if place < TAGS_LOW {
            (self.low >> (8 * place)) as u8
        } else {
            (self.high >> (8 * (place - TAGS_LOW))) as u8
        }
    }

    /// Returns the places in the bucket that hold entries.
    pub(crate) fn entries(self) -> impl Iterator<Item = usize> {
        (0..PLACES).filter(move |&place| !matches!(self.tag(place), TAG_EMPTY | TAG_LINK))
    }
}

/// A copy of a bucket's version and tags.
#[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
#[derive(Clone, Copy)]
pub(crate) struct Front {
    version: u32,
    tags: Tags,
}

#[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
impl Front {
    #[inline(always)]
    fn load(bucket: &Bucket) -> Self {
        Self { version: bucket.version.load(Ordering::Acquire), tags: bucket.tags() }
    }

    /// Returns the version, which is odd while the chain is being changed.
    #[inline(always)]
    pub(crate) fn version(self) -> u32 {
        self.version
    }

    #[inline(always)]
    pub(crate) fn places_of(self, tag: u8) -> impl Iterator<Item = usize> {
        self.tags.places_of(tag)
    }

    #[inline(always)]
    pub(crate) fn has_link(self) -> bool {
        self.tags.has_link()
    }
}

/// A copy of a bucket's version and tags in one SSE register.
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
#[derive(Clone, Copy)]
pub(crate) struct Front(std::arch::x86_64::__m128i);

#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
impl Front {
    #[inline(always)]
    fn load(bucket: &Bucket) -> Self {
        let loaded;
        // SAFETY: the instruction reads the first 16 bytes of the bucket, which is borrowed and aligned to 64, into a
        // declared output register. SSE2 is part of x86-64. The writer may store to these words concurrently. The
        // compiler treats the asm block as one opaque read, and the CPU returns for each word a value that was stored
        // there. The caller detects a mix of old and new words by checking the version again after its last load. No
        // later load is reordered before this one: x86-64 does not reorder loads, and the compiler must assume that the
        // block changes any memory.
        unsafe {
            std::arch::asm!(
                "movdqa {loaded}, xmmword ptr [{bucket}]",
                bucket = in(reg) std::ptr::from_ref(bucket),
                loaded = lateout(xmm_reg) loaded,
                options(nostack, preserves_flags)
            );
        }
        fence(Ordering::Acquire);
        Self(loaded)
    }

    /// Returns the version, which is odd while the chain is being changed.
    #[inline(always)]
    pub(crate) fn version(self) -> u32 {
        // SAFETY: the intrinsic uses only registers, and SSE2 is part of x86-64.
        unsafe { std::arch::x86_64::_mm_cvtsi128_si32(self.0) }.cast_unsigned()
    }

    #[inline(always)]
    pub(crate) fn places_of(self, tag: u8) -> impl Iterator<Item = usize> {
        use std::arch::x86_64::{_mm_cmpeq_epi8, _mm_movemask_epi8, _mm_set1_epi32};
        // SAFETY: the intrinsics use only registers, and SSE2 is part of x86-64.
        let equal = unsafe {
            // A multiplication repeats the tag with fewer instructions than the shuffles of SSE2.
            let tags = _mm_set1_epi32((u32::from(tag) * 0x0101_0101).cast_signed());
            _mm_movemask_epi8(_mm_cmpeq_epi8(self.0, tags))
        };
        // The first four bytes are the version.
        let mut left = equal.cast_unsigned() >> TAGS_LOW;
        std::iter::from_fn(move || {
            let place = left.trailing_zeros() as usize;
            left &= left.wrapping_sub(1);
            (place < PLACES).then_some(place)
        })
    }

    #[inline(always)]
    pub(crate) fn has_link(self) -> bool {
        // SAFETY: the intrinsic uses only registers, and SSE2 is part of x86-64.
        unsafe { std::arch::x86_64::_mm_extract_epi16::<7>(self.0) >> 8 == i32::from(TAG_LINK) }
    }
}

impl Bucket {
    #[cfg(loom)]
    pub(crate) fn new() -> Self {
        Self {
            version: AtomicU32::new(0),
            tags_low: AtomicU32::new(0),
            tags_high: AtomicU64::new(0),
            slots: std::array::from_fn(|_| AtomicU32::new(0)),
        }
    }

    /// Loads the version and the tags. Later loads are not reordered before the load of the
    /// version.
    #[inline(always)]
    pub(crate) fn front(&self) -> Front {
        Front::load(self)
    }

    /// Returns whether the chain still has `version`. If so, all of the caller's earlier loads saw
    /// that version of the chain.
    #[inline(always)]
    pub(crate) fn is_unchanged(&self, version: u32) -> bool {
        // Pairs with the fence in `begin`. If an earlier load saw a word of a later change, the
        // load below sees that change's odd version or a newer one.
        fence(Ordering::Acquire);
        self.version.load(Ordering::Relaxed) == version
    }

    #[inline(always)]
    pub(crate) fn tags(&self) -> Tags {
        Tags {
            low: self.tags_low.load(Ordering::Relaxed),
            high: self.tags_high.load(Ordering::Relaxed),
        }
    }

    #[inline(always)]
    pub(crate) fn slot(&self, place: usize) -> u32 {
        self.slots[place].load(Ordering::Relaxed)
    }

    /// Begins a change of the chain that starts with this bucket. Only the writer may call this.
    #[inline]
    pub(crate) fn begin(&self) {
        let version = self.version.load(Ordering::Relaxed);
        debug_assert!(version & 1 == 0);
        self.version.store(version | 1, Ordering::Relaxed);
        fence(Ordering::Release);
    }

    /// Ends the change. Only the writer may call this.
    #[inline]
    pub(crate) fn end(&self) {
        let version = self.version.load(Ordering::Relaxed);
        debug_assert!(version & 1 == 1);
        self.version.store(version.wrapping_add(1), Ordering::Release);
    }

    /// Copies a bucket to a destination that readers cannot see yet.
    pub(crate) fn copy(from: &Self, to: &Self) {
        to.version.store(from.version.load(Ordering::Relaxed), Ordering::Relaxed);
        to.tags_low.store(from.tags_low.load(Ordering::Relaxed), Ordering::Relaxed);
        to.tags_high.store(from.tags_high.load(Ordering::Relaxed), Ordering::Relaxed);
        for (from, to) in from.slots.iter().zip(&to.slots) {
            to.store(from.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    /// Empties all places. Only the writer may call this and the other mutators below, and only between `begin` and
    /// `end`.
    pub(crate) fn clear(&self) {
        self.tags_low.store(0, Ordering::Relaxed);
        self.tags_high.store(0, Ordering::Relaxed);
    }

    fn set_tag(&self, place: usize, tag: u8) {
        if place < TAGS_LOW {
            let at = 8 * place;
            let word = self.tags_low.load(Ordering::Relaxed) & !(0xff << at);
            self.tags_low.store(word | u32::from(tag) << at, Ordering::Relaxed);
        } else {
            let at = 8 * (place - TAGS_LOW);
            let word = self.tags_high.load(Ordering::Relaxed) & !(0xff << at);
            self.tags_high.store(word | u64::from(tag) << at, Ordering::Relaxed);
        }
    }

    pub(crate) fn set(&self, place: usize, tag: u8, slot: u32) {
        debug_assert!(!matches!(tag, TAG_EMPTY | TAG_LINK));
        self.slots[place].store(slot, Ordering::Relaxed);
        self.set_tag(place, tag);
    }

    pub(crate) fn set_link(&self, overflow: u32) {
        self.slots[LINK_PLACE].store(overflow, Ordering::Relaxed);
        self.set_tag(LINK_PLACE, TAG_LINK);
    }

    pub(crate) fn clear_place(&self, place: usize) {
        self.set_tag(place, TAG_EMPTY);
    }

    /// Returns an empty place, if there is one.
    pub(crate) fn free_place(&self) -> Option<usize> {
        self.tags().free_place()
    }

    /// Number of the overflow bucket that continues this one.
    pub(crate) fn link(&self) -> Option<u32> {
        self.tags().has_link().then(|| self.slot(LINK_PLACE))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn matching_is_exact() {
        let mut state = 7_u64;
        let mut next = move || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state
        };
        for _ in 0..20_000 {
            // Use few distinct bytes, so that the neighbours of a match often differ from it by
            // only one bit.
            let high = next() & 0x0101_0181_0101_0181;
            let tags = Tags { low: next() as u32 & 0x0181_0101, high };
            for tag in [0, 1, 0x80, 0x81, 255] {
                let mut found: Vec<_> = tags.places_of(tag).collect();
                found.sort_unstable();
                let expected: Vec<_> = (0..PLACES).filter(|&p| tags.tag(p) == tag).collect();
                assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn a_front_says_what_the_tags_say() {
        let bucket = Bucket {
            version: AtomicU32::new(0x0505_0506),
            tags_low: AtomicU32::new(0),
            tags_high: AtomicU64::new(0),
            slots: std::array::from_fn(|_| AtomicU32::new(0)),
        };
        for seed in 0..2000_u32 {
            for place in 0..PLACES {
                let tag = [5, 6, 0x85, 254][(seed >> (2 * (place % 5))) as usize % 4];
                bucket.set(place, tag, place as u32);
            }
            if seed % 3 == 0 {
                bucket.set_link(9);
            }
            let (front, tags) = (bucket.front(), bucket.tags());
            assert_eq!(front.version(), 0x0505_0506);
            assert_eq!(front.has_link(), tags.has_link());
            for tag in [5, 6, 0x85, 254] {
                let mut expected: Vec<_> = tags.places_of(tag).collect();
                expected.sort_unstable();
                let mut found: Vec<_> = front.places_of(tag).collect();
                found.sort_unstable();
                assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn tags_never_mean_something_else() {
        for top in 0..=255_u64 {
            assert!(!matches!(tag_of(top << 56), TAG_EMPTY | TAG_LINK));
        }
    }
}
