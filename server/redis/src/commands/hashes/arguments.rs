//! The arguments of the commands that name fields after `FIELDS count`. Redis has three grammars with their own errors.

use crate::commands::CommandError;
use crate::commands::options::{Clock, at_least, integer, is, text};
use crate::error::refuse;
use crate::keyspace::Keyspace;
use slotcask_resp::Arguments;
use std::ops::Range;

type Result<T> = std::result::Result<T, CommandError>;

/// The latest expiry time that Redis accepts for a field, in the year 4199.
const TIME_MAX_MS: u64 = (1 << 46) - 1;

const TWICE: &str = "FIELDS keyword specified multiple times";
const MISSING: &str = "missing FIELDS argument";

fn unknown<T>(word: &[u8]) -> Result<T> {
    refuse(&format!("unknown argument: {}", text(word)))
}

/// The arguments at these positions.
pub fn words(
    arguments: Arguments<'_>,
    positions: Range<usize>,
) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
    positions.map(move |at| arguments.get(at))
}

/// Parses `key FIELDS count field ...`.
pub fn only_fields(
    arguments: Arguments<'_>,
) -> Result<impl ExactSizeIterator<Item = &[u8]> + Clone> {
    if !is(arguments.get(2), "FIELDS") {
        return refuse("Mandatory argument FIELDS is missing or not at the right position");
    }
    if at_least(arguments.get(3), 1, "Number of fields must be a positive integer")?
        != arguments.len() - 4
    {
        return refuse("The `numfields` parameter must match the number of arguments");
    }
    Ok(words(arguments, 4..arguments.len()))
}

/// Parses the count at a position. Returns the positions of the fields after it, which have `width` words each.
fn counted(
    arguments: Arguments<'_>,
    at: usize,
    width: usize,
    invalid: &str,
) -> Result<Range<usize>> {
    match at_least(arguments.get(at), 1, invalid)? {
        count if count > i32::MAX as usize => refuse(invalid),
        count if at + count * width >= arguments.len() => refuse("wrong number of arguments"),
        count => Ok(at + 1..at + 1 + count * width),
    }
}

/// The store's time, and its keyspace.
pub type Now<'a> = (u64, &'a Keyspace);

/// The store's time from which a clock counts, and its unit, in milliseconds.
pub fn scale(clock: Clock, (now_ms, keyspace): Now<'_>) -> (u64, u64) {
    match clock {
        Clock::Seconds => (now_ms, 1000),
        Clock::Millis => (now_ms, 1),
        Clock::UnixSeconds => (keyspace.lead().to_time(0), 1000),
        Clock::UnixMillis => (keyspace.lead().to_time(0), 1),
    }
}

/// Parses an expiry time, which may have passed.
pub fn time(number: &[u8], clock: Clock, now: Now<'_>, command: &'static str) -> Result<u64> {
    let number =
        u64::try_from(integer(number)?).or_else(|_| refuse("invalid expire time, must be >= 0"))?;
    let (base_ms, unit_ms) = scale(clock, now);
    let at_ms = number.saturating_mul(unit_ms).saturating_add(base_ms);
    match at_ms <= TIME_MAX_MS || now.1.lead().to_date(at_ms) <= TIME_MAX_MS {
        true => Ok(at_ms),
        false => Err(CommandError::ExpireTime { command }),
    }
}

/// The condition for replacing the expiry time of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    HasNone,
    HasOne,
    IsLater,
    IsEarlier,
}

impl Condition {
    /// Parses `[NX | XX | GT | LT] FIELDS count field ...` after the time, in any order.
    pub fn parse(arguments: Arguments<'_>) -> Result<(Option<Self>, Range<usize>)> {
        let all = [
            ("NX", Self::HasNone),
            ("XX", Self::HasOne),
            ("GT", Self::IsLater),
            ("LT", Self::IsEarlier),
        ];
        let (mut condition, mut has_several, mut fields, mut at) = (None, false, 0..0, 3);
        while at < arguments.len() {
            let word = arguments.get(at);
            at += 1;
            if let Some((_, new)) = all.into_iter().find(|(name, _)| is(word, name)) {
                has_several |= condition.replace(new).is_some_and(|old| old != new);
            } else if !is(word, "FIELDS") {
                return unknown(word);
            } else if !fields.is_empty() {
                return refuse(TWICE);
            } else if at + 2 > arguments.len() {
                return refuse("FIELDS requires at least numfields and one field argument");
            } else {
                fields =
                    counted(arguments, at, 1, "Parameter `numFields` should be greater than 0")?;
                at = fields.end;
            }
        }
        match (fields.is_empty(), has_several) {
            (true, _) => refuse(MISSING),
            (_, true) => refuse("Multiple condition flags specified"),
            _ => Ok((condition, fields)),
        }
    }

    /// Returns whether `new` may replace `old`. A field without a time counts as expiring last.
    pub fn allows(self, old: Option<u64>, new: u64) -> bool {
        match self {
            Self::HasNone => old.is_none(),
            Self::HasOne => old.is_some(),
            Self::IsLater => old.is_some_and(|old| new > old),
            Self::IsEarlier => old.is_none_or(|old| new < old),
        }
    }
}

/// The options of `HGETEX` and `HSETEX`.
#[derive(Debug, Default)]
pub struct Options {
    /// The positions of the fields, with their values for `HSETEX`.
    pub fields: Range<usize>,
    pub expires_at_ms: Option<u64>,
    /// The fields keep their times, whatever `expires_at_ms` is.
    pub keeps_times: bool,
    /// `FXX` or `FNX`: whether all fields must exist, or none.
    pub fields_exist: Option<bool>,
    /// Valkey's `XX` or `NX`: whether the key must exist.
    pub key_exists: Option<bool>,
}

impl Options {
    /// Parses the arguments after the key, in any order.
    pub fn parse(arguments: Arguments<'_>, now: Now<'_>, is_set: bool) -> Result<Self> {
        let (command, no_time, width) =
            if is_set { ("hsetex", "KEEPTTL", 2) } else { ("hgetex", "PERSIST", 1) };
        let mut options = Self { keeps_times: !is_set, ..Self::default() };
        let (mut has_time, mut at) = (false, 2);
        while at < arguments.len() {
            let (word, is_last) = (arguments.get(at), at + 1 == arguments.len());
            let clock = Clock::of_option(word);
            at += 1;
            if is(word, "FIELDS") {
                options.fields = match (options.fields.is_empty(), is_last) {
                    (false, _) => refuse(TWICE),
                    (_, true) => {
                        refuse(&format!("wrong number of arguments for '{command}' command"))
                    }
                    _ => counted(arguments, at, width, "invalid number of fields"),
                }?;
                at = options.fields.end;
            } else if clock.is_some() || is(word, no_time) {
                if std::mem::replace(&mut has_time, true) {
                    return refuse(&format!(
                        "Only one of EX, PX, EXAT, PXAT or {no_time} arguments can be specified"
                    ));
                }
                options.keeps_times = is_set && clock.is_none();
                let Some(clock) = clock else { continue };
                if is_last {
                    return refuse("missing expire time");
                }
                options.expires_at_ms = Some(time(arguments.get(at), clock, now, command)?);
                at += 1;
            } else if is_set && (is(word, "FXX") || is(word, "FNX")) {
                if options.fields_exist.replace(is(word, "FXX")).is_some() {
                    return refuse("Only one of FXX or FNX arguments can be specified");
                }
            } else if is_set && (is(word, "XX") || is(word, "NX")) {
                if options.key_exists.replace(is(word, "XX")) == Some(is(word, "NX")) {
                    return Err(CommandError::Syntax);
                }
            } else {
                return unknown(word);
            }
        }
        if options.fields.is_empty() { refuse(MISSING) } else { Ok(options) }
    }
}
