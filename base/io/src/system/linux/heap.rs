//! Returns freed memory from the allocator to the system.

/// Minimum number of processed file bytes for which trimming the heap is worthwhile.
const WORTH_FROM: u64 = 4 << 20;

/// Returns freed heap memory to the system after a memory-intensive job. `file_bytes` is the amount
/// of file data that the job processed. Once glibc has freed a large block, it serves that size
/// from its per-thread heaps, and lets each heap keep up to twice the largest such block. No-op
/// with other allocators. Takes tens of microseconds, or milliseconds if there is much to release.
pub fn give_back(file_bytes: u64) {
    if file_bytes < WORTH_FROM {
        return;
    }
    #[cfg(all(target_env = "gnu", not(miri)))]
    // SAFETY: malloc_trim takes no pointer and only releases pages of free blocks, under the locks of their heaps; any
    // thread may call it at any time.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Blocks of at least this size are returned to the system when they are freed.
#[cfg(all(target_env = "gnu", not(miri)))]
const LARGE: libc::c_int = 1 << 20;

/// Makes the allocator return large blocks to the system as soon as they are freed. By default,
/// glibc keeps blocks of up to 32 MiB in up to eight heaps per core. Programs (not libraries)
/// should call this before their first large allocation.
pub fn return_large_blocks() {
    #[cfg(all(target_env = "gnu", not(miri)))]
    // SAFETY: mallopt takes no pointer, and changes parameters of the allocator under its lock; any thread may call it.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * LARGE);
    }
}
