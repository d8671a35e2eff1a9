//! Copies ranges of rows out of the pages.

use super::page::Page;
use super::row::Row;
use super::table::Pages;
use crate::scan::{CHUNK_BYTES_MAX, Chunk, Direction};
use std::ops::{Bound, Range};

/// Maximum number of rows for which a chunk reserves memory in advance.
const RESERVED_MAX: usize = 512;

/// The parts of rows that a scan copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// Keys, expiry times and sequences.
    Keys,
    /// Like `Keys`, but also copies the values and marks them as read.
    Values,
    /// Like `Values`, but the values are not marked as read, so that a long scan does not push
    /// other values out of the cache.
    ValuesInPassing,
}

fn key_of(bound: Bound<&[u8]>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}

impl Pages {
    /// Appends the first `max` rows of a range to `chunk`, or the last `max` if `direction` is
    /// descending. The chunk is in ascending order in both cases. An ascending read ends early when
    /// the keys reach [`CHUNK_BYTES_MAX`] bytes.
    pub fn read(
        &self,
        (mut from, mut to): (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
        max: usize,
        wanted: Wanted,
        chunk: &mut Chunk,
    ) {
        let (root, mut left) = (self.shared(), max);
        if direction == Direction::Ascending {
            root.visit(key_of(from), direction, &mut |page| {
                let page = page.read();
                let start = page.rank(std::mem::replace(&mut from, Bound::Unbounded), false);
                let end = page.rank(to, true);
                let count = end.saturating_sub(start).min(left);
                copy(&page, start..start + count, wanted, left, chunk);
                left -= count;
                left > 0 && end == page.len() && chunk.keys.bytes_len() < CHUNK_BYTES_MAX
            });
            return;
        }
        // This cannot deadlock: all threads that hold several pages lock them in this order, and writers hold only one
        // page.
        let mut parts = Vec::new();
        root.visit(key_of(to), direction, &mut |page| {
            let page = page.read();
            let end = page.rank(std::mem::replace(&mut to, Bound::Unbounded), true);
            let start = page.rank(from, false);
            let count = end.saturating_sub(start).min(left);
            parts.push((page, end - count..end));
            left -= count;
            left > 0 && start == 0
        });
        for (page, rows) in parts.into_iter().rev() {
            copy(&page, rows, wanted, max - left, chunk);
        }
    }
}

/// Appends one row for [`copy`].
#[inline(always)]
fn push(chunk: &mut Chunk, expected: usize, row: Row<'_>, with_value: bool) {
    if !chunk.has_rows() {
        chunk.reserve_rows(expected.min(RESERVED_MAX), &row, with_value);
    }
    chunk.push_row(&row, with_value);
}

/// Appends rows of a page to `chunk`. If the chunk is empty, memory is reserved for `expected` rows.
#[inline]
fn copy(page: &Page, rows: Range<usize>, wanted: Wanted, expected: usize, chunk: &mut Chunk) {
    if rows.is_empty() {
        return;
    }
    let with_values = wanted != Wanted::Keys;
    let marks = match (with_values, page.used() / page.len()) {
        (false, _) => page.visit::<1>(rows, |row| push(chunk, expected, row, false)),
        (true, ..=64) => page.visit::<2>(rows, |row| push(chunk, expected, row, true)),
        (true, _) => page.visit::<4>(rows, |row| push(chunk, expected, row, true)),
    };
    if wanted == Wanted::Values {
        page.set_marks(marks);
    }
}
