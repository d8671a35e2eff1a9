//! Finds the times that a clock which was set back has made doubtful.
//!
//! A writer whose clock is behind the archive's end begins a new **era**, with a base. It cannot know which of the two
//! clocks is wrong, so no era hides the times of another. Instead, a chain gives up two kinds of times:
//!
//! - those at which a line of another era ran too;
//! - a **jump**: a pause between two of its lines in which a line of another era ran. The clock has skipped that pause,
//!   so the store may have changed in it.

use crate::error::Error;
use crate::names::LineId;
use crate::survey::{Chain, Span, Survey};
use crate::time::Time;

/// Clocks that differ by at most this many milliseconds count as the same clock.
pub(crate) const SKEW_MS_MAX: u64 = 5000;

/// Times that a chain restores only with `--line`, including both ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Doubt {
    pub from_ms: u64,
    pub to_ms: u64,
    pub is_jump: bool,
    /// The line of another era that ran in these times.
    other: LineId,
}

impl Survey {
    /// Gives each line the number of its era.
    pub(crate) fn find_eras(&mut self) {
        let mut newest = 0;
        for id in Vec::from_iter(self.lines.keys().copied()) {
            let found = &self.lines[&id];
            newest += u32::from(id.begins_era() && !found.is_empty());
            let parent = found.line.parent.and_then(|parent| self.lines.get(&parent));
            let era = parent.map_or(newest, |parent| parent.era);
            self.lines.entry(id).and_modify(|found| found.era = era);
        }
    }

    pub(crate) fn era_of(&self, chain: &Chain) -> u32 {
        self.lines[&chain.head()].era
    }

    /// Returns the doubtful times of a chain, ordered by their starts.
    pub(crate) fn doubts_of(&self, chain: &Chain) -> Vec<Doubt> {
        let others = self.lines.iter().filter(|(_, found)| found.era != self.era_of(chain));
        let runs = Vec::from_iter(others.filter_map(|(other, found)| {
            let (from_ms, to_ms) = (found.line.time_ms, found.end_ms()?);
            Some(Doubt { from_ms, to_ms, is_jump: false, other: *other })
        }));
        let mut doubts = Vec::from_iter(chain.links.windows(2).filter_map(|pair| {
            let from_ms = self.lines[&pair[0].0].end_ms()? + 1;
            let to_ms = self.lines[&pair[1].0].line.time_ms.checked_sub(1)?;
            let run = runs.iter().find(|run| run.from_ms.max(from_ms) <= run.to_ms.min(to_ms))?;
            Some(Doubt { from_ms, to_ms, is_jump: true, ..*run })
        }));
        doubts.extend(runs);
        doubts.sort_by_key(|doubt| doubt.from_ms);
        doubts
    }

    /// Returns the refusal of a doubtful time.
    pub(crate) fn doubt_at(&self, chain: &Chain, at: Time) -> Option<Error> {
        let doubt = chain.doubts.iter().find(|it| (it.from_ms..=it.to_ms).contains(&at.ms()))?;
        let mut links = chain.links.iter().map(|(id, _)| *id);
        let own = links.find(|id| self.lines[id].end_ms() >= Some(at.ms())).unwrap_or(chain.head());
        Some(Error::Options {
            reason: format!(
                "a clock was set back, so the lines {} and {} disagree about the times around {at}",
                own.min(doubt.other),
                own.max(doubt.other)
            ),
            advice: "restore the newest time, or a time that `slotcask archive list` shows, or name the line whose clock was right with --line",
        })
    }
}

impl Chain {
    /// Returns the parts of `span` that are not doubtful.
    pub(crate) fn certain_parts(&self, mut span: Span) -> Vec<Span> {
        let mut parts = Vec::new();
        for doubt in &self.doubts {
            if let Some(before_ms) = doubt.from_ms.checked_sub(1) {
                parts.push(Span { to: span.to.min(Time::from_ms(before_ms)), ..span });
            }
            span.from = span.from.max(Time::from_ms(doubt.to_ms + 1));
        }
        parts.push(span);
        parts.retain(|part| part.from <= part.to);
        parts
    }
}
