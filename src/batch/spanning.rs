//! Batches and transactions over several shards.

use super::{Batch, Operation};
use slotcask_shard::{Error, Result, Shard, ShardGuard, Step, WaitPolicy, write_spanning};
use std::time::Duration;

/// Shards, each with a sequence that must become durable.
type Ends = Vec<(u8, u64)>;

impl Batch {
    /// Adds a shard to a batch whose first key lies on another one.
    #[inline(never)]
    pub(super) fn span(&mut self, first: usize, shard: usize) -> Result<()> {
        if self.store.is_independent() {
            return Err(Error::BatchOverShards { first: first as u32, second: shard as u32 });
        }
        if self.spanned.is_empty() {
            self.spanned.push(first);
        }
        if let Err(at) = self.spanned.binary_search(&shard) {
            self.spanned.insert(at, shard);
        }
        Ok(())
    }

    /// The shard of the last put.
    pub(crate) fn last_put_shard(&self) -> Option<usize> {
        self.operations.iter().rfind(|operation| operation.value.is_some()).map(Operation::shard)
    }

    /// Applies the steps of all operations, if `is_current` returns true under the locks of all shards.
    #[inline(never)]
    pub(super) fn accept_spanning(
        &self,
        steps: Vec<Step<'_>>,
        deadline: Option<Duration>,
        is_current: &dyn Fn(&[ShardGuard<'_>]) -> bool,
    ) -> Result<Option<Ends>> {
        let end = |guard: &ShardGuard<'_>| (guard.shard().number, guard.last_sequence());
        if steps.is_empty() {
            let guards = Vec::from_iter(self.shards().map(Shard::lock));
            return Ok(is_current(&guards).then(|| guards.iter().map(end).collect()));
        }
        // A write that has only read another shard needs waves too: it must not survive without what it has read.
        self.store.prepare_spanning()?;
        let mut parts = vec![Vec::new(); self.spanned.len()];
        for (operation, step) in self.operations.iter().zip(steps) {
            let own = operation.shard();
            parts[self.spanned.partition_point(|shard| *shard < own)].push(step);
        }
        self.store.accept_all(&self.spanned, WaitPolicy::Until(deadline), |guards| {
            if !is_current(guards) {
                return Ok(None);
            }
            write_spanning(guards, &parts)?;
            guards[0].state().count_batch();
            // All shards count, because a delete of a missing key logs nothing.
            Ok(Some(guards.iter().map(end).collect()))
        })
    }
}
