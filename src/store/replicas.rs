//! Writes that also wait for followers.

use parking_lot::RwLock;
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
        let found = wait.progress.wait(shard as u8, sequence, wait.count, wait.timeout);
        found.map_err(|few| Error::NotEnoughReplicas {
            shard: shard as u32,
            sequence,
            have: few.have,
            wanted: few.wanted,
        })
    }
}
