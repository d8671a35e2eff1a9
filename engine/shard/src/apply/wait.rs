//! Backpressure: the conditions under which a writer waits.
//!
//! | state of the log | effect on a writer |
//! | --- | --- |
//! | the active segment can grow | none: it grows ahead of the writers |
//! | no segment is ready | the writer prepares one: a spare, a recycled segment, or one that a checkpoint frees |
//! | the log is over 85 % full (writers may use all segments but two) | a writer of puts pauses; removals pause in the segment that is reserved for them |
//! | other writers wait for the disk | the writer that fills a flush waits for the earlier ones |
//! | the disk is full | the write is refused before it changes anything; deletes may use the last segment |
//!
//! Writers of puts to cask tables also pause while merges are behind ([`super::brake`]). Removals do not: they make
//! merges due, but add little to the disk.

use crate::apply::brake::Owed;
use crate::error::{Error, Result};
use crate::large::Lack;
use crate::shard::{Shard, Upkeep};
use parking_lot::MutexGuard;
use slotcask_log::{PACE_FROM_PERMILLE, Preparation, Refusal};
use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval at which a waiting writer checks whether another thread's upkeep has made room.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// Longest pause of a writer.
const PAUSE_MAX: Duration = Duration::from_micros(1800);
/// Longest pause of a writer while pause time from an earlier flush is still owed. That happens
/// when a few large records fill a flush.
const PAUSE_LATE_MAX: Duration = Duration::from_millis(10);
/// Total pause time of all writers for each flush-sized amount of log, when the log is full.
const PAUSES_MAX: Duration = Duration::from_millis(150);

/// Why a write must wait, or cannot be done.
pub enum WriteBlocked {
    /// The log has no room.
    Log(Refusal),
    /// A fixed table's slot file is full. The fields are the table id and the file's current page
    /// count.
    Slots(u32, u32),
    /// The write succeeded, but the writer must pause because checkpoints or merges are behind. The
    /// flag is true after a put to a cask table.
    Behind(bool),
    /// A large table needs a spill, disk space or a pause.
    Large(Lack),
    /// The write is refused.
    Error(Error),
}

impl From<Refusal> for WriteBlocked {
    fn from(refusal: Refusal) -> Self {
        Self::Log(refusal)
    }
}

impl From<Error> for WriteBlocked {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

/// How long a write may wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Until this time of the store's monotonic clock, or without a limit.
    Until(Option<Duration>),
    /// Do not wait: return [`Error::WouldBlock`].
    None,
}

thread_local! {
    static AVOIDS_DISK: Cell<bool> = const { Cell::new(false) };
}

/// Runs one buffered put to a cask table, or one buffered commit, for a thread that a hanging disk must not stop. If the log
/// has no room, the write returns [`Error::WouldBlock`] and has no effect. It still makes its short pauses.
#[inline]
pub fn without_disk_waits<T>(write: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        #[inline]
        fn drop(&mut self) {
            AVOIDS_DISK.set(self.0);
        }
    }
    let _restore = Restore(AVOIDS_DISK.replace(true));
    write()
}

impl Shard {
    /// Waits without the shard lock until a blocked write can be retried. All reasons to wait are
    /// handled here. `made` is the value of [`Guard::made`](slotcask_log::Guard::made) when the
    /// write was blocked.
    ///
    /// # Errors
    /// Returns [`Error::TimedOut`] or [`Error::WouldBlock`] as `policy` requires, [`Error::DiskFull`] if no space can
    /// be freed, and [`Error::Poisoned`] if the shard has failed. For a refused write, returns the error in `blocked`.
    #[cold]
    pub fn wait(&self, blocked: WriteBlocked, made: u64, policy: WaitPolicy) -> Result<()> {
        let deadline = if let WaitPolicy::Until(deadline) = policy { deadline } else { None };
        match blocked {
            WriteBlocked::Error(error) => Err(error),
            WriteBlocked::Log(Refusal::Poisoned(cause)) => Err(self.poisoned(&cause)),
            WriteBlocked::Log(Refusal::NoSegment)
                if policy == WaitPolicy::None && self.try_grow_log() =>
            {
                Ok(())
            }
            WriteBlocked::Log(..) | WriteBlocked::Slots(..)
                if policy == WaitPolicy::None || AVOIDS_DISK.get() =>
            {
                self.bell.ring();
                Err(Error::WouldBlock)
            }
            // The disk is slower than the writers.
            WriteBlocked::Log(Refusal::QueueFull) => self.wait_for_flush(deadline),
            // The log or the disk is full.
            WriteBlocked::Log(Refusal::NoSegment) => {
                self.flusher.bell.ring();
                self.make_segment(made, deadline)?;
                match self.log.refusal() {
                    // No other thread will prepare a segment.
                    Some(error) if self.lock().made() <= made => {
                        Err(Error::of_log(error, self.id()))
                    }
                    _ => Ok(()),
                }
            }
            WriteBlocked::Large(lack) => self.wait_for_large(lack, policy),
            // The slot file of a fixed table is full.
            WriteBlocked::Slots(table, pages) => self.grow(table, pages, deadline),
            // Checkpoints or merges fall behind: pause before the log or the disk is full.
            WriteBlocked::Behind(wrote_cask) => {
                self.shorten_queue();
                self.pause(wrote_cask);
                Ok(())
            }
        }
    }

    /// Grows the log for a non-blocking writer. Returns false if the log cannot grow, or if another
    /// thread holds the upkeep lock.
    fn try_grow_log(&self) -> bool {
        let Some(_upkeep) = self.upkeep.try_lock() else { return false };
        self.check_open().is_ok() && self.log.try_grow().unwrap_or(false)
    }

    fn wait_for_flush(&self, deadline: Option<Duration>) -> Result<()> {
        let next = self.log.durable() + 1;
        if self.lock().last_sequence() < next {
            // All records are flushed, so the queue has room again.
            return Ok(());
        }
        match self.wait_durable(next, deadline) {
            Err(Error::TimedOut { .. }) => Err(Error::TimedOut { accepted: false }),
            result => result,
        }
    }

    /// Waits briefly for queued flushes, if they delay writers who wait for the disk. A failed flush poisons the shard,
    /// so the next call gets the error.
    fn shorten_queue(&self) {
        if let Some(last) = self.log.delaying_waiters().filter(|_| !AVOIDS_DISK.get()) {
            let _ = self.log.wait_durable(last, Some(self.env.clock.monotonic() + PAUSE_LATE_MAX));
        }
    }

    /// Prepares a log segment, taking checkpoints if necessary. No-op if the log has made room since `made_before` was
    /// read.
    ///
    /// # Errors
    /// [`Error::DiskFull`] if no space can be freed, [`Error::TimedOut`] if another thread's upkeep takes too long.
    pub(crate) fn make_segment(&self, made_before: u64, deadline: Option<Duration>) -> Result<()> {
        // A running checkpoint may prepare segments long before it ends.
        let is_made = || self.lock().made() > made_before;
        let Some(mut upkeep) = self.upkeep_unless(is_made, deadline)? else { return Ok(()) };
        self.make_segment_held(&mut upkeep, deadline).or_else(|error| {
            let has_room =
                || self.log.prepare().is_ok_and(|it| !matches!(it, Preparation::AtLimit));
            self.merge_for_space(error, deadline, has_room)
        })
    }

    /// Like [`Shard::make_segment`], for a caller that holds the upkeep lock.
    pub(crate) fn make_segment_held(
        &self,
        upkeep: &mut MutexGuard<'_, Upkeep>,
        deadline: Option<Duration>,
    ) -> Result<()> {
        // While the disk has no room for a segment, leave freed space to segments instead of reserving it for merges.
        if !self.log.is_refused() {
            self.keep_reserve(upkeep);
        }
        let mut refused = None;
        // Try twice, because another writer may take the segment that the checkpoint frees.
        for _ in 0..2 {
            match self.log.prepare() {
                Ok(Preparation::Made | Preparation::Enough) => return Ok(()),
                Ok(Preparation::AtLimit) => {}
                Err(error) if error.is_out_of_resources() => refused = Some(error),
                Err(error) => return Err(Error::of_log(error, self.id())),
            }
            if refused.is_some()
                && upkeep.checkpoints_idle >= 1
                && !self.checkpoint_would_free(upkeep)
            {
                break;
            }
            self.checkpoint(upkeep, &mut || self.between())?;
        }
        let mut prepared = self.log.prepare();
        while matches!(&prepared, Err(error) if error.is_out_of_resources())
            && (self.give_up_retired() || self.give_up_held_files())
        {
            prepared = self.log.prepare();
        }
        match prepared {
            Ok(Preparation::Made | Preparation::Enough) => Ok(()),
            Ok(Preparation::AtLimit) => match refused {
                Some(error) => Err(Error::of_log(error, self.id())),
                None => Ok(()),
            },
            // The disk is full: free space by merges.
            Err(error)
                if error.is_out_of_resources() && self.reclaim_segment(upkeep, deadline)? =>
            {
                Ok(())
            }
            Err(error) => Err(Error::of_log(error, self.id())),
        }
    }

    /// Grows the slot file of a table, unless it already has more than `pages` pages. The check
    /// compares pages, not free slots, because a batch may need several slots.
    fn grow(&self, table: u32, pages: u32, deadline: Option<Duration>) -> Result<()> {
        let has_grown = || {
            let mut guard = self.lock();
            guard.state().table(table).is_none_or(|table| table.room().allocated_pages > pages)
        };
        // A running merge may grow the table before it ends.
        let Some(_upkeep) = self.upkeep_unless(has_grown, deadline)? else { return Ok(()) };
        loop {
            match self.grow_tables(&[table]) {
                Err(error) if self.makes_room(&error) => {}
                grown => return grown.map(drop),
            }
        }
    }

    /// Takes the upkeep lock. Returns `None` if `is_done` shows that another thread did the job first.
    ///
    /// # Errors
    /// [`Error::TimedOut`] at the deadline. [`Error::Closed`] if the store was closed: its
    /// directory may then belong to another process.
    pub(crate) fn upkeep_unless(
        &self,
        is_done: impl Fn() -> bool,
        deadline: Option<Duration>,
    ) -> Result<Option<MutexGuard<'_, Upkeep>>> {
        loop {
            let left = deadline.map(|deadline| deadline.saturating_sub(self.env.clock.monotonic()));
            let wait = left.map_or(CHECK_INTERVAL, |left| left.min(CHECK_INTERVAL));
            if let Some(upkeep) = self.upkeep.try_lock_for(wait) {
                self.check_open()?;
                return Ok((!is_done()).then_some(upkeep));
            }
            if is_done() {
                return Ok(None);
            }
            if left.is_some_and(|left| left.is_zero()) {
                return Err(Error::TimedOut { accepted: false });
            }
        }
    }

    /// Pauses a writer briefly, to avoid a later stall of all writers. All writers pause while
    /// checkpoints are behind; writers to cask tables also pause while merges are behind. Called
    /// once for each flush-sized amount of log, and then by later writers until the owed pause time
    /// is used up.
    fn pause(&self, wrote_cask: bool) {
        if !self.options.background {
            return;
        }
        let pause = self.pause_for_log().max(self.pause_for_merges(wrote_cask));
        if !pause.is_zero() {
            metrics::histogram!("slotcask_write_pause_seconds").record(pause.as_secs_f64());
            std::thread::sleep(pause);
        }
    }

    /// Returns this writer's pause for a nearly full log.
    fn pause_for_log(&self) -> Duration {
        let rest = 1000 - PACE_FROM_PERMILLE;
        let over = self.log.fill_permille().saturating_sub(PACE_FROM_PERMILLE).min(rest);
        let left = self.pause_owed_us.swap(0, Ordering::Relaxed);
        if over == 0 {
            return Duration::ZERO;
        }
        let (share, anew) = (f64::from(over) / f64::from(rest), self.log.take_pace_anew());
        let (time, is_late) = match left {
            // The pause is due once for each flush, not whenever a writer comes here for another reason.
            0 if !anew => return Duration::ZERO,
            0 => (PAUSES_MAX.mul_f64(share * share) * self.log.pace_weight(), false),
            left => (Duration::from_micros(left), anew || self.pause_late.load(Ordering::Relaxed)),
        };
        self.pause_late.store(is_late, Ordering::Relaxed);
        let pause = Owed { time, is_late }.pause();
        let left = (time - pause).as_micros() as u64;
        if left > 0 {
            self.pause_owed_us.store(left, Ordering::Relaxed);
            self.log.owe_pace();
        }
        pause
    }

    /// Returns this writer's pause for merges that are behind.
    fn pause_for_merges(&self, wrote_cask: bool) -> Duration {
        if self.log.behind_permille() == 0 {
            return Duration::ZERO;
        }
        if !wrote_cask {
            // Leave the pause to a writer of a cask table.
            self.log.owe_pace();
            return Duration::ZERO;
        }
        let (guard, mut brake) = (self.lock(), self.brake.lock());
        let bytes = brake.written(&guard.state_ref().usage, guard.end_place().0);
        drop(guard);
        let owed = brake.fill(self.env.clock.monotonic(), bytes, self.log.config());
        if !owed.time.is_zero() {
            // The other writers pause too.
            self.log.owe_pace();
        }
        owed.pause()
    }
}

impl Owed {
    /// The part that one write pays.
    fn pause(self) -> Duration {
        self.time.min(if self.is_late { PAUSE_LATE_MAX } else { PAUSE_MAX })
    }
}
