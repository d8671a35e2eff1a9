//! The first two pages. Commits write them in turns, and the one with the later transaction counts.

use crate::node::HEADER_LEN;
use crate::{Error, Result, number};
use std::io::{Read, Seek, SeekFrom};

pub(crate) const MAGIC: [u8; 4] = 0xed0c_daed_u32.to_le_bytes();
pub(crate) const VERSION: u32 = 2;
/// Bytes after the page's header that the checksum covers. The checksum follows.
pub(crate) const FIELDS_LEN: usize = 56;
const LEN: usize = HEADER_LEN + FIELDS_LEN + 8;

/// Returns whether a file that begins with `start` claims to be a bbolt database. It needs 20 bytes.
#[must_use]
pub fn is_bolt(start: &[u8]) -> bool {
    start.get(HEADER_LEN..HEADER_LEN + 4) == Some(&MAGIC)
}

/// FNV-1a with 64 bits.
pub(crate) fn checksum(fields: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    fields.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Meta {
    pub page_len: u64,
    /// The root of the tree that lists the buckets.
    pub root: u64,
    /// Number of pages in use.
    pub pages: u64,
    transaction: u64,
}

impl Meta {
    /// Unlike bbolt, refuses a file in which one of the two pages is damaged: the other may lack the last commit.
    pub fn read(file: &mut (impl Read + Seek), len: u64) -> Result<Self> {
        let first = Self::read_page(file, len, 0, 0)?;
        let second = Self::read_page(file, len, 1, first.page_len)?;
        if second.page_len != first.page_len {
            return Err(Error::Damaged { page: 1, reason: "it has another page size" });
        }
        let meta = if second.transaction > first.transaction { second } else { first };
        let needed = meta.pages.saturating_mul(meta.page_len);
        if len < needed { Err(Error::Cut { found: len, needed }) } else { Ok(meta) }
    }

    fn read_page(file: &mut (impl Read + Seek), len: u64, page: u64, at: u64) -> Result<Self> {
        let mut bytes = Vec::with_capacity(LEN);
        file.seek(SeekFrom::Start(at))?;
        file.take(LEN as u64).read_to_end(&mut bytes)?;
        if page == 0 && !is_bolt(&bytes) {
            return Err(Error::Foreign);
        }
        if bytes.len() < LEN {
            return Err(Error::Cut { found: len, needed: at + LEN as u64 });
        }
        let fields = &bytes[HEADER_LEN..];
        if !is_bolt(&bytes) || checksum(&fields[..FIELDS_LEN]) != number::<8>(fields, FIELDS_LEN) {
            return Err(Error::Damaged { page, reason: "its checksum does not match" });
        }
        let (version, page_len) = (number::<4>(fields, 4) as u32, number::<4>(fields, 8));
        if version != VERSION {
            return Err(Error::Version(version));
        }
        if !page_len.is_power_of_two() || !(128..=1 << 24).contains(&page_len) {
            return Err(Error::Damaged { page, reason: "the page size is impossible" });
        }
        let [root, pages, transaction] = [16, 40, 48].map(|at| number::<8>(fields, at));
        Ok(Self { page_len, root, pages, transaction })
    }
}
