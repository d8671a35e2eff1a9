//! Typed maps: the encoding of keys and values, and a map over any table of bytes.
//!
//! Encoding a [`Key`] preserves its order, so a range of typed keys is a range of byte keys in an ordered table. This
//! crate does not depend on a store: a [`Map`] works on any table of bytes that implements [`Rows`], and a
//! [`Transaction`] works on any [`TransactionBackend`].

#![forbid(unsafe_code)]

mod bounds;
mod byte_table;
mod key;
mod map;
mod names;
mod numbers;
mod overlay;
mod own;
mod pairs;
mod plain;
#[cfg(feature = "serde")]
mod serde;
mod text;
mod transaction;
mod tuple;
mod value;

pub use bounds::{KeyPrefix, KeyRange, Span};
pub use byte_table::{ReadRows, Rows, RowsAt, Update};
pub use key::{AsKey, Key, Malformed, Place};
pub use map::Map;
pub use overlay::Overlay;
pub use own::OwnKey;
pub use pairs::Pairs;
pub use plain::Plain;
#[cfg(feature = "serde")]
pub use serde::Serde;
pub use transaction::{BackendTable, TransactTable, Transaction, TransactionBackend, Writes};
pub use value::{AsValue, Value};
