//! Uncached I/O, syncs and preallocation.

use std::os::fd::BorrowedFd;

pub(crate) use super::native::{allocate, set_direct, sync_all, sync_all as sync_data};

/// Maximum length of one read or write. macOS rejects more than `i32::MAX` bytes; this limit also
/// keeps the rest aligned to blocks.
pub(crate) const TRANSFER_LEN_MAX: usize = 1 << 30;

/// Returns `None`: the system reports no alignment for uncached I/O.
pub(crate) fn direct_alignment(_fd: BorrowedFd<'_>) -> Option<u32> {
    None
}
