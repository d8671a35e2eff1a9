//! Runs [retention](crate::retention) by hand, with or without a running archiver.
//!
//! A dry run makes the same passes on a [`Ledger`] that keeps their changes in memory. Another such run, without a grace
//! period, finds the bytes that wait for their deletion.

use crate::backend::Ledger;
use crate::bucket::Bucket;
use crate::eras::SKEW_MS_MAX;
use crate::error::{Error, Result};
use crate::names::{BASES, LINES, LOG};
use crate::objects::Floor;
use crate::retention::{Retention, ms};
use crate::survey::{Span, Survey};
use crate::time::Time;
use crate::writer::Settings;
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

    /// Retires the objects that no restore within this time needs, and brings back the retired ones that it does need.
    /// A running archiver does the same each hour, with its own time to keep.
    #[must_use]
    pub const fn keep(mut self, time: Duration) -> Self {
        self.keep = Some(time);
        self
    }

    /// Sets the time between the retirement of an object and its deletion. A restore of a retired time that runs for
    /// longer fails. Default: 1 day.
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
    /// The earliest time at which all of those can be deleted.
    pub deletable_at: Option<Time>,
    /// Stored bytes of all other objects.
    pub kept_bytes: u64,
    /// The times that can still be restored.
    pub spans: Vec<Span>,
}

impl Bucket {
    /// Retires and deletes old objects. `progress` gets the deleted bytes, and returns whether to go on.
    ///
    /// # Errors
    /// The errors of a plan for the newest time; [`Error::Options`] if the clock lags; [`Error::Interrupted`].
    pub fn prune(&self, options: &PruneOptions, progress: &dyn Fn(u64) -> bool) -> Result<Pruned> {
        let ledger = Ledger::new(self.backend.clone(), options.is_dry);
        let (mut bucket, goes_on) = (self.sealing_as_writer()?, || progress(ledger.deleted().1));
        bucket.backend = ledger.clone();
        let from_ms = options.keep.map(|keep| self.env.clock.wall_ms().saturating_sub(ms(keep)));
        let keep = options.keep.unwrap_or_default();
        let settings = Settings { keep, grace: options.grace, ..Settings::default() };
        // Without a grace period, the first pass marks, and the second one deletes, even if a full archive has refused
        // the mark. The third one renews the mark if an archiver has withdrawn it meanwhile.
        let (mut retention, mut passed) = (Retention::default(), Ok(()));
        for _ in 0..if options.grace.is_zero() { 3 } else { 1 } {
            let (survey, now_ms) = (Survey::with_retired(&bucket)?, self.env.clock.wall_ms());
            let wanted = survey.floor_to_prune(from_ms, now_ms)?;
            passed = retention.pass_to(wanted, &survey, now_ms, &settings, &goes_on);
            if !goes_on() {
                return Err(Error::Interrupted);
            }
        }
        passed?;

        let waiting = Ledger::new(ledger.clone(), true);
        bucket.backend = waiting.clone();
        let survey = Survey::of(&bucket)?;
        let spans = survey.listing()?.spans;
        survey.floor().map(|floor| survey.sweep(floor, &|| true)).transpose()?;
        let ((deleted_objects, deleted_bytes), retired_bytes) =
            (ledger.deleted(), waiting.deleted().1);
        let mark =
            survey.floors.iter().find(|it| retired_bytes > 0 && Some(it.1) == survey.floor());
        let deletable_at = mark.map(|it| Time::from_ms(it.0.saturating_add(ms(options.grace))));
        let kept_bytes =
            bucket.size_of(LINES, 0)? + bucket.size_of(BASES, 2)? + bucket.size_of(LOG, 2)?;
        Ok(Pruned {
            deleted_objects,
            deleted_bytes,
            retired_bytes,
            deletable_at,
            kept_bytes,
            spans,
        })
    }

    /// Adds up the objects in `dir`, and in `depth` levels of directories below it.
    fn size_of(&self, dir: &str, depth: u32) -> Result<u64> {
        let sizes = self.list(dir)?.into_iter().map(|entry| match entry.size {
            None if depth > 0 => self.size_of(&format!("{dir}/{}", entry.name), depth - 1),
            size => Ok(size.unwrap_or(0)),
        });
        sizes.sum()
    }
}

impl Survey {
    /// Returns the floor that keeps all times from `from_ms` on; by default, the present floor. There may be no archiver
    /// that replaces a lost object, so the newest time must be restorable, and the floor's base must have all its parts.
    fn floor_to_prune(&self, from_ms: Option<u64>, now_ms: u64) -> Result<Option<Floor>> {
        let newest = self.plan(None, None, None)?.time;
        // A mark with an early date would have a short grace period.
        if newest.ms() > now_ms + SKEW_MS_MAX {
            let reason =
                format!("this machine's clock is behind the archive's newest time, {newest}");
            return Err(Error::Options { reason, advice: "correct the clock, and prune again" });
        }
        let wanted = match from_ms {
            Some(from_ms) => self.floor_for(from_ms, now_ms),
            None => self.floor_for(now_ms, now_ms).min(self.floor()),
        };
        let floors = self.bases().map(|base| self.floor_at(base));
        for floor in Vec::from_iter(floors.filter(|it| Some(*it) <= wanted)).into_iter().rev() {
            if self.bucket.has_parts(floor.line, floor.base, self.base(floor.line, floor.base))? {
                return Ok(Some(floor));
            }
        }
        Ok(None)
    }
}
