//! Deadlines in one queue per time to live.
//!
//! A granted or renewed lease expires after all other leases with the same time to live, so it is appended to their
//! queue. The head of each queue is therefore the next to expire. Times to live that differ by less than 1/64 may share
//! a queue, which bounds the number of queues. A lease can then sit behind a lease with a slightly longer time to live,
//! and its expiry is detected up to 1/64 of that time late. Expiry is never detected early.

use std::time::Duration;

/// Null index.
const NONE: u32 = u32::MAX;
/// Base-2 logarithm of the number of queues per doubling of the time to live.
const PART_BITS: u32 = 6;

/// Entries, numbered by the caller, with their deadlines.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    links: Vec<Link>,
    queues: Vec<Queue>,
    /// Lower bound of all deadlines. Renewals do not recompute the bound, so it may lie before the first deadline.
    quiet_until: Duration,
    count: usize,
}

#[derive(Debug, Clone, Copy)]
struct Link {
    deadline: Duration,
    before: u32,
    behind: u32,
    /// Number of its queue; `NONE` for an entry outside all queues.
    queue: u32,
}

#[derive(Debug, Clone, Copy)]
struct Queue {
    /// Deadline of the first entry; `MAX` in an empty queue.
    due: Duration,
    first: u32,
    last: u32,
}

const OUT: Link = Link { deadline: Duration::ZERO, before: NONE, behind: NONE, queue: NONE };
const EMPTY: Queue = Queue { due: Duration::MAX, first: NONE, last: NONE };

impl Queues {
    /// Appends an entry to the queue of `ttl`, after removing it from its former queue.
    pub(crate) fn put(&mut self, at: u32, ttl: Duration, deadline: Duration) {
        self.remove(at);
        let queue = queue_of(ttl);
        if self.queues.len() <= queue {
            self.queues.resize(queue + 1, EMPTY);
        }
        if self.links.len() <= at as usize {
            self.links.resize(at as usize + 1, OUT);
        }
        let Queue { first, last: before, .. } = self.queues[queue];
        self.links[at as usize] = Link { deadline, before, behind: NONE, queue: queue as u32 };
        self.queues[queue].last = at;
        if first == NONE {
            self.queues[queue] = Queue { due: deadline, first: at, last: at };
        } else {
            self.links[before as usize].behind = at;
        }
        self.quiet_until = if self.count == 0 { deadline } else { self.quiet_until.min(deadline) };
        self.count += 1;
    }

    /// Removes an entry; no-op if it is in no queue.
    pub(crate) fn remove(&mut self, at: u32) {
        let Some(link) = self.links.get_mut(at as usize).filter(|link| link.queue != NONE) else {
            return;
        };
        let Link { before, behind, queue, .. } = std::mem::replace(link, OUT);
        let queue = queue as usize;
        if before == NONE {
            self.queues[queue].first = behind;
            let next = self.links.get(behind as usize);
            self.queues[queue].due = next.map_or(Duration::MAX, |next| next.deadline);
        } else {
            self.links[before as usize].behind = behind;
        }
        if behind == NONE {
            self.queues[queue].last = before;
        } else {
            self.links[behind as usize].before = before;
        }
        self.count -= 1;
    }

    /// Deadline of a queued entry.
    pub(crate) fn deadline(&self, at: u32) -> Duration {
        self.links[at as usize].deadline
    }

    /// Removes all expired entries and passes them to `due`.
    pub(crate) fn take_due(&mut self, now: Duration, mut due: impl FnMut(u32)) {
        if self.count == 0 || now < self.quiet_until {
            return;
        }
        for queue in 0..self.queues.len() {
            while self.queues[queue].due <= now && self.queues[queue].first != NONE {
                let first = self.queues[queue].first;
                self.remove(first);
                due(first);
            }
        }
        self.quiet_until = self.queues.iter().map(|queue| queue.due).min().unwrap_or(Duration::MAX);
    }

    /// Time of the next check; `None` if all queues are empty.
    pub(crate) fn look_at(&self) -> Option<Duration> {
        (self.count > 0).then_some(self.quiet_until)
    }
}

/// Queue number for a time to live. Times in one queue differ by less than 1/64, or by less than a millisecond.
fn queue_of(ttl: Duration) -> usize {
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let shift = (u64::BITS - ttl_ms.leading_zeros()).saturating_sub(PART_BITS + 1);
    ((shift as usize) << PART_BITS) + (ttl_ms >> shift) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn due(queues: &mut Queues, now: u64) -> Vec<u32> {
        let mut found = Vec::new();
        queues.take_due(ms(now), |at| found.push(at));
        found
    }

    #[test]
    fn places_leave_at_their_deadline_wherever_they_stand() {
        let mut queues = Queues::default();
        for at in 0..6 {
            queues.put(at, ms(100), ms(100 + u64::from(at)));
        }
        // Remove the first, the last and a middle entry.
        queues.remove(0);
        queues.remove(5);
        queues.remove(2);
        queues.remove(2);
        assert_eq!(due(&mut queues, 100), []);
        assert_eq!(due(&mut queues, 103), [1, 3]);
        queues.put(4, ms(100), ms(300));
        assert_eq!((due(&mut queues, 299), queues.look_at()), (vec![], Some(ms(300))));
        queues.put(1, ms(7), ms(200));
        assert_eq!(due(&mut queues, 1000), [1, 4]);
        assert_eq!((queues.look_at(), queues.count), (None, 0));
    }

    #[test]
    fn times_to_live_of_one_queue_differ_by_little() {
        let mut first = 1;
        for ttl in 1..100_000_u64 {
            if queue_of(ms(ttl)) != queue_of(ms(first)) {
                assert_eq!(queue_of(ms(ttl)), queue_of(ms(first)) + 1);
                first = ttl;
            }
            assert!((ttl - first) * 64 < first.max(64), "{first} and {ttl}");
        }
        assert!(queue_of(Duration::MAX) < 4000);
    }
}
