//! The names of objects. No name ever gets two contents, so a repeated put is harmless.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The directories at the root of an archive.
pub(crate) const LINES: &str = "lines";
pub(crate) const LOG: &str = "log";
pub(crate) const BASES: &str = "base";
pub(crate) const RETIRED: &str = "retired";
pub(crate) const ROOTS: [&str; 4] = [LINES, LOG, BASES, RETIRED];

/// Name of the object that completes a base.
pub(crate) const DONE: &str = "done";

/// Prefix of the parts of a base that hold log.
const LOG_PART: &str = "log-";

/// Chunks in one directory. S3 lists as many names in one request.
pub(crate) const GROUP: u64 = 1000;

/// Highest number in a name. It leaves room for sums.
const NUMBER_MAX: u64 = u64::MAX / 4;

/// The first 16 bits of an id that has a place; the next higher tag also begins an era. The ids of release 0.2 are random
/// throughout. These facts lie in the name, because that release refuses a line with more fields.
const TAG: u64 = 0x51c0;
/// Masks the place. After it come 4 bits for the interval, and 20 random ones.
const BITS_24: u64 = (1 << 24) - 1;
/// No valid interval exceeds 2 to this power, in seconds.
const EXPONENT_MAX: u64 = 12;

/// Identifies a line: the objects that one run of an archiver has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LineId {
    /// Higher than the numbers of all earlier lines.
    pub(crate) number: u64,
    pub(crate) random: u64,
}

/// Identifies the writer of an archive: one copy of a store, or a whole cluster.
///
/// Its text has 32 hex digits. The format `{:#}` adds 4 check digits, which parsing verifies if they are present.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeId(pub [u8; 16]);

/// The series of a base's parts, in the order of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Series {
    Live = 0,
    Log = 1,
}

/// Reads the last part of the name of a base's part.
pub(crate) fn part(text: &str) -> Option<(Series, u64)> {
    let (series, digits) =
        text.strip_prefix(LOG_PART).map_or((Series::Live, text), |digits| (Series::Log, digits));
    Some((series, number(digits)?))
}

/// The fields in the name of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChunkName {
    pub line: LineId,
    /// Counts on across lines that continue each other.
    pub number: u64,
    /// This chunk and the earlier ones have all records up to this time.
    pub time_ms: u64,
}

/// Reads a number that has exactly the digits that names give it.
pub(crate) fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number| *number <= NUMBER_MAX && padded(*number) == text)
}

pub(crate) fn padded(number: u64) -> String {
    format!("{number:08}")
}

impl LineId {
    pub(crate) fn new(
        number: u64,
        begins_era: bool,
        place: u64,
        interval: Duration,
        random: u64,
    ) -> Self {
        let tag = TAG | u64::from(begins_era);
        let exponent = (0..EXPONENT_MAX).find(|it| interval <= Duration::from_secs(1 << it));
        let last = (exponent.unwrap_or(EXPONENT_MAX) << 20) | (random & (BITS_24 >> 4));
        Self { number, random: (tag << 48) | ((place & BITS_24) << 24) | last }
    }

    /// Returns an upper bound of the writer's interval, if the id shows that it exceeds a second.
    pub(crate) fn long_interval(self) -> Option<Duration> {
        let exponent = (self.random >> 20) & 0xf;
        let is_long = self.random >> 49 == TAG >> 1 && (1..=EXPONENT_MAX).contains(&exponent);
        is_long.then(|| Duration::from_secs(1 << exponent))
    }

    /// Returns whether the clock of the line's writer was behind the end of the archive.
    pub(crate) const fn begins_era(self) -> bool {
        self.random >> 48 == TAG | 1
    }

    /// Returns whether the line is known to come from `place`. The lines of release 0.2 have no place.
    pub(crate) const fn is_from(self, place: u64) -> bool {
        self.random >> 49 == TAG >> 1 && ((self.random >> 24) ^ place) & BITS_24 == 0
    }

    pub(crate) fn object(self) -> String {
        format!("{LINES}/{self}")
    }

    pub(crate) fn log(self) -> String {
        format!("{LOG}/{self}")
    }

    pub(crate) fn group(self, group: u64) -> String {
        format!("{LOG}/{self}/{}", padded(group))
    }

    pub(crate) fn bases(self) -> String {
        format!("{BASES}/{self}")
    }

    pub(crate) fn base(self, base: u64) -> String {
        format!("{BASES}/{self}/{}", padded(base))
    }

    pub(crate) fn part(self, base: u64, (series, part): (Series, u64)) -> String {
        format!(
            "{}/{}{}",
            self.base(base),
            if series == Series::Log { LOG_PART } else { "" },
            padded(part)
        )
    }

    pub(crate) fn done(self, base: u64) -> String {
        format!("{}/{DONE}", self.base(base))
    }

    /// The name of a chunk whose time is unknown, for error messages.
    pub(crate) fn some_chunk(self, number: u64) -> String {
        format!("{}/{}-*", self.group(number / GROUP), padded(number))
    }
}

impl fmt::Display for LineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}-{:016x}", padded(self.number), self.random))
    }
}

impl FromStr for LineId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = text.split_once('-').and_then(|(first, second)| {
            Some(Self { number: number(first)?, random: u64::from_str_radix(second, 16).ok()? })
        });
        id.filter(|id| id.to_string() == text)
            .ok_or("give the whole name of a line, as `slotcask archive list` prints it")
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        if f.alternate() {
            // The odd factor makes each wrong digit change the sum.
            let add = |sum: u16, byte: &u8| sum.wrapping_mul(259).wrapping_add(u16::from(*byte));
            write!(f, "{:04x}", self.0.iter().fold(0, add))?;
        }
        Ok(())
    }
}

impl FromStr for NodeId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let refusal = "give the 36 hex digits that the refused server has printed";
        if ![32, 36].contains(&text.len()) || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(refusal);
        }
        let mut id = [0; 16];
        for (at, byte) in id.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&text[2 * at..][..2], 16).map_err(|_| refusal)?;
        }
        match format!("{:#}", Self(id)).starts_with(&text.to_ascii_lowercase()) {
            true => Ok(Self(id)),
            false => Err("a digit is wrong: copy the id that the refused server has printed"),
        }
    }
}

impl ChunkName {
    /// Reads the last part of a name.
    pub(crate) fn parse(line: LineId, text: &str) -> Option<Self> {
        let (first, second) = text.split_once('-')?;
        Some(Self { line, number: number(first)?, time_ms: number(second)? })
    }

    pub(crate) fn object(self) -> String {
        let group = self.line.group(self.number / GROUP);
        format!("{group}/{}-{}", padded(self.number), padded(self.time_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_a_place_may_come_from_anywhere() {
        for begins_era in [false, true] {
            let id = LineId::new(1, begins_era, 7, Duration::from_secs(300), u64::MAX);
            assert_eq!(id.long_interval(), Some(Duration::from_secs(512)));
            assert!(id.is_from(7) && !id.is_from(8));
        }
        assert!(!LineId { number: 1, random: 7 << 24 }.is_from(7));
    }
}
