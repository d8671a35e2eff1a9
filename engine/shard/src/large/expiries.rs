//! The known expiry times of a shard's large tables: a lower bound, and for swept tables the next rows.

use std::collections::{BTreeMap, BTreeSet};

/// The tables of a shard share this many bytes for their lists, but each gets the second number.
const LISTED_BYTES: (usize, usize) = (8 << 20, 16 << 10);
/// Bytes that an entry takes beside its key.
const ENTRY_BYTES: usize = 64;

/// The tables that may have rows with expiry times.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    pub(super) tables: BTreeMap<u32, Times>,
    /// The time of the next look for due tables, and the time that the sweeps so far have used up.
    pub(super) look_ms: u64,
    pub(super) used_ms: u64,
}

/// The expiry times of one table.
#[derive(Debug, Default)]
pub(super) struct Times {
    /// Times and keys. An entry may be outdated by a later write.
    pub list: BTreeSet<(u64, Vec<u8>)>,
    bytes: usize,
    /// The list takes the rows that expire before this time; 0 until the first sweep.
    pub end_ms: u64,
    /// Each row that expires before this time is listed, or the log has its removal.
    pub known_ms: u64,
    /// The first key that the running sweep has not searched.
    pub rest: Option<Vec<u8>>,
    /// Gap marks hide expired rows.
    pub has_gaps: bool,
    /// The time of the next attempt after a failed read.
    pub retry_ms: u64,
}

impl Times {
    /// The log has the removal of each row that has expired before this time.
    pub fn due_ms(&self) -> u64 {
        self.list.first().map_or(self.known_ms, |(at_ms, _)| self.known_ms.min(*at_ms))
    }

    pub fn unlist(&mut self, entry: &(u64, Vec<u8>)) {
        if self.list.remove(entry) {
            self.bytes -= entry.1.len() + ENTRY_BYTES;
        }
    }
}

impl Expiries {
    /// Notes the expiry time of a row. Without its key, only a sweep finds it.
    #[inline(never)]
    pub(crate) fn note(&mut self, table: u32, at_ms: u64, key: Option<&[u8]>) {
        let bytes_max = (LISTED_BYTES.0 / self.tables.len().max(1)).max(LISTED_BYTES.1);
        let new = || Times { known_ms: at_ms, ..Times::default() };
        let times = self.tables.entry(table).or_insert_with(new);
        let mut missing_ms = at_ms;
        if let Some(key) = key.filter(|_| at_ms < times.end_ms) {
            missing_ms = u64::MAX;
            times.bytes +=
                usize::from(times.list.insert((at_ms, key.to_vec()))) * (key.len() + ENTRY_BYTES);
            while times.bytes > bytes_max
                && let Some((last_ms, key)) = times.list.pop_last()
            {
                (times.bytes, missing_ms) = (times.bytes - key.len() - ENTRY_BYTES, last_ms);
            }
        }
        (times.known_ms, times.end_ms) =
            (times.known_ms.min(missing_ms), times.end_ms.min(missing_ms));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tables.values().all(|times| times.due_ms() == u64::MAX)
    }
}
