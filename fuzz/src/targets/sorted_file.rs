//! A whole sorted file on the simulated disk, read as merges, openings, salvage and single reads do.
//!
//! An input is the header, directly followed by the blocks. The zeros behind each of the two are left out.

use super::sorted::{BLOCKS, reseal_at, reseal_header};
use crate::place::{GENERATION, SHARD, STORE, TABLE};
use crate::target::Outcome;
use slotcask_cask::{
    CachedRecord, CaskError, CaskIdent, Frames, Intact, Location, SortedWriter, check_keys,
    intact_rows, name_of, read_record, walk,
};
use slotcask_format::manifest::DataOrigin;
use slotcask_format::record::{Record, RecordKind, SLOT_NONE, record_seed};
use slotcask_format::sorted::{
    ROW_BLOCK_ALIGN, SORTED_DATA_OFFSET, SortedHeader, block_of, position_of,
};
use slotcask_format::{BLOCK_SIZE, round_up};
use slotcask_io::sim::env_of;
use slotcask_io::{AlignedBuf, File, OpenMode, SimDisk, SimOptions, sim_env};
use std::convert::Infallible;
use zerocopy::FromBytes;

/// Number of rows at the front of each block, and of places at the front of the file, that are read one by one.
const READS: usize = 5;

fn ident() -> CaskIdent {
    CaskIdent { store: STORE, shard: SHARD, dir: "/shard".into(), map: false }
}

/// The position of a row, and its encoded record.
fn row(record: &Record<'_>, position: u64) -> (u64, Vec<u8>) {
    let mut bytes = vec![0; record.size()];
    record.encode(record_seed(STORE, SHARD), &mut bytes);
    (position, bytes)
}

/// True for success. The disk works, so each failure must blame the file.
fn is_valid<T>(result: Result<T, CaskError>) -> bool {
    match result {
        Ok(_) => true,
        Err(CaskError::Corrupt { .. } | CaskError::Newer { .. }) => false,
        Err(error) => panic!("damage was reported as another error: {error}"),
    }
}

/// Salvage finds the rows that a walk finds. Under a valid header, it reports damage or further rows exactly if the
/// walk fails. A single read returns the put that salvage has found at its position.
pub fn target(data: &[u8]) -> Outcome {
    let Some((header, blocks)) = data.split_at_checked(SortedHeader::SIZE) else {
        return Outcome::Rejected;
    };
    let mut bytes = vec![0; BLOCK_SIZE + round_up(blocks.len())];
    bytes[..header.len()].copy_from_slice(header);
    bytes[BLOCK_SIZE..][..blocks.len()].copy_from_slice(blocks);
    let (ident, origin, end) = (ident(), DataOrigin::Sorted, bytes.len() as u64);
    let (disk, path) =
        (SimDisk::new(SimOptions::default()), ident.dir.join(name_of(GENERATION, origin).name()));
    disk.put_file(&path, &bytes);
    let file = env_of(1, &disk).disk.open(&path, OpenMode::ReadWrite).expect("the file exists");
    let frames = Frames { generation: GENERATION, origin, end, file: &*file };

    // The smallest buffer makes blocks straddle the windows of the walk.
    let (mut walked, mut buf) = (Vec::new(), AlignedBuf::with_capacity(BLOCK_SIZE));
    let has_rows = is_valid(walk(&ident, frames, &mut buf, |record, position, _| {
        walked.push(row(record, position));
        Ok(())
    }));
    let has_keys = is_valid(check_keys(&ident, frames));

    let (mut intact, mut is_damaged) = (Vec::new(), false);
    let Ok(()) = intact_rows((&*file, end), (record_seed(STORE, SHARD), GENERATION), |found| {
        match found {
            Intact::Row(record, position) => {
                if block_of(position).1 < READS {
                    check_read(&*file, record, position);
                }
                intact.push(row(record, position));
            }
            Intact::Damage(..) => is_damaged = true,
        }
        Ok::<(), Infallible>(())
    });
    assert!(intact.is_sorted_by(|a, b| a.0 < b.0), "positions do not ascend");
    assert!(intact.starts_with(&walked), "salvage lacks a row of the walk");
    if SortedHeader::decode(header, (STORE, SHARD, GENERATION), end).is_ok() {
        // Only salvage accepts a block that reaches beyond the end of the rows.
        let differs = is_damaged || intact.len() > walked.len();
        assert_eq!(differs, !has_rows, "salvage and the walk disagree about damage");
    } else {
        assert!(!has_rows && !has_keys, "a file with an invalid header was accepted");
    }

    // A hint may name any place.
    for offset in (SORTED_DATA_OFFSET..=end).step_by(ROW_BLOCK_ALIGN).take(READS).chain([end]) {
        let at = Location::in_block(GENERATION, position_of(offset, data.len() % 8), 56);
        is_valid(read_record(&*file, at.expect("inputs are small"), record_seed(STORE, SHARD)));
    }
    (has_rows && has_keys).into()
}

fn check_read(file: &dyn File, record: &Record<'_>, position: u64) {
    let at =
        Location::in_block(GENERATION, position, record.size()).expect("each row has a location");
    let read = read_record(file, at, record_seed(STORE, SHARD));
    match CachedRecord::of_parts(record).ok().filter(|_| record.kind == RecordKind::Put) {
        Some(put) => assert_eq!(read.ok(), Some(put)),
        None => assert!(!is_valid(read), "a read returned a row that is no valid put"),
    }
}

/// Repairs the checksums of the header and of all blocks.
pub fn reseal(data: &mut [u8]) {
    reseal_header(data);
    let blocks = data.get_mut(SortedHeader::SIZE..).unwrap_or_default();
    let mut at = 0;
    while let Some(size) = reseal_at(SORTED_DATA_OFFSET + at as u64, &mut blocks[at..]) {
        at += size;
    }
}

/// The golden file, and files of the writer: with a key list, without one, and with compressed blocks.
pub fn seeds() -> Vec<Vec<u8>> {
    let header = include_bytes!("../../golden/format/sorted_header_v1.bin");
    let golden = [&header[..], &BLOCKS.concat()].concat();
    vec![golden, written(3, 5000, false), written(260, 1, false), written(150, 40, true)]
}

fn written(count: u64, value_len: usize, compresses: bool) -> Vec<u8> {
    let ((env, disk), ident) = (sim_env(1, SimOptions::default()), ident());
    env.disk.create_dir(&ident.dir).expect("a simulated disk has room");
    let writer = SortedWriter::create((&env, &ident), (GENERATION, 0), false);
    let mut writer = writer.expect("a simulated disk has room");
    for number in 0..count {
        let record = Record {
            sequence: 1000 - number,
            epoch: 1,
            table: TABLE,
            slot: SLOT_NONE,
            kind: RecordKind::Put,
            flags: 0,
            extension: &[],
            key: &format!("user:{number:04}").into_bytes(),
            value: &vec![b'v'; value_len],
        };
        writer.append(&record, compresses).expect("a simulated disk has room");
    }
    let state = writer.finish().expect("a simulated disk has room").state;
    let bytes = disk.read_all(&ident.dir.join(name_of(GENERATION, state.origin).name()));
    let bytes = bytes.expect("it was written");
    let (header, _) = SortedHeader::read_from_prefix(&bytes).expect("a whole header");
    [&bytes[..SortedHeader::SIZE], &bytes[BLOCK_SIZE..header.keys_end.get() as usize]].concat()
}
