//! CPU cache prefetching.

/// Prefetches the cache line that holds the first byte of `target`. No-op on unsupported
/// architectures.
#[inline(always)]
pub fn prefetch<T>(target: &T) {
    prefetch_at(std::ptr::from_ref(target));
}

/// Like [`prefetch`], for a raw pointer. Any address is allowed, because it is not dereferenced.
#[inline(always)]
pub fn prefetch_at<T>(target: *const T) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch has no observable effect and never faults. It is an SSE instruction,
        // which every x86-64 CPU has.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(target.cast()) };
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = target;
}
