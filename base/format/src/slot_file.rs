//! Header of a slot file or a page map: its identity. There are two copies, in blocks 0 and 1; they
//! are never rewritten.

use crate::block::BLOCK_SIZE;
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use crate::schema::{FIXED_KEY_LEN_MAX, FIXED_VALUE_LEN_MAX};
use crate::slot::SlotLayout;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a slot file.
pub const SLOT_FILE_MAGIC: u32 = u32::from_le_bytes(*b"SCSF");
/// Magic number of a page map file.
pub const MAP_FILE_MAGIC: u32 = u32::from_le_bytes(*b"SCMF");
/// Offset of the first page (or map block): two header blocks come first.
pub const SLOT_FILE_DATA_OFFSET: u64 = 2 * BLOCK_SIZE as u64;

layout! {
    /// Header of a slot file or page map.
    SlotFileHeader = 64 {
        checksum: U64 = "XXH3-64 of bytes 8 to 64; seed: magic",
        magic: U32 = "`SCSF`, or `SCMF` in a page map",
        version: U16 = "format version",
        shard: U16 = "shard",
        store: [u8; 16] = "store id",
        table: U32 = "table",
        key_len: U32 = "bytes of a key",
        value_len: U32 = "bytes of a value",
        slot_size: U32 = "bytes of a slot",
        page_size: U32 = "bytes of a page",
        deadlines: U32 = "1 when slots have a deadline",
        reserved: [u8; 8] = "zero",
    }
}

impl SlotFileHeader {
    /// The header of a table's file with this magic.
    #[must_use]
    pub fn new(magic: u32, store: StoreId, shard: u8, table: u32, layout: &SlotLayout) -> Self {
        let mut header = Self {
            checksum: U64::ZERO,
            magic: U32::new(magic),
            version: U16::new(crate::FORMAT_VERSION),
            shard: U16::new(u16::from(shard)),
            store: store.0,
            table: U32::new(table),
            key_len: U32::new(layout.key_len as u32),
            value_len: U32::new(layout.value_len as u32),
            slot_size: U32::new(layout.slot_size as u32),
            page_size: U32::new(layout.page_size as u32),
            deadlines: U32::new(u32::from(layout.deadline_offset.is_some())),
            reserved: [0; 8],
        };
        header.checksum = U64::new(Seed::header(magic).checksum(&header.as_bytes()[8..]));
        header
    }

    /// Reads a header with this magic at the front of `bytes`.
    ///
    /// # Errors
    /// Fails if `bytes` does not start with a valid header.
    pub fn decode(magic: u32, bytes: &[u8]) -> Result<Self, Reason> {
        let (header, _) = check::front::<Self>(bytes)?;
        check::magic(magic, header.magic.get())?;
        check::checksum("slot file header", Seed::header(magic), header.as_bytes())?;
        check::version(header.version.get())?;
        check::zero("slot file header", &header.reserved)?;
        if header.deadlines.get() > 1 {
            return Err(Reason::Unknown {
                what: "deadlines mark",
                found: u64::from(header.deadlines.get()),
            });
        }
        let (key_len, value_len) = (header.key_len.get(), header.value_len.get());
        check::at_most("key length", key_len, FIXED_KEY_LEN_MAX)?;
        check::at_most("value length", value_len, FIXED_VALUE_LEN_MAX)?;
        // Check that the stored sizes match the lengths, so that a reader may rely on either.
        let layout =
            SlotLayout::new(key_len as usize, value_len as usize, header.deadlines.get() == 1);
        check::equal("slot size", layout.slot_size as u64, header.slot_size.get().into())?;
        check::equal("page size", layout.page_size as u64, header.page_size.get().into())?;
        Ok(header)
    }

    /// Compares this header with `expected`. Returns the first mismatch, if any.
    #[must_use]
    pub fn foreign(&self, expected: &Self) -> Option<Reason> {
        if self.store != expected.store {
            return Some(Reason::Store);
        }
        let pairs = [
            ("shard", u32::from(expected.shard.get()), u32::from(self.shard.get())),
            ("table", expected.table.get(), self.table.get()),
            ("key length", expected.key_len.get(), self.key_len.get()),
            ("value length", expected.value_len.get(), self.value_len.get()),
            ("slot size", expected.slot_size.get(), self.slot_size.get()),
            ("page size", expected.page_size.get(), self.page_size.get()),
            ("deadlines", expected.deadlines.get(), self.deadlines.get()),
        ];
        pairs.into_iter().find_map(|(what, want, have)| check::equal(what, want, have).err())
    }
}
