//! Sorted files: the rows of ordered tables in [blocks](slotcask_format::sorted), written by merges and bulk loads.
//!
//! A keydir names a row by its block and its index there, so a reader needs no index of the file. Like every data
//! file, a sorted file has a hint.

mod keys;
mod reader;
mod salvage;
mod writer;

pub(crate) use keys::KeyList;
pub use keys::check_keys;
pub use reader::BlockReader;
pub(crate) use reader::Decoded;
pub use salvage::{Intact, intact_rows};
pub use writer::SortedWriter;
