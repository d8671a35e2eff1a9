//! The single writer of a table, and its operations on slots.

use crate::copy;
use crate::error::IndexError;
use crate::memory::ARENA;
use crate::prefetch;
use crate::reader::SlotReader;
use crate::slot::{Slot, SlotMeta};
use crate::sync::Ordering;
use slotcask_format::slot::SlotKind;
use std::sync::Arc;

/// The single writer of a table. Changes require `&mut self`, so threads that share a writer must
/// put it behind a lock.
///
/// Slots and index are changed by separate calls. To add a key, call [`write`](Self::write) and
/// then [`insert`](Self::insert). To remove a key, call [`remove`](Self::remove) and
/// [`write`](Self::write) in either order. To change a value, call only [`write`](Self::write).
/// Readers then see either the old or the new state of each key.
pub struct SlotWriter {
    pub(crate) shared: Arc<SlotReader>,
    /// Free list of overflow buckets.
    pub(crate) overflow_free: Vec<u32>,
    /// The next overflow bucket that has not been used since the index was last empty.
    pub(crate) overflow_next: u32,
    /// Buffer for the entries of a chain that is being split.
    pub(crate) split: Vec<(u8, u32)>,
    /// The bucket count for which the next split was last prefetched.
    pub(crate) split_prefetched: u32,
    /// Slots below this number may have been released by [`SlotWriter::truncate`].
    pub(crate) released_end: u32,
    /// A count of changes above that of every released slot. Such a slot continues from this count, so that a slow
    /// reader cannot mistake its new contents for the old ones.
    pub(crate) version_floor: u64,
}

#[cfg(not(loom))]
const _: () = {
    const fn is_send<T: Send>() {}
    is_send::<SlotWriter>();
};

impl SlotWriter {
    pub(crate) fn new(shared: Arc<SlotReader>) -> Self {
        Self {
            shared,
            overflow_free: Vec::new(),
            overflow_next: 0,
            split: Vec::new(),
            split_prefetched: 0,
            released_end: 0,
            version_floor: 0,
        }
    }

    /// The reader of this table.
    #[must_use]
    pub fn reader(&self) -> &Arc<SlotReader> {
        &self.shared
    }

    /// Looks up a key. Returns its slot number and metadata.
    ///
    /// # Panics
    /// Panics if the length of `key` does not match the layout.
    #[inline]
    #[must_use]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<(u32, SlotMeta)> {
        self.shared.lookup_meta(hash, key, &mut [])
    }

    /// Reads the bucket of a hash, and prefetches the slot that probably holds the key.
    #[inline]
    pub fn prefetch_slot(&self, hash: u64) {
        self.shared.prefetch_slot(hash);
    }

    /// Returns an allocated slot. Panics if the slot is not allocated.
    #[inline]
    pub(crate) fn slot(&self, slot: u32) -> Slot<'_> {
        let slot_count = self.shared.counters.slot_count.load(Ordering::Relaxed);
        assert!(slot < slot_count, "slot {slot} of {slot_count} was not handed out");
        self.shared.slot(slot)
    }

    /// Copies the value of a slot.
    ///
    /// # Panics
    /// Panics if the slot is not allocated, or if `out` is not exactly as long as a value.
    pub fn value_of(&self, slot: u32, out: &mut [u8]) {
        let geometry = &self.shared.geometry;
        assert_eq!(out.len(), geometry.value_len);
        copy::load(&self.slot(slot).words[geometry.value_word..], copy::as_uninit(out));
    }

    /// Copies the key of a slot.
    ///
    /// # Panics
    /// Panics if the slot is not allocated, or if `out` is not exactly as long as a key.
    pub fn key_of(&self, slot: u32, out: &mut [u8]) {
        let geometry = &self.shared.geometry;
        assert_eq!(out.len(), geometry.key_len);
        copy::load(&self.slot(slot).words[geometry.key_word..], copy::as_uninit(out));
    }

    /// Metadata of a slot. A slot that was never used is free.
    ///
    /// # Panics
    /// Panics if the slot is not allocated.
    #[must_use]
    pub fn meta(&self, slot: u32) -> SlotMeta {
        self.slot(slot).meta(&self.shared.geometry)
    }

    /// Allocates zeroed slots until there are `slot_count`. No-op if there are already enough.
    ///
    /// # Errors
    /// Fails if `slot_count` exceeds the table's maximum, or if the system refuses the memory.
    pub fn extend(&mut self, slot_count: u32) -> Result<(), IndexError> {
        let shared = &*self.shared;
        let slot_max = shared.geometry.slot_max;
        if slot_count > slot_max {
            return Err(IndexError::SlotMax { asked: slot_count, slot_max });
        }
        let counters = &shared.counters;
        let before = counters.slot_count.load(Ordering::Relaxed);
        if slot_count <= before {
            return Ok(());
        }
        shared.open(slot_count)?;
        let touched = counters.slots_touched.load(Ordering::Relaxed);
        // Wipe slots that hold old data: from before a `clear` or `truncate`, or from beyond the last used slot
        // of a loaded file.
        for slot in before..slot_count.min(touched.max(self.released_end)) {
            shared.slot(slot).wipe(&shared.geometry, self.version_floor);
        }
        if slot_count > touched {
            counters.slots_touched.store(slot_count, Ordering::Relaxed);
            let used = shared.arena_used();
            let memory = &shared.spaces.now().memory;
            if memory.is_advice_due(ARENA, used) {
                memory.advise(ARENA);
            }
        }
        counters.slot_count.store(slot_count, Ordering::Release);
        Ok(())
    }

    /// Writes a whole slot. A tombstone ignores `value`, and a free slot ignores both `key` and `value`. Ignored parts
    /// are written as zeros.
    ///
    /// # Panics
    /// Panics if the slot is not allocated, if a length does not match the layout, or if `meta` has
    /// an expiry time that the layout cannot store.
    #[inline]
    pub fn write(&mut self, slot: u32, meta: SlotMeta, key: &[u8], value: &[u8]) {
        let geometry = &self.shared.geometry;
        assert!(meta.kind == SlotKind::Free || key.len() == geometry.key_len);
        assert!(meta.kind != SlotKind::Live || value.len() == geometry.value_len);
        assert!(meta.deadline_ms == 0 || geometry.deadline_word().is_some());
        self.slot(slot).write(geometry, meta, key, value);
    }

    /// Prefetches a slot that is about to be written.
    #[inline]
    pub fn prefetch_write(&self, slot: u32) {
        if let Some(slot) = self.shared.slot_checked(slot) {
            prefetch::lines(slot.words);
        }
    }

    /// Copies a page in its on-disk form, with zeros in place of the slot checksums.
    ///
    /// # Panics
    /// Panics if the table has no such page, or `out` is not a page long.
    pub fn copy_page(&self, page: u32, out: &mut [u8]) {
        let geometry = &self.shared.geometry;
        assert_eq!(out.len(), geometry.page_words * 8);
        let words = &self.shared.spaces.now().memory.arena()[page as usize * geometry.page_words..];
        copy::load(&words[..geometry.page_words], copy::as_uninit(out));
        let slot_size = geometry.slot_words * 8;
        for slot in out.chunks_exact_mut(slot_size).take(geometry.slots_per_page as usize) {
            slot[..8].fill(0);
        }
    }
}
