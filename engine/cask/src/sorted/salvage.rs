//! Finds the intact rows in a damaged sorted file. After a damaged block, the search tries every possible offset.

use super::Decoded;
use slotcask_format::checksum::{Seed, StoreId};
use slotcask_format::record::{Record, record_seed};
use slotcask_format::sorted::{
    BlockKind, ROW_BLOCK_ALIGN, ROW_BLOCK_LEN_MAX, ROWS_END_MAX, RowBlock, SORTED_DATA_OFFSET,
    SortedHeader, block_seed,
};
use slotcask_format::{BLOCK_SIZE, round_up};
use slotcask_io::{AlignedBuf, File};
use zerocopy::FromBytes;

/// What [`intact_rows`] has found.
#[derive(Debug, Clone, Copy)]
pub enum Intact<'a> {
    /// A row, and its position.
    Row(&'a Record<'a>, u64),
    /// The offset at which damage begins, and a description.
    Damage(u64, &'a str),
}

/// Passes the rows and the damage among the first `end` bytes of a sorted file to `take`. `seed` is the shard's record
/// seed. Bytes that cannot be read count as damage.
///
/// # Errors
/// Errors of `take`.
pub fn intact_rows<E>(
    (file, end): (&dyn File, u64),
    (seed, generation): (Seed, u64),
    mut take: impl FnMut(Intact<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let len = end.min(ROWS_END_MAX + round_up(RowBlock::size_for(ROW_BLOCK_LEN_MAX)) as u64);
    let mut bytes = AlignedBuf::zeroed(len as usize / BLOCK_SIZE * BLOCK_SIZE);
    if file.read_at(0, &mut bytes).is_err() {
        for (number, part) in bytes.chunks_mut(BLOCK_SIZE).enumerate() {
            if file.read_at((number * BLOCK_SIZE) as u64, part).is_err() {
                part.fill(u8::MAX);
            }
        }
    }
    let known_end = rows_end(&bytes, (seed, generation), end);
    // Without a header, the rows end at the key list or the padding. A run of 4 KiB of zeros has replaced rows.
    let padding = bytes.iter().rev().take(BLOCK_SIZE - 1).take_while(|byte| **byte == 0).count();
    let stop = known_end.map_or(bytes.len() - padding, |end| end.min(bytes.len() as u64) as usize);
    let (seed, mut block) = (block_seed(seed, generation), Decoded::default());
    let (mut at, mut is_lost) = (SORTED_DATA_OFFSET as usize, false);
    while at < stop {
        let (offset, rest) = (at as u64, &bytes[at..]);
        match block.decode((seed, offset), BlockKind::Rows, rest) {
            Ok((size, _)) => {
                for index in 0..block.rows.len() {
                    take(Intact::Row(&block.record(index), block.rows.place(index).0))?;
                }
                (at, is_lost) = (at + size, false);
            }
            Err(reason) => {
                let keys = RowBlock::decode(seed, offset, rest);
                let is_list = keys.is_ok_and(|(block, ..)| block.kind == BlockKind::Keys);
                if is_list && known_end.is_none() {
                    break;
                }
                if !std::mem::replace(&mut is_lost, true) {
                    take(Intact::Damage(offset, &format!("{reason}; its rows are lost")))?;
                }
                at += ROW_BLOCK_ALIGN;
            }
        }
    }
    Ok(())
}

/// The end of the rows according to the header, or `None` if `bytes` do not begin with the header of this file.
fn rows_end(bytes: &[u8], (seed, generation): (Seed, u64), end: u64) -> Option<u64> {
    let (claimed, _) = SortedHeader::read_from_prefix(bytes).ok()?;
    let (store, shard) = (StoreId(claimed.store), u8::try_from(claimed.shard.get()).ok()?);
    let header = SortedHeader::decode(bytes, (store, shard, generation), end).ok()?;
    (record_seed(store, shard) == seed).then(|| header.rows_end.get())
}
