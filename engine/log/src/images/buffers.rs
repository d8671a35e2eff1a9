//! Free buffers for the next flushes. A reused buffer costs no page faults.

use parking_lot::Mutex;
use slotcask_io::AlignedBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Number of free buffers of the usual size, and of larger ones.
const KEPT: usize = 2;

/// The free buffers of a log.
pub(super) struct Buffers {
    /// Size of a usual flush. Smaller buffers are not kept.
    usual: usize,
    pub huge_pages: AtomicBool,
    /// Oldest first.
    free: Mutex<Vec<AlignedBuf>>,
}

/// True if a flush of `size` bytes would use at least half of the buffer.
fn suits(buffer: &AlignedBuf, size: usize) -> bool {
    buffer.capacity() >= size && buffer.capacity() / 2 < size
}

impl Buffers {
    pub(super) fn new(usual: usize) -> Self {
        Self { usual, huge_pages: AtomicBool::new(false), free: Mutex::default() }
    }

    fn is_large(&self, buffer: &AlignedBuf) -> bool {
        buffer.capacity() / 2 >= self.usual
    }

    fn allocate(&self, size: usize) -> AlignedBuf {
        match self.huge_pages.load(Relaxed) {
            true => AlignedBuf::on_huge_pages(size),
            false => AlignedBuf::with_capacity(size),
        }
    }

    /// Returns a buffer of at least `size` bytes.
    pub(super) fn take(&self, size: usize) -> AlignedBuf {
        let mut free = self.free.lock();
        let found = free.iter().rposition(|buffer| suits(buffer, size)).map(|at| free.remove(at));
        drop(free);
        found.unwrap_or_else(|| self.allocate(size))
    }

    /// Keeps a buffer, in place of the oldest of its class if there are enough.
    pub(super) fn give(&self, buffer: AlignedBuf) {
        if buffer.capacity() < self.usual {
            return;
        }
        let (is_large, mut free) = (self.is_large(&buffer), self.free.lock());
        free.push(buffer);
        let mut alike = (0..free.len()).rev().filter(|at| self.is_large(&free[*at]) == is_large);
        let oldest = alike.nth(KEPT).map(|at| free.remove(at));
        // Freed without the lock: unmapping a buffer takes about 0.1 ms.
        drop(free);
        drop(oldest);
    }

    /// Makes sure that buffers of `size` bytes are free, and that the system has given them memory.
    pub(super) fn stock(&self, size: usize) {
        let there = self.free.lock().iter().filter(|buffer| suits(buffer, size)).count();
        for _ in there..KEPT {
            let mut buffer = self.allocate(size);
            buffer.touch();
            self.give(buffer);
        }
    }

    /// Frees the buffers that are larger than usual.
    pub(super) fn release_large(&self) {
        let large: Vec<AlignedBuf> =
            self.free.lock().extract_if(.., |buffer| self.is_large(buffer)).collect();
        drop(large);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: usize = 8192;

    fn capacities(buffers: &Buffers) -> Vec<usize> {
        buffers.free.lock().iter().map(AlignedBuf::capacity).collect()
    }

    #[test]
    fn large_buffers_do_not_displace_usual_ones_and_can_be_released() {
        let buffers = Buffers::new(USUAL);
        for times in [1, 1, 1, 4, 8, 16] {
            buffers.give(AlignedBuf::with_capacity(times * USUAL));
        }
        assert_eq!(capacities(&buffers), [USUAL, USUAL, 8 * USUAL, 16 * USUAL]);
        assert_eq!(buffers.take(5 * USUAL).capacity(), 8 * USUAL);
        assert_eq!(buffers.take(3 * USUAL).capacity(), 3 * USUAL, "the other one is too large");
        buffers.stock(4 * USUAL);
        assert_eq!(capacities(&buffers), [USUAL, USUAL, 4 * USUAL, 4 * USUAL]);
        buffers.release_large();
        assert_eq!(capacities(&buffers), [USUAL, USUAL]);
    }
}
