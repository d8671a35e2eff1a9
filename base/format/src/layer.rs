//! The files of large tables. A layer file is a row of blocks: rows in key order, then an index,
//! then a filter. Only the manifest says which table and layer a file belongs to, and where its
//! index and filter begin.

pub mod filter;
pub mod index;
pub mod rows;
pub mod state;

use crate::checksum::{Seed, StoreId};
use crate::layout;
use crate::reason::Reason;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, IntoBytes};

/// Seeds the checksums of layer files. It is not stored.
pub const LAYER_MAGIC: u32 = u32::from_le_bytes(*b"SCLA");
/// Longest key of a large table, in bytes.
pub const LARGE_KEY_LEN_MAX: usize = 1024;
/// Longest end of a range of such keys. Further bytes would not change which keys it contains.
pub const BOUND_LEN_MAX: usize = LARGE_KEY_LEN_MAX + 1;
/// Maximum size of a layer file in bytes.
pub const LAYER_FILE_SIZE_MAX: u64 = 1 << 30;

layout! {
    /// Header of a block in a layer file. The body follows, and then zeros.
    LayerBlockHeader = 16 {
        checksum: U64 = "XXH3-64 from byte 8 to the end of the padding; seed: store, shard, generation, offset",
        length: U32 = "bytes of the body",
        padding: U16 = "zeros behind the body",
        kind: u8 = "1 rows, 2 rows compressed with LZ4, 3 index, 4 filter",
        reserved: u8 = "zero",
    }
}

/// The content of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum BlockKind {
    /// [Rows](rows).
    Rows = 1,
    /// Rows in the form of a [compressed value](crate::compressed).
    PackedRows = 2,
    /// The [index].
    Index = 3,
    /// The [filter].
    Filter = 4,
}

/// A verified block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block<'a> {
    /// What the body holds.
    pub kind: BlockKind,
    /// The body. It begins at byte [`LayerBlockHeader::SIZE`] of the block.
    pub body: &'a [u8],
    /// Bytes of header, body and padding.
    pub size: usize,
}

/// The seed of a layer file.
#[must_use]
pub fn layer_seed(store: StoreId, shard: u8, generation: u64) -> Seed {
    Seed::store(store).narrow(LAYER_MAGIC, u64::from(shard)).narrow(LAYER_MAGIC, generation)
}

fn seed_at(seed: Seed, offset: u64) -> Seed {
    if crate::mutants::active("block_seed_without_offset") { seed } else { seed.at(offset) }
}

/// Appends a block that will lie at `offset` of its file.
///
/// # Panics
/// Panics if the body has 4 GiB or more.
pub fn encode_block(
    (seed, offset): (Seed, u64),
    kind: BlockKind,
    body: &[u8],
    padding: u16,
    out: &mut Vec<u8>,
) {
    let header = LayerBlockHeader {
        checksum: U64::ZERO,
        length: U32::new(u32::try_from(body.len()).expect("a block is shorter than 4 GiB")),
        padding: U16::new(padding),
        kind: kind as u8,
        reserved: 0,
    };
    let at = out.len();
    out.extend_from_slice(header.as_bytes());
    out.extend_from_slice(body);
    out.resize(out.len() + usize::from(padding), 0);
    let checksum = seed_at(seed, offset).checksum(&out[at + 8..]);
    out[at..at + 8].copy_from_slice(&checksum.to_le_bytes());
}

/// Verifies the block at the start of `bytes`, which were read from `offset`.
///
/// # Errors
/// Fails if `bytes` does not start with a valid block.
pub fn decode_block((seed, offset): (Seed, u64), bytes: &[u8]) -> Result<Block<'_>, Reason> {
    let short = |expected: u64| Reason::Short { expected, found: bytes.len() as u64 };
    let (header, rest) = LayerBlockHeader::read_from_prefix(bytes)
        .map_err(|_| short(LayerBlockHeader::SIZE as u64))?;
    let (length, padding) = (u64::from(header.length.get()), u64::from(header.padding.get()));
    let size = LayerBlockHeader::SIZE as u64 + length + padding;
    if size > bytes.len() as u64 {
        return Err(short(size));
    }
    if seed_at(seed, offset).checksum(&bytes[8..size as usize]) != header.checksum.get() {
        return Err(Reason::Checksum { what: "block of a layer" });
    }
    let kind = match header.kind {
        1 => BlockKind::Rows,
        2 => BlockKind::PackedRows,
        3 => BlockKind::Index,
        4 => BlockKind::Filter,
        found => return Err(Reason::Unknown { what: "kind of block", found: found.into() }),
    };
    if header.reserved != 0 {
        return Err(Reason::Reserved { what: "block of a layer" });
    }
    Ok(Block { kind, body: &rest[..length as usize], size: size as usize })
}
