//! Small tables. A table has no files until its slots exceed [`crate::FixedOptions::small_bytes`]. Until
//! then, each checkpoint stores the slots in its manifest record, so that thousands of tables with
//! a few rows need no files or syncs of their own.

use crate::table::FixedTable;
use slotcask_format::slot::{seal_slot, slot_seed};
use std::sync::Arc;

/// State of a table without files.
#[derive(Debug, Default)]
pub(crate) struct Small {
    /// A new key had no room, so the table needs files.
    pub(crate) is_full: bool,
}

/// A copy of a small table's slots for the manifest. Pass the copy to [`FixedTable::small_ended`] when the checkpoint
/// ends.
#[derive(Debug)]
#[must_use = "the table must know whether they were committed"]
pub struct SmallSlots {
    /// The value for [`slotcask_format::manifest::TableState::slots`].
    pub slots: Arc<[u8]>,
    /// The log must be durable through this sequence before the slots are committed.
    pub highest: u64,
    life: u64,
}

impl FixedTable {
    /// True if the table has no files, because its slots are in the manifest.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.small.is_some()
    }

    /// Bytes of slots that the next checkpoint stores in the manifest; 0 for a table with files.
    #[must_use]
    pub fn small_len(&self) -> usize {
        if self.is_small() { self.high_water as usize * self.place.layout.slot_size } else { 0 }
    }

    /// Makes the next growth step create files for a small table. Used when the small tables
    /// together take too much space in the manifest.
    pub fn outgrow(&mut self) {
        if let Some(small) = &mut self.small {
            small.is_full = true;
        }
    }

    /// True if a table with this many slots may be small.
    pub(crate) fn fits_small(&self, slot_count: u32) -> bool {
        let layout = &self.place.layout;
        let max = self.options.small_bytes;
        max > 0 && slot_count as usize * layout.slot_size <= max.min(layout.page_size)
    }

    /// Copies the slots of a small table for the manifest. The table counts as unchanged from then on, unless
    /// [`FixedTable::small_ended`] reports a failure.
    ///
    /// # Panics
    /// Panics if the table has files.
    pub fn small_slots(&mut self) -> SmallSlots {
        assert!(self.is_small(), "a table with files has checkpoints of its own");
        self.dirty.clear();
        let layout = &self.place.layout;
        let (mut slots, mut highest) = (Vec::new(), self.clear_sequence);
        if self.high_water > 0 {
            slots.resize(layout.page_size, 0);
            self.writer.copy_page(0, &mut slots);
            slots.truncate(self.high_water as usize * layout.slot_size);
            let seed = slot_seed(self.place.ident.store, self.place.ident.shard, self.place.table);
            for (slot, number) in slots.chunks_exact_mut(layout.slot_size).zip(0..) {
                seal_slot(seed, number, slot);
                highest = highest.max(self.writer.meta(number).sequence);
            }
        }
        SmallSlots { slots: slots.into(), highest, life: self.life }
    }

    /// Ends a checkpoint of a small table. `is_committed` tells whether the manifest has its slots.
    pub fn small_ended(&mut self, slots: &SmallSlots, is_committed: bool) {
        if is_committed {
            self.committed_life = slots.life;
        } else {
            self.dirty.insert(0);
        }
    }

    /// Takes over the files that were created for a small table. They are empty, so all pages are
    /// marked dirty.
    pub(crate) fn take_files(&mut self) {
        (self.has_files, self.small) = (true, None);
        self.mark_all_dirty();
    }
}
