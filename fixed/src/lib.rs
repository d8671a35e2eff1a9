//! Fixed tables of one shard: slot file, page map, allocator, checkpoint and recovery.
//!
//! This crate has no log and no locks. It receives records with their sequences, and tells the caller up to which
//! sequence the log must be durable before a page may be written. The shard lock protects each [`FixedTable`]. Slow
//! work (growing, sealing, writing, syncing) is done by separate objects, without that lock.
//!
//! Suggested reading order: [`table`] (writes), [`checkpoint`] (from memory to disk), [`recovery`]
//! (the rules for each state on disk) and [`loading`] (reading a table back).

#![forbid(unsafe_code)]

pub mod budget;
pub mod checkpoint;
pub mod double_write;
pub mod error;
mod files;
mod finish_load;
pub mod grow;
pub mod loading;
mod map;
pub mod options;
mod page_set;
pub mod recovery;
mod redo;
pub mod scrub;
mod shrink;
pub mod small;
pub mod table;

pub use budget::SlotBudget;
pub use checkpoint::{Checkpoint, Finished};
pub use double_write::{Restored, restore_double_write};
pub use error::{Corruption, FixedError, Result};
pub use files::{has_files, remove_files};
pub use grow::{GrowPlan, Grown};
pub use loading::{LoadReport, Loading};
pub use options::{FixedOptions, GrowthOptions, ShardIdent};
pub use scrub::{PageReader, Verdict};
pub use shrink::ShrinkPlan;
pub use slotcask_index::{SlotMeta, SlotReader};
pub use small::SmallSlots;
pub use table::{FixedTable, Room};
