//! A FIFO ring buffer of entries, stored in a region of a larger buffer.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

/// The header of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
pub(super) struct Header {
    pub hash: u64,
    /// The location of the record, encoded as bits.
    pub at: u64,
    /// Number of bytes after the header.
    pub len: u32,
    pub kind: u32,
}

/// Kinds of entries: a record, or unused space at the end of the ring.
const RECORD: u32 = 0;
const FILLER: u32 = 1;

/// Position and size of a ring. Sizes are multiples of 8.
#[derive(Debug, Default)]
pub(super) struct Ring {
    start: usize,
    size: usize,
    /// Total numbers of bytes added and removed.
    head: u64,
    tail: u64,
}

impl Header {
    pub(super) const SIZE: usize = size_of::<Self>();

    pub(super) fn new(hash: u64, at: u64, len: u32) -> Self {
        Self { hash, at, len, kind: RECORD }
    }

    /// Reads the header at an offset.
    #[inline]
    pub(super) fn read(buf: &[u8], offset: usize) -> Self {
        let bytes = &buf[offset..offset + Self::SIZE];
        Self::read_from_bytes(bytes).expect("as many bytes as a header has")
    }

    pub(super) fn write(self, buf: &mut [u8], offset: usize) {
        buf[offset..offset + Self::SIZE].copy_from_slice(self.as_bytes());
    }

    /// Size of the whole entry in bytes.
    pub(super) const fn size(&self) -> usize {
        size_of_entry(self.len as usize)
    }
}

/// Size of an entry with `len` bytes after its header.
pub(super) const fn size_of_entry(len: usize) -> usize {
    Header::SIZE + len.next_multiple_of(8)
}

impl Ring {
    pub(super) fn new(start: usize, size: usize) -> Self {
        Self { start, size, head: 0, tail: 0 }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Bytes in use.
    pub(super) fn used(&self) -> usize {
        (self.head - self.tail) as usize
    }

    /// Number of bytes that have been used at least once.
    pub(super) fn touched(&self) -> usize {
        usize::try_from(self.head).unwrap_or(usize::MAX).min(self.size)
    }

    /// Returns the number of bytes from `at` to the end of the ring's region.
    fn rest(&self, at: u64) -> usize {
        self.size - (at % self.size.max(1) as u64) as usize
    }

    /// Returns the bytes needed to add an entry of this size. If the entry must wrap around, this
    /// includes the unused bytes at the end of the region.
    fn needed(&self, size: usize) -> usize {
        let rest = self.rest(self.head);
        if rest < size { rest + size } else { size }
    }

    /// True when an entry of this size can be added.
    pub(super) fn has_room(&self, size: usize) -> bool {
        self.used() + self.needed(size) <= self.size
    }

    /// True when the ring is at least twice as large as an entry of this size.
    pub(super) fn can_hold(&self, size: usize) -> bool {
        size <= self.size / 2
    }

    /// Adds an entry, for which there must be room, and returns its offset. The caller then writes its bytes.
    pub(super) fn push(&mut self, buf: &mut [u8], header: Header) -> usize {
        debug_assert!(self.has_room(header.size()));
        let rest = self.rest(self.head);
        if rest < header.size() {
            if rest >= Header::SIZE {
                let len = (rest - Header::SIZE) as u32;
                let filler = Header { hash: 0, at: 0, len, kind: FILLER };
                filler.write(buf, self.start + self.size - rest);
            }
            self.head += rest as u64;
        }
        let offset = self.start + (self.head % self.size as u64) as usize;
        header.write(buf, offset);
        self.head += header.size() as u64;
        offset
    }

    /// The header of the oldest entry. `None` if unused space comes first.
    #[inline]
    pub(super) fn oldest(&self, buf: &[u8]) -> Option<Header> {
        if self.tail == self.head || self.rest(self.tail) < Header::SIZE {
            return None;
        }
        let header = Header::read(buf, self.start + (self.tail % self.size as u64) as usize);
        (header.kind == RECORD).then_some(header)
    }

    /// Removes the oldest entry, and returns its offset and header. The removed entry stays readable until the next
    /// `push`.
    pub(super) fn pop(&mut self, buf: &[u8]) -> Option<(usize, Header)> {
        while self.tail < self.head {
            let rest = self.rest(self.tail);
            if rest < Header::SIZE {
                self.tail += rest as u64;
                continue;
            }
            let offset = self.start + self.size - rest;
            let header = Header::read(buf, offset);
            self.tail += header.size() as u64;
            if header.kind != FILLER {
                return Some((offset, header));
            }
        }
        None
    }

    /// Offsets and headers of all entries.
    #[cfg(test)]
    pub(super) fn entries(&self, buf: &[u8]) -> Vec<(usize, Header)> {
        let mut copy = Self { ..*self };
        std::iter::from_fn(|| copy.pop(buf)).collect()
    }
}
