//! The two threads of a log: one flushes, the other prepares segments and frees space.

use crate::error::Result;
use crate::log::core::Core;
use crate::log::flushes::in_callback;
use parking_lot::{Condvar, Mutex};
use slotcask_format::flush::FLUSH_IDLE;
use slotcask_io::{IoError, IoErrorKind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Wakes a thread.
#[derive(Debug, Default)]
pub(crate) struct Bell {
    state: Mutex<Rung>,
    rung: Condvar,
}

#[derive(Debug, Default, Clone, Copy)]
struct Rung {
    now: bool,
    soon: bool,
    stop: bool,
}

/// Why a waiting thread was woken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Now,
    TimeOver,
    Stop,
}

impl Bell {
    /// Wakes the thread at once (`now`), or within its interval.
    pub(crate) fn ring(&self, now: bool) {
        let mut state = self.state.lock();
        let before = *state;
        state.now |= now;
        state.soon = true;
        drop(state);
        if before.now != now || !before.soon {
            self.rung.notify_one();
        }
    }

    fn stop(&self) {
        self.state.lock().stop = true;
        self.rung.notify_one();
    }

    fn wait(&self, interval: Duration) -> Call {
        let mut state = self.state.lock();
        loop {
            if state.stop {
                return Call::Stop;
            }
            if state.now {
                // Wake again after the interval, to append the empty flush that marks the requested flush as complete
                // (`prove`).
                *state = Rung { soon: true, ..Rung::default() };
                return Call::Now;
            }
            if !state.soon {
                self.rung.wait(&mut state);
            } else if self.rung.wait_for(&mut state, interval).timed_out() && !state.now {
                state.soon = false;
                return if state.stop { Call::Stop } else { Call::TimeOver };
            }
        }
    }
}

/// The threads of a log. They end with it.
#[derive(Debug)]
pub(crate) struct Workers {
    core: Arc<Core>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Workers {
    /// Starts the threads, if the log is configured to have any.
    pub(crate) fn start(core: &Arc<Core>) -> Result<Self> {
        let workers = Self { core: core.clone(), threads: Mutex::default() };
        if core.config.background {
            workers.spawn("slotcask-raft-flush", flush_on_call)?;
            workers.spawn("slotcask-raft-upkeep", keep_up)?;
        }
        Ok(workers)
    }

    fn spawn(&self, name: &str, work: fn(&Core)) -> Result<()> {
        let core = self.core.clone();
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || work(&core));
        let failed = |error: std::io::Error| {
            IoError::new(
                "start a thread for",
                &self.core.dir,
                IoErrorKind::Other,
                error.to_string(),
            )
        };
        self.threads.lock().push(thread.map_err(failed)?);
        Ok(())
    }

    /// Returns whether a thread has ended before [`Workers::stop`], which only a panic causes.
    #[cfg(feature = "openraft")]
    pub(crate) fn has_lost_thread(&self) -> bool {
        self.threads.try_lock().is_some_and(|threads| threads.iter().any(JoinHandle::is_finished))
    }

    /// Stops the threads and waits for their end.
    pub(crate) fn stop(&self) {
        let mut threads = self.threads.lock();
        self.core.flush_bell.stop();
        self.core.upkeep_bell.stop();
        for thread in threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the Raft log panicked");
            }
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // A forked child has neither the threads nor the files.
        if !self.core.process.is_this() {
            return;
        }
        if in_callback() {
            tracing::warn!(
                "a Raft log was dropped by the callback of a flush: the next opening recovers it"
            );
            return;
        }
        self.stop();
        if let Err(error) = self.core.close() {
            tracing::warn!(%error, "the Raft log was not closed cleanly: the next opening recovers it");
        }
    }
}

fn flush_on_call(core: &Core) {
    let mut seen = 0;
    loop {
        let call = core.flush_bell.wait(core.config.flush_interval);
        if call == Call::Stop {
            return;
        }
        let last = core.log.lock().last_sequence();
        let is_quiet = std::mem::replace(&mut seen, last) == last;
        // Waiting callbacks get the error of a failed flush.
        drop(core.sync());
        if call == Call::TimeOver {
            // Under load, no empty flush is needed: each flush shows that the previous one was complete.
            if is_quiet { core.prove() } else { core.flush_bell.ring(false) }
        }
    }
}

fn keep_up(core: &Core) {
    loop {
        if core.upkeep_bell.wait(core.config.flush_interval) == Call::Stop {
            return;
        }
        if let Err(error) = core.upkeep() {
            tracing::warn!(%error, "the Raft log could not prepare segments: writers will retry");
        }
    }
}

impl Core {
    /// Appends an empty flush to show that the previous one was complete. Without it, recovery would mistake a flipped
    /// bit in the last flush for a torn write, and drop that flush.
    pub(crate) fn prove(&self) {
        let append = || self.log.lock().append_idle_flush(FLUSH_IDLE);
        // The segment may have to grow first.
        if append() || (self.prepare().is_ok() && append()) {
            self.log.flush_background();
            self.call_back();
        }
    }
}
