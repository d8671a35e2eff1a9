//! The settings with which Redis chooses its encodings. Only those of HyperLogLogs and streams have an effect here.
//! `CONFIG` checks and keeps the values of the others, because configurations and test suites set them.

use crate::commands::options::integer;
use crate::keyspace::maxmemory::parse_redis_size;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicI64, Ordering};

/// The values that a setting takes.
enum Kind {
    Number(RangeInclusive<i64>),
    /// Bytes, with an optional unit such as `kb`.
    Size,
}

const COUNT: Kind = Kind::Number(0..=i64::MAX);

/// Names, the current one first; default; values.
const SETTINGS: [(&[&str], i64, Kind); 12] = [
    (&["hash-max-listpack-entries", "hash-max-ziplist-entries"], 512, COUNT),
    (&["hash-max-listpack-value", "hash-max-ziplist-value"], 64, Kind::Size),
    (&["hll-sparse-max-bytes"], 3000, Kind::Size),
    (&["list-compress-depth"], 0, Kind::Number(0..=i32::MAX as i64)),
    (
        &["list-max-listpack-size", "list-max-ziplist-size"],
        -2,
        Kind::Number(i32::MIN as i64..=i32::MAX as i64),
    ),
    (&["set-max-intset-entries"], 512, COUNT),
    (&["set-max-listpack-entries"], 128, COUNT),
    (&["set-max-listpack-value"], 64, COUNT),
    (&["stream-node-max-bytes"], 4096, Kind::Size),
    (&["stream-node-max-entries"], 100, COUNT),
    (&["zset-max-listpack-entries", "zset-max-ziplist-entries"], 128, COUNT),
    (&["zset-max-listpack-value", "zset-max-ziplist-value"], 64, Kind::Size),
];

/// The values of the settings.
#[derive(Debug)]
pub struct Encodings([AtomicI64; SETTINGS.len()]);

impl Default for Encodings {
    fn default() -> Self {
        Self(SETTINGS.map(|(_, default, _)| default.into()))
    }
}

/// Parses the value of a setting.
///
/// # Errors
/// If it is no number in `range`, in the words of Redis.
pub fn number(value: &[u8], range: &RangeInclusive<i64>) -> Result<i64, String> {
    let number = integer(value).map_err(|_| "argument couldn't be parsed into an integer")?;
    let (min, max) = (range.start(), range.end());
    let outside = || format!("argument must be between {min} and {max} inclusive");
    range.contains(&number).then_some(number).ok_or_else(outside)
}

impl Encodings {
    /// All names with their values.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, String)> {
        SETTINGS.into_iter().zip(&self.0).flat_map(|((names, ..), value)| {
            names.iter().map(|name| (*name, value.load(Ordering::Relaxed).to_string()))
        })
    }

    /// The value of a setting that is never negative.
    pub fn limit(&self, name: &str) -> usize {
        let at = SETTINGS.iter().position(|(names, ..)| names[0] == name);
        self.0[at.expect("the setting exists")].load(Ordering::Relaxed) as usize
    }

    /// Checks a new value, and keeps it if `applies` is set. Returns `None` if `name` is another setting.
    pub fn set(&self, name: &str, value: &[u8], applies: bool) -> Option<Result<(), String>> {
        let at = SETTINGS.iter().position(|(names, ..)| names.contains(&name))?;
        let value = match &SETTINGS[at].2 {
            Kind::Number(range) => number(value, range),
            Kind::Size => {
                let size = std::str::from_utf8(value).ok().and_then(parse_redis_size);
                let size = size.and_then(|size| i64::try_from(size).ok());
                size.ok_or_else(|| "argument must be a memory value".to_owned())
            }
        };
        Some(value.map(|value| {
            if applies {
                self.0[at].store(value, Ordering::Relaxed);
            }
        }))
    }
}
