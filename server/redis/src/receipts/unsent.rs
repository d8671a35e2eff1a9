//! The receipts of one connection's answers, until these have reached the socket.
//!
//! An answer whose lease has passed is not sent: the connection pops again, or closes.

use crate::receipts::member::Held;
use slotcask_net::Stream;
use std::collections::VecDeque;

/// Receipts in the order of their answers. Dropping it returns their elements.
#[derive(Debug, Default)]
pub struct Unsent {
    /// Bytes that the stream has accepted.
    pub accepted: u64,
    /// Each receipt with the value of `accepted` at the end of its answer.
    held: VecDeque<(u64, Held)>,
    /// The value of `accepted` when the client was found to have closed its side. It may never read the later answers.
    closed_at: Option<u64>,
}

impl Unsent {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Adds the receipt of the answer that ends after `len` more bytes.
    pub fn add(&mut self, held: Held, len: usize, stream: &Stream) {
        if self.closed_at.is_none() && stream.has_peer_closed() {
            self.closed_at = Some(self.accepted);
        }
        self.held.push_back((self.accepted + len as u64, held));
    }

    /// Returns whether an answer that the stream has not accepted yet must not be sent any more.
    pub fn has_lapsed(&self) -> bool {
        let first = self.held.partition_point(|(end, _)| *end <= self.accepted);
        self.held.get(first).is_some_and(|(_, held)| held.has_lapsed())
    }

    /// Confirms the answers that have reached the socket. Returns whether the next one is in the stream's buffer.
    pub fn confirm(&mut self, stream: &Stream) -> bool {
        let sent = self.accepted.saturating_sub(stream.buffered_max() as u64);
        let sent = sent.min(self.closed_at.unwrap_or(u64::MAX));
        let count = self.held.partition_point(|(end, _)| *end <= sent);
        self.held.drain(..count).for_each(|(_, held)| held.confirm());
        self.held.front().is_some_and(|(end, _)| *end <= self.accepted)
    }

    /// Confirms the answers to a client that has closed its side, if it has taken them. Call it after the last answer.
    pub async fn confirm_last(&mut self, stream: &mut Stream) {
        if !self.is_empty() && self.closed_at.is_some() && stream.is_still_read().await {
            self.closed_at = None;
            self.confirm(stream);
        }
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        // The last pop returns first, so that the elements regain their order.
        self.held.drain(..).rev().for_each(drop);
    }
}
