//! A compressed value: its original length, then one LZ4 block. A flag in the record marks the value as compressed.
//!
//! The record's checksum covers these bytes. A length is accepted only if the block could produce it: LZ4 expands each
//! byte to at most 255 bytes, and no value is longer than [`VALUE_LEN_MAX`].

use crate::layout::layout;
use crate::reason::Reason;
use crate::record::VALUE_LEN_MAX;
use zerocopy::little_endian::U32;
use zerocopy::{FromBytes, IntoBytes};

/// Maximum expansion ratio of an LZ4 block.
pub const LZ4_RATIO_MAX: usize = 255;

layout! {
    /// Header of a compressed value, before the LZ4 block.
    CompressedHeader = 4 {
        raw_len: U32 = "bytes of the value, more than are stored",
    }
}

impl CompressedHeader {
    /// The header of a value of `raw_len` bytes.
    ///
    /// # Panics
    /// Panics if `raw_len` exceeds [`VALUE_LEN_MAX`].
    #[must_use]
    pub fn new(raw_len: usize) -> Self {
        assert!(raw_len <= VALUE_LEN_MAX);
        Self { raw_len: (raw_len as u32).into() }
    }

    /// Writes the header at the start of `stored`.
    ///
    /// # Panics
    /// Panics if `stored` is shorter than the header.
    pub fn write(&self, stored: &mut [u8]) {
        stored[..Self::SIZE].copy_from_slice(self.as_bytes());
    }
}

/// Splits a compressed value into its uncompressed length and its LZ4 block.
///
/// # Errors
/// Fails if the header is missing or its length is impossible. The block itself is not checked.
pub fn split(stored: &[u8]) -> Result<(usize, &[u8]), Reason> {
    let Ok((header, block)) = CompressedHeader::ref_from_prefix(stored) else {
        let (expected, found) = (CompressedHeader::SIZE as u64, stored.len() as u64);
        return Err(Reason::Short { expected, found });
    };
    let raw_len = header.raw_len.get() as usize;
    let max = VALUE_LEN_MAX.min(block.len().saturating_mul(LZ4_RATIO_MAX));
    if raw_len > max {
        let (found, max) = (raw_len as u64, max as u64);
        return Err(Reason::Range { what: "length of a compressed value", found, max });
    }
    // Values that compression does not make smaller are stored as they are.
    if raw_len <= stored.len() {
        let (expected, found) = (stored.len() as u64 + 1, raw_len as u64);
        return Err(Reason::Mismatch { what: "length of a compressed value", expected, found });
    }
    Ok((raw_len, block))
}
