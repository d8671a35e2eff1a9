//! A growable array of zeroed atomic words on huge pages, for hash tables with random access.
//!
//! Memory from the global allocator lies on small pages, so a cold lookup costs a TLB miss on top
//! of the cache miss. The words here never move. They are atomic so that callers need no unsafe
//! code: if two callers overlap by mistake, they only see each other's values.

use crate::limits::{NoMemory, TableBytes, check_addresses, check_memory};
use crate::pages::{Pages, STEP};
use parking_lot::Mutex;
use std::alloc::{Layout, handle_alloc_error};
use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Number of words in one allocation step, which is one huge page. The first mapping holds one step, and each later
/// mapping is twice as large as the previous one.
pub const STEP_WORDS: usize = STEP / size_of::<AtomicU64>();
/// Maximum number of mappings, enough for 8 PiB.
const BLOCKS: usize = 32;
const WHAT: &str = "the keys of a cask table";

/// A thread-safe array of atomic words that grows in steps of [`STEP_WORDS`].
pub struct Words {
    huge_pages: bool,
    blocks: [OnceLock<Block>; BLOCKS],
    steps: AtomicUsize,
    /// Number of accessible steps. Locked while the array grows or shrinks.
    growing: Mutex<usize>,
    counted: TableBytes,
    /// Locked between checking the memory limits and growing.
    checking: Mutex<()>,
}

/// One mapping of the array.
struct Block(Pages);

impl Words {
    /// Creates an empty array. If `huge_pages` is false, the system's default page size applies.
    #[must_use]
    pub fn new(huge_pages: bool) -> Self {
        Self {
            huge_pages,
            blocks: [const { OnceLock::new() }; BLOCKS],
            steps: AtomicUsize::new(0),
            growing: Mutex::new(0),
            counted: TableBytes::default(),
            checking: Mutex::new(()),
        }
    }

    /// Returns the words of a step, or an empty slice if the step is not allocated.
    #[must_use]
    #[inline]
    pub fn step(&self, number: usize) -> &[AtomicU64] {
        if number >= self.steps() {
            return &[];
        }
        let at = number + 1;
        let block = at.ilog2() as usize;
        let from = (at - (1 << block)) * STEP_WORDS;
        let words = self.blocks.get(block).and_then(OnceLock::get).map(Block::words);
        words.and_then(|words| words.get(from..from + STEP_WORDS)).unwrap_or_default()
    }

    /// Reserves the addresses of `steps` steps, which must be at least one. Returns the bytes of memory that
    /// [`Words::extend_to`] then needs.
    ///
    /// # Errors
    /// Fails if the limit on address space leaves too little.
    pub fn reserve(&self, steps: usize) -> Result<u64, NoMemory> {
        let opened = self.growing.lock();
        for block in (0..=steps.ilog2() as usize).filter(|at| self.blocks[*at].get().is_none()) {
            check_addresses(WHAT, ((STEP << block) + STEP) as u64)?;
            self.block(block);
        }
        Ok((steps.saturating_sub(*opened) * STEP) as u64)
    }

    /// Like [`Words::extend_to`].
    ///
    /// # Errors
    /// Fails if a limit leaves too little memory.
    pub fn try_extend_to(&self, steps: usize) -> Result<(), NoMemory> {
        if self.steps() < steps {
            let _checking = self.checking.lock();
            check_memory(WHAT, self.reserve(steps)?)?;
            self.extend_to(steps);
        }
        Ok(())
    }

    fn block(&self, number: usize) -> &Block {
        self.blocks[number].get_or_init(|| Block::new(STEP << number, self.huge_pages))
    }

    /// Grows the array to at least `steps` steps. New words are zero, and their memory is allocated
    /// on first use. Aborts the process if memory runs out, as `Vec` does: call [`Words::reserve`] first.
    ///
    /// # Panics
    /// Panics if the size exceeds the address space.
    pub fn extend_to(&self, steps: usize) {
        if self.steps() >= steps {
            return;
        }
        let mut opened = self.growing.lock();
        for block in (*opened + 1).ilog2()..=steps.ilog2() {
            let before = (1 << block) - 1;
            if !self.block(block as usize).0.open((steps - before) * STEP) {
                handle_alloc_error(Layout::new::<[u8; STEP]>())
            }
        }
        self.counted.add(steps.saturating_sub(*opened) * STEP);
        *opened = steps.max(*opened);
        // A thread that sees the new number also sees the blocks.
        self.steps.fetch_max(steps, Ordering::Release);
    }

    /// Returns the number of allocated steps.
    #[must_use]
    #[inline]
    pub fn steps(&self) -> usize {
        self.steps.load(Ordering::Acquire)
    }

    /// Zeroes all words and releases their memory. Concurrent users see either the old words or zeros.
    pub fn clear(&self) {
        self.truncate(0);
        self.release();
    }

    /// Shortens the array to at most `steps` steps. The caller must have zeroed the other steps, or call
    /// [`Words::release`] before the array grows again.
    pub fn truncate(&self, steps: usize) {
        self.steps.fetch_min(steps, Ordering::Release);
    }

    /// Zeroes the words after the last step, and releases their memory.
    pub fn release(&self) {
        let opened = self.growing.lock();
        for (number, block) in self.blocks.iter().enumerate() {
            let before = (1 << number) - 1;
            let end = opened.saturating_sub(before).min(1 << number);
            let first = self.steps().saturating_sub(before);
            if let Some(block) = block.get().filter(|_| first < end) {
                block.clear(first..end);
            }
        }
    }

    /// Returns the memory in bytes, assuming that all steps were touched.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.steps() * STEP
    }
}

impl fmt::Debug for Words {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Words").field("steps", &self.steps()).finish_non_exhaustive()
    }
}

impl Block {
    fn new(len: usize, huge_pages: bool) -> Self {
        let Some(pages) = Pages::reserve(len) else {
            handle_alloc_error(Layout::from_size_align(len, STEP).unwrap_or(Layout::new::<u8>()))
        };
        if huge_pages {
            pages.advise_huge();
        }
        Self(pages)
    }

    #[inline]
    fn words(&self) -> &[AtomicU64] {
        self.0.words()
    }

    /// Zeroes the words of `steps`, which are the last accessible ones, and releases their memory.
    fn clear(&self, steps: std::ops::Range<usize>) {
        if !self.0.give_back(steps.start) {
            let words = &self.words()[steps.start * STEP_WORDS..steps.end * STEP_WORDS];
            words.iter().for_each(|word| word.store(0, Ordering::Relaxed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_apart_zero_and_zero_again() {
        let words = Words::new(true);
        assert!(words.step(0).is_empty() && words.step(usize::MAX).is_empty());
        for round in 0..2 {
            // Blocks of 1, 2 and 4 steps.
            words.extend_to(2);
            words.extend_to(5);
            assert_eq!((words.steps(), words.memory_bytes()), (5, 10 << 20), "{round}");
            assert!(words.step(5).is_empty());
            for step in 0..5 {
                assert_eq!(words.step(step).len(), STEP_WORDS);
                assert!(words.step(step).as_ptr().addr().is_multiple_of(STEP));
                for (at, word) in words.step(step).iter().enumerate() {
                    assert_eq!(
                        word.swap((step * STEP_WORDS + at + 1) as u64, Ordering::Relaxed),
                        0
                    );
                }
            }
            for step in 0..5 {
                let here = |(at, word): (usize, &AtomicU64)| {
                    word.load(Ordering::Relaxed) == (step * STEP_WORDS + at + 1) as u64
                };
                assert!(words.step(step).iter().enumerate().all(here));
            }
            words.clear();
            assert_eq!(words.steps(), 0);
        }
    }
}
