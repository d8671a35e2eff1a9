//! Frames of replication, and their records.

use super::record::reseal_one;
use crate::place::{SHARD, STORE};
use crate::target::Outcome;
use slotcask_format::flush::FlushHeader;
use slotcask_format::record::record_seed;
use slotcask_replication::records;
use slotcask_replication::store::Run;
use slotcask_replication::wire::{FRAME_MAGIC, Frame, FrameHeader, FrameKind, PROTOCOL_VERSION};
use zerocopy::{FromBytes, IntoBytes};

/// First sequence and number of the records in the golden flush.
const FIRST: u64 = 101;
const COUNT: u64 = 3;
const EPOCH: u32 = 3;

/// A golden frame of each kind.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        include_bytes!("../../golden/replication/sync_request_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/shard_info_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/ack_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/slot_batch_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/error_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/resume_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/image_resumed_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/error_version_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/slot_batch_of_stream_v1.bin").to_vec(),
        include_bytes!("../../golden/replication/slot_batch_of_wave_v1.bin").to_vec(),
    ]
}

/// Payloads of the golden frames of a kind.
pub fn payloads(kind: FrameKind) -> Vec<Vec<u8>> {
    let of_kind = |frame: &Vec<u8>| frame[6] == kind as u8;
    seeds().into_iter().filter(of_kind).map(|frame| frame[FrameHeader::SIZE..].to_vec()).collect()
}

/// A decoded frame has the lowest version that supports its kind, and is the same after it is encoded again.
pub fn target(data: &[u8]) -> Outcome {
    match Frame::decode(data) {
        Ok((frame, size)) => {
            let again = frame.encode();
            assert_eq!(again[FrameHeader::SIZE..], data[FrameHeader::SIZE..size]);
            assert_eq!(Frame::decode(&again), Ok((frame, size)));
            Outcome::Accepted
        }
        Err(_) => Outcome::Rejected,
    }
}

/// Decodes a payload under a valid header.
pub fn payload(kind: FrameKind, data: &[u8]) -> Outcome {
    let mut header = FrameHeader {
        magic: FRAME_MAGIC.into(),
        version: PROTOCOL_VERSION.into(),
        kind: kind as u8,
        reserved: 0,
        length: (data.len() as u32).into(),
        checksum: 0.into(),
    };
    header.checksum = header.checksum_of([data, &[]]).into();
    match Frame::decode_payload(&header, data.to_vec()) {
        Ok(frame) => {
            assert_eq!(frame.encode()[FrameHeader::SIZE..], *data);
            Outcome::Accepted
        }
        Err(_) => Outcome::Rejected,
    }
}

/// Repairs the checksum of the first frame.
pub fn reseal(data: &mut [u8]) {
    let Ok((mut header, rest)) = FrameHeader::read_from_prefix(data) else { return };
    let Some(payload) = rest.get(..header.length.get() as usize) else { return };
    header.checksum = header.checksum_of([payload, &[]]).into();
    data[..FrameHeader::SIZE].copy_from_slice(header.as_bytes());
}

/// The records of the golden flush, as one batch.
pub fn runs() -> Vec<Vec<u8>> {
    let flush = include_bytes!("../../golden/format/flush_v1.bin");
    let (header, records) = FlushHeader::ref_from_prefix(flush).expect("a golden flush");
    vec![records[..header.length.get() as usize].to_vec()]
}

/// Records that a follower accepts are divided into pieces without loss.
pub fn records(data: &[u8]) -> Outcome {
    let (last, records) = (FIRST + COUNT - 1, data.to_vec());
    let run = Run { epoch: EPOCH, first: FIRST, last, records, ..Run::default() };
    match records::split(record_seed(STORE, SHARD), run, FIRST - 1) {
        Ok(pieces) => {
            let whole: Vec<u8> =
                pieces.iter().flat_map(|piece| piece.run.records.clone()).collect();
            assert_eq!(whole, data);
            let dense = pieces.iter().fold(FIRST, |first, piece| {
                assert_eq!(piece.run.first, first);
                piece.run.last + 1
            });
            assert_eq!(dense, FIRST + COUNT);
            Outcome::Accepted
        }
        Err(_) => Outcome::Rejected,
    }
}

/// Repairs the checksums of all records.
pub fn reseal_records(data: &mut [u8]) {
    let mut at = 0;
    while let Some(size) = reseal_one(record_seed(STORE, SHARD), &mut data[at..]) {
        at += size;
    }
}
