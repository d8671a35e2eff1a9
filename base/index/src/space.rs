//! The two reservations of a table. The table starts in a small reservation. When the table outgrows it, the slots move
//! to a full-size reservation, of which only the used part is mapped.
//!
//! A store may have thousands of tables with a few rows each. Full-size reservations for all of
//! them could exhaust the address space.
//!
//! The writer copies the small reservation once, between two changes, and from then on changes only the copy. A reader
//! uses one reservation for a whole attempt. If the reader uses the small reservation, the attempt began before the
//! copy was published, and its result was true at the moment of publication. A reader loads the bucket count before it
//! picks the reservation, so it never uses the copy's count with the small reservation.

use crate::bucket::Bucket;
use crate::error::IndexError;
use crate::geometry::Geometry;
use crate::memory::{Memory, not_promised, refused, slots_possible};
use crate::reader::SlotReader;
use crate::slot::Slot;
use crate::sync::{AtomicU64, Ordering};
use crate::table::index_size;
use std::sync::OnceLock;

/// Bytes of slots in the small reservation, which holds at least one page.
#[cfg(not(loom))]
const FIRST_LEN: usize = 64 << 10;

/// A reservation, and the number of slots that it has room for.
pub(crate) struct Space {
    pub(crate) memory: Memory,
    pub(crate) slot_max: u32,
}

impl Space {
    /// Reserves room for `slot_max` slots and their index.
    ///
    /// # Errors
    /// Fails if the system refuses the address space.
    fn reserve(geometry: &Geometry, slot_max: u32, huge_pages: bool) -> Result<Self, IndexError> {
        let (bucket_max, overflow_max) = index_size(slot_max);
        let words = u64::from(geometry.pages_for(slot_max)) * geometry.page_words as u64;
        let memory = Memory::reserve(words, bucket_max, overflow_max, huge_pages)
            .map_err(|error| refused(error, slot_max, geometry.slot_words * 8))?;
        // `slot_checked` relies on this. Under loom the memory ends within a page, and each access is checked.
        assert!(cfg!(loom) || words as usize <= memory.arena().len());
        Ok(Self { memory, slot_max })
    }

    /// Returns a slot, or `None` if the number is out of range. Use this for numbers read during a
    /// possible concurrent change.
    #[inline(always)]
    pub(crate) fn slot_checked<'a>(&'a self, geometry: &Geometry, slot: u32) -> Option<Slot<'a>> {
        if slot >= self.slot_max {
            return None;
        }
        #[cfg(loom)]
        return Some(Slot::new(self.memory.arena(), geometry, slot));
        // SAFETY: `reserve` has asserted that the arena holds all pages of `slot_max` slots, and `slot` is less.
        #[cfg(not(loom))]
        Some(unsafe { Slot::new_unchecked(self.memory.arena(), geometry, slot) })
    }

    /// Copies the leading words and buckets of `other` into this space, which readers cannot see
    /// yet.
    fn copy_from(&self, other: &Self, words: usize, buckets: usize, overflow: usize) {
        let copy = |from: &AtomicU64, to: &AtomicU64| {
            to.store(from.load(Ordering::Relaxed), Ordering::Relaxed);
        };
        let (from, to) = (&other.memory, &self.memory);
        from.arena()[..words].iter().zip(to.arena()).for_each(|(from, to)| copy(from, to));
        let pairs = from.buckets()[..buckets].iter().zip(to.buckets());
        let pairs = pairs.chain(from.overflow()[..overflow].iter().zip(to.overflow()));
        pairs.for_each(|(from, to)| Bucket::copy(from, to));
    }
}

/// The small and the full reservation of a table.
pub(crate) struct Spaces {
    /// The small reservation. It never changes again once `full` is set.
    first: Space,
    full: OnceLock<Space>,
    huge_pages: bool,
}

impl Spaces {
    /// Creates the small reservation of a table.
    ///
    /// # Errors
    /// Fails if the system refuses the address space for the small reservation, or if no machine could hold the full
    /// one.
    pub(crate) fn new(geometry: &Geometry, huge_pages: bool) -> Result<Self, IndexError> {
        let slot_max = geometry.slot_max;
        #[cfg(loom)]
        let first = slot_max;
        #[cfg(not(loom))]
        let first = {
            let pages = (FIRST_LEN / (geometry.page_words * 8)).max(1) as u32;
            slot_max.min(pages.saturating_mul(geometry.slots_per_page))
        };
        Memory::check(u64::from(geometry.pages_for(slot_max)) * geometry.page_words as u64)
            .map_err(|error| refused(error, slot_max, geometry.slot_words * 8))?;
        let first = Space::reserve(geometry, first, huge_pages)?;
        Ok(Self { first, full: OnceLock::new(), huge_pages })
    }

    /// Returns the current reservation: the full one if it exists, otherwise the small one.
    #[inline(always)]
    pub(crate) fn now(&self) -> &Space {
        self.full.get().unwrap_or(&self.first)
    }

    /// Like [`Spaces::now`], with exclusive access.
    pub(crate) fn now_mut(&mut self) -> &mut Space {
        if self.full.get().is_some() {
            return self.full.get_mut().expect("it is there");
        }
        &mut self.first
    }
}

impl SlotReader {
    /// Moves the table to its full reservation, unless `slot_count` slots fit in the current one.
    /// Only the writer may call this, between two changes.
    ///
    /// # Errors
    /// Fails if the system refuses the address space.
    pub(crate) fn make_space(&self, slot_count: u32) -> Result<(), IndexError> {
        let (spaces, geometry) = (&self.spaces, &self.geometry);
        if slot_count <= spaces.now().slot_max {
            return Ok(());
        }
        if spaces.full.get().is_some() {
            let bytes = u64::from(slot_count) * geometry.slot_words as u64 * 8;
            let reason =
                "the table has outgrown the machine on which it was opened: open the store again";
            return Err(not_promised((bytes, std::io::Error::other(reason)), slot_count));
        }
        // Leave the addresses that this machine cannot fill to other tables.
        let possible = slots_possible(geometry.slot_words * 8).max(slot_count.saturating_mul(2));
        let slot_max = geometry.pages_for(possible).saturating_mul(geometry.slots_per_page);
        let full = Space::reserve(geometry, slot_max.min(geometry.slot_max), spaces.huge_pages)?;
        let counters = &self.counters;
        let touched = counters.slots_touched.load(Ordering::Relaxed);
        let (buckets, overflow) = (&counters.buckets_touched, &counters.overflow_touched);
        let (buckets, overflow) =
            (buckets.load(Ordering::Relaxed), overflow.load(Ordering::Relaxed));
        self.open_in(&full, touched)?;
        let words = geometry.pages_for(touched) as usize * geometry.page_words;
        full.copy_from(&spaces.first, words, buckets as usize, overflow as usize);
        assert!(spaces.full.set(full).is_ok(), "a table moves once");
        Ok(())
    }
}
