//! Anonymous memory mappings that are aligned to huge pages.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;
use std::sync::atomic::AtomicU64;

/// Size and alignment of a huge page in bytes.
pub(crate) const STEP: usize = 2 << 20;

/// A zeroed mapping whose pages are allocated on first use.
pub(crate) struct Pages {
    mapping: NonNull<libc::c_void>,
    mapping_len: usize,
    base: NonNull<u8>,
    len: usize,
}

// SAFETY: only this value owns the mapping, which is not tied to a thread. Shared access goes
// through atomics (`words`), or through a `PageBuf` or `Block`, which follow the usual borrow
// rules.
unsafe impl Send for Pages {}
// SAFETY: the argument for `Send` applies, and any thread may call `madvise` at any time.
unsafe impl Sync for Pages {}

impl Pages {
    /// Maps `len` bytes, which must be a multiple of 8. Returns `None` if the system refuses.
    pub(crate) fn map(len: usize) -> Option<Self> {
        debug_assert!(len.is_multiple_of(8));
        // Add one step for alignment, because `mmap` aligns only to small pages.
        let mapping_len = len.checked_next_multiple_of(STEP)?.checked_add(STEP)?;
        // SAFETY: a new private anonymous mapping at an address that the kernel chooses affects no
        // existing memory.
        let mapping = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                mapping_len,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE,
                -1,
                0,
            )
        };
        if mapping == libc::MAP_FAILED {
            return None;
        }
        let mapping = NonNull::new(mapping)?;
        let start = mapping.addr().get();
        // SAFETY: the next multiple of a step is less than a step away, and the mapping is a step longer than `len`.
        let base = unsafe { mapping.cast::<u8>().add(start.next_multiple_of(STEP) - start) };
        Some(Self { mapping, mapping_len, base, len })
    }

    /// The whole mapping as words. Callers must not mix this with other accessors.
    #[inline]
    pub(crate) fn words(&self) -> &[AtomicU64] {
        // SAFETY: `len` bytes from `base` are mapped, readable and writable for as long as `self`
        // lives, and `base` is aligned to more than 8; memory of an anonymous mapping is
        // initialised, and every bit pattern is an `AtomicU64`. `Words` makes references of no
        // other type.
        unsafe { std::slice::from_raw_parts(self.base.cast().as_ptr(), self.len / 8) }
    }

    /// The address of the byte at `offset`; `None` beyond the end. Callers must not mix this with other accessors.
    pub(crate) fn at(&self, offset: usize) -> Option<NonNull<u8>> {
        // SAFETY: the offset is within the mapping.
        (offset < self.len).then(|| unsafe { self.base.add(offset) })
    }

    /// Requests huge pages for the untouched part. Errors are ignored: small pages are slower but correct.
    pub(crate) fn advise_huge(&self) {
        #[cfg(target_os = "linux")]
        self.advise(self.len.next_multiple_of(STEP), libc::MADV_HUGEPAGE);
    }

    /// Collapses the complete huge pages within the first `len` bytes. Takes a few hundred
    /// microseconds per huge page.
    fn collapse(&self, len: usize) {
        #[cfg(target_os = "linux")]
        self.advise(len / STEP * STEP, libc::MADV_COLLAPSE);
        #[cfg(not(target_os = "linux"))]
        let _ = len;
    }

    /// Zeroes the mapping and releases its memory. Returns false if the system does not support
    /// that. The mapping may be borrowed only through `words`.
    pub(crate) fn give_back(&self) -> bool {
        // On other systems the advice may keep the content.
        cfg!(target_os = "linux") && self.advise(self.len, libc::MADV_DONTNEED)
    }

    fn advise(&self, len: usize, advice: libc::c_int) -> bool {
        debug_assert!(len <= self.len.next_multiple_of(STEP));
        // SAFETY: the range is within the mapping, which extends to the next multiple of `STEP`. HUGEPAGE and COLLAPSE
        // preserve the contents. DONTNEED zeroes the range, but only `give_back` passes that advice. During `give_back`
        // the mapping is borrowed only as atomic words, for which any value is valid at any time.
        let result = unsafe { libc::madvise(self.base.as_ptr().cast(), len, advice) };
        result == 0
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        // SAFETY: `mapping` and `mapping_len` come from `mmap`. All references into the mapping
        // borrow from `self`, so none is left.
        let result = unsafe { libc::munmap(self.mapping.as_ptr(), self.mapping_len) };
        debug_assert_eq!(result, 0);
    }
}

/// A zeroed byte buffer whose memory is allocated on first use. It starts with small pages, and can
/// switch to huge pages.
pub struct PageBuf(Pages);

impl PageBuf {
    /// A buffer of `len` bytes, a multiple of 8; `None` when the system has no address space for it.
    #[must_use]
    pub fn new(len: usize) -> Option<Self> {
        Pages::map(len).map(Self)
    }

    /// Switches to huge pages and moves the first `used` bytes to them. Takes a few hundred
    /// microseconds per 2 MiB moved.
    pub fn use_huge_pages(&mut self, used: usize) {
        self.0.advise_huge();
        self.0.collapse(used.min(self.0.len).next_multiple_of(STEP));
    }
}

impl Deref for PageBuf {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: `len` bytes from `base` are mapped, readable and initialised while `self` lives.
        // A `PageBuf` never exposes them as atomic words, so they change only through `deref_mut`,
        // which borrows exclusively.
        unsafe { std::slice::from_raw_parts(self.0.base.as_ptr(), self.0.len) }
    }
}

impl DerefMut for PageBuf {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: the argument in `deref` applies, the bytes are writable, and `&mut self` is the only borrow.
        unsafe { std::slice::from_raw_parts_mut(self.0.base.as_ptr(), self.0.len) }
    }
}

impl fmt::Debug for PageBuf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PageBuf").field("len", &self.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_stay_when_pages_become_huge() {
        let mut buf = PageBuf::new(5 << 20).unwrap();
        assert!(buf.len() == 5 << 20 && buf.iter().all(|byte| *byte == 0));
        for (at, byte) in buf[..3 << 20].iter_mut().enumerate() {
            *byte = (at % 251) as u8;
        }
        buf.use_huge_pages(3 << 20);
        buf[4 << 20] = 9;
        let wanted = |(at, byte): (usize, &u8)| *byte == (at % 251) as u8;
        assert!(buf[..3 << 20].iter().enumerate().all(wanted));
        assert!(buf[4 << 20] == 9 && buf[3 << 20..4 << 20].iter().all(|byte| *byte == 0));
        assert!(PageBuf::new(usize::MAX - 7).is_none());
    }
}
