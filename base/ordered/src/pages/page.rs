//! A page: consecutive rows in 8 KiB.
//!
//! ```text
//! prefix | entries, by key -> | free | <- rows, in any order, with holes
//! ```
//!
//! All keys in a page share the prefix. Each entry stores the next four bytes of its key, so a
//! search rarely has to read a row (Graefe and Larson, "B-tree indexes and CPU caches", 2001).
//! Holes remain until the page is rebuilt.

use super::row::{ENTRY, HAS_VALUE, IS_LONG, OFFSET, Row, take};
use crate::keys::{common_len, compare, prefetch_lines, separator, word_of};
use slotcask_format::mutants;
use slotcask_io::Block;
use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) const PAGE_SIZE: usize = Block::SIZE;
/// Number of bytes to which bulk loading and packing fill a page. The spare room keeps the first
/// insert from splitting it.
pub(super) const FILL: usize = PAGE_SIZE / 8 * 7;
/// A page with more used bytes than this is split instead of compacted, because it would soon need
/// compacting again.
const COMPACTED_MAX: usize = PAGE_SIZE / 16 * 15;
const PREFIX_MAX: usize = 128;
/// Prefetch distance of scans, in rows.
const AHEAD: usize = 10;
/// Bytes of a page covered by one read mark.
const MARKED: usize = PAGE_SIZE / 64;

/// The keys that are too long to be stored in the page. A row refers to its key by index, and an empty key marks a free
/// index.
#[derive(Debug, Default)]
struct LongKeys(Vec<Box<[u8]>>);

/// A row on its way to a page.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moved<'a> {
    pub row: Row<'a>,
    /// The row was read since the last eviction sweep.
    was_read: bool,
    /// The flags and the bytes of the row in its old page, if they can be copied as they are.
    encoded: Option<(u16, &'a [u8])>,
}

impl<'a> From<Row<'a>> for Moved<'a> {
    fn from(row: Row<'a>) -> Self {
        Self { row, was_read: false, encoded: None }
    }
}

/// Result of a search: `Ok` with the index of the key's entry, or `Err` with its insertion point.
pub(super) type Found = Result<usize, usize>;

#[derive(Debug)]
pub(super) struct Page {
    /// The first pages of a table lie on the heap. Its only page may be smaller than [`PAGE_SIZE`].
    bytes: Block,
    long: Option<Box<LongKeys>>,
    /// Read marks. Bit n is set if a row that begins in the nth 64th of the page was read since the
    /// last eviction sweep.
    marks: AtomicU64,
    /// No row expires before this time.
    soonest: AtomicU64,
    count: u16,
    prefix: u16,
    /// Offset of the lowest row.
    heap: u16,
    /// Bytes of entries and rows, without holes.
    used: u16,
}

fn head_of(rest: &[u8]) -> u32 {
    (word_of(rest) >> 32) as u32
}

/// The key bytes in an entry.
#[inline(always)]
const fn head([a, b, c, d, ..]: &[u8; ENTRY]) -> u32 {
    u32::from_le_bytes([*a, *b, *c, *d])
}

impl Page {
    pub(super) fn new(bytes: Block) -> Self {
        let heap = bytes.len() as u16;
        let (marks, soonest) = (0.into(), u64::MAX.into());
        Self { bytes, long: None, marks, soonest, count: 0, prefix: 0, heap, used: 0 }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.count.into()
    }

    pub(super) fn used(&self) -> usize {
        self.used.into()
    }

    /// Returns a time before which no row expires.
    pub(super) fn soonest(&self) -> u64 {
        self.soonest.load(Relaxed)
    }

    /// Sets the result of [`Page::soonest`], after the caller has read all rows.
    pub(super) fn set_soonest(&self, expires_ms: u64) {
        self.soonest.store(expires_ms, Relaxed);
    }

    pub(super) fn capacity(&self) -> usize {
        self.bytes.len()
    }

    #[inline(always)]
    fn entries(&self) -> &[[u8; ENTRY]] {
        self.bytes[self.prefix.into()..][..self.len() * ENTRY].as_chunks().0
    }

    /// Offset and flags of a row.
    #[inline(always)]
    fn place(&self, at: usize) -> u16 {
        let [.., low, high] = self.entries()[at];
        u16::from_le_bytes([low, high])
    }

    fn set_place(&mut self, at: usize, place: u16) {
        let end = usize::from(self.prefix) + (at + 1) * ENTRY;
        self.bytes[end - 2..end].copy_from_slice(&place.to_le_bytes());
    }

    #[inline(always)]
    pub(super) fn row(&self, at: usize) -> Row<'_> {
        let place = self.place(at);
        Row::read(place, &self.bytes[usize::from(place & OFFSET)..], |number| self.long_key(number))
    }

    #[inline(always)]
    fn long_key(&self, number: usize) -> &[u8] {
        self.long.as_ref().map_or(&[], |long| &long.0[number])
    }

    /// Prefetches the first `lines` cache lines of a row.
    #[inline(always)]
    pub(super) fn prefetch_row(&self, at: usize, lines: usize) {
        prefetch_lines(
            self.bytes.as_ptr().wrapping_add(usize::from(self.place(at) & OFFSET)),
            lines,
        );
    }

    /// Prefetches the entries. A binary search would load one cache line after another.
    #[inline(always)]
    pub(super) fn prefetch_entries(&self) {
        let front = usize::from(self.prefix) + self.len() * ENTRY;
        prefetch_lines(self.bytes.as_ptr(), front.div_ceil(64).min(12));
        // The upper half may lie on another page of the system, whose address is translated meanwhile.
        prefetch_lines(self.bytes.as_ptr().wrapping_add(PAGE_SIZE - 64), 1);
    }

    /// Prefetches the entries, and the place of a new row of `size` bytes.
    #[inline(always)]
    pub(super) fn prefetch_for(&self, size: usize) {
        self.prefetch_entries();
        let start = self.bytes.as_ptr().wrapping_add(usize::from(self.heap).saturating_sub(size));
        prefetch_lines(start, if size == 0 { 0 } else { (size / 64 + 2).min(8) });
    }

    /// Prefetches the row that a search for `key` will probably read.
    #[inline]
    pub(super) fn prefetch_found(&self, key: &[u8]) {
        let wanted = head_of(key.get(self.prefix.into()..).unwrap_or_default());
        let at = self.entries().partition_point(|entry| head(entry) < wanted);
        if at < self.len() {
            self.prefetch_row(at, 2);
        }
    }

    #[inline(always)]
    fn mark_of(&self, at: usize) -> u64 {
        1 << (usize::from(self.place(at) & OFFSET) / MARKED)
    }

    /// Notes that rows were read, so that their values survive the next eviction.
    #[inline]
    pub(super) fn mark(&self, rows: std::ops::Range<usize>) {
        self.set_marks(rows.fold(0, |marks, at| marks | self.mark_of(at)));
    }

    /// Like [`Page::mark`], with the result of [`Page::visit`].
    #[inline]
    pub(super) fn set_marks(&self, marks: u64) {
        if self.marks.load(Relaxed) & marks != marks {
            self.marks.fetch_or(marks, Relaxed);
        }
    }

    fn is_marked(&self, at: usize) -> bool {
        self.marks.load(Relaxed) & self.mark_of(at) != 0
    }

    #[inline]
    pub(super) fn search(&self, key: &[u8]) -> Found {
        let (entries, prefix) = (self.entries(), usize::from(self.prefix));
        self.prefetch_entries();
        if prefix > 0 {
            match compare(&key[..prefix.min(key.len())], &self.bytes[..prefix]) {
                Ordering::Less => return Err(0),
                Ordering::Greater => return Err(entries.len()),
                Ordering::Equal => {}
            }
        }
        let wanted = head_of(&key[prefix..]);
        let mut low = entries.partition_point(|entry| head(entry) < wanted);
        let is_tied = |at: usize| entries.get(at).is_some_and(|entry| head(entry) == wanted);
        let mut high = match (is_tied(low), is_tied(low + 1)) {
            (false, _) => return Err(low),
            (true, false) => low + 1,
            (true, true) => entries.partition_point(|entry| head(entry) <= wanted),
        };
        while low < high {
            let middle = usize::midpoint(low, high);
            self.prefetch_row(middle, 4);
            match self.row(middle).key.cmp(key) {
                Ordering::Equal => return Ok(middle),
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Returns the number of rows before `bound`, which is the end of a range if `is_end` is set,
    /// and its start otherwise.
    #[inline]
    pub(super) fn rank(&self, bound: Bound<&[u8]>, is_end: bool) -> usize {
        let (key, is_behind) = match bound {
            Bound::Unbounded => return if is_end { self.len() } else { 0 },
            Bound::Included(key) => (key, is_end),
            Bound::Excluded(key) => (key, !is_end),
        };
        self.search(key).map_or_else(|at| at, |at| at + usize::from(is_behind))
    }

    /// Encodes a row at `offset`. Returns the offset combined with the row's flags.
    #[inline]
    fn write(&mut self, offset: u16, row: &Row<'_>) -> u16 {
        let long = (row.long_size() > 0).then(|| {
            let keys = &mut self.long.get_or_insert_default().0;
            let number = keys.iter().position(|key| key.is_empty()).unwrap_or(keys.len());
            keys.resize_with(keys.len().max(number + 1), Box::default);
            keys[number] = row.key.into();
            number as u16
        });
        if let Some(expires_ms) = row.expires_ms {
            self.set_soonest(self.soonest().min(expires_ms));
        }
        self.used += row.size() as u16;
        offset | row.write(long, &mut self.bytes[offset.into()..])
    }

    /// Turns a row into a hole. Its entry stays.
    fn release(&mut self, at: usize) {
        self.used -= self.row(at).size() as u16;
        let place = self.place(at);
        if let Some(long) = self.long.as_mut().filter(|_| place & IS_LONG != 0) {
            let number = u16::from_le_bytes(take(&mut &self.bytes[usize::from(place & OFFSET)..]));
            long.0[usize::from(number)] = Box::default();
        }
    }

    /// Inserts a row at index `at`. The row must have the page's prefix and fit in the free space.
    #[inline]
    fn insert(&mut self, at: usize, row: &Row<'_>) {
        let prefix = usize::from(self.prefix);
        let (start, end) = (prefix + at * ENTRY, prefix + self.len() * ENTRY);
        if start < end {
            self.bytes.copy_within(start..end, start + ENTRY);
        }
        let head = head_of(row.key.get(prefix..).unwrap_or_default());
        self.bytes[start..start + 4].copy_from_slice(&head.to_le_bytes());
        self.count += 1;
        self.heap -= (row.size() - ENTRY) as u16;
        let place = self.write(self.heap, row);
        self.set_place(at, place);
    }

    pub(super) fn remove(&mut self, at: usize) {
        self.release(at);
        let prefix = usize::from(self.prefix);
        let (start, end) = (prefix + at * ENTRY, prefix + self.len() * ENTRY);
        self.bytes.copy_within(start + ENTRY..end, start);
        self.count -= 1;
    }

    /// Adds or replaces a row. Returns false and changes nothing if the page must be split.
    #[inline]
    pub(super) fn put(&mut self, found: Found, row: &Row<'_>) -> bool {
        let (size, prefix) = (row.size(), usize::from(self.prefix));
        let old = found.map_or(0, |at| self.row(at).size());
        let free = usize::from(self.heap) - prefix - self.len() * ENTRY;
        let has_prefix = || {
            prefix == 0
                || row.key.starts_with(&self.bytes[..prefix])
                || mutants::active("page_prefix_stays")
        };
        match found {
            Ok(at) if size <= old => {
                self.release(at);
                let place = self.write(self.place(at) & OFFSET, row);
                self.set_place(at, place);
            }
            Ok(at) if size <= free => {
                let was_read = self.is_marked(at);
                self.remove(at);
                self.insert(at, row);
                self.mark(at..at + usize::from(was_read));
            }
            Err(at) if size <= free && has_prefix() => self.insert(at, row),
            _ if self.used() - old + size > COMPACTED_MAX => return false,
            _ => {
                let old = self.detach();
                self.fill(&old.rows_with(found, row));
            }
        }
        true
    }

    /// Returns a copy of the page, from which the page can then be rebuilt.
    pub(super) fn detach(&mut self) -> Self {
        let bytes = Block::on_heap(&*self.bytes);
        let marks = self.marks.load(Relaxed).into();
        Self { bytes, long: self.long.take(), marks, soonest: self.soonest().into(), ..*self }
    }

    /// Passes rows to `each`, and prefetches `LINES` cache lines of the rows that follow. Returns their read marks.
    #[inline(always)]
    pub(super) fn visit<const LINES: usize>(
        &self,
        rows: std::ops::Range<usize>,
        mut each: impl FnMut(Row<'_>),
    ) -> u64 {
        let (bytes, entries) = (&*self.bytes, &self.entries()[rows]);
        let place_of = |[.., low, high]: &[u8; ENTRY]| u16::from_le_bytes([*low, *high]);
        let prefetch = |entry| {
            prefetch_lines(
                bytes.as_ptr().wrapping_add(usize::from(place_of(entry) & OFFSET)),
                LINES,
            );
        };
        entries.iter().take(AHEAD).for_each(prefetch);
        let mut marks = 0;
        for (at, entry) in entries.iter().enumerate() {
            entries.get(at + AHEAD).into_iter().for_each(prefetch);
            let offset = usize::from(place_of(entry) & OFFSET);
            marks |= 1 << (offset / MARKED);
            each(Row::read(place_of(entry), &bytes[offset..], |number| self.long_key(number)));
        }
        marks
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Moved<'_>> {
        let (bytes, marks) = (&*self.bytes, self.marks.load(Relaxed));
        self.entries().iter().map(move |[.., low, high]| {
            let place = u16::from_le_bytes([*low, *high]);
            let offset = usize::from(place & OFFSET);
            let row = Row::read(place, &bytes[offset..], |number| self.long_key(number));
            // A long key gets another number in its new page.
            let encoded = (place & IS_LONG == 0)
                .then(|| (place & !OFFSET, &bytes[offset..offset + row.size() - ENTRY]));
            Moved { row, was_read: marks >> (offset / MARKED) & 1 == 1, encoded }
        })
    }

    fn rows_with<'a>(&'a self, found: Found, row: &Row<'a>) -> Vec<Moved<'a>> {
        let mut rows = Vec::with_capacity(self.len() + 1);
        rows.extend(self.rows());
        match found {
            Ok(at) => rows[at] = Moved { was_read: rows[at].was_read, ..Moved::from(*row) },
            Err(at) => rows.insert(at, Moved::from(*row)),
        }
        rows
    }

    /// Replaces the contents with ascending rows, which must fit in [`PAGE_SIZE`] bytes.
    pub(super) fn fill(&mut self, rows: &[Moved<'_>]) {
        let prefix = match rows {
            [first, .., last] => &first.row.key[..common_len(first.row.key, last.row.key)],
            _ => &[],
        };
        self.fill_behind(prefix, rows);
    }

    /// Appends a row as the bytes that it had in another page.
    #[inline]
    fn append_encoded(&mut self, row: &Row<'_>, flags: u16, encoded: &[u8]) {
        let prefix = usize::from(self.prefix);
        let entry = prefix + self.len() * ENTRY;
        self.count += 1;
        self.heap -= encoded.len() as u16;
        self.used += (encoded.len() + ENTRY) as u16;
        if let Some(expires_ms) = row.expires_ms {
            self.set_soonest(self.soonest().min(expires_ms));
        }
        let (heap, bytes) = (self.heap, &mut *self.bytes);
        bytes[heap.into()..][..encoded.len()].copy_from_slice(encoded);
        let head = head_of(row.key.get(prefix..).unwrap_or_default());
        bytes[entry..entry + 4].copy_from_slice(&head.to_le_bytes());
        bytes[entry + 4..entry + ENTRY].copy_from_slice(&(heap | flags).to_le_bytes());
    }

    fn fill_behind(&mut self, prefix: &[u8], rows: &[Moved<'_>]) {
        let size: usize = rows.iter().map(|moved| moved.row.size()).sum();
        if self.capacity() < PAGE_SIZE && size + size / 4 > self.capacity() {
            self.bytes =
                Block::on_heap(vec![0; (size + size / 4).next_power_of_two().min(PAGE_SIZE)]);
        }
        let room = self.capacity().checked_sub(size).expect("the rows fit");
        // A one-byte prefix is not worth the extra comparison.
        let prefix = Some(prefix.len().min(PREFIX_MAX).min(room))
            .filter(|len| *len > 1)
            .map_or(&[][..], |len| &prefix[..len]);
        self.bytes[..prefix.len()].copy_from_slice(prefix);
        (self.prefix, self.heap) = (prefix.len() as u16, self.capacity() as u16);
        (self.count, self.used, self.long) = (0, 0, None);
        self.set_soonest(u64::MAX);
        let (mut marks, loses_expiry) = (0, mutants::active("page_move_loses_expiry"));
        for (at, Moved { row, was_read, encoded }) in rows.iter().enumerate() {
            match encoded {
                _ if loses_expiry => self.insert(at, &Row { expires_ms: None, ..*row }),
                Some((flags, encoded)) => self.append_encoded(row, *flags, encoded),
                None => self.insert(at, row),
            }
            marks |= u64::from(*was_read) << (usize::from(self.heap) / MARKED);
        }
        self.marks = marks.into();
    }

    /// Splits the page to add or replace a row that does not fit. The upper rows move to the empty
    /// page `right`. Returns the separator of the two pages.
    pub(super) fn split(&mut self, found: Found, row: &Row<'_>, right: &mut Self) -> Vec<u8> {
        // For ascending inserts, split at the insertion point, so that the left page stays full.
        let ascending =
            found.err().filter(|at| *at > 0 && self.place(at - 1) & OFFSET == self.heap);
        if ascending == Some(self.len()) {
            // Guess that the coming keys will share a prefix as long as this page's.
            let prefix = &row.key[..common_len(self.row(0).key, row.key)];
            right.fill_behind(prefix, &[Moved::from(*row)]);
            return separator(self.row(self.len() - 1).key, row.key).to_vec();
        }
        let old = self.detach();
        let rows = old.rows_with(found, row);
        let half = count_within(&rows, (old.used() + row.size()) / 2).min(rows.len() - 1);
        let cut = half.max(ascending.unwrap_or(0));
        self.fill(&rows[..cut]);
        right.fill(&rows[cut..]);
        separator(rows[cut - 1].row.key, rows[cut].row.key).to_vec()
    }

    /// Fills this page up to [`FILL`] bytes with rows from the page `right`. This page must not already exceed that
    /// size. Returns the new separator, or `None` if all rows have moved.
    pub(super) fn pack(&mut self, right: &mut Self) -> Option<Vec<u8>> {
        let (old, old_right) = (self.detach(), right.detach());
        let rows: Vec<_> = old.rows().chain(old_right.rows()).collect();
        let cut = count_within(&rows, FILL);
        self.fill(&rows[..cut]);
        right.fill(&rows[cut..]);
        rows.get(cut).map(|first| separator(rows[cut - 1].row.key, first.row.key).to_vec())
    }

    /// Drops the values that were not read since the last call. Returns the number of bytes freed.
    pub(super) fn evict(&mut self) -> usize {
        let before = self.used;
        for at in 0..self.len() {
            let place = self.place(at);
            if place & HAS_VALUE == 0 || self.is_marked(at) {
                continue;
            }
            let (row, offset) = (self.row(at), usize::from(place & OFFSET));
            let (size, value_size) = (row.size(), row.value_size());
            if mutants::active("page_evicted_reads_empty") {
                self.bytes[offset + size - ENTRY - value_size..][..2].fill(0);
                self.used -= (size - self.row(at).size()) as u16;
                continue;
            }
            self.used -= value_size as u16;
            self.set_place(at, place & !HAS_VALUE);
        }
        self.marks = 0.into();
        usize::from(before - self.used)
    }
}

/// Returns how many leading rows fit in `size` bytes.
fn count_within(rows: &[Moved<'_>], size: usize) -> usize {
    let mut sum = 0;
    let fits = |moved: &&Moved<'_>| {
        sum += moved.row.size();
        sum <= size
    };
    rows.iter().take_while(fits).count()
}
