//! A fixed table on one shard: slots, allocator and dirty pages.
//!
//! Invariants
//!  1. Each slot below `high_water` is live, in the free list, or reserved and not yet written.
//!  2. Each page in use was written by the last checkpoint, is dirty, or belongs to the running checkpoint. A page
//!     becomes dirty when its first slot is allocated, so checkpoints leave no holes.
//!  3. Slots are allocated only on pages that have disk space, so no checkpoint runs out of space for pages.
//!  4. `reserve`, the append to the log and `put` happen without releasing the shard lock, so a new checkpoint sees
//!     either all of a write or nothing.

use crate::budget::SlotBudget;
use crate::double_write::Area;
use crate::error::{FixedError, Result};
use crate::files::{Files, Place};
use crate::grow::{FIRST_BYTES, GrowPlan, Grown};
use crate::map::PageMap;
use crate::options::{FixedOptions, ShardIdent};
use crate::page_set::PageSet;
use crate::small::Small;
use slotcask_format::manifest::TableCheckpoint;
use slotcask_format::schema::TableSchema;
use slotcask_format::slot::{SlotKind, SlotLayout};
use slotcask_index::{SlotMeta, SlotReader, SlotWriter, TableOptions, slot_table};
use slotcask_io::{AlignedBuf, Env, File};
use slotcask_ordered::Order;
use std::collections::VecDeque;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// The slot and page usage of a table on its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// Number of slots that were used before and are free now.
    pub free_slots: u64,
    /// Number of pages that the files have room for.
    pub allocated_pages: u32,
    /// Number of pages with at least one allocated slot.
    pub used_pages: u32,
}

/// A table on one shard, protected by the shard lock. Readers use [`FixedTable::reader`] without the lock.
pub struct FixedTable {
    pub(crate) place: Arc<Place>,
    /// False for a small table, and for a table that was opened read-only.
    pub(crate) has_files: bool,
    pub(crate) small: Option<Small>,
    pub(crate) schema: TableSchema,
    pub(crate) options: FixedOptions,
    pub(crate) budget: SlotBudget,
    pub(crate) writer: SlotWriter,
    /// Free slots below `high_water`, in the order in which they were freed.
    pub(crate) free: VecDeque<u32>,
    /// Number of allocated slots.
    pub(crate) high_water: u32,
    /// Number of slots granted by the budget.
    pub(crate) granted: u32,
    pub(crate) allocated_pages: u32,
    pub(crate) dirty: PageSet,
    /// An empty set that replaces `dirty` when a checkpoint begins.
    pub(crate) spare: PageSet,
    /// The page map. `None` while a checkpoint has borrowed it.
    pub(crate) map: Option<PageMap>,
    pub(crate) buf: Option<AlignedBuf>,
    /// Number of clears so far. A running checkpoint uses it to detect a clear.
    pub(crate) life: u64,
    /// Value of `life` in the last committed checkpoint.
    pub(crate) committed_life: u64,
    /// Sequence of the last clear, or 0. Part of the manifest's [`slotcask_format::manifest::TableState`].
    pub(crate) clear_sequence: u64,
    /// Number of committed checkpoints since the opening.
    pub(crate) checkpoints: u64,
    /// The slot file, if a failed checkpoint has written pages through it without a sync.
    pub(crate) unsynced: Option<Arc<dyn File>>,
    /// Pages were dropped from the end, and no checkpoint has committed that yet.
    pub(crate) is_shortened: bool,
    /// The sorted keys of an ordered table.
    pub(crate) order: Option<Arc<Order>>,
}

/// Creates the in-memory slots of a table.
pub(crate) fn memory(
    schema: &TableSchema,
    layout: SlotLayout,
    options: &FixedOptions,
) -> Result<SlotWriter> {
    let options = TableOptions { slot_max: schema.slot_count_max, huge_pages: options.huge_pages };
    Ok(slot_table(layout, options)?)
}

/// Creates the empty key tree of an ordered table; `None` for other tables.
pub(crate) fn order(schema: &TableSchema) -> Option<Arc<Order>> {
    schema.ordered.then(|| Arc::new(Order::new(schema.key_len as usize)))
}

impl fmt::Debug for FixedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FixedTable")
            .field("table", &self.place.table)
            .field("shard", &self.place.ident.shard)
            .field("keys", &self.len())
            .field("high_water", &self.high_water)
            .field("dirty_pages", &self.dirty.len())
            .finish_non_exhaustive()
    }
}

impl FixedTable {
    /// Creates an empty table. Unless it starts as a small table, this also creates and syncs its
    /// files. Existing files of the same name are leftovers of a crash and are replaced.
    ///
    /// # Errors
    /// [`FixedError::Io`] and [`FixedError::Memory`].
    pub fn create(
        env: &Env,
        dir: &Path,
        ident: ShardIdent,
        table: u32,
        schema: &TableSchema,
        budget: SlotBudget,
        options: FixedOptions,
    ) -> Result<Self> {
        let layout = SlotLayout::of(schema);
        let writer = memory(schema, layout, &options)?;
        let place = Place::new(env, dir, ident, table, layout);
        let small = (options.small_bytes > 0).then(Small::default);
        if small.is_none() {
            Area::prepare(&place, &options)?;
            Files::create(&place)?;
        }
        Ok(Self {
            place: Arc::new(place),
            has_files: small.is_none(),
            small,
            schema: schema.clone(),
            options,
            budget,
            writer,
            free: VecDeque::new(),
            high_water: 0,
            granted: 0,
            allocated_pages: 0,
            dirty: PageSet::default(),
            spare: PageSet::default(),
            map: Some(PageMap::default()),
            buf: None,
            life: 0,
            committed_life: 0,
            clear_sequence: 0,
            checkpoints: 0,
            unsynced: None,
            is_shortened: false,
            order: order(schema),
        })
    }

    /// Prepares a loaded table for writing: creates missing files, allocates space for slots that redo added, and prepares
    /// the double-write area.
    ///
    /// # Errors
    /// [`FixedError::Io`] if the files cannot be created or grown.
    pub fn begin_writing(&mut self) -> Result<()> {
        if !self.has_files {
            if self.fits_small(self.high_water) {
                self.small = Some(Small::default());
                return Ok(());
            }
            Files::create(&self.place)?;
            self.take_files();
        }
        let used_pages = self.used_pages();
        if self.allocated_pages < used_pages {
            Files::reopen(&self.place, None)?.allocate(&self.place, used_pages)?;
            self.allocated_pages = used_pages;
        }
        Area::prepare(&self.place, &self.options)
    }

    /// Returns the reader for lock-free access.
    #[must_use]
    pub fn reader(&self) -> Arc<SlotReader> {
        Arc::clone(self.writer.reader())
    }

    /// The sorted keys with their slots, in an ordered table.
    #[must_use]
    pub fn order(&self) -> Option<&Arc<Order>> {
        self.order.as_ref()
    }

    /// Id of the table.
    #[must_use]
    pub fn table(&self) -> u32 {
        self.place.table
    }

    /// The schema of the table.
    #[must_use]
    pub fn schema(&self) -> &TableSchema {
        &self.schema
    }

    /// Number of live keys.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.writer.reader().len()
    }

    /// True when the table has no live keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Finds the slot of `key` and its metadata.
    #[must_use]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<(u32, SlotMeta)> {
        self.writer.find(hash, key)
    }

    /// Copies the value of a slot.
    pub fn value_of(&self, slot: u32, out: &mut [u8]) {
        self.writer.value_of(slot, out);
    }

    /// Returns the concatenated key and value of a slot.
    #[must_use]
    pub fn row_of(&self, slot: u32) -> Box<[u8]> {
        let key_len = self.schema.key_len as usize;
        let mut row = vec![0; key_len + self.schema.value_len as usize];
        let (key, value) = row.split_at_mut(key_len);
        self.writer.key_of(slot, key);
        self.writer.value_of(slot, value);
        row.into()
    }

    /// Direct access to the slots, for prefetching and bulk reads under the lock.
    #[must_use]
    pub fn writer(&self) -> &SlotWriter {
        &self.writer
    }

    /// Reserves a slot for a new key: the oldest free slot, or else a new one. Before releasing the shard lock, the
    /// caller must use the slot in [`FixedTable::put`] or return it with [`FixedTable::unreserve`].
    ///
    /// # Errors
    /// Fails with [`FixedError::NoRoom`] if the files must grow first, or with [`FixedError::SlotsExhausted`] or
    /// [`FixedError::Memory`]. The table is then unchanged.
    pub fn reserve(&mut self) -> Result<u32> {
        if let Some(slot) = self.free.pop_front() {
            return Ok(slot);
        }
        let slot = self.high_water;
        let page = self.place.layout.page_of(slot);
        if page >= self.allocated_pages
            && slot < self.schema.slot_count_max
            && !(self.is_small() && self.fits_small(slot + 1))
        {
            self.outgrow();
            let needed = self.place.page_offset(page + 1);
            return Err(FixedError::NoRoom { table: self.place.table, needed });
        }
        if slot == self.granted {
            let grant = self.budget.take();
            if grant == 0 {
                return Err(FixedError::SlotsExhausted {
                    table: self.place.table,
                    slot_count_max: self.schema.slot_count_max,
                });
            }
            self.granted += grant;
        }
        if slot >= self.writer.reader().slot_count() {
            // Extends to the end of the page, so that no page in use holds slots from before a clear.
            let end = u64::from(page + 1) * self.place.layout.slots_per_page as u64;
            self.writer.extend(end.min(u64::from(self.schema.slot_count_max)) as u32)?;
        }
        if (slot as usize).is_multiple_of(self.place.layout.slots_per_page) {
            self.dirty.insert(page);
        }
        self.high_water = slot + 1;
        Ok(slot)
    }

    /// Returns an unused slot that [`FixedTable::reserve`] had reserved.
    pub fn unreserve(&mut self, slot: u32) {
        debug_assert!(slot < self.high_water);
        self.free.push_front(slot);
    }

    /// Writes a key and value to `slot`. This is the key's current slot if `existed` is set, and a
    /// slot from [`FixedTable::reserve`] otherwise.
    ///
    /// # Panics
    /// Panics if the lengths do not match the schema, or the slot was never allocated.
    pub fn put(
        &mut self,
        hash: u64,
        slot: u32,
        existed: bool,
        meta: SlotMeta,
        key: &[u8],
        value: &[u8],
    ) {
        assert!(slot < self.high_water, "slot {slot} was never handed out");
        debug_assert_eq!(meta.kind, SlotKind::Live);
        self.writer.write(slot, meta, key, value);
        if !existed {
            self.writer.insert(hash, slot);
            if let Some(order) = &self.order {
                order.insert(key, slot);
            }
        }
        self.dirty.insert(self.place.layout.page_of(slot));
    }

    /// Turns the live slot of `key` into a tombstone. `meta` describes the record of the delete; its `kind` is ignored.
    ///
    /// # Panics
    /// Panics if the slot is not indexed under `hash`.
    pub fn delete(&mut self, hash: u64, slot: u32, meta: SlotMeta, key: &[u8]) {
        let was_there = self.writer.remove(hash, slot);
        assert!(was_there, "slot {slot} is not indexed under the hash of its key");
        if let Some(order) = &self.order {
            order.remove(key);
        }
        let meta = SlotMeta { kind: SlotKind::Tombstone, ..meta };
        self.writer.write(slot, meta, key, &[]);
        self.free.push_back(slot);
        if !slotcask_format::mutants::active("delete_without_tombstone") {
            self.dirty.insert(self.place.layout.page_of(slot));
        }
    }

    /// Removes all keys. Slots on disk up to `sequence` become void, and allocation starts over. A running checkpoint
    /// notices the clear. The table then needs another checkpoint ([`FixedTable::has_dirty`]); until that checkpoint is
    /// committed, recovery must replay the clear.
    pub fn clear(&mut self, sequence: u64) {
        self.writer.clear();
        if let Some(order) = &self.order {
            order.clear();
        }
        self.free.clear();
        self.budget.give_back(self.granted);
        self.high_water = 0;
        self.granted = 0;
        self.dirty.clear();
        self.life += 1;
        self.clear_sequence = sequence;
        if let Some(map) = &mut self.map {
            map.forget_pages();
        }
    }

    /// Number of pages with at least one allocated slot.
    pub(crate) fn used_pages(&self) -> u32 {
        self.high_water.div_ceil(self.place.layout.slots_per_page as u32)
    }

    /// Returns the table's slot and page usage.
    #[must_use]
    pub fn room(&self) -> Room {
        Room {
            free_slots: self.free.len() as u64,
            allocated_pages: self.allocated_pages,
            used_pages: self.used_pages(),
        }
    }

    /// Returns a plan to grow the files once their free space is below both half a growth step and half of their size.
    /// Returns `None` if there is enough space or `slot_count_max` is reached. Cheap enough to call after every new
    /// key.
    #[must_use]
    pub fn grow_plan(&self) -> Option<GrowPlan> {
        if !self.has_files && !self.small.as_ref().is_some_and(|small| small.is_full) {
            return None;
        }
        let layout = &self.place.layout;
        let pages_max = self.schema.slot_count_max.div_ceil(layout.slots_per_page as u32);
        if self.allocated_pages >= pages_max {
            return None;
        }
        let page_size = layout.page_size as u64;
        let growth = self.options.growth;
        // The first steps are smaller, so that a table of a few pages stays small on disk.
        let allocated = u64::from(self.allocated_pages) * page_size;
        let least = growth.min_bytes.min((3 * allocated).max(FIRST_BYTES));
        let step = (least / page_size)
            .max(u64::from(self.allocated_pages) / growth.fraction.max(1))
            .max(1);
        let left = u64::from(self.allocated_pages.saturating_sub(self.used_pages()));
        if 2 * left >= step.min(u64::from(self.allocated_pages.max(1))) {
            return None;
        }
        let pages = (u64::from(self.allocated_pages) + step).min(u64::from(pages_max)) as u32;
        let creates = self.is_small().then_some(self.options);
        Some(GrowPlan { place: Arc::clone(&self.place), creates, reader: self.reader(), pages })
    }

    /// Releases memory that was prefaulted for new keys, if no new key has arrived since the last
    /// call.
    pub fn trim_memory(&mut self) {
        self.writer.trim();
    }

    /// Makes the space of an executed plan available.
    pub fn grown(&mut self, grown: Grown) {
        if grown.is_new {
            self.take_files();
        }
        self.allocated_pages = self.allocated_pages.max(grown.pages);
    }

    /// Returns whether the next checkpoint has work for this table. Until that checkpoint is done,
    /// the redo point in the manifest must not advance.
    #[must_use]
    pub fn has_dirty(&self) -> bool {
        !self.dirty.is_empty()
            || self.life != self.committed_life
            || self.is_shortened
            || self.map.as_ref().is_some_and(PageMap::has_stale)
    }

    /// Number of pages that the next checkpoint would write.
    #[must_use]
    pub fn dirty_pages(&self) -> u64 {
        self.dirty.len()
    }

    /// Makes the next checkpoint write this page again from memory.
    ///
    /// # Panics
    /// Panics if no slot of the page was ever allocated.
    pub fn mark_dirty(&mut self, page: u32) {
        assert!(page < self.used_pages(), "page {page} is not in use");
        self.dirty.insert(page);
    }

    pub(crate) fn mark_all_dirty(&mut self) {
        (0..self.used_pages()).for_each(|page| self.dirty.insert(page));
    }

    /// The manifest entry of a table that has no checkpoint yet.
    #[must_use]
    pub fn no_checkpoint() -> TableCheckpoint {
        TableCheckpoint::default()
    }
}
