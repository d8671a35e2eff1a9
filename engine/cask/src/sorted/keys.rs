//! Reads the key list of a sorted file, from which an opening gets the keys without the values.

use super::Decoded;
use crate::CaskIdent;
use crate::data::{Frames, path_of, sorted_header};
use crate::error::{CaskError, Result};
use crate::location::Location;
use slotcask_format::checksum::Seed;
use slotcask_format::record::{Record, record_seed};
use slotcask_format::sorted::{BlockKind, RowBlock, block_seed};
use slotcask_format::{BLOCK_SIZE, mutants};
use slotcask_io::{AlignedBuf, check_memory};
use std::ops::Range;
use std::path::PathBuf;

/// Number of keys by which `prepare` runs ahead of `visit`.
const AHEAD: usize = 16;

/// The key list of a file, with verified checksums.
pub(crate) struct KeyList {
    path: PathBuf,
    generation: u64,
    seed: Seed,
    /// The end of the file from the offset `start` on, and the offsets of the list.
    bytes: AlignedBuf,
    start: u64,
    list: Range<u64>,
}

impl KeyList {
    /// Reads the key list. Returns `None` if the file has none.
    pub(crate) fn read(ident: &CaskIdent, frames: Frames<'_>) -> Result<Option<Self>> {
        let Frames { generation, origin, end, file } = frames;
        let path = path_of(ident, generation, origin);
        let mut first = AlignedBuf::zeroed(BLOCK_SIZE);
        file.read_at(0, &mut first)?;
        let header = sorted_header(ident, (generation, end), &path, &first)?;
        let list = header.rows_end.get()..header.keys_end.get();
        if list.is_empty() {
            return Ok(None);
        }
        if file.size()? < end {
            return Err(CaskError::corrupt(&path, list.start, "the key list is cut off"));
        }
        let start = list.start / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
        check_memory("the keys of a sorted file", end - start)?;
        let mut bytes = AlignedBuf::zeroed((end - start) as usize);
        file.read_at(start, &mut bytes)?;
        let seed = block_seed(record_seed(ident.store, ident.shard), generation);
        let keys = Self { path, generation, seed, bytes, start, list };
        let mut offset = keys.list.start;
        while offset < keys.list.end && !mutants::active("keys_used_before_verified") {
            let block = RowBlock::decode(seed, offset, keys.from(offset));
            offset += block.map_err(|why| CaskError::corrupt(&keys.path, offset, why))?.1 as u64;
        }
        Ok(Some(keys))
    }

    fn from(&self, offset: u64) -> &[u8] {
        &self.bytes[(offset - self.start) as usize..(self.list.end - self.start) as usize]
    }

    /// Passes each row to `visit` without its value, with its location and the result of `prepare`.
    pub(crate) fn walk<T>(
        &self,
        prepare: impl Fn(&Record<'_>) -> T,
        mut visit: impl FnMut(&Record<'_>, Option<Location>, T) -> Result<()>,
    ) -> Result<()> {
        let (mut block, mut offset) = (Decoded::default(), self.list.start);
        let mut prepared = Vec::with_capacity(AHEAD);
        while offset < self.list.end {
            let decoded = block.decode((self.seed, offset), BlockKind::Keys, self.from(offset));
            offset += decoded.map_err(|why| CaskError::corrupt(&self.path, offset, why))?.0 as u64;
            for first in (0..block.rows.len()).step_by(AHEAD) {
                let group = first..block.rows.len().min(first + AHEAD);
                prepared.extend(group.clone().map(|index| prepare(&block.record(index))));
                for (index, made) in group.zip(prepared.drain(..)) {
                    let (position, size) = block.rows.place(index);
                    let at = Location::in_block(self.generation, position, size);
                    visit(&block.record(index), at, made)?;
                }
            }
        }
        Ok(())
    }
}

/// Verifies the key list of a sorted file, if it has one.
///
/// # Errors
/// [`CaskError::Corrupt`] if the list or the file's header is damaged. Also returns I/O errors.
pub fn check_keys(ident: &CaskIdent, frames: Frames<'_>) -> Result<()> {
    KeyList::read(ident, frames)?.map_or(Ok(()), |list| list.walk(|_| (), |_, _, ()| Ok(())))
}
