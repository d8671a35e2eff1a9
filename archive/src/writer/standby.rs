//! Checks that a source in standby can read its archive, so that an operator learns of a wrong key before a promotion.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::writer::Writer;
use parking_lot::Mutex;
use std::time::Duration;

/// Limits of the time between two checks. It doubles while the archive is empty or fails.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A check that has succeeded is repeated too, because the leader may get a new key.
const PAUSE_AFTER_SUCCESS: Duration = Duration::from_secs(600);

impl Bucket {
    /// Returns whether a writer has begun this archive.
    ///
    /// # Errors
    /// Errors of the back end, and of keys that do not fit the newest line.
    pub fn has_writer(&self) -> Result<bool> {
        let Some(newest) = self.line_ids()?.pop() else { return Ok(false) };
        match self.line(newest) {
            Err(error) if !error.is_loss() => Err(error),
            _ => Ok(true),
        }
    }
}

/// The checks of one archiver in standby.
#[derive(Debug, Default)]
pub struct Standby(Mutex<LastCheck>);

#[derive(Debug, Default)]
struct LastCheck {
    /// Its time on the monotonic clock.
    at: Duration,
    pause: Duration,
    error: Option<Error>,
}

impl Standby {
    /// Reads the newest line if a check is due.
    pub fn step(&self, writer: &Writer) {
        let (leads, mut last) = (writer.leads(), self.0.lock());
        if leads {
            *last = LastCheck::default();
        }
        if leads || writer.now() < last.at + last.pause {
            return;
        }
        let (longer, had_error) =
            ((last.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX), last.error.is_some());
        drop(last);
        let found = writer.bucket.has_writer().and_then(|exists| {
            writer.state.lock().has_seen |= exists;
            if exists { Ok(true) } else { writer.check_may_begin().map(|()| false) }
        });
        let pause = match &found {
            Ok(true) => PAUSE_AFTER_SUCCESS,
            Err(error) if !had_error => {
                let url = writer.bucket.url();
                tracing::warn!(url, %error, "the archive would stop if this server became the leader");
                PAUSE_MIN
            }
            _ => longer,
        };
        *self.0.lock() = LastCheck { at: writer.now(), pause, error: found.err() };
    }

    /// The error of the last check.
    #[must_use]
    pub fn error(&self) -> Option<Error> {
        self.0.lock().error.clone()
    }
}
