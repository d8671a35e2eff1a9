//! The on-disk formats of slotcask: layouts, file names and versions.
//!
//! This crate uses no files, clocks or threads. Writers and readers import its constants and
//! structs, so that each layout is defined once. `docs/internals/FORMAT.md` is rendered from
//! [`layout::tables`].
//!
//! Two rules hold everywhere. First, decoding never panics, and never allocates based on an
//! unchecked length: each header is validated, and the first [`Reason`] for rejecting it is
//! returned. Second, every checksum is seeded with the location of its bytes, so that valid bytes
//! in the wrong place are rejected.

#![forbid(unsafe_code)]

pub mod block;
pub mod bytes;
pub mod check;
pub mod checksum;
pub mod compressed;
pub mod double_write;
pub mod feature;
pub mod field;
pub mod file_name;
pub mod flush;
pub mod guards;
pub mod hint;
pub mod hint_keys;
pub mod history;
pub mod kept;
pub mod key_header;
pub mod layer;
pub mod layout;
pub mod lease;
pub mod manifest;
pub mod mutants;
pub mod page_map;
pub mod range_delete;
pub mod reason;
pub mod record;
pub mod schema;
pub mod segment;
pub mod slot;
pub mod slot_file;
pub mod sorted;
pub mod span;
pub mod superblock;

pub use block::{BLOCK_SIZE, round_up};
pub use checksum::{Seed, StoreId};
pub use lease::LeaseId;
pub use reason::Reason;

/// Version of every layout in this crate. A file with a higher version is rejected with an error
/// that names its version.
pub const FORMAT_VERSION: u16 = 1;
