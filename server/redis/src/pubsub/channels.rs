//! The channels of `PUBLISH`, and their subscribers.
//!
//! Publishing costs one look-up of the channel, one comparison per pattern, and one push per receiver. All subscribers
//! share one copy of a message. They receive a publisher's messages in order, because each message is in all mailboxes
//! before the next is published.

use crate::effects::Kind;
use crate::glob::Pattern;
use crate::pubsub::mailbox::{Letter, Mailbox, Message, Stamp};
use parking_lot::RwLock;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Subscribers of a channel or a pattern, by the id of the client.
#[derive(Debug)]
struct Subscribers {
    /// The compiled pattern; `None` for a channel.
    pattern: Option<Pattern>,
    mailboxes: BTreeMap<u64, Arc<Mailbox>>,
}

/// Subscribers by name. A name without subscribers is removed.
type Names = HashMap<Arc<[u8]>, Subscribers>;

/// All channels and patterns that have subscribers.
#[derive(Debug)]
pub struct Channels {
    /// One map for each [`Kind`].
    names: RwLock<[Names; 3]>,
    /// Bytes of messages that some subscriber has not read.
    unread: Arc<AtomicUsize>,
    /// Maximum of `unread`. Beyond it, subscribers that do not read are disconnected.
    unread_max: usize,
}

impl Channels {
    /// Creates the registry without subscribers.
    pub fn new(unread_max: usize) -> Self {
        Self { names: RwLock::default(), unread: Arc::default(), unread_max }
    }

    /// Adds a subscriber. No-op if the client already has this subscription.
    pub fn subscribe(&self, kind: Kind, name: &[u8], mailbox: &Arc<Mailbox>) {
        let mut names = self.names.write();
        let new = || Subscribers {
            pattern: (kind == Kind::Pattern).then(|| Pattern::new(name)),
            mailboxes: BTreeMap::new(),
        };
        let subscribers = names[kind as usize].entry(name.into()).or_insert_with(new);
        subscribers.mailboxes.insert(mailbox.client.id, Arc::clone(mailbox));
    }

    /// Removes a subscriber.
    pub fn unsubscribe(&self, kind: Kind, name: &[u8], mailbox: &Mailbox) {
        let mut names = self.names.write();
        if let Some(subscribers) = names[kind as usize].get_mut(name) {
            subscribers.mailboxes.remove(&mailbox.client.id);
            if subscribers.mailboxes.is_empty() {
                names[kind as usize].remove(name);
            }
        }
    }

    /// Sends a message to the subscribers of a channel, and returns how often it was sent: a client with several
    /// matching subscriptions gets it several times.
    pub fn publish(&self, kind: Kind, channel: &[u8], text: &[u8]) -> u64 {
        self.send(kind, channel, text, Mailbox::push)
    }

    /// Sends a keyspace event to the subscribers of its channel.
    pub fn notify(&self, channel: &[u8], text: &[u8], stamp: Stamp<'_>) {
        self.send(Kind::Channel, channel, text, |mailbox, letter, is_full| {
            mailbox.push_event(letter, is_full, stamp);
        });
    }

    fn send(
        &self,
        kind: Kind,
        channel: &[u8],
        text: &[u8],
        push: impl Fn(&Mailbox, Letter, bool),
    ) -> u64 {
        let names = self.names.read();
        let (mut message, mut count) = (None, 0);
        let mut send = |pattern: Option<&Arc<[u8]>>, subscribers: &Subscribers| {
            let message =
                message.get_or_insert_with(|| Arc::new(Message::new(channel, text, &self.unread)));
            let is_full = self.unread.load(Ordering::Relaxed) > self.unread_max;
            for mailbox in subscribers.mailboxes.values() {
                let (pattern, message) = (pattern.cloned(), Arc::clone(message));
                push(mailbox, Letter { kind, pattern, message }, is_full);
            }
            count += subscribers.mailboxes.len() as u64;
        };
        if let Some(subscribers) = names[kind as usize].get(channel) {
            send(None, subscribers);
        }
        if kind == Kind::Channel {
            for (text, subscribers) in &names[Kind::Pattern as usize] {
                if subscribers.pattern.as_ref().is_some_and(|pattern| pattern.matches(channel)) {
                    send(Some(text), subscribers);
                }
            }
        }
        count
    }

    /// Returns the number of deliveries that a message to this channel would have now.
    pub fn audience(&self, kind: Kind, channel: &[u8]) -> u64 {
        let names = self.names.read();
        let patterns = names[Kind::Pattern as usize].values();
        let patterns = patterns.filter(|known| {
            kind == Kind::Channel
                && known.pattern.as_ref().is_some_and(|pattern| pattern.matches(channel))
        });
        let known = names[kind as usize].get(channel).into_iter().chain(patterns);
        known.map(|subscribers| subscribers.mailboxes.len() as u64).sum()
    }

    /// Makes the subscribers of shard channels check their hash slots.
    pub fn review_shard_channels(&self) {
        let names = self.names.read();
        let mailboxes = names[Kind::Shard as usize].values().flat_map(|it| it.mailboxes.values());
        mailboxes.for_each(|mailbox| mailbox.ask_review());
    }

    /// Names that have subscribers, and match the pattern if there is one.
    pub fn list(&self, kind: Kind, pattern: Option<&Pattern>) -> Vec<Arc<[u8]>> {
        let names = self.names.read();
        let names = names[kind as usize].keys();
        names.filter(|name| pattern.is_none_or(|pattern| pattern.matches(name))).cloned().collect()
    }

    /// Number of names that have subscribers.
    pub fn len(&self, kind: Kind) -> usize {
        self.names.read()[kind as usize].len()
    }

    /// Number of subscribers of a name.
    pub fn count(&self, kind: Kind, name: &[u8]) -> usize {
        self.names.read()[kind as usize].get(name).map_or(0, |known| known.mailboxes.len())
    }
}
