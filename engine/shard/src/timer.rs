//! The clock that decides about expiry.

use crate::clock_mark::{ClockMark, ClockMarks, LEAD_MIN_MS};
use crate::error::Result;
use slotcask_io::Env;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The clock for expiry. It starts at or after the latest recorded time, and does not change when the wall clock is
/// set.
#[derive(Debug)]
pub struct Timer {
    /// Time of the opening since 1970. It keeps sub-millisecond precision, so that the store's time
    /// does not lag behind the wall clock from which callers compute expiry times.
    pub base: Duration,
    /// Time of the opening on the monotonic clock.
    pub opened: Duration,
    /// The current time in milliseconds since 1970, if the store's owner sets the time explicitly.
    /// The clock is then ignored.
    pub(crate) driven: Option<AtomicU64>,
    /// Milliseconds that a follower has skipped to reach the time of its leader.
    skipped_ms: AtomicU64,
    /// Records how far this clock is ahead of the wall clock.
    pub marks: ClockMarks,
    /// The time for which the store was closed, if this clock omits it. The mark of the last opening then stays.
    pub omitted: Option<Duration>,
}

thread_local! {
    /// Per-thread time override for stores with a driven time. It applies if it is later than the
    /// store's own time.
    static AHEAD_MS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

impl Timer {
    /// Creates a timer from the fields of these names. With `driven`, only [`Timer::advance`] moves the time.
    pub const fn new(
        base: Duration,
        opened: Duration,
        driven: Option<AtomicU64>,
        marks: ClockMarks,
        omitted: Option<Duration>,
    ) -> Self {
        Self { base, opened, driven, skipped_ms: AtomicU64::new(0), marks, omitted }
    }

    /// Sets a driven time. No-op for an earlier time, and for a timer that follows the clock.
    #[inline]
    pub fn advance(&self, time_ms: u64) {
        if let Some(driven) = &self.driven {
            driven.fetch_max(time_ms, Ordering::AcqRel);
        }
    }

    /// Runs `f` with the time of driven stores advanced to `time_ms`, on this thread only.
    pub fn ahead<T>(time_ms: u64, f: impl FnOnce() -> T) -> T {
        struct Restore(u64);
        impl Drop for Restore {
            fn drop(&mut self) {
                AHEAD_MS.set(self.0);
            }
        }
        let _restore = Restore(AHEAD_MS.replace(time_ms));
        f()
    }

    /// The current time in milliseconds since 1970.
    pub fn now_ms(&self, env: &Env) -> u64 {
        crate::one_time::now_ms(|| self.clock_ms(env))
    }

    fn clock_ms(&self, env: &Env) -> u64 {
        if let Some(driven) = &self.driven {
            return driven.load(Ordering::Acquire).max(AHEAD_MS.get());
        }
        self.running_ms(env)
    }

    #[inline]
    fn running_ms(&self, env: &Env) -> u64 {
        self.unskipped_ms(env).saturating_add(self.skipped_ms.load(Ordering::Relaxed))
    }

    #[inline]
    fn unskipped_ms(&self, env: &Env) -> u64 {
        let elapsed = env.clock.monotonic().saturating_sub(self.opened);
        u64::try_from(self.base.saturating_add(elapsed).as_millis()).unwrap_or(u64::MAX)
    }

    /// Moves the time forward to `time_ms`, and records the new lead.
    pub fn skip_to(&self, env: &Env, time_ms: u64) {
        self.skipped_ms
            .fetch_max(time_ms.saturating_sub(self.unskipped_ms(env)), Ordering::Relaxed);
        self.keep_mark(env);
    }

    /// Returns how far this clock is ahead of the wall clock; 0 for a driven time, and up to a second.
    /// The figure is that of the mark, so it stays the same from call to call, and across openings.
    pub fn lead_ms(&self, env: &Env) -> u64 {
        let now = ClockMark { time_ms: self.clock_ms(env), wall_ms: env.clock.wall_ms() };
        if self.driven.is_some() || !now.is_needed() {
            return 0;
        }
        let marked = self.marks.newest().map(ClockMark::lead_ms);
        let marked = marked.filter(|it| it.abs_diff(now.lead_ms()) < 2 * LEAD_MIN_MS);
        Some(marked.unwrap_or(now.lead_ms())).filter(|it| *it > 1000).unwrap_or(0)
    }

    /// Returns how far the store would be ahead of the wall clock, if its time were not driven.
    pub fn undriven_lead_ms(&self, env: &Env) -> u64 {
        self.running_ms(env).saturating_sub(env.clock.wall_ms())
    }

    /// Returns a mark for this moment, if the store needs one.
    fn mark(&self, env: &Env) -> Option<ClockMark> {
        // Read the wall clock last, so that a pause in between cannot look like a lead.
        let mark = ClockMark { time_ms: self.now_ms(env), wall_ms: env.clock.wall_ms() };
        (mark.is_needed() && self.driven.is_none()).then_some(mark)
    }

    /// Updates the mark of a store that is open for writing, if its lead has changed. A failure is only logged: without
    /// the mark, values expire later, and the next call retries.
    pub fn keep_mark(&self, env: &Env) {
        // Read the wall clock first, so that a pause in between cannot look like a step.
        let step = || {
            let mark = ClockMark { wall_ms: env.clock.wall_ms(), time_ms: self.now_ms(env) };
            (mark.is_behind() && self.driven.is_none()).then_some(mark)
        };
        if self.omitted.is_none() {
            self.marks.keep(env, self.base.as_millis() as u64..self.now_ms(env), || {
                self.mark(env).or_else(step)
            });
        }
    }

    /// Gives the store's time to a copy in `root`, whose expiry times depend on it.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn pass_on(&self, env: &Env, root: &Path) -> Result<()> {
        let kept = self.omitted.and(self.marks.newest()).filter(|mark| mark.is_needed());
        let mark = kept.map(|mark| mark.at(self.now_ms(env))).or_else(|| self.mark(env));
        mark.map_or(Ok(()), |mark| mark.create(env, root))
    }
}
