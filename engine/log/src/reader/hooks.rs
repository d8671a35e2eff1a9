//! Callbacks that run when more records have become durable.

use crate::commit::Waking;
use parking_lot::RwLock;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

type Hook = Box<dyn Fn(u64) + Send + Sync>;

/// The callbacks that the flushing thread runs after each flush that holds records.
#[derive(Default)]
pub(crate) struct Hooks {
    /// Lets flushes skip the lock when there are no hooks.
    any: AtomicBool,
    hooks: RwLock<Vec<Hook>>,
}

impl Hooks {
    pub(crate) fn add(&self, hook: Hook) {
        self.hooks.write().push(hook);
        self.any.store(true, Ordering::Release);
    }

    /// True if there are hooks.
    pub(crate) fn any(&self) -> bool {
        self.any.load(Ordering::Acquire)
    }

    pub(crate) fn call(&self, durable: u64) {
        if !self.any() {
            return;
        }
        let _waking = Waking::begin();
        for hook in &*self.hooks.read() {
            // A panicking hook does not fail the flush.
            if catch_unwind(AssertUnwindSafe(|| hook(durable))).is_err() {
                tracing::error!("a hook on durable records panicked");
            }
        }
    }
}

impl fmt::Debug for Hooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hooks").field("any", &self.any).finish_non_exhaustive()
    }
}
