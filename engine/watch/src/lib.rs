//! Watches: a watcher receives each change of a key, a prefix or a range once, in log order per shard, without gaps.
//!
//! A [`Hub`] reads the logs of a store's shards through a [`Source`] and puts events into the bounded queues of its
//! watchers. It starts no thread and reads no clock: its owner calls [`Hub::advance`]. Writers are not involved. A
//! watcher with a full queue needs no further memory: the hub reads the log again for that watcher once the queue has
//! room.

#![forbid(unsafe_code)]

mod catch_up;
mod change;
mod drops;
mod error;
mod event;
mod event_types;
mod front;
mod hub;
mod intervals;
mod lacking;
mod position;
mod prefixes;
mod queue;
mod register;
mod remembered;
mod routes;
mod scope;
mod settled;
mod source;
mod watcher;
mod watching;

pub use error::WatchError;
pub use event::{CancelReason, Event, EventKind, Previous};
pub use hub::Hub;
pub use position::{EpochMark, Place, Position, PositionError};
pub use register::{ALL_TABLES, Ask, BYTES_MAX_DEFAULT, EVENTS_MAX_DEFAULT};
pub use scope::{KeyRange, Routing, Scope};
pub use settled::{Pairs, settle};
pub use source::{Ident, ReadError, Run, Source, Standing};
pub use watcher::{Events, Receiver, Watcher};
