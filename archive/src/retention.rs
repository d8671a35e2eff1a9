//! Removes the objects that no restore within the kept time needs, in two steps.
//!
//! 1. A mark in `retired/` names the oldest base to keep. From then on, no new restore uses anything older.
//! 2. After a grace period, in which running restores end, a later pass deletes the older objects.
//!
//! Each pass plans from a fresh survey, and deletes only below both its own floor and the mark. So a writer that stalls
//! in a pass, and continues much later, still deletes nothing that is needed. A pass withdraws the marks above its own
//! floor, which undoes a start with too short a time to keep, or with a clock that was ahead. A pause between two lines may
//! be the step of such a clock, so it counts only for a part of the grace period.
//!
//! Before either step gives up a base, the pass [reads](crate::readable) the newest state and the oldest base that stays.

use crate::bucket::Bucket;
use crate::eras::SKEW_MS_MAX;
use crate::error::{Error, Result};
use crate::names::{self, BASES, DONE, GROUP, LOG, LineId, RETIRED};
use crate::objects::{Floor, Kind};
use crate::readable::Reading;
use crate::survey::{Survey, retired};
use crate::time::Time;
use crate::writer::Settings;
use slotcask_format::mutants;
use std::cell::OnceCell;
use std::time::Duration;

/// Retention always keeps this many bases, so that one damaged base loses nothing.
const BASES_MIN: usize = 2;

/// The fewest pauses between lines that make up a grace period.
const PAUSES_MIN: u64 = 4;

pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The state of retention between its passes.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    /// A floor whose mark the archive has refused, and since when on the monotonic clock. Its grace period runs all the
    /// same, because a full archive has no room for a mark.
    unmarked: Option<(Duration, Floor)>,
    /// The wanted floor, the floor of the deletes and the newest base at the last reading, with the floor that it chose.
    read: Option<([Option<Floor>; 3], Option<Floor>)>,
    /// The first lost object of that reading, until retention no longer depends on it.
    pub damage: Option<Error>,
}

impl Retention {
    /// Chooses the floor at `now_ms`, on a survey [with the retired bases](Survey::with_retired). Reads only if the pass
    /// would retire or delete a base, and not twice for the same step. `report` gets new damage, and whether it has
    /// cost the newest state.
    pub(crate) fn choose(
        &mut self,
        survey: &Survey,
        (now_ms, settings): (u64, &Settings),
        goes_on: &dyn Fn() -> bool,
        report: impl FnOnce(&Error, bool),
    ) -> Result<Option<Floor>> {
        let wanted = survey.floor_for(now_ms.saturating_sub(ms(settings.keep)), now_ms);
        let ripe_ms = survey.time_before(now_ms, ms(settings.grace));
        let ripe = survey.floors.iter().filter(|it| it.0 <= ripe_ms).map(|it| it.1).max();
        let ripe = ripe.max(self.overdue(survey, settings));
        let floors = || survey.bases().map(|base| survey.floor_at(base));
        let (oldest, key) = (floors().min(), [wanted, ripe, floors().max()]);
        if wanted <= oldest.max(survey.floor()) && wanted.min(ripe) <= oldest {
            (self.read, self.damage) = (None, None);
            return survey.whole_floor(wanted);
        }
        if let Some((_, floor)) = self.read.filter(|(read, _)| *read == key) {
            return survey.whole_floor(floor);
        }
        let reading = Reading { survey, goes_on, damage: OnceCell::new() };
        // Older bases serve no time that a readable floor cannot, so a full archive may still make room for a new base.
        let (newest, loss) = match reading.newest() {
            Err(loss) if loss.is_loss() => (None, Some(loss)),
            newest => (Some(newest?), None),
        };
        let floor = reading.floor(wanted, newest)?;
        let damage = loss.or(reading.damage.into_inner());
        let known = self.damage.as_ref().map(Error::to_string);
        if let Some(new) =
            damage.as_ref().filter(|it| newest.is_none() || Some(it.to_string()) != known)
        {
            report(new, newest.is_none());
        }
        (self.read, self.damage) = (Some((key, floor)), damage);
        Ok(floor)
    }

    /// The floor without a mark, once its grace period has passed.
    fn overdue(&self, survey: &Survey, settings: &Settings) -> Option<Floor> {
        let (since, floor) = self.unmarked?;
        (survey.bucket.env.clock.monotonic() >= since.saturating_add(settings.grace))
            .then_some(floor)
    }

    /// Returns whether the archive has refused the mark of the last pass.
    pub(crate) const fn lacks_mark(&self) -> bool {
        self.unmarked.is_some()
    }

    /// Runs one pass at `now_ms`. Grace periods have run until `proven_ms`. `goes_on` returns false to end it early.
    pub(crate) fn pass(
        &mut self,
        wanted: Option<Floor>,
        survey: &Survey,
        (now_ms, proven_ms): (u64, u64),
        settings: &Settings,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<()> {
        let (bucket, now) = (&survey.bucket, survey.bucket.env.clock.monotonic());
        let Some(floor) = survey.lowest_floor_from(wanted)? else { return Ok(()) };
        let (marks, void): (Vec<_>, Vec<_>) =
            survey.floors.iter().copied().partition(|(time_ms, marked)| {
                *marked <= floor && *time_ms <= now_ms + SKEW_MS_MAX
            });
        let ripe_ms = survey.time_before(proven_ms, ms(settings.grace));
        let ripe = marks.iter().filter(|(time_ms, _)| *time_ms <= ripe_ms);
        let ripe = ripe.max_by_key(|(_, floor)| *floor);
        let overdue = self.overdue(survey, settings);
        // The deletes come first, because they make room for the mark.
        let swept = wanted.min(ripe.map(|(_, floor)| *floor).max(overdue));
        let swept = swept.map_or(Ok(false), |floor| survey.sweep(floor, goes_on));
        let is_marked = marks.iter().any(|(_, marked)| *marked == floor);
        // One failed put does not show that the archive is full.
        let may_thin = self.unmarked.is_some();
        let marked =
            if is_marked { Ok(()) } else { survey.mark(floor, now_ms, settings, may_thin) };
        let waiting = self.unmarked.filter(|_| overdue.is_none() || !matches!(swept, Ok(true)));
        self.unmarked = marked.is_err().then(|| waiting.unwrap_or((now, floor)));
        bucket.delete(&Vec::from_iter(void.iter().map(|(time_ms, _)| retired(*time_ms))))?;
        if survey.floor() > Some(floor) {
            tracing::info!(
                url = bucket.url(),
                "retired times of the archive can be restored again"
            );
        }
        if let (true, Some((time_ms, _))) = (swept?, ripe) {
            let marks = bucket.list_of(RETIRED, names::number)?.into_iter();
            bucket.delete(&Vec::from_iter(marks.filter(|it| it < time_ms).map(retired)))?;
        }
        marked
    }
}

impl Survey {
    pub(crate) fn floor_at(&self, (line, base, _): (LineId, u64, u64)) -> Floor {
        Floor { line, base, chunk: self.base(line, base).first }
    }

    /// Returns the latest time since which `grace_ms` have passed at `now_ms`, with a limit on each pause between two lines.
    fn time_before(&self, now_ms: u64, grace_ms: u64) -> u64 {
        let lines = self.lines.values().rev().filter(|found| found.line.kind != Kind::TakeOver);
        let (mut at_ms, mut left_ms) = (now_ms, grace_ms);
        for (index, found) in lines.enumerate() {
            let began_ms = found.line.time_ms;
            // The writer of a full archive puts no data, or even no line. That is no pause, or it would never get room.
            let end_ms = found.end_ms().filter(|_| index > 0).unwrap_or(at_ms);
            let pause_ms = at_ms.saturating_sub(end_ms).min(grace_ms / PAUSES_MIN);
            if pause_ms >= left_ms {
                break;
            }
            (at_ms, left_ms) = (end_ms, left_ms - pause_ms);
            let run_ms = end_ms.saturating_sub(began_ms);
            if run_ms >= left_ms {
                break;
            }
            (at_ms, left_ms) = (began_ms, left_ms - run_ms);
        }
        at_ms.saturating_sub(left_ms).min(now_ms.saturating_sub(grace_ms))
    }

    /// The bases of all chains, in the order in which they were archived.
    pub(crate) fn bases(&self) -> impl Iterator<Item = (LineId, u64, u64)> {
        self.chains.iter().rev().flat_map(|chain| chain.bases.iter().copied())
    }

    /// Returns the floor that keeps all times from `from_ms` to `now_ms`. Without an older base there is none: a base
    /// that cannot be read now may still serve those times. After a wrong clock, the times of bases are not in order.
    pub(crate) fn floor_for(&self, from_ms: u64, now_ms: u64) -> Option<Floor> {
        let first_era = self.era_of(self.chains.last()?);
        let (mut is_needed, mut is_old) = (Vec::new(), Vec::new());
        for chain in self.chains.iter().rev() {
            let jumps = || chain.doubts.iter().filter(|doubt| doubt.is_jump);
            for (at, (.., time_ms)) in chain.bases.iter().enumerate() {
                let end_ms =
                    chain.bases.get(at + 1).map_or(chain.to_ms, |next| next.2.saturating_sub(1));
                let (first, last) = (from_ms.max(*time_ms), now_ms.min(end_ms));
                is_needed.push(
                    first <= last && !jumps().any(|it| it.from_ms <= first && last <= it.to_ms),
                );
                // Only the lines of the earlier era prove the jump after a clock that was behind.
                let needs_proof =
                    self.era_of(chain) > first_era && jumps().any(|it| it.to_ms > *time_ms);
                is_old.push(*time_ms <= from_ms && !needs_proof);
            }
        }
        let last = is_old.len().saturating_sub(BASES_MIN);
        let unneeded = is_needed.iter().take(last).take_while(|is_needed| !**is_needed).count();
        let first = is_old[..=unneeded].iter().rposition(|is_old| *is_old)?;
        let first = last.min(first + usize::from(mutants::active("retention_drops_needed_base")));
        self.bases().skip(first).min().map(|base| self.floor_at(base))
    }

    /// Returns the highest floor up to `wanted` whose base has all its parts.
    pub(crate) fn whole_floor(&self, wanted: Option<Floor>) -> Result<Option<Floor>> {
        self.highest_floor(wanted, |it| {
            self.bucket.has_parts(it.line, it.base, self.base(it.line, it.base))
        })
    }

    /// Returns the highest floor up to `wanted` that passes `check`.
    pub(crate) fn highest_floor(
        &self,
        wanted: Option<Floor>,
        check: impl Fn(Floor) -> Result<bool>,
    ) -> Result<Option<Floor>> {
        let floors = self.bases().map(|base| self.floor_at(base));
        for floor in Vec::from_iter(floors.filter(|it| Some(*it) <= wanted)).into_iter().rev() {
            if check(floor)? {
                return Ok(Some(floor));
            }
        }
        Ok(None)
    }

    /// Returns `wanted`, or the next floor above it that no sweep has touched. A sweep deletes bases before their log.
    fn lowest_floor_from(&self, wanted: Option<Floor>) -> Result<Option<Floor>> {
        let floors = self.bases().map(|base| self.floor_at(base));
        for floor in floors.filter(|floor| (wanted..self.floor()).contains(&Some(*floor))) {
            if self.bucket.has_parts(floor.line, floor.base, self.base(floor.line, floor.base))? {
                return Ok(Some(floor));
            }
        }
        Ok(wanted.max(self.floor()))
    }

    /// Puts a mark. If that fails and `may_thin` is set, makes room and tries again.
    fn mark(&self, floor: Floor, now_ms: u64, settings: &Settings, may_thin: bool) -> Result<()> {
        let bucket = &self.bucket;
        let mark = bucket.seal(retired(now_ms), &floor.encode());
        match bucket.put(&mark) {
            Err(_) if may_thin => self.thin(floor).and_then(|()| bucket.put(&mark))?,
            put => put?,
        }
        let oldest_ms =
            |floor| self.bases().find(|it| Some(self.floor_at(*it)) >= floor).map(|it| it.2);
        if let Some((from_ms, to_ms)) =
            oldest_ms(self.floor()).zip(oldest_ms(Some(floor))).filter(|(from, to)| from < to)
        {
            tracing::info!(
                url = bucket.url(), from = %Time::from_ms(from_ms), to = %Time::from_ms(to_ms),
                keep = ?settings.keep, deleted_in = ?settings.grace,
                "retention has retired these times of the archive; until they are deleted, a longer time to keep brings them back"
            );
        }
        Ok(())
    }

    /// Deletes the bases before `floor` that an older base and more log can replace. That loses no time, so it needs no
    /// grace period.
    fn thin(&self, floor: Floor) -> Result<()> {
        for chain in &self.chains {
            let mut kept = chain.bases[0];
            for base in chain.bases[1..].iter().take_while(|base| self.floor_at(**base) < floor) {
                let is_marked =
                    self.floors.iter().any(|(_, marked)| *marked == self.floor_at(*base));
                if !is_marked && self.plan_from(chain, (kept.0, kept.1), base.2).is_ok() {
                    self.bucket.delete_base(base.0, base.1)?;
                } else {
                    kept = *base;
                }
            }
        }
        Ok(())
    }

    /// Deletes the parts that other lines than `own` have left after the last complete base. They may take the room that
    /// the next base needs, and no floor passes them until then.
    pub(crate) fn delete_unfinished(&self, own: Option<LineId>) -> Result<()> {
        for (line, found) in self.lines.iter().rev() {
            // An unreadable `done` may belong to a complete base.
            if Some(*line) != own && self.troubles.iter().all(|(id, _)| id != line) {
                let last = found.bases.last().map(|(number, _)| *number);
                let numbers = self.bucket.list_of(&line.bases(), names::number)?.into_iter();
                numbers
                    .filter(|it| Some(*it) > last)
                    .try_for_each(|it| self.bucket.delete_base(*line, it))?;
            }
            if !found.bases.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Deletes all objects before `floor`. Returns false if it ended early.
    fn sweep(&self, floor: Floor, goes_on: &dyn Fn() -> bool) -> Result<bool> {
        if !self.sweep_records(floor, goes_on)? {
            return Ok(false);
        }
        let lines =
            self.bucket.listing_twice().line_ids()?.into_iter().filter(|id| *id < floor.line);
        self.bucket.delete(&Vec::from_iter(lines.map(LineId::object))).map(|()| true)
    }

    /// As [`Survey::sweep`], but leaves the objects of lines, which would count as lost without a mark.
    pub(crate) fn sweep_records(&self, floor: Floor, goes_on: &dyn Fn() -> bool) -> Result<bool> {
        // A base that a cut listing hides would outlast its log.
        let bucket = &self.bucket.listing_twice();
        let old =
            |dir| bucket.lines_in(dir).map(|ids| ids.into_iter().filter(|id| *id <= floor.line));
        for line in old(BASES)? {
            for number in bucket.list_of(&line.bases(), names::number)? {
                if !goes_on() {
                    return Ok(false);
                }
                if (line, number) < (floor.line, floor.base) {
                    bucket.delete_base(line, number)?;
                }
            }
            if line < floor.line {
                bucket.backend.tidy(&line.bases());
            }
        }
        for line in old(LOG)? {
            let until = if line == floor.line { floor.chunk } else { u64::MAX };
            for group in bucket.groups(line)?.into_iter().filter(|group| *group <= until / GROUP) {
                if !goes_on() {
                    return Ok(false);
                }
                let chunks = bucket.chunks_in(line, group)?.into_iter().map(|(name, _)| name);
                bucket.delete(&Vec::from_iter(
                    chunks.filter(|it| it.number < until).map(|it| it.object()),
                ))?;
                if group < until / GROUP {
                    bucket.backend.tidy(&line.group(group));
                }
            }
            if line < floor.line {
                bucket.backend.tidy(&line.log());
            }
        }
        Ok(true)
    }
}

impl Bucket {
    /// Deletes `done` first, so that no base lacks parts.
    pub(crate) fn delete_base(&self, line: LineId, number: u64) -> Result<()> {
        let dir = line.base(number);
        self.delete(&[format!("{dir}/{DONE}")])?;
        let parts = self.list_of(&dir, names::part)?.into_iter();
        self.delete(&Vec::from_iter(parts.map(|part| line.part(number, part))))?;
        self.backend.tidy(&dir);
        Ok(())
    }
}
