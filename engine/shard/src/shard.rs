//! A running shard: its log, its tables and its upkeep.

use crate::apply::Brake;
use crate::batch_mark::BatchMark;
use crate::error::{Error, Result};
use crate::expiry::{Freeing, Passes};
use crate::helper::Helper;
use crate::large::LargeWork;
use crate::merge::backlog::Backlog;
use crate::merge::job::MergeJob;
use crate::merge::loan::Desk;
use crate::readers::KeptFiles;
use crate::record_reader::RecordReader;
use crate::role::ShardRole;
use crate::state::ShardState;
use crate::timer::Timer;
use crate::versions::Snapshots;
use crate::wakeup::Wakeup;
use parking_lot::{Mutex, RwLock};
use slotcask_format::history::History;
use slotcask_format::manifest::DataFileState;
use slotcask_io::{Env, Process};
use slotcask_log::ShardLog;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// Upkeep options of a shard.
#[derive(Debug, Clone)]
pub struct ShardOptions {
    /// Maximum time before a buffered write is flushed.
    pub flush_interval: Duration,
    /// The shard has its own thread.
    pub background: bool,
    /// Maximum read rate of merges in bytes per second.
    pub merge_rate: Option<u64>,
    /// Read data files through memory mappings.
    pub map_data: bool,
    /// Merges write sorted files.
    pub sorts: bool,
    /// Read rate of the scrub in bytes per second; 0 disables it.
    pub scrub_rate: u64,
    /// Log expired keys of all cask tables in full instead of by hash, even without watchers.
    pub name_expired: bool,
}

/// A running shard.
#[derive(Debug)]
pub struct Shard {
    /// Number of the shard, from 0.
    pub number: u8,
    /// The process that opened the store. A forked child must not flush.
    pub process: Process,
    /// Disk, clock and entropy.
    pub env: Env,
    /// The log, with the shard lock and the state that it protects.
    pub log: ShardLog<ShardState>,
    /// Upkeep options.
    pub options: ShardOptions,
    /// Lock for checkpoints, growing files and changes of the catalogue, which exclude each other.
    pub upkeep: Mutex<Upkeep>,
    /// Statistics of the upkeep, readable without its lock.
    pub(crate) figures: Mutex<UpkeepStats>,
    /// The last error of the shard's thread, with its time on the monotonic clock.
    pub(crate) failure: Mutex<Option<(Duration, String)>>,
    /// Merged files that could not be deleted yet.
    pub(crate) removals: Mutex<Removals>,
    /// The files that the store keeps for other processes.
    pub(crate) kept_files: Option<Arc<KeptFiles>>,
    /// Held for reading while a bulk load, or a merge of a large table, writes or removes a file. Closing waits for it.
    pub(crate) loading: RwLock<()>,
    /// Wakes the shard's thread. Shared, because a reference from the log to its shard would be a cycle.
    pub(crate) bell: Arc<Wakeup>,
    /// The thread that writes the flushes of a stream.
    pub(crate) flusher: Helper,
    /// Writes the parts of waves that a thread of another shard has ended.
    pub(crate) part_writer: Helper,
    /// The flusher must also write the open flush.
    pub(crate) flush_handed: AtomicBool,
    /// The thread that copies the records of merges, and the merge that it has.
    pub(crate) copier: Helper,
    pub(crate) desk: Arc<Desk>,
    /// The spills and merges of large tables.
    pub large: LargeWork,
    /// Changes with each batch of several records.
    pub batch_mark: BatchMark,
    /// Remaining pause time that writers owe for the last flush-sized amount of a nearly full log, in
    /// microseconds.
    pub(crate) pause_owed_us: AtomicU64,
    /// Writers make longer pauses until `pause_owed_us` is 0.
    pub(crate) pause_late: AtomicBool,
    /// Limits the rate of writers while merges are behind.
    pub(crate) brake: Mutex<Brake>,
    /// Large buffers may lie on huge pages.
    pub(crate) huge_pages: bool,
    /// Set when a future is waiting for a flush.
    pub(crate) flush_asked: AtomicBool,
    /// Time of the last flush during a checkpoint, in microseconds of the monotonic clock.
    pub(crate) served_us: AtomicU64,
    /// Time at which a rate-limited merge continues, in microseconds of the monotonic clock; 0 if there is none.
    pub(crate) merge_at_us: AtomicU64,
    /// Number of images being read. Merges wait for them.
    pub(crate) copying: Arc<AtomicUsize>,
    /// The role in replication.
    pub role: ShardRole,
    /// The last round of upkeep left expired values for the next round.
    pub(crate) expire_more: AtomicBool,
    /// Any cask table may exceed its limits, because these were set.
    pub(crate) limits_changed: AtomicBool,
    /// The shard was closed. Its directory may belong to another process.
    pub(crate) closed: AtomicBool,
    /// The store is being closed. Long optional work is cancelled.
    pub(crate) stopping: AtomicBool,
    /// Reads the records of cask tables.
    pub shelf: Arc<RecordReader>,
    /// The open snapshots of the store.
    pub snapshots: Arc<Snapshots>,
    /// The clock that decides about expiry.
    pub timer: Arc<Timer>,
    /// Seed of the in-memory hashes.
    pub hash_seed: u64,
    /// Ids of the watched tables. Their expired keys are logged in full instead of by hash.
    pub(crate) watched: RwLock<BTreeSet<u32>>,
    /// The epochs of the store.
    pub history: Mutex<History>,
}

/// State of the upkeep.
#[derive(Debug, Default)]
pub struct Upkeep {
    /// Log position at the start of the last checkpoint.
    pub checkpoint_position: u64,
    /// Bytes of log found by the opening; 0 after the first checkpoint.
    pub found_bytes: u64,
    /// Bytes written to the log during the last checkpoint.
    pub checkpoint_meanwhile: u64,
    /// Number of consecutive checkpoints without new records.
    pub checkpoints_idle: u32,
    /// The shard was closed. Its directory must not be accessed any more.
    pub ended: bool,
    /// The opening left the log at its limit, so a checkpoint is needed.
    pub trim_due: bool,
    /// Log position at which a merge on a full disk last tried to drop unneeded deletes.
    pub reclaimed_position: Option<u64>,
    /// The last merge failed or had no space.
    pub merge_refused: Option<MergeRefused>,
    /// The time of the last failed background checkpoint, and the delay before the next attempt.
    pub checkpoint_failed: Option<(Duration, Duration)>,
    /// The running merge, if there is one.
    pub merge: Option<Box<MergeJob>>,
    /// Number of merges begun since the opening.
    pub merges_begun: u64,
    /// Position of the background scrub.
    pub scrub: ScrubCursor,
    /// The passes that remove stale keys from ordered cask tables.
    pub passes: Passes,
    /// The state of freeing space after expiry.
    pub freeing: Freeing,
    /// The last choice of files to merge.
    pub choice: crate::merge::choice::Choice,
    /// The slack for dead records, and the speed of merges.
    pub backlog: Backlog,
}

/// A merge that failed or had no space.
#[derive(Debug, Clone, Copy)]
pub struct MergeRefused {
    /// Log position of the failure, if new records may help.
    pub position: Option<u64>,
    /// Time of the failure.
    pub at: Duration,
    /// Delay before the next attempt. If `position` is set, new records trigger an earlier attempt.
    pub wait: Duration,
}

/// Statistics of the upkeep since the opening.
#[derive(Debug, Clone, Copy, Default)]
pub struct UpkeepStats {
    pub checkpoints: u64,
    pub pages_written: u64,
    pub page_bytes_written: u64,
    pub scrub_pages: u64,
    pub scrub_damaged: u64,
    pub scrub_passes: u64,
    pub merges: u64,
    pub merge_bytes_read: u64,
    pub merge_bytes_written: u64,
    pub tombstones_dropped: u64,
    pub unreadable_files: u64,
    /// The last due merge had no space.
    pub merge_refused: bool,
}

/// Position of a scrub.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScrubCursor {
    /// The table to check next.
    pub table: u32,
    /// The page to check next.
    pub page: u32,
    /// Bytes that the configured rate allows and that were not read yet.
    pub credit: u64,
    /// When the next pass through all tables may begin, on the monotonic clock.
    pub pass_at: Duration,
}

/// Files that no manifest lists, but that still exist. The next opening deletes the remaining ones.
#[derive(Debug, Default)]
pub struct Removals {
    pub files: VecDeque<DataFileState>,
    /// Time of the last attempt.
    pub tried: Duration,
}

impl Removals {
    /// Total size of the files.
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.end).sum()
    }
}

impl Shard {
    pub(crate) fn upkeep_stats(&self) -> UpkeepStats {
        *self.figures.lock()
    }

    /// Cancels merges and other long optional work, which would delay the closing.
    pub fn stop_merges(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// False if the shard writes no sorted files.
    pub const fn sorts(&self) -> bool {
        self.options.sorts
    }

    /// False if the store must start no threads, or if a memory limit leaves too little for another one.
    pub fn may_start_thread(&self) -> bool {
        self.options.background && crate::context::threads_within_limits() > 1
    }

    /// The shard number in the type that errors use.
    pub fn id(&self) -> u32 {
        u32::from(self.number)
    }

    /// Returns whether a table's expired keys must be logged in full instead of by hash.
    pub(crate) fn names_expired(&self, table: u32) -> bool {
        self.options.name_expired
            || self.role.is_followed()
            || [table, slotcask_watch::ALL_TABLES].iter().any(|id| self.watched.read().contains(id))
    }

    /// Waits until `sequence` is durable, or until `deadline` on the monotonic clock.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if the shard has failed, [`Error::TimedOut`] at the deadline, and [`Error::Forked`] in a
    /// forked child.
    pub fn wait_durable(&self, sequence: u64, deadline: Option<Duration>) -> Result<()> {
        if !self.process.is_this() {
            return Err(Error::Forked);
        }
        self.log.wait_durable(sequence, deadline).map_err(|error| Error::of_log(error, self.id()))
    }

    /// Wakes the shard's thread to flush. Without threads, flushes here.
    pub fn flush_soon(&self) {
        if self.options.background {
            self.flush_asked.store(true, Ordering::Relaxed);
            self.bell.ring();
        } else {
            self.log.flush_background();
        }
    }

    /// The error for operations on a poisoned shard.
    pub fn poisoned(&self, cause: &str) -> Error {
        Error::Poisoned { shard: self.id(), cause: cause.to_owned() }
    }

    /// Returns [`Error::Poisoned`] if the log has failed.
    pub(crate) fn check_poison(&self) -> Result<()> {
        self.log.poison_cause().map_or(Ok(()), |cause| Err(self.poisoned(&cause)))
    }
}
