//! Opens, reads and releases the [versions](crate::versions) that snapshots and long transactions need.

mod held;
mod read;

pub use read::{OpenFiles, PastRow};

use crate::apply::ShardGuard;
use crate::shard::Shard;
use crate::state::ShardState;
use crate::versions::{OpenSnapshot, ReadSet, ReadSetId};
use slotcask_large::Part;

impl ShardGuard<'_> {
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
    /// Opens the views of the snapshots that are new to this shard. The caller has begun a change, but changed nothing.
    #[cold]
    #[inline(never)]
    pub(crate) fn open_views(&self, end: (u64, u64), state: &mut ShardState) {
        self.snapshots.each_new(self.log.changes(), |snapshot| {
            state.past.get_or_insert_default().open_view(snapshot, self.number, end);
        });
    }

    /// Returns whether the shard may have changed since a snapshot. If not, it has no view of the snapshot, and all that
    /// the caller has read from it is as it was then.
    #[inline]
    pub fn has_left(&self, snapshot: &OpenSnapshot) -> bool {
        self.log.changes().has_left(snapshot.number())
    }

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
