//! The parts of a large table: the four blocks of one layer file, its manifest, schema and records.

use super::{GENERATION, Golden, SHARD, STORE, TABLE, TIME_MS};
use slotcask_format::compressed::CompressedHeader;
use slotcask_format::layer::filter::{Filter, filter_hash};
use slotcask_format::layer::index::Index;
use slotcask_format::layer::rows::{Row, RowReader, RowWriter};
use slotcask_format::layer::state::{FileState, LargeState, LayerState};
use slotcask_format::layer::{BlockKind, LayerBlockHeader, encode_block, layer_seed};
use slotcask_format::manifest::{ManifestState, TableCheckpoint};
use slotcask_format::range_delete::{RangeDelete, RangeDeleteHeader, Removed};
use slotcask_format::record::{LARGE_SLOT, Record, RecordHeader, RecordKind, SLOT_NONE};
use slotcask_format::schema::{TableKind, TableSchema};
use slotcask_format::span::KeySpan;
use slotcask_format::{Reason, Seed};
use zerocopy::IntoBytes;

/// Names of the blocks, in the order of their file.
pub const BLOCKS: [&str; 4] = ["layer_rows", "layer_packed_rows", "layer_index", "layer_filter"];
/// Offsets of the blocks, and the size of the file.
pub const OFFSETS: [u32; 5] = [0, 64, 113, 185, 4096];

/// The rows of the file. The last one is alone in the compressed block.
pub const ROWS: [Row<'static>; 5] = [
    Row { key: b"user:1", value: Some(b"ada"), expires_ms: 0 },
    Row { key: b"user:2", value: Some(b"bob"), expires_ms: 0 },
    Row { key: b"user:30", value: Some(b"eve"), expires_ms: TIME_MS },
    Row::delete(b"user:31"),
    Row {
        key: b"user:5",
        value: Some(b"slotcaskslotcaskslotcaskslotcaskslotcaskslotcaskslotcaskslotcask"),
        expires_ms: 0,
    },
];

/// Key, value and expiry time.
pub type OwnedRow = (Vec<u8>, Option<Vec<u8>>, u64);

/// The golden files of large tables.
pub fn all() -> Vec<Golden> {
    let golden = |name, about, bytes, parts| Golden { name, about, bytes, parts };
    let block = |number: usize, about, kind, body: &[u8]| {
        let (offset, mut bytes) = (OFFSETS[number], Vec::new());
        let padding = (OFFSETS[number + 1] - offset) as usize - LayerBlockHeader::SIZE - body.len();
        encode_block((seed(), offset.into()), kind, body, padding as u16, &mut bytes);
        golden(BLOCKS[number], about, bytes, vec![(0, LayerBlockHeader::LAYOUT)])
    };
    let record = |name, about, record: &Record<'_>| {
        golden(name, about, super::encode(record), vec![(0, RecordHeader::LAYOUT)])
    };
    let put = Record { slot: LARGE_SLOT, flags: 0, ..super::put() };
    let (kind, slot) = (RecordKind::Load, SLOT_NONE);
    let load = Record { kind, slot, extension: b"", key: b"", value: b"", ..put };
    let filter = Filter::build(&ROWS.map(|row| filter_hash(row.key)), 12);
    vec![
        block(
            0,
            "the first block of a layer file: two puts of one shape, a put with a deadline, a delete",
            BlockKind::Rows,
            &write_rows(&ROWS[..4]),
        ),
        block(1, "its compressed block at 64, with one put", BlockKind::PackedRows, &packed()),
        block(2, "its index at 113, with two range marks", BlockKind::Index, &index().encode()),
        block(3, "its filter at 185", BlockKind::Filter, filter.body()),
        golden(
            "manifest_large",
            "the state of a shard with a large table: a layer of two files, then one of that file",
            manifest().encode(),
            vec![],
        ),
        golden("large_schema", "the schema of a large table", schema().encode(), vec![]),
        record("large_record", "a put of a large table, with a deadline", &put),
        record("large_load_record", "the load record of a large table", &load),
        golden(
            "range_delete_large",
            "the value of a range delete of a large table, up to `user:1`",
            RangeDelete { end: Some(b"user:1"), removed: Removed::Older }.encode(),
            vec![(0, RangeDeleteHeader::LAYOUT)],
        ),
    ]
}

pub fn seed() -> Seed {
    layer_seed(STORE, SHARD, GENERATION)
}

pub fn offset_of(name: &str) -> u64 {
    OFFSETS[BLOCKS.iter().position(|block| *block == name).expect("the name of a block")].into()
}

pub fn span(start: &[u8], end: Option<&[u8]>) -> KeySpan {
    KeySpan { start: start.to_vec(), end: end.map(<[u8]>::to_vec) }
}

/// The body of a block with these rows.
pub fn write_rows(rows: &[Row<'_>]) -> Vec<u8> {
    let mut writer = RowWriter::default();
    rows.iter().for_each(|row| assert!(writer.push(row, usize::MAX)));
    writer.body().to_vec()
}

/// The rows of a body, with their whole keys.
pub fn read_rows(body: &[u8]) -> Result<Vec<OwnedRow>, Reason> {
    let (mut reader, mut rows, mut key) = (RowReader::new(body), Vec::new(), Vec::new());
    while let Some(row) = reader.next_row()? {
        key = [&key[..row.shared], row.suffix].concat();
        rows.push((key.clone(), row.value.map(|value| body[value].to_vec()), row.expires_ms));
    }
    Ok(rows)
}

/// The LZ4 block has the row up to the first `slotcask` as literals, and ends like [`super::compressed_value`].
fn packed() -> Vec<u8> {
    let body = write_rows(&ROWS[4..]);
    let (header, literals) = (CompressedHeader::new(body.len()), &body[..body.len() - 56]);
    let token = [0xff, literals.len() as u8 - 15];
    [header.as_bytes(), &token, literals, b"\x08\x00\x20\x50tcask"].concat()
}

pub fn index() -> Index {
    let mut index = Index::default();
    index.push(b"", OFFSETS[1]);
    index.push(b"user:5", OFFSETS[2]);
    index.marks = vec![span(b"user:0", Some(b"user:2")), span(b"user:7", None)];
    index
}

pub fn schema() -> TableSchema {
    let (name, kind) = ("events".to_owned(), TableKind::Large);
    TableSchema { name, kind, key_len: 1024, ordered: true, ..super::cask_schema() }
}

pub fn large() -> LargeState {
    let file = FileState {
        generation: GENERATION,
        index_offset: OFFSETS[2],
        filter_offset: OFFSETS[3],
        size: OFFSETS[4],
        rows: 5,
        deletes: 1,
        marks: 2,
        is_clipped: false,
        first_expiry_ms: TIME_MS,
        half_expired_ms: 0,
        span: span(b"user:0", None),
    };
    let old = |generation, is_clipped, span| FileState {
        generation,
        index_offset: 0x1_0000,
        filter_offset: 0x1_0200,
        size: 0x1_1000,
        rows: 600,
        deletes: 0,
        marks: 0,
        is_clipped,
        first_expiry_ms: TIME_MS,
        half_expired_ms: TIME_MS + 0x1000,
        span,
    };
    let oldest = vec![old(2, false, span(b"a", Some(b"m"))), old(1, true, span(b"m", Some(b"z")))];
    let layers = vec![
        LayerState { hides: 0, files: oldest },
        LayerState { hides: 0x321, files: vec![file] },
    ];
    LargeState { table: TABLE, spilled: 101, layers }
}

pub fn manifest() -> ManifestState {
    let mut state = ManifestState { ddl: None, large: [large()].into(), ..super::manifest_state() };
    state.tables[0].schema = schema();
    state.tables[0].checkpoint = TableCheckpoint::default();
    state
}
