//! The threads of a shard.
//!
//! The shard's thread runs the upkeep that is due. Four [helpers](crate::helper) join it under load: one writes the
//! flushes of a stream, one the parts of waves, one copies the records of merges, and one merges the layers of large tables.
//! In stores opened with `background(false)`, `Store::poll`
//! and the writers do all of this work. The threads use the kernel's batch scheduling policy, so that their wake-ups do
//! not preempt writers.

use crate::error::{Error, Result};
use crate::helper::Helper;
use crate::shard::Shard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

/// A failure that lasts is logged again after this time.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// After this many idle rounds without work, the thread rests.
const CALM_ROUNDS: u32 = 10;
/// The time between two rounds of a resting thread. A write ends the rest.
const REST: Duration = Duration::from_secs(2);

/// The running thread of a shard. [`Worker::stop`] ends it.
#[derive(Debug)]
pub struct Worker {
    shard: Arc<Shard>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// Starts the thread of `shard`. `batch` selects the kernel's batch scheduling policy.
    pub fn start(shard: &Arc<Shard>, batch: bool) -> Result<Self> {
        allow(shard, |shard| &shard.flusher, ("flush", batch), Shard::flush_stream);
        // Writers wait for this thread, so its wake-ups may preempt others.
        allow(shard, |shard| &shard.part_writer, ("wave", false), |shard| shard.log.write_part());
        allow(shard, |shard| &shard.copier, ("merge", batch), Shard::copy_lent);
        allow(
            shard,
            |shard| &shard.large.merger,
            ("layers", batch),
            |shard| _ = shard.run_large_merges(),
        );
        let name = format!("slotcask-{}", shard.number);
        let thread = spawn(Arc::clone(shard), name, batch, run).map_err(|error| {
            Error::NoThread { what: "the thread of a shard", cause: error.to_string() }
        })?;
        let (bell, flusher) = (Arc::clone(&shard.bell), Arc::clone(&shard.flusher.bell));
        shard.log.set_kick(move || bell.ring());
        shard.log.set_on_full(move || flusher.ring());
        Ok(Self { shard: Arc::clone(shard), thread: Some(thread) })
    }

    /// Tells the threads to end, without waiting for them.
    pub fn stop_alone(self) {
        self.shard.bell.stop();
        self.shard.flusher.stop();
        self.shard.part_writer.stop();
        self.shard.copier.stop();
        self.shard.large.merger.stop();
    }

    /// Ends the threads. Waits for each, unless this is called on the same thread.
    pub fn stop(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        self.shard.bell.stop();
        // The shard's thread ends first, because it hands work to the others.
        join(thread);
        [
            &self.shard.flusher,
            &self.shard.part_writer,
            &self.shard.copier,
            &self.shard.large.merger,
        ]
        .into_iter()
        .filter_map(Helper::stop)
        .for_each(join);
    }
}

fn join(thread: JoinHandle<()>) {
    if thread.thread().id() != std::thread::current().id() {
        // If the thread panicked, it has already poisoned its shard.
        let _ = thread.join();
    }
}

fn spawn(
    shard: Arc<Shard>,
    name: String,
    batch: bool,
    work: impl FnOnce(&Shard) + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name).spawn(move || {
        if batch {
            slotcask_io::work_in_background();
        }
        work(&Watched(shard).0);
    })
}

/// Lets a helper start when it is needed. It then runs `job` each time that it is woken.
fn allow(
    shard: &Arc<Shard>,
    helper: fn(&Shard) -> &Helper,
    (name, batch): (&'static str, bool),
    job: fn(&Shard),
) {
    let weak = Arc::downgrade(shard);
    helper(shard).allow(Box::new(move || {
        let shard = weak.upgrade().ok_or(std::io::ErrorKind::NotFound)?;
        let name = format!("slotcask-{name}{}", shard.number);
        spawn(shard, name, batch, move |shard| {
            while helper(shard).bell.wait(None) {
                job(shard);
            }
        })
    }));
}

/// Poisons the shard if one of its threads panics, because buffered writes would no longer be flushed.
struct Watched(Arc<Shard>);

impl Drop for Watched {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.log.poison("the shard's thread panicked; the panic's message names the bug");
        }
    }
}

impl Shard {
    /// The time of the idle round after one at `now`. With waves, all shards have theirs at the same times, so that one
    /// wave flushes the buffered writes of all.
    fn next_round(&self, now: Duration) -> Duration {
        let interval = self.options.flush_interval;
        let late = now.as_nanos().checked_rem(interval.as_nanos()).filter(|_| self.log.has_waves());
        now + interval - Duration::from_nanos(late.unwrap_or(0) as u64)
    }

    /// Returns whether the thread may sleep for [`REST`], and if so lets the next write wake it. The first shard never
    /// rests, because it also tends the cache and the clock of the store.
    fn rest(&self) -> bool {
        self.number > 0 && !self.expires_within(REST) && self.lock().rest_until_write()
    }
}

fn run(shard: &Shard) {
    let interval = shard.options.flush_interval;
    let mut idle_at = shard.env.clock.monotonic() + interval;
    let (mut report_at, mut calm) = (Duration::ZERO, 0);
    loop {
        let rests = calm >= CALM_ROUNDS && interval < REST && shard.rest();
        if rests {
            idle_at = shard.env.clock.monotonic() + REST;
        }
        // A rate-limited merge may continue earlier.
        let wake_at = match shard.merge_at_us.load(Ordering::Relaxed) {
            0 => idle_at,
            at_us => idle_at.min(Duration::from_micros(at_us)),
        };
        if !shard.bell.wait(Some(wake_at.saturating_sub(shard.env.clock.monotonic()))) {
            return;
        }
        let now = shard.env.clock.monotonic();
        let idle = now >= idle_at;
        if idle || rests {
            idle_at = shard.next_round(now);
        }
        let round = shard.round(idle).and_then(|done| {
            // The scrub runs only if there was no other work. It does not catch up later.
            if idle && !done { shard.scrub_slowly(interval) } else { Ok(done) }
        });
        calm = if idle && matches!(round, Ok(false)) { calm.saturating_add(1) } else { 0 };
        if let Err(error) = round {
            // Writers get the error from the shard itself, so it only needs to be reported here.
            let (now, text) = (shard.env.clock.monotonic(), error.to_string());
            let last = shard.failure.lock().replace((now, text.clone()));
            if now >= report_at || last.is_none_or(|(_, last)| last != text) {
                tracing::warn!(shard = shard.number, %error, "upkeep of a shard failed");
                report_at = now + REPORT_EVERY;
            }
        }
    }
}
