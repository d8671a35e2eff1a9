//! Effects of commands on other clients. A command that may run again only records them, and the backend delivers them
//! after the commit. `PUBLISH` outside of a transaction never runs again, and sends its message at once.

pub mod notice;

use crate::effects::notice::Notice;
use crate::error::CommandError;
use slotcask_format::bytes::{Reader, Writer};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Maximum bytes of the messages that travel between members of a cluster.
const SENT_MAX: usize = 20 << 20;

/// Bytes that a message counts towards the size of a transaction, in addition to its channel and text.
const MESSAGE_REST: usize = 72;

/// Type of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A subscription to a channel, by `SUBSCRIBE`.
    Channel,
    /// A subscription to all channels that match a pattern, by `PSUBSCRIBE`.
    Pattern,
    /// A subscription to a shard channel, by `SSUBSCRIBE`. Shard channels have a separate namespace.
    Shard,
}

/// A keyspace event.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Event {
    pub db: u8,
    /// The letter of its class in `notify-keyspace-events`.
    pub class: u8,
    pub name: &'static str,
    pub key: Vec<u8>,
}

/// The recorded effects.
#[derive(Debug, Default)]
pub struct Effects {
    /// Published messages and wake-ups, encoded by [`add_message`].
    pub messages: Vec<u8>,
    /// The messages are sent to other members, which limits their size.
    pub is_sent: bool,
    /// Bytes that count towards the size of the transaction. Wake-ups and sent messages do not.
    pub size: usize,
    /// Each `CLIENT PAUSE` with its end and whether it is for writes only, and `None` for each `CLIENT UNPAUSE`.
    pub pauses: Vec<Option<(Instant, bool)>>,
}

impl Effects {
    /// Returns whether there is nothing to deliver.
    pub const fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.pauses.is_empty()
    }

    /// Records a message, as [`add_message`] does.
    pub fn publish(
        &mut self,
        kind: Option<Kind>,
        channel: &[u8],
        text: &[u8],
    ) -> Result<(), CommandError> {
        if self.is_sent && self.messages.len() + channel.len() + text.len() > SENT_MAX {
            return Err(CommandError::text(
                "ERR a script or transaction of a cluster publishes at most 20 MiB",
            ));
        }
        if kind.is_some() && !self.is_sent {
            self.size += MESSAGE_REST + channel.len() + text.len();
        }
        add_message(&mut self.messages, kind, channel, text);
        Ok(())
    }

    /// Records that a client which waits for a key must wake up.
    pub fn wake(&mut self, db: u8, key: &[u8]) -> Result<(), CommandError> {
        self.publish(None, key, &[db])
    }
}

/// Appends a published message to `messages`. If `kind` is `None`, the message is a wake-up for blocking pops, and
/// `channel` is the key that has new items, and `text` its database. Without a text, that is 0.
pub fn add_message(messages: &mut Vec<u8>, kind: Option<Kind>, channel: &[u8], text: &[u8]) {
    let mut out = Writer::new();
    out.u8(kind.map_or(2, |kind| u8::from(kind == Kind::Shard))).bytes(channel).bytes(text);
    messages.extend_from_slice(&out.finish());
}

/// The messages of [`add_message`], each with its kind, its channel and its text.
pub fn messages(bytes: &[u8]) -> impl Iterator<Item = (Option<Kind>, &[u8], &[u8])> {
    let mut reader = Reader::new(bytes);
    std::iter::from_fn(move || {
        let kind = match reader.u8().ok()? {
            0 => Some(Kind::Channel),
            1 => Some(Kind::Shard),
            _ => None,
        };
        Some((kind, reader.bytes().ok()?, reader.bytes().ok()?))
    })
}

/// As [`messages`], but with each wake-up only once. One calls all readers of its key, so a transaction of many `XADD` would
/// otherwise cost its commands times these readers.
pub fn without_repeated_wakes(bytes: &[u8]) -> impl Iterator<Item = (Option<Kind>, &[u8], &[u8])> {
    // The first needs no allocation.
    let (mut first, mut others) = (None, BTreeSet::new());
    messages(bytes).filter(move |&(kind, key, text)| {
        let is_wake = kind.is_none() && matches!(Notice::decode(key, text), Some(Notice::Wake(..)));
        match first {
            _ if !is_wake => true,
            None => first.replace((key, text)).is_none(),
            Some(first) => first != (key, text) && others.insert((key, text)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_wakes_its_waiters_once_and_all_messages_stay() {
        let mut effects = Effects::default();
        for _ in 0..100 {
            [(0, b"a"), (0, b"b"), (1, b"a")]
                .iter()
                .for_each(|it| effects.wake(it.0, it.1).unwrap());
            effects.publish(Some(Kind::Channel), b"a", &[0]).unwrap();
        }
        assert_eq!(without_repeated_wakes(&effects.messages).count(), 3 + 100);
    }
}
