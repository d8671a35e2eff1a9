//! Lists the tables that need upkeep, so that a round visits only them. The shard lock protects the lists.

use std::collections::{BTreeMap, BTreeSet};

/// A table releases prefaulted memory in the second idle round after its last new key.
const TRIMS: u8 = 2;

/// The tables that need upkeep. The lists may name dropped tables.
#[derive(Debug, Default)]
pub struct DueTables {
    /// Fixed tables that have got new keys since the last round, and a mark for each by id.
    growing: Vec<u32>,
    is_growing: Vec<bool>,
    /// Fixed tables that may have prefaulted memory, with the number of idle rounds that still visit them.
    trimming: BTreeMap<u32, u8>,
    /// Ordered cask tables that may have stale keys.
    pub(crate) stale: BTreeSet<u32>,
    /// Cask tables that may exceed their limits, and all members of cache groups.
    pub(crate) over: BTreeSet<u32>,
    /// The table with the rows of leases on this shard, once it was looked up.
    pub(crate) lease_table: Option<u32>,
}

impl DueTables {
    /// Notes that a fixed table may need more room.
    #[inline]
    pub(crate) fn note_growing(&mut self, table: u32) {
        if self.is_growing.get(table as usize) != Some(&true) {
            self.add_growing(table);
        }
    }

    #[cold]
    fn add_growing(&mut self, table: u32) {
        let at = table as usize;
        if self.is_growing.len() <= at {
            self.is_growing.resize(at + 1, false);
        }
        self.is_growing[at] = true;
        self.growing.push(table);
    }

    /// Notes that a cask table exceeds its limits.
    #[cold]
    pub(crate) fn note_over(&mut self, table: u32) {
        self.over.insert(table);
    }

    /// Takes the tables that may need more room.
    pub(crate) fn take_growing(&mut self) -> Vec<u32> {
        for table in &self.growing {
            self.is_growing[*table as usize] = false;
            self.trimming.insert(*table, TRIMS);
        }
        std::mem::take(&mut self.growing)
    }

    /// Returns the tables whose memory this idle round trims.
    pub(crate) fn take_trimming(&mut self) -> Vec<u32> {
        let tables = self.trimming.keys().copied().collect();
        self.trimming.retain(|_, rounds| {
            *rounds -= 1;
            *rounds > 0
        });
        tables
    }
}
