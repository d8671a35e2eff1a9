//! Tables as they were at a snapshot.

mod cask;
mod fixed;
mod record;

use crate::cask::CaskTable;
use crate::reentry::refuse_in_update;
use crate::snapshot::Snapshot;
use crate::table::Table;
use slotcask_cask::Keydir;
use slotcask_fixed::SlotReader;
use slotcask_shard::Result;
use std::sync::Arc;

/// A table as it was at the moment of a snapshot: `table.at(&snapshot)`.
#[derive(Debug, Clone)]
pub struct TableView<T> {
    pub(crate) table: T,
    pub(crate) snapshot: Snapshot,
}

macro_rules! view {
    ($table:ty, $parts:ident, $part:ty) => {
        impl $table {
            /// Returns a view of the table at a snapshot.
            #[must_use]
            pub fn at(&self, snapshot: &Snapshot) -> TableView<Self> {
                TableView { table: self.resolved_at(snapshot), snapshot: snapshot.clone() }
            }
        }

        impl TableView<$table> {
            /// Number of keys, including keys that had expired but were not reclaimed yet.
            ///
            /// # Errors
            /// [`crate::Error::SnapshotOver`], [`crate::Error::TableDropped`], [`crate::Error::Closed`], [`crate::Error::Reentered`].
            pub fn len(&self) -> Result<u64> {
                self.check()?;
                refuse_in_update()?;
                let parts = self.table.shared.$parts.iter().enumerate();
                let parts = parts.filter_map(|(shard, part)| Some((shard, part.as_ref()?)));
                let id = self.table.shared.id;
                let len = |(shard, part): (usize, &Arc<$part>)| match self.snapshot.shard(shard) {
                    Some((shard, open)) => shard.len_at(open, id, || part.len()),
                    None => Ok(part.len()),
                };
                parts.map(len).sum()
            }

            /// Returns whether the table had no keys at the snapshot.
            ///
            /// # Errors
            /// As `len`.
            pub fn is_empty(&self) -> Result<bool> {
                Ok(self.len()? == 0)
            }

            #[inline(always)]
            pub(crate) fn check(&self) -> Result<()> {
                self.table.check_readable()?;
                self.snapshot.check(&self.table.store, self.table.shared.id)
            }
        }
    };
}

view!(Table, readers, SlotReader);
view!(CaskTable, keydirs, Keydir);
