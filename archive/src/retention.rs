//! Removes the objects that no restore within the kept time needs, in two steps.
//!
//! 1. A mark in `retired/` names the oldest base to keep. From then on, no new restore uses anything older.
//! 2. After a grace period, in which running restores end, a later pass deletes the older objects.
//!
//! Each pass plans from a fresh survey, and deletes only below both its own floor and the mark. So a writer that stalls
//! in a pass, and continues much later, still deletes nothing that is needed.

use crate::bucket::Bucket;
use crate::error::Result;
use crate::names::{self, BASES, DONE, GROUP, LOG, LineId, RETIRED};
use crate::objects::Floor;
use crate::survey::{Survey, retired};
use slotcask_format::mutants;

/// Retention always keeps this many bases, so that one damaged base loses nothing.
const BASES_MIN: usize = 2;

impl Survey {
    /// Returns the floor that keeps all times from `from_ms` on. Without an older base there is none: a base that
    /// cannot be read now may still serve those times.
    fn floor_for(&self, from_ms: u64) -> Option<Floor> {
        let bases: Vec<_> = self.chains.iter().rev().flat_map(|chain| &chain.bases).collect();
        let old = bases.iter().take_while(|(.., time_ms)| *time_ms <= from_ms).count();
        if old == 0 {
            return None;
        }
        let needed = usize::from(!mutants::active("retention_drops_needed_base"));
        let first = old.saturating_sub(needed).min(bases.len().saturating_sub(BASES_MIN));
        let (line, base, _) = **bases[first..].iter().min()?;
        Some(Floor { line, base, chunk: self.base(line, base).first })
    }

    /// Runs one pass at `now_ms`. `goes_on` returns false to end it early.
    pub(crate) fn retain(
        &self,
        now_ms: u64,
        (keep_ms, grace_ms): (u64, u64),
        goes_on: &dyn Fn() -> bool,
    ) -> Result<()> {
        let Some(floor) = self.floor_for(now_ms.saturating_sub(keep_ms)) else { return Ok(()) };
        let bucket = &self.bucket;
        if self.floor().is_none_or(|marked| marked < floor) {
            bucket.put(&bucket.seal(retired(now_ms), &floor.encode()))?;
        }
        let ripe =
            self.floors.iter().filter(|(time_ms, _)| time_ms.saturating_add(grace_ms) <= now_ms);
        let Some((time_ms, marked)) = ripe.max_by_key(|(_, floor)| *floor) else { return Ok(()) };
        if self.sweep(floor.min(*marked), goes_on)? {
            let marks = bucket.list_of(RETIRED, names::number)?.into_iter();
            bucket.delete(&Vec::from_iter(marks.filter(|it| it < time_ms).map(retired)))?;
        }
        Ok(())
    }

    /// Deletes all objects before `floor`. Returns false if it ended early.
    fn sweep(&self, floor: Floor, goes_on: &dyn Fn() -> bool) -> Result<bool> {
        let bucket = &self.bucket;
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
        let lines = bucket.line_ids()?.into_iter().filter(|id| *id < floor.line);
        bucket.delete(&Vec::from_iter(lines.map(LineId::object))).map(|()| true)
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
