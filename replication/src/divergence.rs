//! Describes how the records of a follower and its leader differ, when neither is a copy of the other.

use crate::wire::{ErrorCode, ErrorFrame};
use std::fmt;

/// The records of a shard that only one of the two sides has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Divergence {
    pub(crate) shard: u8,
    /// Last sequence that both sides have.
    pub(crate) common: u64,
    /// Last sequence of the follower.
    pub(crate) follower: u64,
    /// Last sequence of the leader.
    pub(crate) leader: u64,
    /// Start time of the first epoch that only one side has, in milliseconds since 1970. `None` if both have the same
    /// epochs.
    pub(crate) since_ms: Option<u64>,
}

impl Divergence {
    /// Creates the error frame. Its text describes both remedies; its numbers are the leader's last sequence and the
    /// last sequence that both sides have.
    pub(crate) fn error(&self, code: ErrorCode) -> ErrorFrame {
        ErrorFrame::new(code, self.to_string()).about(self.leader, self.common)
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let more = |end: u64| match end.saturating_sub(self.common) {
            1 => "1 record".to_owned(),
            more => format!("{more} records"),
        };
        let since =
            self.since_ms.map_or_else(String::new, |since| format!("since {}, ", Utc(since)));
        write!(
            f,
            "{since}shard {} of the follower has {} that the leader lacks, and that of the leader {} that the follower lacks. \
             `slotcask promote FOLLOWER --dry-run --compare LEADER` counts them on all shards. \
             To keep the leader's: start the follower with an empty directory, and keep the old one until its records are not needed. \
             To keep the follower's: promote it with --accept-loss, and start the leader as its follower, with an empty directory. \
             If the leader is a copy that is yet to be promoted: promote it, then repeat REPLICAOF",
            self.shard,
            more(self.follower),
            more(self.leader)
        )
    }
}

/// A time in milliseconds since 1970, written as date and time.
struct Utc(u64);

impl fmt::Display for Utc {
    /// Counts years from March on, so that leap days come last: <https://howardhinnant.github.io/date_algorithms.html>.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (days, second) = (self.0 / 86_400_000, self.0 / 1000 % 86_400);
        let days = days + 719_468;
        let (era, day_of_era) = (days / 146_097, days % 146_097);
        let year_of_era =
            (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let from_march = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * from_march + 2) / 5 + 1;
        let month = if from_march < 10 { from_march + 3 } else { from_march - 9 };
        let year = era * 400 + year_of_era + u64::from(month <= 2);
        let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
        write!(f, "{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02} UTC")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_dates() {
        let dates = [0, 951_782_400_000, 1_767_225_599_999, 4_107_542_400_000]
            .map(|at| Utc(at).to_string());
        let expected = [
            "1970-01-01 00:00:00",
            "2000-02-29 00:00:00",
            "2025-12-31 23:59:59",
            "2100-03-01 00:00:00",
        ];
        assert_eq!(dates, expected.map(|date| format!("{date} UTC")));
    }
}
