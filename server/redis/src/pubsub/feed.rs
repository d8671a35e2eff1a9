//! Events for subscribed clients: published messages with keyspace notifications of Redis, or all events of a watch.
//!
//! Notifications come from the server's `listener` through the mailbox. A client that lags gets a watch of its own, which
//! catches up from the log. Events that have left the log by then are skipped without an error. As in Redis,
//! notifications are delivered at most once.

use crate::client::Client;
use crate::client::login::Grant;
use crate::effects::Kind;
use crate::glob::Pattern;
use crate::pubsub::changes::{Change, Changes};
use crate::pubsub::channels::Channels;
use crate::pubsub::journal::{Commit, Journal};
use crate::pubsub::listener::{Listening, Purpose};
use crate::pubsub::mailbox::Mailbox;
use crate::pubsub::notifications::{KEYEVENT, KEYSPACE};
use crate::server::Server;
use slotcask_resp::Replies;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

/// Maximum bytes of events to write at once.
const AT_ONCE: usize = 64 << 10;

/// Number of commits after which a client that reads the log yields.
const COMMITS_AT_ONCE: usize = 1024;

/// Subscriptions of a client.
#[derive(Debug)]
pub enum Feed {
    /// Channels and patterns of channels.
    Channels(Subscriptions),
    /// The events of a watch, until it ends.
    Events(Changes),
}

/// Subscribed channels of a client. They end when this is dropped.
#[derive(Debug)]
pub struct Subscriptions {
    channels: Arc<Channels>,
    mailbox: Arc<Mailbox>,
    /// Subscribed names for each [`Kind`]. Patterns are stored with their compiled form.
    names: [BTreeMap<Vec<u8>, Option<Pattern>>; 3],
    /// Number of subscriptions that may match keyspace notifications.
    notified: usize,
    /// Keeps the server's watch running while `notified` is not zero.
    listening: Option<Listening>,
    /// The client's own watch, once it has lagged.
    journal: Option<Box<Journal>>,
}

impl Feed {
    /// Waits for an event for the client, and writes it together with others that are available. Returns false when the
    /// feed has ended.
    pub async fn next(&mut self, server: &Server, replies: &mut Replies) -> bool {
        match self {
            Self::Events(watcher) => {
                let Some(event) = poll_fn(|context| watcher.poll_recv(context)).await else {
                    return false;
                };
                write_event(&event, replies);
                while replies.len() < AT_ONCE
                    && let Some(event) = watcher.try_next()
                {
                    write_event(&event, replies);
                }
                true
            }
            Self::Channels(subscriptions) => {
                poll_fn(|context| subscriptions.poll(context, server, replies)).await;
                !subscriptions.is_empty()
            }
        }
    }
}

impl Subscriptions {
    /// Creates the state without subscriptions.
    pub fn new(channels: &Arc<Channels>, client: &Arc<Client>) -> Self {
        Self {
            channels: Arc::clone(channels),
            mailbox: Arc::new(Mailbox::new(Arc::clone(client))),
            names: Default::default(),
            notified: 0,
            listening: None,
            journal: None,
        }
    }

    /// The subscription count to report to the client. Shard channels are counted separately from channels and
    /// patterns.
    pub fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Shard => self.names[Kind::Shard as usize].len(),
            Kind::Channel | Kind::Pattern => {
                self.names[Kind::Channel as usize].len() + self.names[Kind::Pattern as usize].len()
            }
        }
    }

    /// Returns whether there are no subscriptions.
    pub fn is_empty(&self) -> bool {
        self.names.iter().all(BTreeMap::is_empty)
    }

    /// All names of a kind.
    pub fn names(&self, kind: Kind) -> Vec<Vec<u8>> {
        self.names[kind as usize].keys().cloned().collect()
    }

    /// Adds a subscription. The client gets everything that happens after this call.
    pub fn add(&mut self, kind: Kind, name: &[u8], server: &Arc<Server>) {
        let pattern = (kind == Kind::Pattern).then(|| Pattern::new(name));
        if self.names[kind as usize].insert(name.to_vec(), pattern).is_none() {
            self.mailbox.client.grant(kind.into(), name);
            self.notified += usize::from(may_notify(kind, name));
            if self.notified > 0 && self.listening.is_none() {
                self.listening = Some(Listening::new(server, Purpose::Events));
                self.begin_events(server);
            }
            self.channels.subscribe(kind, name, &self.mailbox);
            let ownership = &server.keyspace.ownership;
            if kind == Kind::Shard && !ownership.shows(&ownership.latest(), name) {
                // The hash slot has left since the command was admitted.
                self.mailbox.ask_review();
            }
            self.show();
        }
    }

    /// Writes the messages that have arrived.
    pub fn write_messages(&self, replies: &mut Replies) {
        self.mailbox.empty(replies);
        replies.begin();
    }

    /// Removes a subscription.
    pub fn remove(&mut self, kind: Kind, name: &[u8]) {
        if self.names[kind as usize].remove(name).is_some() {
            self.channels.unsubscribe(kind, name, &self.mailbox);
            self.mailbox.client.end_grant(kind.into(), name);
            self.notified -= usize::from(may_notify(kind, name));
            if self.notified == 0 {
                (self.listening, self.journal) = (None, None);
            }
            self.show();
        }
    }

    /// Updates the numbers of `CLIENT LIST`.
    fn show(&self) {
        let [channels, patterns, shards] = &self.names;
        self.mailbox.client.listens_to(channels.len(), patterns.len(), shards.len());
    }

    /// Completes once messages or notifications were written to `replies`.
    fn poll(
        &mut self,
        context: &mut Context<'_>,
        server: &Server,
        replies: &mut Replies,
    ) -> Poll<()> {
        if self.mailbox.poll(context, replies, AT_ONCE).is_ready() {
            return Poll::Ready(());
        }
        if self.mailbox.take_review() && self.leave_moved(server, replies) {
            return Poll::Ready(());
        }
        if let Some(bookmark) = self.mailbox.take_bookmark().filter(|_| self.notified > 0) {
            self.journal = Journal::start(server, Some(bookmark)).map(Box::new);
            self.rejoin_if_lost(server);
        }
        for _ in 0..COMMITS_AT_ONCE {
            match self.journal.as_mut().map(|journal| journal.poll_next(server, context)) {
                Some(Poll::Ready(Some(commit))) => self.write(&commit, server, replies),
                Some(Poll::Ready(None)) => {
                    self.journal = None;
                    self.rejoin_if_lost(server);
                }
                _ if replies.is_empty() => return Poll::Pending,
                _ => break,
            }
            if replies.len() >= AT_ONCE {
                break;
            }
        }
        if replies.is_empty() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Ends the subscriptions to shard channels of other groups, and tells the client. Returns whether there were any.
    fn leave_moved(&mut self, server: &Server, replies: &mut Replies) -> bool {
        let (ownership, mut names) = (&server.keyspace.ownership, self.names(Kind::Shard));
        let state = ownership.latest();
        names.retain(|name| !ownership.shows(&state, name));
        for name in &names {
            self.remove(Kind::Shard, name);
            replies.begin();
            replies.push(3);
            replies.bulk(b"sunsubscribe");
            replies.bulk(name);
            replies.count(self.count(Kind::Shard) as u64);
        }
        !names.is_empty()
    }

    /// Returns to the server's watch if the log no longer has the client's next events.
    fn rejoin_if_lost(&self, server: &Server) {
        if self.journal.is_none() {
            self.begin_events(server);
        }
    }

    fn begin_events(&self, server: &Server) {
        // The watch of a single server may lag behind acknowledged writes. That of a member has caught up.
        let shards =
            0..if server.cluster.is_none() { server.keyspace.store().shard_count() } else { 0 };
        let since = shards.map_while(|shard| Some(server.last_sequence(shard)?.1));
        self.mailbox.begin_events(since.collect());
    }

    fn write(&self, commit: &Commit, server: &Server, replies: &mut Replies) {
        let [channels, patterns, _] = &self.names;
        commit.messages(&server.clients.notifications, |channel, message| {
            if channels.contains_key(channel) {
                write_words(&[b"message", channel, message], replies);
            }
            for (text, pattern) in patterns {
                if pattern.as_ref().is_some_and(|pattern| pattern.matches(channel)) {
                    write_words(&[b"pmessage", text, channel, message], replies);
                }
            }
        });
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in self.names[kind as usize].keys() {
                self.channels.unsubscribe(kind, name, &self.mailbox);
            }
        }
        let client = &self.mailbox.client;
        client.end_grants(|grant| grant <= Grant::ShardChannel);
        client.listens_to(0, 0, 0);
        // Unread messages are dropped with the mailbox.
        client.memory.messages.store(0, Ordering::Relaxed);
    }
}

/// Returns whether a subscription may match the channels of keyspace notifications.
fn may_notify(kind: Kind, name: &[u8]) -> bool {
    let is_plain = |byte: &&u8| !b"*?[\\".contains(byte);
    [KEYSPACE, KEYEVENT].into_iter().any(|prefix| match kind {
        Kind::Channel => name.starts_with(prefix),
        // Compare the pattern up to its first wildcard.
        Kind::Pattern => {
            name.iter().take_while(is_plain).zip(prefix).all(|(one, other)| one == other)
        }
        Kind::Shard => false,
    })
}

/// Writes a message, unless it exceeds the maximum length of answers.
fn write_words(words: &[&[u8]], replies: &mut Replies) {
    replies.begin();
    replies.push(words.len());
    words.iter().for_each(|word| replies.bulk(word));
    if replies.is_too_long() {
        replies.take_back();
    }
}

fn write_event(event: &Change, replies: &mut Replies) {
    let words = event.for_client().words();
    replies.begin();
    replies.push(words.len());
    words.iter().for_each(|word| replies.bulk_or_null(word.as_deref()));
    if replies.is_too_long() {
        replies.take_back();
        replies.error("ERR an event is longer than an answer may be (--answer-max)");
    }
}
