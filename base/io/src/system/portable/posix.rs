//! The nearest POSIX equivalents of the calls in `apple.rs`.

use crate::os::calls::check;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// A monotonic clock. It may stop while the machine sleeps.
pub(crate) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

/// Tells the system whether the file's pages are worth caching. Like F_NOCACHE, this requires no
/// alignment.
pub(crate) fn set_direct(fd: BorrowedFd<'_>, on: bool) -> io::Result<()> {
    let advice = if on { libc::POSIX_FADV_NOREUSE } else { libc::POSIX_FADV_NORMAL };
    // SAFETY: the call takes no pointers and `fd` is open.
    match unsafe { libc::posix_fadvise(fd.as_raw_fd(), 0, 0, advice) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

/// fsync(2).
pub(crate) fn sync_all(fd: BorrowedFd<'_>) -> io::Result<()> {
    // SAFETY: the call takes no pointers and `fd` is open.
    check(unsafe { libc::fsync(fd.as_raw_fd()) }).map(drop)
}

/// Fails with ENOTSUP, so that the caller writes zeros, as it does where F_PREALLOCATE is refused.
pub(crate) fn allocate(_fd: BorrowedFd<'_>, _size: u64) -> io::Result<()> {
    Err(io::Error::from_raw_os_error(libc::ENOTSUP))
}
