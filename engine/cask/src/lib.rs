//! Bitcask tables: an in-memory index of the newest record of each key, and the data files that hold records after they
//! leave the log.
//!
//! A [`Keydir`] maps each key of a table on a shard to its live record, which is in the shard's log or in an immutable
//! data file. Each data file has a hint, from which [`load`] builds keydirs without reading records. [`Merge`] copies
//! the records that are still needed from some files into new ones. This crate starts no threads and never takes the
//! shard lock; its caller decides what is committed, and when.

#![forbid(unsafe_code)]

mod cache;
mod compression;
mod data;
mod error;
mod eviction;
mod group;
mod hash;
mod hint_builder;
mod hint_excerpt;
mod hint_stream;
mod hints;
mod key_place;
mod keydir;
mod load;
mod load_pages;
mod location;
mod merge;
mod moves;
mod observer;
mod ordered;
mod output;
mod recency;
mod record;
mod record_heads;
mod run;
mod sorted;
mod sorting;
mod stripe;
mod writer;

pub use cache::{Cache, CacheKey, Excerpt, LONG_FROM, Outline, PIECE};
pub use compression::{HAS_LZ4, compress, decompress, row_of, uncompressed};
pub use data::{
    FrameReader, Frames, Walked, frames_of, name_of, read_blocks, read_record, small_walk_buffer,
    walk, walk_buffer,
};
pub use error::{CaskError, Result};
pub use eviction::{CacheLimits, Eviction};
pub use group::{CacheGroup, GroupMembers};
pub use hash::{ByHash, Hashed, KeyHash};
pub use hint_builder::{Hint, HintBuilder, Listed};
pub use hints::{
    Contents, check_hint_keys, hint_of, open_data, read_hint, rebuild_hint, remove_data,
    remove_hint, write_hint,
};
pub use key_place::KeyPlace;
pub use keydir::Keydir;
pub use load::{Expiring, FileFigures, Loaded, TableToLoad, load};
pub use load_pages::{LiveFile, load_pages, walk_long_keys};
pub use location::{GENERATION_MAX, Location};
pub use merge::{
    ENTRIES_PER_TOMBSTONE, Input, LARGE_FROM, Limits, Merge, Merged, Other, SortedLimits, Vanished,
    View,
};
pub use moves::{Move, Moves, MovesRead};
pub use observer::Observer;
pub use ordered::{Moment, Ordered, Removal};
pub use output::Output;
pub use record::{CachedRecord, RecordImage};
pub use sorted::{BlockReader, Intact, SortedWriter, check_keys, intact_rows};
pub use writer::Frame;

use slotcask_format::StoreId;
use std::path::PathBuf;

/// Store, shard and directory of data files.
#[derive(Debug, Clone)]
pub struct CaskIdent {
    /// Id of the store.
    pub store: StoreId,
    /// Number of the shard.
    pub shard: u8,
    /// Directory of the shard.
    pub dir: PathBuf,
    /// Read data files through memory mappings.
    pub map: bool,
}
