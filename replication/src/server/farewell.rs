//! The last words of a leader that stops.
//!
//! A stopping leader tells each follower its last sequence, so that a promotion knows whether records are missing. But
//! the store stays open, and a program may still write to it. So the connection stays open too, until the store's next
//! flush takes the word back, or the store is dropped.

use crate::channel::Channel;
use crate::durable::{DurableCursor, DurableEnd, Listener};
use crate::wire::{ErrorFrame, Frame};
use parking_lot::Mutex;
use std::sync::Arc;

/// A connection whose follower believes that the shard ends at the sequence in `stopping`.
struct Farewell {
    channel: Mutex<Channel>,
    stopping: ErrorFrame,
}

/// Sends `stopping`, which names the last sequence of the shard, and later its revocation if `cursor` moves.
pub(super) fn announce(mut channel: Channel, stopping: ErrorFrame, cursor: &DurableCursor) {
    if channel.announce(stopping.clone()) {
        cursor.listen(Arc::new(Farewell { channel: Mutex::new(channel), stopping }));
        cursor.wake();
    }
}

impl Listener for Farewell {
    fn moved(&self, end: DurableEnd) -> bool {
        if end.sequence == self.stopping.expected {
            return true;
        }
        // The follower may be gone. Its belief also ends by itself, after some seconds.
        let _ = self
            .channel
            .lock()
            .offer(&Frame::Error(self.stopping.clone().about(end.sequence, 0)), 0);
        false
    }

    fn is_farewell(&self) -> bool {
        true
    }
}
