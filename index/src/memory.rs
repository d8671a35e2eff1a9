//! The memory of one table: one reservation of address space, in which nothing ever moves.
//!
//! The reservation has three regions: the arena of slots, the buckets, and the overflow buckets.
//! They are aligned to huge pages unless all three are small. Only touched pages cost memory.
//! Untouched memory reads as zeros, which encode an unused slot or an empty bucket.
//!
//! Strict overcommit (`vm.overcommit_memory = 2`) and the data size limit (`ulimit -d`) count a
//! writable reservation as fully used. If the system refuses a writable reservation, the address
//! space is reserved without access instead, and made accessible piece by piece as slots are
//! allocated ([`Memory::open`]).
//!
//! A write that needs more memory than the system gives is refused with an error.

use crate::bucket::Bucket;
use crate::error::IndexError;
use crate::sync::AtomicU64;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Size and alignment of a huge page in bytes. Also the step in which memory is prefaulted.
pub(crate) const STEP: usize = 2 << 20;
/// Unused bytes that `trim` leaves mapped after the used ones: the next slots need them, and
/// freeing less is not worth a system call.
const TRIM_SLACK: usize = 64 << 10;
/// Size of a small page, or a multiple of it.
const SMALL_PAGE: usize = 4096;
/// Alignment of regions that never get huge pages: the largest base page size of any machine.
const SMALL_STEP: usize = 64 << 10;
/// A region gets huge pages only once it uses this many bytes, which keeps small stores small.
const HUGE_FROM: usize = 1 << 20;

/// A part of the reservation.
struct Region {
    base: NonNull<u8>,
    /// Usable bytes. The reservation extends to the next multiple of [`STEP`], or of [`SMALL_STEP`]
    /// if all regions are small.
    len: usize,
    is_advised: AtomicBool,
    /// Number of prefaulted bytes.
    populated: AtomicUsize,
    /// Bytes in use at the last call of [`Memory::trim`] (`seen`), and at the last call that
    /// released memory (`trimmed`).
    seen: AtomicUsize,
    trimmed: AtomicUsize,
    /// Number of bytes that are readable and writable.
    open: AtomicUsize,
}

/// The address space of one table. Regions are identified by [`ARENA`], [`BUCKETS`] and
/// [`OVERFLOW`].
pub(crate) struct Memory {
    mapping: NonNull<libc::c_void>,
    mapping_len: usize,
    regions: [Region; 3],
    huge_pages: bool,
}

/// The region of slots.
pub(crate) const ARENA: usize = 0;
/// The region of buckets.
pub(crate) const BUCKETS: usize = 1;
/// The region of overflow buckets.
pub(crate) const OVERFLOW: usize = 2;

// SAFETY: the mapping belongs to this value alone and is bound to no thread. Shared access goes through
// atomics (`arena`, `buckets`, `overflow`) or through `&mut self` (`arena_bytes`).
unsafe impl Send for Memory {}
// SAFETY: the argument for `Send` applies, and any thread may call `madvise` at any time.
unsafe impl Sync for Memory {}

impl Memory {
    /// Reserves zeroed address space for the given numbers of slot words, buckets and overflow
    /// buckets.
    pub(crate) fn reserve(
        arena_words: u64,
        bucket_max: u32,
        overflow_max: u32,
        huge_pages: bool,
    ) -> Result<Self, (u64, std::io::Error)> {
        let bucket_size = std::mem::size_of::<Bucket>() as u64;
        let lens = [
            arena_words.saturating_mul(8),
            u64::from(bucket_max) * bucket_size,
            u64::from(overflow_max) * bucket_size,
        ];
        // Regions that never get huge pages lie close together, which keeps page tables small.
        let is_small = lens.iter().all(|len| *len < HUGE_FROM as u64);
        let align = if is_small { SMALL_STEP } else { STEP };
        let step = align as u64;
        // Add one step for alignment, because `mmap` aligns only to small pages.
        let total = lens.iter().fold(step, |sum, &len| {
            sum.saturating_add(len.checked_next_multiple_of(step).unwrap_or(u64::MAX))
        });
        // No machine has a larger address space. This bound also keeps the sums below from
        // overflowing.
        if total > 1 << 56 {
            return Err((total, std::io::Error::from(std::io::ErrorKind::OutOfMemory)));
        }
        let mapping_len = total as usize;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let (mapping, is_open) = match map(mapping_len, access) {
            Err(error) if error.raw_os_error() == Some(libc::ENOMEM) => {
                (map(mapping_len, libc::PROT_NONE).map_err(|error| (total, error))?, false)
            }
            mapped => (mapped.map_err(|error| (total, error))?, true),
        };
        let mut at = mapping.cast::<u8>().addr().get().next_multiple_of(align)
            - mapping.cast::<u8>().addr().get();
        let regions = lens.map(|len| {
            let len = len as usize;
            // SAFETY: `at` is at most one step plus the size of the preceding regions, and `total` counts all regions
            // and one step: `at + len` is within the mapping, which is smaller than `isize::MAX`.
            let base = unsafe { mapping.cast::<u8>().add(at) };
            at += len.next_multiple_of(align);
            Region {
                base,
                len,
                is_advised: AtomicBool::new(false),
                populated: AtomicUsize::new(0),
                seen: AtomicUsize::new(0),
                trimmed: AtomicUsize::new(0),
                open: AtomicUsize::new(if is_open { len } else { 0 }),
            }
        });
        Ok(Self { mapping, mapping_len, regions, huge_pages })
    }

    /// Makes the first `used` bytes of a region accessible, plus some headroom to keep system calls
    /// rare.
    ///
    /// # Errors
    /// Returns the requested size and the operating system's error.
    #[inline]
    pub(crate) fn open(&self, region: usize, used: usize) -> Result<(), (u64, std::io::Error)> {
        let region = &self.regions[region];
        if used <= region.open.load(Ordering::Relaxed) { Ok(()) } else { region.open_to(used) }
    }

    /// The words of all slots.
    #[inline(always)]
    pub(crate) fn arena(&self) -> &[AtomicU64] {
        let region = &self.regions[ARENA];
        // SAFETY: the region is mapped for as long as `self` lives, is `len` bytes long, and is aligned to more than 8.
        // Every bit pattern is a valid `AtomicU64`. While `self` is shared, all access is atomic, because `arena_bytes`
        // borrows exclusively. The region is readable and writable up to the length passed to `open`, and `extend` and
        // `load_pages` call `open` for each slot before that slot is accessed. The compiler adds no speculative reads
        // of atomic words, so the inaccessible rest is never touched.
        unsafe { std::slice::from_raw_parts(region.base.cast().as_ptr(), region.len / 8) }
    }

    /// All buckets.
    #[inline(always)]
    pub(crate) fn buckets(&self) -> &[Bucket] {
        self.bucket_region(BUCKETS)
    }

    /// All overflow buckets.
    #[inline(always)]
    pub(crate) fn overflow(&self) -> &[Bucket] {
        self.bucket_region(OVERFLOW)
    }

    #[inline(always)]
    fn bucket_region(&self, region: usize) -> &[Bucket] {
        let region = &self.regions[region];
        let count = region.len / std::mem::size_of::<Bucket>();
        // SAFETY: the argument in `arena` applies. A `Bucket` consists only of atomics, has no
        // padding, and its alignment (64) divides that of the region. These bytes are never
        // referenced as another type.
        unsafe { std::slice::from_raw_parts(region.base.cast().as_ptr(), count) }
    }

    /// The first `len` bytes of the slots, for loading a file into them. The exclusive borrow rules out other access.
    ///
    /// # Panics
    /// Panics if [`Memory::open`] has not made `len` bytes accessible.
    pub(crate) fn arena_bytes(&mut self, len: usize) -> &mut [u8] {
        let region = &mut self.regions[ARENA];
        assert!(len <= *region.open.get_mut(), "the memory of {len} bytes of slots was not opened");
        // SAFETY: the range is mapped, initialised (anonymous memory reads as zeros), and writable
        // according to the assertion. `&mut self` rules out any other reference into the region
        // while the slice exists.
        unsafe { std::slice::from_raw_parts_mut(region.base.as_ptr(), len) }
    }

    /// Returns whether it is time to request huge pages for a region: `used` has reached [`HUGE_FROM`], and huge pages
    /// have not been requested yet.
    #[inline]
    pub(crate) fn is_advice_due(&self, region: usize, used: usize) -> bool {
        self.huge_pages
            && used >= HUGE_FROM
            && !self.regions[region].is_advised.load(Ordering::Relaxed)
    }

    /// Requests huge pages for the untouched part of the region. Errors are ignored:
    /// small pages are slower but correct.
    #[cold]
    pub(crate) fn advise(&self, region: usize) {
        let region = &self.regions[region];
        if !region.is_advised.swap(true, Ordering::Relaxed) {
            region.madvise(0, region.len.next_multiple_of(STEP), libc::MADV_HUGEPAGE);
        }
    }

    /// Prefaults the pages after the first `used` bytes of a region. Returns whether it did
    /// anything.
    pub(crate) fn populate(&self, region: usize, used: usize) -> bool {
        if used < HUGE_FROM {
            return false;
        }
        let huge_pages = self.huge_pages;
        let is_first = self.is_advice_due(region, used);
        if is_first {
            self.advise(region);
        }
        let region = &self.regions[region];
        // Stay one whole step ahead of the step in use.
        let target = (used.next_multiple_of(STEP) + STEP).min(region.len.next_multiple_of(STEP));
        let done = region.populated.load(Ordering::Relaxed);
        if done >= target {
            return false;
        }
        region.populated.fetch_max(target, Ordering::Relaxed);
        if done == 0 && huge_pages {
            // Pages touched before huge pages were requested are small, so collapse them.
            region.madvise(0, used / STEP * STEP + STEP, libc::MADV_COLLAPSE);
        }
        let from = done.max(used / STEP * STEP);
        region.madvise(from, target - from, libc::MADV_POPULATE_WRITE);
        true
    }

    /// Releases the memory after the first `used` bytes of a region, if `used` has not changed
    /// since the last call. This frees the rest of a huge page and any prefaulted pages. The caller
    /// guarantees that nothing after `used` was written or is being written. Returns whether memory
    /// was released.
    pub(crate) fn trim(&self, region: usize, used: usize) -> bool {
        let region = &self.regions[region];
        let grew = region.seen.swap(used, Ordering::Relaxed) != used;
        if grew || used < HUGE_FROM || region.trimmed.load(Ordering::Relaxed) == used {
            return false;
        }
        region.trimmed.store(used, Ordering::Relaxed);
        let from = (used + TRIM_SLACK).next_multiple_of(SMALL_PAGE);
        let populated = region.populated.load(Ordering::Relaxed);
        let to = used.next_multiple_of(STEP).max(populated).min(region.len.next_multiple_of(STEP));
        if from + TRIM_SLACK > to {
            return false;
        }
        region.populated.store(from, Ordering::Relaxed);
        // The range contained zeros and reads as zeros again; its pages are allocated on the next access.
        region.madvise(from, to - from, libc::MADV_DONTNEED);
        true
    }
}

/// Reserves address space.
fn map(len: usize, access: libc::c_int) -> std::io::Result<NonNull<libc::c_void>> {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: a new private anonymous mapping at an address that the kernel chooses affects no
    // existing memory. With `MAP_NORESERVE`, the size is only an upper limit and commits no memory.
    let mapping = unsafe { libc::mmap(std::ptr::null_mut(), len, access, flags, -1, 0) };
    if mapping == libc::MAP_FAILED {
        return Err(std::io::Error::last_os_error());
    }
    Ok(NonNull::new(mapping).expect("the system maps nothing at address 0"))
}

impl Region {
    /// The slow path of [`Memory::open`]: extends the accessible range.
    #[cold]
    fn open_to(&self, used: usize) -> Result<(), (u64, std::io::Error)> {
        // Request an eighth more than needed. If memory is short, this call then fails early, while about that much is
        // still free for the rest of the process.
        let to = (used + used / 8).next_multiple_of(STEP).min(self.len);
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: the range is the start of the region, which `reserve` mapped page-aligned for as
        // long as `self` lives. The call only adds access rights and keeps the contents, so no
        // reference becomes invalid.
        if unsafe { libc::mprotect(self.base.as_ptr().cast(), to, access) } != 0 {
            return Err((to as u64, std::io::Error::last_os_error()));
        }
        self.open.fetch_max(to, Ordering::Relaxed);
        Ok(())
    }

    /// Calls `madvise` on `len` bytes at `offset`. The advice must preserve the contents, or the
    /// range must contain only zeros. Errors are ignored: they mean that the kernel lacks this
    /// advice or is short of memory, and pages are then faulted in on first use.
    fn madvise(&self, offset: usize, len: usize, advice: libc::c_int) {
        debug_assert!(offset + len <= self.len.next_multiple_of(STEP));
        // SAFETY: the range lies within the region and its slack, all mapped by `reserve`.
        // HUGEPAGE, COLLAPSE and POPULATE_WRITE preserve the contents, even under concurrent
        // access. DONTNEED zeroes the range. That is sound because the range is borrowed only as
        // atomic words, for which any value is valid at any time, and `trim` passes only bytes that
        // are already zero.
        unsafe {
            libc::madvise(self.base.as_ptr().add(offset).cast(), len, advice);
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        // SAFETY: `mapping` and `mapping_len` come from `mmap`. All references into the mapping
        // borrow from `self`, so none is left.
        let result = unsafe { libc::munmap(self.mapping.as_ptr(), self.mapping_len) };
        debug_assert_eq!(result, 0);
    }
}

/// Converts an error of [`Memory::open`] for `slot_count` slots.
pub(crate) fn not_promised((bytes, source): (u64, std::io::Error), slot_count: u32) -> IndexError {
    IndexError::NotPromised { bytes, slot_count, source }
}

/// Converts an error of [`Memory::reserve`] for a table of `slot_max` slots.
pub(crate) fn refused(
    (bytes, source): (u64, std::io::Error),
    slot_max: u32,
    slot_size: usize,
) -> IndexError {
    IndexError::Memory { bytes, slot_max, slot_size, source }
}
