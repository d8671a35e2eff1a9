//! The common path of all writes to a shard, and the wait for their durability.

use crate::options::{Durability, WriteOptions};
use crate::store::StoreInner;
use slotcask_shard::{Result, ShardGuard, WaitPolicy, WriteBlocked};
use std::time::Duration;

impl StoreInner {
    /// Calls `write` under the lock of a shard, and retries while the write is blocked. Begins the epoch of this
    /// opening if no write has done so.
    #[inline]
    pub(crate) fn accept<T>(
        &self,
        shard: usize,
        policy: WaitPolicy,
        mut write: impl FnMut(&mut ShardGuard<'_>) -> std::result::Result<T, WriteBlocked>,
    ) -> Result<T> {
        let shard = &self.shards[shard];
        loop {
            let mut guard = shard.lock();
            let state = guard.state_ref();
            if state.closed || !state.epoch_open {
                drop(guard);
                // Returns an error if the store was closed.
                self.begin_epoch()?;
                continue;
            }
            match write(&mut guard) {
                Ok(done) => {
                    let over = guard.over();
                    let behind = match policy {
                        WaitPolicy::None => {
                            drop(guard);
                            None
                        }
                        WaitPolicy::Until(_) => guard.finish(),
                    };
                    if let Some(table) = over {
                        shard.make_room(table, policy);
                    }
                    if let Some(behind) = behind {
                        shard.wait(behind, 0, policy)?;
                    }
                    return Ok(done);
                }
                Err(blocked) => {
                    let made = guard.made();
                    drop(guard);
                    shard.wait(blocked, made, policy)?;
                }
            }
        }
    }

    /// Waits for durability if the write's options or the store's default require it.
    #[inline]
    pub(crate) fn finish(
        &self,
        shard: usize,
        sequence: u64,
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<()> {
        match options.durability.unwrap_or(self.durability) {
            Durability::Buffered => Ok(()),
            Durability::Sync => {
                self.shards[shard].wait_durable(sequence, deadline)?;
                self.role.replicas.wait(shard, sequence)
            }
        }
    }

    /// As [`StoreInner::finish`], for the last write to each shard.
    pub(crate) fn finish_all(
        &self,
        last: &[Option<u64>],
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<()> {
        let written = last.iter().enumerate();
        let mut written = written.filter_map(|(shard, last)| Some((shard, (*last)?)));
        written.try_for_each(|(shard, last)| self.finish(shard, last, options, deadline))
    }
}
