//! CPU cache prefetching.

pub(crate) use slotcask_io::prefetch as line;

/// Size of a cache line in bytes.
pub(crate) const LINE: usize = 64;

/// Prefetches up to the first eight cache lines of a slot, and its last line. The hardware
/// prefetcher covers the rest of a larger slot.
#[inline(always)]
pub(crate) fn lines<T>(words: &[T]) {
    const LINES_MAX: usize = 8;
    let per_line = (LINE / std::mem::size_of::<T>()).max(1);
    for first in words.chunks(per_line).take(LINES_MAX) {
        line(&first[0]);
    }
    // A slot need not start on a cache line boundary, so its last word may lie in one more line.
    if let Some(last) = words.last() {
        line(last);
    }
}
