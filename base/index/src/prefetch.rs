//! CPU cache prefetching.

/// Size of a cache line in bytes.
pub(crate) const LINE: usize = 64;

/// Prefetches the cache line that holds `target`. No-op on unsupported architectures.
#[inline(always)]
pub(crate) fn line<T>(target: &T) {
    #[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch has no observable effect and never faults. It is an SSE instruction,
        // which every x86-64 CPU has.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(target).cast()) };
    }
    #[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
    let _ = target;
}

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
