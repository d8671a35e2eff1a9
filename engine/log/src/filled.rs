//! Pre-writes zeros in the active segment, to keep small syncs fast.
//!
//! Growing a segment only allocates its space. On most file systems, the first write to an
//! allocated block changes metadata that the next sync must also write, which doubles the time of a
//! small flush. A small flush that reaches unwritten blocks therefore appends zeros, so that the
//! following flushes overwrite written blocks. Large flushes append no zeros: the extra bytes would
//! cost more than the metadata.

use crate::open_flush::OpenFlush;

/// Flushes of at least this many bytes write no zeros.
const LARGE: usize = 128 << 10;
/// A smaller flush is padded to at least `WRITTEN_MIN` bytes and `TIMES` times its size. Measured
/// on an idle device: writing 64 KiB to unwritten blocks takes four times as long as a sync into
/// written blocks, and writing 256 KiB takes barely longer than 64 KiB.
const WRITTEN_MIN: usize = 256 << 10;
const TIMES: usize = 4;

/// The written part of the active segment: from its start to `end`.
#[derive(Debug, Default)]
pub(crate) struct Filled {
    generation: u64,
    end: u64,
    /// Bytes of the flushes since the opening. A short run gains nothing from more zeros than that.
    flushed: usize,
}

impl Filled {
    /// Number of zero bytes to write after this flush.
    pub(crate) fn ahead(&mut self, flight: &OpenFlush) -> usize {
        if self.generation != flight.generation {
            (self.generation, self.end) = (flight.generation, flight.filled);
        }
        let size = flight.size();
        let zeros = zeros_behind(size, flight.offset + size as u64, self.end, flight.file_len);
        let before = self.flushed;
        self.flushed = before.saturating_add(size);
        zeros.min(before)
    }

    /// Records that the file was truncated to `end`. Blocks added later are unwritten.
    pub(crate) fn cut(&mut self, generation: u64, end: u64) {
        if self.generation == generation {
            self.end = self.end.min(end);
        }
    }

    /// Records that the segment was written up to `end`.
    pub(crate) fn note(&mut self, end: u64) {
        self.end = self.end.max(end);
    }
}

/// Returns the number of zero bytes to append to a flush of `size` bytes that ends at `end`. The
/// file has `len` bytes, of which the first `filled` have been written before.
fn zeros_behind(size: usize, end: u64, filled: u64, len: u64) -> usize {
    if end <= filled || size >= LARGE {
        return 0;
    }
    let wanted = (size * TIMES).max(WRITTEN_MIN) - size;
    wanted.min(len.saturating_sub(end) as usize)
}

#[cfg(test)]
mod tests {
    use super::zeros_behind;

    const FILE: u64 = 1 << 20;

    #[test]
    fn small_flushes_take_zeros_along_where_nothing_was_written() {
        assert_eq!(zeros_behind(4096, 8192, 4096, FILE), 252 << 10);
        assert_eq!(zeros_behind(100 << 10, 104 << 10, 4096, FILE), 300 << 10);
        assert_eq!(zeros_behind(4096, 8192, 8192, FILE), 0, "it was written before");
    }

    #[test]
    fn zeros_end_with_the_file() {
        assert_eq!(zeros_behind(4096, FILE - 4096, 4096, FILE), 4096);
        assert_eq!(zeros_behind(4096, FILE, 4096, FILE), 0);
    }

    #[test]
    fn large_flushes_take_no_zeros_along() {
        assert_eq!(zeros_behind(128 << 10, 132 << 10, 4096, FILE), 0);
    }
}
