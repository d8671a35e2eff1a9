//! The location of a record, encoded in 64 bits.

use slotcask_format::BLOCK_SIZE;
use slotcask_format::manifest::DataOrigin;
use slotcask_format::record::RecordHeader;
use slotcask_format::sorted::{ROW_BLOCK_ALIGN, ROW_CODE_MIN, block_of};
use std::num::NonZeroU64;
use std::ops::Range;

/// Highest file generation that a keydir can represent.
pub const GENERATION_MAX: u64 = (1 << GENERATION_BITS) - 1;

const GENERATION_BITS: u32 = 29;
const OFFSET_BITS: u32 = 27;
const CODE_BITS: u32 = 8;
const _: () = assert!(GENERATION_BITS + OFFSET_BITS + CODE_BITS == u64::BITS);
/// Sizes below this many 8-byte units are stored exactly.
const EXACT: u64 = 32;
const EXACT_LOG: u32 = 5;
/// Added to the size code of a row in a sorted file. No record is large enough to have such a code by its size.
const ROW_CODES: u8 = ROW_CODE_MIN - (RecordHeader::SIZE / 8) as u8;
/// The size of each code.
const SIZES: [u32; 256] = {
    let (mut sizes, mut code) = ([0; 256], 0);
    while code < sizes.len() {
        let plain = if code as u8 >= ROW_CODE_MIN { code as u8 - ROW_CODES } else { code as u8 };
        sizes[code] = size_of_code(plain) as u32;
        code += 1;
    }
    sizes
};

/// File, offset and size of a record. The size is rounded up by at most an eighth. A row of a sorted file has the size
/// of its record, and its [position](slotcask_format::sorted::position_of) in place of an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location(NonZeroU64);

impl Location {
    /// The location of a record of `size` bytes at `offset` of file `generation`. Size and offset
    /// are multiples of 8. `None` if a keydir cannot represent the location.
    #[must_use]
    #[inline]
    pub fn new(generation: u64, offset: u64, size: usize) -> Option<Self> {
        Self::with_code(generation, offset, code_of(size)?)
    }

    /// Like [`Location::new`], for the row at `position` of a sorted file.
    #[must_use]
    #[inline]
    pub fn in_block(generation: u64, position: u64, size: usize) -> Option<Self> {
        let code = code_of(size)?.checked_add(ROW_CODES).filter(|code| *code >= ROW_CODE_MIN)?;
        Self::with_code(generation, position, code)
    }

    /// [`Location::new`] or [`Location::in_block`], as a file of this origin needs.
    #[must_use]
    #[inline]
    pub fn of(origin: DataOrigin, generation: u64, offset: u64, size: usize) -> Option<Self> {
        match origin {
            DataOrigin::Sorted => Self::in_block(generation, offset, size),
            DataOrigin::Sealed | DataOrigin::Merged => Self::new(generation, offset, size),
        }
    }

    /// Like [`Location::new`], with an encoded size.
    #[must_use]
    #[inline]
    pub fn with_code(generation: u64, offset: u64, code: u8) -> Option<Self> {
        let fits = generation <= GENERATION_MAX
            && offset.is_multiple_of(8)
            && offset / 8 < 1 << OFFSET_BITS;
        let bits = generation << (OFFSET_BITS + CODE_BITS) | (offset / 8) << CODE_BITS;
        NonZeroU64::new(if fits { bits | u64::from(code) } else { 0 }).map(Self)
    }

    /// Decodes a location; `None` for 0.
    #[must_use]
    #[inline]
    pub const fn from_bits(bits: u64) -> Option<Self> {
        match NonZeroU64::new(bits) {
            Some(bits) => Some(Self(bits)),
            None => None,
        }
    }

    /// The encoded location.
    #[must_use]
    #[inline]
    pub const fn bits(self) -> u64 {
        self.0.get()
    }

    /// Generation of the file.
    #[must_use]
    #[inline]
    pub const fn generation(self) -> u64 {
        self.bits() >> (OFFSET_BITS + CODE_BITS)
    }

    /// Offset of the record in bytes, or position of the row.
    #[must_use]
    #[inline]
    pub const fn offset(self) -> u64 {
        ((self.bits() >> CODE_BITS) & ((1 << OFFSET_BITS) - 1)) * 8
    }

    /// The encoded size.
    #[must_use]
    #[inline]
    pub const fn code(self) -> u8 {
        self.bits() as u8
    }

    /// Size of the record in bytes, rounded up.
    #[must_use]
    #[inline]
    pub const fn size_max(self) -> usize {
        SIZES[self.code() as usize] as usize
    }

    /// True for a row of a sorted file.
    #[must_use]
    #[inline]
    pub const fn is_in_block(self) -> bool {
        self.code() >= ROW_CODE_MIN
    }

    /// The bytes of the file to read. They may reach beyond its end, and a compressed block may be longer.
    #[must_use]
    #[inline]
    pub fn span(self) -> Range<u64> {
        let (start, len) = match self.is_in_block() {
            true => (block_of(self.offset()).0, BLOCK_SIZE.max(self.size_max() + ROW_BLOCK_ALIGN)),
            false => (self.offset(), self.size_max()),
        };
        start..start + len as u64
    }
}

/// Encodes a size, rounded up to the next representable one.
#[inline]
fn code_of(size: usize) -> Option<u8> {
    let units = (size as u64).div_ceil(8);
    if units < EXACT {
        return Some(units as u8);
    }
    let exponent = units.ilog2();
    let mantissa = (units - (1 << exponent)).div_ceil(1 << (exponent - 3));
    u8::try_from(EXACT + u64::from(exponent - EXACT_LOG) * 8 + mantissa).ok()
}

const fn size_of_code(code: u8) -> usize {
    if (code as u64) < EXACT {
        return code as usize * 8;
    }
    let step = code as u32 - EXACT as u32;
    let exponent = EXACT_LOG + step / 8;
    let units = (1_u64 << exponent) + ((step % 8) as u64) * (1 << (exponent - 3));
    (units * 8) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_rounded_up_by_an_eighth_at_most() {
        let largest = slotcask_format::record::record_size(1024, 65_535, 16 << 20);
        let mut size = 8;
        while size <= largest {
            let at = Location::new(7, 4096, size).expect("records fit");
            assert!(at.size_max() >= size && at.size_max() - size <= size / 8 + 8, "{size}");
            assert_eq!((at.generation(), at.offset()), (7, 4096));
            size += if size < 4096 { 8 } else { size / 64 / 8 * 8 };
        }
        assert!(Location::new(1, 4096, largest).expect("the largest fits").size_max() >= largest);
    }

    #[test]
    fn rows_of_sorted_files_have_the_sizes_of_their_records() {
        use slotcask_format::sorted::{ROW_SIZE_MAX, ROWS_END_MAX, position_of};
        let last = ROWS_END_MAX - ROW_BLOCK_ALIGN as u64;
        for size in (RecordHeader::SIZE..=ROW_SIZE_MAX).step_by(8) {
            let row = Location::in_block(7, position_of(last, 127), size).expect("rows fit");
            let record = Location::new(7, 4096, size).expect("records fit");
            assert!(row.is_in_block() && !record.is_in_block());
            assert_eq!((row.size_max(), row.span().start), (record.size_max(), last));
        }
        assert!(Location::in_block(7, position_of(ROWS_END_MAX, 0), 64).is_none());
        assert!(Location::in_block(7, position_of(4096, 0), ROW_SIZE_MAX + 8).is_none());
        let largest = slotcask_format::record::record_size(1024, 65_535, 16 << 20);
        assert!(!Location::new(1, 4096, largest).expect("the largest fits").is_in_block());
    }

    #[test]
    fn places_beyond_the_bits_are_refused() {
        assert!(Location::new(GENERATION_MAX, (1 << 30) - 8, 64).is_some());
        assert!(Location::new(GENERATION_MAX + 1, 4096, 64).is_none());
        assert!(Location::new(1, 1 << 30, 64).is_none());
        assert!(Location::new(1, 4100, 64).is_none());
    }
}
