//! The page map: the checksums of all pages, in memory and on disk.
//!
//! Invariants
//!  1. Each block of the map has at most one committed copy. A checkpoint writes the other copy, which becomes the
//!     committed copy when the checkpoint's manifest record is durable. So a crash never destroys the committed copy.
//!  2. A block without a committed copy is written to copy 0. The checkpoint that first covers a block always writes
//!     it, so a copy 1 from before a clear is always older.
//!  3. A copy with a number above the committed checkpoint belongs to a checkpoint that a crash interrupted. The next
//!     checkpoint reuses that number, so it must overwrite this copy, even if the block has not changed.

use crate::error::{Corruption, FixedError, Result};
use crate::files::Place;
use crate::page_set::PageSet;
use slotcask_format::manifest::TableCheckpoint;
use slotcask_format::mutants;
use slotcask_format::page_map::{
    MAP_ENTRIES, decode_map_block, encode_map_block, map_block_offset, map_seed,
};
use slotcask_format::{BLOCK_SIZE, Reason, Seed};
use slotcask_io::{AlignedBuf, File, Write};

/// Number of blocks to read or write at once.
const BLOCKS_AT_ONCE: u32 = 64;

#[derive(Debug, Clone, Copy)]
struct Block {
    /// Index of the committed copy; 1 if there is none yet.
    copy: u32,
    /// Checksum of the committed copy.
    checksum: u64,
    /// The other copy was written by a checkpoint that a crash interrupted.
    stale: bool,
    /// Checksum of the other copy, while the checkpoint that wrote it is not committed.
    next: Option<u64>,
}

const NO_COPY: Block = Block { copy: 1, checksum: 0, stale: false, next: None };

/// The checksums of all pages, and the committed copy of each block.
#[derive(Debug, Default)]
pub(crate) struct PageMap {
    entries: Vec<u64>,
    blocks: Vec<Block>,
    changed: PageSet,
}

impl PageMap {
    /// Reads the page map of the committed checkpoint `number`. Problems are added to `findings`,
    /// and the pages then have no checksums.
    pub(crate) fn load(
        place: &Place,
        file: &dyn File,
        number: u64,
        checkpoint: TableCheckpoint,
        findings: &mut Vec<Corruption>,
    ) -> Result<Self> {
        let mut map = Self::default();
        let count = block_count(checkpoint.pages);
        if file.size()? < map_block_offset(count, 0) {
            findings.push(place.bad_map("file", 0u64, "it is shorter than the checkpoint needs"));
            return Ok(map);
        }
        let seed = seed_of(place);
        let mut buf = AlignedBuf::zeroed(count.min(BLOCKS_AT_ONCE) as usize * 2 * BLOCK_SIZE);
        let mut first = 0;
        while first < count {
            let blocks = BLOCKS_AT_ONCE.min(count - first);
            buf.set_len(blocks as usize * 2 * BLOCK_SIZE);
            file.read_at(map_block_offset(first, 0), &mut buf)?;
            for (copies, block) in buf.as_chunks::<{ 2 * BLOCK_SIZE }>().0.iter().zip(first..) {
                if let Err(reason) = map.take_block(seed, number, checkpoint.pages, block, copies) {
                    if let Reason::Version { .. } = reason {
                        let (path, reason) = (place.map_path.clone(), reason.to_string());
                        return Err(FixedError::Newer { path, reason });
                    }
                    findings.push(place.bad_map("map block", block, reason));
                    return Ok(Self::default());
                }
            }
            first += blocks;
        }
        let root = map.root(place, checkpoint.pages);
        if checkpoint.pages > 0 && root != checkpoint.map_root {
            let (expected, found) = (checkpoint.map_root, root);
            let reason = Reason::Mismatch { what: "root of the map", expected, found };
            findings.push(place.bad_map("page map", 0u64, reason));
            return Ok(Self::default());
        }
        Ok(map)
    }

    /// Adds the newest copy of a block, ignoring copies that were written after the committed checkpoint.
    fn take_block(
        &mut self,
        seed: Seed,
        number: u64,
        pages: u32,
        block: u32,
        copies: &[u8],
    ) -> std::result::Result<(), Reason> {
        let expected = (pages as usize - self.entries.len()).min(MAP_ENTRIES);
        let mut best: Option<(u64, Block, Vec<u64>)> = None;
        let mut stale = false;
        let mut bad = Reason::Mismatch { what: "committed copies", expected: 1, found: 0 };
        for (copy, bytes) in copies.as_chunks::<BLOCK_SIZE>().0.iter().enumerate() {
            let (header, entries) = match decode_map_block(seed, block, bytes) {
                Ok(decoded) => decoded,
                Err(reason @ Reason::Version { .. }) => return Err(reason),
                Err(reason) => {
                    // A copy that was never written is not an error.
                    if bytes.iter().any(|byte| *byte != 0) {
                        bad = reason;
                    }
                    continue;
                }
            };
            let written_by = header.checkpoint.get();
            if written_by > number {
                stale = true;
            } else if best.as_ref().is_none_or(|(newest, ..)| *newest < written_by) {
                let checksum = header.checksum.get();
                best = Some((
                    written_by,
                    Block { copy: copy as u32, checksum, stale: false, next: None },
                    entries,
                ));
            }
        }
        let Some((_, found, entries)) = best else { return Err(bad) };
        if entries.len() < expected {
            let (expected, found) = (expected as u64, entries.len() as u64);
            return Err(Reason::Mismatch { what: "checksums in the block", expected, found });
        }
        self.blocks.push(Block { stale, ..found });
        self.entries.extend_from_slice(&entries[..expected]);
        Ok(())
    }

    /// Number of pages with a checksum.
    pub(crate) fn len(&self) -> u32 {
        self.entries.len() as u32
    }

    /// Checksum of a page as of the last checkpoint.
    pub(crate) fn entry(&self, page: u32) -> Option<u64> {
        self.entries.get(page as usize).copied()
    }

    /// Sets the checksum of a page that the current checkpoint writes.
    pub(crate) fn set(&mut self, page: u32, checksum: u64) {
        let at = page as usize;
        if at >= self.entries.len() {
            self.entries.resize(at + 1, 0);
        }
        self.entries[at] = checksum;
        self.changed.insert(page / MAP_ENTRIES as u32);
    }

    /// True when the next checkpoint must write some blocks even if no page has changed (invariant 3).
    pub(crate) fn has_stale(&self) -> bool {
        self.blocks.iter().any(|block| block.stale)
    }

    /// Writes the changed map blocks that cover the first `pages` pages, tagged with checkpoint
    /// `number`. Returns the number of bytes written. The caller syncs the file.
    pub(crate) fn write(
        &mut self,
        place: &Place,
        file: &dyn File,
        number: u64,
        pages: u32,
    ) -> Result<u64> {
        assert!(self.entries.len() >= pages as usize, "a page below the end was never written");
        let count = block_count(pages);
        self.blocks.resize(self.blocks.len().max(count as usize), NO_COPY);
        let seed = seed_of(place);
        let todo: Vec<u32> = (0..count)
            .filter(|block| self.blocks[*block as usize].stale || self.changed.contains(*block))
            .collect();
        let mut buf = AlignedBuf::zeroed(todo.len().min(BLOCKS_AT_ONCE as usize) * BLOCK_SIZE);
        for blocks in todo.chunks(BLOCKS_AT_ONCE as usize) {
            for (block, out) in blocks.iter().zip(buf.as_chunks_mut::<BLOCK_SIZE>().0) {
                let from = *block as usize * MAP_ENTRIES;
                let to = (from + MAP_ENTRIES).min(pages as usize);
                let checksum = encode_map_block(seed, *block, number, &self.entries[from..to], out);
                self.blocks[*block as usize].next = Some(checksum);
            }
            let writes: Vec<Write<'_>> = blocks
                .iter()
                .zip(buf.as_chunks::<BLOCK_SIZE>().0)
                .map(|(block, data)| {
                    let committed = self.blocks[*block as usize].copy;
                    let copy =
                        if mutants::active("map_in_place") { committed } else { 1 - committed };
                    Write { offset: map_block_offset(*block, copy), data }
                })
                .collect();
            file.write_many(&writes)?;
        }
        Ok((todo.len() * BLOCK_SIZE) as u64)
    }

    /// Checksum over the block checksums of the first `pages` pages; 0 without pages.
    pub(crate) fn root(&self, place: &Place, pages: u32) -> u64 {
        if pages == 0 {
            return 0;
        }
        let mut bytes = Vec::with_capacity(8 * block_count(pages) as usize);
        for block in &self.blocks[..block_count(pages) as usize] {
            bytes.extend_from_slice(&block.next.unwrap_or(block.checksum).to_le_bytes());
        }
        seed_of(place).checksum(&bytes)
    }

    /// Marks the written blocks as committed. They cover `pages` pages.
    pub(crate) fn commit(&mut self, pages: u32) {
        self.blocks.truncate(block_count(pages) as usize);
        for block in &mut self.blocks {
            if let Some(checksum) = block.next.take() {
                *block = Block { copy: 1 - block.copy, checksum, stale: false, next: None };
            }
        }
        self.changed.clear();
    }

    /// Discards the written blocks. Their pages are dirty again, so the next checkpoint writes these blocks again.
    pub(crate) fn abort(&mut self) {
        for block in &mut self.blocks {
            block.stale |= block.next.take().is_some();
        }
    }

    /// Removes the checksums of all but the first `pages` pages. Blocks may hold more checksums than a checkpoint has
    /// pages, so none has to be written for this.
    pub(crate) fn truncate(&mut self, pages: u32) {
        self.entries.truncate(pages as usize);
    }

    /// Removes all page checksums, but remembers which copy of each block is committed.
    pub(crate) fn forget_pages(&mut self) {
        self.entries.clear();
        self.changed.clear();
    }
}

fn block_count(pages: u32) -> u32 {
    pages.div_ceil(MAP_ENTRIES as u32)
}

pub(crate) fn seed_of(place: &Place) -> Seed {
    map_seed(place.ident.store, place.ident.shard, place.table)
}
