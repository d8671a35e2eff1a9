//! Wakes a thread of a shard.

use parking_lot::{Condvar, Mutex};
use std::sync::atomic::{AtomicBool, Ordering};

/// Wakes one thread.
#[derive(Debug, Default)]
pub struct Wakeup {
    pub state: Mutex<BellState>,
    pub wake: Condvar,
    /// Set when the thread was woken and has not run yet. Further calls then return at once.
    pub rung: AtomicBool,
}

#[derive(Debug, Default)]
pub struct BellState {
    pub rung: bool,
    pub stop: bool,
}

impl Wakeup {
    /// Wakes the thread. Cheap if it was woken already.
    pub fn ring(&self) {
        if self.rung.swap(true, Ordering::AcqRel) {
            return;
        }
        self.state.lock().rung = true;
        self.wake.notify_one();
    }

    /// Tells the thread to end.
    pub fn stop(&self) {
        self.state.lock().stop = true;
        self.wake.notify_one();
    }

    /// Sleeps until the next call of [`Wakeup::ring`]. Returns false if the thread must end.
    pub(crate) fn wait(&self) -> bool {
        let mut state = self.state.lock();
        self.wake.wait_while(&mut state, |state| !state.rung && !state.stop);
        state.rung = false;
        // Reads the flag too, so that this thread sees the work of a caller that found it set.
        self.rung.swap(false, Ordering::AcqRel);
        !state.stop
    }
}
