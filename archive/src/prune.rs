//! Runs [retention](crate::retention) by hand, with or without a running archiver.
//!
//! A dry run makes the same passes on a [`Ledger`] that keeps their changes in memory.
//!
//! This machine's clock may be ahead, so the time to keep and the grace period count only up to the archive's newest time.

use crate::backend::Ledger;
use crate::bucket::Bucket;
use crate::eras::SKEW_MS_MAX;
use crate::error::{Error, Result};
use crate::names::{self, BASES, LINES, LOG, LineId};
use crate::objects::Floor;
use crate::readable::Reading;
use crate::retention::{Retention, ms};
use crate::survey::{Span, Survey};
use crate::time::Time;
use crate::writer::Settings;
use std::cell::OnceCell;
use std::time::Duration;

/// Options for pruning an archive.
#[derive(Debug, Clone, Copy)]
pub struct PruneOptions {
    keep: Option<Duration>,
    grace: Duration,
    is_dry: bool,
}

impl Default for PruneOptions {
    fn default() -> Self {
        Self { keep: None, grace: Settings::default().grace, is_dry: false }
    }
}

impl PruneOptions {
    /// Deletes the objects that were retired a day ago, and retires no others.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Retires the objects that no restore within this time before the archive's end needs, and brings back the retired
    /// ones that it does need. A running archiver does the same each hour, with its own time to keep.
    #[must_use]
    pub const fn keep(mut self, time: Duration) -> Self {
        self.keep = Some(time);
        self
    }

    /// Sets the time between the retirement of an object and its deletion. A restore of a retired time that runs for
    /// longer fails. It passes only while an archiver uploads. Default: 1 day.
    #[must_use]
    pub const fn grace(mut self, time: Duration) -> Self {
        self.grace = time;
        self
    }

    /// Only reports the result, and changes nothing.
    #[must_use]
    pub const fn dry_run(mut self, yes: bool) -> Self {
        self.is_dry = yes;
        self
    }
}

/// The result of pruning an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pruned {
    /// Number of deleted objects.
    pub deleted_objects: u64,
    /// Their stored bytes.
    pub deleted_bytes: u64,
    /// Stored bytes of the retired objects that wait for the end of their grace period.
    pub retired_bytes: u64,
    /// The time that the archive must reach before all of those can be deleted.
    pub deletable_at: Option<Time>,
    /// Stored bytes of all other objects.
    pub kept_bytes: u64,
    /// The times that can still be restored, if no older object is lost.
    pub spans: Vec<Span>,
}

impl Bucket {
    /// Retires and deletes old objects. `progress` gets the deleted bytes, and returns whether to go on.
    ///
    /// # Errors
    /// The errors of reading the newest state; [`Error::Options`] if the clock lags; [`Error::Interrupted`].
    pub fn prune(&self, options: &PruneOptions, progress: &dyn Fn(u64) -> bool) -> Result<Pruned> {
        let ledger = Ledger::new(self.first_look(false), options.is_dry);
        let (mut bucket, goes_on) = (self.sealing_as_writer()?, || progress(ledger.deleted().1));
        bucket.backend = ledger.clone();
        // Without a grace period, the first pass marks, and the second one deletes. The third one renews the mark if an
        // archiver has withdrawn it meanwhile.
        let (mut passed, mut wanted) = (Ok(()), None);
        for pass in 0..if options.grace.is_zero() { 3 } else { 1 } {
            let survey = Survey::with_retired(&bucket)?;
            passed = survey
                .prune_once(options, (&mut wanted, pass == 0), &goes_on)
                .map_err(|it| after(it, &ledger))?;
            if !goes_on() {
                return Err(Error::Interrupted);
            }
            bucket = survey.bucket;
        }
        passed.map_err(|it| after(it, &ledger))?;

        let survey = Survey::of(&bucket)?;
        let (spans, (deleted_objects, deleted_bytes)) = (survey.outline(), ledger.deleted());
        // No run with these options deletes anything from its own floor on.
        let [kept_bytes, retired_bytes] = bucket.sizes_around(survey.floor().min(wanted))?;
        let mark =
            survey.floors.iter().find(|it| retired_bytes > 0 && Some(it.1) == survey.floor());
        let deletable_at = mark.map(|it| Time::from_ms(it.0.saturating_add(ms(options.grace))));
        Ok(Pruned {
            deleted_objects,
            deleted_bytes,
            retired_bytes,
            deletable_at,
            kept_bytes,
            spans,
        })
    }

    /// Adds up the objects that `floor` keeps, and those before it.
    fn sizes_around(&self, floor: Option<Floor>) -> Result<[u64; 2]> {
        let mut sizes = [0; 2];
        let mut add = |size: u64, is_retired: &dyn Fn(Floor) -> bool| {
            sizes[usize::from(floor.is_some_and(is_retired))] += size;
        };
        for entry in self.list(LINES)? {
            if let (Ok(line), Some(size)) = (entry.name.parse::<LineId>(), entry.size) {
                add(size, &|floor| line < floor.line);
            }
        }
        for line in self.lines_in(BASES)? {
            for number in self.list_of(&line.bases(), names::number)? {
                let size = self.list(&line.base(number))?.iter().filter_map(|it| it.size).sum();
                add(size, &|floor| (line, number) < (floor.line, floor.base));
            }
        }
        for line in self.lines_in(LOG)? {
            for group in self.groups(line)? {
                for (chunk, size) in self.chunks_in(line, group)? {
                    add(size, &|floor| (line, chunk.number) < (floor.line, floor.chunk));
                }
            }
        }
        Ok(sizes)
    }
}

/// Adds the deletes so far to the error of a request.
fn after(mut error: Error, ledger: &Ledger) -> Error {
    if let (Error::Unavailable { reason, .. }, (count @ 1.., bytes)) =
        (&mut error, ledger.deleted())
    {
        *reason += &format!(" ({count} objects with {bytes} bytes were deleted before that)");
    }
    error
}

impl Survey {
    /// Runs one pass. The inner error is that of a refused mark, which the next pass may have room for. The first
    /// pass chooses the floor in `chosen`, and the later ones may only lower it.
    fn prune_once(
        &self,
        options: &PruneOptions,
        (chosen, is_first): (&mut Option<Floor>, bool),
        goes_on: &dyn Fn() -> bool,
    ) -> Result<Result<()>> {
        // There may be no archiver that replaces a lost object, so the newest time must be restorable.
        let (newest, now_ms) = (self.plan(None, None, None)?.time, self.bucket.env.clock.wall_ms());
        // A mark with an early date would have a short grace period.
        if newest.ms() > now_ms + SKEW_MS_MAX {
            let reason =
                format!("this machine's clock is behind the archive's newest time, {newest}");
            return Err(Error::Options { reason, advice: "correct the clock, and prune again" });
        }
        let (PruneOptions { keep, grace, .. }, end_ms) = (*options, newest.ms().min(now_ms));
        let wanted = match keep {
            Some(keep) => self.floor_for(end_ms.saturating_sub(ms(keep)), now_ms),
            None => self.floor_for(now_ms, now_ms).min(self.floor()),
        };
        let wanted =
            if is_first { self.readable_floor(wanted, goes_on)? } else { wanted.min(*chosen) };
        *chosen = wanted;
        let settings = Settings { keep: keep.unwrap_or_default(), grace, ..Settings::default() };
        let times = (now_ms, if grace.is_zero() { now_ms } else { end_ms });
        let mut retention = Retention::default();
        match retention.pass(wanted, self, times, &settings, goes_on) {
            Err(Error::Unavailable { action, url, reason, mut advice })
                if retention.lacks_mark() =>
            {
                if !grace.is_zero() {
                    advice = "check the permission to put objects. If the archive is full, prune with --now, which needs no room";
                } else if let Some(floor) = wanted {
                    self.sweep_records(floor, goes_on)?;
                }
                Ok(Err(Error::Unavailable { action, url, reason, advice }))
            }
            passed => passed.map(Ok),
        }
    }

    /// Lowers `wanted` until its base, and a restore of the newest time, can be read.
    fn readable_floor(
        &self,
        wanted: Option<Floor>,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<Option<Floor>> {
        if self.bases().all(|base| Some(self.floor_at(base)) >= wanted) {
            return self.whole_floor(wanted);
        }
        let reading = Reading { survey: self, goes_on, damage: OnceCell::new() };
        reading.floor(wanted, Some(reading.newest()?))
    }
}
