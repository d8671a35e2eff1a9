//! The frames in `replication/golden/`: one of each kind, with values that are easy to see in a dump.
//!
//! Shared by the tests and by `examples/protocol.rs`, which writes the files.

#![allow(dead_code, reason = "each user of this module needs a part of it")]

pub mod page;

use slotcask_format::StoreId;
use slotcask_format::history::{Epoch, EpochKind};
use slotcask_format::layout::Layout;
use slotcask_format::record::{Record, RecordHeader, RecordKind, SLOT_NONE, record_seed};
use slotcask_replication::position::{EpochId, FollowerId, HashSecret, Position, StoreIdentity};
use slotcask_replication::wire::{
    Ack, AckPayload, BATCH_IMAGE, BATCH_MORE, BATCH_RECEIPT, BATCH_RESUMED, BatchHeader,
    EpochHeader, ErrorCode, ErrorFrame, ErrorHeader, Frame, FrameHeader, ImageMark, ImagePlace,
    InfoHeader, ResumePayload, ShardInfo, SlotBatch, SyncPayload, SyncRequest, Upstream,
    UpstreamHeader, Verdict,
};
use slotcask_testing::golden::Golden;

const STORE: StoreId = StoreId(*b"golden-store-id!");
/// Shard of all samples.
const SHARD: u8 = 2;
/// 2026-01-01 in milliseconds since 1970.
const TIME_MS: u64 = 1_767_225_600_000;

/// All golden files of this version.
pub fn all() -> Vec<Golden> {
    let payload = FrameHeader::SIZE;
    let golden = |name, about, frame: Frame, parts: &[(usize, Layout)]| {
        let mut all = vec![(0, FrameHeader::LAYOUT)];
        all.extend_from_slice(parts);
        Golden { name, about, bytes: frame.encode(), parts: all }
    };
    vec![
        golden(
            "sync_request",
            "a follower that has all up to 101 asks for shard 2",
            sync_request(),
            &[(payload, SyncPayload::LAYOUT)],
        ),
        golden(
            "shard_info",
            "the leader streams, and tells of an epoch",
            shard_info(),
            &[(payload, InfoHeader::LAYOUT), (payload + InfoHeader::SIZE, EpochHeader::LAYOUT)],
        ),
        golden(
            "ack",
            "the follower has 101 applied and 100 durable, and asks for more",
            Frame::Ack(Ack { applied: 101, durable: 100, room: 1 << 20, wait_ms: 5000 }),
            &[(payload, AckPayload::LAYOUT)],
        ),
        golden(
            "slot_batch",
            "one record, and more follows",
            slot_batch(),
            &[(payload, BatchHeader::LAYOUT), (payload + BatchHeader::SIZE, RecordHeader::LAYOUT)],
        ),
        golden(
            "error",
            "the leader no longer keeps what comes behind 101",
            Frame::Error(ErrorFrame::new(ErrorCode::Gone, "gone").about(500, 101)),
            &[(payload, ErrorHeader::LAYOUT)],
        ),
        golden(
            "resume",
            "the follower has some of the live records up to 101",
            resume(),
            &[(payload, ResumePayload::LAYOUT)],
        ),
        golden(
            "image_resumed",
            "the image goes on there, and has no more live records",
            image_resumed(),
            &[(payload, BatchHeader::LAYOUT)],
        ),
        golden(
            "heartbeat",
            "the leader has no more records, and follows another server itself",
            heartbeat(),
            &[(payload, BatchHeader::LAYOUT)],
        ),
        golden(
            "heartbeat_of_copy",
            "the leader is a copy, and its own leader does not answer",
            heartbeat_of_copy(),
            &[
                (payload, BatchHeader::LAYOUT),
                (payload + BatchHeader::SIZE, UpstreamHeader::LAYOUT),
            ],
        ),
        golden(
            "error_version",
            "the leader's store has large tables, and the follower speaks version 8 at most",
            too_old_for_large_tables(),
            &[(payload, ErrorHeader::LAYOUT)],
        ),
        golden(
            "slot_batch_of_stream",
            "one record, read after two more Acks, for writes that wait until it is applied",
            slot_batch_of_stream(),
            &[(payload, BatchHeader::LAYOUT), (payload + BatchHeader::SIZE, RecordHeader::LAYOUT)],
        ),
        golden(
            "slot_batch_of_wave",
            "one record, which ends its shard's part of a wave of three shards",
            slot_batch_of_wave(),
            &[
                (payload, BatchHeader::LAYOUT),
                (payload + BatchHeader::SIZE + 32, RecordHeader::LAYOUT),
            ],
        ),
    ]
}

fn slot_batch_of_wave() -> Frame {
    let Frame::SlotBatch(batch) = slot_batch() else { unreachable!("the sample is a batch") };
    Frame::SlotBatch(SlotBatch { position: vec![7, 250, 102], ..batch })
}

fn slot_batch_of_stream() -> Frame {
    let Frame::SlotBatch(batch) = slot_batch() else { unreachable!("the sample is a batch") };
    Frame::SlotBatch(SlotBatch { flags: BATCH_RECEIPT, acks: 2, ..batch })
}

pub fn sync_request() -> Frame {
    let epoch = EpochId { number: 3, id: *b"third-epoch-id-3" };
    Frame::SyncRequest(SyncRequest {
        protocol_min: 1,
        protocol_max: 1,
        shard: SHARD,
        store: Some((STORE, 3)),
        follower: FollowerId { node: *b"golden-node-id-2", nonce: 0x1122_3344_5566_7788 },
        history: epoch,
        position: Position { epoch, sequence: 101 },
    })
}

pub fn shard_info() -> Frame {
    Frame::ShardInfo(Box::new(ShardInfo {
        protocol: 1,
        verdict: Verdict::Stream,
        shard: SHARD,
        identity: StoreIdentity {
            store: STORE,
            node: *b"golden-node-id-1",
            secret: HashSecret(*b"32-bytes-of-a-golden-secret-here"),
            shard_count: 3,
            shard_prefix_bits: 16,
            segment_size: 1 << 20,
        },
        oldest: 50,
        end: 250,
        time_ms: TIME_MS,
        epochs: vec![Epoch {
            number: 4,
            kind: EpochKind::Promoted,
            id: *b"fourth-epoch-id4",
            time_ms: TIME_MS,
            cuts: vec![100, 0, 250],
        }],
    }))
}

pub fn slot_batch() -> Frame {
    let record = Record {
        sequence: 102,
        epoch: 3,
        table: 7,
        slot: SLOT_NONE,
        kind: RecordKind::Put,
        flags: 0,
        extension: b"",
        key: b"key-0001",
        value: b"value-of-the-key",
    };
    let mut records = vec![0; record.size()];
    record.encode(record_seed(STORE, SHARD), &mut records);
    Frame::SlotBatch(SlotBatch {
        first: 102,
        last: 102,
        end: 250,
        time_ms: TIME_MS,
        catalogue: 0,
        epoch: 3,
        flags: BATCH_MORE,
        acks: 0,
        place: None,
        leaders: Vec::new(),
        upstream: None,
        position: Vec::new(),
        records,
    })
}

pub fn too_old_for_large_tables() -> Frame {
    let text = "the leader's store has large tables, which the release of this follower does not know: update the follower";
    Frame::Error(ErrorFrame::new(ErrorCode::Version, text).about(9, 8))
}

fn resume() -> Frame {
    let epoch = EpochId { number: 3, id: *b"third-epoch-id-3" };
    let place = Some(ImagePlace(*b"place-of-a-live-record!!"));
    let leader = *b"golden-node-id-1";
    Frame::Resume(ImageMark { leader, epoch, sequence: 101, place })
}

fn image_resumed() -> Frame {
    let place = Some(ImagePlace(*b"place-of-the-last-one!!!"));
    let flags = BATCH_IMAGE | BATCH_MORE | BATCH_RESUMED;
    let batch = SlotBatch { last: 101, end: 250, flags, place, ..SlotBatch::default() };
    Frame::SlotBatch(batch)
}

fn heartbeat_of_copy() -> Frame {
    let upstream =
        Upstream { time_ms: TIME_MS + 5000, end: 250, is_end_known: true, ..Upstream::default() };
    Frame::SlotBatch(SlotBatch {
        last: 101,
        end: 101,
        time_ms: TIME_MS,
        leaders: vec![*b"golden-node-id-3"],
        upstream: Some(upstream),
        ..SlotBatch::default()
    })
}

fn heartbeat() -> Frame {
    let leaders = vec![*b"golden-node-id-3"];
    Frame::SlotBatch(SlotBatch {
        last: 101,
        end: 101,
        time_ms: 1_767_225_600_000,
        leaders,
        ..SlotBatch::default()
    })
}
