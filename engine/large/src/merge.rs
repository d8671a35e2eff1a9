//! Merges neighbouring layers into one, in steps.
//!
//! A step takes the lowest keys that the inputs still have, up to a bound. It adds a file with these
//! keys to the output layer, and removes them from the inputs. So the table is whole after each
//! step, and the merge needs room for one file of each layer. Files that overlap no other input move
//! to the output without a copy.

use crate::cursor::{Cursor, Origin};
use crate::error::Result;
use crate::layers::{Layer, Layers, Piece};
use crate::output::write_file;
use crate::part::Part;
use crate::writer::{Host, Style};
use slotcask_format::mutants;
use slotcask_format::span::KeySpan;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// A file below this part of the usual size is copied instead of moved, so that small files join.
const MOVED_FROM: u64 = 4;

/// A merge in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// Positions of its layers. After the first step, the first of them is the output.
    pub layers: Range<usize>,
    /// Bytes of the inputs at the beginning.
    pub(crate) bytes: u64,
    /// See [`Layers::era`].
    pub era: u64,
    /// The first step was committed.
    pub is_begun: bool,
    /// Copy each file that has an expired row.
    pub is_thorough: bool,
    /// Generation of an input file that is damaged. A move would end the merge, and let the next one
    /// fail on the same file.
    pub(crate) damaged: Option<u64>,
}

/// The result of a step, to be committed.
#[derive(Debug)]
pub struct Step {
    /// The new file. Whoever does not commit it must discard it.
    pub written: Option<Piece>,
    moved: Vec<Piece>,
    /// The first key that the inputs keep; `None` after the last step.
    bound: Option<Vec<u8>>,
}

impl Step {
    /// Returns whether the merge ends with this step.
    #[must_use]
    pub const fn is_last(&self) -> bool {
        self.bound.is_none()
    }
}

impl Job {
    const fn inputs(&self) -> Range<usize> {
        self.layers.start + self.is_begun as usize..self.layers.end
    }

    /// Does the next step on `layers`. Rows that have expired at `now_ms` lose their values.
    ///
    /// # Errors
    /// Errors of the disk, and damaged inputs. No file is left.
    pub fn step(
        &self,
        (part, layers): (&Part, &Layers),
        now_ms: u64,
        host: &mut dyn Host,
    ) -> Result<Step> {
        let inputs = &layers.list[self.inputs()];
        let is_oldest = layers.is_oldest(self.layers.start);
        let style = Style::of(part, layers.bytes(), is_oldest);
        let can_move = |piece: &&Piece| {
            let has_expired = self.is_thorough && piece.has_expired(now_ms);
            piece.file.size >= style.file / MOVED_FROM
                && self.damaged != Some(piece.file.generation)
                && !(piece.is_half_expired(now_ms) || has_expired || is_oldest && piece.has_waste())
                && inputs.iter().map(|layer| layer.within(&piece.state.span).len()).sum::<usize>()
                    == 1
        };
        let mut pieces: Vec<&Piece> = inputs.iter().flat_map(|layer| &layer.pieces).collect();
        pieces.sort_unstable_by(|one, other| one.state.span.start.cmp(&other.state.span.start));
        let start_of = |piece: &Piece| piece.state.span.start.clone();
        let moved: Vec<Piece> = pieces.iter().copied().take_while(can_move).cloned().collect();
        let Some(first) = pieces.first().filter(|_| moved.is_empty()) else {
            return Ok(Step {
                written: None,
                bound: pieces.get(moved.len()).map(|it| start_of(it)),
                moved,
            });
        };
        let span = KeySpan {
            start: start_of(first),
            end: pieces.iter().copied().find(can_move).map(start_of),
        };
        let cursor = Cursor::new(inputs.iter().rev().cloned().map(Origin::Layer), &span, false);
        let (written, bound) =
            write_file((&part.home, style), (cursor.reading_far(), &span), now_ms, host)?;
        Ok(Step { written, moved, bound })
    }

    /// Returns `layers` after a step. They may have more layers and fewer files than the step saw.
    #[must_use]
    pub fn after(&self, step: &Step, layers: &Layers) -> Layers {
        let inputs = &layers.list[self.inputs()];
        let output = self.is_begun.then(|| &layers.list[self.layers.start]);
        // A range mark may have removed a moved file meanwhile.
        let is_there = |moved: &&Piece| {
            let mut pieces = inputs.iter().flat_map(|layer| layer.within(&moved.state.span));
            pieces.any(|piece| Arc::ptr_eq(&piece.file, &moved.file))
        };
        let pieces = output.into_iter().flat_map(|layer| &layer.pieces);
        let pieces = pieces.chain(step.moved.iter().filter(is_there)).chain(&step.written);
        let is_oldest = layers.is_oldest(self.layers.start);
        let hides = output.map_or_else(
            || inputs.iter().map(|it| it.hides).fold(0, u64::saturating_add),
            |it| it.hides,
        );
        let pieces: Vec<Piece> = pieces.cloned().collect();
        // What the merge has dropped is no longer hidden.
        let dropped = self.bytes.saturating_sub(pieces.iter().map(|piece| piece.file.size).sum());
        let hides = hides.saturating_sub(if step.bound.is_none() { dropped } else { 0 });
        let output = Layer::new(pieces, if is_oldest { 0 } else { hides });
        let rests =
            step.bound.iter().flat_map(|bound| inputs.iter().map(|layer| rest_of(layer, bound)));
        let mut layers = layers.clone();
        layers.list.splice(self.layers.clone(), std::iter::once(output).chain(rests));
        layers
    }

    /// Leaves the inputs that are newer than a damaged file to other merges.
    pub fn end_at_damage(&mut self, layers: &Layers, path: &Path) {
        for at in self.inputs() {
            let mut files = layers.list[at].pieces.iter().map(|piece| &piece.file);
            if let Some(file) = files.find(|file| file.home.path(file.generation) == path) {
                let left = layers.list[at + 1..self.layers.end].iter().map(|layer| layer.bytes);
                self.bytes = self.bytes.saturating_sub(left.sum());
                (self.layers.end, self.damaged) = (at + 1, Some(file.generation));
            }
        }
    }

    /// Notes that a step was committed.
    pub fn advance(&mut self, step: &Step) {
        let inputs = if step.bound.is_some() { self.inputs().len() } else { 0 };
        (self.layers.end, self.is_begun) = (self.layers.start + 1 + inputs, true);
    }

    /// Returns whether the last step was committed.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.inputs().is_empty()
    }
}

/// The part of a layer from `bound` on.
fn rest_of(layer: &Layer, bound: &[u8]) -> Arc<Layer> {
    let mut pieces = layer.within(&KeySpan { start: bound.to_vec(), end: None }).to_vec();
    if let Some(first) = pieces.first_mut().filter(|it| it.state.span.start.as_slice() < bound) {
        first.state.is_clipped = true;
        if !mutants::active("merge_forgets_bound") {
            first.state.span.start = bound.to_vec();
        }
    }
    Layer::new(pieces, layer.hides)
}
