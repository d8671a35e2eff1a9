//! Reads that need only the key, sequence and expiry time of a record, and perhaps a range of its value. Once the cache
//! has the outline of a long record, their cost does not depend on the length of the value.

use super::RecordReader;
use crate::error::{Error, Result};
use slotcask_cask::{
    CacheKey, CachedRecord, Excerpt, KeyHash, Keydir, LONG_FROM, Location, PIECE, RecordImage,
};
use slotcask_format::record::{FLAG_LZ4, RecordHeader, RecordKind};
use slotcask_format::{BLOCK_SIZE, round_up};
use slotcask_io::AlignedBuf;
use std::ops::Range;
use zerocopy::FromBytes;

/// Bytes that are read for the header and the key of a long record. A longer key is read with its value.
const HEAD_MAX: usize = 1024;

/// A range is wide if it exceeds this many bytes, and half of its record.
const WIDE_FROM: usize = 256 << 10;

impl RecordReader {
    /// Finds the record of a key by its hash, and passes a range of it to `f`, as [`RecordReader::in_memory`] does.
    /// `seed` is that of the hash. Unless `may_block` is set, returns [`Error::WouldBlock`] instead of reading the disk.
    #[inline]
    pub fn excerpt<T>(
        &self,
        (table, keydir): (u32, &Keydir),
        (hash, seed): (KeyHash, u64),
        (range, may_block): (&Range<usize>, bool),
        mut f: impl FnMut(Location, Excerpt<'_>) -> T,
    ) -> Result<Option<T>> {
        let Some(at) = keydir.get(hash) else { return Ok(None) };
        let mut pass = |record: RecordImage<'_>| f(at, Excerpt::of(record, range));
        let in_log = self
            .files
            .images()
            .read(at.generation(), at.offset(), |bytes| RecordImage::of_log(bytes).map(&mut pass));
        let key = CacheKey::new(table, hash);
        let mut found = in_log.flatten().or_else(|| self.cache.get_with(key, at, pass));
        if found.is_none() {
            let (record, wanted) = ((hash, seed, at), (range, may_block));
            let mut pass = |at, excerpt: Excerpt<'_>| found = Some(f(at, excerpt));
            self.load_excerpt((table, keydir), record, wanted, &mut pass)?;
        }
        Ok(found)
    }

    /// As [`RecordReader::excerpt`], for a record that was at `at`, and is not in memory as a whole.
    fn load_excerpt(
        &self,
        (table, keydir): (u32, &Keydir),
        (hash, seed, at): (KeyHash, u64, Location),
        (range, may_block): (&Range<usize>, bool),
        f: &mut dyn FnMut(Location, Excerpt<'_>),
    ) -> Result<()> {
        let key = CacheKey::new(table, hash);
        // A wide range is read and cached as the whole record.
        let is_wide = range.len() > (at.size_max() / 2).max(WIDE_FROM);
        if is_wide {
            if self.cache.get_joined(key, at, |record| f(at, Excerpt::of(record, range))).is_some()
            {
                return Ok(());
            }
        } else if let Some(bytes) = self.range_by_outline((key, at), range, may_block) {
            let bytes = &bytes[..];
            if self.cache.outline(key, at, |it| f(at, Excerpt { bytes, ..it.excerpt })).is_some() {
                return Ok(());
            }
        }
        let (at, record) = match self.read_log(at) {
            // The log's memory has the value in its compressed form.
            Some(record) => {
                if record.value().len() >= LONG_FROM {
                    self.keep((table, keydir), hash, at, &record, true);
                }
                (at, record)
            }
            None if !may_block => return Err(Error::WouldBlock),
            None => {
                let is_it = |head: RecordImage<'_>| {
                    head.table() == table && KeyHash::of(seed, head.key()) == hash
                };
                if range.is_empty() && self.read_head((key, at), is_it, f).is_some() {
                    return Ok(());
                }
                let Some(found) = self.find((table, keydir), hash)? else { return Ok(()) };
                found
            }
        };
        let excerpt = Excerpt { whole: Some(&record), ..Excerpt::of(record.image(), range) };
        if excerpt.value_len >= LONG_FROM && !is_wide {
            self.keep_range((key, at), &record, range);
            self.cache.insert_outline(key, at, &excerpt);
            self.settle();
        }
        f(at, excerpt);
        Ok(())
    }

    /// Caches the pieces of a record that a range touches.
    fn keep_range(
        &self,
        (key, at): (CacheKey, Location),
        record: &CachedRecord,
        range: &Range<usize>,
    ) {
        let pieces = pieces_of(range, record.value().len());
        self.cache.insert_pieces(key, at, pieces.start / PIECE, &record.value()[pieces]);
    }

    /// Returns a range of a long value from cached pieces, and from others that its outline confirms. After a failure,
    /// the caller reads the whole record, which names the cause.
    fn range_by_outline(
        &self,
        (key, at): (CacheKey, Location),
        range: &Range<usize>,
        may_block: bool,
    ) -> Option<Vec<u8>> {
        let (len, value_at) =
            self.cache.outline(key, at, |it| (it.excerpt.value_len, it.value_at()))?;
        let mut bytes = Vec::new();
        let rest = self.cache.copy_pieces((key, at), range.start..range.end.min(len), &mut bytes);
        if rest.is_empty() {
            return Some(bytes);
        }
        let (pieces, value_at) = (pieces_of(&rest, len), value_at.filter(|_| may_block)?);
        let (blocks, skip) = self.read_within(at, value_at + pieces.start, pieces.len())?;
        let (first, read) = (pieces.start / PIECE, blocks.get(skip..skip + pieces.len())?);
        self.cache.outline(key, at, |outline| outline.confirms(first, read)).filter(|is| *is)?;
        self.cache.insert_pieces(key, at, first, read);
        self.settle();
        bytes.extend_from_slice(&read[rest.start - pieces.start..][..rest.len()]);
        Some(bytes)
    }

    /// Reads a long record without its value, and passes it to `f`. The header has its own checksum, and `is_it` must
    /// verify the key by its hash. Only the checksum of the value covers an expiry time, so the record must have none.
    fn read_head(
        &self,
        (key, at): (CacheKey, Location),
        is_it: impl Fn(RecordImage<'_>) -> bool,
        f: &mut dyn FnMut(Location, Excerpt<'_>),
    ) -> Option<()> {
        if at.size_max() < LONG_FROM || at.is_in_block() {
            return None;
        }
        let (blocks, skip) = self.read_within(at, 0, HEAD_MAX)?;
        let (header, _) = RecordHeader::ref_from_prefix(blocks.get(skip..)?).ok()?;
        let is_plain = header.invalid(self.seed).is_none()
            && header.kind == RecordKind::Put as u8
            && header.flags & FLAG_LZ4 == 0
            && header.extension_len.get() == 0
            && header.value_len.get() as usize >= LONG_FROM
            && self.files.can_hold(at.generation(), header.sequence.get());
        let excerpt = Excerpt::of_head(header, &blocks[skip..]);
        let excerpt = excerpt.filter(|excerpt| is_plain && is_it(excerpt.head))?;
        self.cache.insert_outline(key, at, &excerpt);
        self.settle();
        f(at, excerpt);
        Some(())
    }

    /// Reads the blocks that have `len` bytes of the record at `at`, from `offset` on. Also returns the place of these
    /// bytes within the blocks.
    fn read_within(&self, at: Location, offset: usize, len: usize) -> Option<(AlignedBuf, usize)> {
        let (file, start) = (self.files.get(at.generation())?, at.offset() + offset as u64);
        let skip = start as usize % BLOCK_SIZE;
        let mut blocks = AlignedBuf::zeroed(round_up(skip + len));
        slotcask_cask::read_blocks(&*file, start - skip as u64, &mut blocks).ok()?;
        Some((blocks, skip))
    }
}

/// Widens a range to whole pieces, within a value of `len` bytes.
fn pieces_of(range: &Range<usize>, len: usize) -> Range<usize> {
    let end = range.end.min(len);
    if range.start < end {
        range.start / PIECE * PIECE..end.next_multiple_of(PIECE).min(len)
    } else {
        0..0
    }
}
