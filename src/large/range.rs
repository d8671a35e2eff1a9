//! Ranges of large tables. A range shows all shards as they were when it began.

use super::LargeTable;
use crate::expiry::Expiry;
use crate::reentry::refuse_in_update;
use crate::store::readable;
use slotcask_large::{Cursor, Gap, LargeError, Row, View};
#[cfg(doc)]
use slotcask_shard::Error;
use slotcask_shard::{KeySpan, Result, between_writes, prefix_end};
use std::ops::RangeBounds;

type Pair = (Vec<u8>, Vec<u8>);

/// The rows of a range of a [`LargeTable`] in key order, as they were when the range was made.
/// It ends after an error.
///
/// The range keeps the memtables and files of that moment. If a full disk needs the space of files
/// that merges have replaced, it returns [`Error::SnapshotOver`].
#[derive(Debug)]
#[must_use = "a range reads nothing until it is used"]
pub struct LargeRange {
    table: LargeTable,
    /// One for each part of the table.
    views: Vec<View>,
    span: KeySpan,
    now_ms: u64,
    descending: bool,
    /// The cursors that have a live row, with the positions of their views. That of the current row is
    /// the last.
    cursors: Vec<(Cursor, usize)>,
    is_started: bool,
}

pub(crate) fn span_of<K: AsRef<[u8]>>(bounds: &impl RangeBounds<K>) -> KeySpan {
    KeySpan::of(bounds.start_bound().map(K::as_ref), bounds.end_bound().map(K::as_ref))
}

pub(super) fn span_of_prefix(prefix: &[u8]) -> KeySpan {
    KeySpan { start: prefix.to_vec(), end: prefix_end(prefix) }
}

impl LargeRange {
    pub(crate) fn new(
        table: &LargeTable,
        (views, now_ms): (Vec<View>, u64),
        span: KeySpan,
    ) -> Self {
        Self {
            table: table.local(),
            views,
            span,
            now_ms,
            descending: false,
            cursors: Vec::new(),
            is_started: false,
        }
    }

    /// Returns the rows from the highest key down. Call it before the first row is read; later it
    /// starts the range again.
    pub fn descending(self) -> Self {
        Self { descending: true, cursors: Vec::new(), is_started: false, ..self }
    }

    pub(crate) fn directed(self, descending: bool) -> Self {
        if descending { self.descending() } else { self }
    }

    /// Moves the last cursor to its next live row and to its place, or drops it.
    #[inline]
    fn step(&mut self) -> std::result::Result<(), LargeError> {
        let Some((cursor, at)) = self.cursors.last_mut() else { return Ok(()) };
        let note = |gap| self.table.mark_gap(*at, (&self.views[*at], self.now_ms), gap);
        if !cursor.advance_live((&self.span, self.now_ms), note)? {
            self.cursors.pop();
        } else if let [others @ .., (last, _)] = self.cursors.as_slice()
            && !others.is_empty()
        {
            let key = last.row().key;
            let at =
                others.partition_point(|(other, _)| (other.row().key > key) != self.descending);
            self.cursors[at..].rotate_right(1);
        }
        Ok(())
    }

    #[cold]
    fn start(&mut self) -> std::result::Result<(), LargeError> {
        self.is_started = true;
        for at in 0..self.views.len() {
            self.cursors.push((self.views[at].cursor(&self.span, self.descending), at));
            self.step()?;
        }
        Ok(())
    }

    #[inline]
    pub(super) fn next_row(&mut self) -> Result<Option<Row<'_>>> {
        if self.is_started && self.cursors.is_empty() {
            return Ok(None);
        }
        let stepped = self.table.check_readable().and_then(|()| {
            let stepped = if self.is_started { self.step() } else { self.start() };
            stepped.map_err(|error| self.table.failed(error))
        });
        if let Err(error) = stepped {
            self.is_started = true;
            self.cursors.clear();
            return Err(error);
        }
        Ok(self.cursors.last().map(|(cursor, _)| cursor.row()))
    }

    /// Returns the next key and value without copying them, or `None` at the end.
    ///
    /// # Errors
    /// As [`LargeTable::get`], and [`Error::SnapshotOver`].
    #[inline]
    pub fn next_ref(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        Ok(self.next_row()?.map(|row| (row.key, row.value.unwrap_or_default())))
    }

    /// As [`LargeRange::next_ref`]: the row, and the sequence of the table's last record on its shard.
    pub(crate) fn next_seen(&mut self) -> Result<Option<(Row<'_>, u64)>> {
        self.next_row()?;
        Ok(self.cursors.last().map(|(cursor, at)| (cursor.row(), self.views[*at].sequence())))
    }

    /// The expiry time of the row that was returned last.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        Expiry::of(self.cursors.last().and_then(|(it, _)| it.row().expiry()), || self.now_ms)
    }

    /// Ends the range for good, which frees its memtables and files.
    pub(crate) fn release(&mut self) {
        self.views.clear();
    }

    /// Counts the remaining rows.
    pub(super) fn count_rows(mut self) -> Result<Count> {
        let (mut rows, mut until_ms) = (0, u64::MAX);
        while let Some(row) = self.next_row()? {
            (rows, until_ms) = (rows + 1, until_ms.min(row.expiry().unwrap_or(u64::MAX)));
        }
        Ok(Count { rows, until_ms, sequences: self.sequences().collect() })
    }

    /// The sequence of the table's last record on each shard.
    fn sequences(&self) -> impl Iterator<Item = u64> {
        self.views.iter().map(View::sequence)
    }
}

/// The number of rows in a range.
pub(crate) struct Count {
    pub rows: u64,
    /// The earliest expiry time of these rows.
    until_ms: u64,
    sequences: Vec<u64>,
}

impl Count {
    /// Returns whether a later range of the same keys is certain to have the same rows.
    pub(super) fn holds_for(&self, later: &LargeRange) -> bool {
        later.now_ms < self.until_ms && later.sequences().eq(self.sequences.iter().copied())
    }
}

impl Iterator for LargeRange {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_ref()
            .map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())))
            .transpose()
    }
}

impl LargeTable {
    /// Lets later readers jump over a gap in the part at this position.
    #[cold]
    pub(crate) fn mark_gap(&self, at: usize, seen: (&View, u64), gap: Gap) {
        // This thread may hold a shard lock inside an `update` or a waker.
        if let Some((shard, part)) = self.parts().nth(at)
            && let Some(shard) = self.store.shards.get(shard)
            && refuse_in_update().is_ok()
            && !slotcask_log::is_waking()
        {
            shard.lock().mark_gap((self.shared.id, part), seen, gap);
        }
    }

    /// The parts of the table at this moment, in the order of their shards, and the time.
    pub(crate) fn views(&self) -> Result<(Vec<View>, u64)> {
        refuse_in_update()?;
        self.check_readable()?;
        let shards = self.parts().filter_map(|(shard, _)| Some(&**self.store.shards.get(shard)?));
        between_writes(shards, || {
            if self.parts().any(|(_, part)| part.is_dropped()) {
                return Err(self.shared.gone());
            }
            Ok((self.parts().map(|(_, part)| part.view()).collect(), self.store.now_ms()))
        })
    }

    pub(super) fn range_of(&self, span: KeySpan) -> Result<LargeRange> {
        readable!(self, table => table.range_of(span.clone()));
        Ok(LargeRange::new(self, self.views()?, span))
    }

    /// Returns all rows in key order.
    ///
    /// # Errors
    /// [`Error::TableDropped`], [`Error::Closed`], [`Error::Reentered`]. See also
    /// [`LargeRange::next_ref`].
    pub fn scan(&self) -> Result<LargeRange> {
        self.range_of(KeySpan::default())
    }

    /// Returns the rows with keys in `bounds`, in key order.
    ///
    /// # Errors
    /// As [`LargeTable::scan`].
    pub fn range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<LargeRange> {
        self.range_of(span_of(&bounds))
    }

    /// Returns the rows whose keys begin with `prefix`, in key order.
    ///
    /// # Errors
    /// As [`LargeTable::scan`].
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<LargeRange> {
        self.range_of(span_of_prefix(prefix.as_ref()))
    }

    /// Returns the row with the lowest key.
    ///
    /// # Errors
    /// As [`LargeTable::scan`].
    pub fn first(&self) -> Result<Option<Pair>> {
        self.scan()?.next().transpose()
    }

    /// Returns the row with the highest key.
    ///
    /// # Errors
    /// As [`LargeTable::scan`].
    pub fn last(&self) -> Result<Option<Pair>> {
        self.scan()?.descending().next().transpose()
    }
}
