//! `CLIENT PAUSE`: commands of clients wait until it is over.

use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// A pause of the commands of all clients.
#[derive(Debug)]
pub struct Pause {
    /// False if there is definitely no pause. Each command checks this flag first.
    may_be_on: AtomicBool,
    current: watch::Sender<Option<Current>>,
}

/// The current pause, which may be over.
#[derive(Debug, Clone, Copy)]
pub struct Current {
    pub end: Instant,
    /// True if the pause applies only to commands that write or publish, and to scripts that may do so.
    pub is_for_writes: bool,
}

impl Default for Pause {
    fn default() -> Self {
        Self { may_be_on: AtomicBool::new(false), current: watch::Sender::new(None) }
    }
}

impl Pause {
    /// Begins a pause. If a pause is already active, the two are merged: the later end wins, and a pause of all
    /// commands overrides a pause of writes only.
    pub fn begin(&self, end: Instant, is_for_writes: bool) {
        let new = Current { end, is_for_writes };
        self.current.send_modify(|current| {
            let old = current.filter(|old| old.end > Instant::now());
            *current = Some(old.map_or(new, |old| Current {
                end: old.end.max(end),
                is_for_writes: old.is_for_writes && is_for_writes,
            }));
            self.may_be_on.store(true, Ordering::SeqCst);
        });
    }

    /// Ends the pause.
    pub fn end(&self) {
        self.current.send_modify(|current| {
            *current = None;
            self.may_be_on.store(false, Ordering::SeqCst);
        });
    }

    /// Returns the pause, if there is one.
    pub fn current(&self) -> Option<Current> {
        if !self.may_be_on.load(Ordering::Relaxed) {
            return None;
        }
        let now = Instant::now();
        let current = self.current.borrow().filter(|current| current.end > now);
        if current.is_none() {
            // Clear the expired pause, so that later commands need not read the clock.
            self.current.send_if_modified(|current| {
                *current = current.filter(|current| current.end > now);
                self.may_be_on.store(current.is_some(), Ordering::SeqCst);
                false
            });
        }
        current
    }

    /// Returns whether there is a pause.
    pub fn is_on(&self) -> bool {
        self.current().is_some()
    }

    /// Waits for the end of the pause.
    pub async fn over(&self) {
        let mut changes = self.current.subscribe();
        loop {
            let Some(current) = *changes.borrow_and_update() else { return };
            tokio::select! {
                () = sleep_until(current.end) => return,
                // Cannot fail: the sender lives as long as `self`.
                _ = changes.changed() => {}
            }
        }
    }
}
