//! The rows of an ordered cask table on one shard, as a B+tree. Its pages hold each row's key and expiry time. The
//! pages also cache the row's sequence and value while the budget allows. See `docs/internals/DECISIONS.md`.
//!
//! | operation | tree lock | page lock |
//! | --- | --- | --- |
//! | get, range | shared | shared |
//! | put, delete or restore of a value, or a [group](groups) of them, within their pages | shared | exclusive |
//! | split, pack, eviction, clear | exclusive | |
//!
//! Both locks are biased, so readers on different threads do not share a cache line.
//! Callers pass closures that run under these locks, to read or update the keydir atomically with
//! the page. Such a closure must not use the pages.

mod budget;
mod groups;
mod load;
mod node;
mod page;
mod read;
mod row;
mod separators;
mod sweep;
mod table;
#[cfg(test)]
mod tests;

pub use budget::Budget;
pub use groups::GROUP;
pub use load::{Batch, Run};
pub use read::Wanted;
pub use row::{Row, Value};
pub use table::Pages;
