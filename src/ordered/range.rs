//! Scans of a range of keys.

use crate::error_fuse::ErrorFuse;
use crate::ordered::ahead::Ahead;
use crate::ordered::tables::{Fetched, OrderedTable};
use slotcask_shard::scan::{Current, Cursor};
use slotcask_shard::{Error, Result, prefix_end};
use slotcask_typed::Span;
use std::ops::{Bound, RangeBounds};

/// Number of slots of a fixed table that are prefetched.
const AHEAD: usize = 8;

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// Iterator over a key range of an ordered table, sorted by the bytes of the keys.
///
/// The scan is weakly consistent: each returned pair existed at some moment of the scan, and concurrent puts and
/// deletes may or may not be seen. No key is returned twice, and expired values are skipped. No lock is held between
/// two calls.
///
/// The scan copies keys in groups, and each group shows all shards at one moment. So if keys are added in the order of
/// the scan, it skips none of them. A scan does not look empty because a writer moves its only row. A copy may wait for a
/// write in progress.
#[derive(Debug)]
pub struct Range<T: OrderedTable> {
    table: T,
    cursor: Cursor,
    /// The current value, unless the cursor has it.
    value: Vec<u8>,
    ahead: Ahead,
    /// Maximum number of further pairs.
    left: usize,
    pub(crate) ended: ErrorFuse,
}

/// A pair with its shard. `before` is the result of the callback that ran before the value was read.
pub(super) struct Seen<'a, S> {
    pub shard: usize,
    pub before: S,
    pub key: &'a [u8],
    pub value: &'a [u8],
}

/// Iterator over the keys of a range, which reads no values; see [`Range::keys`].
#[derive(Debug)]
pub struct Keys<T: OrderedTable> {
    range: Range<T>,
}

/// One page of a range, and the cursor for the next page; see [`Range::page`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The pairs, in the order of the scan.
    pub pairs: Vec<Pair>,
    /// The last key of this page: pass it to [`Range::after`] to get the next page. `None` if the range has ended, or
    /// the limit was 0. Any other full page has a key here, even if the next page turns out to be empty.
    pub next: Option<Vec<u8>>,
}

impl<T: OrderedTable> Range<T> {
    pub(crate) fn new<K: AsRef<[u8]>>(table: &T, bounds: impl RangeBounds<K>) -> Result<Self> {
        let owned = |bound: Bound<&K>| bound.map(|key| key.as_ref().to_vec());
        Self::of_span(table, (owned(bounds.start_bound()), owned(bounds.end_bound())))
    }

    #[inline]
    pub(crate) fn of_span(table: &T, span: Span) -> Result<Self> {
        let table = table.for_scan();
        let mut cursor = Cursor::on(table.shard_of(&span), table.sources()?, span.0, span.1);
        cursor.copy_values(T::HAS_PAGES);
        cursor.guess(table.scan_length().guess());
        let (ahead, ended) = (Ahead::default(), ErrorFuse::default());
        Ok(Self { table, cursor, value: Vec::new(), ahead, left: usize::MAX, ended })
    }

    pub(crate) fn of_prefix(table: &T, prefix: &[u8]) -> Result<Self> {
        let end = prefix_end(prefix).map_or(Bound::Unbounded, Bound::Excluded);
        Self::of_span(table, (Bound::Included(prefix.to_vec()), end))
    }

    /// Reverses the order: the highest key comes first. Call it before the first pair is read. A second call reverses
    /// the order again.
    #[must_use]
    pub fn descending(mut self) -> Self {
        self.cursor.turn();
        self
    }

    /// Starts after `key` in the direction of the scan, so call `descending` first. The key need not exist. On a scan
    /// that has passed `key`, it returns pairs again. The range only narrows: with a key before its start, or before the
    /// key of an earlier call, the scan begins there.
    #[must_use]
    pub fn after(mut self, key: impl AsRef<[u8]>) -> Self {
        self.cursor.skip_to(key.as_ref());
        self
    }

    /// Ends the scan after `count` more pairs. Faster than [`Iterator::take`] if the count varies, because the scan
    /// copies no more rows than it returns. A later call can lower the limit, but cannot raise it.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let words = store.cask_or_create("words", slotcask::CaskOptions::new().ordered(true))?;
    /// words.put_many(&[("ant", "1"), ("bee", "2"), ("cat", "3"), ("dog", "4")])?;
    /// let keys: Vec<_> = words.range("b"..)?.limit(2).keys().collect::<Result<_, _>>()?;
    /// assert_eq!(keys, [b"bee", b"cat"]);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    #[must_use]
    pub fn limit(mut self, count: usize) -> Self {
        self.left = self.left.min(count);
        let left = self.left;
        self.expect(left)
    }

    /// Hints that `count` more pairs will be read.
    pub(super) fn expect(mut self, count: usize) -> Self {
        self.cursor.expect(count);
        self
    }

    /// Returns only the keys. A cask table then reads no records, and a fixed table reads no slots unless it stores
    /// expiry times.
    #[must_use]
    pub fn keys(mut self) -> Keys<T> {
        self.cursor.copy_values(false);
        Keys { range: self }
    }

    /// Returns the next `limit` pairs, and the cursor for the next page. The cursor is a key, so it stays valid across
    /// writes and restarts.
    ///
    /// # Errors
    /// As [`crate::Table::get`] and [`crate::CaskTable::get`].
    pub fn page(mut self, limit: usize) -> Result<Page> {
        let mut pairs = Vec::new();
        self.cursor.expect(limit.min(self.left));
        while pairs.len() < limit {
            match self.next_ref()? {
                Some((key, value)) => pairs.push((key.to_vec(), value.to_vec())),
                None => return Ok(Page { pairs, next: None }),
            }
        }
        let next = pairs.last().map(|(key, _)| key.clone());
        Ok(Page { pairs, next })
    }

    /// Returns the next pair by reference, without allocation.
    ///
    /// # Errors
    /// As [`crate::Table::get`] and [`crate::CaskTable::get`].
    #[inline(always)]
    pub fn next_ref(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        Ok(self.next_after(|_, _| ())?.map(|seen| (seen.key, seen.value)))
    }

    /// As [`Range::next_ref`] in the usual case, which has no error to pass on. Returns `None` in any other.
    #[inline(always)]
    pub(crate) fn next_at_once(&mut self) -> Option<(&[u8], &[u8])> {
        let Self { table, cursor, left, .. } = self;
        if !T::HAS_PAGES || *left == 0 || table.check_readable().is_err() {
            return None;
        }
        let pair = cursor.advance_if(|next| table.is_copied(next))?;
        *left -= 1;
        Some(pair)
    }

    /// Returns the next pair with its shard. Calls `before` for the key before the value is read.
    #[inline(always)]
    pub(super) fn next_after<S>(
        &mut self,
        mut before: impl FnMut(&T, &Cursor) -> S,
    ) -> Result<Option<Seen<'_, S>>> {
        self.table.check_readable()?;
        if self.left == 0 || !self.cursor.advance_among(|| self.table.writers()) {
            return check_end(&self.table, &self.cursor).map(|()| None);
        }
        let first = before(&self.table, &self.cursor);
        if !T::HAS_PAGES || !self.table.is_copied(&self.cursor.current()) {
            return self.fetch_next(first, before);
        }
        self.left -= 1;
        let Current { shard, key, value, .. } = self.cursor.current();
        Ok(Some(Seen { shard, before: first, key, value: value.unwrap_or_default() }))
    }

    /// Fetches the value of the current key, or of the next key that has one. `before` has returned `seen` for the
    /// current key.
    #[inline]
    fn fetch_next<S>(
        &mut self,
        mut seen: S,
        mut before: impl FnMut(&T, &Cursor) -> S,
    ) -> Result<Option<Seen<'_, S>>> {
        let is_first = self.cursor.returned() == 1;
        loop {
            if !T::HAS_PAGES {
                self.look_ahead();
            }
            let value = match self.table.fetch(&self.cursor, &mut self.ahead, &mut self.value)? {
                Fetched::Nothing if !advance(&self.table, &mut self.cursor, is_first) => {
                    return check_end(&self.table, &self.cursor).map(|()| None);
                }
                Fetched::Nothing => {
                    seen = before(&self.table, &self.cursor);
                    continue;
                }
                Fetched::Copied => &self.value,
                Fetched::InCursor => self.cursor.value().expect("the value was copied"),
            };
            self.left -= 1;
            let hit = self.cursor.hit();
            return Ok(Some(Seen { shard: hit.shard, before: seen, key: hit.key, value }));
        }
    }

    /// True if the next pair needs a new copy from the tree.
    pub(super) fn is_between_copies(&self) -> bool {
        self.cursor.is_between_copies()
    }

    /// Prefetches the slots that are needed soon.
    #[inline]
    fn look_ahead(&self) {
        let first = if self.cursor.is_fresh() { 0 } else { AHEAD };
        let hits = (first..=AHEAD).map_while(|steps| self.cursor.ahead(steps));
        hits.for_each(|hit| self.table.prefetch_hit(hit));
    }
}

/// Moves to the next key. A scan that `has_no_row` yet may begin again instead of ending.
#[inline]
fn advance(table: &impl OrderedTable, cursor: &mut Cursor, has_no_row: bool) -> bool {
    while !cursor.advance_among(|| table.writers()) {
        if !has_no_row || !cursor.begin_again(table.writers()) {
            return false;
        }
    }
    true
}

/// Returns an error if the cursor has run dry early: its snapshot has ended, or it needed the shard locks inside an
/// `update`.
#[inline]
fn check_end(table: &impl OrderedTable, cursor: &Cursor) -> Result<()> {
    table.check_readable()?;
    if cursor.is_disturbed() { Err(Error::Reentered) } else { Ok(()) }
}

impl<T: OrderedTable> Drop for Range<T> {
    fn drop(&mut self) {
        self.cursor.needed().into_iter().for_each(|len| self.table.scan_length().note(len));
    }
}

impl<T: OrderedTable> Iterator for Range<T> {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.next_ref();
        let next = next.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())));
        self.ended.item(next)
    }
}

impl<T: OrderedTable> Keys<T> {
    /// Prefetches the memory that a removal of the next key needs.
    pub(super) fn prepare_next(&self) {
        if let Some(next) = self.range.cursor.ahead(1) {
            self.range.table.prefetch_hit(next);
        }
    }

    /// Returns the next key by reference, without allocation.
    ///
    /// # Errors
    /// As [`Range::next_ref`].
    #[inline(always)]
    pub fn next_ref(&mut self) -> Result<Option<&[u8]>> {
        self.next_key(false)
    }

    /// As [`Keys::next_ref`]. If the caller `has_no_row` yet, it may get keys again.
    #[inline(always)]
    pub(super) fn next_key(&mut self, mut has_no_row: bool) -> Result<Option<&[u8]>> {
        let Range { table, cursor, left, .. } = &mut self.range;
        table.check_readable()?;
        while *left > 0 && advance(table, cursor, has_no_row) {
            if table.is_there(cursor)? {
                *left -= 1;
                return Ok(Some(cursor.key()));
            }
            has_no_row |= cursor.returned() == 1;
        }
        check_end(table, cursor).map(|()| None)
    }
}

impl<T: OrderedTable> Iterator for Keys<T> {
    type Item = Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.next_ref().map(|key| key.map(<[u8]>::to_vec));
        self.range.ended.item(next)
    }
}
