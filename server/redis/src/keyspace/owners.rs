//! The rows of large values, besides their heads.
//!
//! | table | key | value |
//! | --- | --- | --- |
//! | parts | id (`u64`), number (`u32`) | the part |
//! | meta | `o`, id | the **owner row**: bounds of the numbers (2 `u32`), number of the head's table (`u8`), its key |
//!
//! Expiry, eviction and `SET` remove a head without reading it. The owner row lets the sweeper find its parts.

mod list;

pub use list::{Doubts, Owners, summary_of};

use crate::keyspace::tables::Slot;
use slotcask_collections::{Extent, Summary};

/// The key of a part.
pub fn part_key(id: u64, number: u32) -> [u8; 12] {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&id.to_le_bytes());
    key[8..].copy_from_slice(&number.to_le_bytes());
    key
}

/// The usual size of a part.
const PART_SIZE: usize = 600;

/// Returns the bytes of a value's parts: exactly if it has up to `looks_max` numbers, and otherwise from that many.
/// `size_of` returns the size of the part with a number, or 0. A count of 0 stands for an unknown one.
pub fn size_of_parts(summary: Summary, looks_max: usize, size_of: impl Fn(u32) -> usize) -> usize {
    let len = summary.extent.nodes as usize + summary.extent.buckets as usize;
    let step = len.div_ceil(looks_max).max(1);
    // Large and small parts may alternate, so the position within each step varies.
    let varied = |at: usize| at + xxhash_rust::xxh3::xxh3_64(&at.to_le_bytes()) as usize % step;
    let numbers = (0..len).step_by(step).filter_map(|at| summary.extent.number(varied(at)));
    let sizes = numbers.map(size_of).filter(|size| *size > 0);
    let (found, sum) = sizes.fold((0, 0), |(found, sum), size| (found + 1, sum + size));
    match step {
        1 => sum,
        _ if summary.count == 0 => sum.saturating_mul(step),
        _ => sum.checked_div(found).unwrap_or(PART_SIZE).saturating_mul(summary.count),
    }
}

/// The key of an owner row.
pub fn owner_key(id: u64) -> [u8; 9] {
    let mut key = [b'o'; 9];
    key[1..].copy_from_slice(&id.to_le_bytes());
    key
}

/// The id in the key of an owner row; `None` for other rows of its table.
pub fn owner_id(key: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(key.strip_prefix(b"o")?.try_into().ok()?))
}

/// An owner row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner<'a> {
    /// Covers all parts that the value has had.
    pub extent: Extent,
    /// The table of the head.
    pub slot: Slot,
    /// The key of the head.
    pub key: &'a [u8],
}

impl<'a> Owner<'a> {
    /// The summary of the value with this id, with an unknown count.
    pub const fn summary(&self, id: u64) -> Summary {
        Summary { id, extent: self.extent, count: 0 }
    }

    /// Encodes the row.
    pub fn encode(&self) -> Vec<u8> {
        let Extent { nodes, buckets } = self.extent.rounded();
        [&nodes.to_le_bytes()[..], &buckets.to_le_bytes(), &[self.slot.number()], self.key].concat()
    }

    /// Decodes a row; `None` if it is too short.
    pub fn decode(row: &'a [u8]) -> Option<Self> {
        let (nodes, rest) = row.split_first_chunk()?;
        let (buckets, [slot, key @ ..]) = rest.split_first_chunk()? else { return None };
        let [nodes, buckets] =
            [*nodes, *buckets].map(|it| u32::from_le_bytes(it).min(u32::MAX / 2));
        Some(Self { extent: Extent { nodes, buckets }, slot: Slot::of_keys(*slot), key })
    }
}
