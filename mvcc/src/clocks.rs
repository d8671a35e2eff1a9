//! Deadlines of leases. They exist only in the leader's memory, so a renewal writes nothing.
//!
//! A batch may lose its writes after evaluation. A deadline is therefore kept until a later batch finds that the lease
//! no longer exists.

use crate::error::Result;
use crate::view::View;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

/// A gap between batches that exceeds this time counts as a stall, during which holders may have been unable to renew.
/// Ticks keep normal gaps below this limit.
const PAUSE_MAX: Duration = Duration::from_millis(1800);
/// Extra time for each lease after a change of the leader, so that its holder can find the new leader. After a stall,
/// each lease also has at least this time left.
const GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// Term and time of the last batch.
    last: Option<(u64, Duration)>,
    deadlines: HashMap<i64, Duration>,
    queue: BTreeSet<(Duration, i64)>,
    /// Leases that the last batch has removed, or has not found.
    doubtful: Vec<i64>,
}

impl Clocks {
    /// Begins a batch. A new leader resets every lease to its full time to live. A stall extends every lease by the
    /// length of the stall.
    pub fn begin(&mut self, view: &View<'_>, term: u64, now: Duration) -> Result<()> {
        let is_same_leader = self.last.is_some_and(|(last, _)| last == term);
        if is_same_leader {
            let gap = self.last.map_or(Duration::ZERO, |(_, at)| now.saturating_sub(at));
            if gap > PAUSE_MAX {
                self.deadlines.values_mut().for_each(|at| *at = (*at + gap).max(now + GRACE));
                self.queue = self.deadlines.iter().map(|(id, at)| (*at, *id)).collect();
            }
            while let Some(&id) = self.doubtful.last() {
                if view.lease(id)?.is_none()
                    && let Some(deadline) = self.deadlines.remove(&id)
                {
                    self.queue.remove(&(deadline, id));
                }
                self.doubtful.pop();
            }
        } else {
            *self = Self::default();
            for lease in view.leases()? {
                self.renew(lease.id, lease.ttl, now + GRACE);
            }
        }
        self.last = Some((term, now));
        Ok(())
    }

    pub fn renew(&mut self, id: i64, ttl: i64, now: Duration) {
        let deadline = now + Duration::from_secs(ttl.unsigned_abs());
        if let Some(before) = self.deadlines.insert(id, deadline) {
            self.queue.remove(&(before, id));
        }
        self.queue.insert((deadline, id));
    }

    /// Time until a lease expires; zero if it has expired.
    pub fn remaining(&self, id: i64, now: Duration) -> Option<Duration> {
        self.deadlines.get(&id).map(|deadline| deadline.saturating_sub(now))
    }

    /// Returns up to `count` expired leases, the oldest first.
    pub fn expired(&self, now: Duration, count: usize) -> Vec<i64> {
        let expired = self.queue.iter().take_while(|(deadline, _)| *deadline <= now);
        expired.take(count).map(|(_, id)| *id).collect()
    }

    /// Forgets the deadline of a lease if the next batch finds the lease gone.
    pub fn doubt(&mut self, id: i64) {
        self.doubtful.push(id);
    }
}
