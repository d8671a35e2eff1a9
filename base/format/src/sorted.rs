//! A sorted file: a header, blocks of rows in runs of ascending keys, and optionally a list of the keys.
//!
//! A block has one checksum for all of its rows. A row stores only what differs from the row before it in its block,
//! so each block decodes by itself. The key list repeats the rows without their values, in blocks of its own.

mod rows;

pub use rows::{RowWriter, Rows};

use crate::block::BLOCK_SIZE;
use crate::bytes::{Reader, Writer};
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::manifest::{DataFileState, DataOrigin, ManifestState};
use crate::reason::Reason;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, IntoBytes};

/// Magic number of a sorted file.
pub const SORTED_MAGIC: u32 = u32::from_le_bytes(*b"SCSO");
/// Offset of the first block.
pub const SORTED_DATA_OFFSET: u64 = BLOCK_SIZE as u64;
/// Blocks begin at multiples of this many bytes.
pub const ROW_BLOCK_ALIGN: usize = 64;
/// Most bytes of rows in a block, compressed or not.
pub const ROW_BLOCK_LEN_MAX: usize = 128 << 10;
/// Most rows in a block with values.
pub const BLOCK_ROWS_MAX: usize = 128;
/// Largest row, as the size of its record.
pub const ROW_SIZE_MAX: usize = 32 << 10;
/// Blocks with values begin below this offset.
pub const ROWS_END_MAX: u64 = 64 << 20;
/// Size codes from this one on mark a row of a sorted file in a hint.
pub const ROW_CODE_MIN: u8 = 172;
/// The position of a row is this multiple of its block's offset, plus 8 times its index in the block.
const POSITION_SCALE: u64 = (BLOCK_ROWS_MAX * 8 / ROW_BLOCK_ALIGN) as u64;

/// The position of a row, which hints and keydirs store in place of an offset.
#[must_use]
#[inline]
pub const fn position_of(block: u64, index: usize) -> u64 {
    block * POSITION_SCALE + index as u64 * 8
}

/// The offset of the block and the index of the row at a position.
#[must_use]
#[inline]
pub const fn block_of(position: u64) -> (u64, usize) {
    let span = BLOCK_ROWS_MAX as u64 * 8;
    (position / span * ROW_BLOCK_ALIGN as u64, (position % span / 8) as usize)
}

/// The seed of the blocks of a file. `records` is the [seed of the shard's records](crate::record::record_seed).
#[must_use]
pub fn block_seed(records: Seed, generation: u64) -> Seed {
    records.narrow(SORTED_MAGIC, generation)
}

layout! {
    /// The start of a sorted file.
    SortedHeader = 64 {
        checksum: U64 = "XXH3-64 of bytes 8 to 64; seed: magic",
        magic: U32 = "`SCSO`",
        version: U16 = "format version",
        shard: U16 = "shard",
        store: [u8; 16] = "store id",
        generation: U64 = "generation of the file",
        rows_end: U64 = "offset behind the blocks with values",
        keys_end: U64 = "offset behind the key list; `rows_end` if there is none",
        reserved: [u8; 8] = "zero",
    }
}

impl SortedHeader {
    /// The header of a file whose rows and key list end at these offsets.
    #[must_use]
    pub fn new(store: StoreId, shard: u8, generation: u64, ends: (u64, u64)) -> Self {
        let mut header = Self {
            checksum: U64::ZERO,
            magic: U32::new(SORTED_MAGIC),
            version: U16::new(crate::FORMAT_VERSION),
            shard: U16::new(u16::from(shard)),
            store: store.0,
            generation: U64::new(generation),
            rows_end: U64::new(ends.0),
            keys_end: U64::new(ends.1),
            reserved: [0; 8],
        };
        header.checksum = U64::new(Seed::header(SORTED_MAGIC).checksum(&header.as_bytes()[8..]));
        header
    }

    /// Reads the header at the front of `bytes`. It must be that of this store, shard and generation, and of a file of
    /// `end` bytes.
    ///
    /// # Errors
    /// Fails if `bytes` does not start with such a header.
    pub fn decode(
        bytes: &[u8],
        (store, shard, generation): (StoreId, u8, u64),
        end: u64,
    ) -> Result<Self, Reason> {
        let (header, _) = check::front::<Self>(bytes)?;
        check::magic(SORTED_MAGIC, header.magic.get())?;
        check::checksum("header of a sorted file", Seed::header(SORTED_MAGIC), header.as_bytes())?;
        check::version(header.version.get())?;
        check::zero("header of a sorted file", &header.reserved)?;
        check::store(store, header.store)?;
        let (rows_end, keys_end) = (header.rows_end.get(), header.keys_end.get());
        let size = keys_end.checked_next_multiple_of(BLOCK_SIZE as u64).unwrap_or(u64::MAX);
        check::equal("shard", shard.into(), header.shard.get())?;
        check::equal("generation", generation, header.generation.get())?;
        check::equal("size of a sorted file", end, size)?;
        let is_aligned = (rows_end | keys_end).is_multiple_of(ROW_BLOCK_ALIGN as u64);
        if !is_aligned || !(SORTED_DATA_OFFSET..=keys_end).contains(&rows_end) {
            return Err(Reason::Range { what: "end of the rows", found: rows_end, max: keys_end });
        }
        Ok(header)
    }
}

/// What a block holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum BlockKind {
    /// Rows with their values.
    Rows = 1,
    /// A part of the key list.
    Keys = 2,
}

layout! {
    /// The start of a block.
    RowBlockHeader = 20 {
        checksum: U64 = "XXH3-64 from byte 8 to the padded end; seed: store, shard, generation, offset",
        length: U32 = "bytes behind the header, without padding",
        table: U32 = "table of all rows",
        count: U16 = "rows",
        kind: u8 = "1 rows with values, 2 keys",
        codec: u8 = "0 none, 1 LZ4",
    }
}

/// A block, without its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowBlock<'a> {
    /// What the block holds.
    pub kind: BlockKind,
    /// Table of all rows.
    pub table: u32,
    /// Number of rows.
    pub count: usize,
    /// The body has the form of a [compressed value](crate::compressed).
    pub is_compressed: bool,
    /// The rows as stored.
    pub body: &'a [u8],
}

impl<'a> RowBlock<'a> {
    /// Size of a block with a body of `len` bytes, padding included.
    #[must_use]
    #[inline]
    pub const fn size_for(len: usize) -> usize {
        (RowBlockHeader::SIZE + len).next_multiple_of(ROW_BLOCK_ALIGN)
    }

    /// Writes the block for the file offset `offset` to the front of `out`; returns its size and its checksum.
    ///
    /// # Panics
    /// Panics if `out` is too short, or if the block exceeds a limit.
    pub fn encode(&self, seed: Seed, offset: u64, out: &mut [u8]) -> (usize, u64) {
        assert!(self.body.len() <= ROW_BLOCK_LEN_MAX && self.count <= usize::from(u16::MAX));
        let header = RowBlockHeader {
            checksum: U64::ZERO,
            length: U32::new(self.body.len() as u32),
            table: U32::new(self.table),
            count: U16::new(self.count as u16),
            kind: self.kind as u8,
            codec: u8::from(self.is_compressed),
        };
        let out = &mut out[..Self::size_for(self.body.len())];
        let (head, rest) = out.split_at_mut(RowBlockHeader::SIZE);
        let (body, padding) = rest.split_at_mut(self.body.len());
        head.copy_from_slice(header.as_bytes());
        body.copy_from_slice(self.body);
        padding.fill(0);
        let checksum = seed_at(seed, offset).checksum(&out[8..]);
        out[..8].copy_from_slice(&checksum.to_le_bytes());
        (out.len(), checksum)
    }

    /// Reads the block at the front of `bytes`, which lie at the file offset `offset`. Also returns its size and its
    /// checksum.
    ///
    /// # Errors
    /// [`Reason::Short`] tells how many bytes are needed. Other reasons mean that there is no valid block.
    pub fn decode(seed: Seed, offset: u64, bytes: &'a [u8]) -> Result<(Self, usize, u64), Reason> {
        let short =
            |size: usize| Reason::Short { expected: size as u64, found: bytes.len() as u64 };
        let (header, rest) =
            RowBlockHeader::ref_from_prefix(bytes).map_err(|_| short(ROW_BLOCK_ALIGN))?;
        let (len, count) = (header.length.get() as usize, usize::from(header.count.get()));
        let (kind, count_max) = match header.kind {
            1 => (BlockKind::Rows, BLOCK_ROWS_MAX),
            2 => (BlockKind::Keys, usize::from(u16::MAX)),
            found => return Err(Reason::Unknown { what: "block kind", found: u64::from(found) }),
        };
        if len > ROW_BLOCK_LEN_MAX {
            let (found, max) = (len as u64, ROW_BLOCK_LEN_MAX as u64);
            return Err(Reason::Range { what: "block length", found, max });
        }
        let size = Self::size_for(len);
        let covered = bytes.get(8..size).ok_or_else(|| short(size))?;
        let checksum = header.checksum.get();
        if seed_at(seed, offset).checksum(covered) != checksum
            && !crate::mutants::active("believe_block")
        {
            return Err(Reason::Checksum { what: "block of rows" });
        }
        if header.codec > 1 {
            return Err(Reason::Unknown { what: "block codec", found: u64::from(header.codec) });
        }
        if !(1..=count_max).contains(&count) {
            let (found, max) = (count as u64, count_max as u64);
            return Err(Reason::Range { what: "rows of a block", found, max });
        }
        let (table, is_compressed) = (header.table.get(), header.codec == 1);
        Ok((Self { kind, table, count, is_compressed, body: &rest[..len] }, size, checksum))
    }
}

#[inline]
fn seed_at(seed: Seed, offset: u64) -> Seed {
    if crate::mutants::active("rows_seed_without_offset") { seed } else { seed.at(offset) }
}

/// The value of a load record: the sorted file that the record adds to its table.
#[must_use]
pub fn encode_load(file: &DataFileState) -> Vec<u8> {
    let mut out = Writer::new();
    file.encode(&mut out);
    out.finish()
}

/// Reads the value of a load record.
///
/// # Errors
/// Fails unless `value` describes a sorted file that a manifest can list.
pub fn decode_load(value: &[u8]) -> Result<DataFileState, Reason> {
    let mut reader = Reader::new(value);
    let file = DataFileState::decode(&mut reader)?;
    reader.finish()?;
    if file.origin != DataOrigin::Sorted {
        return Err(Reason::Unknown { what: "origin of a loaded file", found: file.origin as u64 });
    }
    // A checkpoint copies the entry to the manifest, so the manifest's limits apply.
    let listed = ManifestState {
        data: vec![file],
        generation_last: file.generation,
        floor_sequence: 1,
        redo_sequence: 1,
        ..ManifestState::default()
    };
    listed.invalid().map_or(Ok(file), Err)
}
