//! Long records in the cache.
//!
//! One checksum covers the whole value of a record, so a reader must read all of it once. It then leaves an
//! **outline** in the cache: the record without its value, and a checksum for each **piece** of the value. Later reads
//! verify single pieces by these. Pieces are cache entries of their own, so the cache also holds a value that is too
//! large for one part.

use super::{Cache, CacheKey};
use crate::location::Location;
use crate::record::{CachedRecord, RecordImage};
use slotcask_format::record::{Record, RecordHeader, RecordKind, SLOT_NONE, deadline_extension};
use std::ops::Range;
use std::sync::atomic::Ordering;
use xxhash_rust::xxh3::xxh3_64;

/// Minimum length of a value that gets an outline.
pub const LONG_FROM: usize = 64 << 10;

/// Length of a piece of a value.
pub const PIECE: usize = 16 << 10;

/// The cache takes all pieces of a value of up to 1/`VALUE_PART` of its capacity.
const VALUE_PART: usize = 8;
/// A shared cache splits longer values.
pub(super) const SMALL_VALUE_MAX: usize = 3 << 20;

/// Number of bytes in [`Excerpt::start`].
const START: usize = 32;

/// A record, with a range of its value.
#[derive(Debug, Clone, Copy)]
pub struct Excerpt<'a> {
    /// Has the table, key, sequence and expiry time of the record, but another value.
    pub head: RecordImage<'a>,
    /// Length of the whole value.
    pub value_len: usize,
    /// The first 32 bytes of the value. In a long value, they may have passed no checksum.
    pub start: &'a [u8],
    /// The range, cut at the end of the value.
    pub bytes: &'a [u8],
    /// The record, if the reader had to load all of it.
    pub whole: Option<&'a CachedRecord>,
}

impl<'a> Excerpt<'a> {
    /// A range of a record that is in memory.
    #[must_use]
    #[inline]
    pub fn of(record: RecordImage<'a>, range: &Range<usize>) -> Self {
        let value = record.value();
        let (start, bytes) = (cut(value, &(0..START)), cut(value, range));
        Self { head: record, value_len: value.len(), start, bytes, whole: None }
    }

    /// A record that is not compressed, from its first bytes and without a range. `None` if the bytes end before
    /// [`Excerpt::start`] does.
    #[must_use]
    pub fn of_head(header: &RecordHeader, bytes: &'a [u8]) -> Option<Self> {
        let lengths = [header.extension_len.get(), header.key_len.get()].map(usize::from);
        let head =
            RecordImage::new(bytes.get(..RecordHeader::SIZE + lengths[0] + lengths[1] + START)?);
        Some(Self { value_len: header.value_len.get() as usize, ..Self::of(head, &(0..0)) })
    }
}

#[inline]
fn cut<'a>(bytes: &'a [u8], range: &Range<usize>) -> &'a [u8] {
    bytes.get(range.start..range.end.min(bytes.len())).unwrap_or_default()
}

/// The cache entry of a long record. Its value is the length of the record's value, its start, and the checksums.
#[derive(Debug, Clone, Copy)]
pub struct Outline<'a> {
    /// The record, without a range.
    pub excerpt: Excerpt<'a>,
    /// Empty if the value was not read, or if the file does not hold its plain bytes.
    checksums: &'a [[u8; 8]],
}

impl<'a> Outline<'a> {
    fn of(head: RecordImage<'a>) -> Option<Self> {
        let (value_len, rest) = head.value().split_first_chunk()?;
        let (start, checksums) = rest.split_at_checked(START)?;
        let value_len = u32::from_le_bytes(*value_len) as usize;
        let excerpt = Excerpt { head, value_len, start, bytes: &[], whole: None };
        Some(Self { excerpt, checksums: checksums.as_chunks().0 })
    }

    /// Offset of the value in its record, if single pieces can be read from there.
    #[must_use]
    pub fn value_at(&self) -> Option<usize> {
        let head = self.excerpt.head;
        (!self.checksums.is_empty()).then(|| head.bytes().len() - head.value().len())
    }

    /// Returns whether `bytes` are the intact pieces from the piece `first` on.
    #[must_use]
    pub fn confirms(&self, first: usize, bytes: &[u8]) -> bool {
        let mut pieces = bytes.chunks(PIECE).zip(first..);
        pieces.all(|(piece, at)| self.checksums.get(at) == Some(&xxh3_64(piece).to_le_bytes()))
    }
}

impl CacheKey {
    /// The key of a further entry of the same record: 0 for its outline, and the following numbers for its pieces.
    fn further(self, number: usize) -> Self {
        let step = number as u64 + 1;
        let hash = self.hash.wrapping_add(step.wrapping_mul(0xbf58_476d_1ce4_e5b9));
        Self { stripe: self.stripe.wrapping_add(step as u16), hash }
    }
}

/// An entry that holds only bytes.
const fn entry(value: &[u8]) -> Record<'_> {
    let (slot, kind, extension, key) = (SLOT_NONE, RecordKind::Put, &[], &[]);
    Record { sequence: 0, epoch: 0, table: 0, slot, kind, flags: 0, extension, key, value }
}

impl Cache {
    /// Returns whether a value of `len` bytes is cached as its pieces.
    #[inline]
    pub(super) fn splits(&self, len: usize) -> bool {
        if len < LONG_FROM {
            return false;
        }
        let (capacity, whole_max) = match &self.shared {
            // A part grows to several times the size of its longest record.
            Some(shared) => {
                let limit = shared.client.pool().limit();
                (limit, (limit / self.part_count / 8).min(SMALL_VALUE_MAX))
            }
            None => {
                let capacity = self.capacity() - self.share.load(Ordering::Relaxed);
                (capacity, (capacity / self.part_count.max(1) / 3).max(4 * LONG_FROM - 1))
            }
        };
        len > whole_max && len <= capacity / VALUE_PART
    }

    /// Adds the outline of the record at `at`, whose value has at least [`LONG_FROM`] bytes.
    pub fn insert_outline(&self, key: CacheKey, at: Location, excerpt: &Excerpt<'_>) {
        let Excerpt { head, value_len, start, whole, .. } = *excerpt;
        let mut value = [&(value_len as u32).to_le_bytes(), start].concat();
        // A value that is longer than its place in the file is compressed.
        if let Some(whole) = whole.filter(|_| value_len < at.size_max() && !at.is_in_block()) {
            let pieces = whole.value().chunks(PIECE);
            value.extend(pieces.flat_map(|piece| xxh3_64(piece).to_le_bytes()));
        }
        let deadline = head.deadline_ms().map(deadline_extension);
        let extension = deadline.as_ref().map_or(&[][..], |bytes| &bytes[..]);
        let (sequence, table) = (head.sequence(), head.table());
        let outline = Record { sequence, table, extension, key: head.key(), ..entry(&value) };
        self.insert_entry(key.further(0), at, &outline);
    }

    /// Adds the pieces in `bytes`, which begin with the piece `first` of the value at `at`.
    pub fn insert_pieces(&self, key: CacheKey, at: Location, first: usize, bytes: &[u8]) {
        for (piece, number) in bytes.chunks(PIECE).zip(first + 1..) {
            self.insert_entry(key.further(number), at, &entry(piece));
        }
    }

    /// Adds an entry for a reader, so the limit on unread records does not apply.
    fn insert_entry(&self, key: CacheKey, at: Location, entry: &Record<'_>) {
        self.add(key, Some(RecordImage::len_of(entry)), |part| part.write(key.hash, at, entry));
    }

    /// Returns whether the cache has the record at `at`, as a whole or from its first piece on.
    #[must_use]
    #[inline]
    pub fn has(&self, key: CacheKey, at: Location) -> bool {
        let has = |key| self.get_with(key, at, |_| ()).is_some();
        has(key) || at.size_max() >= LONG_FROM && has(key.further(1))
    }

    /// Passes the outline of the record at `at` to `f`, as [`Cache::get_with`] does.
    pub fn outline<T>(
        &self,
        key: CacheKey,
        at: Location,
        f: impl FnOnce(Outline<'_>) -> T,
    ) -> Option<T> {
        self.get_with(key.further(0), at, |head| Outline::of(head).map(f))?
    }

    /// Appends a range of the value at `at` to `out`, up to the first piece that is not cached. Returns the rest of the
    /// range, which must lie within the value.
    pub fn copy_pieces(
        &self,
        (key, at): (CacheKey, Location),
        mut range: Range<usize>,
        out: &mut Vec<u8>,
    ) -> Range<usize> {
        while !range.is_empty() {
            let begin = range.start / PIECE * PIECE;
            let copy = |piece: RecordImage<'_>| {
                out.extend_from_slice(cut(
                    piece.value(),
                    &(range.start - begin..range.end - begin),
                ));
            };
            if self.get_with(key.further(begin / PIECE + 1), at, copy).is_none() {
                break;
            }
            range.start = range.end.min(begin + PIECE);
        }
        range
    }

    /// Passes the record at `at` to `f`, if the cache has its outline and all its pieces.
    #[cold]
    pub fn get_joined<T>(
        &self,
        key: CacheKey,
        at: Location,
        f: impl FnOnce(RecordImage<'_>) -> T,
    ) -> Option<T> {
        let (mut image, len) = self.outline(key, at, |Outline { excerpt, .. }| {
            (excerpt.head.without_value(excerpt.value_len), excerpt.value_len)
        })?;
        let has = |number| self.get_with(key.further(number), at, |_| ()).is_some();
        if !(1..=len.div_ceil(PIECE)).all(has) {
            return None;
        }
        image.reserve_exact(len);
        let is_whole = self.copy_pieces((key, at), 0..len, &mut image).is_empty();
        is_whole.then(|| f(RecordImage::new(&image)))
    }
}
