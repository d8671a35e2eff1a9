//! The memory of the parts of a cache. Parts that are smaller than a huge page get neighbouring buffers from one
//! mapping, so that they share its huge pages.

use parking_lot::Mutex;
use slotcask_io::PageBuf;

/// Buffers that were mapped together with others, and that no part has taken yet.
#[derive(Debug, Default)]
pub(super) struct Buffers(Mutex<Vec<PageBuf>>);

impl Buffers {
    /// Returns a buffer of `size` bytes. If none is left, maps `count` of them. `None` if memory is short.
    pub(super) fn take(&self, size: usize, count: usize) -> Option<PageBuf> {
        let mut spare = self.0.lock();
        if !spare.iter().any(|buf| buf.len() == size) {
            spare.extend(PageBuf::neighbours(size, count)?);
        }
        let at = spare.iter().position(|buf| buf.len() == size)?;
        Some(spare.remove(at))
    }

    /// Frees the buffers that are left.
    pub(super) fn clear(&self) {
        self.0.lock().drain(..).for_each(PageBuf::release);
    }
}
