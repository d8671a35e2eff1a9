//! Ids of entries in arguments.

use super::refuse;
use crate::commands::CommandError;
use crate::error::refusal;
use slotcask_collections::stream::Id;
use std::ops::RangeInclusive;

/// Maximum bytes of an id, with leading zeros.
const LEN_MAX: usize = 127;

fn invalid() -> CommandError {
    refusal("Invalid stream ID specified as stream command argument")
}

fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text.trim_ascii_start()).ok()?.parse().ok()
}

/// Parses `ms-sequence`, or `ms` with a default for the sequence.
fn parse(text: &[u8], sequence: u64) -> Result<Id, CommandError> {
    let mut numbers = text.splitn(2, |byte| *byte == b'-').map(number);
    let ms = numbers.next().flatten().filter(|_| text.len() <= LEN_MAX);
    let both = ms.zip(numbers.next().unwrap_or(Some(sequence)));
    both.map(|(ms, sequence)| Id { ms, sequence }).ok_or_else(invalid)
}

/// Parses an id.
pub fn strict(text: &[u8]) -> Result<Id, CommandError> {
    parse(text, 0)
}

/// Parses an id, or `-` or `+` for the lowest or highest one. `sequence` is the default for its second part.
pub fn bound(text: &[u8], sequence: u64) -> Result<Id, CommandError> {
    match text {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        _ => parse(text, sequence),
    }
}

/// Parses the start of an interval, which `(` makes exclusive.
pub fn start(text: &[u8]) -> Result<Id, CommandError> {
    let Some(excluded) = text.strip_prefix(b"(") else { return bound(text, 0) };
    strict(excluded)?.next().map_or_else(|| refuse("invalid start ID for the interval"), Ok)
}

/// Parses an interval.
pub fn interval(from: &[u8], to: &[u8]) -> Result<RangeInclusive<Id>, CommandError> {
    let from = start(from)?;
    let Some(excluded) = to.strip_prefix(b"(") else { return Ok(from..=bound(to, u64::MAX)?) };
    match parse(excluded, u64::MAX)?.previous() {
        Some(to) => Ok(from..=to),
        None => refuse("invalid end ID for the interval"),
    }
}

/// The id of a new entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewId {
    /// `*`.
    Automatic,
    /// `ms-*`.
    Within(u64),
    Whole(Id),
}

impl NewId {
    pub fn parse(text: &[u8]) -> Result<Self, CommandError> {
        match text.strip_suffix(b"-*") {
            Some(ms) => number(ms).map(Self::Within).ok_or_else(invalid),
            None if text == b"*" => Ok(Self::Automatic),
            None => strict(text).map(Self::Whole),
        }
    }
}
