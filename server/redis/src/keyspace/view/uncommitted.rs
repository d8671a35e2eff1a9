//! On a cluster's leader: the writes of earlier batches that the store may still lack. They lie between the evaluation's own
//! writes and the store. Listings cannot merge them: they return [`Error::Conflict`](slotcask::Error::Conflict), and run again
//! once the store has these writes.

use super::{Evaluation, View};
use bytes::Bytes;
use slotcask::CaskTable;
use slotcask_raft::cluster::Uncommitted;

impl Evaluation {
    /// Creates the evaluation of a leader's batch.
    pub fn on(uncommitted: Option<Uncommitted>) -> Self {
        Self { uncommitted, ..Self::default() }
    }

    /// Returns an earlier batch's write to a key, as [`Uncommitted::get`] does, unless this evaluation has replaced it.
    #[inline]
    pub(super) fn uncommitted(
        &self,
        table: &CaskTable,
        key: &[u8],
    ) -> Option<Option<(&Bytes, Option<u64>)>> {
        self.uncommitted.as_ref()?.get(table.name(), key).filter(|_| !self.has_written(table, key))
    }
}

impl View<'_> {
    /// Returns whether an earlier batch may have written a key, and may not be applied yet.
    pub fn is_uncommitted(&self, db: u8, key: &[u8]) -> bool {
        self.evaluation.uncommitted.as_ref().is_some_and(|all| {
            self.mapping()
                .map_or(true, |it| all.get(self.keyspace.name(it.slot(db)), key).is_some())
        })
    }
}
