//! Reads a whole layer file, past any damage.

use crate::cursor::Batch;
use crate::error::{LargeError, Result};
use crate::file::Window;
use crate::layers::Piece;
use slotcask_format::layer::decode_block;
use slotcask_format::layer::filter::{Filter, filter_hash};
use slotcask_format::layer::index::Index;
use slotcask_format::layer::rows::Row;
use slotcask_format::span::KeySpan;
use std::ops::Range;

/// A file, and those of its index and filter that are readable.
struct Parts<'a> {
    piece: &'a Piece,
    index: Option<Index>,
    filter: Option<Filter>,
}

impl Parts<'_> {
    /// Decodes a block into `batch`, and returns its body. `last` is the key before it.
    fn check<'a>(
        &self,
        (number, extent, window): (usize, &Range<u64>, &'a Window),
        (batch, unpacked): (&mut Batch, &'a mut Vec<u8>),
        last: &mut Option<Vec<u8>>,
    ) -> Result<&'a [u8]> {
        let Piece { state, file } = self.piece;
        let body = file.rows(extent.start, window.bytes(extent), unpacked)?.unwrap_or(unpacked);
        batch.decode(body, 0).map_err(|reason| file.corrupt(extent.start, reason))?;
        let mut before = last.as_deref();
        for Row { key, .. } in batch.rows(body) {
            let is_placed = before.is_none_or(|before| before < key)
                && state.span.ends_after(key)
                && (state.is_clipped || state.span.contains(key));
            let is_indexed = self.index.as_ref().is_none_or(|index| {
                index.separator(number) <= key
                    && (number + 1 == index.blocks() || key < index.separator(number + 1))
            });
            if !is_placed || !is_indexed {
                return Err(file.corrupt(extent.start, "a key is out of order"));
            }
            if self.filter.as_ref().is_some_and(|filter| !filter.may_have(filter_hash(key))) {
                return Err(file.corrupt(extent.start, "the filter lacks a key"));
            }
            before = Some(key);
        }
        *last = before.map(<[u8]>::to_vec);
        Ok(body)
    }

    /// The end of the block at `offset`. Without the index, its header tells, if it is valid.
    fn end_of(&self, (number, offset): (usize, u64), whole: Option<&Window>) -> Option<u64> {
        if let Some(index) = &self.index {
            return Some(index.extent(number).end);
        }
        let rest = whole?.bytes(&(offset..self.piece.state.index_offset.into()));
        Some(offset + decode_block((self.piece.file.seed, offset), rest).ok()?.size as u64)
    }
}

/// Reads all of a file, and compares its parts with each other and with the manifest.
///
/// Calls `row` with each readable row that counts, in ascending order, and `damage` with each fault.
/// Returns the range marks that count, or `None` if the index is damaged.
///
/// # Errors
/// Errors of `row`, and lack of memory. Errors of the disk go to `damage`.
pub fn verify<E: From<LargeError>>(
    piece: &Piece,
    row: &mut dyn FnMut(Row<'_>) -> std::result::Result<(), E>,
    damage: &mut dyn FnMut(LargeError),
) -> std::result::Result<Option<Vec<KeySpan>>, E> {
    let (Piece { state, file }, rows_end) = (piece, u64::from(piece.state.index_offset));
    let index = file.read_index().map_err(&mut *damage).ok();
    let parts = Parts { piece, index, filter: file.read_filter().map_err(&mut *damage).ok() };
    // If one read cannot get all rows, each block gets a read of its own.
    let whole = match (rows_end > 0).then(|| file.read(0..rows_end, None)) {
        Some(Err(error @ LargeError::Memory(_))) => return Err(error.into()),
        whole => whole.and_then(Result::ok),
    };
    let (mut batch, mut unpacked, mut last) = (Batch::default(), Vec::new(), None);
    let (mut offset, mut number, mut counts, mut is_whole) = (0, 0, (0_u64, 0_u64), true);
    while offset < rows_end {
        let Some(end) = parts.end_of((number, offset), whole.as_ref()) else {
            damage(file.corrupt(offset, "the rows from here on cannot be found without the index"));
            return Ok(None);
        };
        let (extent, own);
        extent = offset..end;
        let window = match &whole {
            Some(whole) => Ok(whole),
            None => {
                own = file.read(extent.clone(), None);
                own.as_ref().map_err(Clone::clone)
            }
        };
        let buffers = (&mut batch, &mut unpacked);
        match window.and_then(|window| parts.check((number, &extent, window), buffers, &mut last)) {
            Ok(body) => {
                for found in batch.rows(body) {
                    counts = (counts.0 + 1, counts.1 + u64::from(found.value.is_none()));
                    if state.span.contains(found.key) {
                        row(found)?;
                    }
                }
            }
            Err(error) => {
                is_whole = false;
                damage(error);
            }
        }
        (offset, number) = (end, number + 1);
    }
    let marks = parts.index.as_ref().map_or(state.marks as usize, |index| index.marks.len());
    if is_whole
        && (counts, marks) != ((state.rows.into(), state.deletes.into()), state.marks as usize)
    {
        damage(file.corrupt(
            0,
            "the manifest counts other rows, deletes or range marks than the file has",
        ));
    }
    Ok(parts.index.map(|mut index| {
        index.marks.iter_mut().for_each(|mark| mark.clip(&state.span));
        index.marks.retain(|mark| !mark.is_empty());
        index.marks
    }))
}
