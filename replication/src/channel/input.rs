//! The buffer of received bytes, which lets one read fetch all frames that have arrived.

/// First size of a buffer in bytes.
const SIZE_MIN: usize = 4 << 10;
/// A buffer grows to this size while reads fill it. A longer frame needs more, until it is consumed.
const SIZE_MAX: usize = 4 << 20;

/// Received bytes that are not consumed yet.
#[derive(Default)]
pub(super) struct Input {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl Input {
    pub(super) fn data(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    pub(super) fn consume(&mut self, len: usize) {
        self.start += len;
        if self.start == self.end && self.bytes.len() > SIZE_MAX {
            *self = Self::default();
        }
    }

    /// Returns the space after the data, which holds at least `len` bytes.
    pub(super) fn space(&mut self, len: usize) -> &mut [u8] {
        let (size, held) = (self.bytes.len(), self.end - self.start);
        let was_full = self.end == size;
        if self.start > 0 && (held == 0 || size - self.end < len.max(size / 2)) {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, held);
        }
        let wanted = if was_full { (2 * size).clamp(SIZE_MIN, SIZE_MAX) } else { size };
        self.bytes.resize(size.max(wanted).max(self.end + len), 0);
        &mut self.bytes[self.end..]
    }

    /// Adds the first `len` bytes of the space to the data.
    pub(super) const fn filled(&mut self, len: usize) {
        self.end += len;
    }
}
