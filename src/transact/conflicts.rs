//! Detects conflicts while a transaction's closure runs, so that the closure never sees an inconsistent state.
//!
//! After each read, a short transaction compares all its reads, if the shard was written meanwhile. A long transaction
//! would do quadratic work that way. It compares each read once and adds it to a read set on the shard, where writers
//! flag a conflict. Only a read set needs the shard lock.

use crate::reads::Read;
use slotcask_log::Guard;
use slotcask_shard::{ReadSetId, Shard, ShardState, between_writes};
use std::iter::once;
use std::sync::Arc;

/// Maximum number of keys that a transaction compares repeatedly.
const COMPARED_MAX: usize = 32;

/// The state of a transaction's conflict checks.
#[derive(Debug, Default)]
pub(super) struct Conflicts {
    /// Last sequence of the shard when all reads were known to hold.
    pub compared: u64,
    /// The earliest expiry time of the values that were read, in milliseconds since 1970.
    expires_ms: Option<u64>,
    read_set: Option<OpenReadSet>,
}

/// A read set on a shard. Dropping it takes the shard lock.
#[derive(Debug)]
struct OpenReadSet {
    shard: Arc<Shard>,
    id: ReadSetId,
    /// Number of the transaction's reads that the set contains.
    len: usize,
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

    /// Returns whether writers flag conflicts in a read set, which needs the shard lock.
    pub(super) const fn has_read_set(&self) -> bool {
        self.read_set.is_some()
    }

    /// Returns whether all reads belong to one state of the shard.
    pub(super) fn are_consistent(
        &mut self,
        shard: &Arc<Shard>,
        reads: &[Read],
        now_ms: impl FnOnce() -> u64,
    ) -> bool {
        let last = || shard.log.changes().sequence();
        if between_writes(once(&**shard), last) == self.compared {
            return true;
        }
        if self.read_set.is_none()
            && reads.iter().map(Read::key_count).sum::<usize>() <= COMPARED_MAX
        {
            let compared = between_writes(once(&**shard), || Read::all_hold(reads).then(last));
            return compared.inspect(|compared| self.compared = *compared).is_some();
        }
        let mut guard = shard.lock();
        if !self.hold(reads, &guard, now_ms) {
            return false;
        }
        self.compared = last();
        if self.read_set.is_none() {
            let (shard, id) = (Arc::clone(shard), guard.open_read_set());
            self.read_set = Some(OpenReadSet { shard, id, len: 0 });
        }
        if let Some(open) = &mut self.read_set
            && let Some(set) = guard.state().read_set(open.id)
        {
            reads[open.len..].iter().for_each(|read| read.add_to(set));
            open.len = reads.len();
        }
        true
    }

    /// Returns whether all reads would have the same result now.
    pub(super) fn hold(
        &self,
        reads: &[Read],
        guard: &Guard<'_, ShardState>,
        now_ms: impl FnOnce() -> u64,
    ) -> bool {
        let shard = guard.state_ref();
        let Some(open) = &self.read_set else { return Read::all_hold_in(reads, shard) };
        shard.reads_hold(open.id)
            && self.expires_ms.is_none_or(|expires_ms| expires_ms > now_ms())
            && Read::all_hold_in(&reads[open.len..], shard)
    }
}
