//! Wakes a thread of a shard.

use crossbeam::sync::{Parker, Unparker};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Wakes one thread. That thread sees all work that was added before the call.
#[derive(Debug)]
pub struct Wakeup {
    /// Only the thread that sleeps takes this lock.
    parker: Mutex<Parker>,
    unparker: Unparker,
    is_stopped: AtomicBool,
}

impl Default for Wakeup {
    fn default() -> Self {
        let parker = Parker::new();
        let unparker = parker.unparker().clone();
        Self { parker: Mutex::new(parker), unparker, is_stopped: AtomicBool::new(false) }
    }
}

impl Wakeup {
    /// Wakes the thread. Cheap if it is awake.
    pub fn ring(&self) {
        self.unparker.unpark();
    }

    /// Tells the thread to end.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        self.ring();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Sleeps until the next call of [`Wakeup::ring`], or the timeout. Returns false if the thread must end.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> bool {
        match timeout {
            Some(timeout) => self.parker.lock().park_timeout(timeout),
            None => self.parker.lock().park(),
        }
        !self.is_stopped()
    }
}
