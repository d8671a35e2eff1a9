//! Runs the passes that check the newest time, and that remove old objects.
//!
//! Passes also run while puts fail, and even without a line, because only they make room in a full archive.

use crate::error::{Error, Result};
use crate::names::LineId;
use crate::readable::twice;
use crate::retention::Retention;
use crate::survey::Survey;
use crate::writer::Writer;
use std::time::Duration;

/// The schedule of the passes. Its times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// Bases that will never be complete, and whose parts are still to be deleted.
    abandoned: Vec<(LineId, u64)>,
    retention: Retention,
    due: Duration,
    /// The pause after the last pass, if that has failed.
    pause: Duration,
    /// Since when uploads fail.
    stalled_at: Option<Duration>,
    /// The line and the stall during the last pass.
    line: Option<LineId>,
    stall: Stall,
}

/// For how long uploads have failed.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Stall {
    #[default]
    None,
    Brief,
    Lasting,
}

impl Upkeep {
    /// Asks for a pass that deletes the parts of a base.
    pub(super) fn abandon(&mut self, line: LineId, number: u64) {
        self.abandoned.push((line, number));
        self.due = Duration::ZERO;
    }

    /// Runs a pass if one is due. A base that makes progress goes first.
    pub(super) fn step(&mut self, writer: &Writer, has_upload: bool) {
        let (now, settings, url) = (writer.now(), &writer.settings, writer.bucket.url());
        let (line, is_stalled) = {
            let state = writer.state.lock();
            (state.own_line(), state.log_error.is_some() || state.base_error.is_some())
        };
        self.stalled_at = is_stalled.then(|| self.stalled_at.unwrap_or(now));
        let stall = match self.stalled_at {
            None => Stall::None,
            Some(at) if now < at + settings.idle_interval => Stall::Brief,
            Some(_) => Stall::Lasting,
        };
        let is_due =
            now >= self.due || line != self.line || (stall != self.stall && stall != Stall::Brief);
        let Some(line) = line.filter(|_| is_due && (is_stalled || !has_upload)) else { return };
        (self.line, self.stall) = (Some(line), stall);
        let (error, every) = (self.pass(writer, line).err(), settings.retain_every);
        if matches!(error, Some(Error::Interrupted)) {
            self.due = Duration::ZERO;
            return;
        }
        if let Some(error) = &error {
            tracing::error!(url, %error, "the checks and the retention of the archive fail");
            // The pauses grow, because a pass makes many requests.
            self.pause = (self.pause * 2).clamp(every / 720, every / 12);
        } else if !std::mem::take(&mut self.pause).is_zero() {
            tracing::info!(url, "the checks and the retention of the archive work again");
        }
        // A repeat mends no damage, and the status keeps it until the next pass.
        let is_failure = error.as_ref().is_some_and(|error| !error.is_loss());
        self.due = writer.now() + if is_failure { self.pause } else { every };
        let mut state = writer.state.lock();
        state.failures += u64::from(error.is_some());
        state.upkeep_error = error;
    }

    fn pass(&mut self, writer: &Writer, line: LineId) -> Result<()> {
        // Refused deletes must not prevent the check.
        self.delete_abandoned(writer).and(self.check_and_retain(writer, line))
    }

    fn delete_abandoned(&mut self, writer: &Writer) -> Result<()> {
        while let Some((line, number)) = self.abandoned.last() {
            writer.bucket.delete_base(*line, *number)?;
            self.abandoned.pop();
        }
        Ok(())
    }

    fn check_and_retain(&mut self, writer: &Writer, line: LineId) -> Result<()> {
        let base_wanted_ms = writer.state.lock().base_wanted_ms;
        let survey = Survey::with_retired(&writer.bucket)?;
        // Only the newest writer may retire anything. The log writer ends an older line.
        if survey.lines.keys().next_back() != Some(&line) {
            let own = survey.troubles.into_iter().find(|(id, _)| *id == line);
            return own.map_or(Ok(()), |(_, error)| Err(error));
        }
        // The other store may be the right one, whose objects have appeared after this one began empty.
        survey.check_unmixed()?;
        let run = writer.state.lock().run_of(line).cloned();
        if run.as_ref().is_some_and(|run| run.base.is_some()) {
            match twice(|| survey.plan(None, Some(line), None)) {
                Err(error @ Error::Unavailable { .. }) => return Err(error),
                Err(loss) => {
                    writer.note_loss(line, &loss);
                    return Err(loss);
                }
                Ok(_) => {}
            }
        }
        if self.stall == Stall::Lasting {
            survey.delete_unfinished(run.map(|run| run.line))?;
        }
        let goes_on = || writer.state.lock().own_line() == Some(line);
        // Bases run on this thread too, and must not wait for a long reading.
        let reads_on = || goes_on() && writer.state.lock().base_wanted_ms == base_wanted_ms;
        let report = |damage: &Error, is_lost| match is_lost {
            true => writer.note_loss(line, damage),
            false => _ = writer.want_base(),
        };
        let (began_ms, settings) = (writer.source.now_ms(), &writer.settings);
        let floor = self.retention.choose(&survey, (began_ms, settings), &reads_on, report)?;
        self.retention.pass(
            floor,
            &survey,
            (writer.source.now_ms(), began_ms),
            settings,
            &goes_on,
        )?;
        self.retention.damage.clone().map_or(Ok(()), Err)
    }
}
