//! One open file of the operating system.

use super::calls;
use super::disk::{RING_FAILED, Shared, ring_sentence};
use crate::buffer::AlignedBuf;
use crate::disk::{Arrived, Write};
use crate::retry::{BLOCK, Finish, RawFile, read_each_piece, uninterrupted};
use crate::system::{self, Overwrites};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;

/// Size of each write of zeros, on file systems without fallocate(2).
const ZEROS_LEN: usize = 1 << 20;

/// An open file with the state of its disk.
#[derive(Debug)]
pub(super) struct OsRaw {
    pub(super) fd: OwnedFd,
    pub(super) direct: bool,
    pub(super) overwrites: Overwrites,
    pub(super) shared: Arc<Shared>,
}

/// Rejects a write that ends beyond the process's file size limit, which would raise SIGXFSZ.
fn within_limit(end: u64) -> io::Result<()> {
    if end > calls::size_limit() {
        return Err(io::Error::from_raw_os_error(libc::EFBIG));
    }
    Ok(())
}

impl OsRaw {
    /// Extends the file to `size` bytes by writing zeros.
    fn write_zeros(&self, size: u64) -> io::Result<()> {
        let mut at = self.len()?;
        let aligned = at.next_multiple_of(BLOCK as u64);
        if at != aligned && at < size {
            calls::ftruncate(self.fd.as_fd(), aligned)?;
            at = aligned;
        }
        let zeros = AlignedBuf::zeroed(ZEROS_LEN);
        while at < size {
            let len = usize::try_from(size - at).unwrap_or(ZEROS_LEN).min(ZEROS_LEN);
            let count = uninterrupted(|| calls::pwrite(self.fd.as_fd(), at, &zeros[..len]))?;
            let count = count - count % BLOCK;
            if count == 0 {
                return Err(io::Error::from_raw_os_error(libc::ENOSPC));
            }
            at += count as u64;
        }
        Ok(())
    }
}

impl RawFile for OsRaw {
    fn pread(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        calls::pread(self.fd.as_fd(), offset, buf)
    }

    fn pwrite(&self, offset: u64, data: &[u8]) -> io::Result<usize> {
        within_limit(offset.saturating_add(data.len() as u64))?;
        calls::pwrite(self.fd.as_fd(), offset, data)
    }

    fn fdatasync(&self) -> io::Result<()> {
        system::sync_data(self.fd.as_fd())
    }

    fn len(&self) -> io::Result<u64> {
        calls::identity(self.fd.as_fd()).map(|(_, _, len)| len)
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        let before = self.len()?;
        if size > before {
            within_limit(size)?;
        }
        if size == 0 {
            return Ok(());
        }
        // Retry interruptions here, not in the caller, so that `before` remains the original size.
        let done = match uninterrupted(|| system::allocate(self.fd.as_fd(), size)) {
            Err(error) if calls::is_unsupported(&error) => self.write_zeros(size),
            other => other,
        };
        if done.is_err()
            && size > before
            // A file system that runs out of space halfway may leave the file longer. Undo that, so
            // that a failure changes nothing.
            && let Err(error) = calls::ftruncate(self.fd.as_fd(), before)
        {
            tracing::warn!(%error, "could not restore the size of a file after failing to grow it");
        }
        done
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        if self.len()? > size { calls::ftruncate(self.fd.as_fd(), size) } else { Ok(()) }
    }

    fn claim(&self, offset: u64, len: u64) -> io::Result<()> {
        match self.overwrites {
            Overwrites::MayBeShared => system::claim(self.fd.as_fd(), offset, len),
            Overwrites::InPlace | Overwrites::Copied => Ok(()),
        }
    }

    fn is_direct(&self) -> bool {
        self.direct
    }

    fn pwrite_each(&self, writes: &[Write<'_>], results: &mut Vec<io::Result<usize>>) {
        let ends = writes.iter().map(|write| write.offset.saturating_add(write.data.len() as u64));
        // A single write gains nothing from io_uring. A write beyond the size limit must be
        // rejected before it reaches the kernel.
        if writes.len() > 1
            && let Some(rings) = &self.shared.rings
            && within_limit(ends.max().unwrap_or(0)).is_ok()
        {
            match rings.write_each(self.fd.as_fd(), writes, results) {
                Ok(()) => return,
                Err(error) => {
                    self.shared.fall_back(RING_FAILED, || ring_sentence(&error));
                }
            }
        }
        // It is harmless to repeat writes that a failed ring has completed: the same bytes go to
        // the same offsets.
        results.extend(writes.iter().map(|write| self.pwrite(write.offset, write.data)));
    }

    fn pread_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        finish: &mut Finish<'_>,
        arrived: &mut Arrived<'_>,
    ) -> io::Result<()> {
        read_pieces(&self.shared, self.fd.as_fd(), offset, buf, piece_len, finish, arrived)
    }
}

/// Reads in pieces, using io_uring if it is available.
pub(super) fn read_pieces(
    shared: &Shared,
    fd: BorrowedFd<'_>,
    offset: u64,
    buf: &mut [u8],
    piece_len: usize,
    finish: &mut Finish<'_>,
    arrived: &mut Arrived<'_>,
) -> io::Result<()> {
    // One piece gains nothing from a ring.
    let Some(rings) = shared.rings.as_ref().filter(|_| buf.len() > piece_len) else {
        return read_each_piece(offset, buf, piece_len, finish, arrived);
    };
    let (done, failed) = rings.read_pieces(fd, offset, buf, piece_len, finish, arrived);
    if let Some(error) = failed {
        shared.fall_back(RING_FAILED, || ring_sentence(&error));
    }
    done
}
