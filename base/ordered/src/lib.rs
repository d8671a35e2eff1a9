//! In-memory B+trees for the ordered tables of one shard. The caller builds them from slots or data
//! files when a store is opened; this crate reads no files.
//!
//! | table | tree | leaves |
//! | --- | --- | --- |
//! | fixed | [`Order`], for ranges (gets use the hash index) | keys and slot numbers in 1 to 2 KiB; overwrites leave them unchanged |
//! | cask | [`Pages`], which also serves gets | keys, expiry times and cached values in 8 KiB |
//!
//! Writers hold the shard lock. Readers copy a [`Chunk`] under the locks of the tree, which takes some microseconds.

#![forbid(unsafe_code)]

mod keys;
mod leaf;
mod load;
mod order;
mod pages;
mod scan;
mod sorted;
mod tree;

pub use keys::{Keys, compare, word_of};
pub use load::Slots;
pub use order::Order;
pub use pages::{Batch, Budget, GROUP, Pages, Row, Run, Value, Wanted};
pub use scan::{CHUNK_BYTES_MAX, Chunk, CopiedRow, Direction};
pub use sorted::BATCH_PART;
