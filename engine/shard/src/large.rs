//! The large tables of a running shard. `docs/internals/LARGE.md` explains their structure.
//!
//! | file | job |
//! | --- | --- |
//! | `admit` | makes writers wait for spills, merges and disk space |
//! | `commit` | lists new layers in the manifest, and deletes replaced files |
//! | `spill` | turns memtables into layers |
//! | `merge` | runs the merges of all tables, a step at a time |
//! | `steps` | commits the steps of small tables together |
//! | `dead` | spills memtables that hold back dead rows |
//! | `rest` | frees memory and space once the writes have ended |
//! | `expiries`, `expiry` | the known expiry times; tells watchers of expired rows |
//! | `agenda` | tables by the time at which they need attention |
//! | `pace` | lets merges give way to readers |
//! | `space` | the reserve for a full disk |
//! | `load` | bulk loads |
//! | `image` | the rows for a backup or a follower |
//! | `redo` | the tables at an opening |

mod admit;
mod agenda;
mod commit;
mod dead;
mod expiries;
mod expiry;
mod image;
mod load;
mod merge;
mod pace;
mod redo;
mod rest;
mod space;
mod spill;
mod steps;

pub use admit::Lack;
pub(crate) use image::LargeImage;
pub use load::LargeLoad;
pub(crate) use redo::LargeRedo;
pub use redo::{row_of, span_of};

use crate::helper::Helper;
use crate::stats::ShardStats;
use parking_lot::Mutex;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::schema::TableSchema;
use slotcask_large::{Home, LayerFile, Layers, Part};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// What the shard lock protects of the large tables.
#[derive(Debug, Default)]
pub struct LargeState {
    /// The tables with keys on this shard, by id.
    pub parts: BTreeMap<u32, Arc<Part>>,
    /// Bytes that writers may add to memtables before the next check.
    pub(crate) room: u64,
    /// A writer has come since the opening, or since the tables last came to rest.
    is_written: bool,
    /// Sequence of the last clear or drop, if the manifest still lists what that has removed.
    pub(crate) unlisted: Option<u64>,
    /// The table of the last unlogged row, or 0.
    unlogged: u32,
    /// Bytes that earlier tables with unlogged rows have left in memtables.
    unlogged_bytes: u64,
    pub(crate) removals: dead::Removals,
    pub(crate) expiries: expiries::Expiries,
}

impl LargeState {
    /// Adds a new table. Its part of the reserve counts as growth, so that not each creation causes a
    /// check of all tables.
    pub(crate) fn add(&mut self, table: u32, part: Arc<Part>) {
        self.parts.insert(table, part);
        self.room = self.room.saturating_sub(8 * BLOCK_SIZE as u64);
    }

    pub(crate) fn clear(&mut self, table: u32, sequence: u64) {
        if let Some(part) = self.parts.get(&table) {
            part.clear(sequence);
            self.unlisted = Some(sequence);
            self.removals.note_range(table);
            self.expiries.tables.remove(&table);
        }
    }

    pub(crate) fn remove(&mut self, table: u32, sequence: u64) {
        self.parts.get(&table).into_iter().for_each(|part| part.note_dropped());
        self.clear(table, sequence);
        self.parts.remove(&table);
    }

    /// Notes the table of an unlogged row. No checkpoint comes to spill the earlier tables of an
    /// image, so this freezes them once they are worth a commit. Returns whether it has.
    pub(crate) fn turn_to_unlogged(&mut self, table: u32) -> bool {
        let before = std::mem::replace(&mut self.unlogged, table);
        let Some(part) = (before != table).then(|| self.parts.get(&before)).flatten() else {
            return false;
        };
        // The smallest memtable takes two blocks.
        self.unlogged_bytes += part.unspilled_bytes().0 + 2 * BLOCK_SIZE as u64;
        let is_due = self.unlogged_bytes >= part.home.settings.sizes.memtable / 4;
        if is_due {
            self.parts.values().for_each(|part| part.freeze());
            (self.unlogged_bytes, self.room) = (0, 0);
        }
        is_due
    }

    /// Bytes of all memtables.
    pub(crate) fn unspilled_bytes(&self) -> u64 {
        self.parts
            .values()
            .map(|part| part.unspilled_bytes())
            .map(|(active, frozen)| active + frozen)
            .sum()
    }

    /// Adds the figures of the tables to those of their shard.
    pub(crate) fn add_figures(&self, stats: &mut ShardStats) {
        for layers in self.parts.values().map(|part| part.layers()) {
            stats.large_layers = stats.large_layers.max(layers.filled().count() as u64);
            stats.large_files +=
                layers.list.iter().map(|layer| layer.pieces.len() as u64).sum::<u64>();
            stats.large_bytes += layers.bytes();
        }
        stats.large_memory_bytes += self.parts.values().map(|it| it.memtable_bytes()).sum::<u64>();
    }
}

/// The spills and merges of a shard.
#[derive(Debug)]
pub struct LargeWork {
    /// What the tables share.
    pub home: Arc<Home>,
    /// Locked during a step of a merge.
    merges: Mutex<merge::Merges>,
    /// The tables with new layers, until `merges` takes them over.
    spilled: Mutex<BTreeSet<u32>>,
    dead: Mutex<dead::DeadRows>,
    /// Rows have left files or memtables, so the reserve may be too large.
    has_shrunk: AtomicBool,
    /// Locked during a commit.
    listing: Mutex<commit::Listing>,
    /// Locked while the reserve changes.
    reserving: Mutex<()>,
    /// Bytes of the reserve.
    reserved: AtomicU64,
    /// The shard has had a large table, or files of one, since the opening.
    is_used: AtomicBool,
    /// The disk had no room for the reserve.
    is_short: AtomicBool,
    /// No table has been written for a while.
    is_resting: AtomicBool,
    /// Some table has a running merge.
    is_merging: AtomicBool,
    /// A merge has failed, and waits for its next attempt.
    is_stuck: AtomicBool,
    /// When the shard's thread tries again after a failed spill.
    spill_retry: Mutex<merge::Retry>,
    /// The state of the shard when its thread last tended the reserve.
    tended: Mutex<Option<spill::Tended>>,
    commit_count: AtomicU64,
    spill_count: AtomicU64,
    merge_count: AtomicU64,
    pace: pace::Pace,
    /// The thread that merges.
    pub(crate) merger: Helper,
}

impl LargeWork {
    /// `listed` are the files in the manifest, and `reserved` the bytes of the reserve that the opening found.
    pub(crate) fn new(
        home: Arc<Home>,
        (listed, reserved): (BTreeMap<u64, Arc<LayerFile>>, u64),
        state: &LargeState,
    ) -> Self {
        Self {
            home,
            is_used: AtomicBool::new(
                !state.parts.is_empty() || state.unlisted.is_some() || reserved > 0,
            ),
            merges: Mutex::default(),
            spilled: Mutex::new(state.parts.keys().copied().collect()),
            dead: Mutex::new(dead::DeadRows::new(state)),
            has_shrunk: AtomicBool::new(true),
            listing: Mutex::new(commit::Listing { listed, ..Default::default() }),
            reserving: Mutex::default(),
            reserved: AtomicU64::new(reserved),
            is_short: AtomicBool::new(false),
            is_resting: AtomicBool::new(false),
            is_merging: AtomicBool::new(false),
            is_stuck: AtomicBool::new(false),
            spill_retry: Mutex::default(),
            tended: Mutex::default(),
            commit_count: AtomicU64::new(0),
            spill_count: AtomicU64::new(0),
            merge_count: AtomicU64::new(0),
            pace: pace::Pace::default(),
            merger: Helper::default(),
        }
    }

    /// Creates the part of a new table.
    #[must_use]
    pub fn new_part(&self, schema: &TableSchema) -> Arc<Part> {
        self.is_used.store(true, Relaxed);
        Part::new(&self.home, schema.compression.is_some(), Layers::default())
    }

    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// Adds the counters to the figures of the shard.
    pub(crate) fn add_figures(&self, stats: &mut ShardStats) {
        if self.is_used() {
            let counters = &self.home.counters;
            stats.large_memory_bytes += self.home.memory_bytes();
            stats.large_reads = counters.reads.load(Relaxed);
            stats.large_bytes_written = counters.bytes_written.load(Relaxed);
            stats.large_spills = self.spill_count.load(Relaxed);
            stats.large_merges = self.merge_count.load(Relaxed);
            stats.large_merge_failed = self.is_stuck.load(Relaxed);
            stats.damaged_records += counters.damaged.load(Relaxed);
        }
    }
}
