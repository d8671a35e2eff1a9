//! The options that a store records at its creation. They are computed for a new store, and compared when an existing
//! store is opened.

use slotcask_format::BLOCK_SIZE;
use slotcask_format::history::History;
use slotcask_format::superblock::{
    FEATURE_TORN_PAGE_PROTECTION, SEGMENT_COUNT_MIN, SEGMENT_SIZE_MAX, SEGMENT_SIZE_MIN, Superblock,
};
use slotcask_shard::{Error, Result};
use std::sync::Arc;

/// The default log takes at most this fraction (1/8) of the free disk. Tables and merges need the rest.
const LOG_PART_OF_DISK: u64 = 8;

/// Default size of a store's log in bytes; less on a small disk.
pub const LOG_SIZE_DEFAULT: u64 = 256 << 20;

/// Values that a copy inherits from its source.
#[derive(Debug, Clone)]
pub struct Origin {
    /// Id of the store.
    pub store: [u8; 16],
    /// Secret that seeds the hashes of keys.
    pub secret: [u8; 32],
    /// History of epochs.
    pub history: History,
}

/// Options for the creation of a store; `None` selects the default.
#[derive(Debug, Clone, Default)]
pub struct Creation {
    /// Number of shards.
    pub shards: Option<u32>,
    /// Number of leading key bits that select the shard; 0 hashes the whole key.
    pub shard_prefix_bits: Option<u32>,
    /// Bytes of log, all shards together.
    pub log_size: Option<u64>,
    /// Bytes of one log segment.
    pub segment_size: Option<u64>,
    /// Write pages to the double-write area first.
    pub torn_page_protection: Option<bool>,
    /// Several shards begin without waves.
    pub lacks_waves: bool,
    /// Source, if the store is created as a copy.
    pub origin: Option<Arc<Origin>>,
}

impl Creation {
    /// Returns the segment size and the number of segments per shard. `free` is the free space of the disk in bytes, if
    /// known.
    pub fn log_geometry(&self, shards: u32, free: Option<u64>) -> Result<(u64, u32)> {
        let bad = |option, reason: String| Err(Error::Options { option, reason });
        let block = BLOCK_SIZE as u64;
        let log = self.log_size.unwrap_or_else(|| {
            let least =
                u64::from(SEGMENT_COUNT_MIN) * self.segment_size.unwrap_or(SEGMENT_SIZE_MIN);
            let part = free.unwrap_or(u64::MAX) / LOG_PART_OF_DISK;
            LOG_SIZE_DEFAULT.min(part.max(least * u64::from(shards)))
        }) / u64::from(shards);
        let segment = match self.segment_size {
            Some(size) => size,
            None => (log / 8 / block * block).clamp(SEGMENT_SIZE_MIN, 64 << 20),
        };
        if segment % block != 0 || !(SEGMENT_SIZE_MIN..=SEGMENT_SIZE_MAX).contains(&segment) {
            return bad(
                "segment_size",
                format!(
                    "{segment} is not a multiple of {block} between {SEGMENT_SIZE_MIN} and {SEGMENT_SIZE_MAX}"
                ),
            );
        }
        let count = log / segment;
        if count < u64::from(SEGMENT_COUNT_MIN) {
            let least = u64::from(SEGMENT_COUNT_MIN) * segment * u64::from(shards);
            return bad("log_size", format!("at least {least} bytes are needed, shards: {shards}"));
        }
        match u32::try_from(count) {
            Ok(count) => Ok((segment, count)),
            Err(_) => bad(
                "log_size",
                format!("{count} segments per shard are too many; raise segment_size"),
            ),
        }
    }

    /// Returns an error if the recorded options of an existing store differ from the requested options.
    pub fn compare(&self, superblock: &Superblock) -> Result<()> {
        let mismatch = |option, asked: u64, has: u64| {
            let reason = format!(
                "the store was created with {has}, not {asked}; leave the option out to open it as it is"
            );
            Err(Error::Options { option, reason })
        };
        let shards = superblock.shard_count.get();
        if let Some(asked) = self.shards.filter(|asked| *asked != shards) {
            return mismatch("shards", u64::from(asked), u64::from(shards));
        }
        let bits = superblock.shard_prefix_bits.get();
        if let Some(asked) = self.shard_prefix_bits.filter(|asked| *asked != bits) {
            return mismatch("shard_prefix_bits", u64::from(asked), u64::from(bits));
        }
        let protected = superblock.features_required.get() & FEATURE_TORN_PAGE_PROTECTION != 0;
        if let Some(asked) = self.torn_page_protection.filter(|asked| *asked != protected) {
            return mismatch("torn_page_protection", u64::from(asked), u64::from(protected));
        }
        let (segment, count) = (superblock.segment_size.get(), superblock.segment_count.get());
        if let Some(asked) = self.segment_size.filter(|asked| *asked != segment) {
            return mismatch("segment_size", asked, segment);
        }
        let count_of = |log_size: u64| log_size / u64::from(shards) / segment;
        if let Some(asked) = self.log_size.filter(|asked| count_of(*asked) != u64::from(count)) {
            return mismatch("log_size", asked, segment * u64::from(count) * u64::from(shards));
        }
        Ok(())
    }
}
