//! Deadlines of leases. They exist only in the leader's memory, so a renewal writes nothing.
//!
//! A batch may lose its writes after evaluation. A deadline is therefore kept until a later batch finds that the lease
//! no longer exists.

use crate::error::Result;
use crate::view::View;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A gap between batches that exceeds this time counts as a stall, during which holders may have been unable to renew.
/// Ticks keep normal gaps below this limit.
const PAUSE_MAX: Duration = Duration::from_millis(1800);
/// Extra time for each lease after a change of the leader, so that its holder can find the new leader. After a stall,
/// each lease also has at least this time left.
const GRACE: Duration = Duration::from_secs(1);

/// Renews the leases of a [`Machine`](crate::Machine) from other threads, while a batch runs or waits.
#[derive(Debug, Clone, Default)]
pub struct Renewals(Arc<Mutex<Deadlines>>);

impl Renewals {
    /// Renews a lease for its whole time to live, and returns that time in seconds. Returns `None` if only
    /// [`Command::Renew`](crate::wire::Command::Renew) can decide: the lease is unknown, or its time has run out.
    ///
    /// The lease may have been revoked, or its grant lost. Before you answer, confirm that this machine's member leads,
    /// and then find the lease with [`View::lease`].
    #[must_use]
    pub fn renew(&self, id: i64, now: Duration) -> Option<i64> {
        let mut deadlines = self.lock();
        let (end, ttl) = *deadlines.leases.get(&id)?;
        // A tick may have seen a later time than this thread.
        (end > now.max(deadlines.expired_until)).then_some(())?;
        deadlines.set(id, ttl, end.max(now + seconds(ttl)));
        Some(ttl)
    }

    /// No table is read under this lock.
    fn lock(&self) -> MutexGuard<'_, Deadlines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
struct Deadlines {
    /// Deadline and time to live of each lease.
    leases: HashMap<i64, (Duration, i64)>,
    queue: BTreeSet<(Duration, i64)>,
    /// A tick may be revoking the leases with deadlines up to this time.
    expired_until: Duration,
}

impl Deadlines {
    fn set(&mut self, id: i64, ttl: i64, end: Duration) {
        self.remove(id);
        self.leases.insert(id, (end, ttl));
        self.queue.insert((end, id));
    }

    fn remove(&mut self, id: i64) {
        if let Some((end, _)) = self.leases.remove(&id) {
            self.queue.remove(&(end, id));
        }
    }

    /// Extends each lease by the length of a stall. A lease that was renewed meanwhile gets only its time to live.
    fn extend(&mut self, stall: Duration, now: Duration) {
        for (end, ttl) in self.leases.values_mut() {
            *end = (*end + stall).min(now + seconds(*ttl)).max(*end).max(now + GRACE);
        }
        self.queue = self.leases.iter().map(|(id, (end, _))| (*end, *id)).collect();
    }
}

const fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.unsigned_abs())
}

#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// Term and time of the last batch.
    last: Option<(u64, Duration)>,
    pub renewals: Renewals,
    /// Leases that the last batch has removed, or has not found.
    doubtful: Vec<i64>,
}

impl Clocks {
    /// Begins a batch. A new leader resets every lease to its full time to live. A stall extends every lease by the
    /// length of the stall.
    pub fn begin(&mut self, view: &View<'_>, term: u64, now: Duration) -> Result<()> {
        if let Some((_, at)) = self.last.filter(|(last, _)| *last == term) {
            let gap = now.saturating_sub(at);
            if gap > PAUSE_MAX {
                self.renewals.lock().extend(gap, now);
            }
            while let Some(&id) = self.doubtful.last() {
                if view.lease(id)?.is_none() {
                    self.renewals.lock().remove(id);
                }
                self.doubtful.pop();
            }
        } else {
            // The deadlines of an earlier term must not take a renewal that the new ones would lack.
            *self.renewals.lock() = Deadlines::default();
            (self.last, self.doubtful) = (None, Vec::new());
            let mut deadlines = Deadlines::default();
            for lease in view.leases()? {
                deadlines.set(lease.id, lease.ttl, now + GRACE + seconds(lease.ttl));
            }
            *self.renewals.lock() = deadlines;
        }
        self.last = Some((term, now));
        Ok(())
    }

    /// Starts the time of a new lease.
    pub fn start(&mut self, id: i64, ttl: i64, now: Duration) {
        self.renewals.lock().set(id, ttl, now + seconds(ttl));
    }

    /// Renews a lease that exists. Returns false if its time has run out: it stays expired until a tick revokes it.
    pub fn renew(&mut self, id: i64, ttl: i64, now: Duration) -> bool {
        let mut deadlines = self.renewals.lock();
        let end = deadlines.leases.get(&id).map(|(end, _)| *end);
        if end.is_some_and(|end| end <= now) {
            return false;
        }
        // Another thread may have renewed it since this batch began.
        deadlines.set(id, ttl, end.unwrap_or_default().max(now + seconds(ttl)));
        true
    }

    /// Time until a lease expires; zero if it has expired.
    pub fn remaining(&self, id: i64, now: Duration) -> Option<Duration> {
        self.renewals.lock().leases.get(&id).map(|(end, _)| end.saturating_sub(now))
    }

    /// Returns up to `count` expired leases, the oldest first.
    pub fn expired(&mut self, now: Duration, count: usize) -> Vec<i64> {
        let mut deadlines = self.renewals.lock();
        deadlines.expired_until = now;
        let expired = deadlines.queue.iter().take_while(|(end, _)| *end <= now);
        expired.take(count).map(|(_, id)| *id).collect()
    }

    /// Forgets the deadline of a lease if the next batch finds the lease gone.
    pub fn doubt(&mut self, id: i64) {
        self.doubtful.push(id);
    }
}
