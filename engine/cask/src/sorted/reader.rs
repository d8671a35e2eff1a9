//! Reads single rows of sorted files by their locations.

use crate::compression::decompress_block;
use crate::data::read_blocks;
use crate::error::{CaskError, Result};
use crate::location::Location;
use slotcask_format::checksum::Seed;
use slotcask_format::record::{Record, RecordKind};
use slotcask_format::sorted::{BlockKind, ROW_BLOCK_LEN_MAX, RowBlock, Rows, block_of, block_seed};
use slotcask_format::{BLOCK_SIZE, Reason, round_up};
use slotcask_io::{AlignedBuf, File};
use std::path::Path;

/// The rows of one verified block. Reusable.
#[derive(Debug, Default)]
pub(crate) struct Decoded {
    pub rows: Rows,
    body: Vec<u8>,
}

impl Decoded {
    /// Decodes the block at the front of `bytes`, which lie at `offset`. Returns its size and its checksum.
    pub(crate) fn decode(
        &mut self,
        (seed, offset): (Seed, u64),
        kind: BlockKind,
        bytes: &[u8],
    ) -> std::result::Result<(usize, u64), Reason> {
        let (block, size, checksum) = RowBlock::decode(seed, offset, bytes)?;
        if block.kind != kind {
            let (expected, found) = (kind as u64, block.kind as u64);
            return Err(Reason::Mismatch { what: "block kind", expected, found });
        }
        self.body.clear();
        let unpacked = match block.is_compressed {
            true => decompress_block(block.body, ROW_BLOCK_LEN_MAX, &mut self.body),
            false => {
                self.body.extend_from_slice(block.body);
                Ok(())
            }
        };
        let block = RowBlock { is_compressed: false, body: &self.body, ..block };
        match unpacked.and_then(|()| self.rows.decode(&block, offset)) {
            // The block is complete, so more bytes would not help the caller.
            Err(Reason::Short { expected, found }) => {
                Err(Reason::Mismatch { what: "bytes of a row", expected, found })
            }
            decoded => decoded.map(|()| (size, checksum)),
        }
    }

    #[inline]
    pub(crate) fn record(&self, index: usize) -> Record<'_> {
        self.rows.record(&self.body, index)
    }
}

/// Reads rows of sorted files. It keeps the last bytes that it has read, so rows in file order share their reads.
#[derive(Debug)]
pub struct BlockReader {
    /// The shard's record seed and the generation of the current file, and the seed of its blocks.
    file: Option<((Seed, u64), Seed)>,
    window: AlignedBuf,
    start: u64,
    /// Offset of the block in `decoded`.
    block: Option<u64>,
    decoded: Decoded,
}

impl Default for BlockReader {
    fn default() -> Self {
        let (window, decoded) = (AlignedBuf::with_capacity(2 * BLOCK_SIZE), Decoded::default());
        Self { file: None, window, start: 0, block: None, decoded }
    }
}

impl BlockReader {
    /// Returns the put at a location [in a block](Location::is_in_block). `seed` is the shard's record seed. If a read
    /// is needed, it continues to the offset that `until` returns.
    ///
    /// # Errors
    /// [`CaskError::Corrupt`] (with an empty path) if the block is invalid or lacks this put, or an I/O error.
    #[inline]
    pub fn row(
        &mut self,
        (file, seed): (&dyn File, Seed),
        at: Location,
        until: impl FnOnce() -> u64,
    ) -> Result<Record<'_>> {
        let ((offset, index), of_file) = (block_of(at.offset()), (seed, at.generation()));
        let blocks = match self.file {
            Some((same, blocks)) if same == of_file => blocks,
            _ => {
                self.window.set_len(0);
                self.block = None;
                self.file.insert((of_file, block_seed(seed, at.generation()))).1
            }
        };
        if self.block != Some(offset) {
            self.block = None;
            self.load((file, blocks), offset, || until().max(at.span().end))?;
            self.block = Some(offset);
        }
        let rows = &self.decoded.rows;
        let is_there = index < rows.len()
            && Location::in_block(at.generation(), at.offset(), rows.place(index).1) == Some(at);
        let found = is_there.then(|| self.decoded.record(index));
        found.filter(|record| record.kind == RecordKind::Put).ok_or_else(|| {
            CaskError::corrupt(Path::new(""), offset, format!("the block lacks its row {index}"))
        })
    }

    /// Decodes the block at `offset`, and reads it first unless the window has it.
    fn load(
        &mut self,
        (file, seed): (&dyn File, Seed),
        offset: u64,
        until: impl FnOnce() -> u64,
    ) -> Result<()> {
        let (mut until, mut asked) = (Some(until), 0);
        loop {
            let skip = offset.checked_sub(self.start).map_or(usize::MAX, |skip| skip as usize);
            let there = self.window.get(skip..).unwrap_or_default();
            let needed = match self.decoded.decode((seed, offset), BlockKind::Rows, there) {
                Ok(_) => return Ok(()),
                // If these bytes were asked for already, the file ends before them.
                Err(Reason::Short { expected, .. }) if offset + expected > asked => {
                    offset + expected
                }
                Err(reason) => return Err(CaskError::corrupt(Path::new(""), offset, reason)),
            };
            asked = until.take().map_or(needed, |until| until().max(needed));
            self.start = offset / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
            let len = round_up((asked - self.start) as usize);
            if self.window.capacity() < len {
                self.window = AlignedBuf::with_capacity(len);
            }
            self.window.set_len(len);
            read_blocks(file, self.start, &mut self.window)
                .inspect_err(|_| self.window.set_len(0))?;
        }
    }
}
