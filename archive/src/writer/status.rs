//! The status of an archiver.

use crate::error::Error;
use crate::names::LineId;
use crate::time::Time;
use crate::writer::Writer;
use std::time::Duration;

/// An upload that takes longer counts as a stall, although its request may still succeed.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The state of an archiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// The store or member does not lead, so another one writes the archive.
    Standby,
    /// The archiver looks for the end of the archive.
    Starting,
    /// The archiver uploads the base without which its log restores nothing.
    FirstBase,
    /// The archive follows the store.
    Archiving,
    /// Requests or reads fail or hang, and are repeated.
    Stalled,
    /// The archiver may not write to this archive. The error says what to do.
    Refused,
}

impl Phase {
    /// The name in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Starting => "starting",
            Self::FirstBase => "first_base",
            Self::Archiving => "archiving",
            Self::Stalled => "stalled",
            Self::Refused => "refused",
        }
    }
}

/// The status of an archiver.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Status {
    /// The archive.
    pub url: String,
    /// The state of the archiver.
    pub phase: Phase,
    /// The archiver is refused because the archive belongs to another store, copy or cluster.
    pub is_replaced: bool,
    /// The archiver has found no archive, and has begun one. A wrong URL or a missing mount has the same effect.
    pub is_new: bool,
    /// The line that it writes.
    pub line: Option<LineId>,
    /// The newest time that the archive is known to restore.
    pub restorable: Option<Time>,
    /// The age of `restorable`. While that is unknown, the time for which this store has led. `None` in standby.
    pub age: Option<Duration>,
    /// The time of the newest base.
    pub base: Option<Time>,
    /// Bytes of disk that the store spends on log that is not uploaded.
    pub backlog_bytes: u64,
    /// Stored bytes of the chunks and bases that this archiver has uploaded.
    pub uploaded_bytes: u64,
    /// Number of failed steps.
    pub failures: u64,
    /// How often the log could not be continued. The times up to the next base cannot be restored.
    pub gaps: u64,
    /// The error of the last step, or else that of the last pass of checks and retention, such as a damaged
    /// object. A failed pass does not change the phase, because uploads go on.
    pub error: Option<Error>,
}

impl Writer {
    /// Returns the status, without any request.
    #[must_use]
    pub fn status(&self) -> Status {
        let (now_ms, leads) = (self.source.now_ms(), self.leads());
        let state = self.state.lock();
        let waited = state.step_began.map(|began| self.now().saturating_sub(began));
        let silence =
            waited.filter(|waited| *waited > SILENCE_MAX).map(|waited| Error::Unavailable {
                action: "write to",
                url: self.bucket.url().to_owned(),
                reason: format!("there has been no answer for {} s", waited.as_secs()),
                advice: "check the service or the disk, and the connection to it",
            });
        let error = state
            .log_error
            .clone()
            .or(silence)
            .or_else(|| state.base_error.clone())
            .or_else(|| state.run.as_ref()?.base_failure.clone())
            .filter(|_| leads);
        let base = state.run.as_ref().and_then(|run| run.base);
        let phase = match (&error, &state.run) {
            _ if !leads => Phase::Standby,
            (Some(error), _) if error.is_refusal() => Phase::Refused,
            (Some(_), _) => Phase::Stalled,
            (None, None) => Phase::Starting,
            (None, Some(_)) if base.is_none() => Phase::FirstBase,
            (None, Some(_)) => Phase::Archiving,
        };
        let restorable_ms = state.restorable_ms.filter(|_| leads);
        let age_ms = now_ms.saturating_sub(restorable_ms.unwrap_or(state.since_ms));
        Status {
            url: self.bucket.url().to_owned(),
            phase,
            is_replaced: state.is_replaced && matches!(error, Some(Error::Taken { .. })),
            is_new: state.is_new,
            line: state.run.as_ref().map(|run| run.line),
            restorable: restorable_ms.map(Time::from_ms),
            age: leads.then(|| Duration::from_millis(age_ms)),
            base: base.map(|base| Time::from_ms(base.time_ms)),
            backlog_bytes: state.backlog_bytes,
            uploaded_bytes: state.uploaded_bytes,
            failures: state.failures,
            gaps: state.gaps,
            error: error.or_else(|| state.upkeep_error.clone().filter(|_| leads)),
        }
    }
}
