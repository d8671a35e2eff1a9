//! Parsing of numbers, times and words for several commands.

pub use crate::words::{integer, is, text};

use crate::commands::CommandError;
use crate::keyspace::Until;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Unit and starting point of a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    /// Seconds from now.
    Seconds,
    /// Milliseconds from now.
    Millis,
    /// Seconds since 1970.
    UnixSeconds,
    /// Milliseconds since 1970.
    UnixMillis,
}

impl Clock {
    /// Returns the clock for the options `EX`, `PX`, `EXAT` and `PXAT`.
    pub fn of_option(name: &[u8]) -> Option<Self> {
        let all = [
            ("EX", Self::Seconds),
            ("PX", Self::Millis),
            ("EXAT", Self::UnixSeconds),
            ("PXAT", Self::UnixMillis),
        ];
        all.into_iter().find(|(option, _)| is(name, option)).map(|(_, clock)| clock)
    }

    /// Converts a number to an expiry time, which may have passed.
    pub fn deadline(self, number: i64, command: &'static str) -> Result<Until, CommandError> {
        let wrong = || CommandError::ExpireTime { command };
        let factor = if matches!(self, Self::Seconds | Self::UnixSeconds) { 1000 } else { 1 };
        let millis = number.checked_mul(factor).ok_or_else(wrong)?;
        Ok(match self {
            // A time before 1970 is treated like any other past time.
            Self::UnixSeconds | Self::UnixMillis => Until::At(u64::try_from(millis).unwrap_or(0)),
            Self::Seconds | Self::Millis => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                let now = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
                now.checked_add(millis).ok_or_else(wrong)?;
                match u64::try_from(millis) {
                    Ok(millis) if millis > 0 => Until::After(Duration::from_millis(millis)),
                    _ => Until::At(0),
                }
            }
        })
    }

    /// As [`Clock::deadline`], but the number must be positive.
    pub fn positive_deadline(
        self,
        number: &[u8],
        command: &'static str,
    ) -> Result<Until, CommandError> {
        match integer(number)? {
            ..=0 => Err(CommandError::ExpireTime { command }),
            number => self.deadline(number, command),
        }
    }
}

/// Parses a number that is at least `min`. `otherwise` is the error for any other text.
pub fn at_least(text: &[u8], min: usize, otherwise: &str) -> Result<usize, CommandError> {
    let number = integer(text).ok().and_then(|number| usize::try_from(number).ok());
    number.filter(|it| *it >= min).ok_or_else(|| CommandError::Text(format!("ERR {otherwise}")))
}

/// Parses a count, which may be 0.
pub fn positive(text: &[u8]) -> Result<usize, CommandError> {
    at_least(text, 0, "value is out of range, must be positive")
}

/// Parses a cursor like Redis does with `strtoul`: it may have a sign, or be empty.
pub fn cursor(text: &[u8]) -> Option<u64> {
    let (sign, digits) = match text {
        [] => return Some(0),
        [sign @ (b'-' | b'+'), digits @ ..] => (*sign, digits),
        digits => (b'+', digits),
    };
    let digits = std::str::from_utf8(digits).ok().filter(|text| !text.starts_with('+'))?;
    let number: u64 = digits.parse().ok()?;
    Some(if sign == b'-' { number.wrapping_neg() } else { number })
}
