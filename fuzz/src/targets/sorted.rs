//! The parts of a sorted file: its header, a block, the rows in a block, and the value of a load record.

use crate::place::{GENERATION, SHARD, STORE, kind_seed, seal_front};
use crate::target::Outcome;
use slotcask_cask::decompress;
use slotcask_format::manifest::{DataOrigin, ManifestState};
use slotcask_format::record::{Record, RecordKind, record_seed};
use slotcask_format::sorted::{
    BLOCK_ROWS_MAX, BlockKind, ROW_BLOCK_ALIGN, ROW_BLOCK_LEN_MAX, ROW_SIZE_MAX, ROWS_END_MAX,
    RowBlock, RowBlockHeader, RowWriter, Rows, SORTED_DATA_OFFSET, SORTED_MAGIC, SortedHeader,
    block_of, block_seed, decode_load, encode_load,
};
use slotcask_format::{Reason, Seed};
use zerocopy::{FromBytes, IntoBytes};

/// Size of the file to which the golden header belongs.
const END: u64 = 8192;
/// Offset of a single block.
const OFFSET: u64 = SORTED_DATA_OFFSET;
/// The golden blocks, in the order of their file.
pub(super) const BLOCKS: [&[u8]; 3] = [
    include_bytes!("../../golden/format/row_block_v1.bin"),
    include_bytes!("../../golden/format/compressed_row_block_v1.bin"),
    include_bytes!("../../golden/format/key_block_v1.bin"),
];

fn seed() -> Seed {
    block_seed(record_seed(STORE, SHARD), GENERATION)
}

/// An accepted header has its rows and keys within the file, and is the same after it is encoded again.
pub fn header(data: &[u8]) -> Outcome {
    let Ok(header) = SortedHeader::decode(data, (STORE, SHARD, GENERATION), END) else {
        return Outcome::Rejected;
    };
    let ends = (header.rows_end.get(), header.keys_end.get());
    assert!([SORTED_DATA_OFFSET, ends.0, ends.1, END].is_sorted());
    let again = SortedHeader::new(STORE, SHARD, GENERATION, ends);
    assert_eq!(again.as_bytes(), &data[..SortedHeader::SIZE]);
    Outcome::Accepted
}

/// Repairs the checksum of a header.
pub fn reseal_header(data: &mut [u8]) {
    seal_front(kind_seed(SORTED_MAGIC), data, SortedHeader::SIZE);
}

/// An accepted block is valid at one offset, and is the same after it is encoded again, apart from its padding. A short
/// block asks for more bytes than it has, and for no more than the largest block.
pub fn block(data: &[u8]) -> Outcome {
    let (block, size, checksum) = match RowBlock::decode(seed(), OFFSET, data) {
        Ok(decoded) => decoded,
        Err(Reason::Short { expected, .. }) => {
            let max = RowBlock::size_for(ROW_BLOCK_LEN_MAX);
            assert!((data.len() + 1..=max).contains(&(expected as usize)));
            return Outcome::Rejected;
        }
        Err(_) => return Outcome::Rejected,
    };
    assert!(size <= data.len() && size.is_multiple_of(ROW_BLOCK_ALIGN));
    assert!(block.count > 0 && (block.count <= BLOCK_ROWS_MAX || block.kind == BlockKind::Keys));
    assert_eq!(checksum.to_le_bytes(), data[..8]);
    assert!(RowBlock::decode(seed(), OFFSET + ROW_BLOCK_ALIGN as u64, data).is_err());
    let (mut again, end) = (vec![0xff; size], RowBlockHeader::SIZE + block.body.len());
    assert_eq!(block.encode(seed(), OFFSET, &mut again).0, size);
    assert!(again[8..end] == data[8..end], "a block changed when it was written again");
    Outcome::Accepted
}

/// Repairs the checksum of a block.
pub fn reseal_block(data: &mut [u8]) {
    reseal_at(OFFSET, data);
}

/// Repairs the block for this file offset. Returns its size if the input contains all of it.
pub(super) fn reseal_at(offset: u64, data: &mut [u8]) -> Option<usize> {
    let (header, _) = RowBlockHeader::read_from_prefix(data).ok()?;
    let size = RowBlock::size_for(header.length.get() as usize);
    seal_front(seed().at(offset), data, size);
    (size <= data.len()).then_some(size)
}

/// The golden blocks, moved to one offset.
pub fn block_seeds() -> Vec<Vec<u8>> {
    let mut seeds = BLOCKS.map(<[u8]>::to_vec).to_vec();
    seeds.iter_mut().for_each(|seed| reseal_block(seed));
    seeds
}

/// Accepted rows are within the limits, and are the same after they are encoded and decoded again.
pub fn rows(data: &[u8]) -> Outcome {
    let Ok((mut block, ..)) = RowBlock::decode(seed(), OFFSET, data) else {
        return Outcome::Rejected;
    };
    let (mut rows, mut plain) = (Rows::default(), Vec::new());
    if block.is_compressed {
        if decompress(block.body, &mut plain).is_err() || plain.len() > ROW_BLOCK_LEN_MAX {
            return Outcome::Rejected;
        }
        block = RowBlock { is_compressed: false, body: &plain, ..block };
    }
    if rows.decode(&block, OFFSET).is_err() {
        assert!(rows.is_empty(), "a refused block left rows");
        return Outcome::Rejected;
    }
    assert_eq!(rows.len(), block.count);
    let (mut writer, mut keys_len) = (RowWriter::default(), 0);
    for index in 0..rows.len() {
        let (record, (position, size)) = (rows.record(block.body, index), rows.place(index));
        assert!(record.sequence != 0 && record.size() <= size && size <= ROW_SIZE_MAX);
        assert!(record.kind == RecordKind::Put || (record.value.is_empty() && record.flags == 0));
        assert!(block_of(position).0 < ROWS_END_MAX);
        if block.kind == BlockKind::Rows {
            assert_eq!((block_of(position), size), ((OFFSET, index), record.size()));
            writer.push(&record);
        } else {
            writer.push_key(&record, position);
        }
        keys_len += record.key.len();
    }
    assert!(keys_len <= BLOCK_ROWS_MAX * ROW_SIZE_MAX);
    let (written, mut again) = (writer.block(block.kind), Rows::default());
    assert_eq!(again.decode(&written, OFFSET), Ok(()));
    assert!(
        records(&again, &written).eq(records(&rows, &block)),
        "rows changed when written again"
    );
    Outcome::Accepted
}

fn records<'a>(rows: &'a Rows, block: &'a RowBlock<'_>) -> impl Iterator<Item = Record<'a>> {
    (0..rows.len()).map(|index| rows.record(block.body, index))
}

/// An accepted value is the same after it is encoded again, and names a sorted file within the manifest's limits.
pub fn load(data: &[u8]) -> Outcome {
    let Ok(file) = decode_load(data) else { return Outcome::Rejected };
    assert_eq!((file.origin, &encode_load(&file)[..]), (DataOrigin::Sorted, data));
    let state = ManifestState::decode(include_bytes!("../../golden/format/manifest_sorted_v1.bin"));
    let state = ManifestState { data: vec![file], ..state.expect("golden files are valid") };
    assert_eq!(state.invalid(), None);
    Outcome::Accepted
}
