//! The dumps of Redis and Valkey (RDB), and the payloads of `DUMP` and `RESTORE`.
//!
//! A value is a sequence of [`Item`]s, so that no collection has to fit in memory. A [`Reader`] decodes a file, and a
//! [`Writer`] encodes one. [`Payload`] and [`PayloadWriter`] do the same for a single value.
//!
//! The methods with `timed` in their names pass each item with its expiry time, in milliseconds since 1970. Only fields of
//! hashes have one, and it may have passed.
//!
//! Buffers grow only with the bytes that were read, never by a length that the input claims. The decoder does not look
//! for repeated keys or members, because that needs memory for all of them.

#![forbid(unsafe_code)]
#![expect(clippy::big_endian_bytes, reason = "lengths and ids have this order in RDB")]

mod codes;
mod decode;
mod encode;
mod error;
mod input;
mod item;
mod listpack;
mod packed;
mod payload;
mod reader;
mod skip;
mod stream;
mod template;
#[cfg(test)]
mod tests;
mod writer;

pub use codes::{Dialect, Version};
pub use error::{Cause, Error};
pub use item::{Consumer, Group, Item, Kind, Pending, StreamId, StreamState};
pub use listpack::is_disputed_len;
pub use payload::{Payload, PayloadWriter};
pub use reader::{Key, Reader, Skipped};
pub use writer::Writer;
