//! Answers of a connection that wait to be sent. They keep the order of the commands. The answer to a write waits until
//! the write is durable.

use crate::backend::replicas::Pending;
use crate::backend::sync_queue::Syncs;
use crate::commands::store_error;
use crate::keyspace::Touched;
use crate::stats::counters::Counters;
use bytes::BytesMut;
use slotcask_resp::Replies;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

/// Small answers are joined up to this size, to be sent with one system call.
const TOGETHER: usize = 16 << 10;

/// The byte range of a write's answer within its batch.
#[derive(Debug)]
pub struct Claim {
    pub begin: usize,
    pub end: usize,
    /// Shards of the write.
    pub shards: Touched,
}

/// Answers that wait for the same syncs.
#[derive(Debug)]
pub struct Batch {
    pub bytes: BytesMut,
    pub claims: Vec<Claim>,
    pub syncs: Arc<Syncs>,
    /// The wait for followers, if any. It begins together with the syncs, and ends after them.
    pub replicas: Option<Pending>,
    /// Beginning of the wait.
    pub began: Instant,
    pub counters: Arc<Counters>,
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
            Self::Waits(batch) => batch.bytes.len() + batch.claims.len() * size_of::<Claim>(),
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
    pub fn push_batch(&mut self, batch: Batch) {
        self.push_entry(Entry::Waits(batch));
    }

    fn push_entry(&mut self, entry: Entry) {
        self.queued += entry.size();
        self.queue.push_back(entry);
    }

    /// Completes when there are answers to send. Stays pending while there are none.
    pub fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.gather(context, TOGETHER);
        if self.sending.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Completes when all answers can be sent.
    pub fn poll_all(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.gather(context, usize::MAX);
        if self.queue.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Moves answers that can be sent to `sending`, until it has `enough` bytes.
    fn gather(&mut self, context: &mut Context<'_>, enough: usize) {
        while self.sending.len() < enough {
            let Some(front) = self.queue.front_mut() else { break };
            let size = front.size();
            if let Entry::Waits(batch) = front
                && batch.poll(context).is_pending()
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
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        ready!(self.syncs.poll(context));
        let mut errors = Vec::new();
        for (at, claim) in self.claims.iter().enumerate() {
            if let Some(error) = self.syncs.failure(claim.shards) {
                self.counters.refuse(&error);
                errors.push((at, store_error(&error)));
            }
        }
        if errors.is_empty()
            && let Some(replicas) = &mut self.replicas
        {
            let missing = ready!(replicas.poll(context));
            errors.extend(missing.iter().map(|(at, error)| (*at, store_error(error))));
            // An answer may belong to several writes.
            errors.dedup_by_key(|(at, _)| *at);
            missing.iter().for_each(|(_, error)| self.counters.refuse(error));
        }
        if !errors.is_empty() {
            self.replace(&errors);
        }
        self.counters.committed(self.began.elapsed(), errors.len());
        Poll::Ready(())
    }

    /// Replaces answers with errors. `errors` is sorted by the position of the answers.
    fn replace(&mut self, errors: &[(usize, String)]) {
        let (mut replies, mut from) = (Replies::new(0), 0);
        for (at, error) in errors {
            let claim = &self.claims[*at];
            replies.buffer().extend_from_slice(&self.bytes[from..claim.begin]);
            replies.error(error);
            from = claim.end;
        }
        replies.buffer().extend_from_slice(&self.bytes[from..]);
        self.bytes = replies.take(BytesMut::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask::Error;
    use std::sync::atomic::Ordering;
    use std::task::Waker;

    #[test]
    fn writes_of_a_failed_shard_become_errors_and_other_answers_stay() {
        let syncs = Arc::new(Syncs::new(2));
        let (first, both) = (Touched::all(1), Touched::all(2));
        let (mut outbox, counters) = (Outbox::default(), Arc::new(Counters::default()));
        outbox.push_batch(Batch {
            bytes: (&b"+OK\r\n$1\r\nx\r\n:2\r\n"[..]).into(),
            claims: vec![
                Claim { begin: 0, end: 5, shards: first },
                Claim { begin: 12, end: 16, shards: both },
            ],
            syncs: Arc::clone(&syncs),
            replicas: None,
            began: Instant::now(),
            counters: Arc::clone(&counters),
        });
        outbox.push((&b"+PONG\r\n"[..]).into());
        let mut context = Context::from_waker(Waker::noop());
        syncs.synced(0, &Ok(()));
        assert!(outbox.poll_ready(&mut context).is_pending());
        syncs.synced(1, &Err(Arc::new(Error::Poisoned { shard: 1, cause: "no sync".to_owned() })));
        assert!(outbox.poll_ready(&mut context).is_ready());
        let sent = String::from_utf8(outbox.sending.to_vec()).unwrap();
        let answers: Vec<&str> = sent.split_terminator("\r\n").collect();
        assert_eq!((answers[..3].to_vec(), answers[4]), (vec!["+OK", "$1", "x"], "+PONG"));
        assert!(answers[3].starts_with("-MISCONF "), "{sent}");
        assert_eq!((counters.errors.load(Ordering::Relaxed), outbox.queued), (1, 0));
    }
}
