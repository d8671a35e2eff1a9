//! The rows that only the log has. A memtable keeps each version that it is given, so a snapshot is
//! no more than a sequence and the range marks of that moment.

mod arena;
mod marks;
mod tree;

pub(crate) use marks::Marks;
pub(crate) use tree::head_of;

use arena::{Arena, Stored};
use marks::Mark;
use slotcask_format::layer::rows::Row;
use slotcask_format::mutants;
use slotcask_format::span::{KeySpan, successor};
use slotcask_io::BiasedLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tree::Tree;

/// Estimated bytes of a key in the tree, whose nodes are two thirds full.
const TREE_BYTES: u64 = 36;
/// Bytes of the first chunks of the arena and the tree.
const MEMORY_MIN: u64 = 8 << 10;

#[derive(Debug, Default)]
pub(crate) struct Memtable {
    pub rows: BiasedLock<Rows>,
    /// Bytes of the rows and range marks. 0 until the first record: gaps alone need no spill.
    bytes: AtomicU64,
    /// A reader has found a row here, so the spill caches its blocks.
    pub was_read: AtomicBool,
}

#[derive(Debug, Default)]
pub(crate) struct Rows {
    arena: Arena,
    tree: Tree,
    pub marks: Marks,
    /// Sequence of the table's last record, also if an earlier memtable has it.
    pub last: u64,
    /// Number of keys whose newest row is a put, and a delete.
    pub counts: (u64, u64),
}

/// A memtable at one moment.
#[derive(Debug, Clone)]
pub(crate) struct Moment {
    pub sequence: u64,
    /// The end of the arena.
    end: u32,
    pub marks: Marks,
}

/// A key that a walk visits.
pub(crate) enum Visit<'a> {
    Row(Row<'a>),
    /// A range mark hides its row.
    Hidden(&'a [u8]),
    /// Its first row came after the moment of the walk.
    Later(&'a [u8]),
}

impl Memtable {
    /// An empty memtable for the records after `last`.
    pub(crate) fn after(last: u64) -> Arc<Self> {
        Arc::new(Self {
            rows: BiasedLock::new(Rows { last, ..Rows::default() }),
            ..Self::default()
        })
    }

    #[inline]
    pub(crate) fn note_read(&self) {
        // Readers on different cores must not write one cache line again and again.
        if !self.was_read.load(Relaxed) {
            self.was_read.store(true, Relaxed);
        }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Bytes of memory, with the unused part of a small memtable.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let rows = self.rows.read();
        self.bytes().max(if rows.arena.end > 0 { MEMORY_MIN } else { rows.marks.bytes() })
    }

    /// Adds the newest version of a key. Returns the bytes that it takes.
    #[inline]
    pub(crate) fn insert(&self, row: &Row<'_>, sequence: u64) -> u64 {
        let rows = &mut *self.rows.write();
        let (at, size) = rows.arena.push(row, sequence);
        let previous = rows.tree.insert(&rows.arena, row.key, at);
        let (puts, deletes) = &mut rows.counts;
        *(if row.value.is_some() { &mut *puts } else { &mut *deletes }) += 1;
        if let Some(previous) = previous {
            *(if rows.arena.get(previous).row.value.is_some() { puts } else { deletes }) -= 1;
            if !mutants::active("snapshot_forgets_replaced") {
                rows.arena.link(at, previous);
            }
        }
        rows.last = sequence;
        let before = self.bytes();
        let added = size + TREE_BYTES + if before == 0 { rows.marks.bytes() } else { 0 };
        self.bytes.store(before + added, Relaxed);
        added
    }

    /// Adds the mark of a range delete. Returns the bytes that it takes.
    pub(crate) fn mark(&self, span: KeySpan, sequence: u64) -> u64 {
        let rows = &mut *self.rows.write();
        let mark = Mark { span, below: rows.arena.end, sequence };
        let (before, bytes) = (self.bytes(), mark.bytes());
        let of_rows = before.saturating_sub(rows.marks.bytes());
        rows.set_marks(rows.marks.with(mark));
        rows.last = sequence;
        self.bytes.store(of_rows + rows.marks.bytes(), Relaxed);
        self.bytes().saturating_sub(before).max(bytes)
    }

    /// Marks a gap: a range that had no live row at a moment of this memtable. No-op if the range
    /// has a later mark, or if the marks would grow beyond `bytes_max`. A gap at an end of the table
    /// replaces the previous one, so it has no such limit. Returns the added bytes.
    pub(crate) fn mark_gap(&self, span: KeySpan, moment: &Moment, bytes_max: u64) -> u64 {
        let (rows, mut sequence) = (&mut *self.rows.write(), 0);
        let is_newest = rows.marks.all((&span, 0), &mut |mark| {
            sequence = mark.sequence.max(sequence);
            mark.below <= moment.end
        });
        if !is_newest {
            return 0;
        }
        let is_at_end = span.start.is_empty() || span.end.is_none();
        let marks = rows.marks.with(Mark { span, below: moment.end, sequence });
        let (old, new, before) = (rows.marks.bytes(), marks.bytes(), self.bytes());
        if is_at_end || new <= old.max(bytes_max) {
            rows.set_marks(marks);
            self.bytes.store(if before == 0 { 0 } else { before - old + new }, Relaxed);
        }
        self.bytes().saturating_sub(before)
    }
}

impl Rows {
    fn set_marks(&mut self, marks: Marks) {
        self.tree.begin_stamps(self.arena.end);
        self.marks = marks;
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment { sequence: self.last, end: self.arena.end, marks: self.marks.clone() }
    }

    /// The newest version of the row at `at` whose sequence is at most `sequence`.
    #[inline]
    fn version(&self, at: u32, sequence: u64) -> Option<Stored<'_>> {
        let mut stored = self.arena.get(at);
        while stored.sequence > sequence {
            if mutants::active("snapshot_stops_at_newer") {
                return Some(Stored { row: Row::delete(stored.row.key), ..stored });
            }
            stored = self.arena.get(stored.previous?);
        }
        Some(stored)
    }

    /// The row of a key at a sequence, with the `marks` of that moment. `None` if older memtables
    /// and layers decide.
    pub(crate) fn find<'a>(
        &'a self,
        key: &'a [u8],
        sequence: u64,
        marks: &Marks,
    ) -> Option<Row<'a>> {
        let stored = self.tree.get(&self.arena, key).and_then(|at| self.version(at, sequence));
        match (stored, marks.covering(key)) {
            (Some(stored), mark) if mark.is_none_or(|mark| mark.below <= stored.at) => {
                Some(stored.row)
            }
            (_, mark) => mark.map(|_| Row::delete(key)),
        }
    }

    /// Calls `each` with the keys of a range until it returns false; see [`Rows::find`].
    pub(crate) fn walk(
        &self,
        (span, descending): (&KeySpan, bool),
        (sequence, marks): (u64, &Marks),
        mut each: impl FnMut(Visit<'_>) -> bool,
    ) {
        self.tree.walk(&self.arena, (span, descending), |at| {
            let is_visible = |stored: &Stored<'_>| {
                marks.covering(stored.row.key).is_none_or(|mark| mark.below <= stored.at)
                    || sequence == u64::MAX && mutants::active("spill_keeps_covered")
            };
            each(match self.version(at, sequence) {
                Some(stored) if is_visible(&stored) => Visit::Row(stored.row),
                Some(stored) => Visit::Hidden(stored.row.key),
                None => Visit::Later(self.arena.key(at)),
            })
        });
    }

    /// The first keys of a range, if one of `marks` hides all their rows.
    pub(crate) fn hidden_edge(
        &self,
        (span, descending): (&KeySpan, bool),
        marks: &Marks,
    ) -> Option<KeySpan> {
        let mark = marks.at_edge(span, descending)?;
        // Without stamps the search would visit each key unnoticed, and no reader would mark the gap anew.
        if !self.tree.has_stamps_from(mark.below) || mutants::active("spill_keeps_covered") {
            return None;
        }
        let mut hidden = mark.span.clone();
        hidden.clip(span);
        let new = self.tree.first_new(&self.arena, (&hidden, descending), |at| at >= mark.below);
        match new.map(|at| self.arena.key(at)) {
            Some(key) if descending => hidden.start = successor(key),
            Some(key) => hidden.end = Some(key.to_vec()),
            None => {}
        }
        Some(hidden)
    }

    /// Returns whether a range mark covers a key.
    pub(crate) fn is_marked(&self, key: &[u8]) -> bool {
        self.marks.covering(key).is_some()
    }

    /// Returns the number of keys, and about `count` of them that lie evenly apart.
    pub(crate) fn sample(&self, count: usize) -> (u64, Vec<Vec<u8>>) {
        let keys = self.counts.0 + self.counts.1;
        let rows = self.tree.sample(keys as usize / count + 1);
        (keys, rows.map(|at| self.arena.key(at).to_vec()).collect())
    }

    /// Returns whether a record after `sequence` has changed a key of the range.
    pub(crate) fn has_changed(&self, span: &KeySpan, sequence: u64) -> bool {
        let is_new = |at| self.arena.get(at).sequence > sequence;
        self.last > sequence
            && (!self.marks.all((span, sequence + 1), &mut |_| false)
                && !mutants::active("check_forgets_marks")
                || self.tree.first_new(&self.arena, (span, false), is_new).is_some())
    }
}
