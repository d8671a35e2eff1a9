//! Deadlines of leases. They exist only in the leader's memory, so a renewal writes nothing.
//!
//! A batch may lose its writes after evaluation. A deadline is therefore kept until a later batch finds that the lease
//! no longer exists.

use crate::error::Result;
use crate::view::View;
use crate::wire::{Empty, LeaseResponse, Reply};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A gap between batches that exceeds this time counts as a stall, during which holders may have been unable to renew.
/// Ticks keep normal gaps below this limit.
const PAUSE_MAX: Duration = Duration::from_millis(1800);
/// Extra time for each lease after a change of the leader, so that its holder can find the new leader. A lease that a
/// stall extends also has at least this time left.
const GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
struct Deadline {
    end: Duration,
    /// Time of the latest grant or renewal.
    renewed_at: Duration,
    ttl: i64,
    /// A stall has extended the lease since its last renewal.
    is_extended: bool,
}

/// The deadlines of one term.
#[derive(Debug, Default)]
struct Deadlines {
    term: u64,
    leases: HashMap<i64, Deadline>,
    queue: BTreeSet<(Duration, i64)>,
    /// Time of the last tick. The leases with deadlines up to it have ended, although the tables may still have them.
    ended_until: Option<Duration>,
}

impl Deadlines {
    /// Gives a lease its whole time to live from `now`. Never shortens it, because an earlier renewal is a promise.
    fn raise(&mut self, id: i64, ttl: i64, now: Duration) {
        let (end, renewed_at) = self.remove(id).map_or((now, now), |it| (it.end, it.renewed_at));
        let (end, renewed_at) = (end.max(now + seconds(ttl)), renewed_at.max(now));
        self.leases.insert(id, Deadline { end, renewed_at, ttl, is_extended: false });
        self.queue.insert((end, id));
    }

    /// Limits a deadline to the stored time to live. A longer one belonged to another lease with the same id.
    fn limit(&mut self, id: i64, ttl: i64) {
        if let Some(lease) = self.leases.get_mut(&id).filter(|lease| !lease.is_extended) {
            self.queue.remove(&(lease.end, id));
            (lease.end, lease.ttl) = (lease.end.min(lease.renewed_at + seconds(ttl)), ttl);
            self.queue.insert((lease.end, id));
        }
    }

    /// Returns the deadline that the lease had.
    fn remove(&mut self, id: i64) -> Option<Deadline> {
        let lease = self.leases.remove(&id)?;
        self.queue.remove(&(lease.end, id));
        Some(lease)
    }

    fn has_ended(&self, id: i64) -> bool {
        self.leases.get(&id).is_some_and(|lease| Some(lease.end) <= self.ended_until)
    }

    /// Extends leases by the length of a stall, up to their time to live. Only the first stall after a renewal counts,
    /// so that a series of stalls keeps no abandoned lease alive.
    fn extend(&mut self, stall: Duration, now: Duration) {
        for (id, lease) in &mut self.leases {
            if !lease.is_extended && Some(lease.end) > self.ended_until {
                self.queue.remove(&(lease.end, *id));
                let end = (lease.end + stall).min(now + seconds(lease.ttl)).max(now + GRACE);
                (lease.end, lease.is_extended) = (lease.end.max(end), true);
                self.queue.insert((lease.end, *id));
            }
        }
    }
}

const fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.unsigned_abs())
}

/// Renews the leases of a [`Machine`](crate::Machine) from other threads, while a batch runs or waits.
#[derive(Debug, Clone, Default)]
pub struct Renewals(Arc<Mutex<Deadlines>>);

impl Renewals {
    /// Begins a renewal on the leader of `term`. Terms must only grow. Confirm afterwards that this member still leads,
    /// and then call [`Renewal::finish`].
    #[must_use]
    pub fn begin(&self, term: u64, id: i64, now: Duration) -> Renewal {
        let mut deadlines = self.lock();
        if term > deadlines.term {
            *deadlines = Deadlines { term, ..Deadlines::default() };
        }
        let has_ended = deadlines.has_ended(id);
        let ttl = deadlines.leases.get(&id).map(|lease| lease.ttl).filter(|_| !has_ended);
        ttl.inspect(|ttl| deadlines.raise(id, *ttl, now));
        Renewal { renewals: self.clone(), id, now, ttl, has_ended }
    }

    /// No table is read under this lock.
    fn lock(&self) -> MutexGuard<'_, Deadlines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A renewal that has moved the deadline in memory, and is not answered yet.
#[derive(Debug)]
pub struct Renewal {
    renewals: Renewals,
    id: i64,
    now: Duration,
    /// The time to live by which the lease was renewed.
    ttl: Option<i64>,
    has_ended: bool,
}

impl Renewal {
    /// Compares the renewal with the tables, and returns its reply. After [`Reply::Again`], begin another one.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn finish(self, view: &View<'_>) -> Result<Reply> {
        let granted = view.living_lease(self.id)?.filter(|_| !self.has_ended);
        // This term has had no batch yet, or a batch that granted the same id again was lost.
        if let Some(ttl) = granted.filter(|_| granted != self.ttl) {
            let mut deadlines = self.renewals.lock();
            if !deadlines.has_ended(self.id) {
                deadlines.raise(self.id, ttl, self.now);
            }
            return Ok(Reply::Again(Empty {}));
        }
        Ok(Reply::Lease(LeaseResponse { header: None, id: self.id, ttl: granted.unwrap_or(0) }))
    }
}

/// The deadlines, as batches use them.
#[derive(Debug, Default)]
pub(crate) struct LeaseDeadlines {
    /// Term and time of the last batch.
    last: Option<(u64, Duration)>,
    pub renewals: Renewals,
    /// Leases that the last batch has removed, has granted again, or has not found.
    doubtful: Vec<i64>,
}

impl LeaseDeadlines {
    /// Begins a batch. A new leader resets every lease to its full time to live. A stall extends leases.
    pub fn begin(&mut self, view: &View<'_>, term: u64, now: Duration) -> Result<()> {
        if let Some((_, at)) = self.last.filter(|(last, _)| *last == term) {
            while let Some(&id) = self.doubtful.last() {
                if let Some(ttl) = view.lease(id)? {
                    self.renewals.lock().limit(id, ttl);
                } else {
                    self.renewals.lock().remove(id);
                }
                self.doubtful.pop();
            }
            let gap = now.saturating_sub(at);
            if gap > PAUSE_MAX {
                self.renewals.lock().extend(gap, now);
            }
        } else {
            let mut new = Deadlines { term, ..Deadlines::default() };
            view.leases()?.iter().for_each(|lease| new.raise(lease.id, lease.ttl, now + GRACE));
            let mut deadlines = self.renewals.lock();
            // Keep the renewals that came before the first batch of this term.
            for (id, lease) in deadlines.leases.iter().filter(|_| deadlines.term == term) {
                new.raise(*id, lease.ttl, lease.end.saturating_sub(seconds(lease.ttl)));
            }
            *deadlines = new;
            self.doubtful.clear();
        }
        self.last = Some((term, now));
        Ok(())
    }

    /// Starts the time of a new lease.
    pub fn start(&mut self, id: i64, ttl: i64, now: Duration) {
        let mut deadlines = self.renewals.lock();
        if deadlines.leases.contains_key(&id) {
            self.doubtful.push(id);
        }
        deadlines.raise(id, ttl, now);
    }

    /// Renews a lease that exists. Returns false if its time has run out: it stays expired until a tick revokes it.
    pub fn renew(&mut self, id: i64, ttl: i64, now: Duration) -> bool {
        let mut deadlines = self.renewals.lock();
        let is_alive = deadlines.leases.get(&id).is_none_or(|lease| lease.end > now);
        if is_alive {
            deadlines.raise(id, ttl, now);
        }
        is_alive
    }

    /// Time until a lease expires; zero if it has expired.
    pub fn remaining(&self, id: i64, now: Duration) -> Option<Duration> {
        self.renewals.lock().leases.get(&id).map(|lease| lease.end.saturating_sub(now))
    }

    /// Ends the leases that have expired. Returns up to `count` of them, the oldest first.
    pub fn expired(&mut self, now: Duration, count: usize) -> Vec<i64> {
        let mut deadlines = self.renewals.lock();
        deadlines.ended_until = Some(now);
        let expired = deadlines.queue.iter().take_while(|(end, _)| *end <= now);
        expired.take(count).map(|(_, id)| *id).collect()
    }

    pub const fn has_doubts(&self) -> bool {
        !self.doubtful.is_empty()
    }

    /// Forgets the deadline of a lease if the next batch finds the lease gone.
    pub fn doubt(&mut self, id: i64) {
        self.doubtful.push(id);
    }
}
