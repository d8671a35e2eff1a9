//! Lets time pass while a store is closed, although the store's time is ahead of the wall clock.
//!
//! The store's time never goes back, so one write under a clock that was ahead leaves the store ahead of the corrected
//! clock. The store then records the difference, its *lead*, and the next opening adds the lead to the wall clock. A
//! store that agrees with the wall clock has no mark, and writes none.
//!
//! A mark that is *behind* records a forward step of the wall clock. It adds no time, and stays, because the next opening
//! skips that step: an archiver could otherwise not tell that it has happened.
//!
//! The mark is the name of an empty file, so a rename updates it atomically and needs no free space.

use crate::error::Result;
use parking_lot::Mutex;
use slotcask_format::file_name::{clock_mark, parse_clock_mark};
use slotcask_format::mutants;
use slotcask_io::{Env, OpenMode};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Smaller leads, and smaller changes of a lead, are not recorded.
pub(crate) const LEAD_MIN_MS: u64 = 250;
/// Smaller forward steps of the wall clock are not recorded.
const LAG_MIN_MS: u64 = 5000;
/// The start of 2001. An earlier wall clock was never set, so its readings do not measure time across a restart.
const WALL_MIN_MS: u64 = 978_307_200_000;
/// A wall clock that has made up all but this fraction of the lead has caught up with the store.
const CAUGHT_UP_FRACTION: u64 = 64;

/// The store's time and the wall clock at one moment, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockMark {
    /// The store's time.
    pub time_ms: u64,
    /// The wall clock.
    pub wall_ms: u64,
}

impl ClockMark {
    pub(crate) const fn lead_ms(self) -> u64 {
        self.time_ms.saturating_sub(self.wall_ms)
    }

    /// True if the wall clock was set forward while the store was open.
    #[must_use]
    pub const fn is_behind(self) -> bool {
        self.wall_ms.saturating_sub(self.time_ms) > LAG_MIN_MS
    }

    const fn offset_ms(self) -> i64 {
        self.wall_ms.wrapping_sub(self.time_ms).cast_signed()
    }

    /// Returns a mark with the same lead, at `time_ms` if that is later.
    pub(crate) fn at(self, time_ms: u64) -> Self {
        let time_ms = time_ms.max(self.time_ms);
        Self { time_ms, wall_ms: time_ms - self.lead_ms() }
    }

    /// True if a store must record this mark.
    #[must_use]
    pub const fn is_needed(self) -> bool {
        self.lead_ms() >= LEAD_MIN_MS && self.wall_ms >= WALL_MIN_MS
    }

    fn path(self, root: &Path) -> PathBuf {
        root.join(clock_mark(self.time_ms, self.wall_ms))
    }

    /// Returns the time of a store that has recorded `floor_ms`, and is opened when the wall clock shows `wall`.
    ///
    /// A wall clock that has caught up may have been behind, and set right since. Adding the lead would then expire
    /// values early and for good, so the store drops its lead.
    pub(crate) fn resume(self, floor_ms: u64, wall: Duration) -> Duration {
        let floor = Duration::from_millis(floor_ms.max(self.time_ms));
        let margin = Duration::from_millis(self.lead_ms() / CAUGHT_UP_FRACTION);
        if wall + margin >= floor || mutants::active("closed_time_stands") {
            return floor.max(wall);
        }
        floor.max(wall + Duration::from_millis(self.lead_ms()))
    }

    /// Durably creates this mark in the directory of a store.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn create(self, env: &Env, root: &Path) -> Result<()> {
        let path = self.path(root);
        if env.disk.stat(&path)?.is_none() {
            env.disk.open(&path, OpenMode::Create)?.sync()?;
        }
        Ok(env.disk.sync_dir(root)?)
    }
}

/// The marks in the directory of a store. A crash or a replaced copy may leave several; the newest counts.
#[derive(Debug)]
pub struct ClockMarks {
    root: PathBuf,
    /// The lead that the store had before this opening.
    pub found_lead_ms: u64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Oldest first.
    marks: Vec<ClockMark>,
    /// The last update failed, and was logged.
    has_failed: bool,
}

impl ClockMarks {
    /// Finds the marks in `root`.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn read(env: &Env, root: &Path) -> Result<Self> {
        let entries = env.disk.list(root)?;
        let found = entries.iter().filter_map(|entry| parse_clock_mark(&entry.name));
        let mut marks: Vec<_> =
            found.map(|(time_ms, wall_ms)| ClockMark { time_ms, wall_ms }).collect();
        marks.sort_unstable();
        let found_lead_ms = marks.last().map_or(0, |mark| mark.lead_ms());
        let state = Mutex::new(State { marks, has_failed: false });
        Ok(Self { root: root.to_owned(), found_lead_ms, state })
    }

    /// Returns the mark that counts.
    #[must_use]
    pub fn newest(&self) -> Option<ClockMark> {
        self.state.lock().marks.last().copied()
    }

    /// Removes all marks.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn clear(&self, env: &Env) -> Result<()> {
        let marks = &mut self.state.lock().marks;
        if marks.is_empty() { Ok(()) } else { self.replace(env, marks, None) }
    }

    /// Stores the mark that `now` returns, if it differs from the last one. `time` is the store's time since its opening.
    /// A failure is only logged.
    pub(crate) fn keep(
        &self,
        env: &Env,
        time: Range<u64>,
        now: impl FnOnce() -> Option<ClockMark>,
    ) {
        let mut state = self.state.lock();
        let wanted = now();
        let is_current = match (&state.marks[..], wanted) {
            ([], None) => true,
            // A mark from the future has a time that this opening has reset.
            ([kept], None) => kept.is_behind() && kept.time_ms <= time.end,
            ([kept], Some(wanted)) => {
                kept.offset_ms().abs_diff(wanted.offset_ms()) < LEAD_MIN_MS
                    && (!kept.is_behind() || kept.time_ms >= time.start)
            }
            _ => false,
        };
        if is_current {
            return;
        }
        let replaced = self.replace(env, &mut state.marks, wanted);
        if let (Err(error), false) = (&replaced, state.has_failed) {
            tracing::warn!(%error, "could not record how far the store's time is ahead of the clock");
        }
        state.has_failed = replaced.is_err();
    }

    /// Makes `wanted` the only mark, or removes all marks.
    fn replace(
        &self,
        env: &Env,
        marks: &mut Vec<ClockMark>,
        wanted: Option<ClockMark>,
    ) -> Result<()> {
        let root = &self.root;
        while marks.len() > usize::from(wanted.is_some()) {
            env.disk.remove(&marks[0].path(root))?;
            marks.remove(0);
        }
        match (marks.first(), wanted) {
            (Some(old), Some(new)) => env.disk.rename(&old.path(root), &new.path(root))?,
            (None, Some(new)) => new.create(env, root)?,
            _ => {}
        }
        *marks = wanted.into_iter().collect();
        Ok(env.disk.sync_dir(root)?)
    }
}
