//! Encodes and decodes the frames between leader and follower. `docs/internals/PROTOCOL.md` is rendered from these layouts.
//!
//! Invariants
//!  - a length is checked against the maximum of its kind and of the reader before memory is allocated.
//!  - the checksum covers the header and the payload. Reserved fields must be zero.
//!  - encoding a decoded frame returns the same bytes.

mod ack;
mod batch;
mod error;
mod frame;
mod header;
mod resume;
mod shard_info;
mod sync_request;
mod upstream;

pub use ack::{Ack, AckPayload, WINDOW_FRAMES};
pub(crate) use batch::FRAME_COST;
pub use batch::{
    BATCH_IMAGE, BATCH_IMAGE_COMPLETE, BATCH_IMAGE_LOG, BATCH_MORE, BATCH_RECEIPT, BATCH_RESUMED,
    BatchHeader, LEADERS_MAX, SlotBatch,
};
pub use error::{ERROR_TEXT_LEN_MAX, ErrorCode, ErrorFrame, ErrorHeader};
pub use frame::{Frame, HANDSHAKE_LEN_MAX, transfer_time};
pub use header::{
    FRAME_MAGIC, FrameError, FrameHeader, FrameKind, GUARDS_VERSION, LARGE_TABLES_VERSION,
    OPENING_VERSION, PROTOCOL_VERSION, REDIS_TYPES_VERSION, REDIS_USERS_VERSION, STREAM_VERSION,
};
pub use resume::{ImageMark, ImagePlace, ResumePayload};
pub use shard_info::{EpochHeader, InfoHeader, ShardInfo, Verdict};
pub use sync_request::{SyncPayload, SyncRequest};
pub use upstream::{Upstream, UpstreamHeader};

use slotcask_format::layout::Layout;

/// All layouts, in the order of `docs/internals/PROTOCOL.md`.
#[must_use]
pub fn tables() -> Vec<Layout> {
    vec![
        FrameHeader::LAYOUT,
        SyncPayload::LAYOUT,
        InfoHeader::LAYOUT,
        EpochHeader::LAYOUT,
        AckPayload::LAYOUT,
        ResumePayload::LAYOUT,
        BatchHeader::LAYOUT,
        UpstreamHeader::LAYOUT,
        ErrorHeader::LAYOUT,
    ]
}
