//! Finds the rows of some hash slots. No index has them, so each table is read once.

use crate::keyspace::owners::{Owner, owner_id};
use crate::keyspace::receipt::{self, Receipt};
use crate::keyspace::tables::Slot;
use crate::keyspace::timers::{Timer, is_timer_key};
use slotcask_groups::{HashSlots, Row, Table};
use std::collections::HashSet;

/// Maximum number of rows in a request, and their bytes unless there is only one. The target's clients wait for its entry.
const ROWS_MAX: usize = 4096;
const SIZE_MAX: usize = 1 << 20;

/// The table that has some rows, if database 0 lies in `keys`.
pub const fn table(table: Table, keys: Slot) -> Slot {
    match table {
        Table::Meta => Slot::META,
        Table::Parts => Slot::PARTS,
        Table::Keys => keys,
    }
}

/// A row of the table `meta` that belongs to a key.
pub enum Meta {
    /// The owner row with this id, for a head in this table.
    Owner(u64, Slot),
    Timer,
    Receipt(receipt::Id),
}

/// Tells the rows of some hash slots from others.
pub struct Sieve {
    pub hash_slots: HashSlots,
    /// The ids of their large values.
    pub ids: HashSet<u64>,
}

impl Sieve {
    pub fn new(hash_slots: &HashSlots) -> Self {
        Self { hash_slots: hash_slots.clone(), ids: HashSet::new() }
    }

    /// Decodes a row of the table `meta`, if its key has one of the hash slots.
    pub fn meta(&self, key: &[u8], row: &[u8]) -> Option<Meta> {
        let has = |key: &[u8]| self.hash_slots.has_key(key);
        if let Some(id) = owner_id(key) {
            Owner::decode(row).filter(|it| has(it.key)).map(|it| Meta::Owner(id, it.slot))
        } else if let Some(id) = receipt::id_of(key) {
            Receipt::decode(row).filter(|(it, _)| has(it.key)).map(|_| Meta::Receipt(id))
        } else {
            Timer::from_row(row).filter(|it| is_timer_key(key) && has(&it.key)).map(|_| Meta::Timer)
        }
    }

    /// Returns whether a key, a part or an owner row belongs to the hash slots.
    pub fn has(&self, table: Table, key: &[u8]) -> bool {
        let id = match table {
            Table::Keys => return self.hash_slots.has_key(key),
            Table::Parts => key.first_chunk().copied().map(u64::from_le_bytes),
            Table::Meta => owner_id(key),
        };
        id.is_some_and(|id| self.ids.contains(&id))
    }
}

/// The rows of the next request.
#[derive(Default)]
pub struct Chunk {
    rows: Vec<Row>,
    size: usize,
}

impl Chunk {
    /// Adds a row. If the chunk has no room for it, returns the earlier rows.
    pub fn add(&mut self, row: Row) -> Option<Vec<Row>> {
        let size = row.key.len() + row.value.as_ref().map_or(0, Vec::len);
        let is_full = self.rows.len() >= ROWS_MAX || self.size + size > SIZE_MAX;
        let earlier = (is_full && !self.rows.is_empty()).then(|| self.take());
        self.size += size;
        self.rows.push(row);
        earlier
    }

    pub fn take(&mut self) -> Vec<Row> {
        std::mem::take(self).rows
    }
}
