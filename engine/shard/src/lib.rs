//! A shard of a store at run time: its log, tables, thread, upkeep, merges, expiry and recovery.
//!
//! Shards know no table handles, and meet only in the waves of their logs. A writer takes the lock of a
//! [`Shard`], appends a record, and updates the tables. If the write cannot proceed, the writer
//! gets a [`WriteBlocked`], releases the lock and waits.
//!
//! The [`scan`] module implements scans in key order across all shards.

// The layers, from the bottom up. A module imports only from its own layer and from lower ones.
//
// 1. Parts that know no shard: `error`, `timer`, `role`, `catalogue`, `deadlines`, `due`, `file_usage`, `versions`, `context`, `record_reader`, `readers`.
// 2. `state`: the parts that the shard lock protects.
// 3. `shard`, the handle, with `apply` (writes), `scan`, `expiry`, `merge` and `large`. The handle holds their private state.
// 4. Other work on a running shard: `snapshot`, `checkpoint`, `evict`, `image`, `watches`, `upkeep`, `worker`.
// 5. `recover` and `opening`, which create shards.

#![forbid(unsafe_code)]

mod apply;
mod bar;
mod batch_mark;
mod between_writes;
mod catalogue;
mod change;
#[doc(hidden)]
pub mod changes;
mod checkpoint;
mod clock_mark;
mod closing;
mod context;
mod damage;
mod deadlines;
mod due;
mod error;
mod evict;
mod expiry;
mod file_usage;
mod flushing;
mod helper;
mod history;
mod image;
mod large;
mod leases;
mod log_memory;
mod merge;
mod one_time;
mod opening;
pub mod readers;
mod record_reader;
mod recover;
mod report;
mod role;
pub mod scan;
mod scan_lengths;
mod scrub;
mod shard;
mod shared;
mod snapshot;
mod state;
mod stats;
mod timer;
mod upkeep;
mod versions;
mod wakeup;
mod watches;
mod witness;
mod worker;

pub use apply::{
    Absent, Blocked, Change, Hashed, HashedKey, KeyRange, LoadFile, LoadPlan, Paged, RangeRemoval,
    Row, ShardGuard, Step, TableRef, WaitPolicy, WriteBlocked, prefix_end, try_lock_with_room,
    without_disk_waits, write_spanning,
};
pub use bar::{Bar, is_unguarded, unguarded};
pub use between_writes::between_writes;
pub use catalogue::{Catalogue, CatalogueEntry, is_on_shard};
pub use change::log_ddl;
pub use clock_mark::{ClockMark, ClockMarks};
pub use context::{Budgets, ShardContext, fixed_defaults, index_hash};
pub use deadlines::SlotPlace;
pub use error::{Error, Result};
pub use expiry::LeasedKey;
pub use flushing::begin_waves;
pub use history::share_history;
pub use image::{Image, Place};
pub use large::{Lack, LargeLoad, LargeState, LargeWork, row_of, span_of};
pub use leases::Leases;
pub use one_time::at_one_time;
pub use opening::{
    LEAD_ADVICE, TIME_AHEAD_MS, latest, open_shards, serve_shard, settle_log, time_ahead, time_of,
};
pub use record_reader::RecordReader;
pub use recover::{OpenedShard, Redo, Selection, open_log};
pub use report::{RecoveryReport, ShardRecovery};
pub use role::ShardRole;
pub use scan_lengths::ScanLength;
pub use scrub::ScrubReport;
pub use shard::{Shard, ShardOptions, Upkeep};
pub use shared::{
    CaskShared, EXTENSION_ROOM, LargeShared, TableHandle, TableHead, TableInfo, TableShared,
};
pub use snapshot::{OpenFiles, PastRow};
pub use state::{NewTable, ShardState};
pub use stats::ShardStats;
pub use timer::Timer;
pub use versions::{
    End, KeySpan, KeySpans, OpenSnapshot, Past, ReadSet, ReadSetId, Reads, SnapshotStats, Snapshots,
};
pub use watches::{Watch, WatchOptions, WatchedTable, Watches};
pub use witness::Witness;
pub use worker::Worker;
