//! The layers of a table on one shard. They never change: a spill or a merge makes new ones.

use crate::error::{LargeError, Result};
use crate::file::LayerFile;
use crate::home::Home;
use slotcask_format::layer::filter::filter_hash;
use slotcask_format::layer::index::Index;
use slotcask_format::layer::rows::{Row, find};
use slotcask_format::layer::state::{FileState, LargeState, LayerState};
use slotcask_format::mutants;
use slotcask_format::span::KeySpan;
use std::sync::Arc;

/// A get prefetches the filters of this many layers, so that their cache misses overlap.
const FILTERS_AT_ONCE: usize = 8;

/// A file in a layer.
#[derive(Debug, Clone)]
pub struct Piece {
    /// What the manifest says about it.
    pub state: FileState,
    /// The file.
    pub file: Arc<LayerFile>,
}

impl Piece {
    /// Returns whether half of the rows' bytes have expired.
    pub(crate) const fn is_half_expired(&self, now_ms: u64) -> bool {
        self.state.half_expired_ms != 0 && self.state.half_expired_ms <= now_ms
    }

    /// Returns whether any row has expired.
    pub(crate) const fn has_expired(&self, now_ms: u64) -> bool {
        self.state.first_expiry_ms != 0 && self.state.first_expiry_ms <= now_ms
    }

    /// Returns whether the file has anything that the oldest layer can do without.
    pub(crate) const fn has_waste(&self) -> bool {
        self.state.deletes > 0 || self.state.marks > 0 || self.state.is_clipped
    }
}

/// Files whose ranges ascend and do not overlap.
#[derive(Debug, Default)]
pub struct Layer {
    /// The files.
    pub pieces: Vec<Piece>,
    /// Estimated bytes of older layers that this one hides.
    pub(crate) hides: u64,
    pub(crate) bytes: u64,
    /// Bytes of the largest file.
    file_size_max: u32,
    pub(crate) has_marks: bool,
    /// The earliest time at which half of a file has expired.
    first_half_ms: u64,
}

/// Returns whether one of the ascending `marks` covers `key`, and a range around `key` for which the
/// answer is the same.
pub(crate) fn probe<T>(
    marks: &[T],
    span_of: impl Fn(&T) -> &KeySpan,
    key: &[u8],
) -> (Option<usize>, KeySpan) {
    let at = marks.partition_point(|mark| !span_of(mark).ends_after(key));
    match marks.get(at).map(&span_of) {
        Some(mark) if mark.contains(key) => (Some(at), mark.clone()),
        next => {
            let start = at.checked_sub(1).and_then(|before| span_of(&marks[before]).end.clone());
            (
                None,
                KeySpan {
                    start: start.unwrap_or_default(),
                    end: next.map(|next| next.start.clone()),
                },
            )
        }
    }
}

/// The item of an ascending list whose range contains `key`.
#[inline]
pub(crate) fn containing<'a, T>(
    items: &'a [T],
    span_of: impl Fn(&T) -> &KeySpan,
    key: &[u8],
) -> Option<&'a T> {
    let at = items.partition_point(|item| !span_of(item).ends_after(key));
    items.get(at).filter(|item| span_of(item).start.as_slice() <= key)
}

/// The items of an ascending list whose ranges share keys with `span`.
pub(crate) fn overlapping<'a, T>(
    items: &'a [T],
    span_of: impl Fn(&T) -> &KeySpan,
    span: &KeySpan,
) -> &'a [T] {
    let rest = &items[items.partition_point(|item| !span_of(item).ends_after(&span.start))..];
    &rest[..rest.partition_point(|item| span.ends_after(&span_of(item).start))]
}

impl Layer {
    pub(crate) fn new(pieces: Vec<Piece>, hides: u64) -> Arc<Self> {
        let states = || pieces.iter().map(|piece| &piece.state);
        Arc::new(Self {
            hides: if pieces.is_empty() { 0 } else { hides },
            bytes: states().map(|file| u64::from(file.size)).sum(),
            file_size_max: states().map(|file| file.size).max().unwrap_or(0),
            has_marks: states().any(|file| file.marks > 0),
            first_half_ms: states()
                .map(|file| file.half_expired_ms)
                .filter(|at| *at != 0)
                .min()
                .unwrap_or(u64::MAX),
            pieces,
        })
    }

    pub(crate) fn within(&self, span: &KeySpan) -> &[Piece] {
        overlapping(&self.pieces, |piece| &piece.state.span, span)
    }

    /// Bytes of the files that are half expired.
    pub(crate) fn expired_bytes(&self, now_ms: u64) -> u64 {
        if self.first_half_ms > now_ms {
            return 0;
        }
        self.pieces
            .iter()
            .filter(|piece| piece.is_half_expired(now_ms))
            .map(|piece| piece.file.size)
            .sum()
    }

    /// Returns whether a range mark covers `key`, and a range around it with the same answer.
    pub(crate) fn probe(&self, key: &[u8]) -> Result<(bool, KeySpan)> {
        let (at, mut span) = probe(&self.pieces, |piece| &piece.state.span, key);
        let Some(piece) = at.map(|at| &self.pieces[at]).filter(|piece| piece.state.marks > 0)
        else {
            return Ok((false, span));
        };
        let (mark, around) = probe(&piece.file.index()?.value.marks, |mark| mark, key);
        span.clip(&around);
        Ok((mark.is_some(), span))
    }
}

/// All layers of a table on one shard.
#[derive(Debug, Clone, Default)]
pub struct Layers {
    /// The layers, oldest first. Some may be empty: running merges know their layers by position.
    pub list: Vec<Arc<Layer>>,
    /// The layers have the effect of the table's records up to this sequence, and of no others.
    pub spilled: u64,
    /// Number of times that the table was cleared since the opening. Work from before is void.
    pub era: u64,
}

impl Layers {
    /// The layers that a manifest lists. Touches no file.
    #[must_use]
    pub fn of(home: &Arc<Home>, state: &LargeState) -> Self {
        let piece =
            |state: &FileState| Piece { state: state.clone(), file: LayerFile::new(home, state) };
        let layer =
            |layer: &LayerState| Layer::new(layer.files.iter().map(piece).collect(), layer.hides);
        Self { list: state.layers.iter().map(layer).collect(), spilled: state.spilled, era: 0 }
    }

    /// The entry for the manifest.
    #[must_use]
    pub fn state(&self, table: u32) -> LargeState {
        let state = |layer: &Arc<Layer>| LayerState {
            hides: layer.hides,
            files: layer.pieces.iter().map(|piece| piece.state.clone()).collect(),
        };
        LargeState { table, spilled: self.spilled, layers: self.filled().map(state).collect() }
    }

    /// The layers that have files, oldest first.
    pub fn filled(&self) -> impl DoubleEndedIterator<Item = &Arc<Layer>> {
        self.list.iter().filter(|layer| !layer.pieces.is_empty())
    }

    /// Returns whether no layer before position `at` has files.
    pub(crate) fn is_oldest(&self, at: usize) -> bool {
        self.list[..at].iter().all(|older| older.pieces.is_empty())
    }

    /// All files.
    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.list.iter().flat_map(|layer| &layer.pieces)
    }

    /// Bytes of all files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.list.iter().map(|layer| layer.bytes).sum()
    }

    /// Bytes of the largest file.
    #[must_use]
    pub fn file_size_max(&self) -> u64 {
        self.list.iter().map(|layer| layer.file_size_max).max().unwrap_or(0).into()
    }

    /// Calls `f` with the newest row of `key`, which may have expired, or with a delete.
    ///
    /// # Errors
    /// Fails if a block that may have the key cannot be read.
    pub fn get<T>(&self, key: &[u8], f: impl FnOnce(Row<'_>) -> T) -> Result<T> {
        self.search(key, true, f).map_err(|error| error.unwrap_or(LargeError::Cancelled))
    }

    /// As [`Layers::get`]. Returns `Err(None)` instead of reading the disk if `may_read` is false.
    pub(crate) fn search<T>(
        &self,
        key: &[u8],
        may_read: bool,
        f: impl FnOnce(Row<'_>) -> T,
    ) -> std::result::Result<T, Option<LargeError>> {
        let hash = filter_hash(key);
        let mut pieces = [None; FILTERS_AT_ONCE];
        for (age, at) in (0..self.list.len()).rev().enumerate() {
            if age % FILTERS_AT_ONCE == 0 {
                for (piece, layer) in pieces.iter_mut().zip(self.list[..=at].iter().rev()) {
                    *piece = containing(&layer.pieces, |it| &it.state.span, key)
                        .inspect(|piece| piece.file.prefetch_filter(hash));
                }
            }
            let Some(Piece { state, file }) = pieces[age % FILTERS_AT_ONCE] else { continue };
            if file.may_have(hash) {
                let block = match file.block(key, may_read) {
                    Err(Some(_)) if mutants::active("damage_falls_through") => continue,
                    block => block?,
                };
                if let Some((body, offset)) = block
                    && let Some(row) =
                        find(&body, key).map_err(|reason| file.corrupt(offset, reason))?
                {
                    return Ok(f(row));
                }
                if may_read {
                    file.note_miss(self.is_oldest(at));
                }
            }
            let is_marked = |index: &Index| containing(&index.marks, |mark| mark, key).is_some();
            if state.marks > 0 && file.with_index(may_read, is_marked)? {
                break;
            }
        }
        Ok(f(Row::delete(key)))
    }
}
