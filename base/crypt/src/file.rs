//! An open encrypted file. Its offsets and sizes exclude the header.

use crate::header::{FileKey, HIDDEN};
use crate::xts::Xts;
use parking_lot::Mutex;
use slotcask_format::{BLOCK_SIZE, mutants};
use slotcask_io::{AlignedBuf, Arrived, File, IoError, IoErrorKind, Result, Write};
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum bytes that are encrypted for one call of the disk below. Longer writes take several calls.
pub(crate) const BUFFER_SIZE: usize = 4 << 20;
/// Maximum number of idle buffers of a disk.
const BUFFERS_MAX: usize = 4;

/// Buffers for ciphertext. A write cannot encrypt the caller's buffer, which serves reads meanwhile, and a fresh buffer
/// costs more in page faults than the cipher does. Only the pages that were used take memory.
#[derive(Debug, Default)]
pub(crate) struct Buffers(Mutex<Vec<AlignedBuf>>);

impl Buffers {
    fn with<T>(&self, work: impl FnOnce(&mut [u8]) -> T) -> T {
        let kept = self.0.lock().pop();
        let mut buffer = kept.unwrap_or_else(|| AlignedBuf::zeroed(BUFFER_SIZE));
        let done = work(&mut buffer);
        let mut idle = self.0.lock();
        if idle.len() < BUFFERS_MAX {
            idle.push(buffer);
        }
        done
    }
}

pub(crate) struct EncryptedFile {
    file: Arc<dyn File>,
    path: PathBuf,
    xts: Xts,
    notice: Option<&'static str>,
    buffers: Arc<Buffers>,
}

impl EncryptedFile {
    pub(crate) fn new(
        file: Arc<dyn File>,
        path: &Path,
        key: &FileKey,
        notice: Option<&'static str>,
        buffers: Arc<Buffers>,
    ) -> Self {
        Self { file, path: path.to_owned(), xts: Xts::new(key), notice, buffers }
    }

    /// After a read that has met the end of the file, decrypts the bytes up to that end.
    fn decrypt_to_end(&self, error: &IoError, offset: u64, buf: &mut [u8]) {
        if error.kind == IoErrorKind::UnexpectedEof
            && let Ok(size) = self.size()
        {
            let there = size.saturating_sub(offset).min(buf.len() as u64) as usize;
            self.xts.decrypt(offset, &mut buf[..there.next_multiple_of(BLOCK_SIZE)]);
        }
    }

    /// Encrypts and writes parts that together fit in `buffer`.
    fn write_parts(&self, parts: &[Write<'_>], mut buffer: &mut [u8]) -> Result<()> {
        let seal = |part: &Write<'_>| {
            let out = buffer.split_off_mut(..part.data.len()).expect("the parts fit");
            self.xts.encrypt(part.offset, part.data, out);
            Write { offset: part.offset + HIDDEN, data: out }
        };
        self.file.write_many(&parts.iter().map(seal).collect::<Vec<_>>())
    }
}

/// Splits a write into parts that fit in a buffer.
fn parts_of(write: Write<'_>) -> impl Iterator<Item = Write<'_>> {
    let offsets = (write.offset..).step_by(BUFFER_SIZE);
    offsets.zip(write.data.chunks(BUFFER_SIZE)).map(|(offset, data)| Write { offset, data })
}

impl fmt::Debug for EncryptedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptedFile").field("file", &self.file).finish_non_exhaustive()
    }
}

impl File for EncryptedFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.read_part(offset, buf, 0..u64::MAX)
    }

    fn read_part(&self, offset: u64, buf: &mut [u8], wanted: Range<u64>) -> Result<()> {
        let read = self.file.read_at(offset.saturating_add(HIDDEN), buf);
        read.map(|()| self.xts.decrypt_part(offset, buf, wanted))
            .inspect_err(|error| self.decrypt_to_end(error, offset, buf))
    }

    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()> {
        let mut done = 0;
        let read =
            self.file.read_in_pieces(offset.saturating_add(HIDDEN), buf, piece_len, &mut |there| {
                self.xts.decrypt(offset + done as u64, &mut there[done..]);
                done = if mutants::active("piece_decrypted_twice") { 0 } else { there.len() };
                arrived(there)
            });
        read.inspect_err(|error| self.decrypt_to_end(error, offset + done as u64, &mut buf[done..]))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.buffers.with(|buffer| {
            parts_of(Write { offset, data }).try_for_each(|part| {
                let out = &mut buffer[..part.data.len()];
                self.xts.encrypt(part.offset, part.data, out);
                self.file.write_at(part.offset + HIDDEN, out)
            })
        })
    }

    fn write_many(&self, writes: &[Write<'_>]) -> Result<()> {
        self.buffers.with(|buffer| {
            let (mut parts, mut len) = (Vec::new(), 0);
            for part in writes.iter().copied().flat_map(parts_of) {
                if len + part.data.len() > BUFFER_SIZE {
                    self.write_parts(&std::mem::take(&mut parts), buffer)?;
                    len = 0;
                }
                len += part.data.len();
                parts.push(part);
            }
            self.write_parts(&parts, buffer)
        })
    }

    fn sync(&self) -> Result<()> {
        self.file.sync()
    }

    fn size(&self) -> Result<u64> {
        Ok(self.file.size()?.saturating_sub(HIDDEN))
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.file.allocate(size.saturating_add(HIDDEN))
    }

    fn claim(&self, offset: u64, len: u64) -> Result<()> {
        self.file.claim(offset.saturating_add(HIDDEN), len)
    }

    fn truncate(&self, size: u64) -> Result<()> {
        if !size.is_multiple_of(BLOCK_SIZE as u64) {
            let why = format!("an encrypted file has whole blocks of 4096 bytes, not {size} bytes");
            return Err(IoError::new("truncate", &self.path, IoErrorKind::Other, why));
        }
        self.file.truncate(size.saturating_add(HIDDEN))
    }

    fn notice(&self) -> Option<&'static str> {
        self.notice
    }
}
