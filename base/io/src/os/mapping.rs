//! Read-only memory mappings of files.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::ptr::NonNull;

/// A read-only memory mapping of the start of a file.
#[derive(Debug)]
pub(super) struct Mapping {
    base: NonNull<libc::c_void>,
    len: usize,
}

// SAFETY: the mapping is read only, its address and length never change, and any thread may unmap it.
unsafe impl Send for Mapping {}
// SAFETY: the argument for `Send` applies, and shared access only reads.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Maps the first `len` bytes of a file. The file must not shrink. If it does, or if the device
    /// fails a read, the kernel kills the process with SIGBUS.
    pub(super) fn new(fd: BorrowedFd<'_>, len: u64) -> io::Result<Self> {
        let len = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::OutOfMemory))?;
        // SAFETY: a new mapping at an address that the kernel chooses affects no existing memory.
        let base = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                len,
                libc::PROT_READ,
                libc::MAP_SHARED,
                fd.as_raw_fd(),
                0,
            )
        };
        if base == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let base = NonNull::new(base).expect("the system maps nothing at address 0");
        // Access is random. This is a hint, so errors are ignored.
        // SAFETY: the mapping was just made and is `len` bytes long.
        unsafe { libc::madvise(base.as_ptr(), len, libc::MADV_RANDOM) };
        Ok(Self { base, len })
    }

    /// Length in bytes.
    pub(super) const fn len(&self) -> u64 {
        self.len as u64
    }

    /// Copies the mapped bytes at `offset` into `buf`, and returns the number of bytes copied.
    pub(super) fn read(&self, offset: u64, buf: &mut [u8]) -> usize {
        let at = usize::try_from(offset).unwrap_or(usize::MAX).min(self.len);
        let count = buf.len().min(self.len - at);
        // SAFETY: `at + count` is within the mapping, which is readable while `self` lives, and `buf` has room for
        // `count` bytes. The two do not overlap, because no reference into the mapping is ever created. For the same
        // reason, a concurrent change of the file by another process affects only the copied values, and readers verify
        // checksums.
        unsafe {
            std::ptr::copy_nonoverlapping(
                self.base.as_ptr().cast::<u8>().add(at),
                buf.as_mut_ptr(),
                count,
            );
        }
        count
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: the mapping was made by `new`, is `len` bytes long, and there is no reference into it.
        let result = unsafe { libc::munmap(self.base.as_ptr(), self.len) };
        debug_assert_eq!(result, 0);
    }
}
