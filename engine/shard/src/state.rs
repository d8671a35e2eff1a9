//! The state that the shard lock protects, apart from the log.

use crate::catalogue::{Catalogue, Tables};
use crate::deadlines::{Deadlines, RecordDeadlines, SlotPlace};
use crate::due::DueTables;
use crate::error::Result;
use crate::file_usage::FileUsage;
use crate::large::LargeState;
use crate::versions::{Past, ReadSet, ReadSetId};
use slotcask_cask::Keydir;
use slotcask_fixed::FixedTable;
use slotcask_format::manifest::DataFileState;
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use slotcask_format::schema::{Ddl, TableSchema};
use slotcask_io::NoMemory;
use slotcask_large::Part;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state that the shard lock protects, apart from the log.
#[derive(Debug, Default)]
pub struct ShardState {
    /// Tables with slots on this shard, by id. Ids are never reused.
    pub tables: Vec<Option<Box<FixedTable>>>,
    /// All tables of the store, including those without keys on this shard.
    pub catalogue: Catalogue,
    /// The epoch of this opening has begun, so records can be appended.
    pub(crate) epoch_open: bool,
    /// The store is closing. New records are refused, because they would follow the clean-shutdown
    /// marker.
    pub(crate) closed: bool,
    /// Id of a table whose clear or drop was logged on only some shards, or 0. The table must not
    /// be written, because the next opening completes the change after all existing records.
    pub(crate) interrupted: u32,
    /// Number of new keys since the last check whether a table must grow.
    pub inserts: u32,
    /// The tables that need upkeep.
    pub due: DueTables,
    /// Write counters since the store was opened.
    pub(crate) counters: Counters,
    /// Signs of expired rows that the opening found: expiries and drops in the log, and free slots with room for an expiry
    /// time.
    pub expired_found: u64,
    /// The result of the last check of the memory limits.
    pub memory: MemoryState,
    /// Keydirs of the cask tables with keys on this shard, by id.
    pub casks: BTreeMap<u32, Arc<Keydir>>,
    /// The large tables.
    pub large: LargeState,
    /// Live and dead records in each file.
    pub usage: FileUsage,
    /// Sorted files that only the log names, with the sequences of their load records.
    pub loaded: Vec<(u64, DataFileState)>,
    /// Expiry times of cask records.
    pub expiry: RecordDeadlines,
    /// Expiries that the log tells without their keys.
    pub(crate) unnamed: crate::expiry::Unnamed,
    /// Expiry times of slots.
    pub slot_expiry: Deadlines<SlotPlace>,
    /// Number of entries in `slot_expiry` after the last cleanup of stale ones.
    pub slot_expiry_kept: usize,
    /// Number of entries in the per-lease lists after the last cleanup of stale ones.
    pub leased_kept: usize,
    /// Replaced versions of rows. `None` unless a watcher or a snapshot needs them.
    pub past: Option<Box<Past>>,
}

/// The result of the last check of the memory limits.
#[derive(Debug, Default)]
pub struct MemoryState {
    /// Writers fill a flush to this size without a check; 0 while memory is short.
    pub(crate) unchecked_len: usize,
    /// Log position from which the next check is due.
    pub(crate) due: u64,
    pub(crate) shortage: Option<Shortage>,
}

#[derive(Debug)]
pub(crate) struct Shortage {
    pub(crate) error: NoMemory,
    /// Puts of existing rows are refused too.
    pub(crate) is_severe: bool,
    /// The number of removed rows at the start of the shortage, plus the new rows since.
    pub(crate) spent: u64,
}

/// Write counters. They are updated under the shard lock, so they need no atomics.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counters {
    pub puts: u64,
    pub deletes: u64,
    pub batches: u64,
    pub expired: u64,
    pub evicted: u64,
    /// Rows that clears have removed from fixed and cask tables.
    pub cleared: u64,
}

impl Counters {
    /// Counts the keys that a change of this kind has written or removed.
    #[inline]
    pub(crate) fn count(&mut self, kind: RecordKind, keys: usize) {
        let counter = match kind {
            RecordKind::Put => &mut self.puts,
            RecordKind::Expire => &mut self.expired,
            _ => &mut self.deletes,
        };
        *counter += keys as u64;
    }
}

impl ShardState {
    /// Accepts records from now on, because the epoch of this opening has begun.
    pub const fn open_epoch(&mut self) {
        self.epoch_open = true;
    }

    /// Refuses all further records, because the store is closing.
    pub const fn refuse_writers(&mut self) {
        self.closed = true;
    }

    /// Returns whether the epoch has begun, and the store is not closing.
    #[inline]
    pub const fn accepts_records(&self) -> bool {
        !self.closed && self.epoch_open
    }

    /// Refuses writes to a table until the next opening, because only some shards have logged its clear or drop.
    pub const fn interrupt_table(&mut self, id: u32) {
        self.interrupted = id;
    }

    /// Counts a committed batch.
    #[inline]
    pub const fn count_batch(&mut self) {
        self.counters.batches += 1;
    }

    /// The fixed table `id`, if it has slots on this shard.
    #[inline]
    pub fn table(&mut self, id: u32) -> Option<&mut FixedTable> {
        self.tables.get_mut(id as usize)?.as_deref_mut()
    }

    #[inline]
    /// Like [`ShardState::table`], read-only.
    pub fn table_ref(&self, id: u32) -> Option<&FixedTable> {
        self.tables.get(id as usize)?.as_deref()
    }

    /// Passes each item to `f` with its fixed table, unless that table was dropped.
    pub(crate) fn each_table<T>(&mut self, items: Vec<(u32, T)>, f: impl Fn(&mut FixedTable, T)) {
        for (id, item) in items {
            if let Some(table) = self.table(id) {
                f(table, item);
            }
        }
    }

    /// True when the cask table `id` has keys on this shard and can be written.
    #[inline]
    pub(crate) fn has_cask(&self, id: u32) -> bool {
        self.casks.contains_key(&id) && self.interrupted != id
    }

    /// Returns whether no write has changed a read since the read was added to this set.
    #[must_use]
    pub fn reads_hold(&self, id: ReadSetId) -> bool {
        let set = self.past.as_ref().and_then(|past| past.read_sets.open.get(&id));
        set.is_some_and(|set| !set.is_outdated)
    }

    /// The read set `id`, unless it was closed.
    pub fn read_set(&mut self, id: ReadSetId) -> Option<&mut ReadSet> {
        self.past.as_mut()?.read_sets.open.get_mut(&id)
    }

    pub(crate) fn set_table(&mut self, id: u32, table: Option<FixedTable>) {
        let at = id as usize;
        if self.tables.len() <= at {
            self.tables.resize_with(at + 1, || None);
        }
        self.tables[at] = table.map(Box::new);
        self.due.note_growing(id);
    }

    /// Applies a change of the catalogue, which is logged at `sequence` on this shard. `new` contains the slots or the
    /// keydir of a new table.
    pub(crate) fn apply(&mut self, shard: u8, ddl: &Ddl, sequence: u64, new: NewTable) {
        let mut catalogue = std::mem::take(&mut self.catalogue);
        catalogue
            .apply(shard, ddl, sequence, &mut Changing { state: self, new })
            .expect("nothing is read for what is in memory");
        self.catalogue = catalogue;
    }
}

/// The data of a new table on a shard.
#[derive(Debug)]
pub enum NewTable {
    /// No data: the table's keys are on another shard.
    Nothing,
    /// The slots of a fixed table.
    Fixed(Box<FixedTable>),
    /// The keydir of a cask table.
    Cask(Arc<Keydir>),
    /// The memtable and the layers of a large table.
    Large(Arc<Part>),
}

/// The tables of a shard during a change of the catalogue.
struct Changing<'a> {
    state: &'a mut ShardState,
    new: NewTable,
}

impl Tables for Changing<'_> {
    fn create(&mut self, table: u32, _schema: &TableSchema) -> Result<()> {
        match std::mem::replace(&mut self.new, NewTable::Nothing) {
            NewTable::Nothing => {
                debug_assert!(false, "a table with keys on the shard has something there")
            }
            NewTable::Fixed(slots) => self.state.set_table(table, Some(*slots)),
            NewTable::Cask(keydir) => drop(self.state.casks.insert(table, keydir)),
            NewTable::Large(part) => self.state.large.add(table, part),
        }
        Ok(())
    }

    fn clear(&mut self, table: u32, sequence: u64) {
        self.state.past.iter_mut().for_each(|past| past.forget_table(table));
        self.state.note_emptied(table);
        self.state.large.clear(table, sequence);
        if let Some(table) = self.state.table(table) {
            let rows = table.len();
            table.clear(sequence);
            self.state.counters.cleared += rows;
        }
        if let Some(keydir) = self.state.casks.get(&table) {
            self.state.counters.cleared += keydir.len();
            self.state.usage.forget_keys(keydir);
            self.state.expiry.forget(table);
        }
    }

    /// Earlier snapshots would show rows that the table never had under this name.
    fn rename(&mut self, table: u32) {
        self.state.past.iter_mut().for_each(|past| past.forget_table(table));
    }

    fn drop(&mut self, table: u32, sequence: u64) {
        self.state.note_emptied(table);
        self.state.large.remove(table, sequence);
        self.state.past.iter_mut().for_each(|past| past.forget_table(table));
        self.state.set_table(table, None);
        if mutants::active("merge_copies_dropped") {
            if let Some(keydir) = self.state.casks.get(&table) {
                keydir.places().into_iter().for_each(|(at, _)| self.state.usage.dead(at));
            }
            return;
        }
        // Empty the keydir: a running merge shares it, and would keep copying the records that it
        // points to.
        if let Some(keydir) = self.state.casks.remove(&table) {
            self.state.usage.forget_keys(&keydir);
            self.state.expiry.forget(table);
        }
    }
}
