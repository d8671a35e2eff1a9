//! Group commit: the flush role, the waiting writers and the durable cursor.
//!
//! Each log has at most one flush in flight. The thread that writes it holds the *flush role*. A writer that waits for
//! its record takes the role if it is free, and sleeps otherwise. Sleeping writers form two queues: one for records in
//! the current flush, and one for later records. When a flush ends, the whole first queue is woken, plus one writer of
//! the second queue, which takes the role. No writer is woken needlessly.
//!
//! No waiter takes a [gathering](Commit::gathering) role until most writers of the first queue have run. One of them then wakes
//! that writer of the second queue.
//!
//! Invariants
//!  1. `durable` only grows, and only after the sync of the flush that holds the sequence.
//!  2. A waiter that was woken to take the flush role takes it, passes the wake-up on to another waiter, or leaves that
//!     to the writers that are still gathering.
//!  3. If a flush panics, the log is poisoned and the role is then released.
//!  4. After a failure, waiting succeeds only for sequences that were already durable.

use crate::error::Cause;
use crate::sync::{AtomicBool, AtomicU64, Condvar, Mutex, MutexGuard, Ordering, fence, yield_now};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Waker;
use std::time::Duration;

/// The durable cursor of a log and the writers that wait for it.
#[derive(Debug)]
pub struct Commit {
    durable: AtomicU64,
    poisoned: AtomicBool,
    wakers_waiting: AtomicBool,
    state: Mutex<State>,
    rows: [Condvar; 2],
}

#[derive(Debug, Default)]
struct State {
    /// A thread holds the flush role.
    flushing: bool,
    /// Last sequence of the flush in flight.
    in_flight: u64,
    /// Index of the queue for writers whose records are not in the current flush.
    next_row: usize,
    waiting: [usize; 2],
    /// Number of writers that waited for the previous flush.
    woken: usize,
    /// See [`Commit::gathering`].
    stragglers_max: Option<usize>,
    poison: Option<Cause>,
    wakers: Vec<(u64, Waker)>,
}

impl State {
    /// Returns whether a waiter may take the flush role.
    fn admits_waiter(&self) -> bool {
        !self.flushing
            && self.stragglers_max.is_none_or(|max| self.waiting[self.next_row ^ 1] <= max)
    }
}

/// Guard of the flush role. If the holder panics, the state of the disk is unknown, as after a
/// failed write. The guard then poisons the log, which fails all waiting writers.
struct Role<'a> {
    commit: &'a Commit,
    given_back: bool,
}

/// Cause of the poisoning after a panic during a flush.
pub const PANICKED: &str =
    "a panic in the middle of a flush, whose outcome is unknown; the panic's message names the bug";

impl<'a> Role<'a> {
    fn of(commit: &'a Commit) -> Self {
        Self { commit, given_back: false }
    }

    fn give_back(mut self) {
        self.given_back = true;
        self.commit.end();
    }
}

impl Drop for Role<'_> {
    fn drop(&mut self) {
        if !self.given_back {
            self.commit.poison(&Cause::from(PANICKED));
            self.commit.end();
            tracing::error!(cause = PANICKED, "a shard is poisoned: reopen the store");
        }
    }
}

/// Why a wait ended before the sequence was durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitError {
    /// The log failed before the sequence was durable.
    Poisoned(Cause),
    /// The timeout expired. The sequence may still become durable.
    TimedOut,
}

impl Commit {
    /// Creates a cursor at `durable`.
    #[must_use]
    pub fn new(durable: u64) -> Self {
        Self {
            durable: AtomicU64::new(durable),
            poisoned: AtomicBool::new(false),
            wakers_waiting: AtomicBool::new(false),
            state: Mutex::new(State::default()),
            rows: [Condvar::new(), Condvar::new()],
        }
    }

    /// Creates a cursor at 0 for flushes that cost several syncs. Waiters begin the next one only when all but
    /// `stragglers_max` writers of the last one have run, so that their next records join it.
    #[must_use]
    pub fn gathering(stragglers_max: usize) -> Self {
        let commit = Self::new(0);
        commit.state.lock().stragglers_max = Some(stragglers_max);
        commit
    }

    /// Highest sequence that is durable.
    #[must_use]
    #[inline]
    pub fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Returns whether the log has failed.
    #[must_use]
    #[inline]
    pub fn is_poisoned(&self) -> bool {
        self.poisoned.load(Ordering::Acquire)
    }

    /// The cause of the failure, if there was one.
    #[must_use]
    pub fn poison_cause(&self) -> Option<Cause> {
        if self.is_poisoned() { self.state.lock().poison.clone() } else { None }
    }

    /// Waits until `sequence` is durable. If this thread takes the flush role, it calls `flush`.
    /// That callback must take the pending records and call [`Commit::begin`], then end with
    /// [`Commit::advance`] or [`Commit::poison`]. `now` reads the monotonic clock that `deadline`
    /// refers to.
    ///
    /// # Errors
    /// Returns [`WaitError`] if the log fails or the deadline passes first.
    pub fn wait(
        &self,
        sequence: u64,
        deadline: Option<Duration>,
        now: impl Fn() -> Duration,
        flush: impl Fn(),
    ) -> Result<(), WaitError> {
        if self.durable() >= sequence {
            return Ok(());
        }
        let (mut state, mut waited_in) = (self.state.lock(), None);
        loop {
            if self.durable() >= sequence {
                // The writers of a finished flush were all woken, so none of them has another's wake-up. But one of
                // them ends the gathering.
                let ends_gathering =
                    state.stragglers_max == Some(state.waiting[state.next_row ^ 1]);
                if waited_in.is_some_and(|row| row == state.next_row || ends_gathering) {
                    self.pass_on(state);
                }
                return Ok(());
            }
            if let Some(cause) = &state.poison {
                return Err(WaitError::Poisoned(cause.clone()));
            }
            let left = match deadline {
                None => None,
                Some(deadline) => match deadline.checked_sub(now()) {
                    None | Some(Duration::ZERO) => {
                        self.pass_on(state);
                        return Err(WaitError::TimedOut);
                    }
                    left => left,
                },
            };
            if state.admits_waiter() {
                state.flushing = true;
                let crowd = state.woken > 1 && state.stragglers_max.is_none();
                drop(state);
                let role = Role::of(self);
                if crowd {
                    // Many writers were woken at once and are about to append again. Yielding lets them join this
                    // flush.
                    yield_now();
                }
                flush();
                role.give_back();
                // `end` has already woken the next waiter.
                if self.durable() >= sequence {
                    return Ok(());
                }
                state = self.state.lock();
                continue;
            }
            let is_in_flight = state.flushing && sequence <= state.in_flight;
            let row = if is_in_flight { state.next_row ^ 1 } else { state.next_row };
            state.waiting[row] += 1;
            state = match left {
                None => self.rows[row].wait(state),
                Some(left) => self.rows[row].wait_timeout(state, left),
            };
            state.waiting[row] -= 1;
            waited_in = Some(row);
        }
    }

    /// Returns whether the flush in flight has `sequence`, or a writer waits to begin the next one. Only a hint: that
    /// writer may time out, and a flush may fail.
    pub fn is_flush_coming(&self, sequence: u64) -> bool {
        let state = self.state.lock();
        !state.admits_waiter() && (sequence <= state.in_flight || state.waiting[state.next_row] > 0)
    }

    /// Runs `flush` if the flush role is free; returns whether it ran.
    pub fn try_lead(&self, flush: impl FnOnce()) -> bool {
        {
            let mut state = self.state.lock();
            if state.flushing {
                return false;
            }
            state.flushing = true;
        }
        let role = Role::of(self);
        flush();
        role.give_back();
        true
    }

    /// Announces that the flush in flight holds all records up to `sequence`. Later writers wait
    /// for the next flush.
    pub fn begin(&self, sequence: u64) {
        let mut state = self.state.lock();
        state.in_flight = sequence;
        state.next_row ^= 1;
    }

    /// Marks everything up to `sequence` as durable.
    pub fn advance(&self, sequence: u64) {
        debug_assert!(self.durable() <= sequence);
        self.durable.store(sequence, Ordering::Release);
        // Pairs with the fence in `register`: either this thread sees the new waker, or `register` sees the new cursor.
        fence(Ordering::SeqCst);
        if self.wakers_waiting.load(Ordering::Relaxed) {
            self.wake_futures(|_, waited| waited <= sequence);
        }
    }

    /// Wakes the writers of the finished flush without releasing the flush role.
    pub(crate) fn wake_flushed(&self) {
        let (row, waiting) = {
            let state = self.state.lock();
            let row = state.next_row ^ 1;
            (row, state.waiting[row])
        };
        if waiting > 0 {
            self.rows[row].notify_all();
        }
    }

    /// Marks the log as failed: the durable cursor never advances again.
    pub fn poison(&self, cause: &Cause) {
        {
            let mut state = self.state.lock();
            state.poison.get_or_insert_with(|| cause.clone());
            self.poisoned.store(true, Ordering::Release);
        }
        self.wake_all();
        self.wake_futures(|_, _| true);
    }

    /// Wakes the writers of both queues.
    pub(crate) fn wake_all(&self) {
        // A writer that has missed the news holds this lock until it sleeps.
        drop(self.state.lock());
        self.rows[0].notify_all();
        self.rows[1].notify_all();
    }

    /// Wakes `waker` when `sequence` is durable or the log fails. Returns false, without registering, if either has
    /// already happened.
    #[must_use]
    pub fn register(&self, sequence: u64, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        self.wakers_waiting.store(true, Ordering::Relaxed);
        // From here on `advance` checks the list of wakers. An advance before this point is visible in the cursor.
        fence(Ordering::SeqCst);
        if self.durable() >= sequence || state.poison.is_some() {
            return false;
        }
        state.wakers.retain(|(waited, other)| *waited != sequence || !other.will_wake(waker));
        state.wakers.push((sequence, waker.clone()));
        true
    }

    fn wake_futures(&self, ready: impl Fn(&State, u64) -> bool) {
        let mut woken = Vec::new();
        {
            let mut state = self.state.lock();
            let wakers = std::mem::take(&mut state.wakers);
            for (waited, waker) in wakers {
                if ready(&state, waited) {
                    woken.push(waker);
                } else {
                    state.wakers.push((waited, waker));
                }
            }
            self.wakers_waiting.store(!state.wakers.is_empty(), Ordering::Release);
        }
        let _waking = Waking::begin();
        for waker in woken {
            // A panicking waker must not fail the flush or stop other wakers from running.
            if catch_unwind(AssertUnwindSafe(|| waker.wake())).is_err() {
                tracing::error!("the waker of a ticket panicked");
            }
        }
    }

    /// Releases the flush role. Wakes all writers of the finished flush, and one later writer to
    /// take the role. The lock is released first, because every woken thread takes it.
    fn end(&self) {
        let (next, waiting, admits_waiter) = {
            let mut state = self.state.lock();
            state.flushing = false;
            state.woken = state.waiting[state.next_row ^ 1];
            (state.next_row, state.waiting, state.admits_waiter())
        };
        if waiting[next] > 0 && admits_waiter {
            self.rows[next].notify_one();
        }
        if waiting[next ^ 1] > 0 {
            self.rows[next ^ 1].notify_all();
        }
    }

    /// Passes the wake-up on to another waiter, because the leaving waiter may have been woken to take the flush role.
    fn pass_on(&self, state: MutexGuard<'_, State>) {
        let next = state.next_row;
        let orphaned = state.admits_waiter() && state.waiting[next] > 0;
        drop(state);
        if orphaned {
            self.rows[next].notify_one();
        }
    }
}

thread_local! {
    static WAKING: Cell<u32> = const { Cell::new(0) };
}

/// Returns whether this thread is running wakers during a flush. Wakers can run application code,
/// including destructors. Such code must not wait for a flush: the thread may hold the flush role
/// and shard locks, so it would deadlock.
#[must_use]
pub fn is_waking() -> bool {
    WAKING.get() > 0
}

/// Guard that marks the current thread as running wakers.
pub(crate) struct Waking;

impl Waking {
    pub(crate) fn begin() -> Self {
        WAKING.set(WAKING.get() + 1);
        Self
    }
}

impl Drop for Waking {
    fn drop(&mut self) {
        WAKING.set(WAKING.get() - 1);
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::time::Instant;

    const PATIENCE: Duration = Duration::from_secs(60);

    /// A writer is woken when its flush ends, even if the holder of the flush role goes on with further flushes.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "the deadline of a test is of real time")]
    fn a_waiter_is_woken_when_its_flush_ends() {
        let commit = Commit::new(0);
        let (begun, may_wait) = mpsc::channel();
        let (returned, woken) = mpsc::channel();
        std::thread::scope(|scope| {
            let commit = &commit;
            scope.spawn(move || {
                may_wait.recv().unwrap();
                commit
                    .wait(1, None, || Duration::ZERO, || unreachable!("the role is taken"))
                    .unwrap();
                returned.send(()).unwrap();
            });
            assert!(commit.try_lead(|| {
                commit.begin(1);
                begun.send(()).unwrap();
                // The waiter counts itself under the lock and releases the lock only by sleeping.
                let end = Instant::now() + PATIENCE;
                while commit.state.lock().waiting == [0, 0] {
                    assert!(Instant::now() < end, "nobody waits");
                    std::thread::yield_now();
                }
                commit.advance(1);
                commit.wake_flushed();
                // The role is still held at this point.
                woken.recv_timeout(PATIENCE).expect("nobody woke it");
            }));
        });
    }
}
