//! Opens, reads and releases the [versions](crate::versions) that snapshots and long transactions need.

mod held;
mod read;

pub use read::{OpenFiles, PastRow};

use crate::apply::ShardGuard;
use crate::shard::Shard;
use crate::versions::{OpenSnapshot, ReadSet, ReadSetId};
use slotcask_format::mutants;
use slotcask_large::Part;
use std::sync::Arc;

impl ShardGuard<'_> {
    /// Opens the view of a snapshot. Returns the last sequence that the snapshot sees.
    pub fn open_view(&mut self, snapshot: &Arc<OpenSnapshot>) -> u64 {
        let (place, shard) = (self.end_place(), self.shard.number);
        let last = self.last_sequence() - u64::from(mutants::active("snapshot_splits_batch"));
        self.state().past.get_or_insert_default().open_view(snapshot, shard, last, place);
        last
    }

    /// Saves a large table for the open snapshots, before its rows, marks or layers change. New layers
    /// count as a change, because they lack the rows that have expired since a snapshot.
    pub(crate) fn keep_large(&mut self, table: u32, part: &Part) {
        self.state().past.iter_mut().for_each(|past| past.keep_large(table, part));
    }

    /// Opens an empty read set. The caller must close it.
    pub fn open_read_set(&mut self) -> ReadSetId {
        self.state().past.get_or_insert_default().read_sets.open()
    }

    /// Closes a read set. Returns it, so that the caller can free it without the lock.
    pub fn close_read_set(&mut self, id: ReadSetId) -> Option<ReadSet> {
        let state = self.state();
        let set = state.past.as_mut()?.read_sets.open.remove(&id);
        state.past.take_if(|past| past.is_idle());
        set
    }
}

impl Shard {
    /// Frees the versions of closed snapshots, except those that older snapshots can see.
    pub fn release_snapshots(&self) {
        loop {
            let mut guard = self.lock();
            let state = guard.state();
            let Some(past) = state.past.as_deref_mut() else { return };
            let (view, more) = past.release(&self.snapshots);
            if past.is_idle() {
                state.past = None;
            }
            // Dropping a large view is slow, so release the lock first.
            drop(guard);
            drop(view);
            if !more {
                return;
            }
        }
    }
}
