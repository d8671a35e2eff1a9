//! Blocks of rows and key lists decode to the encoded rows, and each broken rule of a sorted file is refused.

use crate::samples::sorted::{self, COMPRESSED_AT, END, KEYS_AT, KEYS_END, ROWS_AT};
use crate::samples::{GENERATION, HINT, SHARD, STORE, TABLE, decode, golden};
use fastrand::Rng;
use slotcask_format::hint::{check_entries, decode_hint};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::{
    EXTENSION_LEN_MAX, FLAG_LZ4, Record, RecordHeader, RecordKind, SLOT_NONE, record_seed,
};
use slotcask_format::sorted::{
    BLOCK_ROWS_MAX, BlockKind, ROW_BLOCK_LEN_MAX, ROW_CODE_MIN, ROW_SIZE_MAX, ROWS_END_MAX,
    RowBlock, RowWriter, Rows, SortedHeader, block_of, block_seed, decode_load, encode_load,
    position_of,
};
use slotcask_format::{Reason, StoreId};
use zerocopy::IntoBytes;

/// Most bytes of extension, key and value in a row.
const PARTS_MAX: usize = ROW_SIZE_MAX - RecordHeader::SIZE;

/// A length up to `max`: usually short, sometimes 0, `max`, or any.
fn length(rng: &mut Rng, max: usize, is_short: bool) -> usize {
    match rng.usize(..40) {
        0..4 => 0,
        4 if !is_short => max,
        5 if !is_short => rng.usize(..max + 1),
        _ => rng.usize(..4).min(max),
    }
}

fn noise(rng: &mut Rng, len: usize) -> Vec<u8> {
    (0..len).map(|_| rng.u8(..)).collect()
}

/// A record without its variable parts, and its extension, key and value.
type Owned = (Record<'static>, [Vec<u8>; 3]);

fn borrow((record, [extension, key, value]): &Owned) -> Record<'_> {
    Record { extension, key, value, ..*record }
}

fn random_rows(rng: &mut Rng) -> Vec<Owned> {
    let (mut record, mut key, is_short) = (sorted::rows()[0].0, Vec::new(), rng.usize(..3) == 0);
    let row = |_| {
        record.kind = [RecordKind::Delete, RecordKind::Expire]
            .get(rng.usize(..6))
            .map_or(RecordKind::Put, |kind| *kind);
        let is_put = record.kind == RecordKind::Put;
        record.flags = if is_put && rng.usize(..4) == 0 { FLAG_LZ4 } else { 0 };
        record.table += u32::from(rng.usize(..300) == 0);
        let (near, far) = (rng.u64(..200), rng.u64(..));
        let (up, down) = (record.sequence.wrapping_add(near), record.sequence.wrapping_sub(near));
        record.sequence =
            [record.sequence, up, down, far, 1, 1 << 63, u64::MAX][rng.usize(..7)].max(1);
        record.epoch = *[0, u32::MAX, far as u32].get(rng.usize(..12)).unwrap_or(&record.epoch);
        let len = length(rng, EXTENSION_LEN_MAX, is_short) * rng.usize(..2);
        let extension = noise(rng, len);
        key.truncate(rng.usize(..key.len() + 1).min(PARTS_MAX - extension.len()));
        let len = length(rng, PARTS_MAX - extension.len() - key.len(), is_short);
        key.extend(noise(rng, len));
        let len =
            length(rng, PARTS_MAX - extension.len() - key.len(), is_short) * usize::from(is_put);
        (record, [extension, key.clone(), noise(rng, len)])
    };
    (0..400).map(row).collect()
}

/// Writes `records` to blocks of about `len` bytes, and compares each decoded block with them. `positions` are those
/// for a key list. Returns the positions that the decoder gave.
fn round_trip(records: &[Record<'_>], positions: Option<&[u64]>, len: usize) -> Vec<u64> {
    let kind = positions.map_or(BlockKind::Rows, |_| BlockKind::Keys);
    let (mut writer, mut rows) = (RowWriter::default(), Rows::default());
    let (mut found, mut offset) = (Vec::new(), ROWS_AT);
    while found.len() < records.len() {
        writer.clear();
        for (at, record) in records.iter().enumerate().skip(found.len()) {
            match positions {
                _ if !writer.takes(kind, record, len) => break,
                None => writer.push(record),
                Some(positions) => writer.push_key(record, positions[at]),
            }
        }
        let block = writer.block(kind);
        assert!(block.count == 1 || block.body.len() <= len);
        let (bytes, checksum) = sorted::encode(&block, offset);
        let decoded = RowBlock::decode(sorted::seed(), offset, &bytes);
        assert_eq!(decoded, Ok((block, bytes.len(), checksum)));
        assert_eq!(rows.decode(&block, offset), Ok(()));
        assert_eq!(rows.len(), block.count);
        for (index, record) in records[found.len()..][..block.count].iter().enumerate() {
            let (position, size) = rows.place(index);
            let value = if positions.is_some() { &[] } else { record.value };
            assert_eq!(rows.record(block.body, index), Record { value, ..*record });
            assert_eq!(size, record.size());
            assert!(positions.is_some() || block_of(position) == (offset, index));
            found.push(position);
        }
        offset += bytes.len() as u64;
    }
    found
}

#[test]
fn random_rows_and_key_lists_come_back() {
    let mut seen = [0; 5];
    for seed in 0..60 {
        let mut rng = Rng::with_seed(seed);
        let owned = random_rows(&mut rng);
        let records: Vec<_> = owned.iter().map(borrow).collect();
        let mut len = || [100, 4076, 32 << 10, ROW_BLOCK_LEN_MAX][rng.usize(..4)];
        let positions = round_trip(&records, None, len());
        assert_eq!(round_trip(&records, Some(&positions), len()), positions, "seed {seed}");
        for (pair, position) in records.windows(2).zip(positions) {
            let cases = [
                pair[0].key.is_empty(),
                pair[0].size() == ROW_SIZE_MAX,
                pair[0].extension.len() == EXTENSION_LEN_MAX,
                pair[0].sequence > pair[1].sequence,
                block_of(position).1 == BLOCK_ROWS_MAX - 1,
            ];
            seen.iter_mut().zip(cases).for_each(|(count, case)| *count += u32::from(case));
        }
    }
    assert!(seen.iter().all(|count| *count > 0), "a case was not generated: {seen:?}");
}

#[test]
fn a_block_of_the_key_list_ends_at_its_limits() {
    let long = vec![7; PARTS_MAX];
    for (key, count) in [(&long[..], 300), (&[][..], 70_000)] {
        let records = vec![Record { key, value: b"", ..sorted::rows()[0].0 }; count];
        let positions = round_trip(&records, None, ROW_BLOCK_LEN_MAX);
        assert_eq!(round_trip(&records, Some(&positions), ROW_BLOCK_LEN_MAX), positions);
    }
}

#[test]
fn the_golden_blocks_hold_the_sample_rows() {
    let mut rows = Rows::default();
    for (name, offset, count, end) in
        [("row_block", ROWS_AT, 5, COMPRESSED_AT), ("key_block", KEYS_AT, 6, KEYS_END)]
    {
        let bytes = golden(name).bytes;
        let (block, size, _) = RowBlock::decode(sorted::seed(), offset, &bytes).expect("valid");
        assert_eq!(rows.decode(&block, offset), Ok(()));
        assert_eq!((rows.len(), offset + size as u64), (count, end));
        for (index, (record, position)) in sorted::rows().into_iter().take(count).enumerate() {
            let value = if block.kind == BlockKind::Rows { record.value } else { &[] };
            assert_eq!(rows.record(block.body, index), Record { value, ..record });
            assert_eq!(rows.place(index), (position, record.size()));
        }
    }
    assert_eq!(COMPRESSED_AT + golden("compressed_row_block").bytes.len() as u64, KEYS_AT);
}

/// Decodes a body, and returns the number of rows. A failure must leave no rows.
fn rows_at(offset: u64, kind: BlockKind, count: usize, body: &[u8]) -> Result<usize, Reason> {
    let (mut rows, block) =
        (Rows::default(), RowBlock { kind, table: TABLE, count, is_compressed: false, body });
    let result = rows.decode(&block, offset).map(|()| rows.len());
    assert!(result.is_ok() || rows.is_empty());
    result
}

fn rows(count: usize, parts: &[&[u8]]) -> Result<usize, Reason> {
    rows_at(ROWS_AT, BlockKind::Rows, count, &parts.concat())
}

fn keys(count: usize, parts: &[&[u8]]) -> Result<usize, Reason> {
    rows_at(KEYS_AT, BlockKind::Keys, count, &parts.concat())
}

/// LEB128.
fn number(value: usize) -> Vec<u8> {
    match value {
        0..0x80 => vec![value as u8],
        _ => [vec![value as u8 | 0x80], number(value >> 7)].concat(),
    }
}

fn invalid(tag: u64) -> Result<usize, Reason> {
    Err(Reason::Unknown { what: "row", found: tag })
}

fn above<T>(what: &'static str, max: usize) -> Result<T, Reason> {
    Err(Reason::Range { what, found: max as u64 + 1, max: max as u64 })
}

/// A put with lengths and a sequence: nothing shared, the key `ab`, the value `v`, sequence 1.
const PUT: &[u8] = b"\x31\x00\x02\x01\x02abv";

#[test]
fn a_row_written_by_hand_is_read() {
    let body = [PUT, b"\x01\x01cw"].concat();
    let block =
        RowBlock { kind: BlockKind::Rows, table: 9, count: 2, is_compressed: false, body: &body };
    let mut rows = Rows::default();
    assert_eq!(rows.decode(&block, ROWS_AT), Ok(()));
    let (slot, kind, key, value) = (SLOT_NONE, RecordKind::Put, b"ac", b"w");
    let second = Record {
        sequence: 1,
        epoch: 0,
        table: 9,
        slot,
        kind,
        flags: 0,
        extension: b"",
        key,
        value,
    };
    assert_eq!((rows.record(&body, 1), rows.place(1)), (second, (65_544, 48)));
}

#[test]
fn impossible_tags_are_refused() {
    assert_eq!(rows(1, &[b"\x30", &PUT[1..]]), invalid(0x30), "kind 0");
    for tag in [0x32, 0x33] {
        assert_eq!(rows(1, &[&[tag], b"\x00\x02\x00\x02ab"]), Ok(1));
        assert_eq!(rows(1, &[&[tag], &PUT[1..]]), invalid(tag.into()), "a value");
        assert_eq!(rows(1, &[&[tag | 8], b"\x00\x02\x00\x02ab"]), invalid(u64::from(tag | 8)));
    }
    assert_eq!(rows(2, &[PUT, b"\x02\x02"]), invalid(2), "an inherited value length");
    assert_eq!(rows(1, &[b"\xb1\x00\x02\x01\x02\x00abv"]), invalid(0xb1), "a position");
}

#[test]
fn sequence_zero_is_refused() {
    assert_eq!(rows(1, &[b"\x01\x00"]), invalid(1));
    assert_eq!(rows(2, &[PUT, b"\x21\x02\x02v"]), Ok(2));
    assert_eq!(rows(2, &[PUT, b"\x21\x02\x01v"]), invalid(0x21));
}

#[test]
fn a_key_shares_no_more_than_both_keys_have() {
    assert_eq!(rows(1, &[b"\x31\x01\x02\x01\x02bv"]), above("shared bytes of a key", 0));
    assert_eq!(rows(2, &[PUT, b"\x11\x03\x03\x00"]), above("shared bytes of a key", 2));
    assert_eq!(rows(2, &[PUT, b"\x11\x01\x01\x00"]), Ok(2));
    assert_eq!(rows(2, &[PUT, b"\x11\x02\x01\x00"]), invalid(0x11));
}

#[test]
fn numbers_above_their_limits_are_refused() {
    let (row, word) = (number(ROW_SIZE_MAX + 1), number(1 << 32));
    assert_eq!(rows(1, &[b"\x31\x00", &row]), above("key length", ROW_SIZE_MAX));
    assert_eq!(rows(1, &[b"\x31\x00\x00", &row]), above("value length", ROW_SIZE_MAX));
    assert_eq!(rows(1, &[b"\x61\x00\x02", &word]), above("epoch", u32::MAX as usize));
    assert_eq!(keys(1, &[b"\xa1\x00\x02", &word]), above("position", u32::MAX as usize));
    let extension = rows(1, &[b"\x25\x00\x02", &number(EXTENSION_LEN_MAX + 1)]);
    assert_eq!(extension, above("extension length", EXTENSION_LEN_MAX));
    let of_len = |len| rows(1, &[b"\x35\x00\x01", &number(len), b"\x02\x01ek", &vec![0; len]]);
    assert_eq!(of_len(PARTS_MAX - 2), Ok(1));
    assert_eq!(of_len(PARTS_MAX - 1), invalid(0x35));
}

#[test]
fn a_number_has_at_most_64_bits() {
    let sequence = |end: &[u8]| rows(1, &[b"\x21\x00", &[0x82; 9], end]);
    assert_eq!(sequence(b"\x01"), Ok(1));
    for end in [&b"\x02"[..], b"\x7f", b"\x80\x00"] {
        assert_eq!(sequence(end), above("bits of a number", 64));
    }
}

#[test]
fn a_body_has_exactly_its_rows() {
    let left = Reason::Mismatch { what: "trailing bytes", expected: 0, found: PUT.len() as u64 };
    assert_eq!(rows(1, &[PUT, PUT]), Err(left));
    for (name, offset) in [("row_block", ROWS_AT), ("key_block", KEYS_AT)] {
        let bytes = golden(name).bytes;
        let (block, ..) = RowBlock::decode(sorted::seed(), offset, &bytes).expect("valid");
        for len in 0..block.body.len() {
            let result = rows_at(offset, block.kind, block.count, &block.body[..len]);
            assert!(matches!(result, Err(Reason::Short { .. })), "{name} cut to {len}: {result:?}");
        }
    }
}

#[test]
fn positions_are_known_and_below_the_limit() {
    assert_eq!(keys(1, &[b"\x21\x00\x02"]), invalid(0x21), "a first key without a position");
    let last = number(position_of(ROWS_END_MAX, 0) as usize / 8 - 1);
    assert_eq!(keys(1, &[b"\xa1\x00\x02", &last]), Ok(1));
    assert_eq!(keys(2, &[b"\xa1\x00\x02", &last, b"\x01\x00"]), invalid(1));
    assert_eq!(rows_at(ROWS_END_MAX - 64, BlockKind::Rows, 1, PUT), Ok(1));
    for offset in [ROWS_END_MAX, u64::MAX] {
        assert_eq!(rows_at(offset, BlockKind::Rows, 1, PUT), invalid(0x31));
    }
}

#[test]
fn shared_keys_expand_to_at_most_4_mib() {
    let len = number(16 << 10);
    let first = [b"\xb1\x00", &len[..], b"\x00\x02\x00", &[7; 16 << 10]].concat();
    let same = [b"\x01", &len[..]].concat();
    assert_eq!(keys(256, &[&first, &same.repeat(255)]), Ok(256));
    assert_eq!(keys(257, &[&first, &same.repeat(256)]), invalid(1));
}

#[test]
fn impossible_block_headers_are_refused() {
    let with = |at: usize, value: &[u8]| {
        let mut bytes = golden("row_block").bytes;
        bytes[at..][..value.len()].copy_from_slice(value);
        decode::seal("row_block", &mut bytes);
        RowBlock::decode(sorted::seed(), ROWS_AT, &bytes).map(|(block, ..)| block.count)
    };
    let len = |len: usize| with(8, &(len as u32).to_le_bytes());
    let expected = RowBlock::size_for(ROW_BLOCK_LEN_MAX) as u64;
    assert_eq!(len(ROW_BLOCK_LEN_MAX), Err(Reason::Short { expected, found: 128 }));
    assert_eq!(len(ROW_BLOCK_LEN_MAX + 1), above("block length", ROW_BLOCK_LEN_MAX));
    assert_eq!(with(16, &[0]), Err(Reason::Range { what: "rows of a block", found: 0, max: 128 }));
    assert_eq!(with(16, &[128]), Ok(128));
    assert_eq!(with(16, &[129]), above("rows of a block", 128));
    assert_eq!(with(16, &[0xff, 0xff, BlockKind::Keys as u8]), Ok(65_535));
    for kind in [0, 3] {
        assert_eq!(
            with(18, &[kind]),
            Err(Reason::Unknown { what: "block kind", found: kind.into() })
        );
    }
    assert_eq!(with(19, &[2]), Err(Reason::Unknown { what: "block codec", found: 2 }));
}

#[test]
fn a_block_in_a_wrong_place_is_refused() {
    let bytes = golden("row_block").bytes;
    for (store, shard, generation, offset) in [
        (StoreId([1; 16]), SHARD, GENERATION, ROWS_AT),
        (STORE, SHARD + 1, GENERATION, ROWS_AT),
        (STORE, SHARD, GENERATION + 1, ROWS_AT),
        (STORE, SHARD, GENERATION, ROWS_AT + 64),
    ] {
        let seed = block_seed(record_seed(store, shard), generation);
        let refused = Err(Reason::Checksum { what: "block of rows" });
        assert_eq!(RowBlock::decode(seed, offset, &bytes), refused);
    }
}

#[test]
fn a_header_fits_one_file() {
    let header = sorted::header();
    let of = |file, end| SortedHeader::decode(header.as_bytes(), file, end);
    let other = |what, expected, found| Err(Reason::Mismatch { what, expected, found });
    assert_eq!(of((STORE, SHARD, GENERATION), END), Ok(header));
    assert_eq!(of((StoreId([1; 16]), SHARD, GENERATION), END), Err(Reason::Store));
    assert_eq!(of((STORE, 3, GENERATION), END), other("shard", 3, 2));
    assert_eq!(of((STORE, SHARD, 6), END), other("generation", 6, 5));
    assert_eq!(of((STORE, SHARD, GENERATION), 4096), other("size of a sorted file", 4096, END));
    for (found, max) in [(4032, 4160), (4224, 4160), (4168, 4224), (4160, 4232)] {
        let header = SortedHeader::new(STORE, SHARD, GENERATION, (found, max));
        let result = SortedHeader::decode(header.as_bytes(), (STORE, SHARD, GENERATION), END);
        assert_eq!(result, Err(Reason::Range { what: "end of the rows", found, max }));
    }
}

#[test]
fn a_load_names_one_sorted_file() {
    let value = encode_load(&sorted::loaded());
    assert_eq!(decode_load(&value), Ok(sorted::loaded()));
    let left = Reason::Mismatch { what: "trailing bytes", expected: 0, found: 1 };
    assert_eq!(decode_load(&[&value[..], &[0]].concat()), Err(left));
    for origin in [DataOrigin::Sealed, DataOrigin::Merged] {
        let refused = Reason::Unknown { what: "origin of a loaded file", found: origin as u64 };
        let value = encode_load(&DataFileState { origin, ..sorted::loaded() });
        assert_eq!(decode_load(&value), Err(refused));
    }
}

#[test]
fn a_load_that_no_manifest_could_list_is_refused() {
    let changes: [fn(&mut DataFileState); 5] = [
        |file| file.generation = u64::MAX,
        |file| file.end = (1 << 30) + 4096,
        |file| file.records = u64::MAX,
        |file| file.sequence_max = u64::MAX,
        |file| file.sequence_min = file.sequence_max + 1,
    ];
    for change in changes {
        let mut file = sorted::loaded();
        change(&mut file);
        let result = decode_load(&encode_load(&file));
        assert!(matches!(result, Err(Reason::Range { .. })), "{result:?}");
    }
}

#[test]
fn a_hint_entry_of_a_row_names_a_block_of_its_file() {
    let mut entry = decode_hint(&HINT, &golden("sorted_hint").bytes).expect("valid")[0].1[0];
    let mut fits = |position: u64, code| {
        entry.offset_8.set(position as u32 / 8);
        entry.size_code = code;
        check_entries(&[entry], END).is_ok()
    };
    assert!(fits(position_of(END - 64, 127), ROW_CODE_MIN));
    assert!(!fits(position_of(END, 0), ROW_CODE_MIN));
    assert!(!fits(position_of(ROWS_AT, 0), ROW_CODE_MIN - 1));
}
