//! Returns freed memory from the allocator to the system.

use std::sync::atomic::{AtomicU64, Ordering};

/// Minimum number of processed file bytes for which trimming the heap is worthwhile.
const WORTH_FROM: u64 = 4 << 20;

/// File bytes that jobs have processed since the last trim. All jobs of a store with a small log are small.
struct Processed(AtomicU64);

impl Processed {
    /// Counts a job, and returns whether a trim is due.
    fn add(&self, file_bytes: u64) -> bool {
        let before = self.0.fetch_add(file_bytes, Ordering::Relaxed);
        let is_due = before.saturating_add(file_bytes) >= WORTH_FROM;
        if is_due {
            self.0.store(0, Ordering::Relaxed);
        }
        is_due
    }
}

/// Returns freed heap memory to the system after a memory-intensive job. `file_bytes` is the amount
/// of file data that the job processed. Once glibc has freed a large block, it serves that size
/// from its per-thread heaps, and lets each heap keep up to twice the largest such block. No-op
/// with other allocators. Takes tens of microseconds, or milliseconds if there is much to release.
pub fn give_back(file_bytes: u64) {
    static PROCESSED: Processed = Processed(AtomicU64::new(0));
    if !PROCESSED.add(file_bytes) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_jobs_add_up_to_a_trim() {
        let processed = Processed(AtomicU64::new(0));
        let due = [2, 1, 1, 3, 9, 1].map(|mib: u64| processed.add(mib << 20));
        assert_eq!(due, [false, false, true, false, true, false]);
    }
}
