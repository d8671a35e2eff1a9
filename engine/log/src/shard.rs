//! The log of a shard, and the state that the shard lock protects.

use crate::changes::Changes;
use crate::commit::{Commit, WaitError};
use crate::config::{LogConfig, LogIdent};
use crate::error::{Cause, LogError, Result};
use crate::files::Files;
use crate::filled::Filled;
use crate::guard::Guard;
use crate::history;
use crate::keeping::Keeps;
use crate::lock_order::Held;
use crate::open_flush::{OpenFlush, Place};
use crate::reader::{Holds, Hooks, Recent, SequenceMap};
use crate::segments::{Maintenance, Prepared};
use crate::stream::Stream;
use crate::wave::{Membership, Waves};
use crossbeam::utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use slotcask_format::checksum::Seed;
use slotcask_format::manifest::{DataFileState, ManifestState};
use slotcask_io::Env;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// Number of spins on a contended shard lock before the thread sleeps. They take a few microseconds
/// in total.
const LOCK_SPINS: u32 = 100;

/// Wakes the shard's thread to look for work.
type Kick = Box<dyn Fn() + Send + Sync>;

/// Returns the current time in milliseconds since 1970.
type Time = Box<dyn Fn() -> u64 + Send + Sync>;

/// The log of one shard, with the shard lock and the state `S` that it protects. All methods may be called from any
/// thread.
pub struct ShardLog<S> {
    pub(crate) env: Env,
    pub(crate) ident: LogIdent,
    pub(crate) config: LogConfig,
    pub(crate) record_seed: Seed,
    pub(crate) locked: Mutex<Locked<S>>,
    pub(crate) changes: CachePadded<Changes>,
    pub(crate) commit: Commit,
    pub(crate) chain: Mutex<Chain>,
    pub(crate) written: Mutex<Written>,
    pub(crate) maintenance: Mutex<Maintenance>,
    /// Highest manifest record known to be durable. Flush headers carry it.
    pub(crate) manifest_sequence: AtomicU64,
    /// How full the log is, in thousandths of the part that writers may fill.
    pub(crate) fill: AtomicU32,
    /// Backlog of other work, such as merges, in thousandths of its limit.
    pub(crate) behind: AtomicU32,
    /// Tells the next writer to pause. While the log is nearly full or background work lags, this flag is set each time
    /// the log grows by the size of one flush.
    pub(crate) pace_due: AtomicBool,
    /// True if `pace_due` was set because the log grew, and not by [`ShardLog::owe_pace`].
    pub(crate) pace_anew: AtomicBool,
    /// Size of the last flush that set `pace_anew`, in usual flushes.
    pub(crate) pace_weight: AtomicU32,
    /// Writers fill large flushes; see [`crate::stream`].
    pub(crate) is_streaming: AtomicBool,
    /// Flushes keep their usual size until this time of the monotonic clock, in microseconds.
    pub(crate) small_until_us: AtomicU64,
    pub(crate) kick: OnceLock<Kick>,
    /// Called when writers have filled a flush.
    pub(crate) on_full: OnceLock<Kick>,
    pub(crate) time: OnceLock<Time>,
    pub(crate) files: Arc<Files>,
    /// Maps sequences to segments, for readers.
    pub(crate) trail: Mutex<SequenceMap>,
    pub(crate) recent: Recent,
    pub(crate) holds: Arc<Holds>,
    pub(crate) hooks: Hooks,
    /// The guards that keep segments beyond the history limit.
    pub(crate) keeps: Arc<Keeps>,
    pub(crate) retained: crate::retention::Retained,
    /// A thread waits for the log's own flush role, in order to begin waves.
    pub(crate) awaits_waves: AtomicBool,
    /// Set once the log flushes in waves. They then have the flush role, and `commit` only keeps the durable cursor.
    pub(crate) waves: OnceLock<Arc<Waves<S>>>,
}

/// The data that the shard lock protects.
pub(crate) struct Locked<S> {
    pub state: S,
    pub writer: Writer,
}

/// The end of the log, where records are appended.
pub(crate) struct Writer {
    pub next_sequence: u64,
    pub epoch: u32,
    pub open_flush: Option<OpenFlush>,
    /// The open flush is full at this size, unless a single batch is larger.
    pub flush_size: usize,
    pub stream: Stream,
    pub queue: VecDeque<OpenFlush>,
    pub queued_bytes: usize,
    /// A flush is being written, or could not be written.
    pub is_writing: bool,
    /// Position of the next flush in the active segment.
    pub place: Place,
    pub prepared: VecDeque<Prepared>,
    /// Segments that hold flushes, oldest first, with their first sequences.
    pub placed: VecDeque<(u64, u64)>,
    /// End of the last flush, for each segment but the active one.
    pub ends: BTreeMap<u64, u64>,
    /// The open files, which also hold the memory images of the flushes.
    pub files: Arc<Files>,
    /// Log position: bytes appended since opening, with each finished segment counted at its full
    /// size. Used to schedule checkpoints.
    pub position: u64,
    /// Last sequence whose flush is followed by another flush (written or queued). The later flush
    /// proves to recovery that the sequence is durable.
    pub proven: u64,
    /// A write was refused for lack of a segment, and no room has been made since.
    pub turned_away: bool,
    /// The log was resumed, and accepts no record yet; see [`crate::closing`].
    pub is_dormant: bool,
    /// The shard's thread sleeps longer than the flush interval, so the next write must wake it.
    pub is_resting: bool,
    /// Full size of a segment in bytes.
    pub segment_size: u64,
    /// Minimum size of prepared segments and of the next opening's spare. Every flush must fit in this size, because
    /// the next opening may have to rewrite the last flush.
    pub step: u64,
    /// Size of the largest refused flush that waits for a file to grow; 0 if there is none.
    pub wanted: usize,
    /// Number of times that room was made for writers.
    pub made: u64,
    /// Set once the log flushes in waves.
    pub wave: Option<Membership>,
    /// See [`Guard::pin`].
    pub is_pinned: bool,
}

/// Data of the previous flush that the next header needs. Only the holder of the flush role locks it.
#[derive(Debug)]
pub(crate) struct Chain {
    pub previous: u64,
    pub time_floor_ms: u64,
    /// Number of the manifest record that the flush names.
    pub manifest_named: u64,
    /// The time of the flush that the restart repeats. Its records keep that time, because restores choose them by it.
    pub repeated_ms: Option<u64>,
    pub filled: Filled,
}

/// Statistics of the flushes since the opening.
#[derive(Debug, Default)]
pub(crate) struct Written {
    pub flushes: u64,
    pub bytes: u64,
    /// By segment: the end of its last flush, and the checksum of that flush's header.
    pub lasts: BTreeMap<u64, (u64, u64)>,
}

/// A segment that a checkpoint removes from the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeavingSegment {
    /// Generation of the segment.
    pub generation: u64,
    /// Offset after the segment's last flush.
    pub end: u64,
    /// Header checksum of the segment's last flush. `None` if that flush was written before the log
    /// was opened.
    pub checksum: Option<u64>,
}

/// Status of a log.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct LogStatus {
    /// Last sequence appended.
    pub last_sequence: u64,
    /// Highest durable sequence.
    pub durable_sequence: u64,
    /// Newest epoch.
    pub epoch: u32,
    /// Generation of the active segment.
    pub segment: u64,
    /// Bytes of log in use; recovery has to read them.
    pub used_bytes: u64,
    /// Maximum bytes in use before writers stop.
    pub capacity_bytes: u64,
    /// Segment files on disk, spares included.
    pub segment_files: u64,
    /// Bytes of segments that are kept only as history.
    pub history_bytes: u64,
    /// Log position: bytes appended since opening, with each finished segment counted at its full
    /// size.
    pub position: u64,
    /// Flushes since the opening.
    pub flushes: u64,
    /// Bytes flushed since the opening.
    pub flushed_bytes: u64,
    /// Number of the newest checkpoint.
    pub checkpoint: u64,
    /// Cause of the poisoning, if the shard is poisoned.
    pub poisoned: Option<Cause>,
    /// Why no segment could be prepared, if the last attempt failed.
    pub refused: Option<LogError>,
}

impl<S> ShardLog<S> {
    /// Takes the shard lock.
    #[inline]
    pub fn lock(&self) -> Guard<'_, S> {
        let locked = self.locked.try_lock().unwrap_or_else(|| self.lock_patiently());
        Guard { log: self, locked, _held: Held::new() }
    }

    /// Takes the shard lock if it is free.
    #[inline]
    pub fn try_lock(&self) -> Option<Guard<'_, S>> {
        self.locked.try_lock().map(|locked| Guard { log: self, locked, _held: Held::new() })
    }

    /// Spins before sleeping: most holders release the lock sooner than a sleeping thread could wake.
    #[cold]
    fn lock_patiently(&self) -> MutexGuard<'_, Locked<S>> {
        let spin = |_| {
            std::hint::spin_loop();
            if self.locked.is_locked() { None } else { self.locked.try_lock() }
        };
        (0..LOCK_SPINS).find_map(spin).unwrap_or_else(|| self.locked.lock())
    }

    /// The changes of the state, for readers without the lock.
    #[inline]
    #[must_use]
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Store, shard and directory of the log.
    #[must_use]
    pub fn ident(&self) -> &LogIdent {
        &self.ident
    }

    /// Sizes of the log.
    #[must_use]
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Highest durable sequence.
    #[inline]
    #[must_use]
    pub fn durable(&self) -> u64 {
        self.commit.durable()
    }

    /// Cause of the poisoning, if the shard is poisoned.
    #[must_use]
    pub fn poison_cause(&self) -> Option<Cause> {
        self.commit.poison_cause()
    }

    /// Returns [`LogError::Poisoned`] if the log has failed.
    pub(crate) fn check_poison(&self) -> Result<()> {
        self.poison_cause().map_or(Ok(()), |cause| Err(LogError::Poisoned { cause }))
    }

    /// Poisons the shard: from now on, writes and waits for sequences that are not yet durable fail with `cause`. With
    /// waves, this holds for all shards.
    pub fn poison(&self, cause: impl Into<Cause>) {
        let cause = cause.into();
        if !slotcask_format::mutants::active("poison_forgets") {
            self.commit.poison(&cause);
            self.waves.get().inspect(|waves| waves.poison(&cause));
            // Logged last, because a subscriber may panic.
            tracing::error!(shard = self.ident.shard, %cause, "shard poisoned: reopen the store after fixing the cause");
        }
    }

    /// Waits until `sequence` is durable, and flushes if no other thread does. `deadline` is a time of the
    /// environment's monotonic clock.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] when the log has failed, [`LogError::TimedOut`] when the deadline has passed.
    pub fn wait_durable(&self, sequence: u64, deadline: Option<Duration>) -> Result<()> {
        let now = || self.env.clock.monotonic();
        let waited = match self.waves.get() {
            Some(waves) => waves.wait(self, sequence, deadline),
            None => {
                let waited = self.commit.wait(sequence, deadline, now, || self.flush_once());
                self.files.images().settle();
                waited
            }
        };
        waited.map_err(|error| match error {
            WaitError::Poisoned(cause) => LogError::Poisoned { cause },
            WaitError::TimedOut => LogError::TimedOut,
        })
    }

    /// Returns whether another thread will probably make the accepted `sequence` durable soon.
    #[must_use]
    pub fn is_flush_coming(&self, sequence: u64) -> bool {
        match self.waves.get() {
            Some(waves) => waves.is_flush_coming(self, sequence),
            None => self.commit.is_flush_coming(sequence),
        }
    }

    /// Wakes `waker` when `sequence` is durable or the log fails. Returns false, without registering, if either has
    /// already happened.
    #[must_use]
    pub fn register(&self, sequence: u64, waker: &Waker) -> bool {
        let pending = self.commit.register(sequence, waker);
        if pending {
            self.kick();
        }
        pending
    }

    /// Waits until all records appended so far are durable.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] if the log has failed.
    pub fn sync(&self) -> Result<()> {
        let last = self.lock().last_sequence();
        self.wait_durable(last, None)?;
        self.files.images().release_large();
        Ok(())
    }

    /// Sets the function that wakes the shard's thread. Only the first call has an effect.
    pub fn set_kick(&self, kick: impl Fn() + Send + Sync + 'static) {
        let _ = self.kick.set(Box::new(kick));
    }

    /// Sets a function that runs under the shard lock when writers have filled a flush. Only the first call has an
    /// effect.
    pub fn set_on_full(&self, on_full: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_full.set(Box::new(on_full));
    }

    /// Sets the expiry clock, in milliseconds since 1970. Flushes and checkpoints record its time.
    /// Only the first call has an effect. Until then the log uses the wall clock, which may jump.
    pub fn set_time(&self, now_ms: impl Fn() -> u64 + Send + Sync + 'static) {
        let _ = self.time.set(Box::new(now_ms));
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.time.get().map_or_else(|| self.env.clock.wall_ms(), |now_ms| now_ms())
    }

    /// Wakes the shard's thread to look for work.
    pub fn kick(&self) {
        if let Some(kick) = self.kick.get() {
            kick();
        }
    }

    /// How full the log is, in thousandths of the part that writers may fill.
    #[inline]
    #[must_use]
    pub fn fill_permille(&self) -> u32 {
        self.fill.load(Ordering::Relaxed)
    }

    /// Backlog of other work as set by [`ShardLog::set_behind`], in thousandths.
    #[inline]
    #[must_use]
    pub fn behind_permille(&self) -> u32 {
        self.behind.load(Ordering::Relaxed)
    }

    /// Sets the backlog of other work, such as merges. While it is above 0, [`ShardLog::take_pace`] throttles writers
    /// as in a nearly full log.
    pub fn set_behind(&self, permille: u32) {
        self.behind.store(permille, Ordering::Relaxed);
    }

    /// Open files that records can be read from.
    #[must_use]
    pub fn files(&self) -> &Arc<Files> {
        &self.files
    }

    /// If `offset` of a segment lies in a flush that is not on disk yet, appends up to `len` bytes from that offset to
    /// `out`. Returns false otherwise.
    pub fn read_unflushed(
        &self,
        generation: u64,
        offset: u64,
        len: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        let mut copy = |bytes: &[u8]| out.extend_from_slice(&bytes[..len.min(bytes.len())]);
        !self.files.is_flushed(generation, offset)
            && self.files.images().read(generation, offset, &mut copy).is_some()
    }

    /// Returns true if the calling writer should pause. While the log is over 85 % full or background work lags, this
    /// happens each time the log grows by the size of one flush.
    #[inline]
    pub fn take_pace(&self) -> bool {
        self.pace_due.load(Ordering::Relaxed) && self.pace_due.swap(false, Ordering::Relaxed)
    }

    /// Returns whether the growth of the log has triggered a pause since the last call. A pause requested through
    /// [`ShardLog::owe_pace`] does not count.
    pub fn take_pace_anew(&self) -> bool {
        self.pace_anew.swap(false, Ordering::Relaxed)
    }

    /// Number of usual flushes for which the present pause is due.
    #[must_use]
    pub fn pace_weight(&self) -> u32 {
        self.pace_weight.load(Ordering::Relaxed)
    }

    /// Makes the next call of [`ShardLog::take_pace`] return true.
    pub fn owe_pace(&self) {
        self.pace_due.store(true, Ordering::Relaxed);
    }

    /// Generation of the active segment.
    #[must_use]
    pub fn segment(&self) -> u64 {
        self.locked.lock().writer.place.generation
    }

    /// Returns the bytes of the log's segments and spares. Each segment before the active one
    /// counts with its full size.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        let spares: u64 = self.lock_maintenance().spares.iter().map(|spare| spare.len).sum();
        let writer = &self.locked.lock().writer;
        let prepared: u64 = writer.prepared.iter().map(|segment| segment.len).sum();
        spares + prepared + writer.used_bytes(self.config.segment_size) + writer.place.room() as u64
    }

    /// Current status of the log.
    #[must_use]
    pub fn status(&self) -> LogStatus {
        let (checkpoint, segment_files, history, refused) = {
            let maintenance = self.lock_maintenance();
            let (state, refused) = (&maintenance.state, maintenance.refused.clone());
            (state.checkpoint, maintenance.files(), history::own_count(state), refused)
        };
        let (flushes, flushed_bytes) = {
            let written = self.written.lock();
            (written.flushes, written.bytes)
        };
        let guard = self.locked.lock();
        LogStatus {
            last_sequence: guard.writer.next_sequence - 1,
            durable_sequence: self.durable(),
            epoch: guard.writer.epoch,
            segment: guard.writer.place.generation,
            used_bytes: guard.writer.used_bytes(self.config.segment_size),
            capacity_bytes: self.config.capacity(),
            segment_files,
            history_bytes: history as u64 * self.config.segment_size,
            position: guard.writer.position,
            flushes,
            flushed_bytes,
            checkpoint,
            poisoned: self.poison_cause(),
            refused,
        }
    }

    /// A copy of the manifest state.
    #[must_use]
    pub fn manifest_state(&self) -> ManifestState {
        self.lock_maintenance().state.clone()
    }

    /// Bytes of the last manifest record. Each record holds the whole state.
    #[must_use]
    pub fn manifest_record_size(&self) -> u64 {
        self.lock_maintenance().manifest.record_size
    }

    /// Returns the data files in the manifest. Much cheaper than copying the whole state if the
    /// store has many tables.
    #[must_use]
    pub fn data_files(&self) -> Vec<DataFileState> {
        self.lock_maintenance().state.data.clone()
    }
}

impl Writer {
    /// True if all records are on disk, and the last flush with records is followed by another. The next opening then
    /// has no records to write again.
    pub(crate) fn is_settled(&self) -> bool {
        self.queue.is_empty()
            && !self.is_writing
            && self.open_flush.as_ref().is_none_or(|open| open.count == 0)
            && self.proven + 1 == self.next_sequence
    }

    /// Returns the size of the log, from the start of the oldest segment to the position of the
    /// next flush.
    pub(crate) fn used_bytes(&self, segment_size: u64) -> u64 {
        let full = self.placed.len().saturating_sub(1) as u64 * segment_size;
        full + self.place.offset
    }
}

impl<S> fmt::Debug for ShardLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardLog").field("ident", &self.ident).finish_non_exhaustive()
    }
}
