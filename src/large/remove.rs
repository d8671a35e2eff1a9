//! Removes rows of large tables without their keys, or without reading them.

use super::LargeTable;
use super::range::{LargeRange, span_of, span_of_prefix};
use crate::conditional::Swapped;
use crate::options::WriteOptions;
use crate::reentry::{Closure, ReentryGuard};
use crate::store::writable;
use crate::write::{Decided, WriteTable};
use slotcask_format::record::RecordKind;
use slotcask_format::span::successor;
#[cfg(doc)]
use slotcask_shard::Error;
use slotcask_shard::{Change, HashedKey, KeySpan, Result, WaitPolicy};
use std::ops::RangeBounds;

type Pair = (Vec<u8>, Vec<u8>);

impl LargeTable {
    /// Removes `key` without looking for it, which is as fast as a put. Watchers get an event even
    /// if the table lacked the key.
    ///
    /// # Errors
    /// As [`LargeTable::put`].
    pub fn erase(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.erase_with(key, &WriteOptions::default())
    }

    /// As [`LargeTable::erase`], with options.
    ///
    /// # Errors
    /// As [`LargeTable::put_with`].
    pub fn erase_with(&self, key: impl AsRef<[u8]>, options: &WriteOptions) -> Result<()> {
        writable!(self, table => table.erase_with(key, options));
        let key = key.as_ref();
        self.check_key(key)?;
        self.store.check_writable("delete")?;
        let (shard, deadline) = (self.shard_of(key), self.store.deadline(options));
        let delete = Change::remove(key, RecordKind::Delete);
        let sequence = self.store.accept(shard, WaitPolicy::Until(deadline), |guard| {
            guard.write(guard.find(HashedKey::Large(&self.shared))?, &delete)
        })?;
        self.store.finish(shard, sequence, options, deadline)
    }

    /// Removes all rows with keys in `bounds`, however many, without reading them. It is atomic on
    /// each shard. Files that lie within the range are deleted soon, and other rows by later merges.
    ///
    /// # Errors
    /// As [`LargeTable::put`].
    pub fn clear_range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<()> {
        self.clear_range_with(bounds, &WriteOptions::default())
    }

    /// As [`LargeTable::clear_range`], with options.
    ///
    /// # Errors
    /// As [`LargeTable::put_with`].
    pub fn clear_range_with<K: AsRef<[u8]>>(
        &self,
        bounds: impl RangeBounds<K>,
        options: &WriteOptions,
    ) -> Result<()> {
        self.clear_span(span_of(&bounds), options).map(drop)
    }

    /// Removes the rows of a range, and returns them.
    pub(crate) fn clear_span(&self, span: KeySpan, options: &WriteOptions) -> Result<LargeRange> {
        writable!(self, table => table.clear_span(span, options));
        self.store.check_writable("delete a range")?;
        let (store, deadline) = (&self.store, self.store.deadline(options));
        let (mut views, mut last) = (Vec::new(), vec![None; store.shards.len()]);
        for (shard, part) in self.parts() {
            let (view, sequence) = store.accept(shard, WaitPolicy::Until(deadline), |guard| {
                Ok((part.view(), guard.clear_range(&self.shared, &span)?))
            })?;
            views.push(view);
            last[shard] = Some(sequence);
        }
        let removed = LargeRange::new(self, (views, store.now_ms()), span);
        store.finish_all(&last, options, deadline).map(|()| removed)
    }

    /// Counts first: the count may meet damage, and a full disk takes the files of removed rows.
    fn delete_span(&self, span: &KeySpan) -> Result<u64> {
        writable!(self, table => table.delete_span(span));
        self.store.check_writable("delete a range")?;
        let count = self.count(span)?;
        let removed = self.clear_span(span.clone(), &WriteOptions::default())?;
        Ok(if count.holds_for(&removed) { count.rows } else { removed.count_rows()?.rows })
    }

    /// As [`LargeTable::clear_range`], but first counts the rows by reading them.
    ///
    /// # Errors
    /// As [`LargeTable::clear_range`] and [`LargeRange::next_ref`]. If the table changes during the
    /// count, the removed rows are counted again. After an error of that second count, they are gone.
    pub fn delete_range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<u64> {
        self.delete_span(&span_of(&bounds))
    }

    /// As [`LargeTable::delete_range`], for the keys that begin with `prefix`.
    ///
    /// # Errors
    /// As [`LargeTable::delete_range`].
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<u64> {
        self.delete_span(&span_of_prefix(prefix.as_ref()))
    }

    /// Removes a row if it has the value `expected`. Otherwise the answer is the value that it has.
    pub(crate) fn remove_if_equal(&self, key: &[u8], expected: &[u8]) -> Result<Decided<Swapped>> {
        self.decide(key, WaitPolicy::Until(None), |guard, seen| match seen.value {
            Some(value) if value == expected => {
                Ok((Ok(()), Some(guard.write(seen.row, &Change::remove(key, RecordKind::Delete))?)))
            }
            other => Ok((Err(other.map(<[u8]>::to_vec)), None)),
        })
    }

    /// Removes and returns the row with the lowest key. Concurrent callers get different rows.
    ///
    /// # Errors
    /// As [`LargeTable::get`] and [`LargeTable::put`].
    pub fn pop_first(&self) -> Result<Option<Pair>> {
        self.pop_with(false, |key, value| Ok((key.to_vec(), value.to_vec())))
    }

    /// Removes and returns the row with the highest key. Concurrent callers get different rows.
    ///
    /// # Errors
    /// As [`LargeTable::pop_first`].
    pub fn pop_last(&self) -> Result<Option<Pair>> {
        self.pop_with(true, |key, value| Ok((key.to_vec(), value.to_vec())))
    }

    /// Removes the first or last row, and returns the result of `read`. If that fails, the row stays.
    pub(crate) fn pop_with<T>(
        &self,
        last: bool,
        mut read: impl FnMut(&[u8], &[u8]) -> Result<T>,
    ) -> Result<Option<T>> {
        writable!(self, table => table.pop_with(last, read));
        self.store.check_writable("pop")?;
        loop {
            let ((views, now_ms), mut ends) = (self.views()?, Vec::new());
            for (at, ((shard, part), view)) in self.parts().zip(views).enumerate() {
                let all = &KeySpan::default();
                let mut cursor = view.cursor(all, last);
                let note = |gap| self.mark_gap(at, (&view, now_ms), gap);
                if cursor.advance_live((all, now_ms), note).map_err(|error| self.failed(error))? {
                    ends.push((cursor, shard, part, view));
                }
            }
            ends.sort_unstable_by(|one, other| one.0.row().key.cmp(other.0.row().key));
            let Some((cursor, shard, part, view)) = (if last { ends.last() } else { ends.first() })
            else {
                return self.store.finish_unwritten(&WriteOptions::default()).map(|()| None);
            };
            let (row, mut passed) = (cursor.row(), KeySpan::default());
            if last {
                passed.start = row.key.to_vec()
            } else {
                passed.end = Some(successor(row.key))
            }
            let answer = {
                let _mark = ReentryGuard::set(Closure::Update);
                read(row.key, row.value.unwrap_or_default())?
            };
            let popped = self.store.accept(*shard, WaitPolicy::Until(None), |guard| {
                let found = guard.find(HashedKey::Large(&self.shared))?;
                if part.has_changed(&passed, view.sequence()) {
                    return Ok(None);
                }
                guard.write(found, &Change::remove(row.key, RecordKind::Delete)).map(Some)
            })?;
            if let Some(sequence) = popped {
                return self
                    .store
                    .finish(*shard, sequence, &WriteOptions::default(), None)
                    .map(|()| Some(answer));
            }
        }
    }
}
