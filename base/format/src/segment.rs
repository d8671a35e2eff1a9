//! A log segment: a header block with its identity, then flushes.

use crate::block::BLOCK_SIZE;
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use crate::superblock::SEGMENT_SIZE_MAX;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a segment header.
pub const SEGMENT_MAGIC: u32 = u32::from_le_bytes(*b"SCSG");
/// Offset of the first flush.
pub const SEGMENT_DATA_OFFSET: u64 = BLOCK_SIZE as u64;

layout! {
    /// First block of a segment. Durable before the first flush is written.
    SegmentHeader = 64 {
        checksum: U64 = "XXH3-64 of bytes 8 to 64; seed: magic",
        magic: U32 = "`SCSG`",
        version: U16 = "format version",
        shard: U16 = "shard",
        store: [u8; 16] = "store id",
        generation: U64 = "generation: 1 for the first segment of the shard, never used twice",
        segment_size: U64 = "most bytes of the file",
        manifest_sequence: U64 = "number of the newest durable manifest record when this was written; 0 in a data file",
        reserved: [u8; 8] = "zero",
    }
}

impl SegmentHeader {
    /// The header of a segment that was made when the manifest record `manifest_sequence` was the newest.
    #[must_use]
    pub fn new(
        store: StoreId,
        shard: u8,
        generation: u64,
        segment_size: u64,
        manifest_sequence: u64,
    ) -> Self {
        let mut header = Self {
            checksum: U64::ZERO,
            magic: U32::new(SEGMENT_MAGIC),
            version: U16::new(crate::FORMAT_VERSION),
            shard: U16::new(u16::from(shard)),
            store: store.0,
            generation: U64::new(generation),
            segment_size: U64::new(segment_size),
            manifest_sequence: U64::new(manifest_sequence),
            reserved: [0; 8],
        };
        header.checksum = U64::new(Seed::header(SEGMENT_MAGIC).checksum(&header.as_bytes()[8..]));
        header
    }

    /// Reads the header at the front of `bytes`.
    ///
    /// # Errors
    /// Fails if `bytes` does not start with a valid segment header.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let (header, _) = check::front::<Self>(bytes)?;
        check::magic(SEGMENT_MAGIC, header.magic.get())?;
        check::checksum("segment header", Seed::header(SEGMENT_MAGIC), header.as_bytes())?;
        check::version(header.version.get())?;
        check::zero("segment header", &header.reserved)?;
        let size = header.segment_size.get();
        if !size.is_multiple_of(BLOCK_SIZE as u64) || size <= SEGMENT_DATA_OFFSET {
            return Err(Reason::Range { what: "segment size", found: size, max: SEGMENT_SIZE_MAX });
        }
        Ok(header)
    }

    /// Checks that the header belongs to this store, shard and generation. Returns the first
    /// mismatch, if any.
    #[must_use]
    pub fn foreign(&self, store: StoreId, shard: u8, generation: u64) -> Option<Reason> {
        check::store(store, self.store)
            .and(check::equal("shard", shard.into(), self.shard.get()))
            .and(check::equal("segment generation", generation, self.generation.get()))
            .err()
    }
}
