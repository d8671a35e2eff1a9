//! Invalidations that a connection has not written yet.

use crate::client::Client;
use parking_lot::Mutex;
use slotcask_resp::Replies;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};

/// Maximum bytes of a queue. Beyond it, one invalidation of all keys replaces the queue.
const QUEUED_MAX: usize = 1 << 20;

/// The channel on which RESP2 clients get invalidations.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The name of a key, shared by the table and the queues.
pub type Key = Arc<[u8]>;

/// An invalidation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stale {
    /// These keys have changed.
    Keys(Vec<Key>),
    /// Any key may have changed.
    All,
}

/// A bounded queue of invalidations.
#[derive(Debug, Default)]
pub struct Queue {
    pub items: Vec<Stale>,
    size: usize,
}

impl Queue {
    /// Appends an invalidation.
    pub fn add(&mut self, stale: Stale) {
        self.size += size_of::<Stale>();
        if let Stale::Keys(keys) = &stale {
            self.size += keys.iter().map(|key| 2 * size_of::<Key>() + key.len()).sum::<usize>();
        }
        self.items.push(stale);
        if self.size > QUEUED_MAX {
            *self = Self { items: vec![Stale::All], size: size_of::<Stale>() };
        }
    }
}

/// The invalidations for a connection: its own, and those that others redirect to it.
#[derive(Debug)]
pub struct Pushes {
    inbox: Mutex<Inbox>,
    /// The inbox has something to write.
    is_waiting: AtomicBool,
    /// The answer of `CLIENT GETREDIR`: -1 without tracking, 0 without redirection, or the id of the receiver.
    pub redirect: AtomicI64,
    /// The client tracks prefixes.
    pub is_broadcast: AtomicBool,
    /// An invalidation was lost, because its receiver has closed the connection.
    pub is_broken: AtomicBool,
}

#[derive(Debug, Default)]
struct Inbox {
    queue: Queue,
    /// The clients whose redirected invalidations are in `queue`.
    senders: BTreeMap<u64, Weak<Client>>,
    /// The id of the closed receiver, if the client has yet to be told of it.
    lost: Option<u64>,
    is_closed: bool,
}

impl Default for Pushes {
    fn default() -> Self {
        Self {
            inbox: Mutex::default(),
            is_waiting: false.into(),
            redirect: (-1).into(),
            is_broadcast: false.into(),
            is_broken: false.into(),
        }
    }
}

impl Pushes {
    /// Returns whether there is something to write.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Acquire)
    }

    /// Returns whether the client has turned tracking on.
    pub fn is_tracking(&self) -> bool {
        self.redirect.load(Ordering::Relaxed) >= 0
    }

    /// Writes the waiting invalidations. RESP2 has no pushes, so only a subscriber gets those that others redirect to it.
    pub fn write(&self, replies: &mut Replies, is_subscriber: bool) {
        let Inbox { queue, senders, lost, .. } = {
            let mut inbox = self.inbox.lock();
            self.is_waiting.store(false, Ordering::Release);
            let is_closed = inbox.is_closed;
            std::mem::replace(&mut *inbox, Inbox { is_closed, ..Inbox::default() })
        };
        if !replies.resp3 && (!is_subscriber || senders.is_empty()) {
            return;
        }
        // The limits of answers do not apply: a dropped invalidation would leave an old answer in the cache.
        let mut out = Replies::new(usize::MAX);
        out.resp3 = replies.resp3;
        for stale in queue.items {
            let head: &[&[u8]] = if out.resp3 { &[b"invalidate"] } else { &[b"message", CHANNEL] };
            out.push(head.len() + 1);
            head.iter().for_each(|word| out.bulk(word));
            match stale {
                Stale::All => out.null(),
                Stale::Keys(keys) => {
                    out.bulks(keys.iter());
                }
            }
        }
        if let Some(id) = lost.filter(|_| out.resp3) {
            out.push(2);
            out.bulk(b"tracking-redir-broken");
            out.count(id);
        }
        replies.buffer().extend_from_slice(out.buffer());
        replies.begin();
    }
}

impl Client {
    /// Queues an invalidation for this connection. `sender` is the client that redirects it here, if any.
    pub fn invalidate(&self, stale: Stale, sender: Option<&Arc<Self>>) {
        let mut inbox = self.pushes.inbox.lock();
        if inbox.is_closed {
            drop(inbox);
            return sender.into_iter().for_each(|sender| sender.lose_receiver(self.id));
        }
        inbox.queue.add(stale);
        if let Some(sender) = sender {
            inbox.senders.entry(sender.id).or_insert_with(|| Arc::downgrade(sender));
        }
        let was_waiting = self.pushes.is_waiting.swap(true, Ordering::AcqRel);
        drop(inbox);
        if !was_waiting {
            self.wake();
        }
    }

    /// Refuses further invalidations, and tells the senders of unwritten ones that they were lost.
    pub fn close_pushes(&self) {
        let closed = Inbox { is_closed: true, ..Inbox::default() };
        let Inbox { senders, .. } = std::mem::replace(&mut *self.pushes.inbox.lock(), closed);
        senders.values().filter_map(Weak::upgrade).for_each(|sender| sender.lose_receiver(self.id));
    }

    fn lose_receiver(&self, id: u64) {
        if self.pushes.redirect.load(Ordering::Relaxed) != id.cast_signed() {
            return;
        }
        self.pushes.is_broken.store(true, Ordering::Relaxed);
        let mut inbox = self.pushes.inbox.lock();
        inbox.lost = Some(id);
        self.pushes.is_waiting.store(true, Ordering::Release);
        drop(inbox);
        self.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_invalidates_all_keys() {
        let (mut queue, key) = (Queue::default(), Key::from(vec![0; QUEUED_MAX / 4]));
        (0..3).for_each(|_| queue.add(Stale::Keys(vec![Key::clone(&key)])));
        assert_eq!(queue.items.len(), 3);
        queue.add(Stale::Keys(vec![key]));
        assert_eq!(queue.items, [Stale::All]);
    }
}
