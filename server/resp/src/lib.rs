//! The Redis protocol (RESP 2 and 3). In a server, a [`Reader`] parses requests, [`Replies`] encodes answers, and
//! [`Buffers`] limits the memory that both take in all connections. [`client`] has the other side.
//! The crate knows no command and no socket.

#![forbid(unsafe_code)]

mod buffers;
pub mod client;
mod inline;
mod reply;
mod request;

pub use buffers::{Buffers, KEPT, Overdraft};
pub use reply::Replies;
pub use request::{
    Arguments, FOLLOWER, NAMED_PORT, Next, ProtocolError, Reader, RequestLimits, peek,
};

/// The Redis version that the server reports. Clients select features by it, and from 8.0 on expect JSON and search.
pub const REDIS_VERSION: &str = "7.4.6";
