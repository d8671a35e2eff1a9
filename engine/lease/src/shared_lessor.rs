//! A lessor shared by threads.
//!
//! Its lock is held only briefly, never while the values of an ended lease are removed. The caller's `release` closure
//! removes them and may wait for a disk. The closure must be idempotent: after an error it is called again for the same
//! leases.

use crate::lessor::{Ended, Lease, Lessor};
use parking_lot::{Condvar, Mutex, MutexGuard};
use slotcask_format::{LeaseId, mutants};
use std::time::Duration;

/// Delay before a failed `release` is retried.
const RETRY: Duration = Duration::from_millis(250);
/// Longest wait for the next deadline. The clock advances while the machine is suspended, but a waiting thread may not
/// notice.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// A lessor shared by threads.
#[derive(Debug, Default)]
pub struct SharedLessor {
    shared: Mutex<Shared>,
    /// Signalled when a lease ends or is forgotten, when the next deadline moves, and on shutdown.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Shared {
    lessor: Lessor,
    /// Number of leases that were forgotten after their end.
    gone: u64,
    /// Earliest time of the next attempt after `release` failed.
    retry_at: Duration,
    /// The expiry thread is running.
    running: bool,
    stopped: bool,
}

impl SharedLessor {
    /// Grants a lease, which is live once `write` has made it durable. Returns false if the id is in use.
    ///
    /// # Errors
    /// Errors of `write`; no lease is granted.
    pub fn grant<E>(
        &self,
        id: LeaseId,
        ttl: Duration,
        now: impl Fn() -> Duration,
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<bool, E> {
        if !self.shared.lock().lessor.reserve(id) {
            return Ok(false);
        }
        let written = write();
        let mut shared = self.shared.lock();
        match written {
            Ok(()) => shared.lessor.start(id, ttl, now()),
            Err(_) => shared.lessor.forget(id),
        }
        self.changed.notify_all();
        written.map(|()| true)
    }

    /// Registers the leases found at opening, each with its full time to live.
    pub fn take_in(&self, leases: impl IntoIterator<Item = (LeaseId, Duration)>, now: Duration) {
        let mut shared = self.shared.lock();
        for (id, ttl) in leases {
            let ttl = if mutants::active("lease_loses_time") { ttl / 2 } else { ttl };
            shared.lessor.start(id, ttl, now);
        }
        self.changed.notify_all();
    }

    /// Renews a lease and returns its time to live; `None` if it has ended or never existed.
    pub fn renew(&self, id: LeaseId, now: Duration) -> Option<Duration> {
        self.shared.lock().lessor.renew(id, now)
    }

    /// Pins a lease, so that its values are not removed until the pin is dropped; `None` if the lease has ended or
    /// never existed.
    pub fn pin(&self, id: LeaseId, now: Duration) -> Option<Pin<'_>> {
        self.shared.lock().lessor.pin(id, now).then_some(Pin { lessor: self, id })
    }

    /// Ends a lease and waits until `release` has removed its values, in this thread or another one. Returns false if
    /// there is no such lease.
    ///
    /// # Errors
    /// Errors of `release`. The lease has still ended, and [`SharedLessor::expire`] retries the removal.
    pub fn revoke<E>(
        &self,
        id: LeaseId,
        now: impl Fn() -> Duration,
        release: impl FnOnce(&[Ended]) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut shared = self.shared.lock();
        if !shared.lessor.end(id, now()) {
            return Ok(false);
        }
        while shared.lessor.knows(id) {
            if let Some(ended) = shared.lessor.take_one(id) {
                drop(shared);
                let ended = [ended];
                return self.settle(&ended, now(), release(&ended)).map(|()| true);
            }
            self.changed.wait(&mut shared);
        }
        Ok(true)
    }

    /// Removes the values of up to `count` ended leases with `release`; returns the number of leases.
    ///
    /// # Errors
    /// Errors of `release`; the next call retries.
    pub fn expire<E>(
        &self,
        count: usize,
        now: impl Fn() -> Duration,
        release: impl FnOnce(&[Ended]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let ended = {
            let mut shared = self.shared.lock();
            shared.lessor.expire(now());
            shared.lessor.take(count)
        };
        if ended.is_empty() {
            return Ok(0);
        }
        let released = release(&ended);
        self.settle(&ended, now(), released).map(|()| ended.len())
    }

    fn settle<E>(&self, ended: &[Ended], now: Duration, released: Result<(), E>) -> Result<(), E> {
        let mut shared = self.shared.lock();
        if released.is_ok() {
            ended.iter().for_each(|ended| shared.lessor.forget(ended.id));
            shared.gone += ended.len() as u64;
        } else {
            ended.iter().for_each(|ended| shared.lessor.put_back(ended.id));
            shared.retry_at = now.saturating_add(RETRY);
        }
        self.changed.notify_all();
        released
    }

    /// Returns a live lease.
    pub fn get(&self, id: LeaseId, now: Duration) -> Option<Lease> {
        self.shared.lock().lessor.get(id, now)
    }

    /// Lists all live leases, sorted by id.
    pub fn list(&self, now: Duration) -> Vec<Lease> {
        self.shared.lock().lessor.list(now)
    }

    /// Number of leases forgotten so far, for [`SharedLessor::wait_gone`].
    pub fn gone(&self) -> u64 {
        self.shared.lock().gone
    }

    /// Waits up to `timeout` until the number of forgotten leases differs from `counted`.
    pub fn wait_gone(&self, counted: u64, timeout: Duration) {
        let mut shared = self.shared.lock();
        self.changed.wait_while_for(&mut shared, |shared| shared.gone == counted, timeout);
    }

    /// Claims the role of the expiry thread, which calls [`SharedLessor::wait_due`]. Returns false if the thread exists
    /// or the lessor was stopped.
    pub fn claim(&self) -> bool {
        let mut shared = self.shared.lock();
        let is_first = !shared.running && !shared.stopped;
        shared.running |= is_first;
        is_first
    }

    /// Returns a guard for the expiry thread. Dropping the guard marks the thread as ended.
    pub fn running(&self) -> Running<'_> {
        Running(self)
    }

    /// Waits until a lease may have expired; returns false once the lessor was stopped.
    pub fn wait_due(&self, now: impl Fn() -> Duration) -> bool {
        let mut shared = self.shared.lock();
        while !shared.stopped {
            let Some(at) = shared.lessor.look_at() else {
                self.changed.wait(&mut shared);
                continue;
            };
            let left = at.max(shared.retry_at).saturating_sub(now());
            if left.is_zero() {
                return true;
            }
            self.changed.wait_for(&mut shared, left.min(WAIT_MAX));
        }
        false
    }

    /// Stops the expiry thread and waits for its end.
    pub fn stop(&self) {
        let mut shared = self.stop_soon();
        self.changed.wait_while(&mut shared, |shared| shared.running);
    }

    /// Stops the expiry thread without waiting for its end.
    pub fn stop_alone(&self) {
        drop(self.stop_soon());
    }

    fn stop_soon(&self) -> MutexGuard<'_, Shared> {
        let mut shared = self.shared.lock();
        shared.stopped = true;
        self.changed.notify_all();
        shared
    }
}

/// A write in progress that attaches a value to a lease.
#[derive(Debug)]
#[must_use = "the lease is pinned until this is dropped"]
pub struct Pin<'a> {
    lessor: &'a SharedLessor,
    id: LeaseId,
}

impl Drop for Pin<'_> {
    fn drop(&mut self) {
        if self.lessor.shared.lock().lessor.unpin(self.id) {
            self.lessor.changed.notify_all();
        }
    }
}

/// Marks the expiry thread as running until it is dropped.
#[derive(Debug)]
#[must_use = "the thread counts as ended when this is dropped"]
pub struct Running<'a>(&'a SharedLessor);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.shared.lock().running = false;
        self.0.changed.notify_all();
    }
}
