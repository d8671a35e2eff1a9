//! The shards of a table, for work that one transaction cannot cover. The tables of a cluster have no shards.

use super::GuardKind;
use crate::cask::CaskTable;
use crate::either::{AnyTable, MapTable, any};
use crate::store::StoreHandle;
use crate::table::Table;
use slotcask_format::schema::Placement;
use slotcask_shard::Result;

/// A table of a plain store.
#[derive(Debug)]
pub struct Placed(pub(crate) AnyTable);

impl Placed {
    pub(crate) fn store(&self) -> &StoreHandle {
        any!(&self.0, table => &table.store)
    }

    /// The shard of all rows; `None` if they lie on several.
    pub(crate) fn shard(&self) -> Option<u8> {
        match self.0.head().schema.placement {
            Placement::Pinned(shard) => Some(shard),
            Placement::Hashed => (self.store().shard_count == 1).then_some(0),
        }
    }

    pub(crate) fn shard_of(&self, key: &[u8]) -> usize {
        self.store().route(&self.0.head().schema.placement, key)
    }

    /// The table, if it is a fixed one without an order of keys.
    pub(crate) fn unordered(self) -> Option<Table> {
        match self.0 {
            AnyTable::Fixed(table) if !table.shared.schema.ordered => Some(table),
            _ => None,
        }
    }

    /// Guards the table against all writes, and returns the guard. A new guard lies on `shard`.
    pub(crate) fn freeze(&self, shard: u8) -> Result<MapTable> {
        let (store, head) = (self.store(), self.0.head());
        store.check_guardable(head, GuardKind::Migrated, false)?;
        let guard = store.add_guard_on(head, GuardKind::Migrated, shard);
        let guard = guard.map_err(|it| it.refusing("a new table"))?;
        Ok(MapTable::Cask(CaskTable::new(store.clone(), guard.into_cask()?)))
    }
}
