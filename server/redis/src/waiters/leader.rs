//! The order of all members' waiters, on the leader of a cluster.
//!
//! The queues change while the leader evaluates a batch, so a called waiter's attempt runs in a later batch than the write
//! that called it. They are not replicated: after an election, the members register their waiters with their old tickets.

use crate::effects::notice::{Notice, Ticket};
use crate::effects::without_repeated_wakes;
use crate::waiters::queues::{Class, Interest, Queues, TURN};
use crate::waiters::wire::Asking;
use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

/// Maximum number of waiters of one queue that are called at once.
const WINDOW: usize = 64;

/// Interval of searches for the waiters of members that have gone, and the margin for a late attempt.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The queues of one term.
#[derive(Debug, Default)]
pub struct Led {
    pub queues: Queues,
    /// `None` while this member does not lead.
    term: Option<u64>,
    /// Until this time, members register their waiters again, and no blocking command takes an item.
    opens_at: Option<Instant>,
    /// The running attempt began before that time.
    is_early: bool,
    /// The keys whose items an early attempt had to leave. Their waiters get a call afterwards.
    put_off: BTreeSet<(u8, Vec<u8>)>,
    swept_at: Option<Instant>,
}

impl Led {
    /// Empties the queues, unless they belong to `term`.
    pub fn enter(&mut self, term: Option<u64>) {
        if self.term != term {
            let opens_at = Some(Instant::now() + TURN);
            *self = Self { term, opens_at, is_early: true, ..Self::default() };
        }
    }

    /// As [`Queues::is_turn`].
    pub fn is_turn(&self, key: (u8, &[u8]), class: &Class, ticket: Option<Ticket>) -> bool {
        !self.is_early && self.queues.is_turn(key, class, ticket)
    }

    /// Number of waiters in a queue; 0 while the members still register them.
    pub fn count(&self, key: (u8, &[u8]), class: &Class) -> usize {
        self.queues.tickets(key, class).filter(|_| !self.is_early).map_or(0, BTreeSet::len)
    }

    /// As [`Queues::is_offered`].
    pub fn is_offered(&self, key: (u8, &[u8]), class: &Class) -> bool {
        self.is_early || self.queues.is_offered(key, class)
    }

    /// Notes that an attempt begins. Returns the waiter's ticket, if it has one.
    pub fn begin(&mut self, Asking { ticket, .. }: Asking) -> Option<Ticket> {
        // The client may have the place of an earlier wait, or of a batch that was not applied.
        let known = self.queues.ticket_of(ticket.member, ticket.client);
        if let Some(stale) = known.filter(|known| *known != ticket) {
            self.queues.leave(stale, Instant::now());
        }
        self.queues.begin(ticket);
        self.is_early = self.opens_at.is_some();
        (ticket.since_us > 0).then_some(ticket)
    }

    /// Notes that an attempt has taken nothing. `is_behind` is set if it has left an item. Returns the waiter's ticket.
    pub fn stay(
        &mut self,
        Asking { mut ticket, next_s, .. }: Asking,
        interest: &Interest,
        is_behind: bool,
    ) -> Ticket {
        if is_behind && self.is_early {
            self.put_off.extend(interest.keys.iter().map(|key| (interest.db, key.clone())));
        }
        if ticket.since_us == 0 {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            let last_us = self.queues.last().map_or(0, |last| last.since_us);
            ticket.since_us = (now.as_micros() as u64).max(last_us.saturating_add(1));
        }
        let expires_at = Instant::now() + Duration::from_secs(next_s.into()) + SWEEP_EVERY;
        self.queues.stay(ticket, interest, Some(expires_at));
        ticket
    }

    /// Notes that an attempt has ended a wait.
    pub fn end(&mut self, ticket: Ticket) {
        self.queues.remove(ticket, WINDOW, Instant::now());
    }

    /// Calls the waiters of the wake-ups among `messages`. Returns whether there are any.
    pub fn wake(&mut self, messages: &[u8]) -> bool {
        if self.queues.len() == 0 {
            return false;
        }
        let now = Instant::now();
        let wakes = without_repeated_wakes(messages).filter(|(kind, ..)| kind.is_none());
        wakes.filter_map(|(_, key, text)| Notice::decode(key, text)).fold(
            false,
            |has_called, notice| match notice {
                Notice::Wake(db, key) => self.queues.wake((db, key), |_| true, now) | has_called,
                _ => has_called,
            },
        )
    }

    /// Takes the notices of new calls.
    pub fn take_calls(&mut self, notices: &mut Vec<u8>) {
        self.queues.take_calls().into_iter().for_each(|it| Notice::Call(it).add_to(notices));
    }

    /// Ends the turns that have passed, and appends the notices for members.
    pub fn look(&mut self, now: Instant, notices: &mut Vec<u8>) {
        self.opens_at.take_if(|at| *at <= now);
        if self.opens_at.is_none() {
            for (db, key) in std::mem::take(&mut self.put_off) {
                self.queues.wake((db, Some(&key)), |_| true, now);
            }
        }
        // All waiters of a silent member go at once. Otherwise each would delay the others by a turn.
        let silent: BTreeSet<u64> = self.queues.overdue(now).iter().map(|it| it.member).collect();
        if !silent.is_empty() || self.swept_at.is_none_or(|at| at + SWEEP_EVERY <= now) {
            self.queues
                .remove_all(now, |it, has_expired| has_expired || silent.contains(&it.member));
            self.swept_at = Some(now);
        }
        silent.into_iter().for_each(|member| Notice::AskAgain(member).add_to(notices));
        self.take_calls(notices);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_calls_only_the_waiters_that_had_to_leave_an_item() {
        let (mut led, mut tickets) = (Led::default(), Vec::new());
        led.enter(Some(1));
        for (client, key, is_behind) in [(1, "empty", false), (2, "full", true)] {
            let ticket = Ticket { since_us: 0, member: 1, client };
            let asking = Asking { ticket, ..Asking::default() };
            let interest = Interest { db: 0, keys: vec![key.into()], class: Class::List };
            led.begin(asking);
            tickets.push(led.stay(asking, &interest, is_behind));
        }
        let mut notices = Vec::new();
        led.look(Instant::now() + TURN, &mut notices);
        assert_eq!(Notice::all_in(&notices).collect::<Vec<_>>(), [Notice::Call(tickets[1])]);
    }
}
