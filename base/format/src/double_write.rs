//! The double-write area: pages are written here and synced before they are written in place (`torn_page_protection`,
//! for devices on which a power loss may destroy a block that is being written).
//!
//! The area starts with the header and the page numbers, padded to whole blocks. The page images
//! follow.

use crate::block::{BLOCK_SIZE, round_up};
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a double-write area.
pub const DOUBLE_WRITE_MAGIC: u32 = u32::from_le_bytes(*b"SCDW");

layout! {
    /// Header of the double-write area; the page numbers (4 bytes each) follow.
    DoubleWriteHeader = 48 {
        checksum: U64 = "XXH3-64 of bytes 8 to 48 and of the page numbers; seed: store, shard",
        magic: U32 = "`SCDW`",
        version: U16 = "format version",
        reserved: U16 = "zero",
        table: U32 = "table of the pages",
        count: U32 = "pages",
        page_size: U32 = "bytes of a page",
        reserved2: U32 = "zero",
        batch: U64 = "number of the batch, counting up",
        pages_checksum: U64 = "XXH3-64 of all page images; same seed",
    }
}

/// The seed of the double-write area of one shard.
#[must_use]
pub fn double_write_seed(store: StoreId, shard: u8) -> Seed {
    Seed::store(store).narrow(DOUBLE_WRITE_MAGIC, u64::from(shard))
}

/// Returns the size of the header and `count` page numbers, rounded up to whole blocks.
#[must_use]
pub const fn index_size(count: usize) -> usize {
    round_up(DoubleWriteHeader::SIZE + 4 * count)
}

/// Encodes the header and page numbers, padded to whole blocks. `images` holds the concatenated
/// pages.
///
/// # Panics
/// Panics if `images` is not `pages.len()` pages long.
#[must_use]
pub fn encode_index(
    seed: Seed,
    table: u32,
    batch: u64,
    page_size: usize,
    pages: &[u32],
    images: &[u8],
) -> Vec<u8> {
    assert_eq!(images.len(), pages.len() * page_size);
    let mut out = vec![0; index_size(pages.len())];
    let header = DoubleWriteHeader {
        checksum: U64::ZERO,
        magic: U32::new(DOUBLE_WRITE_MAGIC),
        version: U16::new(crate::FORMAT_VERSION),
        reserved: U16::ZERO,
        table: U32::new(table),
        count: U32::new(pages.len() as u32),
        page_size: U32::new(page_size as u32),
        reserved2: U32::ZERO,
        batch: U64::new(batch),
        pages_checksum: U64::new(seed.checksum(images)),
    };
    out[..DoubleWriteHeader::SIZE].copy_from_slice(header.as_bytes());
    for (at, page) in out[DoubleWriteHeader::SIZE..].as_chunks_mut::<4>().0.iter_mut().zip(pages) {
        at.copy_from_slice(&page.to_le_bytes());
    }
    let end = DoubleWriteHeader::SIZE + 4 * pages.len();
    let checksum = seed.checksum(&out[8..end]);
    out[..8].copy_from_slice(&checksum.to_le_bytes());
    out
}

/// Content of a double-write area.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DoubleWrite<'a> {
    /// Id of the table that the pages belong to.
    pub table: u32,
    /// Number of the batch.
    pub batch: u64,
    /// Size of a page in bytes.
    pub page_size: usize,
    /// Page numbers.
    pub pages: Vec<u32>,
    /// The concatenated page images.
    pub images: &'a [u8],
}

/// Reads a whole double-write area.
///
/// # Errors
/// Fails if the area holds no complete batch, which is normal after a crash.
pub fn decode(seed: Seed, bytes: &[u8]) -> Result<DoubleWrite<'_>, Reason> {
    let (header, rest) = check::front::<DoubleWriteHeader>(bytes)?;
    check::magic(DOUBLE_WRITE_MAGIC, header.magic.get())?;
    let count = header.count.get() as usize;
    check::at_most("pages", count as u64, (rest.len() / 4) as u64)?;
    let end = DoubleWriteHeader::SIZE + 4 * count;
    check::checksum("double-write header", seed, &bytes[..end])?;
    check::version(header.version.get())?;
    if header.reserved.get() != 0 || header.reserved2.get() != 0 {
        return Err(Reason::Reserved { what: "double-write header" });
    }
    let page_size = header.page_size.get() as usize;
    if page_size == 0 || !page_size.is_multiple_of(BLOCK_SIZE) {
        return Err(Reason::Mismatch {
            what: "page size",
            expected: BLOCK_SIZE as u64,
            found: page_size as u64,
        });
    }
    let from = index_size(count);
    let Some(to) = count.checked_mul(page_size).and_then(|len| len.checked_add(from)) else {
        return Err(Reason::short(usize::MAX, bytes));
    };
    let images = bytes.get(from..to).ok_or(Reason::short(to, bytes))?;
    if seed.checksum(images) != header.pages_checksum.get() {
        return Err(Reason::Checksum { what: "double-write pages" });
    }
    let pages = rest[..4 * count].as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
    Ok(DoubleWrite {
        table: header.table.get(),
        batch: header.batch.get(),
        page_size,
        pages,
        images,
    })
}
