//! A stage is the time in which the process serves one store in one role, or has no store. At its end, the connections
//! pass to the next stage.

use crate::client::Ended;
use crate::connection::clients::Clients;
use crate::drain::Drain;
use crate::lanes::Lanes;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use tokio::sync::Notify;

/// How connections end when a stage ends. Every connection is passed to the next stage, even if only to be closed
/// there, because exiting the process is faster than closing thousands of sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Ending {
    /// The stage continues.
    Not = 0,
    /// The server stops. Each connection is passed on once its client has read its answers.
    Exit = 1,
    /// The server becomes a follower. Each connection is passed on once its answers are ready, and closes after sending
    /// them.
    Demote = 2,
    /// The server changes its role. Connections are passed on as for `Demote`, but stay open.
    Renew = 3,
}

/// The connections of a stage, and the threads that run their commands.
#[derive(Debug)]
pub struct Stage {
    pub(crate) clients: Arc<Clients>,
    /// Threads for commands that may block.
    pub(crate) lanes: Lanes,
    /// Ends the waits of commands when the stage ends.
    pub(crate) drain: Drain,
    count: AtomicUsize,
    none: Notify,
    ending: AtomicU8,
}

impl Stage {
    pub(crate) fn new(clients: &Arc<Clients>) -> Arc<Self> {
        let (lanes, drain, clients) =
            (Lanes::new(&clients.pause), Drain::new(), Arc::clone(clients));
        Arc::new(Self {
            clients,
            lanes,
            drain,
            count: 0.into(),
            none: Notify::new(),
            ending: 0.into(),
        })
    }

    /// Adds a connection.
    pub(crate) fn add(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Removes this number of connections.
    pub(crate) fn remove(&self, count: usize) {
        if self.count.fetch_sub(count, Ordering::AcqRel) == count {
            self.none.notify_one();
        }
    }

    /// Number of connections.
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// Waits until there are no connections.
    pub async fn none(&self) {
        while self.count() > 0 {
            self.none.notified().await;
        }
    }

    /// Ends input on all connections. Commands that were already read are still answered. If `is_last` is set, no stage
    /// follows, and idle connections are left to the exit of the process.
    pub fn end(&self, how: Ending, is_last: bool) {
        self.ending.store(how as u8, Ordering::Release);
        self.drain.begin();
        if is_last {
            self.remove(self.clients.park_or_drain());
        } else {
            self.clients.end(Ended::Drain);
        }
    }

    /// Closes all connections without their remaining answers.
    pub fn abort(&self) {
        self.clients.end(Ended::Answer);
    }

    /// Returns how connections end.
    pub(crate) fn ending(&self) -> Ending {
        match self.ending.load(Ordering::Acquire) {
            0 => Ending::Not,
            1 => Ending::Exit,
            2 => Ending::Demote,
            _ => Ending::Renew,
        }
    }

    /// Returns whether the next role of the server waits for the connections.
    pub(crate) fn is_changing_role(&self) -> bool {
        matches!(self.ending(), Ending::Demote | Ending::Renew)
    }
}
