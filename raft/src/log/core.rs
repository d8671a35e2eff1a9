//! The handles of a log, and the state that they share with its threads.

use crate::error::{Error, Result};
use crate::ids::GroupId;
use crate::log::cache::Cache;
use crate::log::config::RaftLogConfig;
use crate::log::flushes::{self, in_callback};
use crate::log::group::{GroupState, LogState};
use crate::log::stat::AccessCounters;
use crate::log::worker::{Bell, Workers};
use parking_lot::Mutex;
use slotcask_format::mutants;
use slotcask_io::{Env, FileLock, Process};
use slotcask_log::{Preparation, ShardLog};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// State behind the lock of the log.
#[derive(Debug)]
pub(crate) struct Logs {
    pub groups: BTreeMap<GroupId, GroupState>,
    pub cache: Cache,
    pub closed: bool,
}

/// State that the handles of a log share with its threads.
#[derive(Debug)]
pub(crate) struct Core {
    pub env: Env,
    pub dir: PathBuf,
    pub config: RaftLogConfig,
    pub log: ShardLog<Logs>,
    pub flushes: flushes::Shared,
    /// Locked while space is freed.
    pub upkeep: Mutex<()>,
    /// True if entries were purged or truncated since space was last freed.
    pub purged: AtomicBool,
    pub accesses: AccessCounters,
    pub flush_bell: Arc<Bell>,
    pub upkeep_bell: Arc<Bell>,
    pub process: Process,
    /// Held until the log is closed.
    pub lock: Mutex<Option<Box<dyn FileLock>>>,
}

impl Core {
    /// Waits until all earlier appends are durable, then runs the callbacks that are due.
    pub(crate) fn sync(&self) -> Result<()> {
        self.check_thread()?;
        let result = self.log.sync();
        self.call_back();
        Ok(result?)
    }

    /// Refuses calls from flush callbacks that could wait for a flush.
    pub(crate) fn check_thread(&self) -> Result<()> {
        if in_callback() { Err(Error::InCallback) } else { Ok(()) }
    }

    /// Runs the callbacks that are due.
    pub(crate) fn call_back(&self) {
        self.flushes.reached(self.log.durable());
        if let Some(cause) = self.log.poison_cause() {
            self.flushes.failed(&Error::Poisoned { cause });
        }
    }

    /// Prepares segments ahead of the writers.
    pub(crate) fn prepare(&self) -> Result<()> {
        while self.log.prepare()? == Preparation::Made {}
        Ok(())
    }

    /// Prepares segments, and frees purged ones.
    pub(crate) fn upkeep(&self) -> Result<()> {
        self.prepare()?;
        if self.purged.swap(false, Ordering::AcqRel) {
            self.reclaim(false)?;
        }
        Ok(())
    }

    /// Closes the log. No-op if it is closed.
    pub(crate) fn close(&self) -> Result<()> {
        let closed = std::mem::replace(&mut self.log.lock().state().closed, true);
        if closed {
            return Ok(());
        }
        let result = self.log.close();
        self.call_back();
        self.flushes.failed(&Error::Closed);
        self.flushes.wait_quiet();
        drop(self.lock.lock().take());
        Ok(result?)
    }
}

/// An open Raft log. Clones share it. It is closed by [`RaftLog::close`], or when the last clone and the last [`Group`]
/// are dropped.
///
/// Readers see a write at once. It is durable when a later [`RaftLog::flush`] or [`RaftLog::sync`] has succeeded. All
/// methods may be called from any thread.
#[derive(Debug, Clone)]
pub struct RaftLog {
    pub(crate) core: Arc<Core>,
    workers: Arc<Workers>,
}

/// One Raft group of a log. The first write creates it.
#[derive(Debug, Clone)]
pub struct Group {
    pub(crate) log: RaftLog,
    pub(crate) id: GroupId,
}

impl RaftLog {
    pub(crate) fn new(core: Core) -> Result<Self> {
        let core = Arc::new(core);
        let workers = Arc::new(Workers::start(&core)?);
        Ok(Self { core, workers })
    }

    /// Returns the group with this id.
    #[must_use]
    pub fn group(&self, id: GroupId) -> Group {
        Group { log: self.clone(), id }
    }

    /// Ids of all groups with writes, in ascending order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.core.log.lock().state_ref().groups.keys().copied().collect()
    }

    /// Configuration of the log.
    #[must_use]
    pub fn config(&self) -> &RaftLogConfig {
        &self.core.config
    }

    /// Usage of the log in thousandths of its capacity.
    #[cfg(feature = "openraft")]
    pub(crate) fn fill(&self) -> u32 {
        self.core.log.fill_permille()
    }

    /// Size of a segment, and the capacity for entries, in bytes.
    #[cfg(feature = "openraft")]
    pub(crate) fn geometry(&self) -> (u64, u64) {
        let config = self.core.log.config();
        (config.segment_size, config.capacity_of_writes())
    }

    /// Returns whether a thread of the log has panicked.
    #[cfg(feature = "openraft")]
    pub(crate) fn has_lost_thread(&self) -> bool {
        self.workers.has_lost_thread()
    }

    /// Frees the segments of purged entries now. Unless `keeps_spares` is set, also deletes the files that are kept for
    /// reuse.
    #[cfg(feature = "cluster")]
    pub(crate) fn free_purged(&self, keeps_spares: bool) -> Result<()> {
        self.core.reclaim(false)?;
        if !keeps_spares {
            self.core.log.drop_spares(0)?;
        }
        Ok(())
    }

    /// Calls `callback` when all earlier writes are durable, or with the error that prevents it. Returns at once. Callbacks run once each, in the order of the calls.
    ///
    /// If `sync` is true, the flush starts now. Otherwise it may wait for [`RaftLogConfig::flush_interval`], which
    /// suits writes that may be lost, such as commits.
    ///
    /// A callback delays the next flush, so it should return quickly. Inside a callback, methods that may wait for a
    /// flush return [`Error::InCallback`].
    pub fn flush(&self, sync: bool, callback: impl FnOnce(Result<()>) + Send + 'static) {
        let core = &self.core;
        if mutants::active("raft_tells_early") {
            return callback(Ok(()));
        }
        let last = {
            let guard = core.log.lock();
            let last = guard.last_sequence();
            core.flushes.add(last, Box::new(callback));
            last
        };
        if core.log.durable() >= last || core.log.poison_cause().is_some() {
            core.call_back();
        }
        core.flush_bell.ring(sync);
    }

    /// Waits until all earlier writes are durable. The calling thread flushes, unless another thread is already
    /// flushing; with a single writer, this is faster than [`RaftLog::flush`]. An empty flush then shows recovery that
    /// the data was written completely. The empty flush follows within two [`RaftLogConfig::flush_interval`]s, or in
    /// [`RaftLog::poll`] if the log has no threads.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::InCallback`].
    pub fn sync(&self) -> Result<()> {
        self.core.sync()
    }

    /// Waits until all writes are durable, all callbacks have returned, and purged space is free.
    ///
    /// # Errors
    /// As [`RaftLog::sync`].
    pub fn wait_idle(&self) -> Result<()> {
        self.core.sync()?;
        self.core.prove();
        self.core.flushes.wait_quiet();
        self.core.upkeep()
    }

    /// Does the background work of a log without threads: flushes, marks the flush as complete, runs callbacks,
    /// prepares segments and frees space.
    ///
    /// # Errors
    /// As [`RaftLog::sync`], and if the disk fails or is full.
    pub fn poll(&self) -> Result<()> {
        self.core.sync()?;
        self.core.prove();
        self.core.upkeep()
    }

    /// Flushes and closes the log. Waiting callbacks run; later writes return [`Error::Closed`].
    ///
    /// # Errors
    /// If the log is poisoned or fails now. The next opening recovers it.
    pub fn close(&self) -> Result<()> {
        self.core.check_thread()?;
        self.workers.stop();
        self.core.close()
    }
}

impl Group {
    /// Id of the group.
    #[must_use]
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// The log of the group.
    #[must_use]
    pub const fn log(&self) -> &RaftLog {
        &self.log
    }

    /// Id of the log, chosen at its creation.
    #[cfg(feature = "openraft")]
    pub(crate) fn id_of_log(&self) -> [u8; 16] {
        self.log.core.log.ident().store.0
    }

    /// State of the group without its entries. It includes accepted writes that are not yet durable.
    #[must_use]
    pub fn state(&self) -> LogState {
        let guard = self.log.core.log.lock();
        guard.state_ref().groups.get(&self.id).map(|group| group.state.clone()).unwrap_or_default()
    }
}
