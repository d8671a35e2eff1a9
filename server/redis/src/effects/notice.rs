//! Messages between members, most of them about the clients that wait in blocking commands.

use crate::effects::add_message;
use crate::settings::DATABASES;
use slotcask_format::bytes::Reader;
use slotcask_format::field::{Field, Protocol};
use slotcask_format::fields;

/// The protocol between the Redis servers of a cluster.
pub enum Wire {}

impl Protocol for Wire {
    const IS_STRICT: bool = false;
    const ITEM_SIZE_MIN: usize = 4;
}

const CALL: u8 = 0xf0;
const LEFT: u8 = 0xf1;
const ASK_AGAIN: u8 = 0xf2;
const HELD: u8 = 0xf3;
const TLS_PORT: u8 = 0xf4;

/// The place of a waiter in all its queues. A lower ticket is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ticket {
    /// Time of the first attempt, in microseconds since 1970 by the clock of the server that ran it.
    pub since_us: u64,
    /// Random id of the client's server.
    pub member: u64,
    /// Id of the client on that server.
    pub client: u64,
}

/// A message to other members. It travels as a wake-up, whose text earlier releases ignore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice<'a> {
    /// A key, or any key of a database, may have items.
    Wake(u8, Option<&'a [u8]>),
    /// From the leader: it is the turn of this waiter.
    Call(Ticket),
    /// To the leader: this waiter has left without an item.
    Left(Ticket),
    /// From the leader: the waiters of this member have lost their places.
    AskAgain(u64),
    /// In the leader's answer: the request has called waiters.
    Held,
    /// From the leader of another group: the member with this plain address for clients has this TLS port.
    TlsPort(&'a [u8], u16),
}

fields! { Ticket { since_us, member, client } }

impl<'a> Notice<'a> {
    /// Appends the notice to the messages of `effects`.
    pub fn add_to(self, messages: &mut Vec<u8>) {
        let mut add = |channel, text: &[u8]| add_message(messages, None, channel, text);
        match self {
            Self::Wake(db, Some(key)) => add(key, &[db]),
            Self::Wake(db, None) => add(b"", &[db, 0]),
            Self::Call(ticket) => add(b"", &(CALL, ticket).encode()),
            Self::Left(ticket) => add(b"", &(LEFT, ticket).encode()),
            Self::AskAgain(member) => add(b"", &Wire::encode(&(ASK_AGAIN, member))),
            Self::Held => add(b"", &[HELD]),
            Self::TlsPort(plain, port) => add(plain, &Wire::encode(&(TLS_PORT, port))),
        }
    }

    /// Decodes the channel and the text of a wake-up; `None` if this release does not know it.
    pub fn decode(channel: &'a [u8], text: &[u8]) -> Option<Self> {
        let mut rest = Reader::new(text.get(1..).unwrap_or_default());
        match *text {
            [] => Some(Self::Wake(0, Some(channel))),
            [db @ ..DATABASES] => Some(Self::Wake(db, Some(channel))),
            [db @ ..DATABASES, 0] => Some(Self::Wake(db, None)),
            [CALL, ..] => Ticket::read(&mut rest).ok().map(Self::Call),
            [LEFT, ..] => Ticket::read(&mut rest).ok().map(Self::Left),
            [ASK_AGAIN, ..] => rest.u64().ok().map(Self::AskAgain),
            [HELD] => Some(Self::Held),
            [TLS_PORT, ..] => rest.u16().ok().map(|port| Self::TlsPort(channel, port)),
            _ => None,
        }
    }

    /// Iterates over the notices among the messages of `effects`.
    pub fn all_in(messages: &'a [u8]) -> impl Iterator<Item = Self> {
        let wakes = crate::effects::messages(messages).filter(|(kind, ..)| kind.is_none());
        wakes.filter_map(|(_, channel, text)| Self::decode(channel, text))
    }
}
