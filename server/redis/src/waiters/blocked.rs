//! The wait of one connection.

use crate::client::Client;
use crate::commands::Command;
use crate::commands::waiting::{Attempt, Wait};
use crate::effects::notice::{Notice, Ticket};
use crate::server::Server;
use crate::waiters::Waiters;
use crate::waiters::queues::{Class, Interest};
use crate::waiters::wire::{Asking, Waiting};
use parking_lot::Mutex;
use slotcask_raft::Cluster;
use slotcask_resp::Arguments;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// Minimum interval of attempts without a call, in a cluster, where a call can be lost, and elsewhere.
const RETRY_IN_CLUSTER: Duration = Duration::from_secs(1);
const RETRY_ALONE: Duration = Duration::from_secs(5);
/// The interval grows by this time for each waiter, so all waiters together make at most 100 such attempts a second.
const RETRY_PER_WAITER: Duration = Duration::from_millis(10);
/// Pause before a lost renewal is repeated. A new leader waits only briefly for renewals.
const RETRY_LOST: Duration = Duration::from_millis(20);

/// A timeout is put off by up to this time while a key has an item that other waiters may leave.
const BEHIND_MAX: Duration = Duration::from_secs(2);
/// Interval of attempts meanwhile.
const BEHIND_EVERY: Duration = Duration::from_millis(20);

/// The requests of other tasks to a waiting connection.
#[derive(Debug, Default)]
pub(super) struct Signal(Mutex<Requests>);

#[derive(Debug, Default)]
struct Requests {
    is_called: bool,
    /// The waiter must register with the leader again.
    renews: bool,
    /// `CLIENT UNBLOCK`, and whether it asks for an error.
    unblock: Option<bool>,
    /// The first attempt has found nothing.
    is_waiting: bool,
    waker: Option<Waker>,
}

impl Signal {
    fn request<T>(&self, change: impl FnOnce(&mut Requests) -> T) -> T {
        let mut requests = self.0.lock();
        let result = change(&mut requests);
        requests.waker.take().into_iter().for_each(Waker::wake);
        result
    }

    pub(super) fn call(&self) {
        self.request(|requests| requests.is_called = true);
    }

    pub(super) fn renew(&self) {
        self.request(|requests| requests.renews = true);
    }

    /// Returns whether the client was waiting.
    pub(super) fn unblock(&self, with_error: bool) -> bool {
        self.request(|requests| {
            let was_waiting = requests.is_waiting && requests.unblock.is_none();
            requests.unblock = if was_waiting { Some(with_error) } else { requests.unblock };
            was_waiting
        })
    }
}

/// The words of a command.
#[derive(Debug, Default)]
pub struct Words {
    bytes: Vec<u8>,
    places: Vec<(usize, usize)>,
}

impl Words {
    fn new(words: &[Vec<u8>]) -> Self {
        let mut all = Self::default();
        for word in words {
            all.places.push((all.bytes.len(), all.bytes.len() + word.len()));
            all.bytes.extend_from_slice(word);
        }
        all
    }

    pub fn arguments(&self) -> Arguments<'_> {
        Arguments::new(&self.bytes, &self.places)
    }
}

/// The next step of a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Run the command again.
    Attempt,
    /// Answer with null.
    TimeOut,
    /// Answer with the error of `CLIENT UNBLOCK`.
    Fail,
}

/// A blocking command, from its arrival to its answer. Dropping it removes the waiter from all queues.
#[derive(Debug)]
pub struct Blocked {
    pub command: &'static Command,
    /// Bytes of the command in the input.
    pub len: usize,
    /// An attempt has ended the wait, with an item or an error.
    pub is_answered: bool,
    waiters: Arc<Waiters>,
    client: Arc<Client>,
    signal: Arc<Signal>,
    began: Instant,
    /// The place in the local queues, and the class. The keys are set by the first attempt.
    ticket: Ticket,
    interest: Interest,
    /// The cluster whose leader has given the waiter a place, and that place.
    led: Option<(Arc<Cluster>, u64)>,
    again: Option<Arc<Words>>,
    deadline: Option<Instant>,
    is_behind: bool,
    /// The last attempt ended after the deadline.
    is_over: bool,
    /// The running or next attempt is [dry](Asking::is_dry).
    is_dry: bool,
    timer: Option<Pin<Box<Sleep>>>,
    /// No attempt is running.
    is_paused: bool,
}

impl Blocked {
    /// Begins a blocking command of `len` bytes, for items of `class` in the database `db`.
    pub fn new(
        (waiters, client): (&Arc<Waiters>, &Arc<Client>),
        (command, len): (&'static Command, usize),
        (db, class): (u8, Class),
    ) -> Self {
        let signal = Arc::<Signal>::default();
        waiters.local.lock().signals.insert(client.id, Arc::clone(&signal));
        Self {
            command,
            len,
            is_answered: false,
            waiters: Arc::clone(waiters),
            client: Arc::clone(client),
            signal,
            began: Instant::now(),
            ticket: Ticket { since_us: 0, member: waiters.member, client: client.id },
            interest: Interest { db, keys: Vec::new(), class },
            led: None,
            again: None,
            deadline: None,
            is_behind: false,
            is_over: false,
            is_dry: false,
            timer: None,
            is_paused: false,
        }
    }

    /// Returns whether the first attempt has found nothing.
    pub const fn is_waiting(&self) -> bool {
        self.ticket.since_us > 0
    }

    /// Returns whether the command is between two attempts.
    pub const fn is_paused(&self) -> bool {
        self.is_paused
    }

    fn retry_after(&self, least: Duration) -> Duration {
        least.max(RETRY_PER_WAITER * self.waiters.count.load(Ordering::Relaxed) as u32)
    }

    /// Begins an attempt. Also returns its words, if they differ from the client's.
    pub fn begin(&self) -> (Box<Attempt>, Option<Arc<Words>>) {
        // A dry attempt answers no call.
        if self.is_waiting() && !self.is_dry {
            self.waiters.change(|queues| queues.begin(self.ticket));
        }
        let ticket = self.is_waiting().then_some(self.ticket);
        let attempt = Attempt::new(self.interest.class.clone(), ticket, self.is_waiting());
        (Box::new(attempt), self.again.clone())
    }

    /// Describes the attempt for the leader.
    pub fn asking(&self) -> Asking {
        Asking {
            ticket: Ticket { since_us: self.led.as_ref().map_or(0, |led| led.1), ..self.ticket },
            is_again: self.is_waiting(),
            is_dry: self.is_dry,
            // Other waiters may come before the pause begins.
            next_s: 2 * self.retry_after(RETRY_IN_CLUSTER).as_secs() as u32,
            ..Asking::default()
        }
    }

    /// Begins the pause after an attempt that has taken nothing. `is_local` is set if it ran on this server's own store.
    pub fn pause(&mut self, server: &Arc<Server>, waiting: Waiting, is_local: bool) {
        let Waiting { since_us, is_behind, wait } = waiting;
        // A lost renewal has seen no item. A real attempt could be lost too, and would then end the wait.
        let is_lost = self.is_dry && !is_local && since_us == 0 && wait.is_none();
        let (is_first, mut is_due) = (!self.is_waiting(), wait.is_none() && !is_lost);
        let is_behind = if is_lost { self.is_behind } else { is_behind };
        if let Some(Wait { keys, timeout, again, .. }) = wait.filter(|_| is_first) {
            self.ticket.since_us = self.waiters.arrivals.fetch_add(1, Ordering::Relaxed);
            self.interest.keys = keys;
            self.deadline = timeout.and_then(|timeout| self.began.checked_add(timeout));
            self.again = again.map(|words| Arc::new(Words::new(&words)));
        }
        if let Some(cluster) = server.cluster.as_ref().filter(|_| since_us > 0) {
            self.led = Some((Arc::clone(cluster), since_us));
        }
        if self.interest.class != Class::Reader {
            if !is_due && !is_lost {
                self.waiters.is_led.store(since_us > 0, Ordering::Relaxed);
            }
        } else if is_local && (server.cluster.is_some() || !server.is_writable) {
            is_due |= self.waiters.watch_log(server);
        }
        let now = Instant::now();
        self.waiters.change(|queues| {
            // The leader has registered the waiter together with its attempt, so no write can have come in between.
            let has_missed_nothing =
                queues.stay(self.ticket, &self.interest, None) || is_first && since_us > 0;
            if !has_missed_nothing {
                queues.call(self.ticket, now.into_std());
                is_due = true;
            }
        });
        self.signal.request(|requests| {
            requests.is_waiting = true;
            requests.is_called |= is_due;
        });
        self.client.is_waiting.store(true, Ordering::Relaxed);
        let least = if server.cluster.is_some() { RETRY_IN_CLUSTER } else { RETRY_ALONE };
        let mut until = now + if is_lost { RETRY_LOST } else { self.retry_after(least) };
        if let Some(deadline) = self.deadline {
            let is_put_off = is_behind && now < deadline + BEHIND_MAX;
            self.is_over = now >= deadline && !is_put_off;
            until = until.min(if now < deadline { deadline } else { now + BEHIND_EVERY });
        }
        (self.is_behind, self.is_paused) = (is_behind, true);
        self.timer = Some(Box::pin(sleep_until(until)));
    }

    /// Completes when the pause ends.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Step> {
        let mut requests = self.signal.0.lock();
        match requests.unblock {
            Some(true) => return Poll::Ready(Step::Fail),
            Some(false) => return Poll::Ready(Step::TimeOut),
            None if self.is_over => return Poll::Ready(Step::TimeOut),
            None => {}
        }
        let (is_called, renews) =
            (std::mem::take(&mut requests.is_called), std::mem::take(&mut requests.renews));
        requests.waker = Some(context.waker().clone());
        drop(requests);
        let mut is_late = false;
        if !is_called && !renews {
            if self.timer.as_mut().is_none_or(|timer| timer.as_mut().poll(context).is_pending()) {
                return Poll::Pending;
            }
            is_late = self.deadline.is_some_and(|deadline| deadline <= Instant::now());
            if is_late && !self.is_behind {
                return Poll::Ready(Step::TimeOut);
            }
        }
        (self.is_dry, self.is_paused) = (!is_called && !is_late && self.led.is_some(), false);
        Poll::Ready(Step::Attempt)
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        self.waiters.local.lock().signals.remove(&self.client.id);
        if !self.is_waiting() {
            return;
        }
        self.client.is_waiting.store(false, Ordering::Relaxed);
        let now = std::time::Instant::now();
        self.waiters.change(|queues| match self.is_answered && self.led.is_none() {
            true => queues.remove(self.ticket, 1, now),
            false => queues.leave(self.ticket, now),
        });
        if let Some((cluster, since_us)) = self.led.as_ref().filter(|_| !self.is_answered) {
            let mut notice = Vec::new();
            Notice::Left(Ticket { since_us: *since_us, ..self.ticket }).add_to(&mut notice);
            self.waiters.tell(cluster, notice);
        }
    }
}
