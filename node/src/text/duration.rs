//! Durations on the command line.

use slotcask::archive::Time;
use std::time::Duration;

/// Parses a duration as [`Time::parse_duration`] does.
///
/// # Errors
/// Examples, if the text is invalid.
pub fn parse(text: &str) -> Result<Duration, String> {
    Time::parse_duration(text).ok_or_else(|| {
        "a number with its unit, from ms to weeks, such as 500ms, 30s, 1h30m, 7d or \"2 weeks\""
            .to_owned()
    })
}

/// Like [`parse`], but a number without a unit counts seconds.
///
/// # Errors
/// As [`parse`].
pub fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
    seconds.map_or_else(|| parse(text), Ok)
}

/// Like [`parse`], for a limit that `0` turns off. Other options need `0s`, because there it may mean "at once".
///
/// # Errors
/// As [`parse`].
pub fn parse_time_limit(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { parse(text) }
}
