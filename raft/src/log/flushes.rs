//! Callbacks that wait for flushes.

use crate::error::{Error, Result};
use parking_lot::{Condvar, Mutex};
use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// Called when the writes before it are durable, or with the error that prevents it.
pub type Callback = Box<dyn FnOnce(Result<()>) + Send>;

/// Callbacks that wait for a flush, in the order of their calls.
///
/// Invariants
///  - sequences ascend from front to back, because callbacks are added under the lock of the log;
///  - one thread at a time runs callbacks, so that each runs once and in this order.
#[derive(Default)]
pub(crate) struct Flushes {
    waiting: Mutex<Waiting>,
    quiet: Condvar,
}

#[derive(Default)]
struct Waiting {
    queue: VecDeque<(u64, Callback)>,
    durable: u64,
    failed: Option<Error>,
    calling: bool,
}

thread_local! {
    static CALLING: Cell<bool> = const { Cell::new(false) };
}

/// True on a thread that runs a callback.
pub(crate) fn in_callback() -> bool {
    CALLING.get() || slotcask_log::is_waking()
}

impl Flushes {
    /// Adds a callback that waits for all records up to `sequence`.
    pub(crate) fn add(&self, sequence: u64, callback: Callback) {
        self.waiting.lock().queue.push_back((sequence, callback));
    }

    /// Notes that all records up to `durable` are durable.
    pub(crate) fn reached(&self, durable: u64) {
        let mut waiting = self.waiting.lock();
        waiting.durable = waiting.durable.max(durable);
        drop(waiting);
        self.call();
    }

    /// Notes that no further record will become durable.
    pub(crate) fn failed(&self, error: &Error) {
        self.waiting.lock().failed.get_or_insert_with(|| error.clone());
        self.call();
    }

    /// Runs all callbacks that are due. No-op if another thread is running callbacks: that thread checks for new ones
    /// before it stops.
    pub(crate) fn call(&self) {
        let mut waiting = self.waiting.lock();
        if waiting.calling {
            return;
        }
        waiting.calling = true;
        loop {
            let due = waiting.queue.partition_point(|(sequence, _)| *sequence <= waiting.durable);
            let (due, failed) = match &waiting.failed {
                Some(error) if due == 0 => (waiting.queue.len(), Some(error.clone())),
                _ => (due, None),
            };
            if due == 0 {
                break;
            }
            // Take all due callbacks under one lock, so that callers of `add` rarely wait.
            let called: Vec<(u64, Callback)> = waiting.queue.drain(..due).collect();
            drop(waiting);
            let before = CALLING.replace(true);
            for (_, callback) in called {
                let result = failed.clone().map_or(Ok(()), Err);
                // A panic in a callback does not affect the log.
                if catch_unwind(AssertUnwindSafe(|| callback(result))).is_err() {
                    tracing::error!("the callback of a flush panicked");
                }
            }
            CALLING.set(before);
            waiting = self.waiting.lock();
        }
        waiting.calling = false;
        drop(waiting);
        self.quiet.notify_all();
    }

    /// Waits until no thread is running callbacks.
    pub(crate) fn wait_quiet(&self) {
        let mut waiting = self.waiting.lock();
        while waiting.calling {
            self.quiet.wait(&mut waiting);
        }
    }

    /// Number of waiting callbacks.
    pub(crate) fn pending(&self) -> usize {
        self.waiting.lock().queue.len()
    }
}

impl fmt::Debug for Flushes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flushes").field("pending", &self.pending()).finish_non_exhaustive()
    }
}

/// Callbacks shared with the flushing thread.
pub(crate) type Shared = Arc<Flushes>;

#[cfg(test)]
mod tests {
    use super::*;

    fn add(flushes: &Flushes, told: &Arc<Mutex<Vec<(u64, bool)>>>, sequence: u64) {
        let told = told.clone();
        flushes.add(sequence, Box::new(move |result| told.lock().push((sequence, result.is_ok()))));
    }

    #[test]
    fn each_is_called_once_and_in_order() {
        let (flushes, told) = (Flushes::default(), Arc::default());
        for sequence in [1, 3, 3, 8, 9] {
            add(&flushes, &told, sequence);
        }
        flushes.add(9, Box::new(|_| panic!("a callback that fails")));
        add(&flushes, &told, 9);
        flushes.reached(3);
        assert_eq!(*told.lock(), [(1, true), (3, true), (3, true)]);
        flushes.reached(8);
        flushes.failed(&Error::Closed);
        flushes.failed(&Error::Closed);
        assert_eq!(told.lock()[3..], [(8, true), (9, false), (9, false)]);
        assert_eq!(flushes.pending(), 0);
        // Later callbacks get the error, too.
        add(&flushes, &told, 10);
        flushes.call();
        assert_eq!(told.lock().last(), Some(&(10, false)));
    }
}
