//! Statistics of a log.

use crate::error::Result;
use crate::log::core::RaftLog;
use slotcask_log::LogStatus;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts of reads.
#[derive(Debug, Default)]
pub(crate) struct AccessCounters {
    pub hits: AtomicU64,
    pub misses: AtomicU64,
    pub reads: AtomicU64,
}

/// Counts of reads since the opening.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Accesses {
    /// Entries read from memory.
    pub hits: u64,
    /// Entries read from disk.
    pub misses: u64,
    /// Read calls to the disk.
    pub disk_reads: u64,
}

/// Status of a log.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Stat {
    /// Number of groups.
    pub groups: usize,
    /// Number of entries in all groups.
    pub entries: u64,
    /// Number of payloads in memory.
    pub cache_items: usize,
    /// Total size of the cached payloads in bytes.
    pub cache_bytes: usize,
    /// Number of callbacks that wait for a flush.
    pub callbacks: usize,
    /// Status of the underlying log: sequences, segments, flushes, bytes, and the cause if it is poisoned.
    pub log: LogStatus,
}

impl RaftLog {
    /// Returns the status of the log.
    #[must_use]
    pub fn stat(&self) -> Stat {
        let log = self.core.log.status();
        let callbacks = self.core.flushes.pending();
        let guard = self.core.log.lock();
        let logs = guard.state_ref();
        Stat {
            groups: logs.groups.len(),
            entries: logs.groups.values().map(|group| group.entries.len()).sum(),
            cache_items: logs.cache.items(),
            cache_bytes: logs.cache.bytes(),
            callbacks,
            log,
        }
    }

    /// Returns the counts of reads since the opening.
    #[must_use]
    pub fn accesses(&self) -> Accesses {
        let counters = &self.core.accesses;
        Accesses {
            hits: counters.hits.load(Ordering::Relaxed),
            misses: counters.misses.load(Ordering::Relaxed),
            disk_reads: counters.reads.load(Ordering::Relaxed),
        }
    }

    /// Total size of the files in the log's directory in bytes.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn on_disk_size(&self) -> Result<u64> {
        let files = self.core.env.disk.list(&self.core.dir)?;
        Ok(files.iter().filter(|entry| !entry.stat.is_dir).map(|entry| entry.stat.len).sum())
    }

    /// Removes all payloads from memory and returns their size in bytes. Later reads use the disk.
    pub fn drain_cache(&self) -> usize {
        let mut guard = self.core.log.lock();
        let cache = &mut guard.state().cache;
        let bytes = cache.bytes();
        cache.shrink_to(0, 0);
        bytes
    }
}
