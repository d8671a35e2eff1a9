//! The header of all frames, and the errors for invalid data.

use crate::wire::{AckPayload, BatchHeader, ERROR_TEXT_LEN_MAX, ErrorHeader, HANDSHAKE_LEN_MAX};
use crate::wire::{ImagePlace, ResumePayload, SyncPayload, frame};
use slotcask_format::check::at_most;
use slotcask_format::feature::Feature;
use slotcask_format::flush::BATCH_LEN_MAX;
use slotcask_format::{Reason, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32};

/// The first bytes of each frame.
pub const FRAME_MAGIC: u32 = u32::from_le_bytes(*b"SCRP");
/// Highest protocol version that this build supports.
pub const PROTOCOL_VERSION: u16 = 12;
/// First version in which the leader sends without being asked, within the window of the follower.
pub const STREAM_VERSION: u16 = 11;
/// First version whose followers may copy a store with the required feature `redis_types`.
pub const REDIS_TYPES_VERSION: u16 = Feature::REDIS_TYPES.protocol;
/// First version whose followers may copy a store with the required feature `guards`.
pub const GUARDS_VERSION: u16 = Feature::GUARDS.protocol;
/// First version whose followers may copy a store with the required feature `redis_users`.
pub const REDIS_USERS_VERSION: u16 = Feature::REDIS_USERS.protocol;
/// First version whose followers may copy a store with the required feature `large_tables`.
pub const LARGE_TABLES_VERSION: u16 = Feature::LARGE_TABLES.protocol;
/// Version of the frames that open and refuse a session. Their format never changes, so that two sides without a common
/// version can still report the mismatch.
pub const OPENING_VERSION: u16 = 1;

layout! {
    /// Header of a frame; the payload follows.
    FrameHeader = 16 {
        magic: U32 = "`SCRP`",
        version: U16 = "lowest protocol version that has this payload",
        kind: u8 = "1 SyncRequest, 2 ShardInfo, 3 Ack, 4 SlotBatch, 5 Error, 6 Handshake, 7 Resume; 0 is reserved",
        reserved: u8 = "zero",
        length: U32 = "bytes of payload",
        checksum: U32 = "CRC-32 (IEEE) of bytes 0 to 12 and of the payload",
    }
}

/// The kind of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum FrameKind {
    /// The follower's identity and position.
    SyncRequest = 1,
    /// The leader's identity and decision.
    ShardInfo = 2,
    /// The follower's progress, and its request for more records.
    Ack = 3,
    /// Records, or a heartbeat.
    SlotBatch = 4,
    /// The reason for the end of a session.
    Error = 5,
    /// A message of the key exchange.
    Handshake = 6,
    /// The follower resumes an image.
    Resume = 7,
}

impl FrameKind {
    /// Returns the kind with this number.
    #[must_use]
    pub const fn from_u8(kind: u8) -> Option<Self> {
        Some(match kind {
            1 => Self::SyncRequest,
            2 => Self::ShardInfo,
            3 => Self::Ack,
            4 => Self::SlotBatch,
            5 => Self::Error,
            6 => Self::Handshake,
            7 => Self::Resume,
            _ => return None,
        })
    }

    /// Maximum length of the payload in bytes.
    #[must_use]
    pub const fn payload_len_max(self) -> usize {
        match self {
            Self::SyncRequest => SyncPayload::SIZE,
            Self::ShardInfo => BATCH_LEN_MAX,
            Self::Ack => AckPayload::SIZE,
            // An `ImagePlace` is the longest optional part before the records.
            Self::SlotBatch => BatchHeader::SIZE + ImagePlace::SIZE + BATCH_LEN_MAX,
            Self::Error => ErrorHeader::SIZE + ERROR_TEXT_LEN_MAX,
            Self::Handshake => HANDSHAKE_LEN_MAX,
            Self::Resume => ResumePayload::SIZE,
        }
    }
}

/// The reason why data is not a valid frame.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The peer speaks HTTP.
    #[error("the other side speaks HTTP, and not the replication protocol")]
    Http,
    /// The peer speaks the protocol of Redis.
    #[error("the other side speaks the Redis protocol, and not the replication protocol")]
    Redis,
    /// The peer speaks TLS.
    #[error("the peer speaks TLS: replication has an encryption of its own, connect without TLS")]
    Tls,
    /// The data does not begin like a frame.
    #[error("the peer does not speak slotcask's replication protocol: it began with {found:02x?}")]
    Foreign {
        /// The first bytes.
        found: [u8; 4],
    },
    /// A rule of the format is violated.
    #[error("a frame is invalid: {0}")]
    Invalid(#[from] Reason),
}

impl FrameHeader {
    /// Creates the header for a payload in two parts. `version` is the lowest protocol version that supports the
    /// payload.
    #[must_use]
    pub(super) fn of(kind: FrameKind, version: u16, parts: [&[u8]; 2]) -> Self {
        let length = parts[0].len() + parts[1].len();
        assert!(length <= kind.payload_len_max(), "a {kind:?} of {length} bytes");
        let mut header = Self {
            magic: U32::new(FRAME_MAGIC),
            version: U16::new(version),
            kind: kind as u8,
            reserved: 0,
            length: U32::new(length as u32),
            checksum: U32::ZERO,
        };
        header.checksum = U32::new(header.checksum_of(parts));
        header
    }

    /// Checks the first four bytes of a possible frame.
    ///
    /// # Errors
    /// An error that names the protocol that the peer seems to speak instead.
    pub fn begins(bytes: &[u8]) -> Result<(), FrameError> {
        let found = bytes.first_chunk::<4>().copied().unwrap_or_default();
        if u32::from_le_bytes(found) == FRAME_MAGIC { Ok(()) } else { Err(frame::foreign(found)) }
    }

    /// Checks the header, and returns the kind and length of the payload. The payload may have at most
    /// `payload_len_max` bytes.
    ///
    /// # Errors
    /// The first violated rule. The payload is not needed for this check.
    pub fn check(&self, payload_len_max: usize) -> Result<(FrameKind, usize), FrameError> {
        Self::begins(&self.magic.get().to_le_bytes())?;
        if self.version.get() == 0 || self.version.get() > PROTOCOL_VERSION {
            let found = self.version.get();
            return Err(Reason::Version { supported: PROTOCOL_VERSION, found }.into());
        }
        let Some(kind) = FrameKind::from_u8(self.kind) else {
            return Err(Reason::Unknown { what: "frame kind", found: self.kind.into() }.into());
        };
        if self.reserved != 0 {
            return Err(Reason::Reserved { what: "frame header" }.into());
        }
        let (length, max) = (self.length.get(), kind.payload_len_max().min(payload_len_max));
        at_most("frame length", length.into(), max as u64)?;
        Ok((kind, length as usize))
    }

    /// Computes the checksum of this header and a payload.
    #[must_use]
    pub fn checksum_of(&self, parts: [&[u8]; 2]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.as_bytes()[..12]);
        parts.iter().for_each(|part| hasher.update(part));
        hasher.finalize()
    }
}
