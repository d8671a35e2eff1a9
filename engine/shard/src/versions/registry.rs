//! The open snapshots of a store, and the size of the data that they keep.

use crate::between_writes::SPINS;
use crate::error::{Error, Result};
use crate::shard::Shard;
use crossbeam::utils::CachePadded;
use parking_lot::Mutex;
use slotcask_format::mutants;
use slotcask_log::changes::{Changes, Moments};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The open snapshots of a store, shared by its shards.
#[derive(Debug)]
pub struct Snapshots {
    /// Maximum bytes of replaced rows that all snapshots may keep in memory.
    size_max: u64,
    /// Bytes of replaced rows in memory.
    kept: AtomicU64,
    /// Bytes of files that only snapshots still use.
    held: AtomicU64,
    /// The mutex of `moments`. A thread that holds it must not wait for a shard lock.
    open: Mutex<Open>,
    /// The number of a snapshot is that of its moment.
    moments: CachePadded<Moments>,
}

#[derive(Debug, Default)]
struct Open {
    by_number: BTreeMap<u64, Arc<OpenSnapshot>>,
    /// Bytes of files that only snapshots still use, by shard.
    held: BTreeMap<u8, u64>,
}

/// Statistics of the open snapshots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotStats {
    /// Number of open snapshots.
    pub count: usize,
    /// Bytes that the snapshots keep: replaced rows in memory, and data files that only snapshots
    /// still use.
    pub bytes: u64,
    /// Age of the oldest snapshot.
    pub oldest_age: Option<Duration>,
    /// Bytes of replaced rows that only the oldest snapshot needs.
    pub oldest_bytes: u64,
}

/// The reads that a snapshot is used for. This determines which versions must be kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reads {
    /// Any reads of all tables.
    All,
    /// Any reads of these tables, which may be the same.
    Tables(u32, u32),
    /// An iteration over this table in the order of its keys.
    Keys(u32),
    /// An iteration over this table in the order of its slots or stripes.
    Places(u32),
}

impl Reads {
    const fn includes(self, table: u32) -> bool {
        match self {
            Self::All => true,
            Self::Tables(one, other) => one == table || other == table,
            Self::Keys(own) | Self::Places(own) => own == table,
        }
    }

    /// Returns whether two snapshots may need the same rows.
    const fn overlaps(self, other: Self) -> bool {
        match self {
            Self::All => true,
            Self::Tables(one, second) => other.includes(one) || other.includes(second),
            Self::Keys(own) | Self::Places(own) => other.includes(own),
        }
    }
}

/// The end of a shard's log at a snapshot.
#[derive(Debug)]
pub struct End {
    /// The last visible sequence.
    pub last: u64,
    /// File generation and offset. Set before the shard's first change after the snapshot.
    pub place: OnceLock<(u64, u64)>,
}

/// The state of a snapshot that all shards share.
#[derive(Debug)]
pub struct OpenSnapshot {
    number: u64,
    /// The ends of the logs, by shard.
    pub ends: Box<[End]>,
    /// Time of the snapshot in milliseconds since 1970. Reads at the snapshot compare expiry times
    /// with it.
    pub now_ms: u64,
    /// Time of opening, by the monotonic clock.
    opened: Duration,
    reads: Reads,
    /// Progress of an iteration over slots: the shard in the upper 32 bits, the next slot in the
    /// lower 32.
    passed: AtomicU64,
    /// Progress of an iteration over keys: its last key, and whether it descends.
    passed_key: Mutex<Option<(Vec<u8>, bool)>>,
    /// The snapshot has ended, and no more versions are kept for it.
    has_ended: AtomicBool,
    /// The tables that this snapshot can no longer read.
    lost: Mutex<Lost>,
    /// Set together with `lost`, so that readers need not lock it.
    has_lost: AtomicBool,
    bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct Lost {
    /// Why the store ended the snapshot, if it did.
    cause: Option<Cause>,
    tables: Vec<u32>,
}

/// Why the store ended a snapshot.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cause {
    /// The snapshots exceeded their size limit, given in bytes.
    Limit(u64),
    /// The disk was nearly full, and snapshots kept files.
    DiskFull,
}

impl Snapshots {
    /// Creates an empty registry. All snapshots together may keep `size_max` bytes in memory.
    #[must_use]
    pub fn new(size_max: u64) -> Self {
        let (kept, held) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { size_max, kept, held, open: Mutex::default(), moments: CachePadded::default() }
    }

    /// Opens a snapshot of `shards`, which are all shards of the store. `now` returns the store's time and the monotonic
    /// one. Takes the shard locks only if snapshots are rare, or a change takes long.
    pub fn open(
        &self,
        shards: &[Arc<Shard>],
        reads: Reads,
        now: impl FnOnce() -> (u64, Duration),
    ) -> Arc<OpenSnapshot> {
        let all = || shards.iter().map(|shard| shard.log.changes());
        let mut open = self.open.lock();
        let mut number = self.moments.announce();
        let mut spins = 0..SPINS;
        let has_halted = all().all(|changes| {
            while !changes.is_halted() {
                if !changes.is_alert() || spins.next().is_none() {
                    return false;
                }
                std::hint::spin_loop();
            }
            true
        });
        if !has_halted {
            // Halted writers hold their shard locks, and wait for `open`.
            drop(open);
            // No deadlock: other threads hold at most one of these locks, or take them in this order.
            let _guards: Vec<_> = shards.iter().map(|shard| shard.log.lock()).collect();
            open = self.open.lock();
            number = self.moments.announce();
            all().for_each(Changes::alert);
        }
        // No shard changes until `open` is unlocked, so the time and all sequences belong to one moment.
        let (now_ms, opened) = now();
        let end = |changes: &Changes| End {
            last: changes.sequence() - u64::from(mutants::active("snapshot_splits_batch")),
            place: OnceLock::new(),
        };
        let snapshot = Arc::new(OpenSnapshot {
            number,
            ends: all().map(end).collect(),
            now_ms,
            opened,
            reads,
            passed: AtomicU64::new(0),
            passed_key: Mutex::new(None),
            has_ended: AtomicBool::new(false),
            lost: Mutex::default(),
            has_lost: AtomicBool::new(false),
            bytes: AtomicU64::new(0),
        });
        open.by_number.insert(number, Arc::clone(&snapshot));
        snapshot
    }

    /// Calls `f` with each open snapshot that is new to an alert shard, oldest first. The caller has just begun a change.
    #[inline]
    pub(crate) fn each_new(&self, changes: &Changes, f: impl FnMut(&Arc<OpenSnapshot>)) {
        if changes.halt_for(&self.moments) {
            let open = self.open.lock();
            let first = changes.resume(&self.moments);
            open.by_number.range(first..).map(|(_, snapshot)| snapshot).for_each(f);
        }
    }

    /// Closes a snapshot. [`crate::Shard::release_snapshots`] then frees its versions on each shard that has left it.
    pub fn close(&self, snapshot: &OpenSnapshot) {
        {
            let mut open = self.open.lock();
            open.by_number.remove(&snapshot.number);
            if open.by_number.is_empty() && !open.held.is_empty() {
                // No snapshot uses files any more. Their last readers may still have them open.
                open.held.clear();
                self.held.store(0, Ordering::Relaxed);
            }
        }
        self.settle(snapshot);
    }

    fn settle(&self, snapshot: &OpenSnapshot) {
        snapshot.has_ended.store(true, Ordering::Release);
        self.kept.fetch_sub(snapshot.bytes.swap(0, Ordering::AcqRel), Ordering::Relaxed);
    }

    /// Adds `bytes` to the size of a snapshot. If the limit is exceeded, ends the oldest snapshot that may need the rows
    /// of the largest one.
    pub(super) fn charge(&self, snapshot: &OpenSnapshot, bytes: u64) {
        // Update the total first, so that `settle` never subtracts more than was added.
        self.kept.fetch_add(bytes, Ordering::Relaxed);
        snapshot.bytes.fetch_add(bytes, Ordering::AcqRel);
        if !snapshot.is_open() {
            // The snapshot was closed concurrently, and its view is about to be freed.
            self.settle(snapshot);
        }
        if self.kept.load(Ordering::Relaxed) > self.size_max {
            let size = |snapshot: &&Arc<OpenSnapshot>| snapshot.bytes.load(Ordering::Relaxed);
            let largest = self.open.lock().by_number.values().max_by_key(size).map(|it| it.reads);
            self.end_oldest(largest.unwrap_or(Reads::All), Cause::Limit(self.size_max));
        }
    }

    /// Sets the bytes of files on a shard that only snapshots still use.
    pub(crate) fn note_held(&self, shard: u8, bytes: u64) {
        let mut open = self.open.lock();
        let bytes = if open.by_number.is_empty() { 0 } else { bytes };
        open.held.insert(shard, bytes);
        self.held.store(open.held.values().sum(), Ordering::Relaxed);
    }

    fn bytes(&self) -> u64 {
        self.kept.load(Ordering::Relaxed).saturating_add(self.held.load(Ordering::Relaxed))
    }

    /// Ends the oldest snapshot whose reads overlap with `reads`. Returns false if there is none.
    pub(crate) fn end_oldest(&self, reads: Reads, cause: Cause) -> bool {
        let oldest = {
            let mut open = self.open.lock();
            let oldest = open.by_number.values().find(|snapshot| snapshot.reads.overlaps(reads));
            let Some(oldest) = oldest.cloned() else { return false };
            // Its readers must fail before a writer can overlook it.
            oldest.lost.lock().cause = Some(cause);
            oldest.has_lost.store(true, Ordering::Release);
            open.by_number.remove(&oldest.number);
            // Each shard recounts the remaining snapshots' files after it has closed this
            // snapshot's files.
            open.held.clear();
            self.held.store(0, Ordering::Relaxed);
            oldest
        };
        self.settle(&oldest);
        true
    }

    /// Returns the statistics at monotonic time `now`.
    #[must_use]
    pub fn stats(&self, now: Duration) -> SnapshotStats {
        let open = self.open.lock();
        let oldest = open.by_number.values().next();
        SnapshotStats {
            count: open.by_number.len(),
            // The views of closed snapshots may not have been freed yet.
            bytes: if open.by_number.is_empty() { 0 } else { self.bytes() },
            oldest_age: oldest.map(|oldest| now.saturating_sub(oldest.opened)),
            oldest_bytes: oldest.map_or(0, |oldest| oldest.bytes.load(Ordering::Relaxed)),
        }
    }
}

impl OpenSnapshot {
    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    pub(crate) const fn reads(&self) -> Reads {
        self.reads
    }

    /// Returns whether the snapshot reads the keys of a table.
    pub(super) const fn reads_keys(&self, table: u32) -> bool {
        self.reads.includes(table) && !matches!(self.reads, Reads::Places(_))
    }

    /// Returns whether the snapshot is still in use.
    pub(super) fn is_open(&self) -> bool {
        !self.has_ended.load(Ordering::Acquire)
    }

    /// Returns whether the snapshot may still read a row. An iteration over slots never revisits a
    /// slot that it has passed. For a cask table, `slot` is a key hash, and the iteration passes only
    /// whole shards.
    pub(super) fn wants(&self, shard: u8, table: u32, slot: u64) -> bool {
        let slot = slot.min(u32::MAX.into());
        let is_ahead = || u64::from(shard) << 32 | slot >= self.passed.load(Ordering::Acquire);
        self.is_open()
            && self.reads.includes(table)
            && (!matches!(self.reads, Reads::Places(_)) || is_ahead())
    }

    /// Reports that an iteration has read all slots before `slot` on this shard, and all earlier shards.
    pub fn pass(&self, shard: u8, slot: u32) {
        self.passed.store(u64::from(shard) << 32 | u64::from(slot), Ordering::Release);
    }

    /// Reports that an iteration over keys has read all keys up to and including `key`. No-op until writers have saved
    /// a row for the snapshot.
    #[inline]
    pub fn pass_key(&self, key: &[u8], descending: bool) {
        if self.bytes.load(Ordering::Relaxed) > 0 {
            let mut passed = self.passed_key.lock();
            key.clone_into(&mut passed.get_or_insert_with(|| (Vec::new(), descending)).0);
        }
    }

    /// Returns whether the snapshot belongs to an iteration that will not read `key` again.
    pub(super) fn has_passed(&self, key: &[u8]) -> bool {
        let is_behind = |(last, descending): &(Vec<u8>, bool)| match descending {
            true => key >= last.as_slice(),
            false => key <= last.as_slice(),
        };
        matches!(self.reads, Reads::Keys(_))
            && self.passed_key.lock().as_ref().is_some_and(is_behind)
    }

    pub(super) fn forget_table(&self, table: u32) {
        if self.reads.includes(table) {
            self.lost.lock().tables.push(table);
            self.has_lost.store(true, Ordering::Release);
        }
    }

    /// Checks that a table can be read at this snapshot.
    ///
    /// # Errors
    /// [`Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or dropped.
    #[inline]
    pub fn check(&self, table: u32) -> Result<()> {
        if self.has_lost.load(Ordering::Acquire) { self.check_lost(table) } else { Ok(()) }
    }

    #[cold]
    fn check_lost(&self, table: u32) -> Result<()> {
        let lost = self.lost.lock();
        let reason = match lost.cause {
            Some(Cause::Limit(size_max)) => format!(
                "Writers replaced more rows than snapshots may keep, {size_max} bytes: close snapshots sooner, or raise the limit (snapshot_size)"
            ),
            Some(Cause::DiskFull) => crate::error::DISK_FULL.to_owned(),
            None if lost.tables.contains(&table) => {
                "The table was loaded, cleared, renamed or dropped since".to_owned()
            }
            None => return Ok(()),
        };
        Err(Error::SnapshotOver { reason })
    }
}
