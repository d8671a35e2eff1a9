//! A memory image: an in-memory copy of one flush, or of several consecutive flushes.

use slotcask_format::BLOCK_SIZE;
use slotcask_format::flush::FlushHeader;
use slotcask_format::mutants;
use slotcask_format::record::{Record, take_apart};
use slotcask_io::{AlignedBuf, BiasedLock};
use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use zerocopy::FromBytes;

/// Bytes of an image covered by one read mark. Records that begin in the same span share a mark.
const MARKED: usize = 64;
/// Number of read marks in a word.
const WORD: usize = u64::BITS as usize;
/// Placeholder position for a block that is not in the image.
const ABSENT: u32 = u32::MAX;

/// An in-memory copy of the part of a file that starts at `offset`.
pub(crate) struct Image {
    pub generation: u64,
    pub offset: u64,
    body: BiasedLock<Body>,
    /// Bitmap of the records that were read, with one bit per [`MARKED`] bytes. Updates are not
    /// atomic, so concurrent reads may lose a bit. The first read allocates it, which spares a synced write.
    marks: OnceLock<Box<[AtomicU64]>>,
    /// Whether the body has become immutable.
    is_final: AtomicBool,
}

struct Body {
    bytes: AlignedBuf,
    used: usize,
    /// Position in `bytes` of each block of the file. Empty if the image is a single flush.
    blocks: Vec<u32>,
}

impl Body {
    /// Translates a file offset, relative to the start of the image, to a position in `bytes`.
    #[inline]
    fn find(&self, from_start: usize) -> Option<usize> {
        if self.blocks.is_empty() {
            return Some(from_start);
        }
        let block = *self.blocks.get(from_start / BLOCK_SIZE)?;
        (block != ABSENT).then_some(block as usize + from_start % BLOCK_SIZE)
    }
}

impl Image {
    /// An image of a single flush, which has `used` bytes so far.
    pub(crate) fn new(generation: u64, offset: u64, mut bytes: AlignedBuf, used: usize) -> Self {
        bytes.set_len(bytes.capacity());
        let body = BiasedLock::new(Body { bytes, used, blocks: Vec::new() });
        Self { generation, offset, body, marks: OnceLock::new(), is_final: AtomicBool::new(false) }
    }

    /// Passes the bytes from a location to the end of the image to `f`. Sets the read mark.
    #[inline]
    pub(crate) fn read<T>(
        &self,
        generation: u64,
        offset: u64,
        f: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let from_start = self.distance(generation, offset)?;
        let body = self.body.read();
        let at = body.find(from_start).filter(|at| *at < body.used)?;
        let marks = self.marks.get_or_init(|| {
            let words = body.bytes.capacity().div_ceil(MARKED * WORD);
            std::iter::repeat_with(AtomicU64::default).take(words).collect()
        });
        if let Some(marks) = marks.get(at / MARKED / WORD) {
            let (before, mark) = (marks.load(Ordering::Relaxed), 1 << (at / MARKED % WORD));
            if before & mark == 0 {
                marks.store(before | mark, Ordering::Relaxed);
            }
        }
        Some(f(&body.bytes[at..body.used]))
    }

    /// Returns whether the record at this location was read from this image.
    pub(crate) fn was_read_at(&self, generation: u64, offset: u64) -> bool {
        let Some(from_start) = self.distance(generation, offset) else { return false };
        self.body.read().find(from_start).is_some_and(|at| self.is_marked(at))
    }

    fn is_marked(&self, at: usize) -> bool {
        let marks = self.marks.get().and_then(|marks| marks.get(at / MARKED / WORD));
        marks.is_some_and(|marks| marks.load(Ordering::Relaxed) & 1 << (at / MARKED % WORD) != 0)
    }

    #[inline]
    fn distance(&self, generation: u64, offset: u64) -> Option<usize> {
        let is_it = generation == self.generation || mutants::active("image_of_another_file");
        usize::try_from(offset.checked_sub(self.offset)?).ok().filter(|_| is_it)
    }

    /// True if the image has the block at `offset` of the file.
    pub(crate) fn holds(&self, generation: u64, offset: u64) -> bool {
        let Some(from_start) = self.distance(generation, offset) else { return false };
        let body = self.body.read();
        body.find(from_start).is_some_and(|at| at < body.used)
    }

    /// Copies a block of the file, including padding. Returns false if the image does not have it.
    pub(crate) fn copy_block(&self, generation: u64, offset: u64, out: &mut [u8]) -> bool {
        let Some(from_start) = self.distance(generation, offset) else { return false };
        let body = self.body.read();
        let Some(at) = body.find(from_start).filter(|at| *at < body.used) else { return false };
        let mut behind = body.blocks.iter().skip(from_start / BLOCK_SIZE + 1);
        let next = behind.find(|block| **block != ABSENT).map_or(body.used, |next| *next as usize);
        let next = if mutants::active("image_without_padding") { body.used } else { next };
        let len = (next - at).min(out.len());
        out[..len].copy_from_slice(&body.bytes[at..at + len]);
        out[len..].fill(0);
        true
    }

    /// Appends the bytes that `write` writes. Returns their number.
    #[inline(always)]
    pub(crate) fn append(&self, write: impl FnOnce(&mut [u8]) -> usize) -> usize {
        let body = &mut *self.body.write();
        let added = write(&mut body.bytes[body.used..]);
        body.used += added;
        added
    }

    /// Grows the buffer to at least `capacity` bytes.
    pub(crate) fn grow(&self, capacity: usize) {
        let body = &mut *self.body.write();
        if capacity > body.bytes.capacity() {
            let mut larger = AlignedBuf::zeroed(capacity);
            larger.set_len(larger.capacity());
            larger[..body.used].copy_from_slice(&body.bytes[..body.used]);
            body.bytes = larger;
        }
    }

    /// Passes the whole buffer to `change`, with the number of used bytes.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut [u8], usize) -> T) -> T {
        let body = &mut *self.body.write();
        change(&mut body.bytes, body.used)
    }

    /// Passes the whole buffer to `read`, with the number of used bytes.
    pub(crate) fn with_bytes<T>(&self, read: impl FnOnce(&[u8], usize) -> T) -> T {
        let body = self.body.read();
        read(&body.bytes, body.used)
    }

    pub(crate) fn into_bytes(self) -> AlignedBuf {
        self.body.into_inner().bytes
    }

    /// Creates an image for several flushes with a total of `capacity` bytes, and copies this flush to it.
    pub(crate) fn packed(&self, capacity: usize) -> Self {
        let packed =
            Self::new(self.generation, self.offset, AlignedBuf::with_capacity(capacity), 0);
        packed.take_in(self);
        packed
    }

    /// Copies the next flush of the file to this image. Returns false if it is not the next one, or does not fit.
    pub(crate) fn take_in(&self, flush: &Self) -> bool {
        let (from, body) = (flush.body.read(), &mut *self.body.write());
        let end = body.used + from.used;
        if !self.is_end(body, flush) || end > body.bytes.len() {
            return false;
        }
        let begin = body.used;
        body.bytes[begin..end].copy_from_slice(&from.bytes[..from.used]);
        let first = if mutants::active("image_mixes_flushes") { 0 } else { begin };
        let blocks = (0..from.used).step_by(BLOCK_SIZE).map(|block| (first + block) as u32);
        body.blocks.extend(blocks);
        body.used = end;
        true
    }

    /// Extends the image's range over the next flush of the file without copying that flush.
    /// Returns false if `flush` is not the next one.
    pub(crate) fn pass_over(&self, flush: &Self) -> bool {
        let blocks = flush.body.read().used.div_ceil(BLOCK_SIZE);
        let body = &mut *self.body.write();
        let is_next = self.is_end(body, flush);
        if is_next {
            body.blocks.extend(std::iter::repeat_n(ABSENT, blocks));
        }
        is_next
    }

    fn is_end(&self, body: &Body, flush: &Self) -> bool {
        let end = self.offset + (body.blocks.len() * BLOCK_SIZE) as u64;
        (self.generation, end) == (flush.generation, flush.offset)
    }

    /// Marks the image as final: no thread changes its body any more.
    pub(crate) fn finish(&self) {
        self.is_final.store(true, Ordering::Release);
    }

    /// Returns whether the image is immutable. If so, a thread may hold its read lock indefinitely.
    pub(crate) fn is_final(&self) -> bool {
        self.is_final.load(Ordering::Acquire)
    }

    /// True if any record of the image was read.
    pub(crate) fn was_read(&self) -> bool {
        self.marks.get().is_some()
    }

    /// Passes each record to `each`, with its offset in the file, its size, and whether it was read.
    pub(crate) fn records(&self, each: &mut dyn FnMut(u64, usize, &Record<'_>, bool)) {
        let body = self.body.read();
        let mut flush = 0;
        while let Ok((header, _)) = FlushHeader::read_from_prefix(&body.bytes[flush..body.used]) {
            let mut at = flush + FlushHeader::SIZE;
            let end = at + header.length.get() as usize;
            while at < end
                && let Ok((record, size)) = take_apart(&body.bytes[at..end])
            {
                let offset = header.offset.get() + (at - flush) as u64;
                each(offset, size, &record, self.is_marked(at));
                at += size;
            }
            flush = end + header.position_len();
        }
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Image")
            .field("generation", &self.generation)
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}
