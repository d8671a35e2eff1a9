//! Tells a moved volume from the clone of one whose writer still runs.
//!
//! Both have the writer's identity, and look as after a crash. So a source that finds its last line written from another
//! place watches that line first. A running writer extends it, even if its store is idle.

use crate::names::LineId;
use crate::writer::Settings;
use std::time::Duration;

/// The observation of a line that another place has written.
#[derive(Debug)]
pub(super) struct Watch {
    line: LineId,
    /// The number of the line's next chunk, at the first look and at the last one.
    first: u64,
    next: u64,
    /// From this time on the monotonic clock, the line counts as ended.
    until: Duration,
}

/// The state of a watched line's writer.
pub(super) enum Sign {
    Running,
    /// The watch needs this much more time.
    Unknown(Duration),
    Ended,
}

impl Settings {
    /// Time for a running writer to repeat a failed put.
    pub(super) fn margin(&self) -> Duration {
        self.idle_interval / 4
    }

    /// Time within which a running writer extends its line.
    pub(super) fn watch_time(&self) -> Duration {
        self.idle_interval + self.interval + self.margin()
    }
}

impl Watch {
    /// Notes that `line` ends before the chunk `next`, and that its writer knew of the chunks below `confirmed`.
    pub(super) fn look(
        watch: &mut Option<Self>,
        (line, next, confirmed): (LineId, u64, u64),
        settings: &Settings,
        now: Duration,
    ) -> Sign {
        let until = now + settings.watch_time();
        watch.take_if(|watch| watch.line != line);
        let watch = watch.get_or_insert(Self { line, first: next, next, until });
        // One new chunk may be the late put of a dead writer. Only a running one can have seen its confirmation.
        if confirmed > watch.first {
            return Sign::Running;
        }
        if next > watch.next {
            (watch.next, watch.until) = (next, until);
        }
        watch.until.checked_sub(now).map_or(Sign::Ended, Sign::Unknown)
    }

    /// Prolongs the watch after an outage, which may have silenced the other writer too.
    pub(super) fn note_outage(&mut self, settings: &Settings, now: Duration) {
        self.until = self.until.max(now + settings.margin());
    }
}
