//! The read buffer of a cursor: a part of a segment that is read with one call.

use crate::error::Result;
use crate::reader::source::Source;
use slotcask_format::round_up;
use slotcask_io::AlignedBuf;

/// Bytes to read with one call, unless a flush is larger.
const READ_LEN: usize = 256 << 10;

/// A buffered part of one segment. Flushes that were not durable when it was read are ignored.
#[derive(Debug)]
pub(crate) struct Window {
    generation: u64,
    start: u64,
    bytes: AlignedBuf,
    /// Highest durable sequence at the time of the read.
    durable: u64,
    /// Offset of the flush whose checksum was verified last.
    pub checked: Option<u64>,
}

impl Window {
    /// Ensures that `window` holds `len` bytes of the segment starting at `offset`, and that they
    /// were read after sequence `next` became durable.
    ///
    /// # Errors
    /// Fails if the segment is too short or cannot be read.
    pub(crate) fn fill<'a>(
        window: &'a mut Option<Self>,
        source: &dyn Source,
        (generation, offset): (u64, u64),
        len: usize,
        next: u64,
    ) -> Result<&'a mut Self> {
        let has = |window: &Self| {
            let is_there = window.generation == generation && window.durable >= next;
            let end = offset + len as u64;
            is_there && window.start <= offset && end <= window.start + window.bytes.len() as u64
        };
        if window.as_ref().is_some_and(has) {
            return Ok(window.as_mut().expect("it was looked at"));
        }
        // Load the durable sequence before reading, so that the bytes contain every flush up to that sequence.
        let durable = source.durable();
        let file = source.open(generation)?;
        let mut old = window.take().map(|old| old.bytes);
        let mut seen = file.size()?;
        let bytes = loop {
            let left = seen.saturating_sub(offset);
            let size = (round_up(len).max(READ_LEN) as u64).min(left.max(round_up(len) as u64));
            let mut bytes = match old.take() {
                Some(old) if old.capacity() as u64 >= size => old,
                _ => AlignedBuf::with_capacity(size as usize),
            };
            bytes.set_len(size as usize);
            match file.read_at(offset, &mut bytes) {
                Ok(()) => break bytes,
                Err(error) => {
                    // The file may have been truncated to its used length since `size` was called.
                    let now = file.size()?;
                    if now >= seen {
                        return Err(error.into());
                    }
                    (seen, old) = (now, Some(bytes));
                }
            }
        };
        Ok(window.insert(Self { generation, start: offset, bytes, durable, checked: None }))
    }

    /// Returns `len` bytes from `offset` on, which [`Window::fill`] has read.
    pub(crate) fn at(&self, offset: u64, len: usize) -> &[u8] {
        &self.bytes[(offset - self.start) as usize..][..len]
    }
}
