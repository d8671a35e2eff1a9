//! The layers of large tables, as a manifest lists them.

use super::{BOUND_LEN_MAX, LAYER_FILE_SIZE_MAX};
use crate::BLOCK_SIZE;
use crate::bytes::{Reader, Writer};
use crate::check::at_most;
use crate::manifest::NUMBER_MAX;
use crate::reason::Reason;
use crate::span::KeySpan;
use std::collections::BTreeSet;

/// The length that stands for the end of a range without one.
const NO_END: u16 = u16::MAX;

/// A layer file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileState {
    /// Generation of the file.
    pub generation: u64,
    /// Offset of the index, where the rows end.
    pub index_offset: u32,
    /// Offset of the filter.
    pub filter_offset: u32,
    /// Size in bytes: whole blocks of the disk.
    pub size: u32,
    /// Number of rows, with deletes.
    pub rows: u32,
    /// Number of deletes.
    pub deletes: u32,
    /// Number of range marks.
    pub marks: u32,
    /// A merge has taken the first keys of the file, and has moved the start of `span` behind them.
    pub is_clipped: bool,
    /// The earliest expiry time in milliseconds since 1970; 0 if there is none.
    pub first_expiry_ms: u64,
    /// Time by which half of the rows' bytes have expired, in milliseconds since 1970; 0 for never.
    pub half_expired_ms: u64,
    /// Only the rows and range marks in this range count.
    pub span: KeySpan,
}

/// Files whose ranges ascend and do not overlap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LayerState {
    /// Estimated bytes of older layers that the rows and range marks of this one hide.
    pub hides: u64,
    /// The files.
    pub files: Vec<FileState>,
}

/// The part of a large table on one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LargeState {
    /// Id of the table.
    pub table: u32,
    /// The layers have the effect of the table's records up to this sequence, and of no others.
    pub spilled: u64,
    /// The layers, oldest first.
    pub layers: Vec<LayerState>,
}

pub(super) fn encode_span(span: &KeySpan, out: &mut Writer) {
    out.u16(span.start.len() as u16).raw(&span.start);
    match &span.end {
        Some(end) => out.u16(end.len() as u16).raw(end),
        None => out.u16(NO_END),
    };
}

pub(super) fn decode_span(reader: &mut Reader<'_>) -> Result<KeySpan, Reason> {
    let bound = |reader: &mut Reader<'_>, len: u16| {
        at_most("bytes of a bound", len.into(), BOUND_LEN_MAX as u64)?;
        reader.raw(len.into()).map(<[u8]>::to_vec)
    };
    let len = reader.u16()?;
    let start = bound(reader, len)?;
    let end = Some(reader.u16()?).filter(|len| *len != NO_END);
    let span = KeySpan { start, end: end.map(|len| bound(reader, len)).transpose()? };
    at_most("empty ranges", span.is_empty(), false).map(|()| span)
}

impl FileState {
    /// Bytes of an encoded file, without its bounds.
    pub const SIZE_MIN: usize = 8 + 6 * 4 + 1 + 2 * 8 + 2 * 2;

    fn encode(&self, out: &mut Writer) {
        out.u64(self.generation).u32(self.index_offset).u32(self.filter_offset).u32(self.size);
        out.u32(self.rows).u32(self.deletes).u32(self.marks).u8(self.is_clipped.into());
        encode_span(&self.span, out.u64(self.first_expiry_ms).u64(self.half_expired_ms));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let file = Self {
            generation: reader.u64()?,
            index_offset: reader.u32()?,
            filter_offset: reader.u32()?,
            size: reader.u32()?,
            rows: reader.u32()?,
            deletes: reader.u32()?,
            marks: reader.u32()?,
            is_clipped: reader
                .u8()
                .and_then(|it| at_most("mark of a clipped file", it, 1).map(|()| it == 1))?,
            first_expiry_ms: reader.u64()?,
            half_expired_ms: reader.u64()?,
            span: decode_span(reader)?,
        };
        let size = u64::from(file.size);
        at_most("size of a layer file", size, LAYER_FILE_SIZE_MAX)?;
        at_most("bytes behind the last block of a layer file", size % BLOCK_SIZE as u64, 0)?;
        at_most("offset of a filter", u64::from(file.filter_offset) + 1, size)?;
        at_most("offset of an index", u64::from(file.index_offset) + 1, file.filter_offset.into())?;
        at_most("deletes of a layer file", file.deletes, file.rows).map(|()| file)
    }
}

impl LargeState {
    /// All files of all layers.
    pub fn files(&self) -> impl Iterator<Item = &FileState> {
        self.layers.iter().flat_map(|layer| &layer.files)
    }
}

/// Encodes the field of the manifest.
pub(crate) fn encode(tables: &[LargeState], out: &mut Writer) {
    for table in tables {
        out.u32(table.table).u64(table.spilled).u32(table.layers.len() as u32);
        for layer in &table.layers {
            out.u64(layer.hides).u32(layer.files.len() as u32);
            layer.files.iter().for_each(|file| file.encode(out));
        }
    }
}

/// Decodes the field of a manifest whose highest generation is `generation_last`.
pub(crate) fn decode(
    reader: &mut Reader<'_>,
    generation_last: u64,
) -> Result<Vec<LargeState>, Reason> {
    let (mut tables, mut generations) = (Vec::<LargeState>::new(), BTreeSet::new());
    while reader.remaining() > 0 {
        let mut table =
            LargeState { table: reader.u32()?, spilled: reader.u64()?, layers: Vec::new() };
        if table.table <= tables.last().map_or(0, |before| before.table) {
            return Err(Reason::Unknown {
                what: "order of large table",
                found: table.table.into(),
            });
        }
        at_most("spilled sequence", table.spilled, NUMBER_MAX)?;
        for _ in 0..reader.count("layers", 12)? {
            let mut layer = LayerState { hides: reader.u64()?, files: Vec::new() };
            for _ in 0..reader.count("layer files", FileState::SIZE_MIN)? {
                let file = FileState::decode(reader)?;
                at_most("generation of a layer file", file.generation, generation_last)?;
                let overlaps =
                    layer.files.last().is_some_and(|it| it.span.ends_after(&file.span.start));
                if overlaps || !generations.insert(file.generation) {
                    return Err(Reason::Unknown {
                        what: "place of layer file",
                        found: file.generation,
                    });
                }
                layer.files.push(file);
            }
            table.layers.push(layer);
        }
        tables.push(table);
    }
    Ok(tables)
}
