//! Encodes and decodes frames of all kinds.

use crate::wire::{Ack, ErrorFrame, FrameError, FrameHeader, FrameKind, ShardInfo, SlotBatch};
use crate::wire::{
    BATCH_RECEIPT, BATCH_RESUMED, ImageMark, OPENING_VERSION, STREAM_VERSION, SyncRequest,
};
use slotcask_format::Reason;
use slotcask_format::check::{equal, front};
use std::time::Duration;
use zerocopy::{FromBytes, IntoBytes};

/// Slowest supported link, in bytes per second.
const RATE_MIN: u64 = 1 << 10;

/// Maximum transfer time of `len` bytes.
#[must_use]
pub const fn transfer_time(len: usize) -> Duration {
    Duration::from_millis(len as u64 * 1000 / RATE_MIN)
}

/// Maximum length of a key exchange message in bytes.
pub const HANDSHAKE_LEN_MAX: usize = 256;

/// A frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// The follower's identity and position.
    SyncRequest(SyncRequest),
    /// The leader's identity and decision.
    ShardInfo(Box<ShardInfo>),
    /// The follower's progress, and its request for more records.
    Ack(Ack),
    /// Records, or a heartbeat.
    SlotBatch(SlotBatch),
    /// The reason for the end of a session.
    Error(ErrorFrame),
    /// A message of the key exchange.
    Handshake(Vec<u8>),
    /// The follower resumes an image.
    Resume(ImageMark),
}

impl Frame {
    /// The kind of the frame.
    #[must_use]
    pub const fn kind(&self) -> FrameKind {
        match self {
            Self::SyncRequest(_) => FrameKind::SyncRequest,
            Self::ShardInfo(_) => FrameKind::ShardInfo,
            Self::Ack(_) => FrameKind::Ack,
            Self::SlotBatch(_) => FrameKind::SlotBatch,
            Self::Error(_) => FrameKind::Error,
            Self::Handshake(_) => FrameKind::Handshake,
            Self::Resume(_) => FrameKind::Resume,
        }
    }

    /// Lowest protocol version that supports this frame. Must not exceed the version of the session.
    const fn version(&self) -> u16 {
        match self {
            Self::SlotBatch(batch) if batch.acks > 0 || batch.has(BATCH_RECEIPT) => STREAM_VERSION,
            Self::SlotBatch(batch) if batch.upstream.is_some() => 4,
            Self::SlotBatch(batch) if !batch.leaders.is_empty() => 3,
            Self::Resume(_) => 2,
            Self::SlotBatch(batch) if batch.place.is_some() || batch.has(BATCH_RESUMED) => 2,
            _ => OPENING_VERSION,
        }
    }

    /// Encodes the frame in two parts. The second part borrows the records of a batch, to avoid copying them.
    ///
    /// # Panics
    /// When the payload exceeds the maximum of its kind.
    #[must_use]
    pub fn encode_parts(&self) -> (Vec<u8>, &[u8]) {
        let (fixed, records): (Vec<u8>, &[u8]) = match self {
            Self::SyncRequest(frame) => (frame.encode(), &[]),
            Self::ShardInfo(frame) => (frame.encode(), &[]),
            Self::Ack(frame) => (frame.encode(), &[]),
            Self::SlotBatch(frame) => (frame.encode_header(), &frame.records),
            Self::Error(frame) => (frame.encode(), &[]),
            Self::Handshake(message) => (message.clone(), &[]),
            Self::Resume(mark) => (mark.encode(), &[]),
        };
        let header = FrameHeader::of(self.kind(), self.version(), [&fixed, records]);
        let mut head = Vec::with_capacity(FrameHeader::SIZE + fixed.len());
        head.extend_from_slice(header.as_bytes());
        head.extend_from_slice(&fixed);
        (head, records)
    }

    /// Encodes the frame.
    ///
    /// # Panics
    /// When the payload exceeds the maximum of its kind.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut bytes, records) = self.encode_parts();
        bytes.extend_from_slice(records);
        bytes
    }

    /// Decodes the payload that follows `header`.
    ///
    /// # Errors
    /// The first violated rule of the header or payload.
    pub fn decode_payload(header: &FrameHeader, payload: Vec<u8>) -> Result<Self, FrameError> {
        let (kind, length) = header.check(usize::MAX)?;
        equal("payload length", length as u64, payload.len() as u64)?;
        if header.checksum_of([&payload, &[]]) != header.checksum.get() {
            return Err(Reason::Checksum { what: "frame" }.into());
        }
        Ok(match kind {
            FrameKind::SyncRequest => Self::SyncRequest(SyncRequest::decode(&payload)?),
            FrameKind::ShardInfo => Self::ShardInfo(Box::new(ShardInfo::decode(&payload)?)),
            FrameKind::Ack => Self::Ack(Ack::decode(&payload)?),
            FrameKind::SlotBatch => Self::SlotBatch(SlotBatch::decode(payload)?),
            FrameKind::Error => Self::Error(ErrorFrame::decode(&payload)?),
            FrameKind::Handshake => Self::Handshake(payload),
            FrameKind::Resume => Self::Resume(ImageMark::decode(&payload)?),
        })
    }

    /// Decodes the frame at the start of `bytes`. Returns the frame and its size.
    ///
    /// # Errors
    /// The first reason why this is not a valid frame.
    pub fn decode(bytes: &[u8]) -> Result<(Self, usize), FrameError> {
        let (header, rest) = front::<FrameHeader>(bytes)?;
        let (_, length) = header.check(usize::MAX)?;
        let payload = rest.get(..length).ok_or(Reason::short(length, rest))?;
        Ok((Self::decode_payload(&header, payload.to_vec())?, FrameHeader::SIZE + length))
    }
}

/// Guesses the protocol of a peer from its first bytes.
pub(super) fn foreign(found: [u8; 4]) -> FrameError {
    const HTTP: [&[u8; 4]; 9] =
        [b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI", b"PATC", b"PRI ", b"HTTP"];
    if HTTP.contains(&&found) {
        FrameError::Http
    } else if found[0] == 0x16 && found[1] == 3 {
        // A TLS handshake record, of any version since SSL 3.
        FrameError::Tls
    } else if b"*-+:$".contains(&found[0]) {
        FrameError::Redis
    } else {
        FrameError::Foreign { found }
    }
}

/// Decodes a payload that consists of a single structure.
pub(super) fn whole<T: FromBytes>(payload: &[u8]) -> Result<T, Reason> {
    let (value, rest) = front(payload)?;
    equal("trailing bytes", 0, rest.len() as u64).map(|()| value)
}
