//! The rows that only the log has. A memtable keeps each version that it is given, so a snapshot is
//! no more than a sequence and the range marks of that moment.

mod arena;
mod marks;
mod tree;

pub(crate) use marks::Marks;
pub(crate) use tree::head_of;

use arena::{Arena, Stored};
use parking_lot::RwLock;
use slotcask_format::layer::rows::Row;
use slotcask_format::mutants;
use slotcask_format::span::KeySpan;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tree::Tree;

/// Estimated bytes of a key in the tree, whose nodes are two thirds full.
const TREE_BYTES: u64 = 36;

#[derive(Debug, Default)]
pub(crate) struct Memtable {
    pub rows: RwLock<Rows>,
    /// Bytes of memory, and what the range marks are charged.
    bytes: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct Rows {
    arena: Arena,
    tree: Tree,
    pub marks: Arc<Marks>,
    /// Sequence of the table's last record, also if an earlier memtable has it.
    pub last: u64,
    /// Number of keys whose newest row is a put, and a delete.
    pub counts: (u64, u64),
}

impl Memtable {
    /// An empty memtable for the records after `last`.
    pub(crate) fn after(last: u64) -> Arc<Self> {
        Arc::new(Self {
            rows: RwLock::new(Rows { last, ..Rows::default() }),
            bytes: AtomicU64::new(0),
        })
    }

    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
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
        self.bytes.store(self.bytes() + size + TREE_BYTES, Relaxed);
        size + TREE_BYTES
    }

    /// Adds a range mark that counts as `charge` bytes.
    pub(crate) fn mark(&self, span: KeySpan, sequence: u64, charge: u64) {
        let rows = &mut *self.rows.write();
        Arc::make_mut(&mut rows.marks).insert(span, sequence);
        rows.last = sequence;
        self.bytes.store(self.bytes() + charge, Relaxed);
    }
}

impl Rows {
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
        match (stored, marks.sequence_of(key)) {
            (Some(stored), mark) if mark.is_none_or(|mark| mark <= stored.sequence) => {
                Some(stored.row)
            }
            (_, mark) => mark.map(|_| Row::delete(key)),
        }
    }

    /// Calls `each` with the rows of a range until it returns false; see [`Rows::find`]. A key
    /// without a row at that moment is passed as `Err`. Returns whether the range has ended.
    pub(crate) fn walk(
        &self,
        (span, descending): (&KeySpan, bool),
        (sequence, marks): (u64, &Marks),
        mut each: impl FnMut(std::result::Result<&Row<'_>, &[u8]>) -> bool,
    ) -> bool {
        self.tree.walk(&self.arena, (span, descending), |at| {
            let is_visible = |stored: &Stored<'_>| {
                marks.sequence_of(stored.row.key).is_none_or(|mark| mark <= stored.sequence)
                    || sequence == u64::MAX && mutants::active("spill_keeps_covered")
            };
            match self.version(at, sequence).filter(is_visible) {
                Some(stored) => each(Ok(&stored.row)),
                None => each(Err(self.arena.key(at))),
            }
        })
    }

    /// Returns the number of keys, and about `count` of them that lie evenly apart.
    pub(crate) fn sample(&self, count: usize) -> (u64, Vec<Vec<u8>>) {
        let keys = self.counts.0 + self.counts.1;
        let rows = self.tree.sample(keys as usize / count + 1);
        (keys, rows.map(|at| self.arena.key(at).to_vec()).collect())
    }

    /// Returns whether a record after `sequence` has changed a key of the range.
    pub(crate) fn has_changed(&self, span: &KeySpan, sequence: u64) -> bool {
        self.last > sequence
            && (self.marks.has_newer(span, sequence) && !mutants::active("check_forgets_marks")
                || !self
                    .tree
                    .walk(&self.arena, (span, false), |at| self.arena.get(at).sequence <= sequence))
    }
}
