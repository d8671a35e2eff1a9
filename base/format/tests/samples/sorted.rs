//! The parts of a sorted file: two blocks of rows and a key list, which follow each other in the file.

use super::{GENERATION, Golden, HINT, SHARD, STORE, TABLE};
use slotcask_format::checksum::Seed;
use slotcask_format::compressed::CompressedHeader;
use slotcask_format::hint::{HintEntry, HintHeader, HintTable, ShortEntry, encode_hint};
use slotcask_format::manifest::{DataFileState, DataOrigin, ManifestState};
use slotcask_format::record::{FLAG_LZ4, Record, RecordHeader, RecordKind, SLOT_NONE, record_seed};
use slotcask_format::sorted::{
    BlockKind, RowBlock, RowBlockHeader, RowWriter, SortedHeader, block_seed, encode_load,
    position_of,
};
use zerocopy::IntoBytes;

/// Offsets of the three blocks, the offset behind them, and the size of the file.
pub const ROWS_AT: u64 = 4096;
pub const COMPRESSED_AT: u64 = 4224;
pub const KEYS_AT: u64 = 4288;
pub const KEYS_END: u64 = 4416;
pub const END: u64 = 8192;

/// The golden files of sorted files.
pub fn all() -> Vec<Golden> {
    let golden = |name, about, bytes, parts| Golden { name, about, bytes, parts };
    let block = || vec![(0, RowBlockHeader::LAYOUT)];
    let entries = HintHeader::SIZE + HintTable::SIZE;
    vec![
        golden(
            "sorted_header",
            "the first 4096 bytes of a sorted file with a key list, without their zeros",
            header().as_bytes().to_vec(),
            vec![(0, SortedHeader::LAYOUT)],
        ),
        golden(
            "row_block",
            "its block at 4096: a put, a put with a deadline, a compressed put, a delete and an expiry",
            row_block(),
            block(),
        ),
        golden(
            "compressed_row_block",
            "its compressed block at 4224, with one put",
            compressed_block().0,
            block(),
        ),
        golden("key_block", "its key list at 4288", key_block(), block()),
        golden("load", "the value of a load record", encode_load(&loaded()), vec![]),
        golden(
            "load_record",
            "the record with that value",
            load_record(),
            vec![(0, RecordHeader::LAYOUT)],
        ),
        golden(
            "manifest_sorted",
            "the state of a shard with a sorted file",
            manifest().encode(),
            vec![],
        ),
        golden(
            "sorted_hint",
            "the hint of a sorted file: rows 0 and 1 of the block at 4096, and row 0 of the block at 4224",
            hint(super::TIME_MS),
            vec![
                (0, HintHeader::LAYOUT),
                (HintHeader::SIZE, HintTable::LAYOUT),
                (entries, HintEntry::LAYOUT),
                (entries + HintEntry::SIZE, HintEntry::LAYOUT),
                (entries + 2 * HintEntry::SIZE, HintEntry::LAYOUT),
            ],
        ),
        golden(
            "short_hint",
            "the same hint without the expiry time, so with short entries",
            hint(HintEntry::NO_DEADLINE),
            vec![
                (0, HintHeader::LAYOUT),
                (HintHeader::SIZE, HintTable::LAYOUT),
                (entries, ShortEntry::LAYOUT),
                (entries + ShortEntry::SIZE, ShortEntry::LAYOUT),
                (entries + 2 * ShortEntry::SIZE, ShortEntry::LAYOUT),
            ],
        ),
    ]
}

pub fn seed() -> Seed {
    block_seed(record_seed(STORE, SHARD), GENERATION)
}

pub fn header() -> SortedHeader {
    SortedHeader::new(STORE, SHARD, GENERATION, (KEYS_AT, KEYS_END))
}

/// The rows of the file with their positions. The last one is alone in the compressed block.
pub fn rows() -> [(Record<'static>, u64); 6] {
    const COMPRESSED: &[u8] = b"\x40\0\0\0\x8fslotcask\x08\x00\x20\x50tcask";
    const LONG: &[u8] = b"slotcaskslotcaskslotcaskslotcaskslotcaskslotcaskslotcaskslotcask";
    let put = Record { slot: SLOT_NONE, flags: 0, extension: b"", ..super::put() };
    let gone = Record { sequence: 44, epoch: 2, value: b"", ..put };
    let (extension, at) = (super::put().extension, |index| position_of(ROWS_AT, index));
    [
        (Record { key: b"user:1", value: b"ada", ..put }, at(0)),
        (Record { key: b"user:2", value: b"bob", extension, ..put }, at(1)),
        (
            Record { key: b"user:30", value: COMPRESSED, flags: FLAG_LZ4, sequence: 300, ..put },
            at(2),
        ),
        (Record { key: b"user:31", kind: RecordKind::Delete, ..gone }, at(3)),
        (Record { key: b"user:40", kind: RecordKind::Expire, sequence: 45, ..gone }, at(4)),
        (Record { key: b"user:5", value: LONG, ..put }, position_of(COMPRESSED_AT, 0)),
    ]
}

/// Returns the bytes of a block at `offset`, and its checksum.
pub fn encode(block: &RowBlock<'_>, offset: u64) -> (Vec<u8>, u64) {
    let mut bytes = vec![0xff; RowBlock::size_for(block.body.len())];
    let (_, checksum) = block.encode(seed(), offset, &mut bytes);
    (bytes, checksum)
}

fn row_block() -> Vec<u8> {
    let mut writer = RowWriter::default();
    rows()[..5].iter().for_each(|(record, _)| writer.push(record));
    encode(&writer.block(BlockKind::Rows), ROWS_AT).0
}

/// The LZ4 block has the row up to the first `slotcask` as literals, and ends like [`super::compressed_value`].
fn compressed_block() -> (Vec<u8>, u64) {
    let mut writer = RowWriter::default();
    writer.push(&rows()[5].0);
    let block = writer.block(BlockKind::Rows);
    let literals = &block.body[..block.body.len() - 56];
    let header = CompressedHeader::new(block.body.len());
    let token = [0xff, literals.len() as u8 - 15];
    let body = [header.as_bytes(), &token, literals, b"\x08\x00\x20\x50tcask"].concat();
    encode(&RowBlock { is_compressed: true, body: &body, ..block }, COMPRESSED_AT)
}

fn key_block() -> Vec<u8> {
    let mut writer = RowWriter::default();
    rows().iter().for_each(|(record, position)| writer.push_key(record, *position));
    encode(&writer.block(BlockKind::Keys), KEYS_AT).0
}

/// The file of a bulk load, whose rows have one sequence and one epoch.
pub fn loaded() -> DataFileState {
    DataFileState {
        generation: 2,
        origin: DataOrigin::Sorted,
        end: 16_384,
        frame_checksum: 0x1234_5678_9abc_def0,
        records: 300,
        sequence_min: 101,
        sequence_max: 101,
        epoch_min: 3,
        epoch_max: 3,
    }
}

fn load_record() -> Vec<u8> {
    let value = encode_load(&loaded());
    super::encode(&Record { kind: RecordKind::Load, key: b"", value: &value, ..rows()[0].0 })
}

pub fn manifest() -> ManifestState {
    ManifestState { data: vec![loaded()], ..super::manifest_data() }
}

fn hint(deadline_ms: u64) -> Vec<u8> {
    let entry = |(stripe, row): (u16, usize)| {
        let (record, position) = rows()[row];
        HintEntry {
            stored: 0x1111_2222.into(),
            sequence: record.sequence.into(),
            deadline_ms: if row == 1 { deadline_ms } else { HintEntry::NO_DEADLINE }.into(),
            offset_8: (position as u32 / 8).into(),
            stripe: stripe.into(),
            kind: record.kind as u8,
            size_code: 167 + (record.size() / 8) as u8,
        }
    };
    encode_hint(&HINT, &[(TABLE, [(1, 0), (2, 1), (900, 5)].map(entry).to_vec())])
}
