//! Frees the memory and disk space of the free slots at the end of a table.
//!
//! Rows never move, so only the pages after the last row can go. The table drops them when a checkpoint begins. All
//! their records then precede that checkpoint's redo point, and its manifest record commits the lower number of pages.
//! Until then the pages stay on the disk, where recovery may still need them.

use crate::error::Result;
use crate::files::Place;
use crate::page_set::PageSet;
use crate::table::FixedTable;
use slotcask_format::slot::SlotKind;
use slotcask_io::OpenMode;
use std::sync::Arc;

/// Fewer bytes than this are not dropped.
const DROPPED_MIN: usize = 1 << 20;

/// The new size of a slot file. Created under the shard lock, executed without it.
#[derive(Debug)]
#[must_use = "the file keeps its size until the plan is executed"]
pub struct ShrinkPlan {
    place: Arc<Place>,
    size: u64,
}

impl ShrinkPlan {
    /// Truncates the file. No [`GrowPlan`](crate::GrowPlan) of the table may run meanwhile.
    ///
    /// # Errors
    /// [`crate::FixedError::Io`]. The table remains usable.
    pub fn execute(self) -> Result<()> {
        Ok(self.place.open_slots(OpenMode::ReadWrite)?.truncate(self.size)?)
    }
}

impl FixedTable {
    /// Returns the bytes of all free slots if [`FixedTable::drop_free_end`] would drop pages, and 0 otherwise.
    #[must_use]
    pub fn droppable_bytes(&self) -> u64 {
        let slot_size = self.place.layout.slot_size;
        let least = DROPPED_MIN.div_ceil(slot_size) + self.place.layout.slots_per_page;
        let is_free = |slot| self.writer.meta(slot).kind != SlotKind::Live;
        let has_free_end = self.has_files
            && self.free.len() >= least.max(self.high_water as usize / 4)
            && (self.high_water - least as u32..self.high_water).rev().all(is_free);
        if has_free_end { (self.free.len() * slot_size) as u64 } else { 0 }
    }

    /// Drops the pages after the last row, if they are many. Call this right before [`FixedTable::checkpoint_begin`],
    /// under the same lock. No snapshot may be open.
    pub fn drop_free_end(&mut self) {
        if self.droppable_bytes() == 0 {
            return;
        }
        let is_live = |slot: &u32| self.writer.meta(*slot).kind == SlotKind::Live;
        let last = (0..self.high_water).rev().find(is_live);
        let pages = last.map_or(0, |last| self.place.layout.page_of(last) + 1);
        let end = pages * self.place.layout.slots_per_page as u32;
        self.writer.truncate(end);
        self.free.retain(|slot| *slot < end);
        self.free.shrink_to_fit();
        self.budget.give_back(self.granted - end);
        (self.high_water, self.granted, self.is_shortened) = (end, end, true);
        let mut dirty = PageSet::default();
        self.dirty.iter().take_while(|page| *page < pages).for_each(|page| dirty.insert(page));
        self.dirty = dirty;
        self.map.as_mut().expect("no checkpoint is running").truncate(pages);
    }

    /// Returns a plan to truncate the slot file, if it is much larger than its pages. The pages that the last
    /// checkpoint has committed stay.
    pub fn shrink_plan(&mut self) -> Option<ShrinkPlan> {
        let is_committed = !self.is_shortened && self.life == self.committed_life;
        let pages = self.used_pages();
        let unused = self.allocated_pages.saturating_sub(pages) as usize;
        let step = (self.options.growth.min_bytes as usize).max(DROPPED_MIN);
        let is_oversized =
            unused > pages as usize / 4 && unused * self.place.layout.page_size > step;
        if !(self.has_files && is_committed && is_oversized) {
            return None;
        }
        self.allocated_pages = pages.max(self.map.as_ref()?.len());
        Some(ShrinkPlan {
            place: Arc::clone(&self.place),
            size: self.place.page_offset(self.allocated_pages),
        })
    }
}
