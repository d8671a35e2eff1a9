//! Detects conflicts while a transaction's closure runs, so that the closure never sees an inconsistent state.
//!
//! After each read, a short transaction compares all its reads, if one of its shards was written meanwhile. A long
//! transaction would do quadratic work that way. It compares each read once and adds it to a read set on its shard, where
//! writers flag a conflict. Only read sets need the shard locks.

use crate::batch::Batch;
use crate::reads::Read;
use slotcask_shard::{ReadSetId, Shard, ShardGuard, between_writes};
use std::iter::once;
use std::sync::Arc;

/// Maximum number of keys that a transaction compares repeatedly.
const COMPARED_MAX: usize = 32;

/// The state of a transaction's conflict checks.
#[derive(Debug, Default)]
pub(super) struct Conflicts {
    /// Sum of the last sequences of the shards when all reads were known to hold. Sequences only grow, so the sum shows
    /// every change.
    compared: Option<u64>,
    /// The earliest expiry time of the values that were read, in milliseconds since 1970.
    expires_ms: Option<u64>,
    read_sets: Vec<OpenReadSet>,
    /// Number of the transaction's reads that the sets contain.
    listed: usize,
}

/// A read set on a shard. Dropping it takes the shard lock.
#[derive(Debug)]
struct OpenReadSet {
    shard: Arc<Shard>,
    id: ReadSetId,
}

impl Drop for OpenReadSet {
    fn drop(&mut self) {
        let set = self.shard.lock().close_read_set(self.id);
        drop(set);
    }
}

impl Conflicts {
    /// Notes the expiry time of a value that was read.
    pub(super) fn note_expiry(&mut self, expires_ms: Option<u64>) {
        self.expires_ms = self.expires_ms.into_iter().chain(expires_ms).min();
    }

    /// Notes that the transaction has new shards, which it has not read yet.
    #[inline]
    pub(super) fn note_shards(&mut self, batch: &Batch, are_first: bool) {
        self.compared = are_first.then(|| last_of(batch));
    }

    /// Returns whether writers flag conflicts in read sets, which need the shard locks.
    pub(super) const fn has_read_set(&self) -> bool {
        !self.read_sets.is_empty()
    }

    /// Returns whether all reads belong to one state of the shards of `batch`.
    #[inline]
    pub(super) fn are_consistent(&mut self, batch: &Batch, reads: &[Read]) -> bool {
        let last = match batch.only_shard() {
            Some(shard) => between_writes(once(shard), || shard.log.changes().sequence()),
            None => between_writes(batch.shards(), || last_of(batch)),
        };
        Some(last) == self.compared || self.compare(batch, reads)
    }

    /// As [`Conflicts::are_consistent`], after a write to one of the shards.
    #[inline(never)]
    fn compare(&mut self, batch: &Batch, reads: &[Read]) -> bool {
        let last = || last_of(batch);
        if !self.has_read_set() && reads.iter().map(Read::key_count).sum::<usize>() <= COMPARED_MAX
        {
            self.compared = between_writes(batch.shards(), || Read::all_hold(reads).then(last));
            return self.compared.is_some();
        }
        let mut guards = Vec::from_iter(batch.shards().map(Shard::lock));
        if !self.hold(reads, &guards, || batch.store().now_ms()) {
            return false;
        }
        self.compared = Some(last());
        for guard in &mut guards {
            let number = usize::from(guard.shard().number);
            let id = self.read_set_on(guard).unwrap_or_else(|| {
                let (shard, id) =
                    (Arc::clone(&batch.store().shards[number]), guard.open_read_set());
                self.read_sets.push(OpenReadSet { shard, id });
                id
            });
            if let Some(set) = guard.state().read_set(id) {
                reads[self.listed..].iter().for_each(|read| read.add_to(set, number));
            }
        }
        self.listed = reads.len();
        true
    }

    fn read_set_on(&self, guard: &ShardGuard<'_>) -> Option<ReadSetId> {
        let open = self.read_sets.iter().find(|open| open.shard.number == guard.shard().number);
        open.map(|open| open.id)
    }

    /// Returns whether all reads would have the same result now. `guards` are the locks of all their shards.
    #[inline]
    pub(super) fn hold(
        &self,
        reads: &[Read],
        guards: &[ShardGuard<'_>],
        now_ms: impl FnOnce() -> u64,
    ) -> bool {
        if !self.has_read_set() {
            return Read::all_hold_in(reads, guards);
        }
        let holds = |guard: &ShardGuard<'_>| {
            self.read_set_on(guard).is_none_or(|id| guard.state_ref().reads_hold(id))
        };
        guards.iter().all(holds)
            && self.expires_ms.is_none_or(|expires_ms| expires_ms > now_ms())
            && Read::all_hold_in(&reads[self.listed..], guards)
    }
}

/// The sum of the last sequences of a batch's shards.
#[inline]
fn last_of(batch: &Batch) -> u64 {
    let last = |shard: &Shard| shard.log.changes().sequence();
    batch.only_shard().map_or_else(|| batch.shards().map(last).fold(0, u64::wrapping_add), last)
}
