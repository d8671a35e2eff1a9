//! The order of waiters, without threads or I/O.
//!
//! Each key has one queue for each [`Class`]. A write **calls** the first waiter of each queue, which then runs its command
//! again. A called waiter that leaves calls the next one; one that finds nothing ends the round.
//!
//! Invariant: while a key has an item for a queue, the first waiter of that queue is called.

use crate::effects::notice::Ticket;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time for which a called waiter keeps its turn. Then it loses its place until its next attempt.
pub const TURN: Duration = Duration::from_millis(500);

/// The items that a waiter wants. Waiters of different classes never compete.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    List,
    SortedSet,
    /// Entries of a stream that this group has not read.
    Group(Vec<u8>),
    /// Entries of a stream. Readers take nothing, so a write calls all of them.
    Reader,
}

/// The queues in which a waiter stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interest {
    pub db: u8,
    pub keys: Vec<Vec<u8>>,
    pub class: Class,
}

#[derive(Debug)]
struct Entry {
    interest: Interest,
    /// A call has come since the last attempt began.
    is_outdated: bool,
    /// Time at which the waiter is taken for gone, unless it has made another attempt.
    expires_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct Queue {
    tickets: BTreeSet<Ticket>,
    /// Number of waiters that were served since one found nothing.
    served: usize,
}

/// The waiters of all keys.
#[derive(Debug, Default)]
pub struct Queues {
    entries: BTreeMap<Ticket, Entry>,
    keys: BTreeMap<u8, HashMap<Vec<u8>, BTreeMap<Class, Queue>>>,
    /// The ticket of each member and client.
    clients: HashMap<(u64, u64), Ticket>,
    /// The called waiters, with the time of the call.
    called: BTreeMap<Ticket, Instant>,
    /// Writers that wait until no waiter up to a ticket is called.
    holds: BTreeMap<Ticket, Vec<oneshot::Sender<()>>>,
    /// Calls that the owner has yet to deliver.
    calls: Vec<Ticket>,
}

impl Queues {
    /// Number of waiters.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The highest ticket.
    pub fn last(&self) -> Option<Ticket> {
        self.entries.last_key_value().map(|(ticket, _)| *ticket)
    }

    /// The ticket of a waiting client.
    pub fn ticket_of(&self, member: u64, client: u64) -> Option<Ticket> {
        self.clients.get(&(member, client)).copied()
    }

    /// Returns whether a waiter is called.
    pub fn is_called(&self, ticket: Ticket) -> bool {
        self.called.contains_key(&ticket)
    }

    /// Takes the new calls that no attempt has answered yet.
    pub fn take_calls(&mut self) -> Vec<Ticket> {
        let mut calls = std::mem::take(&mut self.calls);
        calls.retain(|ticket| self.is_called(*ticket));
        calls
    }

    /// Iterates over the keys with waiters: the database, the key, and whether a group waits for it.
    pub fn keys(&self) -> impl Iterator<Item = (u8, &[u8], bool)> {
        self.keys.iter().flat_map(|(db, keys)| {
            keys.iter().map(|(key, queues)| {
                (*db, &key[..], queues.keys().any(|class| matches!(class, Class::Group(_))))
            })
        })
    }

    /// The waiters of a queue, if it has any.
    pub fn tickets(&self, (db, key): (u8, &[u8]), class: &Class) -> Option<&BTreeSet<Ticket>> {
        Some(&self.keys.get(&db)?.get(key)?.get(class)?.tickets)
    }

    fn first(&self, key: (u8, &[u8]), class: &Class) -> Option<Ticket> {
        self.tickets(key, class)?.first().copied()
    }

    /// Returns whether no waiter of `class` stands before `ticket`. A command without a ticket stands behind all.
    pub fn is_turn(&self, key: (u8, &[u8]), class: &Class, ticket: Option<Ticket>) -> bool {
        self.first(key, class).is_none_or(|first| ticket.is_some_and(|own| own <= first))
    }

    /// Returns false if a queue's first waiter has seen all items, so that none is left for the others.
    pub fn is_offered(&self, key: (u8, &[u8]), class: &Class) -> bool {
        self.first(key, class).is_none_or(|first| self.is_called(first))
    }

    /// Notes that an attempt begins. It answers all earlier calls.
    pub fn begin(&mut self, ticket: Ticket) {
        if let Some(entry) = self.entries.get_mut(&ticket) {
            entry.is_outdated = false;
        }
    }

    /// Notes that an attempt has taken nothing, and adds the waiter if it has no place. Returns false if it had none, or
    /// was called during the attempt: a write may then have come after the attempt's reads.
    pub fn stay(
        &mut self,
        ticket: Ticket,
        interest: &Interest,
        expires_at: Option<Instant>,
    ) -> bool {
        let Some(entry) = self.entries.get_mut(&ticket) else {
            let keys = self.keys.entry(interest.db).or_default();
            for key in &interest.keys {
                let queues = keys.entry(key.clone()).or_default();
                queues.entry(interest.class.clone()).or_default().tickets.insert(ticket);
            }
            let entry = Entry { interest: interest.clone(), is_outdated: false, expires_at };
            self.entries.insert(ticket, entry);
            self.clients.insert((ticket.member, ticket.client), ticket);
            return false;
        };
        entry.expires_at = expires_at;
        if entry.is_outdated {
            return false;
        }
        let keys = self.keys.entry(interest.db).or_default();
        for key in &interest.keys {
            let queue = keys.get_mut(key).and_then(|queues| queues.get_mut(&interest.class));
            if let Some(queue) = queue.filter(|queue| queue.tickets.first() == Some(&ticket)) {
                queue.served = 0;
            }
        }
        self.called.remove(&ticket);
        self.release();
        true
    }

    /// Removes a waiter that was not served. If it was called, the next ones are called.
    pub fn leave(&mut self, ticket: Ticket, now: Instant) {
        let window = usize::from(self.called.contains_key(&ticket));
        self.remove(ticket, window, now);
    }

    /// Removes a waiter, and calls the next ones of its queues: one more for each that was served in a row, but at most
    /// `window`. So the calls double with each round trip while a long list lasts.
    pub fn remove(&mut self, ticket: Ticket, window: usize, now: Instant) {
        let Some(Entry { interest: Interest { db, keys, class }, .. }) =
            self.entries.remove(&ticket)
        else {
            return;
        };
        self.clients.remove(&(ticket.member, ticket.client));
        let (all, mut next) = (self.keys.entry(db).or_default(), Vec::new());
        for key in &keys {
            let Some(queues) = all.get_mut(key) else { continue };
            let Some(queue) = queues.get_mut(&class) else { continue };
            let was_first = queue.tickets.first() == Some(&ticket);
            queue.tickets.remove(&ticket);
            if was_first && class != Class::Reader {
                queue.served += usize::from(window > 1);
                next.extend(queue.tickets.iter().take(queue.served.max(1).min(window)));
            }
            if queue.tickets.is_empty() {
                queues.remove(&class);
            }
            if queues.is_empty() {
                all.remove(key);
            }
        }
        next.into_iter().for_each(|next| self.call(next, now));
        self.called.remove(&ticket);
        self.release();
    }

    /// Calls the waiters that may get an item of a key, or of any key of the database, in the queues whose class is
    /// `wanted`. Returns whether there are any.
    pub fn wake(
        &mut self,
        (db, key): (u8, Option<&[u8]>),
        wanted: impl Fn(&Class) -> bool,
        now: Instant,
    ) -> bool {
        let Some(keys) = self.keys.get(&db) else { return false };
        let (one, all) = (key.and_then(|key| keys.get(key)), key.is_none().then(|| keys.values()));
        let mut first: Vec<Ticket> = Vec::new();
        for (class, queue) in one.into_iter().chain(all.into_iter().flatten()).flatten() {
            if wanted(class) {
                let count = if *class == Class::Reader { usize::MAX } else { 1 };
                first.extend(queue.tickets.iter().take(count));
            }
        }
        first.iter().for_each(|ticket| self.call(*ticket, now));
        !first.is_empty()
    }

    /// Calls a waiter.
    pub fn call(&mut self, ticket: Ticket, now: Instant) {
        let Some(entry) = self.entries.get_mut(&ticket) else { return };
        entry.is_outdated = true;
        self.called.entry(ticket).or_insert_with(|| {
            self.calls.push(ticket);
            now
        });
    }

    /// Returns the waiters whose turn has passed.
    pub fn overdue(&self, now: Instant) -> Vec<Ticket> {
        let late = self.called.iter().filter(|(_, at)| now >= **at + TURN).map(|(late, _)| *late);
        late.collect()
    }

    /// Removes the waiters for which `is_gone` returns true. It also gets whether the waiter's entry has expired.
    pub fn remove_all(&mut self, now: Instant, is_gone: impl Fn(Ticket, bool) -> bool) {
        let gone = self.entries.iter().filter(|(ticket, entry)| {
            is_gone(**ticket, entry.expires_at.is_some_and(|at| at <= now))
        });
        // From the last to the first, so that none of them is called.
        let gone: Vec<Ticket> = gone.rev().map(|(ticket, _)| *ticket).collect();
        gone.into_iter().for_each(|ticket| self.leave(ticket, now));
    }

    /// Returns a signal for the time when none of the current waiters is called; `None` if none is. That includes the
    /// waiters that a served `BLMOVE` calls.
    pub fn hold(&mut self) -> Option<oneshot::Receiver<()>> {
        let last = self.last().filter(|_| !self.called.is_empty())?;
        let (sender, receiver) = oneshot::channel();
        self.holds.entry(last).or_default().push(sender);
        Some(receiver)
    }

    /// Ends the holds that no called waiter concerns, by dropping their senders.
    fn release(&mut self) {
        let first = self.called.first_key_value().map(|(ticket, _)| *ticket);
        while let Some(hold) = self.holds.first_entry()
            && first.is_none_or(|first| first > *hold.key())
        {
            hold.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oneshot::error::TryRecvError;

    const K: &[&str] = &["k"];

    fn ticket(number: u64) -> Ticket {
        Ticket { since_us: number, member: 1, client: number }
    }

    fn interest(keys: &[&str], class: Class) -> Interest {
        Interest { db: 0, keys: keys.iter().map(|key| key.as_bytes().to_vec()).collect(), class }
    }

    fn queues_of(waiters: &[(&[&str], Class)]) -> Queues {
        let mut queues = Queues::default();
        for (number, (keys, class)) in (1..).zip(waiters) {
            assert!(!queues.stay(ticket(number), &interest(keys, class.clone()), None));
        }
        queues
    }

    fn calls(queues: &mut Queues) -> Vec<u64> {
        queues.take_calls().iter().map(|ticket| ticket.client).collect()
    }

    fn wake(queues: &mut Queues, key: &str, now: Instant) -> Vec<u64> {
        queues.wake((0, Some(key.as_bytes())), |_| true, now);
        calls(queues)
    }

    #[test]
    fn a_write_calls_the_first_taker_of_each_class_and_all_readers() {
        use Class::{List, Reader, SortedSet};
        let classes = [SortedSet, List, List, Reader, Reader];
        let mut queues = queues_of(&classes.map(|class| (&["k"][..], class)));
        assert_eq!(wake(&mut queues, "k", Instant::now()), [2, 1, 4, 5]);
        let turns = [Some(ticket(2)), Some(ticket(3)), None];
        assert_eq!(turns.map(|own| queues.is_turn((0, b"k"), &List, own)), [true, false, false]);
        assert!(queues.is_turn((1, b"k"), &List, None));
    }

    #[test]
    fn a_call_during_an_attempt_is_not_lost() {
        let (mut queues, now) = (queues_of(&[(&["k"], Class::List)]), Instant::now());
        assert_eq!(wake(&mut queues, "k", now), [1]);
        queues.begin(ticket(1));
        wake(&mut queues, "k", now);
        assert!(!queues.stay(ticket(1), &interest(&["k"], Class::List), None));
        queues.begin(ticket(1));
        assert!(queues.stay(ticket(1), &interest(&["k"], Class::List), None));
        assert!(queues.hold().is_none());
    }

    #[test]
    fn a_hold_lasts_through_a_chain_and_ignores_later_waiters() {
        let mut queues = queues_of(&[(&["a"], Class::List), (&["b"], Class::List)]);
        let now = Instant::now();
        wake(&mut queues, "a", now);
        let mut hold = queues.hold().unwrap();
        queues.stay(ticket(3), &interest(&["b"], Class::List), None);
        wake(&mut queues, "b", now);
        queues.remove(ticket(1), 1, now);
        assert_eq!(hold.try_recv(), Err(TryRecvError::Empty));
        queues.remove(ticket(2), 1, now);
        assert_eq!((calls(&mut queues), hold.try_recv()), (vec![3], Err(TryRecvError::Closed)));
    }

    #[test]
    fn a_silent_waiter_loses_its_turn_and_an_idle_one_leaves_without_a_call() {
        let (mut queues, now) = (queues_of(&[const { (K, Class::List) }; 4]), Instant::now());
        queues.leave(ticket(1), now);
        assert_eq!(calls(&mut queues), [0; 0]);
        assert_eq!(wake(&mut queues, "k", now), [2]);
        assert_eq!((queues.overdue(now), queues.overdue(now + TURN)), (vec![], vec![ticket(2)]));
        queues.remove_all(now, |ticket, _| ticket.client < 4);
        assert_eq!(calls(&mut queues), [4]);
        queues.leave(ticket(4), now);
        assert!(queues.keys[&0].is_empty() && queues.called.is_empty());
    }

    #[test]
    fn the_calls_double_while_waiters_are_served() {
        let (mut queues, now) = (queues_of(&[const { (K, Class::List) }; 40]), Instant::now());
        let (mut called, mut rounds) = (wake(&mut queues, "k", now), Vec::new());
        while !called.is_empty() {
            rounds.push(called.len());
            called.iter().for_each(|number| queues.remove(ticket(*number), 16, now));
            called = calls(&mut queues);
        }
        assert_eq!(rounds, [1, 1, 2, 4, 8, 16, 8]);
    }
}
