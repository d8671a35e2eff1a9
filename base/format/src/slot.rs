//! The slots of a fixed table, and their arrangement in pages.
//!
//! Invariants:
//!  - A slot never straddles a page boundary. A slot larger than a block gets a page of several
//!    blocks.
//!  - Free slots and tombstones have checksums like live slots. Zeroed space never decodes.
//!  - A slot has the same layout in memory, except that its first word holds a version (see the
//!    `index` crate). The checksum is computed when the page is copied for writing.

use crate::block::{BLOCK_SIZE, round_up, round_up_8};
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use crate::schema::TableSchema;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, IntoBytes};

/// Magic number that seeds the checksums of slots.
pub const SLOT_MAGIC: u32 = u32::from_le_bytes(*b"SCSL");

layout! {
    /// Header of a slot. It is followed by the expiry time (8 bytes, if the table has one), the key
    /// and the value, each zero-padded to a multiple of 8 bytes.
    SlotHeader = 24 {
        checksum: U64 = "XXH3-64 of the slot from byte 8; seed: store, shard, table, slot number",
        sequence: U64 = "sequence of the record that wrote it; 0 for a slot that never was used",
        epoch: U32 = "epoch of that record",
        kind: u8 = "1 free, 2 live, 3 tombstone; 0 is reserved",
        flags: u8 = "zero",
        reserved: U16 = "zero",
    }
}

/// State of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum SlotKind {
    /// The slot is unused.
    Free = 1,
    /// Holds a key and a value.
    Live = 2,
    /// Remembers a deleted key.
    Tombstone = 3,
}

impl SlotKind {
    /// The kind with this number.
    #[must_use]
    pub const fn from_u8(kind: u8) -> Option<Self> {
        Some(match kind {
            1 => Self::Free,
            2 => Self::Live,
            3 => Self::Tombstone,
            _ => return None,
        })
    }
}

/// The offsets within a slot, and the arrangement of slots in pages. Offsets and sizes are in
/// bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotLayout {
    /// Length of a key.
    pub key_len: usize,
    /// Length of a value.
    pub value_len: usize,
    /// Offset of the deadline, if slots have one.
    pub deadline_offset: Option<usize>,
    /// Offset of the key; a multiple of 8.
    pub key_offset: usize,
    /// Offset of the value; a multiple of 8.
    pub value_offset: usize,
    /// Size of a slot; a multiple of 8.
    pub slot_size: usize,
    /// Size of a page, the unit of writing. A page is one block, or several blocks if a slot is larger than a block.
    pub page_size: usize,
    /// Slots in a page.
    pub slots_per_page: usize,
}

impl SlotLayout {
    /// The layout for keys and values of these lengths.
    #[must_use]
    pub const fn new(key_len: usize, value_len: usize, has_deadline: bool) -> Self {
        let key_offset = if has_deadline { SlotHeader::SIZE + 8 } else { SlotHeader::SIZE };
        let value_offset = key_offset + round_up_8(key_len);
        let slot_size = value_offset + round_up_8(value_len);
        let (page_size, slots_per_page) = if slot_size <= BLOCK_SIZE {
            (BLOCK_SIZE, BLOCK_SIZE / slot_size)
        } else {
            (round_up(slot_size), 1)
        };
        Self {
            key_len,
            value_len,
            deadline_offset: if has_deadline { Some(SlotHeader::SIZE) } else { None },
            key_offset,
            value_offset,
            slot_size,
            page_size,
            slots_per_page,
        }
    }

    /// The layout of a table's slots.
    #[must_use]
    pub fn of(schema: &TableSchema) -> Self {
        Self::new(schema.key_len as usize, schema.value_len as usize, schema.deadlines)
    }

    /// Page of a slot.
    #[must_use]
    #[inline]
    pub const fn page_of(&self, slot: u32) -> u32 {
        slot / self.slots_per_page as u32
    }

    /// Offset of a slot from the start of the pages.
    #[must_use]
    #[inline]
    pub const fn offset_of(&self, slot: u32) -> usize {
        let page = slot as usize / self.slots_per_page;
        let within = slot as usize % self.slots_per_page;
        page * self.page_size + within * self.slot_size
    }
}

/// The seed of the slots of one table on one shard.
#[must_use]
pub fn slot_seed(store: StoreId, shard: u8, table: u32) -> Seed {
    Seed::store(store).narrow(SLOT_MAGIC, (u64::from(shard) << 32) | u64::from(table))
}

/// Computes and stores the checksum of slot `number`, whose bytes are `slot`. A slot that was never
/// used is marked as free.
#[inline]
pub fn seal_slot(seed: Seed, number: u32, slot: &mut [u8]) {
    if slot[KIND_OFFSET] == 0 {
        slot[KIND_OFFSET] = SlotKind::Free as u8;
    }
    let checksum = seed.at(u64::from(number)).checksum(&slot[8..]);
    slot[..8].copy_from_slice(&checksum.to_le_bytes());
}

const KIND_OFFSET: usize = std::mem::offset_of!(SlotHeader, kind);

/// Reads the header of the slot `number` and checks the slot against its checksum.
///
/// # Errors
/// Fails if the checksum or the header is invalid.
#[inline]
pub fn decode_slot(seed: Seed, number: u32, slot: &[u8]) -> Result<(SlotHeader, SlotKind), Reason> {
    let Ok((header, _)) = SlotHeader::read_from_prefix(slot) else {
        return Err(Reason::Short { expected: SlotHeader::SIZE as u64, found: slot.len() as u64 });
    };
    if seed.at(u64::from(number)).checksum(&slot[8..]) != header.checksum.get() {
        return Err(Reason::Checksum { what: "slot" });
    }
    let Some(kind) = SlotKind::from_u8(header.kind) else {
        return Err(Reason::Unknown { what: "slot kind", found: u64::from(header.kind) });
    };
    if header.flags != 0 || header.reserved.get() != 0 {
        return Err(Reason::Reserved { what: "slot header" });
    }
    Ok((header, kind))
}

/// Encodes a whole slot into `out`, which is exactly one slot long.
///
/// # Panics
/// Panics if a length does not fit the layout.
pub fn encode_slot(
    layout: &SlotLayout,
    seed: Seed,
    number: u32,
    slot: &SlotImage<'_>,
    out: &mut [u8],
) {
    assert_eq!(out.len(), layout.slot_size);
    assert!(slot.key.len() == layout.key_len || slot.kind == SlotKind::Free);
    // A longer key or value could fit in the padding, and would be silently truncated when read.
    assert!(slot.key.len() <= layout.key_len && slot.value.len() <= layout.value_len);
    out.fill(0);
    let header = SlotHeader {
        checksum: U64::ZERO,
        sequence: U64::new(slot.sequence),
        epoch: U32::new(slot.epoch),
        kind: slot.kind as u8,
        flags: 0,
        reserved: U16::ZERO,
    };
    out[..SlotHeader::SIZE].copy_from_slice(header.as_bytes());
    if let Some(at) = layout.deadline_offset {
        out[at..at + 8].copy_from_slice(&slot.deadline_ms.to_le_bytes());
    }
    out[layout.key_offset..layout.key_offset + slot.key.len()].copy_from_slice(slot.key);
    out[layout.value_offset..layout.value_offset + slot.value.len()].copy_from_slice(slot.value);
    seal_slot(seed, number, out);
}

/// The contents of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotImage<'a> {
    /// Sequence of the record that wrote it.
    pub sequence: u64,
    /// Epoch of that record.
    pub epoch: u32,
    /// Whether the slot is live, a tombstone, or free.
    pub kind: SlotKind,
    /// Deadline in milliseconds since 1970, or 0 for none.
    pub deadline_ms: u64,
    /// The key.
    pub key: &'a [u8],
    /// Value; empty in tombstones and free slots.
    pub value: &'a [u8],
}
