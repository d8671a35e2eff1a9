//! The page map: the checksum of each page of a slot file, as of the last checkpoint.
//!
//! A lost or misdirected page write leaves an old but valid page behind. Only a checksum stored outside the page can
//! detect that. Each map block has two copies. A checkpoint leaves the newest committed copy intact and overwrites the
//! other copy, so that a crash never destroys the committed checksums.
//!
//! Block `i`, copy `c` (0 or 1) lies at `SLOT_FILE_DATA_OFFSET + (2 * i + c) * BLOCK_SIZE`.

use crate::block::BLOCK_SIZE;
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use crate::slot_file::SLOT_FILE_DATA_OFFSET;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a page map block.
pub const MAP_BLOCK_MAGIC: u32 = u32::from_le_bytes(*b"SCMB");
/// Number of page checksums in a map block.
pub const MAP_ENTRIES: usize = (BLOCK_SIZE - MapBlockHeader::SIZE) / 8;

layout! {
    /// Header of a page map block; 508 checksums of 8 bytes follow.
    MapBlockHeader = 32 {
        checksum: U64 = "XXH3-64 of the block from byte 8; seed: store, shard, table, block number",
        magic: U32 = "`SCMB`",
        version: U16 = "format version",
        reserved: U16 = "zero",
        checkpoint: U64 = "number of the checkpoint that wrote it",
        block: U32 = "block number",
        entries: U32 = "checksums in use",
    }
}
const _: () = assert!(MAP_ENTRIES == 508);

/// The seed of the map blocks of one table on one shard.
#[must_use]
pub fn map_seed(store: StoreId, shard: u8, table: u32) -> Seed {
    Seed::store(store).narrow(MAP_BLOCK_MAGIC, (u64::from(shard) << 32) | u64::from(table))
}

/// Offset in the map file of copy `copy` of block `block`.
#[must_use]
pub const fn map_block_offset(block: u32, copy: u32) -> u64 {
    SLOT_FILE_DATA_OFFSET + (2 * block as u64 + copy as u64) * BLOCK_SIZE as u64
}

/// Writes a map block into `out` (one block); returns its checksum.
///
/// # Panics
/// Panics if there are more than [`MAP_ENTRIES`] checksums or `out` is not one block.
pub fn encode_map_block(
    seed: Seed,
    block: u32,
    checkpoint: u64,
    entries: &[u64],
    out: &mut [u8],
) -> u64 {
    assert!(entries.len() <= MAP_ENTRIES && out.len() == BLOCK_SIZE);
    out.fill(0);
    let header = MapBlockHeader {
        checksum: U64::ZERO,
        magic: U32::new(MAP_BLOCK_MAGIC),
        version: U16::new(crate::FORMAT_VERSION),
        reserved: U16::ZERO,
        checkpoint: U64::new(checkpoint),
        block: U32::new(block),
        entries: U32::new(entries.len() as u32),
    };
    out[..MapBlockHeader::SIZE].copy_from_slice(header.as_bytes());
    for (at, entry) in out[MapBlockHeader::SIZE..].as_chunks_mut::<8>().0.iter_mut().zip(entries) {
        at.copy_from_slice(&entry.to_le_bytes());
    }
    let checksum = seed.at(u64::from(block)).checksum(&out[8..]);
    out[..8].copy_from_slice(&checksum.to_le_bytes());
    checksum
}

/// Reads the map block `block`: its header and its checksums.
///
/// # Errors
/// Fails if `bytes` is not a valid copy of that block.
pub fn decode_map_block(
    seed: Seed,
    block: u32,
    bytes: &[u8],
) -> Result<(MapBlockHeader, Vec<u64>), Reason> {
    if bytes.len() != BLOCK_SIZE {
        return Err(Reason::short(BLOCK_SIZE, bytes));
    }
    let (header, rest) = check::front::<MapBlockHeader>(bytes)?;
    check::magic(MAP_BLOCK_MAGIC, header.magic.get())?;
    check::checksum("page map block", seed.at(u64::from(block)), bytes)?;
    check::version(header.version.get())?;
    check::equal("map block", block, header.block.get())?;
    let entries = header.entries.get() as usize;
    check::at_most("map entries", entries as u64, MAP_ENTRIES as u64)?;
    check::zero("page map block", header.reserved.as_bytes())?;
    let (used, unused) = rest.split_at(entries * 8);
    check::zero("page map entries", unused)?;
    let checksums = used.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
    Ok((header, checksums))
}
