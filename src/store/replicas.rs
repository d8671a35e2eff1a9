//! Writes that also wait for followers.

use crate::store::StoreInner;
use parking_lot::RwLock;
use slotcask_format::mutants;
use slotcask_replication::progress::Progress;
use slotcask_shard::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The followers that a synced write waits for.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// Checked by every synced write, without a lock.
    wanted: AtomicBool,
    wait: RwLock<Option<Wait>>,
}

#[derive(Debug, Clone)]
struct Wait {
    progress: Arc<Progress>,
    count: usize,
    timeout: Duration,
}

impl Wait {
    fn on(&self, shard: usize, sequence: u64, timeout: Duration) -> Result<()> {
        let found = self.progress.wait(shard as u8, sequence, self.count, timeout);
        found.map_err(|few| Error::NotEnoughReplicas {
            shard: shard as u32,
            sequence,
            have: few.have,
            wanted: few.wanted,
        })
    }
}

impl Replicas {
    #[cfg(feature = "replication")]
    pub(crate) fn want(&self, progress: Arc<Progress>, count: usize, timeout: Duration) {
        *self.wait.write() = Some(Wait { progress, count, timeout });
        self.wanted.store(true, Ordering::Release);
    }

    #[cfg(feature = "replication")]
    pub(crate) fn forget(&self) {
        self.wanted.store(false, Ordering::Release);
        *self.wait.write() = None;
    }

    /// Waits until `sequence` of `shard` is durable on enough followers.
    #[inline]
    pub(crate) fn wait(&self, shard: usize, sequence: u64) -> Result<()> {
        if self.wanted.load(Ordering::Acquire) { self.wait_now(shard, sequence) } else { Ok(()) }
    }

    #[cold]
    fn wait_now(&self, shard: usize, sequence: u64) -> Result<()> {
        let Some(wait) = self.wait.read().clone() else { return Ok(()) };
        wait.on(shard, sequence, wait.timeout)
    }
}

impl StoreInner {
    /// Waits until enough followers have the durable records of all shards. For writes that are always durable and may
    /// touch every shard: changes of the catalogue, and the end of a lease. All shards share one timeout. The caller
    /// holds no lock.
    pub(crate) fn await_followers(&self) -> Result<()> {
        let Some(wait) = self.role.replicas.wait.read().clone() else { return Ok(()) };
        if mutants::active("catalogue_skips_followers") {
            return Ok(());
        }
        let ends: Vec<u64> = self.shards.iter().map(|shard| shard.log.durable()).collect();
        let deadline = self.env.clock.monotonic().saturating_add(wait.timeout);
        ends.into_iter().enumerate().try_for_each(|(shard, end)| {
            wait.on(shard, end, deadline.saturating_sub(self.env.clock.monotonic()))
        })
    }
}
