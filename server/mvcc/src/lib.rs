//! Revisions, transactions, leases, compaction and watches with the semantics of etcd 3.5, over ordered tables.
//!
//! The crate starts no thread, and reads no file or clock. A [`Machine`] evaluates commands against [`Tables`] that it only
//! reads, and returns their outcomes and [`Writes`]. The caller makes the writes durable before it passes on the outcomes.
//! A [`View`] reads at a revision while later writes are applied.

#![forbid(unsafe_code)]

pub mod auth;
mod check;
mod compact;
mod error;
mod lease;
mod lease_deadlines;
mod links;
mod load;
mod machine;
mod past;
mod range;
mod rows;
mod span;
mod tables;
mod txn;
mod view;
pub mod watch;
pub mod wire;
mod write;

pub use check::{KEY_LEN_MAX, NESTED_FACTOR, check_delete, check_put, check_range, check_txn};
pub use error::{Error, Result};
pub use lease_deadlines::{Renewal, Renewals};
pub use load::{Loader, require_auth, skip_to};
/// The earlier name of [`BatchContext`].
pub use machine::BatchContext as Circumstances;
pub use machine::{BatchContext, Machine, STATE_ROOM};
pub use rows::{State, change_in};
pub use span::Span;
pub use tables::{RevisionKey, Table, Tables, Visit, Writes};
pub use view::View;

#[cfg(test)]
mod tests;
