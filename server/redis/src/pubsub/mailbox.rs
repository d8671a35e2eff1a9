//! Published messages that a subscriber has not read.

use crate::client::{Client, Ended};
use crate::effects::Kind;
use crate::pubsub::journal::{Bookmark, Commit};
use parking_lot::{Mutex, MutexGuard};
use slotcask_resp::{KEPT, Replies};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

/// A subscriber with more unread bytes than this is disconnected at the next message. Redis has the same limit.
const UNREAD_MAX: usize = 32 << 20;

/// A subscriber with more unread bytes than this gets no more keyspace events here, and reads them from the log.
const EVENTS_MAX: usize = 4 << 20;

/// The origin of a keyspace event.
#[derive(Debug, Clone, Copy)]
pub struct Stamp<'a> {
    /// Counts the commits of the server's watch, from 1.
    pub number: u64,
    pub commit: &'a Commit,
}

/// The keyspace events that a mailbox takes.
#[derive(Debug, Default)]
enum Events {
    #[default]
    None,
    /// Those after the sequence in `since` for their shard. `last` is the [`Stamp::number`] of the newest one.
    Live { since: Vec<u64>, last: u64 },
    /// The subscriber has to read the log from here.
    Behind(Bookmark),
}

/// A published message.
#[derive(Debug)]
pub struct Message {
    /// Channel and text, encoded for the wire.
    bytes: Vec<u8>,
    /// Size of all unread messages.
    unread: Arc<AtomicUsize>,
}

impl Message {
    /// Creates a message. Its size counts towards `unread` until the last subscriber drops it.
    pub fn new(channel: &[u8], text: &[u8], unread: &Arc<AtomicUsize>) -> Self {
        let mut replies = Replies::new(usize::MAX);
        replies.bulk(channel);
        replies.bulk(text);
        let bytes = replies.buffer().to_vec();
        unread.fetch_add(bytes.len(), Ordering::Relaxed);
        Self { bytes, unread: Arc::clone(unread) }
    }
}

impl Drop for Message {
    fn drop(&mut self) {
        self.unread.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// A message for a subscriber.
#[derive(Debug)]
pub struct Letter {
    /// Kind of the subscription: channel or shard channel.
    pub kind: Kind,
    /// The matching pattern, if the subscription is to a pattern.
    pub pattern: Option<Arc<[u8]>>,
    pub message: Arc<Message>,
}

impl Letter {
    /// Estimated memory use in bytes.
    fn size(&self) -> usize {
        size_of::<Self>() + self.message.bytes.len()
    }

    fn write(&self, replies: &mut Replies) {
        replies.begin();
        match &self.pattern {
            Some(pattern) => {
                replies.push(4);
                replies.bulk(b"pmessage");
                replies.bulk(pattern);
            }
            None => {
                replies.push(3);
                replies.bulk(if self.kind == Kind::Shard { b"smessage" } else { b"message" });
            }
        }
        replies.buffer().extend_from_slice(&self.message.bytes);
    }
}

/// Unread messages of a client, oldest first.
#[derive(Debug)]
pub struct Mailbox {
    pub client: Arc<Client>,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    letters: VecDeque<Letter>,
    waker: Option<Waker>,
    events: Events,
    /// The client is being disconnected, and gets no more messages.
    is_closed: bool,
    /// The group may have lost the hash slots of some shard channels.
    needs_review: bool,
}

impl Mailbox {
    /// Creates the mailbox of a client.
    pub fn new(client: Arc<Client>) -> Self {
        Self { client, queue: Mutex::default() }
    }

    /// Adds a message, or disconnects the client if it lags too far. The limit is `UNREAD_MAX` bytes, or only `KEPT`
    /// bytes while the shared memory for messages `is_full`.
    pub fn push(&self, letter: Letter, is_full: bool) {
        let mut queue = self.queue.lock();
        if queue.is_closed {
            return;
        }
        let unread = self.client.memory.messages.fetch_add(letter.size(), Ordering::Relaxed);
        if unread > UNREAD_MAX || is_full && unread > KEPT {
            queue.is_closed = true;
            queue.letters = VecDeque::new();
            drop(queue);
            self.client.memory.messages.store(0, Ordering::Relaxed);
            let client = self.client.address;
            tracing::warn!(%client, unread, "connection closed: the client does not read its messages");
            return self.client.end(Ended::Answer);
        }
        queue.letters.push_back(letter);
        wake(queue);
    }

    /// Begins to take keyspace events. `since` has the last sequence of each shard, or none to take all events.
    pub fn begin_events(&self, since: Vec<u64>) {
        self.queue.lock().events = Events::Live { since, last: 0 };
    }

    /// Adds a keyspace event. A client that lags too far is left behind before the next commit, and loses nothing.
    pub fn push_event(&self, letter: Letter, is_full: bool, stamp: Stamp<'_>) {
        let mut queue = self.queue.lock();
        let Queue { events: Events::Live { since, last }, is_closed: false, .. } = &mut *queue
        else {
            return;
        };
        let is_old = |(shard, sequence)| since.get(shard).is_some_and(|last| sequence <= *last);
        if stamp.commit.place.is_some_and(is_old) {
            return;
        }
        let memory = &self.client.memory.messages;
        let lags = memory.load(Ordering::Relaxed) > if is_full { KEPT / 2 } else { EVENTS_MAX };
        if std::mem::replace(last, stamp.number) != stamp.number && lags {
            queue.events = Events::Behind(stamp.commit.before.clone());
        } else {
            memory.fetch_add(letter.size(), Ordering::Relaxed);
            queue.letters.push_back(letter);
        }
        wake(queue);
    }

    /// Returns where the keyspace events continue in the log, once the client has taken those before.
    pub fn take_bookmark(&self) -> Option<Bookmark> {
        let mut queue = self.queue.lock();
        let Events::Behind(bookmark) = &queue.events else { return None };
        let bookmark = queue.letters.is_empty().then(|| bookmark.clone())?;
        queue.events = Events::None;
        Some(bookmark)
    }

    /// Waits for messages, and writes about `enough` bytes of them at most.
    pub fn poll(&self, context: &Context<'_>, replies: &mut Replies, enough: usize) -> Poll<()> {
        let mut queue = self.queue.lock();
        if queue.letters.is_empty() {
            queue.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        self.write(&mut queue, replies, enough);
        Poll::Ready(())
    }

    /// Asks the client's task to check the hash slots of its shard channels.
    pub fn ask_review(&self) {
        let mut queue = self.queue.lock();
        queue.needs_review = true;
        wake(queue);
    }

    /// Takes the request of [`Mailbox::ask_review`].
    pub fn take_review(&self) -> bool {
        std::mem::take(&mut self.queue.lock().needs_review)
    }

    /// Writes all messages.
    pub fn empty(&self, replies: &mut Replies) {
        self.write(&mut self.queue.lock(), replies, usize::MAX);
    }

    fn write(&self, queue: &mut Queue, replies: &mut Replies, enough: usize) {
        while replies.len() < enough
            && let Some(letter) = queue.letters.pop_front()
        {
            self.client.memory.messages.fetch_sub(letter.size(), Ordering::Relaxed);
            letter.write(replies);
        }
    }
}

fn wake(mut queue: MutexGuard<'_, Queue>) {
    let waker = queue.waker.take();
    drop(queue);
    waker.into_iter().for_each(Waker::wake);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pubsub::channels::Channels;

    /// Creates a mailbox for a client without a connection.
    fn mailbox(id: u64) -> Arc<Mailbox> {
        let address = slotcask_net::Address::Unix("socket");
        let client = Client::new(id, (address, None), false, 0, true);
        Arc::new(Mailbox::new(Arc::new(client)))
    }

    #[test]
    fn a_subscriber_that_does_not_read_is_disconnected() {
        let channels = Channels::new(usize::MAX);
        let (slow, quick) = (mailbox(1), mailbox(2));
        let names = [(Kind::Channel, b"a"), (Kind::Pattern, b"*")];
        for mailbox in [&slow, &quick] {
            names.iter().for_each(|(kind, name)| channels.subscribe(*kind, *name, mailbox));
        }
        let (text, context) = (vec![0; 1 << 20], Context::from_waker(Waker::noop()));
        let mut replies = Replies::new(0);
        for _ in 0..=UNREAD_MAX >> 20 {
            assert_eq!(channels.publish(Kind::Channel, b"a", &text), 4);
            while quick.poll(&context, &mut replies, usize::MAX).is_ready() {
                replies.buffer().clear();
            }
        }
        assert_eq!((slow.client.ended(), quick.client.ended()), (Ended::Answer, Ended::Not));
        // No mailbox holds a message any more.
        assert_eq!(slow.client.memory.messages.load(Ordering::Relaxed), 0);
        for mailbox in [&slow, &quick] {
            names.iter().for_each(|(kind, name)| channels.unsubscribe(*kind, *name, mailbox));
        }
        assert_eq!((channels.len(Kind::Channel), channels.len(Kind::Pattern)), (0, 0));
        assert_eq!(channels.publish(Kind::Channel, b"a", b""), 0);
    }

    #[test]
    fn clients_that_read_stay_when_the_memory_of_all_is_full() {
        let channels = Channels::new(4 * KEPT);
        let (slow, quick) = (mailbox(1), mailbox(2));
        channels.subscribe(Kind::Shard, b"slow", &slow);
        channels.subscribe(Kind::Shard, b"quick", &quick);
        let text = vec![0; KEPT];
        for _ in 0..3 {
            assert_eq!(channels.publish(Kind::Shard, b"slow", &text), 1);
        }
        assert_eq!(channels.publish(Kind::Shard, b"quick", &text), 1);
        assert_eq!((slow.client.ended(), quick.client.ended()), (Ended::Not, Ended::Not));
        channels.publish(Kind::Shard, b"slow", &text);
        assert_eq!((slow.client.ended(), quick.client.ended()), (Ended::Answer, Ended::Not));
    }
}
