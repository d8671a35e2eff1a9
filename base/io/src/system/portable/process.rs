//! The clock, random numbers, descriptors and scheduling of the process.

use std::io;
use std::os::fd::RawFd;

pub(crate) use super::native::BOOT_CLOCK;

/// The highest soft limit on descriptors that every macOS accepts (`OPEN_MAX`). Its hard limit is
/// usually infinite.
pub(crate) const DESCRIPTORS_MAX: Option<libc::rlim_t> = Some(10_240);

/// Maximum length of one call of getentropy(2).
const RANDOM_LEN_MAX: usize = 256;

/// Fills `bytes` with the kernel's random numbers.
pub(crate) fn fill_random(bytes: &mut [u8]) {
    for piece in bytes.chunks_mut(RANDOM_LEN_MAX) {
        // SAFETY: `piece` is valid for writes of `piece.len()` bytes for the length of the call.
        let result = unsafe { libc::getentropy(piece.as_mut_ptr().cast(), piece.len()) };
        assert!(result == 0, "getentropy: {}", io::Error::last_os_error());
    }
}

/// Opens a descriptor that refers to no data, or returns -1. Safe to call after a fork.
pub(crate) fn open_dummy() -> RawFd {
    // SAFETY: the path is a static NUL-terminated string.
    unsafe { libc::open(c"/dev/null".as_ptr(), libc::O_RDONLY | libc::O_CLOEXEC) }
}

/// Makes `fd` refer to the file of `dummy`, and closes it on exec. Safe to call after a fork.
///
/// # Safety
/// The owner of `fd` must not use it again, except to close it.
pub(crate) unsafe fn replace_descriptor(fd: RawFd, dummy: RawFd) {
    // SAFETY: the calls take no pointers, and the caller gives up `fd`. A forked child has one
    // thread, so no exec happens between the two calls.
    unsafe {
        libc::dup2(dummy, fd);
        libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC);
    }
}

/// No-op: the system has no batch policy.
pub(crate) fn schedule_as_batch() -> io::Result<()> {
    Ok(())
}
