//! The words of one slot, and the sequence lock that guards them.
//!
//! The first word is the version word. Its low bits (at least 32, depending on the table's size)
//! count changes, and are odd while a change is in progress. The upper bits store part of the key's
//! hash, so that splitting a bucket need not rehash keys. The protocol follows H. Boehm, Can
//! Seqlocks Get Along With Programming Language Memory Models, 2012.

use crate::copy;
use crate::geometry::{Geometry, HEADER_WORDS};
use crate::sync::{AtomicU64, Ordering, fence};
use slotcask_format::slot::SlotKind;
use std::mem::MaybeUninit;

const VERSION: usize = 0;
const SEQUENCE: usize = 1;
const EPOCH_AND_KIND: usize = 2;

/// Metadata of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotMeta {
    /// Sequence of the record that wrote the slot, or 0 if it was never written.
    pub sequence: u64,
    /// Epoch of that record.
    pub epoch: u32,
    /// Whether the slot is live, a tombstone, or free.
    pub kind: SlotKind,
    /// Expiry time in milliseconds since 1970, or 0 for none.
    pub deadline_ms: u64,
}

/// Result of probing a slot.
pub(crate) enum Probe<T> {
    /// The slot is live and holds the key. Contains the result of `read`.
    Hit(T),
    /// At some moment during the call, the slot did not hold the live key.
    Other,
    /// The writer was changing the slot, so the result is unknown.
    Busy,
}

/// A view of one slot's words.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a> {
    pub(crate) words: &'a [AtomicU64],
}

impl<'a> Slot<'a> {
    /// The slot with this number.
    ///
    /// # Panics
    /// Panics if the slot is outside the arena.
    #[inline(always)]
    pub(crate) fn new(arena: &'a [AtomicU64], geometry: &Geometry, slot: u32) -> Self {
        let first = geometry.word_of(slot);
        Self { words: &arena[first..first + geometry.slot_words] }
    }

    /// Like [`Slot::new`], without the bounds check.
    ///
    /// # Safety
    /// The slot must lie within the arena.
    #[cfg(not(loom))]
    #[inline(always)]
    pub(crate) unsafe fn new_unchecked(
        arena: &'a [AtomicU64],
        geometry: &Geometry,
        slot: u32,
    ) -> Self {
        let first = geometry.word_of(slot);
        debug_assert!(first + geometry.slot_words <= arena.len());
        // SAFETY: the caller guarantees that these words lie within the arena.
        Self { words: unsafe { arena.get_unchecked(first..first + geometry.slot_words) } }
    }

    /// A word of the header: each slot has `HEADER_WORDS` of them.
    #[inline(always)]
    fn header<const AT: usize>(self) -> &'a AtomicU64 {
        const { assert!(AT < HEADER_WORDS) };
        debug_assert!(self.words.len() >= HEADER_WORDS);
        // SAFETY: a slot has `slot_words` words, and `Geometry::new` has asserted that they include
        // the header.
        unsafe { self.words.get_unchecked(AT) }
    }

    /// Begins a read. Returns the version to validate later, or `None` while a change is in
    /// progress.
    #[inline(always)]
    pub(crate) fn version(self) -> Option<u64> {
        let version = self.header::<VERSION>().load(Ordering::Acquire);
        (version & 1 == 0).then_some(version)
    }

    /// True if all loads since [`version`](Self::version) saw the same version of the slot.
    #[inline(always)]
    pub(crate) fn is_unchanged(self, version: u64) -> bool {
        // Pairs with the fence in `begin`. If an earlier load saw a word of a later change, the
        // load below sees that change's odd version or a newer one.
        fence(Ordering::Acquire);
        self.header::<VERSION>().load(Ordering::Relaxed) == version
    }

    /// Checks whether this slot holds the key, and copies its value. `value` is valid only after a
    /// hit, but may be overwritten in any case. `read` is called at most once; on a hit, its result
    /// comes from the same version as key and value.
    ///
    /// # Safety
    /// `key` must have the layout's key length. `value` must have the layout's value length, or be
    /// empty.
    #[inline(always)]
    pub(crate) unsafe fn probe<T>(
        self,
        geometry: &Geometry,
        key: &[u8],
        value: &mut [MaybeUninit<u8>],
        read: impl FnOnce(Self) -> T,
    ) -> Probe<T> {
        let Some(version) = self.version() else { return Probe::Busy };
        debug_assert!(self.words.len() == geometry.slot_words);
        debug_assert!(key.len() == geometry.key_len);
        debug_assert!(value.is_empty() || value.len() == geometry.value_len);
        let (key_at, value_at) = (geometry.key_word, geometry.value_word);
        // SAFETY: a slot has all the words of its geometry, and `Geometry::new` has asserted that
        // key and value lie within them. The caller guarantees that `key` and `value` are no longer
        // than the layout's.
        let (key_words, value_words) = unsafe {
            (
                self.words.get_unchecked(key_at..key_at + key.len().div_ceil(8)),
                self.words.get_unchecked(value_at..value_at + value.len().div_ceil(8)),
            )
        };
        if !copy::is_equal(key_words, key) {
            return if self.is_unchanged(version) { Probe::Other } else { Probe::Busy };
        }
        copy::load(value_words, value);
        let is_live = self.is_live();
        let seen = read(self);
        match self.is_unchanged(version) {
            false => Probe::Busy,
            true if is_live => Probe::Hit(seen),
            true => Probe::Other,
        }
    }

    #[inline(always)]
    fn is_live(self) -> bool {
        let word = self.header::<EPOCH_AND_KIND>().load(Ordering::Relaxed);
        (word >> 32) as u8 == SlotKind::Live as u8
    }

    /// Loads the expiry time (0 for none), without checking for a concurrent write.
    #[inline(always)]
    pub(crate) fn deadline_ms(self, geometry: &Geometry) -> u64 {
        match geometry.deadline_word() {
            Some(at) => self.words[at].load(Ordering::Relaxed),
            None => 0,
        }
    }

    /// The metadata of the slot, read without a check for a concurrent write.
    #[inline(always)]
    pub(crate) fn meta(self, geometry: &Geometry) -> SlotMeta {
        let word = self.header::<EPOCH_AND_KIND>().load(Ordering::Relaxed);
        SlotMeta {
            sequence: self.header::<SEQUENCE>().load(Ordering::Relaxed),
            epoch: word as u32,
            // 0 is a slot that was never used. Other numbers do not occur, because loaded slots are verified.
            kind: SlotKind::from_u8((word >> 32) as u8).unwrap_or(SlotKind::Free),
            deadline_ms: self.deadline_ms(geometry),
        }
    }

    /// Begins a change, and returns the version word to store when it ends. Only the writer may
    /// call this.
    #[inline]
    fn begin(self, geometry: &Geometry) -> u64 {
        let version = self.words[VERSION].load(Ordering::Relaxed);
        let mask = geometry.version_mask;
        self.words[VERSION].store(version | 1, Ordering::Relaxed);
        fence(Ordering::Release);
        (version & !mask) | ((version | 1).wrapping_add(1) & mask)
    }

    /// Writes the whole slot. Only the writer may call this.
    #[inline]
    pub(crate) fn write(self, geometry: &Geometry, meta: SlotMeta, key: &[u8], value: &[u8]) {
        let kind = meta.kind;
        let after = self.begin(geometry);
        self.words[SEQUENCE].store(meta.sequence, Ordering::Relaxed);
        self.words[EPOCH_AND_KIND]
            .store(u64::from(meta.epoch) | u64::from(kind as u8) << 32, Ordering::Relaxed);
        if let Some(at) = geometry.deadline_word() {
            self.words[at].store(meta.deadline_ms, Ordering::Relaxed);
        }
        if kind == SlotKind::Free {
            copy::zero(&self.words[geometry.key_word..]);
        } else {
            copy::store(&self.words[geometry.key_word..], key);
            if kind == SlotKind::Live {
                copy::store(&self.words[geometry.value_word..], value);
            } else {
                copy::zero(&self.words[geometry.value_word..]);
            }
        }
        self.words[VERSION].store(after, Ordering::Release);
    }

    /// Resets the slot to its never-used state, with a count of changes of at least `floor`. Only the writer may call
    /// this.
    pub(crate) fn wipe(self, geometry: &Geometry, floor: u64) {
        let after = self.begin(geometry);
        let after = if after & geometry.version_mask < floor { floor } else { after };
        copy::zero(&self.words[SEQUENCE..]);
        self.words[VERSION].store(after, Ordering::Release);
    }

    /// Returns the count of changes that the next change gives this slot. Only the writer may call this.
    pub(crate) fn next_count(self, geometry: &Geometry) -> u64 {
        self.words[VERSION].load(Ordering::Relaxed).wrapping_add(2) & geometry.version_mask
    }

    /// Stores bits of the key's hash in the version word. Only the writer may call this.
    #[inline]
    pub(crate) fn remember(self, geometry: &Geometry, hash: u64) {
        let version = self.words[VERSION].load(Ordering::Relaxed);
        let (mask, bits) = (geometry.version_mask, geometry.hash_bits(hash));
        if version & !mask != bits {
            // This single store changes only the version word, so it needs no odd version. The
            // version still advances.
            let count = version.wrapping_add(2) & mask;
            self.words[VERSION].store(bits | count, Ordering::Release);
        }
    }

    /// Returns the hash bits that [`remember`](Self::remember) stored, which select the bucket.
    #[inline]
    pub(crate) fn place(self, geometry: &Geometry) -> u32 {
        geometry.place_in(self.words[VERSION].load(Ordering::Relaxed))
    }
}

const _: () = assert!(EPOCH_AND_KIND + 1 == HEADER_WORDS);
const _: () = assert!(
    std::mem::offset_of!(slotcask_format::slot::SlotHeader, kind) == 8 * EPOCH_AND_KIND + 4
);
