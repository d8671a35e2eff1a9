//! Reads memtables and layers together in key order. Of the rows with one key, the newest counts.

mod batch;
mod blocks;
mod gaps;
mod order;
mod source;

pub(crate) use batch::Batch;
pub use gaps::Gap;
pub(crate) use source::{Origin, Source};

use crate::error::Result;
use blocks::pass;
use gaps::Run;
use order::Order;
use slotcask_format::layer::rows::Row;
use slotcask_format::span::KeySpan;

/// A range of keys in which the same sources are hidden by a range mark.
struct Stretch {
    span: KeySpan,
    /// The newest source with a mark on these keys, and the range of that mark.
    mark: Option<(usize, KeySpan)>,
}

/// The newest row of each key in a range, which may be a delete. Rows under range marks are left
/// out.
pub struct Cursor {
    /// Newest first.
    sources: Vec<Source>,
    order: Order,
    descending: bool,
    has_marks: bool,
    stretch: Option<Stretch>,
    is_started: bool,
    run: Run,
}

impl std::fmt::Debug for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cursor").field("descending", &self.descending).finish_non_exhaustive()
    }
}

impl Cursor {
    /// A cursor before the first row. `origins` begin with the newest.
    pub(crate) fn new(
        origins: impl Iterator<Item = Origin>,
        span: &KeySpan,
        descending: bool,
    ) -> Self {
        // A range that begins under a memtable's mark reads no block of older sources there.
        let mut hidden = None::<KeySpan>;
        let source = |origin: Origin| {
            let mut rest = span.clone();
            hidden.iter().for_each(|hidden| pass(&mut rest, hidden, descending));
            if let Origin::Memtable(_, _, marks) = &origin
                && let Some(mark) = marks.at_edge(&rest, descending).filter(|_| !rest.is_empty())
            {
                hidden = Some(mark.span.clone());
            }
            Source::new(origin, rest, descending)
        };
        let sources: Vec<Source> = origins.map(source).collect();
        let has_marks = sources.iter().any(|source| source.origin.has_marks());
        Self {
            sources,
            order: Order::default(),
            descending,
            has_marks,
            stretch: None,
            is_started: false,
            run: Run::default(),
        }
    }

    /// Makes the first reads large, for a caller that will read on for long.
    #[must_use]
    pub fn reading_far(mut self) -> Self {
        self.sources.iter_mut().for_each(|source| source.blocks.read_far());
        self
    }

    /// Returns whether a cursor that reads far has its current row from a block that the cache has.
    #[inline(always)]
    pub(crate) fn is_cached(&self) -> bool {
        self.sources[self.order.first()].blocks.is_wanted
    }

    /// The current row.
    ///
    /// # Panics
    /// Panics unless the last call of [`Cursor::advance`] has returned true.
    #[inline(always)]
    #[must_use]
    pub fn row(&self) -> Row<'_> {
        self.sources[self.order.first()].row()
    }

    /// Returns whether the current row has a value at `now_ms`. Panics like [`Cursor::row`].
    #[inline(always)]
    #[must_use]
    pub fn is_live(&self, now_ms: u64) -> bool {
        self.sources[self.order.first()].is_live(now_ms)
    }

    #[cold]
    fn start(&mut self) -> Result<()> {
        self.is_started = true;
        self.sources.iter_mut().try_for_each(|source| source.advance().map(drop))?;
        self.order = Order::new(&self.sources, self.descending);
        Ok(())
    }

    /// Goes to the next key. Returns false at the end.
    ///
    /// # Errors
    /// Fails if a block cannot be read. The cursor must not be used any more.
    #[inline]
    pub fn advance(&mut self) -> Result<bool> {
        let mut must_move = self.is_started;
        if !self.is_started {
            self.start()?;
        }
        while !self.order.is_empty() {
            if must_move {
                let has_row = self.sources[self.order.first()].advance()?;
                self.order.settle(&self.sources, has_row);
            }
            if self.has_marks {
                self.skip_hidden()?;
            }
            if !self.order.is_outdated() {
                break;
            }
            self.run.weigh(&self.sources[self.order.first()]);
            must_move = true;
        }
        Ok(!self.order.is_empty())
    }

    /// Lets sources jump over the range marks of newer ones, until the first row is under none.
    #[inline(never)]
    fn skip_hidden(&mut self) -> Result<()> {
        while !self.order.is_empty() {
            let first = self.order.first();
            let key = self.sources[first].key();
            if self.stretch.as_ref().is_none_or(|stretch| !stretch.span.contains(key)) {
                let stretch = self.stretch.insert(self.stretch_at(key)?);
                if stretch.mark.as_ref().is_some_and(|(owner, _)| *owner < first) {
                    self.run.step(key);
                }
            }
            let mark = self.stretch.as_ref().and_then(|stretch| stretch.mark.as_ref());
            let Some((_, mark)) = mark.filter(|(owner, _)| *owner < first) else { break };
            let has_row = self.sources[first].skip(mark)?;
            self.order.settle(&self.sources, has_row);
        }
        Ok(())
    }

    fn stretch_at(&self, key: &[u8]) -> Result<Stretch> {
        let mut span = KeySpan::default();
        for (number, source) in
            self.sources.iter().enumerate().filter(|(_, it)| it.origin.has_marks())
        {
            let (is_covered, around) = source.origin.probe(key)?;
            span.clip(&around);
            if is_covered {
                return Ok(Stretch { span, mark: Some((number, around)) });
            }
        }
        Ok(Stretch { span, mark: None })
    }

    /// The first key beyond `bytes` of the range marks that a source has in `span`, if there is one.
    pub(crate) fn end_of_marks(&self, span: &KeySpan, bytes: u64) -> Result<Option<Vec<u8>>> {
        let mut end = None::<Vec<u8>>;
        for source in self.sources.iter().filter(|source| source.origin.has_marks()) {
            let mut sum = 0;
            source.origin.marks_in(span, |mark| {
                let is_full = sum > bytes;
                sum += (8 + mark.start.len() + mark.end.map_or(0, |end| end.len())) as u64;
                if is_full {
                    end = end.take().into_iter().chain([mark.start]).min();
                }
                !is_full
            })?;
        }
        Ok(end)
    }

    /// The union of all range marks within `span`, ascending.
    pub(crate) fn marks_in(&self, span: &KeySpan) -> Result<Vec<KeySpan>> {
        let mut marks = Vec::new();
        for source in &self.sources {
            source.origin.marks_in(span, |mark| {
                marks.push(mark);
                true
            })?;
        }
        marks.sort_unstable_by(|one, other| one.start.cmp(&other.start));
        marks.dedup_by(|next, kept| {
            let touches = kept.end.as_ref().is_none_or(|end| *end >= next.start);
            if touches {
                kept.widen(next);
            }
            touches
        });
        Ok(marks)
    }
}
