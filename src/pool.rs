//! Threads for the blocking work of futures, and alarms for their timeouts. No thread exists before it is needed.

use parking_lot::{Condvar, Mutex, MutexGuard};
use slotcask_io::{Clock, SystemClock};
use slotcask_shard::{Error, Result};
use slotcask_typed::Work;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

/// Maximum number of threads. Further work waits in line.
const THREADS_MAX: usize = 64;
/// A thread ends after this time without work.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// The threads of a store, or of a cluster's member.
#[derive(Default)]
pub struct Pool(Arc<Shared>);

#[derive(Default)]
struct Shared {
    clock: SystemClock,
    line: Mutex<Line>,
    has_work: Condvar,
    alarms: Mutex<Alarms>,
    has_alarm: Condvar,
}

#[derive(Default)]
struct Line {
    work: VecDeque<Work>,
    threads: usize,
    idle: usize,
}

#[derive(Default)]
struct Alarms {
    /// By time and number.
    due: BTreeMap<(Duration, u64), Waker>,
    count: u64,
    has_thread: bool,
}

/// A waker that is called at its time, unless this is dropped before.
pub(crate) struct Alarm<'a>(&'a Pool, (Duration, u64));

impl Pool {
    /// Runs `work` on a thread of the pool.
    ///
    /// # Errors
    /// [`Error::NoThread`] if the pool has no thread, and the system refuses one.
    pub fn spawn(&self, work: Work) -> Result<()> {
        let mut line = self.0.line.lock();
        if line.work.len() >= line.idle && line.threads < THREADS_MAX {
            match self.start("slotcask-async", Shared::serve) {
                Ok(()) => line.threads += 1,
                Err(error) if line.threads == 0 => return Err(error),
                Err(_) => {}
            }
        }
        line.work.push_back(work);
        self.0.has_work.notify_one();
        Ok(())
    }

    /// Monotonic time. It passes even if a store's clock is simulated.
    pub(crate) fn now(&self) -> Duration {
        self.0.clock.monotonic()
    }

    /// Wakes `waker` at the time `at`.
    pub(crate) fn alarm(&self, at: Duration, waker: &Waker) -> Result<Alarm<'_>> {
        let mut alarms = self.0.alarms.lock();
        if !alarms.has_thread {
            self.start("slotcask-alarm", Shared::ring)?;
            alarms.has_thread = true;
        }
        alarms.count += 1;
        let key = (at, alarms.count);
        alarms.due.insert(key, waker.clone());
        self.0.has_alarm.notify_one();
        Ok(Alarm(self, key))
    }

    fn start(&self, name: &str, run: fn(&Shared)) -> Result<()> {
        let shared = Arc::clone(&self.0);
        let started = std::thread::Builder::new().name(name.to_owned()).spawn(move || run(&shared));
        let what = "a thread for futures";
        started.map(drop).map_err(|error| Error::NoThread { what, cause: error.to_string() })
    }
}

impl Shared {
    fn serve(&self) {
        let mut line = self.line.lock();
        loop {
            while let Some(work) = line.work.pop_front() {
                MutexGuard::unlocked(&mut line, || survive(work));
            }
            line.idle += 1;
            let is_late = self.has_work.wait_for(&mut line, IDLE_MAX).timed_out();
            line.idle -= 1;
            if is_late && line.work.is_empty() {
                line.threads -= 1;
                return;
            }
        }
    }

    fn ring(&self) {
        let mut alarms = self.alarms.lock();
        loop {
            let now = self.clock.monotonic();
            let left = match alarms.due.first_entry() {
                Some(first) if first.key().0 <= now => {
                    let waker = first.remove();
                    MutexGuard::unlocked(&mut alarms, || survive(|| waker.wake()));
                    continue;
                }
                Some(first) => first.key().0 - now,
                None => IDLE_MAX,
            };
            let is_late = self.has_alarm.wait_for(&mut alarms, left.min(IDLE_MAX)).timed_out();
            if is_late && alarms.due.is_empty() {
                alarms.has_thread = false;
                return;
            }
        }
    }
}

/// Runs `f`. A waker that panics must not end a thread that other futures count on; the panic hook has reported it.
fn survive(f: impl FnOnce()) {
    drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(f)));
}

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        let waker = self.0.0.alarms.lock().due.remove(&self.1);
        drop(waker);
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}
