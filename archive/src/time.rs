//! Times of an archive, and their text.

use chrono::{DateTime, NaiveDateTime, SecondsFormat};
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A moment on the clock of the archived store, with a precision of one millisecond. It is displayed in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

/// Why a text is no time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidTime {
    /// A date and time without a zone.
    #[error("the time has no zone: add Z for UTC, or an offset such as +02:00")]
    NoZone,
    /// A time before 1970.
    #[error("the time lies before 1970")]
    TooEarly,
    /// Any other text.
    #[error(
        "give a time such as 2026-12-19T14:01:00Z, 2026-12-19T15:01+01:00, or \"10 minutes ago\""
    )]
    Malformed,
}

/// Units of relative times: their names, and their milliseconds.
const UNITS: [(&[&str], u64); 6] = [
    (&["ms", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "week", "weeks"], 604_800_000),
];

impl Time {
    /// The time at `ms` milliseconds since 1970.
    #[must_use]
    pub const fn from_ms(ms: u64) -> Self {
        Self(ms)
    }

    /// Milliseconds since 1970.
    #[must_use]
    pub const fn ms(self) -> u64 {
        self.0
    }

    /// Reads a time of RFC 3339, whose seconds are optional, or a time relative to `now`, such as `10 minutes ago` or
    /// `1h 30m ago`.
    ///
    /// # Errors
    /// [`InvalidTime`].
    pub fn parse(text: &str, now: Self) -> Result<Self, InvalidTime> {
        let text = text.trim().to_ascii_uppercase();
        if text == "NOW" {
            return Ok(now);
        }
        if let Some(span) = text.strip_suffix("AGO") {
            let span = span_ms(&span.to_ascii_lowercase()).ok_or(InvalidTime::Malformed)?;
            return now.0.checked_sub(span).map(Self).ok_or(InvalidTime::TooEarly);
        }
        let text = text.replace("UTC", "Z");
        // A space may stand in place of the T, and before the zone.
        let text = if text.contains('T') { text } else { text.replacen(' ', "T", 1) };
        for format in ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"] {
            if let Ok(time) = DateTime::parse_from_str(&text, &format!("{format} %#z")) {
                let ms = u64::try_from(time.timestamp_millis());
                return ms.map(Self).map_err(|_| InvalidTime::TooEarly);
            }
            if NaiveDateTime::parse_from_str(&text, format).is_ok() {
                return Err(InvalidTime::NoZone);
            }
        }
        Err(InvalidTime::Malformed)
    }
}

/// Adds up numbers with units.
pub(crate) fn span_ms(text: &str) -> Option<u64> {
    let (mut rest, mut sum) = (text.trim(), None::<u64>);
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|it: char| !it.is_ascii_digit())?);
        let after = after.trim_start();
        let end = after.find(|it: char| !it.is_ascii_alphabetic()).unwrap_or(after.len());
        let (_, unit) = UNITS.iter().find(|(names, _)| names.contains(&&after[..end]))?;
        sum = Some(sum.unwrap_or(0).checked_add(number.parse::<u64>().ok()?.checked_mul(*unit)?)?);
        rest = after[end..].trim_start();
    }
    sum
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match i64::try_from(self.0).ok().and_then(DateTime::from_timestamp_millis) {
            Some(time) => f.pad(&time.to_rfc3339_opts(SecondsFormat::Millis, true)),
            None => write!(f, "{} ms since 1970", self.0),
        }
    }
}

impl From<SystemTime> for Time {
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        Self(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time(1_797_688_860_000);

    #[test]
    fn times_with_zones_and_relative_times_are_read() {
        assert_eq!(NOW.to_string(), "2026-12-19T14:01:00.000Z");
        let same = ["2026-12-19T14:01:00Z", "2026-12-19t15:01+01:00", "2026-12-19 14:01:00 UTC"];
        for text in same.into_iter().chain(["2026-12-19 09:01:00 -0500", "now", "0s ago"]) {
            assert_eq!(Time::parse(text, NOW), Ok(NOW), "{text}");
        }
        for text in ["2026-12-19T14:01 UTC", "2026-12-19T15:01:00 +01:00", "2026-12-19 14:01Z"] {
            assert_eq!(Time::parse(text, NOW), Ok(NOW), "{text}");
        }
        let before = |text| NOW.0 - Time::parse(text, NOW).unwrap().0;
        assert_eq!(before("10 minutes ago"), 600_000);
        assert_eq!(before("1h 30m ago"), 5_400_000);
        assert_eq!(before("2026-12-19T14:00:59.9999Z"), 1);
    }

    #[test]
    fn other_texts_are_refused() {
        let refusal = |text| Time::parse(text, NOW).unwrap_err();
        assert_eq!(refusal("2026-12-19T14:01:00"), InvalidTime::NoZone);
        assert_eq!(refusal("2026-12-19 14:01"), InvalidTime::NoZone);
        assert_eq!(refusal("1969-12-19T14:01Z"), InvalidTime::TooEarly);
        assert_eq!(refusal("9999 weeks ago"), InvalidTime::TooEarly);
        for text in ["", "ago", "10 ago", "10 minutes", "1.5h ago", "14:01", "2026-02-30T00:00Z"] {
            assert_eq!(refusal(text), InvalidTime::Malformed, "{text}");
        }
    }
}
