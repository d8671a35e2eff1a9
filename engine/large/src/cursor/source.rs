//! The rows of one memtable or layer in key order.

use super::batch::Batch;
use super::blocks::{BlockReader, pass};
use crate::error::Result;
use crate::layers::{Layer, overlapping};
use crate::memtable::{Marks, Memtable, Visit};
use slotcask_format::layer::rows::Row;
use slotcask_format::span::KeySpan;
use slotcask_io::prefetch_at;
use std::cell::RefCell;
use std::sync::Arc;

/// Number of keys that the first and the longest look into a memtable visits. Writers wait
/// meanwhile.
const VISITS: (usize, usize) = (4, 512);
/// A look into a memtable ends once it has copied this many bytes.
const COPIED_MAX: usize = 64 << 10;
/// Each row prefetches the bytes at this distance. The next block is then in the CPU's cache when
/// it is verified; the device has put it into main memory only.
const PREFETCHED: isize = 4096 + 256;

/// A thread keeps the buffers of this many sources, each of at most this many bytes.
const SPARES_MAX: usize = 8;
const SPARE_BYTES_MAX: usize = 32 << 10;

thread_local! {
    /// Growing new buffers would take a quarter of a short range's time.
    static SPARES: RefCell<Vec<(Batch, Vec<u8>)>> = const { RefCell::new(Vec::new()) };
}

/// Where rows come from.
#[derive(Debug, Clone)]
pub(crate) enum Origin {
    /// A memtable at a sequence, with its range marks of that moment.
    Memtable(Arc<Memtable>, u64, Marks),
    Layer(Arc<Layer>),
}

impl Origin {
    /// A memtable that takes no more writes.
    pub(crate) fn frozen(memtable: &Arc<Memtable>) -> Self {
        Self::Memtable(Arc::clone(memtable), u64::MAX, memtable.rows.read().marks.clone())
    }

    pub(super) fn has_marks(&self) -> bool {
        match self {
            Self::Memtable(_, _, marks) => !marks.is_empty(),
            Self::Layer(layer) => layer.has_marks,
        }
    }

    pub(super) fn probe(&self, key: &[u8]) -> Result<(bool, KeySpan)> {
        match self {
            Self::Memtable(_, _, marks) => Ok(marks.probe(key)),
            Self::Layer(layer) => layer.probe(key),
        }
    }

    /// Calls `each` with the parts of the range marks that lie in `span`, until it returns false.
    pub(super) fn marks_in(
        &self,
        span: &KeySpan,
        mut each: impl FnMut(KeySpan) -> bool,
    ) -> Result<()> {
        let mut each = |mark: &KeySpan, span: &KeySpan| {
            let mut mark = mark.clone();
            mark.clip(span);
            each(mark)
        };
        match self {
            Self::Memtable(_, _, marks) => _ = marks.all((span, 0), &mut |it| each(&it.span, span)),
            Self::Layer(layer) => {
                for piece in layer.within(span).iter().filter(|piece| piece.state.marks > 0) {
                    let (index, mut span) = (piece.file.index()?, span.clone());
                    span.clip(&piece.state.span);
                    let marks = overlapping(&index.value.marks, |mark| mark, &span);
                    if !marks.iter().all(|mark| each(mark, &span)) {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}

pub(crate) struct Source {
    /// The head of the current key.
    head: u128,
    /// The current rows in the direction of the scan, and the position among them.
    batch: Batch,
    at: usize,
    /// The values of a memtable's rows, or the body of a block that was compressed.
    copied: Vec<u8>,
    is_copied: bool,
    pub origin: Origin,
    descending: bool,
    /// The keys that remain, and perhaps those of the current file.
    rest: KeySpan,
    visits: usize,
    /// Set for the ranges of users. The rows of a memtable under its own range marks appear as deletes.
    pub(super) shows_hidden: bool,
    pub(super) blocks: BlockReader,
}

impl Drop for Source {
    fn drop(&mut self) {
        self.batch.clear();
        let is_small = self.batch.capacity() + self.copied.capacity() <= SPARE_BYTES_MAX;
        let _ = SPARES.try_with(|spares| {
            if is_small && spares.borrow().len() < SPARES_MAX {
                let spare = (std::mem::take(&mut self.batch), std::mem::take(&mut self.copied));
                spares.borrow_mut().push(spare);
            }
        });
    }
}

impl Source {
    /// A source before its first row.
    pub(super) fn new(origin: Origin, rest: KeySpan, descending: bool) -> Self {
        let spare = SPARES.try_with(|spares| spares.borrow_mut().pop());
        let (batch, copied) = spare.ok().flatten().unwrap_or_default();
        Self {
            head: 0,
            batch,
            at: 0,
            copied,
            is_copied: true,
            origin,
            descending,
            rest,
            visits: VISITS.0,
            shows_hidden: false,
            blocks: BlockReader::new(descending),
        }
    }

    #[inline(always)]
    fn values(&self) -> &[u8] {
        if self.is_copied { &self.copied } else { self.blocks.bytes() }
    }

    #[inline(always)]
    pub(super) fn row(&self) -> Row<'_> {
        self.batch.row(&self.batch.entries[self.at], self.values())
    }

    #[inline(always)]
    pub(super) fn is_live(&self, now_ms: u64) -> bool {
        self.batch.entries[self.at].is_live(now_ms)
    }

    pub(super) const fn has_row(&self) -> bool {
        !self.batch.entries.is_empty()
    }

    #[inline(always)]
    pub(super) const fn head(&self) -> u128 {
        self.head
    }

    #[inline(always)]
    pub(super) fn key(&self) -> &[u8] {
        self.batch.key(&self.batch.entries[self.at])
    }

    /// Goes to the next row. Returns false at the end.
    #[inline(always)]
    pub(super) fn advance(&mut self) -> Result<bool> {
        self.go_to(self.at + 1)
    }

    #[inline(always)]
    fn go_to(&mut self, at: usize) -> Result<bool> {
        let Some(entry) = self.batch.entries.get(at) else { return self.refill() };
        (self.at, self.head) = (at, entry.head);
        let distance = if self.descending { -PREFETCHED } else { PREFETCHED };
        let ahead = self.values().as_ptr().wrapping_add(entry.value_at()).wrapping_offset(distance);
        prefetch_at(ahead);
        prefetch_at(ahead.wrapping_add(64));
        Ok(true)
    }

    /// Goes to the first row beyond `mark`, which covers the current one.
    pub(super) fn skip(&mut self, mark: &KeySpan) -> Result<bool> {
        let at = self.batch.count_while(|key| match self.descending {
            true => key >= mark.start.as_slice(),
            false => mark.ends_after(key),
        });
        if at == self.batch.entries.len() {
            pass(&mut self.rest, mark, self.descending);
            self.blocks.note_jump(if self.descending {
                Some(&mark.start)
            } else {
                mark.end.as_deref()
            });
            self.blocks.restart();
        }
        self.go_to(at)
    }

    #[inline(never)]
    fn refill(&mut self) -> Result<bool> {
        self.batch.clear();
        while self.batch.entries.is_empty() {
            match &self.origin {
                Origin::Layer(layer) => {
                    let next = self.blocks.next(
                        (layer, &mut self.rest),
                        &mut self.batch,
                        &mut self.copied,
                    )?;
                    let Some(is_copied) = next else { return Ok(false) };
                    self.is_copied = is_copied;
                    if self.descending {
                        self.batch.entries.reverse();
                    }
                }
                Origin::Memtable(..) if self.rest.is_empty() => return Ok(false),
                Origin::Memtable(memtable, sequence, marks) => {
                    let (mut left, mut done) = (self.visits, KeySpan::default());
                    self.copied.clear();
                    let rows = memtable.rows.read();
                    if let Some(hidden) = rows.hidden_edge((&self.rest, self.descending), marks) {
                        pass(&mut self.rest, &hidden, self.descending);
                    }
                    rows.walk((&self.rest, self.descending), (*sequence, marks), |visit| {
                        let (row, is_shown) = match visit {
                            Visit::Row(row) => (row, true),
                            Visit::Hidden(key) => (Row::delete(key), self.shows_hidden),
                            Visit::Later(key) => (Row::delete(key), false),
                        };
                        if is_shown {
                            self.batch.push(&row, &mut self.copied);
                        }
                        left -= 1;
                        let goes_on = left > 0 && self.copied.len() < COPIED_MAX;
                        if !goes_on {
                            done = KeySpan::of_key(row.key);
                        }
                        goes_on
                    });
                    drop(rows);
                    if self.shows_hidden && !self.batch.entries.is_empty() {
                        memtable.note_read();
                    }
                    pass(&mut self.rest, &done, self.descending);
                    self.visits = (4 * self.visits).min(VISITS.1);
                }
            }
        }
        (self.at, self.head) = (0, self.batch.entries[0].head);
        Ok(true)
    }
}
