//! Invalidations of `CLIENT TRACKING`, and their order among the answers.

use super::{Connection, Flow, SEND_AT};

impl Connection {
    /// Returns whether invalidations wait, and all commands that were registered before them have their answers.
    #[inline]
    pub(super) fn has_pushes(&self) -> bool {
        self.client.pushes.is_waiting()
            && !self.session.asked.is_busy()
            && !matches!(self.flow, Flow::Close | Flow::Leave)
    }

    /// Writes the waiting invalidations.
    pub(super) fn write_pushes(&mut self) {
        self.client.pushes.write(&mut self.replies, self.session.feed.is_some());
    }

    /// Queues the invalidations of a connection that runs no command. Returns false if there are none, or no room.
    pub(super) fn queue_pushes(&mut self) -> bool {
        let is_due = self.has_pushes() && self.outbox.size() < SEND_AT;
        if is_due {
            self.write_pushes();
            self.push_written();
        }
        is_due
    }

    /// Releases the invalidations for another connection once all answers were sent. A closing connection takes no more.
    #[inline]
    pub(super) fn release_pushes(&mut self) {
        if self.flow == Flow::Close {
            // The socket may linger, and clients that redirect to it must not wait for that.
            self.client.close_pushes();
        }
        if let Some(mode) = &mut self.session.tracking
            && self.outbox.is_empty()
            && !self.session.asked.is_busy()
        {
            mode.answered();
        }
    }
}
