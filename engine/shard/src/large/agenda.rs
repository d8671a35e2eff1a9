//! A queue of tables by due time.

use std::collections::{BTreeMap, BTreeSet};

/// At most one time for each table, in milliseconds since 1970.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    times: BTreeMap<u32, u64>,
    order: BTreeSet<(u64, u32)>,
}

impl Agenda {
    /// Replaces the time of a table.
    pub(super) fn set(&mut self, table: u32, at_ms: Option<u64>) {
        if let Some(before) = self.times.remove(&table) {
            self.order.remove(&(before, table));
        }
        if let Some(at_ms) = at_ms {
            self.times.insert(table, at_ms);
            self.order.insert((at_ms, table));
        }
    }

    /// Removes and returns a table that is due.
    pub(super) fn pop(&mut self, now_ms: u64) -> Option<u32> {
        let (_, table) = *self.order.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
        self.set(table, None);
        Some(table)
    }
}
