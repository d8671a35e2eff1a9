//! The leases and their states.
//!
//! | state | ends with |
//! | --- | --- |
//! | reserved: its grant is being written | [`Lessor::start`], [`Lessor::forget`] |
//! | live | its deadline, [`Lessor::end`] |
//! | over: its values must be removed | [`Lessor::take`] |
//! | taken: a caller is removing its values | [`Lessor::forget`], [`Lessor::put_back`] |
//!
//! A lease that is over is never revived, and no value can be attached to it. A write that attaches a value *pins* the
//! lease until the value is in the table. The lessor never hands out a pinned lease for removal. So the caller that
//! removes a lease finds all values of that lease.

use crate::queues::Queues;
use slotcask_format::{LeaseId, mutants};
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// A live lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// Id of the lease.
    pub id: LeaseId,
    /// Time to live granted by each renewal.
    pub ttl: Duration,
    /// Time left until it expires.
    pub left: Duration,
}

/// Reason for the end of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Its time to live has passed.
    Expired,
    /// It was revoked.
    Revoked,
}

/// An ended lease whose values must be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ended {
    /// Id of the lease.
    pub id: LeaseId,
    /// Reason for its end.
    pub cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Reserved,
    Live,
    Over(Cause),
    Taken(Cause),
}

#[derive(Debug)]
struct Entry {
    id: LeaseId,
    ttl: Duration,
    state: State,
    /// Number of writes in progress that attach a value to this lease.
    pins: u32,
}

/// The leases of a store. All times come from a monotonic clock.
#[derive(Debug, Default)]
pub struct Lessor {
    places: HashMap<LeaseId, u32>,
    entries: Vec<Entry>,
    free: Vec<u32>,
    queues: Queues,
    over: VecDeque<u32>,
}

impl Lessor {
    /// Reserves an id until the grant is written; returns false if the id is in use.
    pub fn reserve(&mut self, id: LeaseId) -> bool {
        if self.places.contains_key(&id) {
            return false;
        }
        let entry = Entry { id, ttl: Duration::ZERO, state: State::Reserved, pins: 0 };
        let at = match self.free.pop() {
            Some(at) => {
                self.entries[at as usize] = entry;
                at
            }
            None => {
                self.entries.push(entry);
                self.entries.len() as u32 - 1
            }
        };
        self.places.insert(id, at);
        true
    }

    /// Makes a reserved or new lease live.
    pub fn start(&mut self, id: LeaseId, ttl: Duration, now: Duration) {
        self.reserve(id);
        let at = self.places[&id];
        let entry = &mut self.entries[at as usize];
        if entry.state == State::Reserved {
            (entry.ttl, entry.state) = (ttl, State::Live);
            self.queues.put(at, ttl, now.saturating_add(ttl));
        }
    }

    /// Renews a lease and returns its time to live; `None` if it has ended or never existed.
    pub fn renew(&mut self, id: LeaseId, now: Duration) -> Option<Duration> {
        let at = self.live(id, now)?;
        let ttl = self.entries[at as usize].ttl;
        if !mutants::active("lease_renewal_forgotten") {
            self.queues.put(at, ttl, now.saturating_add(ttl));
        }
        Some(ttl)
    }

    /// Prevents a lease from being taken until [`Lessor::unpin`]; returns false if the lease has ended or never
    /// existed.
    pub fn pin(&mut self, id: LeaseId, now: Duration) -> bool {
        let Some(at) = self.live(id, now) else { return false };
        self.entries[at as usize].pins += 1;
        true
    }

    /// Undoes one [`Lessor::pin`]; returns true if the lease has ended and can now be taken.
    pub fn unpin(&mut self, id: LeaseId) -> bool {
        let Some(entry) = self.places.get(&id).map(|at| &mut self.entries[*at as usize]) else {
            return false;
        };
        entry.pins = entry.pins.saturating_sub(1);
        entry.pins == 0 && entry.state != State::Live
    }

    /// Ends a lease now; returns false if no such lease was granted.
    pub fn end(&mut self, id: LeaseId, now: Duration) -> bool {
        if let Some(at) = self.live(id, now) {
            self.set_over(at, Cause::Revoked);
        }
        let state = self.places.get(&id).map(|at| self.entries[*at as usize].state);
        state.is_some_and(|state| state != State::Reserved)
    }

    /// Moves expired leases to the queue of ended leases.
    pub fn expire(&mut self, now: Duration) {
        let Self { queues, entries, over, .. } = self;
        queues.take_due(now, |at| {
            entries[at as usize].state = State::Over(Cause::Expired);
            over.push_back(at);
        });
    }

    /// Takes up to `count` ended leases, oldest first. The caller removes their values, then calls [`Lessor::forget`],
    /// or [`Lessor::put_back`] after an error.
    pub fn take(&mut self, count: usize) -> Vec<Ended> {
        let mut taken = Vec::new();
        for _ in 0..self.over.len() {
            let Some(at) = (taken.len() < count).then(|| self.over.pop_front()).flatten() else {
                break;
            };
            match self.take_at(at) {
                Some(ended) => taken.push(ended),
                None if self.is_over(at) => self.over.push_back(at),
                // [`Lessor::take_one`] has already taken this lease.
                None => {}
            }
        }
        taken
    }

    /// Takes an ended lease, unless the lease was already taken or is still pinned by a write.
    pub fn take_one(&mut self, id: LeaseId) -> Option<Ended> {
        self.take_at(*self.places.get(&id)?)
    }

    /// Forgets a lease whose values are removed, or whose grant could not be written.
    pub fn forget(&mut self, id: LeaseId) {
        if let Some(at) = self.places.remove(&id) {
            self.queues.remove(at);
            self.free.push(at);
        }
    }

    /// Puts a taken lease back into the queue of ended leases, so that `take` returns it again.
    pub fn put_back(&mut self, id: LeaseId) {
        let Some(at) = self.places.get(&id).copied() else { return };
        if let State::Taken(cause) = self.entries[at as usize].state {
            self.entries[at as usize].state = State::Over(cause);
            self.over.push_back(at);
        }
    }

    /// True if the id is in use: reserved, live, or ended and not yet forgotten.
    #[must_use]
    pub fn knows(&self, id: LeaseId) -> bool {
        self.places.contains_key(&id)
    }

    /// Returns a lease if it is live.
    #[must_use]
    pub fn get(&self, id: LeaseId, now: Duration) -> Option<Lease> {
        self.lease_at(*self.places.get(&id)?, now)
    }

    /// Lists all live leases, sorted by id.
    #[must_use]
    pub fn list(&self, now: Duration) -> Vec<Lease> {
        let live = self.places.values().filter_map(|at| self.lease_at(*at, now));
        let mut leases: Vec<Lease> = live.collect();
        leases.sort_unstable_by_key(|lease| lease.id);
        leases
    }

    /// Time of the next check for ended leases; `None` if no lease is live or ready to be taken.
    #[must_use]
    pub fn look_at(&self) -> Option<Duration> {
        let is_free = |at: &u32| self.is_over(*at) && self.entries[*at as usize].pins == 0;
        let is_waiting = self.over.iter().any(is_free);
        if is_waiting { Some(Duration::ZERO) } else { self.queues.look_at() }
    }

    /// Returns the index of a live lease. If the lease has expired, marks it as ended instead.
    fn live(&mut self, id: LeaseId, now: Duration) -> Option<u32> {
        let at = *self.places.get(&id)?;
        match self.entries[at as usize].state {
            State::Live if self.queues.deadline(at) > now => Some(at),
            State::Live if mutants::active("lease_revives") => Some(at),
            State::Live => {
                self.set_over(at, Cause::Expired);
                None
            }
            _ => None,
        }
    }

    fn set_over(&mut self, at: u32, cause: Cause) {
        self.queues.remove(at);
        self.entries[at as usize].state = State::Over(cause);
        self.over.push_back(at);
    }

    fn is_over(&self, at: u32) -> bool {
        matches!(self.entries[at as usize].state, State::Over(_))
    }

    fn take_at(&mut self, at: u32) -> Option<Ended> {
        let entry = &mut self.entries[at as usize];
        let State::Over(cause) = entry.state else { return None };
        if entry.pins > 0 && !mutants::active("lease_ignores_pins") {
            return None;
        }
        entry.state = State::Taken(cause);
        Some(Ended { id: entry.id, cause })
    }

    fn lease_at(&self, at: u32, now: Duration) -> Option<Lease> {
        let Entry { id, ttl, state, .. } = self.entries[at as usize];
        let left = (state == State::Live).then(|| self.queues.deadline(at).saturating_sub(now))?;
        (!left.is_zero()).then_some(Lease { id, ttl, left })
    }
}
