//! Times of an archive, and the parsers of all times and durations that people type.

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
    /// A zone such as `CST`. Some of these names have several meanings.
    #[error("only UTC and GMT are known by name: replace the zone by its offset, such as +02:00")]
    NamedZone,
}

/// Units of durations: their names, and their milliseconds.
const UNITS: [(&[&str], u64); 6] = [
    (&["ms", "msec", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "week", "weeks"], 604_800_000),
];

/// Forms of a time before its zone. `{}` stands for one of [`CLOCKS`].
const FORMS: [&str; 8] = [
    "%Y-%m-%dT{}",
    "%Y-%m-%d {}",
    "%Y/%m/%d {}",
    "%Y%m%dT%H%M%S",
    "%d %B %Y {}",
    "%B %d %Y {}",
    "%B %d {} %Y",
    "%d %B {} %Y",
];

/// Forms of the time of day.
const CLOCKS: [&str; 4] = ["%I:%M:%S %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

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

    /// Reads a time in one of these forms:
    ///
    /// - with a zone, as in RFC 3339 or RFC 2822, or as `date`, systemd, git and Go print it. Seconds are optional;
    /// - seconds since 1970, such as `@1797688860`. Ten digits of a past time need no `@`;
    /// - `now`, or a [duration](Self::parse_duration) before `now`, such as `10 minutes ago` or `1h 30m ago`.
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
        let of_seconds = |number| scaled(number, 1000).map(|(ms, _)| Self(ms));
        if let Some(number) = text.strip_prefix('@') {
            return of_seconds(number).ok_or(InvalidTime::Malformed);
        }
        // Other numbers may be dates, such as 20261219 or 2026121914.
        let past = Self(1_000_000_000_000)..=now;
        of_seconds(&text).filter(|time| past.contains(time)).map_or_else(|| of_calendar(&text), Ok)
    }

    /// Reads numbers with units from milliseconds to weeks, such as `500ms`, `1.5h`, `1h30m0s` or `30 days`.
    ///
    /// Returns `None` for other texts, for fractions of a millisecond, and for the unit `M`, which may mean months.
    #[must_use]
    pub fn parse_duration(text: &str) -> Option<Duration> {
        span_ms(text).map(Duration::from_millis)
    }
}

/// Reads a date, a time of day and a zone, in upper case.
fn of_calendar(text: &str) -> Result<Time, InvalidTime> {
    let is_name = |word: &str| {
        word.bytes().all(|byte| byte.is_ascii_alphabetic()) && !["AM", "PM"].contains(&word)
    };
    let is_offset = |word: &str| word.starts_with(['+', '-']);
    let is_year = |word: &str| word.len() == 4 && word.bytes().all(|byte| byte.is_ascii_digit());
    let text = text.replace("UTC", "Z").replace("GMT", "Z").replace(", ", " ").replace(',', ".");
    let words: Vec<String> = text.split_whitespace().map(with_plain_offset).collect();
    let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
    match &mut words[..] {
        // `date` prints the year after the zone.
        [.., zone, year] if is_year(year) && (is_name(zone) || is_offset(zone)) => {
            std::mem::swap(zone, year);
        }
        // Go prints the name of the zone after its offset.
        [.., offset, name] if is_offset(offset) && is_name(name) => *name = "",
        _ => {}
    }
    let (text, mut refusal) = (words.join(" "), InvalidTime::Malformed);
    let forms = FORMS.iter().flat_map(|form| CLOCKS.map(|clock| form.replace("{}", clock)));
    for form in forms.flat_map(|form| [format!("%A {form}"), form]) {
        let Ok((_, zone)) = NaiveDateTime::parse_and_remainder(&text, &form) else { continue };
        if let Ok(time) = DateTime::parse_from_str(text.trim_end(), &format!("{form} %#z")) {
            let ms = u64::try_from(time.timestamp_millis());
            return ms.map(Time).map_err(|_| InvalidTime::TooEarly);
        }
        match zone.trim() {
            "" => return Err(InvalidTime::NoZone),
            zone if is_name(zone) => refusal = InvalidTime::NamedZone,
            _ => {}
        }
    }
    Err(refusal)
}

/// Turns `Z+2`, which was typed as `UTC+2`, into `+02`.
fn with_plain_offset(word: &str) -> String {
    match word.split_once('Z') {
        Some((clock, offset)) if offset.starts_with(['+', '-']) => {
            let (sign, digits) = offset.split_at(1);
            let zero = if digits.find(':').unwrap_or(digits.len()) % 2 == 1 { "0" } else { "" };
            format!("{clock}{sign}{zero}{digits}")
        }
        _ => word.to_owned(),
    }
}

/// Multiplies a decimal number by `unit`, and rounds down. Also returns whether the product is exact.
fn scaled(number: &str, unit: u64) -> Option<(u64, bool)> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let product = [whole, fraction].concat().parse::<u128>().ok()?.checked_mul(unit.into())?;
    Some(((product / divisor).try_into().ok()?, product.is_multiple_of(divisor)))
}

/// Adds up numbers with units.
pub(crate) fn span_ms(text: &str) -> Option<u64> {
    let text = text.trim();
    let (mut rest, mut sum) = (text.strip_prefix('+').unwrap_or(text), None::<u64>);
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|it| !matches!(it, '0'..='9' | '.'))?);
        let after = after.trim_start();
        let end = after.find(|it: char| !it.is_ascii_alphabetic()).unwrap_or(after.len());
        let name = Some(&after[..end]).filter(|name| *name != "M")?.to_ascii_lowercase();
        let (_, unit) = UNITS.iter().find(|(names, _)| names.contains(&&*name))?;
        let (ms, _) = scaled(number, *unit).filter(|(_, is_exact)| *is_exact)?;
        sum = Some(sum.unwrap_or(0).checked_add(ms)?);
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
        for text in ["", "ago", "10 ago", "10 minutes", "1,5h ago", "14:01", "2026-02-30T00:00Z"] {
            assert_eq!(refusal(text), InvalidTime::Malformed, "{text}");
        }
    }
}
