//! Typed maps: the encoding of keys and values, and a map over any table of bytes.
//!
//! Encoding a [`Key`] preserves its order, so a range of typed keys is a range of byte keys in an ordered table. This
//! crate does not depend on a store: a [`Map`] works on any table of bytes that implements [`Rows`], and a
//! [`Transaction`] works on any [`TransactionBackend`].

#![forbid(unsafe_code)]

mod bounds;
mod byte_table;
mod changes;
mod futures;
mod key;
mod layers;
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

pub use bounds::{KeyPrefix, KeyRange, Span, span_of_prefix};
pub use byte_table::{
    BulkRows, ClearRows, EstimateRows, ExpireRows, Keep, LoadRows, ReadRows, Rows, RowsAt, Update,
    put_in_groups,
};
pub use changes::{
    Changes, MapChange, MapWatch, Removed, RowChange, RowWatcher, Started, WatchRequest, WatchRows,
    Watched,
};
pub use futures::{AsyncRows, Work, offload};
pub use key::{AsKey, Key, Malformed, Place};
pub use layers::{IndexRows, Timed, TransactIndex, TransactJob, TransactQueue};
pub use map::Map;
pub use overlay::Overlay;
pub use own::OwnKey;
pub use pairs::{Keys, Pairs};
pub use plain::{Plain, PlainKey};
#[cfg(feature = "serde")]
pub use serde::Serde;
pub use transaction::{BackendTable, TransactTable, Transaction, TransactionBackend, Writes};
pub use value::{AsValue, Value};
