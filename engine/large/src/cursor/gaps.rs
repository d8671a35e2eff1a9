//! Finds gaps: ranges in which a reader has stepped over many dead rows or range marks, and met no
//! live row. A range mark on a gap changes no result, and lets later readers jump over it.

use super::{Cursor, Source};
use crate::error::Result;
use slotcask_format::layer::BOUND_LEN_MAX;
use slotcask_format::span::{KeySpan, successor};

/// A gap has this many steps for each live row of the cursor so far, and for one more. So a scan of a
/// sparse table marks few gaps.
const STEPS_MIN: u64 = 16;
/// This many bytes of a dead value count as a further step.
const STEP_BYTES: usize = 256;

/// A range without a live row.
#[derive(Debug)]
pub struct Gap {
    /// All of it.
    pub span: KeySpan,
    /// If it has expired rows: the part that the reader has crossed before the first of them.
    pub unexpired: Option<KeySpan>,
}

/// The steps since the last live row.
#[derive(Debug, Default)]
pub(super) struct Run {
    steps: u64,
    /// The key of the first step. It may be that of the last live row, so no gap includes it.
    first: Vec<u8>,
    /// The key of its first expired row.
    expired: Option<Vec<u8>>,
    /// Number of live rows before the run.
    rows: u64,
}

impl Run {
    #[inline]
    pub(super) fn step(&mut self, key: &[u8]) {
        if self.steps == 0 && self.rows > 0 {
            key.clone_into(&mut self.first);
        }
        self.steps += 1;
    }

    /// Counts a dead or outdated value, if a run has begun.
    #[inline]
    pub(super) fn weigh(&mut self, source: &Source) {
        if self.steps > 0 {
            self.steps += (source.row().value.map_or(0, <[u8]>::len) / STEP_BYTES) as u64;
        }
    }
}

impl Cursor {
    /// Prepares the range of a user: it uses the cache, and steps over a memtable's hidden rows count.
    pub(crate) fn for_reader(mut self) -> Self {
        for source in &mut self.sources {
            source.shows_hidden = true;
            source.blocks.use_cache();
        }
        self
    }

    /// Goes to the next row that is live at `now_ms`. Returns false at the end. If it has crossed a
    /// gap, it passes that to `note`; `span` is the range of the cursor.
    ///
    /// # Errors
    /// As [`Cursor::advance`].
    #[inline]
    pub fn advance_live(
        &mut self,
        (span, now_ms): (&KeySpan, u64),
        note: impl FnOnce(Gap),
    ) -> Result<bool> {
        let has_row = loop {
            let has_row = self.advance()?;
            if !has_row || self.is_live(now_ms) {
                break has_row;
            }
            let source = &self.sources[self.order.first()];
            self.run.step(source.key());
            self.run.weigh(source);
            if self.run.expired.is_none() && source.row().value.is_some() {
                self.run.expired = Some(source.key().to_vec());
            }
        };
        if self.run.steps > 0 {
            let expired = self.run.expired.take();
            if std::mem::take(&mut self.run.steps) / STEPS_MIN > self.run.rows
                && let Some(gap) = self.gap(span, expired)
            {
                note(gap);
            }
        }
        self.run.rows += 1;
        Ok(has_row)
    }

    /// The keys of the run that has ended at the current row, or at the end of `span`.
    #[cold]
    fn gap(&self, span: &KeySpan, expired: Option<Vec<u8>>) -> Option<Gap> {
        let all = self.run_until(span, (!self.order.is_empty()).then(|| self.row().key));
        let unexpired = expired.map(|key| self.run_until(span, Some(&key)));
        (!all.is_empty()).then_some(Gap { span: all, unexpired })
    }

    fn run_until(&self, span: &KeySpan, next: Option<&[u8]>) -> KeySpan {
        let first = (self.run.rows > 0).then_some(self.run.first.as_slice());
        let (below, above) = if self.descending { (next, first) } else { (first, next) };
        let mut start = below.map_or_else(|| span.start.clone(), successor);
        let mut end = above.or(span.end.as_deref()).map(<[u8]>::to_vec);
        end.iter_mut().chain([&mut start]).for_each(|bound| bound.truncate(BOUND_LEN_MAX));
        KeySpan { start, end }
    }
}
