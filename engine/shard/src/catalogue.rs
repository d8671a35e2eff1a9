//! A shard's copy of the catalogue, and the function that applies changes to it.

use crate::error::Result;
use slotcask_fixed::FixedTable;
use slotcask_format::manifest::{TableCheckpoint, TableState};
use slotcask_format::schema::{Ddl, DdlAction, Placement, TableSchema};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All tables of the store, including those without keys on this shard.
#[derive(Debug, Clone, Default)]
pub struct Catalogue {
    /// Tables by id. Ids are never reused.
    pub tables: BTreeMap<u32, CatalogueEntry>,
    /// The newest applied change.
    pub ddl: Option<Ddl>,
    /// Highest table id assigned so far.
    pub table_last: u32,
}

/// A table in the catalogue of a shard.
#[derive(Debug, Clone)]
pub struct CatalogueEntry {
    /// The schema of the table.
    pub schema: TableSchema,
    /// Sequence of the table's last clear, or 0 if it was never cleared. All earlier records of the
    /// table are void.
    pub clear_sequence: u64,
    /// Result of the table's last checkpoint.
    pub checkpoint: TableCheckpoint,
    /// The slots of a small table as of the last checkpoint.
    pub slots: Option<Arc<[u8]>>,
}

/// The tables that have keys on a shard. [`Catalogue::apply`] updates them along with the
/// catalogue.
pub(crate) trait Tables {
    /// Adds an empty table.
    fn create(&mut self, table: u32, schema: &TableSchema) -> Result<()>;
    /// Clears a table. `sequence` is the sequence of the clear record.
    fn clear(&mut self, table: u32, sequence: u64);
    /// Removes a table.
    fn drop(&mut self, table: u32, sequence: u64);
    /// Notes that a table has a new name.
    fn rename(&mut self, _table: u32) {}
}

impl Catalogue {
    /// Number of the newest change; 0 if there was none.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.ddl.as_ref().map_or(0, |ddl| ddl.number)
    }

    /// Sequence of the last clear of a table; records up to it are void.
    #[must_use]
    pub fn cleared(&self, table: u32) -> u64 {
        self.tables.get(&table).map_or(0, |entry| entry.clear_sequence)
    }

    /// Applies a change to the catalogue and to `tables`. The change is logged at `sequence` on this shard.
    pub(crate) fn apply(
        &mut self,
        shard: u8,
        ddl: &Ddl,
        sequence: u64,
        tables: &mut dyn Tables,
    ) -> Result<()> {
        match &ddl.action {
            DdlAction::Create(schema) => {
                if is_on_shard(schema, shard) {
                    tables.create(ddl.table, schema)?;
                }
                let (clear_sequence, checkpoint) = (0, FixedTable::no_checkpoint());
                let schema = schema.clone();
                let entry = CatalogueEntry { schema, clear_sequence, checkpoint, slots: None };
                self.tables.insert(ddl.table, entry);
            }
            DdlAction::Drop => {
                self.tables.remove(&ddl.table);
                tables.drop(ddl.table, sequence);
            }
            DdlAction::Clear => {
                if let Some(entry) = self.tables.get_mut(&ddl.table) {
                    entry.clear_sequence = sequence;
                }
                tables.clear(ddl.table, sequence);
            }
            DdlAction::Rename(names) => {
                for (table, name) in names {
                    if let Some(entry) = self.tables.get_mut(table) {
                        entry.schema.name.clone_from(name);
                    }
                    tables.rename(*table);
                }
            }
        }
        // A new follower may learn of a table only through its drop. The follower must still never reuse the id.
        self.table_last = self.table_last.max(ddl.table);
        self.ddl = Some(ddl.clone());
        Ok(())
    }

    /// Returns the tables as manifest entries. `is_small` must return true for tables on this shard
    /// that have no files of their own.
    pub(crate) fn states(&self, is_small: impl Fn(u32) -> bool) -> Vec<TableState> {
        let state = |(table, entry): (&u32, &CatalogueEntry)| TableState {
            table: *table,
            schema: entry.schema.clone(),
            clear_sequence: entry.clear_sequence,
            checkpoint: entry.checkpoint,
            slots: is_small(*table).then(|| entry.slots.clone().unwrap_or_default()),
        };
        self.tables.iter().map(state).collect()
    }
}

/// True when the table has keys on `shard`.
pub fn is_on_shard(schema: &TableSchema, shard: u8) -> bool {
    match schema.placement {
        Placement::Hashed => true,
        Placement::Pinned(pinned) => pinned == shard,
    }
}
