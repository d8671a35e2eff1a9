//! Ordered tables: range scans, pagination and range deletes.

mod ahead;
mod api;
mod delete;
mod range;
mod remove;
mod tables;

pub use range::{Keys, Page, Pair, Range};
pub(crate) use remove::pop;
pub use tables::OrderedTable;
pub(crate) use tables::sources;
pub(crate) use tables::writers_of;
