//! Threads for the blocking work of futures, and alarms for their timeouts. No thread exists before it is needed.
//!
//! Two rules keep waiters from delaying other futures:
//!
//! 1. Hundreds of futures can wait for one event. They share a [`Lane`], in which they take turns, and get only a few threads.
//! 2. Work can wait for other work, as a closure that acquires a lock waits for the holder's release. So if the line stands
//!    still, the running work counts as stuck, and further threads take over.

mod alarms;
mod turns;
mod undoing;

use alarms::Alarms;
use parking_lot::{Condvar, Mutex, MutexGuard};
use slotcask_io::{Clock, SystemClock};
use slotcask_shard::{Error, Result};
use slotcask_typed::Work;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;
use turns::Lines;
pub(crate) use turns::Place;
pub use turns::Waiter;
use undoing::Debts;
pub(crate) use undoing::Terms;

/// Maximum number of threads that run work and are not stuck. Further work waits in line.
const ACTIVE_MAX: usize = 64;
/// Maximum number of threads, with the stuck ones.
const THREADS_MAX: usize = 1024;
/// Maximum number of threads for one lane.
const LANE_WIDTH: usize = 4;
/// The active threads are stuck if none of them finishes its work in this time.
const STUCK_AFTER: Duration = Duration::from_millis(100);
/// A thread ends after this time without work.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// The threads of a store, or of a cluster's member.
#[derive(Default)]
pub struct Pool(Arc<Shared>);

/// Identifies the futures that wait for the same thing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lane(u64);

#[derive(Default)]
struct Shared {
    clock: SystemClock,
    /// Locked before `alarms`.
    line: Mutex<Line>,
    has_work: Condvar,
    alarms: Mutex<Alarms>,
    has_alarm: Condvar,
    debts: Arc<Debts>,
    lines: Mutex<Lines>,
}

#[derive(Default)]
struct Line {
    work: VecDeque<(Option<Lane>, Work)>,
    lanes: BTreeMap<Lane, Backlog>,
    threads: usize,
    /// Threads whose work began after the last standstill.
    active: usize,
    /// Threads whose work began before it.
    stuck: usize,
    standstills: u64,
    /// An alarm is set to look for a standstill.
    is_watched: bool,
    /// An active thread has finished its work since that alarm was set.
    has_moved: bool,
}

/// The work of a lane.
#[derive(Default)]
struct Backlog {
    /// Amount of work that runs, or is in the line.
    admitted: usize,
    rest: VecDeque<Work>,
}

impl Lane {
    /// The lane of the futures that wait for `subject`.
    #[must_use]
    pub fn of(subject: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(subject))
    }
}

impl Pool {
    /// Runs `work` on a thread of the pool.
    ///
    /// # Errors
    /// [`Error::NoThread`] if the pool has no thread, and the system refuses one.
    pub fn spawn(&self, work: Work) -> Result<()> {
        self.0.enqueue(&mut *self.0.staffed_line()?, None, work);
        Ok(())
    }

    /// As [`Pool::spawn`], on one of the few threads of a lane.
    ///
    /// # Errors
    /// As [`Pool::spawn`].
    pub fn spawn_in(&self, lane: Lane, work: Work) -> Result<()> {
        let mut line = self.0.staffed_line()?;
        let backlog = line.lanes.entry(lane).or_default();
        if backlog.admitted < LANE_WIDTH {
            backlog.admitted += 1;
            self.0.enqueue(&mut line, Some(lane), work);
        } else {
            backlog.rest.push_back(work);
        }
        Ok(())
    }

    /// Number of threads for work, with the idle ones.
    #[must_use]
    pub fn threads(&self) -> usize {
        self.0.line.lock().threads
    }

    /// Returns whether all work is finished.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let line = self.0.line.lock();
        line.active + line.stuck + line.work.len() == 0
    }

    /// Monotonic time. It passes even if a store's clock is simulated.
    pub fn now(&self) -> Duration {
        self.0.clock.monotonic()
    }
}

impl Line {
    fn can_begin(&self) -> bool {
        self.active < ACTIVE_MAX && !self.work.is_empty()
    }

    /// Returns the work that replaces a finished one in its lane.
    fn next_in(&mut self, lane: Lane) -> Option<Work> {
        let backlog = self.lanes.get_mut(&lane)?;
        let next = backlog.rest.pop_front();
        backlog.admitted -= usize::from(next.is_none());
        if backlog.admitted == 0 {
            self.lanes.remove(&lane);
        }
        next
    }
}

impl Shared {
    fn start(self: &Arc<Self>, name: &str, run: fn(&Arc<Self>)) -> Result<()> {
        let shared = Arc::clone(self);
        let started = std::thread::Builder::new().name(name.to_owned()).spawn(move || run(&shared));
        let what = "a thread for futures";
        started.map(drop).map_err(|error| Error::NoThread { what, cause: error.to_string() })
    }

    fn add_thread(self: &Arc<Self>, line: &mut Line) -> Result<()> {
        self.start("slotcask-async", Self::serve).map(|()| line.threads += 1)
    }

    /// Locks the line, which then has at least one thread.
    fn staffed_line(self: &Arc<Self>) -> Result<MutexGuard<'_, Line>> {
        let mut line = self.line.lock();
        if line.threads == 0 {
            self.add_thread(&mut line)?;
        }
        Ok(line)
    }

    fn enqueue(self: &Arc<Self>, line: &mut Line, lane: Option<Lane>, work: Work) {
        line.work.push_back((lane, work));
        self.staff(line);
        self.has_work.notify_one();
    }

    /// Starts the threads that the line needs, as far as the system allows. Watches the line if some work must wait.
    fn staff(self: &Arc<Self>, line: &mut Line) {
        let wanted = line.active + line.work.len();
        let threads = (line.stuck + wanted.min(ACTIVE_MAX)).min(THREADS_MAX);
        while line.threads < threads && self.add_thread(line).is_ok() {}
        if wanted > ACTIVE_MAX && !line.is_watched {
            let at = self.clock.monotonic() + STUCK_AFTER;
            line.is_watched = self.set_alarm(at, Arc::clone(self).into()).is_ok();
            line.has_moved = false;
        }
    }

    fn serve(self: &Arc<Self>) {
        let mut line = self.line.lock();
        loop {
            while line.can_begin()
                && let Some((lane, work)) = line.work.pop_front()
            {
                let standstills = line.standstills;
                line.active += 1;
                MutexGuard::unlocked(&mut line, || survive(work));
                if line.standstills == standstills {
                    line.active -= 1;
                    line.has_moved = true;
                } else {
                    line.stuck -= 1;
                }
                if let Some(next) = lane.and_then(|lane| line.next_in(lane)) {
                    self.enqueue(&mut line, lane, next);
                }
            }
            let is_surplus = line.threads > line.stuck + ACTIVE_MAX;
            if is_surplus
                || self.has_work.wait_for(&mut line, IDLE_MAX).timed_out() && !line.can_begin()
            {
                line.threads -= 1;
                return;
            }
        }
    }
}

/// The alarm that looks for a standstill.
impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        let line = &mut *self.line.lock();
        if !line.has_moved && line.active == ACTIVE_MAX {
            line.stuck += std::mem::take(&mut line.active);
            line.standstills += 1;
            self.has_work.notify_all();
        }
        line.is_watched = false;
        self.staff(line);
    }
}

/// Runs `f`. A waker that panics must not end a thread that other futures count on; the panic hook has reported it.
fn survive(f: impl FnOnce()) {
    drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(f)));
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}
