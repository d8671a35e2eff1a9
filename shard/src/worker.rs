//! The thread of a shard.
//!
//! The thread only runs upkeep that is due. In stores opened with `background(false)`,
//! `Store::poll` and the writers do the same work. The thread uses the kernel's batch scheduling
//! policy, so that its wake-ups do not preempt writers.

use crate::error::{Error, Result};
use crate::shard::Shard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

/// The running thread of a shard. [`Worker::stop`] ends it.
#[derive(Debug)]
pub struct Worker {
    shard: Arc<Shard>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// Starts the thread of `shard`. `batch` selects the kernel's batch scheduling policy.
    pub fn start(shard: &Arc<Shard>, batch: bool) -> Result<Self> {
        let name = format!("slotcask-{}", shard.number);
        let own = Arc::clone(shard);
        let thread = std::thread::Builder::new()
            .name(name)
            .spawn(move || {
                if batch {
                    slotcask_io::work_in_background();
                }
                run(&Watched(own).0);
            })
            .map_err(|error| Error::NoThread {
                what: "the thread of a shard",
                cause: error.to_string(),
            })?;
        let bell = Arc::clone(&shard.bell);
        shard.log.set_kick(move || bell.ring());
        Ok(Self { shard: Arc::clone(shard), thread: Some(thread) })
    }

    /// Tells the thread to end, without waiting for it.
    pub fn stop_alone(self) {
        self.tell_to_stop();
    }

    fn tell_to_stop(&self) {
        self.shard.bell.state.lock().stop = true;
        self.shard.bell.wake.notify_one();
    }

    /// Ends the thread. Waits for it, unless this is called on the same thread.
    pub fn stop(&mut self) {
        if let Some(thread) = self.thread.take() {
            self.tell_to_stop();
            if thread.thread().id() != std::thread::current().id() {
                // If the thread panicked, it has already poisoned its shard.
                let _ = thread.join();
            }
        }
    }
}

/// Poisons the shard if its thread panics, because buffered writes would no longer be flushed.
struct Watched(Arc<Shard>);

impl Drop for Watched {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.log.poison("the shard's thread panicked; the panic's message names the bug");
        }
    }
}

fn run(shard: &Shard) {
    let interval = shard.options.flush_interval;
    let mut idle_at = shard.env.clock.monotonic() + interval;
    loop {
        {
            let mut state = shard.bell.state.lock();
            // A rate-limited merge may continue earlier.
            let merge_at = match shard.merge_at_us.load(Ordering::Relaxed) {
                0 => idle_at,
                at_us => idle_at.min(Duration::from_micros(at_us)),
            };
            let left = merge_at.saturating_sub(shard.env.clock.monotonic());
            if !state.rung && !state.stop && !left.is_zero() {
                shard.bell.wake.wait_for(&mut state, left);
            }
            state.rung = false;
            if state.stop {
                return;
            }
        }
        let now = shard.env.clock.monotonic();
        let idle = now >= idle_at;
        if idle {
            idle_at = now + interval;
        }
        let round = shard.round(idle).and_then(|done| {
            // The scrub runs only if there was no other work. It does not catch up later.
            if idle && !done { shard.scrub_slowly(interval) } else { Ok(()) }
        });
        if let Err(error) = round {
            // Writers get the error from the shard itself, so it only needs to be logged here.
            tracing::warn!(shard = shard.number, %error, "upkeep of a shard failed");
        }
    }
}
