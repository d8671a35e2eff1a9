//! The manifest of a shard: a list of records. Each record holds the shard's whole state, and the last valid record
//! applies.
//!
//! One record commits a checkpoint. Records start at block boundaries, and contain the checksum of
//! the previous record. Flush headers carry the number of the newest durable record, so that
//! recovery can distinguish lost records from a torn last record.
//!
//! Records are appended. Only a *mark* is overwritten: a last record that says whether the log is
//! closed, and whose number no flush header carries.

use crate::block::{BLOCK_SIZE, round_up};
use crate::bytes::{Reader, Writer};
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::kept::{self, KeptSegment};
use crate::layer::state::LargeState;
use crate::layout::layout;
use crate::reason::Reason;
use crate::schema::{Ddl, TableSchema};
use crate::superblock::SEGMENT_SIZE_MAX;
use std::collections::BTreeSet;
use std::sync::Arc;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a manifest file.
pub const MANIFEST_MAGIC: u32 = u32::from_le_bytes(*b"SCMA");
/// Magic number of a manifest record.
pub const MANIFEST_RECORD_MAGIC: u32 = u32::from_le_bytes(*b"SCMR");
/// Offset of the first record.
pub const MANIFEST_DATA_OFFSET: u64 = BLOCK_SIZE as u64;
/// Maximum value of a sequence, generation or checkpoint number in a manifest.
pub const NUMBER_MAX: u64 = u64::MAX >> 1;
/// Maximum size of an encoded state in bytes.
pub const MANIFEST_STATE_LEN_MAX: usize = 64 << 20;
/// Maximum size of a manifest file in bytes: four times the combined size of its header and the largest record.
pub const MANIFEST_FILE_SIZE_MAX: u64 =
    4 * (BLOCK_SIZE + round_up(ManifestRecordHeader::SIZE + MANIFEST_STATE_LEN_MAX)) as u64;

layout! {
    /// First block of a manifest file.
    ManifestHeader = 64 {
        checksum: U64 = "XXH3-64 of bytes 8 to 64; seed: magic",
        magic: U32 = "`SCMA`",
        version: U16 = "format version",
        shard: U16 = "shard",
        store: [u8; 16] = "store id",
        generation: U64 = "number of the file; the highest counts",
        reserved: [u8; 24] = "zero",
    }
}

layout! {
    /// Header of a manifest record, at a block boundary; the state follows, padded with zeros to a block.
    ManifestRecordHeader = 56 {
        checksum: U64 = "XXH3-64 of bytes 8 to 56; seed: store, shard, generation, offset",
        body_checksum: U64 = "XXH3-64 of everything behind the header up to the padded end; same seed",
        magic: U32 = "`SCMR`",
        version: U16 = "format version",
        kind: U16 = "1 whole state; 0 is reserved",
        sequence: U64 = "number of the record, dense over all manifests of the shard",
        previous: U64 = "checksum of the record before it in this file, or 0",
        length: U32 = "bytes of state",
        reserved: U32 = "zero",
        offset: U64 = "offset of this header in the file, bytes",
    }
}

/// The result of a table's last checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TableCheckpoint {
    /// Number of used pages in the slot file. Recovery reads these pages.
    pub pages: u32,
    /// Checksum over the checksums of all page map blocks.
    pub map_root: u64,
}

/// One table in the state of a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableState {
    /// Id of the table. Never reused.
    pub table: u32,
    /// Schema of the table.
    pub schema: TableSchema,
    /// Sequence of the table's last clear, or 0. Slots and records up to this sequence are void.
    pub clear_sequence: u64,
    /// Result of the table's last checkpoint.
    pub checkpoint: TableCheckpoint,
    /// The slots of a small table in slot file format, up to the last slot ever used. `None` for a table with files,
    /// and for cask tables.
    pub slots: Option<Arc<[u8]>>,
}

/// The end of the log at a clean close.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanEnd {
    /// Generation of the last segment.
    pub generation: u64,
    /// Offset after the last flush.
    pub offset: u64,
    /// Last sequence of the log.
    pub sequence: u64,
    /// Checksum of the last flush header.
    pub flush_checksum: u64,
}

/// The origin of a data file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum DataOrigin {
    /// A former log segment, which keeps its file name.
    Sealed = 1,
    /// The output of a merge, or copies of live records from segments that left the log.
    Merged = 2,
    /// A [sorted file](crate::sorted), written by a merge or a bulk load.
    Sorted = 3,
}

/// A file of cask records that is not part of the log any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataFileState {
    /// Generation of the file. A former segment keeps its generation.
    pub generation: u64,
    /// Origin of the file.
    pub origin: DataOrigin,
    /// Offset after the last frame.
    pub end: u64,
    /// Header checksum of the file's last frame, or the checksum of its last block of rows.
    pub frame_checksum: u64,
    /// Number of cask records in the file.
    pub records: u64,
    /// Lowest sequence of the file's cask records.
    pub sequence_min: u64,
    /// Highest sequence of the file's cask records.
    pub sequence_max: u64,
    /// Lowest epoch of the file's cask records.
    pub epoch_min: u32,
    /// Highest epoch of the file's cask records.
    pub epoch_max: u32,
}

impl DataFileState {
    const SIZE: usize = 8 + 1 + 5 * 8 + 2 * 4;

    pub(crate) fn encode(&self, out: &mut Writer) {
        out.u64(self.generation).u8(self.origin as u8).u64(self.end).u64(self.frame_checksum);
        out.u64(self.records).u64(self.sequence_min).u64(self.sequence_max);
        out.u32(self.epoch_min).u32(self.epoch_max);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let generation = reader.u64()?;
        let origin = match reader.u8()? {
            1 => DataOrigin::Sealed,
            2 => DataOrigin::Merged,
            3 => DataOrigin::Sorted,
            found => {
                return Err(Reason::Unknown { what: "data file origin", found: u64::from(found) });
            }
        };
        Ok(Self {
            generation,
            origin,
            end: reader.u64()?,
            frame_checksum: reader.u64()?,
            records: reader.u64()?,
            sequence_min: reader.u64()?,
            sequence_max: reader.u64()?,
            epoch_min: reader.u32()?,
            epoch_max: reader.u32()?,
        })
    }
}

/// Everything that a shard needs to know before it reads its log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ManifestState {
    /// Generations of the log's segments, oldest first. All of them must exist.
    pub segments: Vec<u64>,
    /// First sequence that the log must hold, called its floor.
    pub floor_sequence: u64,
    /// Checksum of the last flush header before the floor, 0 at the start of the log.
    pub floor_previous: u64,
    /// Number of the newest checkpoint.
    pub checkpoint: u64,
    /// Number of the newest checkpoint that has begun to write pages; it exceeds `checkpoint` until that checkpoint is
    /// committed.
    pub checkpoint_begun: u64,
    /// First sequence that recovery redoes.
    pub redo_sequence: u64,
    /// Highest sequence known to be durable when this state was written.
    pub durable_sequence: u64,
    /// Highest generation ever given to a segment or a data file.
    pub generation_last: u64,
    /// Latest recorded time of the expiry clock, in milliseconds since 1970. It never decreases.
    pub time_floor_ms: u64,
    /// Newest epoch of the shard.
    pub epoch: u32,
    /// The end of the log, if the shard was closed cleanly.
    pub clean: Option<CleanEnd>,
    /// The newest catalogue change that this shard has applied. Recovery completes the change on any shard that lacks
    /// it.
    pub ddl: Option<Ddl>,
    /// Highest table id ever assigned.
    pub table_last: u32,
    /// Tables, by id: ascending, none above `table_last`.
    pub tables: Vec<TableState>,
    /// Data files of cask tables: ascending by generation, none above `generation_last`, none of them in `segments`.
    pub data: Vec<DataFileState>,
    /// Segments that have left the log and can still be read, oldest first; some of them may be data files as well. No
    /// sequence is missing between the oldest kept segment and the log.
    pub history: Vec<KeptSegment>,
    /// The layers of large tables, by id. They may include tables that only the log creates.
    pub large: Arc<[LargeState]>,
    /// The tables that have lost expired rows without a record. The log will tell their watchers once it can.
    pub unnamed: BTreeSet<u32>,
    /// The settings and the readers that decide how long `history` is.
    pub retention: kept::Retention,
}

impl ManifestState {
    /// Encodes the state.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u32(self.segments.len() as u32);
        for generation in &self.segments {
            out.u64(*generation);
        }
        out.u64(self.floor_sequence).u64(self.floor_previous);
        out.u64(self.checkpoint).u64(self.checkpoint_begun).u64(self.redo_sequence);
        out.u64(self.durable_sequence).u64(self.generation_last).u64(self.time_floor_ms);
        out.u32(self.epoch);
        match &self.clean {
            None => out.u8(0),
            Some(end) => out
                .u8(1)
                .u64(end.generation)
                .u64(end.offset)
                .u64(end.sequence)
                .u64(end.flush_checksum),
        };
        match &self.ddl {
            None => out.u8(0),
            Some(ddl) => out.u8(1).bytes(&ddl.encode()),
        };
        out.u32(self.table_last);
        out.u32(self.tables.len() as u32);
        for table in &self.tables {
            out.u32(table.table).bytes(&table.schema.encode()).u64(table.clear_sequence);
            out.u32(table.checkpoint.pages).u64(table.checkpoint.map_root);
        }
        out.u32(self.data.len() as u32);
        for file in &self.data {
            file.encode(&mut out);
        }
        kept::encode(self, &mut out);
        out.finish()
    }

    /// Reads a state.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid state.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let count = reader.count("segments", 8)?;
        let mut segments = Vec::with_capacity(count);
        for _ in 0..count {
            segments.push(reader.u64()?);
        }
        let mut state = Self {
            segments,
            floor_sequence: reader.u64()?,
            floor_previous: reader.u64()?,
            checkpoint: reader.u64()?,
            checkpoint_begun: reader.u64()?,
            redo_sequence: reader.u64()?,
            durable_sequence: reader.u64()?,
            generation_last: reader.u64()?,
            time_floor_ms: reader.u64()?,
            epoch: reader.u32()?,
            ..Self::default()
        };
        state.clean = match reader.u8()? {
            0 => None,
            1 => Some(CleanEnd {
                generation: reader.u64()?,
                offset: reader.u64()?,
                sequence: reader.u64()?,
                flush_checksum: reader.u64()?,
            }),
            found => return Err(Reason::Unknown { what: "clean mark", found: u64::from(found) }),
        };
        state.ddl = match reader.u8()? {
            0 => None,
            1 => Some(Ddl::decode(reader.bytes()?)?),
            found => return Err(Reason::Unknown { what: "DDL mark", found: u64::from(found) }),
        };
        state.table_last = reader.u32()?;
        let count = reader.count("tables", 28)?;
        for _ in 0..count {
            let table = reader.u32()?;
            let before = state.tables.last().map_or(0, |table| table.table);
            if table <= before || table > state.table_last {
                return Err(Reason::range("table id", table, state.table_last));
            }
            state.tables.push(TableState {
                table,
                schema: TableSchema::decode(reader.bytes()?)?,
                clear_sequence: reader.u64()?,
                checkpoint: TableCheckpoint { pages: reader.u32()?, map_root: reader.u64()? },
                slots: None,
            });
        }
        let count = reader.count("data files", DataFileState::SIZE)?;
        for _ in 0..count {
            let file = DataFileState::decode(&mut reader)?;
            let before = state.data.last().map_or(0, |file| file.generation);
            if file.generation <= before
                || file.generation > state.generation_last
                || state.segments.contains(&file.generation)
            {
                return Err(Reason::range("data file", file.generation, state.generation_last));
            }
            state.data.push(file);
        }
        kept::decode(&mut reader, &mut state)?;
        let (last, floor) = (state.generation_last, state.floor_sequence);
        match kept::invalid(&state.history, &state.segments, last, floor) {
            Some(reason) => Err(reason),
            None => Ok(state),
        }
    }

    /// Validates the state, and returns the first violated rule, if any. Sequences must be in
    /// order, and counters must be within half of their range, so that increments never overflow.
    #[must_use]
    pub fn invalid(&self) -> Option<Reason> {
        let clean = self.clean.map_or(0, |end| end.sequence.max(end.generation));
        let segments = self.segments.iter().copied().max().unwrap_or(0);
        let found = [
            self.floor_sequence,
            self.redo_sequence,
            self.durable_sequence,
            self.checkpoint,
            self.checkpoint_begun,
            self.generation_last,
            segments,
            clean,
        ];
        let found = found.into_iter().max().unwrap_or(0);
        if found > NUMBER_MAX {
            return Some(Reason::Range { what: "number in a manifest", found, max: NUMBER_MAX });
        }
        for file in &self.data {
            // A record takes at least one byte. These limits also keep sums over files and hints
            // from overflowing.
            for (what, found, max) in [
                ("end of a data file", file.end, SEGMENT_SIZE_MAX),
                ("records of a data file", file.records, file.end),
                ("highest sequence of a data file", file.sequence_max, NUMBER_MAX),
                ("lowest sequence of a data file", file.sequence_min, file.sequence_max),
            ] {
                if found > max {
                    return Some(Reason::Range { what, found, max });
                }
            }
        }
        let spilled = self.large.iter().map(|table| table.spilled).max().unwrap_or(0);
        // Sequences begin at 1. The log must begin at or before the redo point, and all records
        // before its floor must be durable.
        for (what, expected, found) in [
            ("first sequence of the log", 1, self.floor_sequence),
            ("redo point", self.floor_sequence, self.redo_sequence),
            ("durable sequence", self.floor_sequence.saturating_sub(1), self.durable_sequence),
            ("durable sequence", spilled, self.durable_sequence),
        ] {
            if found < expected {
                return Some(Reason::Mismatch { what, expected, found });
            }
        }
        None
    }
}

impl ManifestHeader {
    /// The header of a manifest file.
    #[must_use]
    pub fn new(store: StoreId, shard: u8, generation: u64) -> Self {
        let mut header = Self {
            checksum: U64::ZERO,
            magic: U32::new(MANIFEST_MAGIC),
            version: U16::new(crate::FORMAT_VERSION),
            shard: U16::new(u16::from(shard)),
            store: store.0,
            generation: U64::new(generation),
            reserved: [0; 24],
        };
        header.checksum = U64::new(Seed::header(MANIFEST_MAGIC).checksum(&header.as_bytes()[8..]));
        header
    }

    /// Decodes the header at the start of `bytes`, and checks its store, shard and generation.
    ///
    /// # Errors
    /// Fails if the header is invalid or belongs to another manifest.
    pub fn decode(
        bytes: &[u8],
        store: StoreId,
        shard: u8,
        generation: u64,
    ) -> Result<Self, Reason> {
        let (header, _) = check::front::<Self>(bytes)?;
        check::magic(MANIFEST_MAGIC, header.magic.get())?;
        check::checksum("manifest header", Seed::header(MANIFEST_MAGIC), header.as_bytes())?;
        check::version(header.version.get())?;
        check::store(store, header.store)?;
        check::equal("shard", shard.into(), header.shard.get())?;
        check::equal("manifest generation", generation, header.generation.get())?;
        check::zero("manifest header", &header.reserved)?;
        Ok(header)
    }
}

/// The seed of the records of one manifest file.
#[must_use]
pub fn manifest_seed(store: StoreId, shard: u8, generation: u64) -> Seed {
    Seed::store(store)
        .narrow(MANIFEST_RECORD_MAGIC, u64::from(shard))
        .narrow(MANIFEST_RECORD_MAGIC, generation)
}

/// Encodes a record for `offset`, padded to whole blocks; returns the bytes and the record's checksum.
#[must_use]
pub fn encode_record(
    seed: Seed,
    offset: u64,
    sequence: u64,
    previous: u64,
    state: &[u8],
) -> (Vec<u8>, u64) {
    assert!(state.len() <= MANIFEST_STATE_LEN_MAX);
    let seed = seed.at(offset);
    let mut out = vec![0; round_up(ManifestRecordHeader::SIZE + state.len())];
    out[ManifestRecordHeader::SIZE..][..state.len()].copy_from_slice(state);
    let mut header = ManifestRecordHeader {
        checksum: U64::ZERO,
        body_checksum: U64::new(seed.checksum(&out[ManifestRecordHeader::SIZE..])),
        magic: U32::new(MANIFEST_RECORD_MAGIC),
        version: U16::new(crate::FORMAT_VERSION),
        kind: U16::new(1),
        sequence: U64::new(sequence),
        previous: U64::new(previous),
        length: U32::new(state.len() as u32),
        reserved: U32::ZERO,
        offset: U64::new(offset),
    };
    header.checksum = U64::new(seed.checksum(&header.as_bytes()[8..]));
    out[..ManifestRecordHeader::SIZE].copy_from_slice(header.as_bytes());
    let checksum = header.checksum.get();
    (out, checksum)
}

/// Decodes the record at the start of `bytes`, which were read from `offset`. Returns its header,
/// its encoded state and its size on disk.
///
/// # Errors
/// Fails if `bytes` does not start with a valid record.
pub fn decode_record(
    seed: Seed,
    offset: u64,
    bytes: &[u8],
) -> Result<(ManifestRecordHeader, &[u8], usize), Reason> {
    let seed = seed.at(offset);
    let (header, _) = check::front::<ManifestRecordHeader>(bytes)?;
    check::magic(MANIFEST_RECORD_MAGIC, header.magic.get())?;
    check::checksum("manifest record header", seed, header.as_bytes())?;
    check::version(header.version.get())?;
    if header.kind.get() != 1 {
        return Err(Reason::Unknown {
            what: "manifest record kind",
            found: u64::from(header.kind.get()),
        });
    }
    check::zero("manifest record header", header.reserved.as_bytes())?;
    check::equal("manifest record offset", offset, header.offset.get())?;
    let length = header.length.get() as usize;
    check::at_most("manifest state length", length as u64, MANIFEST_STATE_LEN_MAX as u64)?;
    let size = round_up(ManifestRecordHeader::SIZE + length);
    if bytes.len() < size {
        return Err(Reason::short(size, bytes));
    }
    if seed.checksum(&bytes[ManifestRecordHeader::SIZE..size]) != header.body_checksum.get() {
        return Err(Reason::Checksum { what: "manifest record" });
    }
    let (state, padding) = bytes[ManifestRecordHeader::SIZE..size].split_at(length);
    check::zero("manifest record padding", padding)?;
    Ok((header, state, size))
}
