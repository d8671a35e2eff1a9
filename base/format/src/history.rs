//! The epoch history of a store: its epochs, each with the last sequence before the epoch on every shard (its *cut*).
//! The history is one small file, and replacing it by rename commits a new epoch. A record or slot is valid only if its
//! sequence is at most the cut of every later epoch.

use crate::block::round_up;
use crate::bytes::{Reader, Writer};
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, IntoBytes};

/// Magic number of a history file.
pub const HISTORY_MAGIC: u32 = u32::from_le_bytes(*b"SCHI");
/// Maximum size of a history file in bytes. It allows half a million epochs with the maximum number
/// of shards, and still fits in memory.
pub const HISTORY_FILE_SIZE_MAX: u64 = 1 << 30;
/// Lowest number of a *dated* epoch. The first epoch after a restore is numbered with the seconds since 1970, because
/// the lost store may have used any number after those in the backup. Counting from 1 never reaches this number.
pub const DATED_EPOCH_MIN: u32 = 1_000_000_000;
/// Highest number that a clock can give to an epoch. A clock that is far ahead must leave numbers for later epochs.
const DATED_EPOCH_MAX: u32 = u32::MAX - (1 << 24);

/// Returns the lowest number for the first epoch of a store that is restored at `time_ms`.
#[must_use]
pub fn dated_epoch(time_ms: u64) -> u32 {
    (time_ms / 1000).clamp(DATED_EPOCH_MIN.into(), DATED_EPOCH_MAX.into()) as u32
}

layout! {
    /// Header of the history file; the epochs follow, padded with zeros to a block.
    HistoryHeader = 48 {
        checksum: U64 = "XXH3-64 of the file from byte 8; seed: magic",
        magic: U32 = "`SCHI`",
        version: U16 = "format version",
        shard_count: U16 = "shards: cuts in each epoch",
        store: [u8; 16] = "store id",
        count: U32 = "epochs",
        length: U32 = "bytes of epochs",
        reserved: U64 = "zero",
    }
}

/// Why an epoch began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EpochKind {
    /// The store was created.
    Created = 1,
    /// Opened after a clean close.
    Reopened = 2,
    /// Opened after an unclean stop.
    Recovered = 3,
    /// A follower became the leader.
    Promoted = 4,
    /// Restored from a copy or a backup.
    Restored = 5,
}

impl EpochKind {
    /// The kind with this number.
    #[must_use]
    pub const fn from_u8(kind: u8) -> Option<Self> {
        Some(match kind {
            1 => Self::Created,
            2 => Self::Reopened,
            3 => Self::Recovered,
            4 => Self::Promoted,
            5 => Self::Restored,
            _ => return None,
        })
    }

    /// Lower-case name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Reopened => "reopened",
            Self::Recovered => "recovered",
            Self::Promoted => "promoted",
            Self::Restored => "restored",
        }
    }
}

/// One epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Epoch {
    /// The epoch's number. Numbers are positive and increase, by more than 1 after a restore.
    pub number: u32,
    /// Why the epoch began.
    pub kind: EpochKind,
    /// Random id of the epoch.
    pub id: [u8; 16],
    /// When the epoch began, in milliseconds since 1970.
    pub time_ms: u64,
    /// For each shard, the last sequence before the epoch.
    pub cuts: Vec<u64>,
}

/// All epochs of a store, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct History {
    /// The epochs, sorted by number.
    pub epochs: Vec<Epoch>,
}

impl History {
    /// Number of the newest epoch, 0 for none.
    #[must_use]
    pub fn last(&self) -> u32 {
        self.epochs.last().map_or(0, |epoch| epoch.number)
    }

    /// True when a record of `epoch` with `sequence` on `shard` is part of this history.
    #[must_use]
    pub fn holds(&self, shard: u8, epoch: u32, sequence: u64) -> bool {
        epoch <= self.last()
            && self
                .epochs
                .iter()
                .rev()
                .take_while(|later| {
                    later.number > epoch && !crate::mutants::active("epoch_erases_nothing")
                })
                .all(|later| sequence <= later.cuts[usize::from(shard)])
    }

    /// Encodes the whole history file.
    #[must_use]
    pub fn encode_file(&self, store: StoreId, shard_count: u8) -> Vec<u8> {
        let mut body = Writer::new();
        for epoch in &self.epochs {
            assert_eq!(epoch.cuts.len(), usize::from(shard_count));
            body.u32(epoch.number).u8(epoch.kind as u8).raw(&epoch.id).u64(epoch.time_ms);
            for cut in &epoch.cuts {
                body.u64(*cut);
            }
        }
        let body = body.finish();
        let mut out = vec![0; round_up(HistoryHeader::SIZE + body.len())];
        let header = HistoryHeader {
            checksum: U64::ZERO,
            magic: U32::new(HISTORY_MAGIC),
            version: U16::new(crate::FORMAT_VERSION),
            shard_count: U16::new(u16::from(shard_count)),
            store: store.0,
            count: U32::new(self.epochs.len() as u32),
            length: U32::new(body.len() as u32),
            reserved: U64::ZERO,
        };
        out[..HistoryHeader::SIZE].copy_from_slice(header.as_bytes());
        out[HistoryHeader::SIZE..][..body.len()].copy_from_slice(&body);
        let checksum = Seed::header(HISTORY_MAGIC).checksum(&out[8..]);
        out[..8].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Returns the number of epochs in a history file's header, without checking which store it
    /// belongs to. Returns `None` if `bytes` is not a history file.
    #[must_use]
    pub fn count_in(bytes: &[u8]) -> Option<u32> {
        let (header, _) = HistoryHeader::read_from_prefix(bytes).ok()?;
        (header.magic.get() == HISTORY_MAGIC).then(|| header.count.get())
    }

    /// Decodes the history file of `store`.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid history of that store.
    pub fn decode_file(bytes: &[u8], store: StoreId, shard_count: u8) -> Result<Self, Reason> {
        let (header, rest) = check::front::<HistoryHeader>(bytes)?;
        check::magic(HISTORY_MAGIC, header.magic.get())?;
        check::checksum("history", Seed::header(HISTORY_MAGIC), bytes)?;
        check::version(header.version.get())?;
        check::store(store, header.store)?;
        check::equal("shards", shard_count.into(), header.shard_count.get())?;
        check::zero("history header", header.reserved.as_bytes())?;
        let mut rest = Reader::new(rest);
        let mut reader = Reader::new(rest.raw(header.length.get() as usize)?);
        check::zero("history padding", rest.raw(rest.remaining())?)?;
        let mut history = Self::default();
        for _ in 0..header.count.get() {
            let number = reader.u32()?;
            if number <= history.last() {
                return Err(Reason::range("epoch number", number, history.last()));
            }
            let kind = reader.u8()?;
            let kind = EpochKind::from_u8(kind)
                .ok_or(Reason::Unknown { what: "epoch kind", found: u64::from(kind) })?;
            let id = reader.array()?;
            let time_ms = reader.u64()?;
            let mut cuts = Vec::with_capacity(usize::from(shard_count));
            for _ in 0..shard_count {
                cuts.push(reader.u64()?);
            }
            history.epochs.push(Epoch { number, kind, id, time_ms, cuts });
        }
        reader.finish()?;
        Ok(history)
    }
}
