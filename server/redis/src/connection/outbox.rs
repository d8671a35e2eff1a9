//! Answers of a connection that wait to be sent. They keep the order of the commands. The answer to a write waits until
//! the write is durable.

use crate::backend::durable::Outcome;
use crate::error::store_error;
use crate::stats::counters::Counters;
use bytes::BytesMut;
use slotcask_resp::Replies;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Small answers are joined up to this size, to be sent with one system call.
const TOGETHER: usize = 16 << 10;

/// Consecutive answers to writes. They become errors if the sync fails.
#[derive(Debug)]
pub struct Span {
    pub bytes: Range<usize>,
    pub answers: usize,
}

impl Span {
    /// Appends the span to a list, unless it is empty.
    #[inline]
    pub fn add_to(self, spans: &mut Vec<Self>) {
        match spans.last_mut() {
            _ if self.bytes.is_empty() => {}
            Some(last) if last.bytes.end == self.bytes.start => {
                (last.bytes.end, last.answers) = (self.bytes.end, last.answers + self.answers)
            }
            _ => spans.push(self),
        }
    }
}

/// Answers that wait for the outcome of one round.
#[derive(Debug)]
struct Batch {
    bytes: BytesMut,
    spans: Vec<Span>,
    outcome: Arc<Outcome>,
    /// The outcome has the waker of the connection's task.
    is_awaited: bool,
}

/// An entry of the queue.
#[derive(Debug)]
enum Entry {
    Ready(BytesMut),
    Waits(Batch),
}

impl Entry {
    /// Estimated memory use in bytes.
    fn size(&self) -> usize {
        let own = size_of::<Self>();
        own + match self {
            Self::Ready(bytes) => bytes.len(),
            Self::Waits(batch) => batch.bytes.len() + batch.spans.len() * size_of::<Span>(),
        }
    }
}

/// Answers that were not sent yet.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Answers that can be sent now.
    pub sending: BytesMut,
    queue: VecDeque<Entry>,
    /// Memory of the queue.
    queued: usize,
    /// Memory of `sending`, which is freed only when all of it was sent.
    sending_size: usize,
}

impl Outbox {
    /// Returns whether there are no answers.
    pub fn is_empty(&self) -> bool {
        self.sending.is_empty() && self.queue.is_empty()
    }

    /// Returns whether all answers wait for the same outcome.
    pub fn has_only_one_batch(&self) -> bool {
        self.sending.is_empty() && self.queue.len() == 1 && matches!(self.queue[0], Entry::Waits(_))
    }

    /// Bytes of the answers.
    pub fn size(&self) -> usize {
        self.sending.len() + self.queued
    }

    /// Bytes that the socket has yet to get. Unlike [`Outbox::size`], it is exact, and visits all entries.
    pub fn unsent_len(&self) -> usize {
        let len = |(Entry::Ready(bytes) | Entry::Waits(Batch { bytes, .. })): &Entry| bytes.len();
        self.sending.len() + self.queue.iter().map(len).sum::<usize>()
    }

    /// Memory of `sending`, including the part that was already sent.
    pub const fn sent_size(&self) -> usize {
        self.sending_size
    }

    /// Estimated memory of the answers.
    pub fn memory(&self) -> usize {
        if self.sending.is_empty() { self.queued } else { self.sending_size + self.queued }
    }

    /// Adds answers that need not wait for writes.
    pub fn push(&mut self, bytes: BytesMut) {
        if self.is_empty() {
            self.sending_size = bytes.len();
            self.sending = bytes;
            return;
        }
        // These answers must wait for the earlier ones anyway, so append them to the last entry.
        if let Some(Entry::Ready(last) | Entry::Waits(Batch { bytes: last, .. })) =
            self.queue.back_mut()
            && last.len() + bytes.len() <= TOGETHER
        {
            last.extend_from_slice(&bytes);
            self.queued += bytes.len();
        } else {
            self.push_entry(Entry::Ready(bytes));
        }
    }

    /// Adds answers that wait for writes.
    pub fn push_batch(&mut self, bytes: BytesMut, spans: Vec<Span>, outcome: Arc<Outcome>) {
        self.push_entry(Entry::Waits(Batch { bytes, spans, outcome, is_awaited: false }));
    }

    fn push_entry(&mut self, entry: Entry) {
        self.queued += entry.size();
        self.queue.push_back(entry);
    }

    /// Completes when there are answers to send. Stays pending while there are none.
    pub fn poll_ready(&mut self, context: &Context<'_>, counters: &Counters) -> Poll<()> {
        self.gather(context, counters, TOGETHER);
        if self.sending.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Completes when all answers can be sent.
    pub fn poll_all(&mut self, context: &Context<'_>, counters: &Counters) -> Poll<()> {
        self.gather(context, counters, usize::MAX);
        if self.queue.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Moves answers that can be sent to `sending`, until it has `enough` bytes.
    fn gather(&mut self, context: &Context<'_>, counters: &Counters, enough: usize) {
        while self.sending.len() < enough {
            let Some(front) = self.queue.front_mut() else { break };
            let size = front.size();
            if let Entry::Waits(batch) = front
                && batch.poll(context, counters).is_pending()
            {
                break;
            }
            self.queued -= size;
            let Some(Entry::Ready(bytes) | Entry::Waits(Batch { bytes, .. })) =
                self.queue.pop_front()
            else {
                break;
            };
            if self.sending.is_empty() {
                self.sending_size = bytes.len();
                self.sending = bytes;
            } else {
                self.sending_size += bytes.len();
                self.sending.extend_from_slice(&bytes);
            }
        }
    }
}

impl Batch {
    /// Completes when all writes of the batch are durable or have failed. Replaces the answers to failed writes with
    /// errors.
    fn poll(&mut self, context: &Context<'_>, counters: &Counters) -> Poll<()> {
        let waker = (!std::mem::replace(&mut self.is_awaited, true)).then(|| context.waker());
        let Some((synced, waited)) = self.outcome.get(waker) else { return Poll::Pending };
        let mut errors = 0;
        if let Err(error) = synced {
            let (mut replies, mut from) = (Replies::new(0), 0);
            for Span { bytes, answers } in &self.spans {
                replies.buffer().extend_from_slice(&self.bytes[from..bytes.start]);
                for _ in 0..*answers {
                    counters.refuse(error);
                    replies.error(&store_error(error));
                }
                (from, errors) = (bytes.end, errors + answers);
            }
            replies.buffer().extend_from_slice(&self.bytes[from..]);
            self.bytes = replies.take(BytesMut::new());
        }
        counters.committed(*waited, errors);
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask::Error;
    use std::sync::atomic::Ordering;
    use std::task::Waker;

    #[test]
    fn the_writes_of_a_failed_sync_become_errors_and_other_answers_stay() {
        let (outcome, mut spans) = (Arc::new(Outcome::default()), Vec::new());
        for bytes in [0..5, 12..16, 16..20] {
            Span { bytes, answers: 1 }.add_to(&mut spans);
        }
        let (mut outbox, counters) = (Outbox::default(), Counters::default());
        outbox.push_batch("+OK\r\n$1\r\nx\r\n:2\r\n:3\r\n".into(), spans, Arc::clone(&outcome));
        outbox.push("+PONG\r\n".into());
        let context = Context::from_waker(Waker::noop());
        assert!(outbox.poll_ready(&context, &counters).is_pending());
        outcome.set(Err(Error::Poisoned { shard: 1, cause: "no sync".to_owned() }));
        assert!(outbox.poll_ready(&context, &counters).is_ready());
        let sent = String::from_utf8(outbox.sending.to_vec()).unwrap();
        let answers: Vec<&str> = sent.split_terminator("\r\n").collect();
        assert_eq!([answers[1], answers[2], answers[5]], ["$1", "x", "+PONG"]);
        assert!([0, 3, 4].iter().all(|at| answers[*at].starts_with("-MISCONF ")), "{sent}");
        assert_eq!((counters.errors.load(Ordering::Relaxed), outbox.queued), (3, 0));
    }
}
