//! The file that marks a directory as a Raft log. It holds two copies of its content. When a log is created, this file
//! is written last and renamed into place.

use slotcask_format::{BLOCK_SIZE, FORMAT_VERSION, Reason, Seed, StoreId};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, IntoBytes};

/// Name of the file.
pub const IDENTITY_FILE: &str = "raft-log";
/// Bytes of the file.
pub const IDENTITY_FILE_SIZE: usize = 2 * BLOCK_SIZE;
/// Magic of a Raft log.
const MAGIC: u32 = u32::from_le_bytes(*b"SCRL");

slotcask_format::layout! {
    /// The file `raft-log`, at 0 and at 4096.
    Identity = 64 {
        checksum: U64 = "XXH3-64 of bytes 8 to 64; seed: magic",
        magic: U32 = "`SCRL`",
        version: U16 = "format version",
        reserved: U16 = "zero",
        id: [u8; 16] = "id of this log: seeds all checksums",
        segment_size: U64 = "bytes of a segment",
        created_ms: U64 = "creation, milliseconds since 1970",
        tail: [u8; 16] = "zero",
    }
}

fn seed() -> Seed {
    Seed::store(StoreId([0; 16])).narrow(MAGIC, 0)
}

impl Identity {
    /// Creates the identity of a new log.
    #[must_use]
    pub fn new(id: StoreId, segment_size: u64, created_ms: u64) -> Self {
        let mut identity = Self {
            checksum: U64::ZERO,
            magic: U32::new(MAGIC),
            version: U16::new(FORMAT_VERSION),
            reserved: U16::ZERO,
            id: id.0,
            segment_size: U64::new(segment_size),
            created_ms: U64::new(created_ms),
            tail: [0; 16],
        };
        identity.checksum = U64::new(seed().checksum(&identity.as_bytes()[8..]));
        identity
    }

    /// Returns the first rule that the identity violates.
    #[must_use]
    pub fn invalid(&self) -> Option<Reason> {
        if self.magic.get() != MAGIC {
            return Some(Reason::Magic { expected: MAGIC, found: self.magic.get() });
        }
        if seed().checksum(&self.as_bytes()[8..]) != self.checksum.get() {
            return Some(Reason::Checksum { what: "identity" });
        }
        match self.version.get() {
            0 => return Some(Reason::Unknown { what: "format version", found: 0 }),
            1..=FORMAT_VERSION => {}
            found => return Some(Reason::Version { supported: FORMAT_VERSION, found }),
        }
        (self.reserved.get() != 0 || self.tail != [0; 16])
            .then_some(Reason::Reserved { what: "identity" })
    }

    /// Decodes the file. Returns the first of its two copies that is intact.
    ///
    /// # Errors
    /// The reason why the first copy is invalid, if both are.
    pub fn decode(file: &[u8]) -> Result<Self, Reason> {
        let copy = |at: usize| {
            let bytes = file.get(at..).unwrap_or_default();
            let Ok((identity, _)) = Self::read_from_prefix(bytes) else {
                let (expected, found) = (Self::SIZE as u64, bytes.len() as u64);
                return Err(Reason::Short { expected, found });
            };
            identity.invalid().map_or(Ok(identity), Err)
        };
        copy(0).or_else(|reason| copy(BLOCK_SIZE).map_err(|_| reason))
    }
}
