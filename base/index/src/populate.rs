//! Allocates, prefaults, measures and trims the memory of a table.

use crate::error::IndexError;
use crate::memory::{ARENA, BUCKETS, OVERFLOW, not_promised};
use crate::reader::SlotReader;
use crate::space::Space;
use crate::sync::{AtomicU32, Ordering};
use crate::table::index_size;
use crate::writer::SlotWriter;

impl SlotReader {
    /// Ensures that memory for `slot_count` slots and their index entries is available.
    ///
    /// # Errors
    /// Fails if the system refuses the memory.
    pub(crate) fn open(&self, slot_count: u32) -> Result<(), IndexError> {
        self.make_space(slot_count)?;
        self.open_in(self.spaces.now(), slot_count)
    }

    /// Like [`SlotReader::open`], for a `space` that already has room for `slot_count` slots.
    pub(crate) fn open_in(&self, space: &Space, slot_count: u32) -> Result<(), IndexError> {
        let pages = self.geometry.pages_for(slot_count) as usize;
        let (buckets, overflow) = index_size(slot_count);
        let open = |region, used| {
            space.memory.open(region, used).map_err(|error| not_promised(error, slot_count))
        };
        open(ARENA, pages * self.geometry.page_words * 8)?;
        open(BUCKETS, buckets as usize * 64)?;
        open(OVERFLOW, overflow as usize * 64)
    }

    pub(crate) fn arena_used(&self) -> usize {
        let slots = self.counters.slots_touched.load(Ordering::Relaxed);
        self.geometry.pages_for(slots) as usize * self.geometry.page_words * 8
    }

    fn buckets_used(&self) -> usize {
        buckets_bytes(&self.counters.buckets_touched)
    }

    fn overflow_used(&self) -> usize {
        buckets_bytes(&self.counters.overflow_touched)
    }

    pub(crate) fn advise_buckets(&self) {
        let memory = &self.spaces.now().memory;
        if memory.is_advice_due(BUCKETS, self.buckets_used()) {
            memory.advise(BUCKETS);
        }
    }

    pub(crate) fn advise_overflow(&self) {
        let memory = &self.spaces.now().memory;
        if memory.is_advice_due(OVERFLOW, self.overflow_used()) {
            memory.advise(OVERFLOW);
        }
    }

    /// Returns the memory in use in bytes: the index, plus the pages of all slots that were ever
    /// allocated.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.arena_used() as u64 + self.index_bytes()
    }

    /// Bytes of memory that the index uses.
    #[must_use]
    pub fn index_bytes(&self) -> u64 {
        (self.buckets_used() + self.overflow_used()) as u64
    }

    /// Prefaults the memory of the next slots and buckets, so that the writer does not take page
    /// faults under its lock. Any thread may call this at any time. Returns whether it did
    /// anything.
    pub fn populate_ahead(&self) -> bool {
        let memory = &self.spaces.now().memory;
        let arena = memory.populate(ARENA, self.arena_used());
        let buckets = memory.populate(BUCKETS, self.buckets_used());
        let overflow = memory.populate(OVERFLOW, self.overflow_used());
        arena | buckets | overflow
    }
}

impl SlotWriter {
    /// Deallocates the slots from `slot_count` on, and releases their memory. The index must not refer to them.
    ///
    /// # Panics
    /// Panics if fewer slots are allocated.
    pub fn truncate(&mut self, slot_count: u32) {
        let (shared, counters) = (&self.shared, &self.shared.counters);
        assert!(slot_count <= shared.slot_count());
        let (touched, used) = (counters.slots_touched.load(Ordering::Relaxed), shared.arena_used());
        let counts =
            (slot_count..touched).map(|slot| shared.slot(slot).next_count(&shared.geometry));
        self.version_floor = counts.fold(self.version_floor, u64::max);
        self.released_end = self.released_end.max(touched);
        counters.slot_count.store(slot_count, Ordering::Release);
        counters.slots_touched.store(slot_count, Ordering::Relaxed);
        shared.spaces.now().memory.release(ARENA, shared.arena_used(), used);
    }

    /// Releases unused prefaulted memory in each region that has not grown since the last call.
    /// Returns whether any was released. If the table grows again, it faults the memory back in, in
    /// small pages at first.
    pub fn trim(&mut self) -> bool {
        // `&mut self` excludes concurrent writes, and the writer marks space as used before writing
        // to it.
        let shared = &self.shared;
        let memory = &shared.spaces.now().memory;
        let arena = memory.trim(ARENA, shared.arena_used());
        let buckets = memory.trim(BUCKETS, shared.buckets_used());
        let overflow = memory.trim(OVERFLOW, shared.overflow_used());
        arena | buckets | overflow
    }
}

fn buckets_bytes(count: &AtomicU32) -> usize {
    count.load(Ordering::Relaxed) as usize * 64
}
