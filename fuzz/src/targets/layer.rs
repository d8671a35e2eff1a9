//! The parts of a layer file: a block, its rows, the index and the filter; and the layers in a manifest.

use crate::place::{GENERATION, SHARD, STORE, seal};
use crate::target::Outcome;
use slotcask_format::layer::filter::{Filter, filter_hash};
use slotcask_format::layer::index::Index;
use slotcask_format::layer::rows::{LAYER_BLOCK_ROWS_MAX, Row, RowReader, RowWriter, find};
use slotcask_format::layer::state::{FileState, LargeState};
use slotcask_format::layer::{
    BOUND_LEN_MAX, LARGE_KEY_LEN_MAX, LAYER_FILE_SIZE_MAX, LayerBlockHeader, decode_block,
    encode_block, layer_seed,
};
use slotcask_format::manifest::ManifestState;
use slotcask_format::span::{KeySpan, successor};
use slotcask_format::{Reason, Seed};
use zerocopy::FromBytes;

/// The golden blocks, in the order of their file.
pub(super) const BLOCKS: [&[u8]; 4] = [
    include_bytes!("../../golden/format/layer_rows_v1.bin"),
    include_bytes!("../../golden/format/layer_packed_rows_v1.bin"),
    include_bytes!("../../golden/format/layer_index_v1.bin"),
    include_bytes!("../../golden/format/layer_filter_v1.bin"),
];
/// Offset of a single index.
const INDEX_OFFSET: u64 = (BLOCKS[0].len() + BLOCKS[1].len()) as u64;
/// Number of rows of a block that are searched, because each search reads the block.
const SEARCHES: usize = 32;

fn seed() -> Seed {
    layer_seed(STORE, SHARD, GENERATION)
}

fn golden_body(number: usize) -> Vec<u8> {
    let offset = BLOCKS[..number].concat().len() as u64;
    decode_block((seed(), offset), BLOCKS[number]).expect("golden files are valid").body.to_vec()
}

/// An accepted block is valid at one offset, and is the same after it is encoded again, apart from its padding.
pub fn block(data: &[u8]) -> Outcome {
    let block = match decode_block((seed(), 0), data) {
        Ok(block) => block,
        Err(Reason::Short { expected, .. }) => {
            assert!(expected > data.len() as u64);
            return Outcome::Rejected;
        }
        Err(_) => return Outcome::Rejected,
    };
    assert!(decode_block((seed(), 1), data).is_err(), "a block is valid at two offsets");
    let (end, mut again) = (LayerBlockHeader::SIZE + block.body.len(), Vec::new());
    encode_block((seed(), 0), block.kind, block.body, (block.size - end) as u16, &mut again);
    assert!(block.size <= data.len() && again[8..end] == data[8..end]);
    assert_eq!(decode_block((seed(), 0), &again), Ok(block));
    Outcome::Accepted
}

/// Repairs the checksum of the block at `offset`, and returns its size; `None` if it is not whole.
pub(super) fn reseal_at(offset: u64, data: &mut [u8]) -> Option<usize> {
    let (header, _) = LayerBlockHeader::read_from_prefix(data).ok()?;
    let size =
        LayerBlockHeader::SIZE + header.length.get() as usize + header.padding.get() as usize;
    seal(seed().at(offset), data.get_mut(..size)?);
    Some(size)
}

/// Repairs the checksum of a block.
pub fn reseal_block(data: &mut [u8]) {
    reseal_at(0, data);
}

/// The golden blocks, moved to offset 0.
pub fn block_seeds() -> Vec<Vec<u8>> {
    let mut seeds = BLOCKS.map(<[u8]>::to_vec);
    seeds.iter_mut().for_each(|block| reseal_block(block));
    seeds.into()
}

/// The body of a block with these rows.
pub(super) fn body_of(rows: &[Row<'_>]) -> Vec<u8> {
    let mut writer = RowWriter::default();
    rows.iter().for_each(|row| assert!(writer.push(row, usize::MAX), "too many rows"));
    writer.body().to_vec()
}

/// A search of any bytes finds only rows that a reader finds. Once the rows are sorted and written again, it finds
/// each of them, and no other key.
pub fn rows(data: &[u8]) -> Outcome {
    let (mut reader, mut key, mut read) = (RowReader::new(data), Vec::new(), Vec::new());
    let is_whole = loop {
        match reader.next_row() {
            Ok(Some(row)) => {
                key = [&key[..row.shared], row.suffix].concat();
                assert!(key.len() <= LARGE_KEY_LEN_MAX);
                read.push((key.clone(), row.value.map(|value| &data[value]), row.expires_ms));
            }
            end => break end.is_ok(),
        }
    };
    assert!(read.len() <= LAYER_BLOCK_ROWS_MAX.min(data.len()));
    let mut rows: Vec<Row<'_>> =
        read.iter().map(|(key, value, at)| Row { key, value: *value, expires_ms: *at }).collect();
    let near = |row: &Row<'_>| {
        [row.key.to_vec(), successor(row.key), row.key[..row.key.len().saturating_sub(1)].to_vec()]
    };
    let some = rows.iter().step_by(1 + rows.len() / SEARCHES);
    let keys: Vec<Vec<u8>> = some.flat_map(near).chain([vec![], vec![0xff; 9]]).collect();
    for key in &keys {
        match find(data, key) {
            Ok(found) => assert!(found.is_none_or(|row| rows.contains(&row)), "a row was made up"),
            Err(_) => assert!(!is_whole, "a search refused rows that a reader accepts"),
        }
    }
    rows.sort_by_key(|row| row.key);
    rows.dedup_by_key(|row| row.key);
    let body = body_of(&rows);
    for key in &keys {
        assert_eq!(find(&body, key), Ok(rows.iter().find(|row| row.key == key).copied()));
    }
    is_whole.into()
}

/// The golden rows, and keys that are prefixes of each other.
pub fn row_seeds() -> Vec<Vec<u8>> {
    let keys: [&[u8]; 6] = [b"", b"\0", b"\0\0", &[b'k'; 70], &[b'k'; 130], b"\xff"];
    let puts = keys.map(|key| Row { key, value: Some(&[7; 33]), expires_ms: 1 });
    vec![golden_body(0), body_of(&keys.map(Row::delete)), body_of(&puts)]
}

fn check_spans<'a>(spans: impl Iterator<Item = &'a KeySpan>) {
    let spans: Vec<_> = spans.collect();
    assert!(spans.is_sorted_by(|one, next| !one.ends_after(&next.start)), "ranges overlap");
    for KeySpan { start, end } in spans {
        assert!(end.as_ref().is_none_or(|end| start < end && end.len() <= BOUND_LEN_MAX));
        assert!(start.len() <= BOUND_LEN_MAX);
    }
}

/// An accepted index has one encoding. Its blocks fill the file, and each separator leads to its block.
pub fn index(data: &[u8]) -> Outcome {
    let Ok(mut index) = Index::decode(data, INDEX_OFFSET) else { return Outcome::Rejected };
    assert_eq!(index.encode(), data);
    let mut end = 0;
    for block in 0..index.blocks() {
        let (extent, separator) = (index.extent(block), index.separator(block));
        assert!(extent.start == end && extent.end > end + LayerBlockHeader::SIZE as u64);
        assert_eq!(index.block_of(separator), Some(block));
        assert_eq!(index.blocks_of(&KeySpan::of_key(separator)), block..block + 1);
        end = extent.end;
    }
    assert_eq!(end, INDEX_OFFSET);
    check_spans(index.marks.iter());
    assert!(index.shrink() <= 25 * data.len());
    Outcome::Accepted
}

/// The golden index, and one with more blocks and no marks.
pub fn index_seeds() -> Vec<Vec<u8>> {
    let mut index = Index::default();
    let blocks = [("", 17), ("\0", 40), ("a", 60), ("ab", 80), ("b", INDEX_OFFSET as u32)];
    blocks.iter().for_each(|(separator, end)| index.push(separator.as_bytes(), *end));
    vec![golden_body(2), index.encode()]
}

/// An accepted filter has a key exactly if it has all bits that the key sets in an empty filter of that size.
pub fn filter(data: &[u8]) -> Outcome {
    let Ok(filter) = Filter::decode(data) else { return Outcome::Rejected };
    assert_eq!(filter.body(), data);
    for hash in [0, u64::MAX, filter_hash(b"user:1"), filter_hash(data)] {
        let alone = Filter::build(&[hash], 8 * data.len());
        let has_bits = alone.body().iter().zip(data).all(|(bits, byte)| bits & !byte == 0);
        assert_eq!(filter.may_have(hash), has_bits);
    }
    Outcome::Accepted
}

/// The golden filter, and a full one of three lines.
pub fn filter_seeds() -> Vec<Vec<u8>> {
    vec![golden_body(3), vec![0xff; 192]]
}

/// A state whose only optional field will be the layers.
fn bare_state() -> ManifestState {
    ManifestState { generation_last: GENERATION, ..ManifestState::default() }
}

/// Decodes the bytes of the manifest's tag 3.
pub(super) fn tables_of(field: &[u8]) -> Option<Vec<LargeState>> {
    let len = (field.len() as u32).to_le_bytes();
    let bytes = [&bare_state().encode()[..], &[3, 0], &len, field].concat();
    Some(ManifestState::decode(&bytes).ok()?.large.to_vec())
}

/// Encodes the bytes of the manifest's tag 3.
pub(super) fn field_of(tables: &[LargeState]) -> Vec<u8> {
    let bytes = ManifestState { large: tables.into(), ..bare_state() }.encode();
    bytes.get(bare_state().encode().len() + 6..).unwrap_or_default().to_vec()
}

/// The tables of the golden manifest. The last layer has the golden file.
pub(super) fn golden_tables() -> Vec<LargeState> {
    let state = ManifestState::decode(include_bytes!("../../golden/format/manifest_large_v1.bin"));
    state.expect("golden files are valid").large.to_vec()
}

/// Accepted layers have one encoding, list no file twice, and have the parts of each file in order.
pub fn state(data: &[u8]) -> Outcome {
    let Some(tables) = tables_of(data) else { return Outcome::Rejected };
    assert_eq!(field_of(&tables), data);
    assert!(tables.is_sorted_by(|one, next| one.table < next.table));
    for layer in tables.iter().flat_map(|table| &table.layers) {
        check_spans(layer.files.iter().map(|file| &file.span));
    }
    let mut files: Vec<&FileState> = tables.iter().flat_map(LargeState::files).collect();
    assert!(files.len() * FileState::SIZE_MIN <= data.len());
    files.sort_by_key(|file| file.generation);
    assert!(files.is_sorted_by(|one, next| one.generation < next.generation));
    for file in files {
        assert!(file.index_offset < file.filter_offset && file.filter_offset < file.size);
        assert!(u64::from(file.size) <= LAYER_FILE_SIZE_MAX && file.deletes <= file.rows);
    }
    Outcome::Accepted
}

/// The golden table, alone and before an empty one.
pub fn state_seeds() -> Vec<Vec<u8>> {
    let empty = LargeState { table: 9, spilled: 1, layers: Vec::new() };
    vec![field_of(&golden_tables()), field_of(&[golden_tables(), vec![empty]].concat())]
}
