//! A file whose reads are served from memory images where possible.

use crate::files::Files;
use slotcask_format::BLOCK_SIZE;
use slotcask_io::disk::Arrived;
use slotcask_io::{File, Result, Write};
use std::ops::Range;
use std::sync::Arc;

/// Reads each block from its memory image if there is one, and from the file otherwise.
#[derive(Debug)]
pub(crate) struct MemoryFirst {
    pub generation: u64,
    pub file: Arc<dyn File>,
    pub files: Arc<Files>,
}

impl File for MemoryFirst {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.read_part(offset, buf, 0..u64::MAX)
    }

    fn read_part(&self, offset: u64, buf: &mut [u8], wanted: Range<u64>) -> Result<()> {
        let (images, len) = (self.files.images(), buf.len());
        let read = |from: usize, buf: &mut [u8]| {
            self.file.read_part(offset + from as u64, buf, wanted.clone())
        };
        let mut missing = None;
        for at in (0..len).step_by(BLOCK_SIZE) {
            let block = &mut buf[at..len.min(at + BLOCK_SIZE)];
            if !images.copy_block(self.generation, offset + at as u64, block) {
                missing.get_or_insert(at);
            } else if let Some(from) = missing.take() {
                read(from, &mut buf[from..at])?;
            }
        }
        missing.map_or(Ok(()), |from| read(from, &mut buf[from..]))
    }

    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()> {
        let wanted = offset..offset + buf.len() as u64;
        if !self.files.images().holds_some_of(self.generation, wanted) {
            return self.file.read_in_pieces(offset, buf, piece_len, arrived);
        }
        for from in (0..buf.len()).step_by(piece_len) {
            let end = buf.len().min(from + piece_len);
            self.read_at(offset + from as u64, &mut buf[from..end])?;
            if arrived(&mut buf[..end]).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.file.write_at(offset, data)
    }

    fn write_many(&self, writes: &[Write<'_>]) -> Result<()> {
        self.file.write_many(writes)
    }

    fn sync(&self) -> Result<()> {
        self.file.sync()
    }

    fn size(&self) -> Result<u64> {
        self.file.size()
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.file.allocate(size)
    }

    fn claim(&self, offset: u64, len: u64) -> Result<()> {
        self.file.claim(offset, len)
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.file.truncate(size)
    }
}
