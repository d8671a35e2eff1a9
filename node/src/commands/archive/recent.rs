//! Restores of a time that the archive does not have, or not yet.
//!
//! Silence does not prove that a store was idle: its archiver may be cut off. Only a later chunk does, and a running
//! archiver uploads one at least once a minute. So a restore waits for as long as that chunk can still be on time.

use crate::archive::now;
use crate::errors::Failure;
use crate::logging::complain;
use crate::text::shell_word;
use slotcask::archive::parts::writer::Settings;
use slotcask::archive::{Error, Time};
use std::time::{Duration, Instant};

/// The usual time until a write is uploaded. A restore waits for it without a notice.
const UPLOAD_MS: u64 = 3000;

/// The time by which the chunk of an idle store may be late.
const MARGIN: Duration = Duration::from_secs(15);

/// The limits of the pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The longest time between two chunks of an archiver whose interval is at most a minute.
fn silence_max() -> Duration {
    Settings::default().idle_interval + MARGIN
}

/// Returns for how many more milliseconds a chunk with the time `at` is expected.
fn wait_ms(at: Time, newest: Time, now: Time) -> u64 {
    let due_ms = newest.ms().saturating_add(silence_max().as_millis() as u64);
    if at > now { 0 } else { due_ms.max(at.ms() + UPLOAD_MS).saturating_sub(now.ms()) }
}

/// Repeats `restore` while the upload of its time is expected. The error for a time that the archive lacks has the
/// command for the nearest one.
pub fn once_uploaded<T>(mut restore: impl FnMut() -> Result<T, Error>) -> Result<T, Failure> {
    let (began, mut has_told) = (Instant::now(), false);
    loop {
        let (result, now) = (restore(), now());
        let Err(Error::OutOfRange { at, before, after }) = result else { return Ok(result?) };
        let Some(nearest) = before.or(after) else { return Ok(result?) };
        let arguments = std::env::args_os().map(|it| it.to_string_lossy().into_owned());
        let (command, left_ms) = (command_for(arguments, nearest), wait_ms(at, nearest, now));
        if after.is_some() || left_ms == 0 || began.elapsed() > silence_max() {
            let mut failure = Failure::from(Error::OutOfRange { at, before, after });
            if after.is_none() && at <= now {
                failure.what += ", because no upload shows whether the store had changed by then";
                failure.help += ". If the server has an --archive-interval above a minute, this time arrives with its next upload";
            }
            failure.help += &format!(". Run `{command}`");
            return Err(failure);
        }
        if now.ms() >= at.ms() + UPLOAD_MS && !std::mem::replace(&mut has_told, true) {
            complain(
                &format!(
                    "the archive ends at {nearest}: waiting up to {} s for its next upload",
                    left_ms.div_ceil(1000)
                ),
                &format!(
                    "any write to the server ends the wait. If the server is gone, run `{command}`"
                ),
            );
        }
        // The pauses grow, because each attempt surveys the whole archive.
        let pause = (began.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX);
        std::thread::sleep(pause.min(Duration::from_millis(left_ms)));
    }
}

/// Returns a command line with `time` as the value of its `--at`.
fn command_for(mut arguments: impl Iterator<Item = String>, time: Time) -> String {
    let mut words = Vec::new();
    while let Some(word) = arguments.next() {
        let is_time = word.starts_with("--at=") || word == "--at" && arguments.next().is_some();
        words.push(if is_time { format!("--at {time}") } else { shell_word(&word) });
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_waits_only_while_a_chunk_is_due() {
        let wait = |at: u64, now: u64| {
            wait_ms(Time::from_ms(at * 1000), Time::from_ms(0), Time::from_ms(now * 1000)) / 1000
        };
        assert_eq!(wait(20, 30), 45, "an idle store");
        assert_eq!(wait(70, 80), 0, "a silent archiver");
        assert_eq!(wait(500, 501), 2, "a server that has just started");
        assert_eq!(wait(40, 30), 0, "the future");
    }
}
