//! A flush that is not on disk yet. Records are appended to its memory image.

use crate::growth::usable;
use crate::images::{Image, Images};
use crate::segments::Prepared;
use slotcask_format::checksum::Seed;
use slotcask_format::flush::{FlushHeader, position_len};
use slotcask_format::record::Record;
use slotcask_format::round_up;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_io::File;
use std::sync::Arc;
use zerocopy::{FromBytes, IntoBytes};

/// A flush that is accepting records, queued, or being written. Its position in the log is fixed
/// when it begins, so an accepted record can never fail later for lack of room. Its records are
/// readable in all three states.
#[derive(Debug)]
pub(crate) struct OpenFlush {
    image: Arc<Image>,
    /// Bytes of header, records and position.
    used: usize,
    limit: usize,
    capacity: usize,
    pub first_sequence: u64,
    pub count: u32,
    pub generation: u64,
    pub offset: u64,
    pub file: Arc<dyn File>,
    pub epoch: u32,
    pub flags: u16,
    /// Bytes of cacheable records.
    pub cacheable: usize,
    /// Copies of [`Place::len`] and [`Place::filled`].
    pub file_len: u64,
    pub filled: u64,
    /// Number of the wave that the flush is a part of; 0 outside of waves.
    pub wave: u64,
    /// Number of shards for whose position the flush has room.
    pub wave_shards: usize,
}

/// The place in the log where a flush is written.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub generation: u64,
    pub file: Arc<dyn File>,
    pub offset: u64,
    /// Bytes of the file that flushes may fill; the disk space is allocated.
    pub len: u64,
    /// Maximum that `len` can grow to.
    pub limit: u64,
    /// Bytes at the start of the file whose blocks had been written when the segment became active.
    pub filled: u64,
}

impl Place {
    /// The start of a segment that holds no flushes yet.
    pub(crate) fn at_front(segment: &Prepared, segment_size: u64) -> Self {
        Self {
            generation: segment.generation,
            file: segment.file.clone(),
            offset: SEGMENT_DATA_OFFSET,
            len: usable(segment.len, segment_size),
            limit: segment_size,
            filled: segment.filled,
        }
    }

    /// Bytes that flushes may still fill.
    pub(crate) fn room(&self) -> usize {
        (self.len - self.offset) as usize
    }
}

impl OpenFlush {
    /// Begins a flush at `place`, with a buffer of `capacity` bytes. The flush may take at most
    /// `size_max` bytes on disk.
    pub(crate) fn begin(
        images: &Images,
        capacity: usize,
        place: &Place,
        size_max: usize,
        first_sequence: u64,
        epoch: u32,
    ) -> Self {
        Self {
            image: images.begin(place.generation, place.offset, capacity),
            used: FlushHeader::SIZE,
            limit: place.room().min(size_max),
            capacity,
            first_sequence,
            count: 0,
            generation: place.generation,
            offset: place.offset,
            file: place.file.clone(),
            epoch,
            flags: 0,
            cacheable: 0,
            file_len: place.len,
            filled: place.filled,
            wave: 0,
            wave_shards: 0,
        }
    }

    /// Reserves room for the position of a wave, so that the wave can always end.
    pub(crate) fn reserve_position(&mut self, shards: usize) {
        self.wave_shards = shards;
        self.used += position_len(shards);
    }

    /// Ends the flush with the position of its wave, if it has room for one.
    pub(crate) fn append_position(&self, position: &[u64]) {
        self.image.append(|room| {
            let words = room[..position_len(self.wave_shards)].as_chunks_mut().0;
            words.iter_mut().zip(position).for_each(|(word, last)| *word = last.to_le_bytes());
            position_len(self.wave_shards)
        });
    }

    /// True when `size` more bytes fit, in the segment and in a flush of at most `cap` bytes.
    #[inline]
    pub(crate) fn fits(&self, size: usize, cap: usize) -> bool {
        let end = self.used + size;
        end <= self.limit && end <= cap && end <= self.capacity
    }

    /// True when `size` more bytes fit in the segment. Grows the buffer if necessary.
    pub(crate) fn fits_grown(&mut self, size: usize) -> bool {
        let end = self.used + size;
        if end > self.limit {
            return false;
        }
        if end > self.capacity {
            self.image.grow(end);
            self.capacity = end;
        }
        true
    }

    #[inline(always)]
    pub(crate) fn append(&mut self, seed: Seed, record: &Record<'_>) {
        debug_assert_eq!(record.sequence, self.first_sequence + u64::from(self.count));
        self.used += self.image.append(|room| record.encode(seed, room));
        self.count += 1;
    }

    /// Appends an encoded record.
    pub(crate) fn append_encoded(&mut self, bytes: &[u8]) {
        self.used += self.image.append(|room| {
            room[..bytes.len()].copy_from_slice(bytes);
            bytes.len()
        });
        self.count += 1;
    }

    /// Offset of the next record in the segment.
    #[inline]
    pub(crate) fn end_offset(&self) -> u64 {
        self.offset + (self.used - position_len(self.wave_shards)) as u64
    }

    pub(crate) fn last_sequence(&self) -> u64 {
        self.first_sequence + u64::from(self.count) - 1
    }

    /// Bytes on disk.
    pub(crate) fn size(&self) -> usize {
        round_up(self.used)
    }

    /// Bytes of records.
    pub(crate) fn payload_len(&self) -> usize {
        self.used - FlushHeader::SIZE - position_len(self.wave_shards)
    }

    /// True if reads will look for most of the records in the log's memory.
    pub(crate) fn is_cacheable(&self) -> bool {
        self.cacheable * 2 >= self.payload_len()
    }

    /// Zeroes the padding and up to `ahead` bytes after the flush, and writes the header that `seal` makes for the
    /// body. Returns the number of bytes to write.
    pub(crate) fn seal(&self, ahead: usize, seal: impl FnOnce(&[u8]) -> FlushHeader) -> usize {
        let len = self.image.change(|bytes, used| {
            let len = bytes.len().min(self.size() + ahead);
            bytes[used..len].fill(0);
            len
        });
        // Readers go on while the checksum is computed.
        let header = self.image.with_bytes(|bytes, _| seal(&bytes[FlushHeader::SIZE..self.size()]));
        self.image.change(|bytes, _| bytes[..FlushHeader::SIZE].copy_from_slice(header.as_bytes()));
        len
    }

    /// Passes the first `len` bytes to `write`; `len` is the result of [`OpenFlush::seal`].
    pub(crate) fn with_bytes<T>(&self, len: usize, write: impl FnOnce(&[u8]) -> T) -> T {
        self.image.with_bytes(|bytes, _| write(&bytes[..len]))
    }

    /// Passes the header of a sealed flush to `read`, and its body without padding.
    pub(crate) fn with_records(&self, read: impl FnOnce(FlushHeader, &[u8])) {
        self.image.with_bytes(|bytes, used| {
            let (header, _) =
                FlushHeader::read_from_prefix(bytes).expect("a flush begins with its header");
            read(header, &bytes[FlushHeader::SIZE..used]);
        });
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image)
    }

    pub(crate) fn into_image(self) -> Arc<Image> {
        self.image
    }
}
