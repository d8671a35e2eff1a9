//! The last words of a leader that stops.
//!
//! A stopping leader tells each follower its last sequence, so that a promotion knows whether records are missing. But
//! the store stays open, and a program may still write to it. So the connection stays open too, until the store's next
//! flush or leader takes the word back, or the store is dropped.

use crate::channel::Channel;
use crate::durable::{DurableCursor, DurableEnd, Listener};
use crate::wire::ErrorFrame;
use parking_lot::Mutex;
use std::sync::Arc;

/// A connection whose follower believes that the shard ends at the sequence in `stopping`.
struct Farewell {
    channel: Mutex<Channel>,
    stopping: ErrorFrame,
}

/// Sends `stopping`, which names the last sequence of the shard, and later its revocation if `cursor` moves. Calls `sent`
/// once the server must no longer close the connection.
pub(super) fn announce(
    mut channel: Channel,
    stopping: ErrorFrame,
    cursor: &DurableCursor,
    sent: impl FnOnce(),
) {
    if channel.announce(stopping.clone(), sent) {
        cursor.listen(Arc::new(Farewell { channel: Mutex::new(channel), stopping }));
        cursor.wake();
    }
}

impl Farewell {
    /// If the follower does not get this, its belief ends by itself after some seconds.
    fn revoke(&self, end: DurableEnd) {
        self.channel.lock().add_to_announcement(self.stopping.clone().about(end.sequence, 0));
    }
}

impl Listener for Farewell {
    fn moved(&self, end: DurableEnd) -> bool {
        let is_true = end.sequence == self.stopping.expected;
        if !is_true {
            self.revoke(end);
        }
        is_true
    }

    fn leads_again(&self, end: DurableEnd) -> bool {
        self.revoke(end);
        false
    }
}
