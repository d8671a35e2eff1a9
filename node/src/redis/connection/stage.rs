//! Connections in the current role of the server, and how they end.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use tokio::sync::Notify;

/// How connections end when the role ends. Every connection is passed to the next role, even if only to be closed
/// there, because exiting the process is faster than closing thousands of sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Ending {
    /// The role continues.
    Not = 0,
    /// The server stops. Each connection is passed on once its client has read its answers.
    Exit = 1,
    /// The server becomes a follower. Each connection is passed on once its answers are ready, and closes after sending
    /// them.
    Demote = 2,
    /// The server changes its role. Connections are passed on as for `Demote`, but stay open.
    Renew = 3,
}

/// Connections in the current role of the server.
#[derive(Debug, Default)]
pub struct Connections {
    count: AtomicUsize,
    none: Notify,
    ending: AtomicU8,
}

impl Connections {
    /// Adds a connection.
    pub fn begin(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Removes a connection.
    pub fn end(&self) {
        self.remove(1);
    }

    /// Removes this number of connections.
    pub fn remove(&self, count: usize) {
        if self.count.fetch_sub(count, Ordering::AcqRel) == count {
            self.none.notify_one();
        }
    }

    /// Number of connections.
    pub fn len(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// Waits until there are no connections.
    pub async fn none(&self) {
        while self.len() > 0 {
            self.none.notified().await;
        }
    }

    /// Sets how connections end.
    pub fn begin_ending(&self, how: Ending) {
        self.ending.store(how as u8, Ordering::Release);
    }

    /// Returns how connections end.
    pub fn ending(&self) -> Ending {
        match self.ending.load(Ordering::Acquire) {
            0 => Ending::Not,
            1 => Ending::Exit,
            2 => Ending::Demote,
            _ => Ending::Renew,
        }
    }

    /// Returns whether the next role of the server waits for the connections.
    pub fn is_changing_role(&self) -> bool {
        matches!(self.ending(), Ending::Demote | Ending::Renew)
    }
}
