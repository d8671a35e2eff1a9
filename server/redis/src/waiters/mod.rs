//! Clients that wait for items or entries, with commands such as `BLPOP` and `XREAD`.
//!
//! A blocking command stays at the front of its connection's input, and the connection itself runs each **attempt**. So a
//! client that has gone, or whose member has died, takes nothing.
//!
//! | file | job |
//! | --- | --- |
//! | `queues` | the order of waiters, and which ones a write calls |
//! | `blocked` | the wait of one connection |
//! | `leader` | the queues of all members, on a cluster's leader |
//! | `wire` | attempts between members; `effects::notice` has their notices |
//! | `upkeep` | turns that pass, elections, and changes that come without a wake-up |

pub mod blocked;
pub mod leader;
pub mod queues;
mod upkeep;
pub mod wire;

use crate::effects::notice::{Notice, Ticket};
use crate::receipts::leader::Ledger;
use crate::receipts::member::Receipts;
use crate::waiters::blocked::Signal;
use crate::waiters::leader::Led;
use crate::waiters::queues::{Class, Queues};
use parking_lot::Mutex;
use slotcask_raft::Cluster;
use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Maximum time for which a writer's next command waits until the called waiters are served.
pub const HOLD_MAX: Duration = Duration::from_secs(1);

/// The waiters of this process.
#[derive(Debug)]
pub struct Waiters {
    /// Random id, which tells this process's tickets from those of other members.
    pub(crate) member: u64,
    arrivals: AtomicU64,
    local: Mutex<Local>,
    /// Number of waiters in `local`, so that writers need no lock while there are none.
    count: AtomicUsize,
    /// The last attempt went to a leader that keeps the order. The local queues then only call readers.
    is_led: AtomicBool,
    /// Never locked together with `local`.
    pub(crate) led: Mutex<Led>,
    /// The receipts of this member's clients.
    pub(crate) receipts: Receipts,
    /// The receipts of all members, while this one leads.
    pub(crate) ledger: Mutex<Ledger>,
    upkeep: upkeep::Upkeep,
}

#[derive(Debug, Default)]
struct Local {
    queues: Queues,
    /// The connections with a blocking command, by the id of their client.
    signals: HashMap<u64, Arc<Signal>>,
}

/// The wait of a writer's next command.
pub struct Hold(Pin<Box<tokio::time::Timeout<oneshot::Receiver<()>>>>);

impl Default for Waiters {
    fn default() -> Self {
        Self {
            member: RandomState::new().hash_one(0),
            arrivals: AtomicU64::new(1),
            local: Mutex::default(),
            count: AtomicUsize::new(0),
            is_led: AtomicBool::new(false),
            led: Mutex::default(),
            receipts: Receipts::default(),
            ledger: Mutex::default(),
            upkeep: upkeep::Upkeep::default(),
        }
    }
}

impl Waiters {
    /// Changes the local queues, and delivers their calls.
    fn change<T>(&self, change: impl FnOnce(&mut Queues) -> T) -> T {
        let mut local = self.local.lock();
        let result = change(&mut local.queues);
        self.count.store(local.queues.len(), Ordering::SeqCst);
        for ticket in local.queues.take_calls() {
            local.signals.get(&ticket.client).inspect(|signal| signal.call());
        }
        result
    }

    /// Returns whether a client of this process waits.
    pub fn has_any(&self) -> bool {
        self.count.load(Ordering::SeqCst) > 0
    }

    /// As [`Queues::is_turn`], on a single server.
    pub fn is_turn(&self, key: (u8, &[u8]), class: &Class, ticket: Option<Ticket>) -> bool {
        self.count.load(Ordering::SeqCst) == 0
            || self.local.lock().queues.is_turn(key, class, ticket)
    }

    /// As [`Queues::is_offered`], on a single server.
    pub fn is_offered(&self, key: (u8, &[u8]), class: &Class) -> bool {
        self.local.lock().queues.is_offered(key, class)
    }

    /// Calls the local waiters of a key, or of a database. Returns whether there are any.
    fn wake(&self, key: (u8, Option<&[u8]>), wanted: impl Fn(&Class) -> bool) -> bool {
        // Either this sees a new waiter, or the waiter's second attempt sees the write.
        fence(Ordering::SeqCst);
        self.count.load(Ordering::SeqCst) > 0
            && self.change(|queues| queues.wake(key, wanted, Instant::now()))
    }

    /// Handles a wake-up or another notice. Returns whether a write has called local waiters.
    pub fn hear(&self, notice: Notice<'_>) -> bool {
        match notice {
            Notice::Wake(db, key) => {
                let is_led = self.is_led.load(Ordering::Relaxed);
                return self.wake((db, key), |class| !is_led || *class == Class::Reader);
            }
            Notice::Call(ticket) if ticket.member == self.member => {
                self.local.lock().signals.get(&ticket.client).inspect(|signal| signal.call());
            }
            Notice::AskAgain(member) if member == self.member => self.renew_all(),
            // The next batch or upkeep delivers the calls that follow from this.
            Notice::Left(ticket) => self.led.lock().queues.leave(ticket, Instant::now()),
            Notice::Call(_) | Notice::AskAgain(_) | Notice::Held | Notice::TlsPort(..) => {}
        }
        false
    }

    /// Makes all local waiters register with the leader again.
    pub fn renew_all(&self) {
        self.local.lock().signals.values().for_each(|signal| signal.renew());
    }

    /// Sends notices to all members, including this one.
    pub fn tell(&self, cluster: &Cluster, notices: Vec<u8>) {
        if !notices.is_empty() {
            Notice::all_in(&notices).for_each(|notice| _ = self.hear(notice));
            cluster.broadcast(notices);
        }
    }

    /// Returns the wait until the called local waiters have made their attempts; `None` if none is called.
    pub fn hold(&self) -> Option<Hold> {
        self.change(Queues::hold).map(Hold::new)
    }

    /// Makes a waiting client run its command again, and thus pass the gate again.
    pub fn repeat(&self, client: u64) {
        self.local.lock().signals.get(&client).inspect(|signal| signal.renew());
    }

    /// `CLIENT UNBLOCK`. Returns whether the client was waiting.
    pub fn unblock(&self, client: u64, with_error: bool) -> bool {
        let signal = self.local.lock().signals.get(&client).cloned();
        let was_waiting = signal.is_some_and(|signal| signal.unblock(with_error));
        // The call lets the caller's next command wait for the end.
        self.change(|queues| {
            let ticket = queues.ticket_of(self.member, client).filter(|_| was_waiting);
            ticket.inspect(|ticket| queues.call(*ticket, Instant::now()));
        });
        was_waiting
    }

    /// Numbers of keys with waiters, and of those with waiters of a group.
    pub fn key_counts(&self) -> (usize, usize) {
        let queues = &self.local.lock().queues;
        (queues.keys().count(), queues.keys().filter(|(.., has_group)| *has_group).count())
    }
}

impl Hold {
    pub fn new(served: oneshot::Receiver<()>) -> Self {
        Self(Box::pin(tokio::time::timeout(HOLD_MAX, served)))
    }
}

impl Future for Hold {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context).map(drop)
    }
}

impl fmt::Debug for Hold {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Hold").finish_non_exhaustive()
    }
}
