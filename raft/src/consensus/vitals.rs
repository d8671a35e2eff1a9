//! State that a node shares with the tasks of openraft.

use crate::consensus::adapter::TypeConfig;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{InstantOf, WatchReceiverOf, WatchSenderOf};
use openraft::type_config::async_runtime::watch::{WatchReceiver, WatchSender};
use parking_lot::Mutex;
use slotcask_format::mutants;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) struct Vitals {
    has_panicked: AtomicBool,
    /// Time since which committed entries have waited, and none was applied.
    pub stalled_since: Mutex<Option<InstantOf<TypeConfig>>>,
    /// Index after the last entry that this node has asked openraft to purge.
    purge_end: (WatchSenderOf<TypeConfig, u64>, WatchReceiverOf<TypeConfig, u64>),
}

/// Stops its node if a panic drops it.
///
/// openraft does not report the panics of its tasks. Each task that runs code of this crate owns a log store, a state
/// machine or a connection, so each of these holds a guard.
#[derive(Debug, Clone)]
pub(crate) struct PanicGuard(Arc<Vitals>);

impl Vitals {
    pub(crate) fn new() -> Arc<Self> {
        let (has_panicked, stalled_since) = Default::default();
        Arc::new(Self { has_panicked, stalled_since, purge_end: TypeConfig::watch_channel(0) })
    }

    pub(crate) fn guard(self: &Arc<Self>) -> PanicGuard {
        PanicGuard(Arc::clone(self))
    }

    pub(crate) fn note_panic(&self) {
        self.has_panicked.store(!mutants::active("node_ignores_panics"), Ordering::Relaxed);
    }

    pub(crate) fn has_panicked(&self) -> bool {
        self.has_panicked.load(Ordering::Relaxed)
    }

    /// Notes that openraft was asked to purge the entries up to `index`.
    pub(crate) fn note_purge(&self, index: u64) {
        if !mutants::active("purge_waits_for_slow_member") {
            self.purge_end.0.send_if_greater(index + 1);
        }
    }

    /// Returns once openraft was asked to purge the entry at `index`.
    pub(crate) async fn purge_of(&self, index: u64) {
        let mut end = self.purge_end.1.clone();
        // The channel cannot close, because `self` has its sender.
        while *end.borrow_and_update() <= index && end.changed().await.is_ok() {}
    }
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.note_panic();
        }
    }
}

impl fmt::Debug for Vitals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vitals").field("has_panicked", &self.has_panicked).finish_non_exhaustive()
    }
}
