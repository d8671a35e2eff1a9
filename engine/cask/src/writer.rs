//! Writes a data file of frames, for a merge.

use crate::CaskIdent;
use crate::error::Result;
use crate::hint_builder::HintBuilder;
use crate::location::Location;
use crate::output::{Output, OutputFile};
use slotcask_format::flush::{FLUSH_MAGIC, FLUSH_MERGED, FlushHeader, flush_seed};
use slotcask_format::manifest::DataOrigin;
use slotcask_format::record::Record;
use slotcask_format::segment::{SEGMENT_DATA_OFFSET, SegmentHeader};
use slotcask_format::{FORMAT_VERSION, round_up};
use slotcask_io::{AlignedBuf, Env};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Size of a frame in bytes, unless a single record is larger.
const FRAME_SIZE: usize = 256 << 10;

/// The in-memory copy of a frame that a merge has written.
#[derive(Debug)]
pub struct Frame {
    /// Generation of the file.
    pub generation: u64,
    /// Offset of the frame in the file.
    pub offset: u64,
    /// The buffer that starts with the frame.
    pub bytes: AlignedBuf,
    /// Length of the frame without padding.
    pub used: usize,
}

/// A data file that is being written. Dropping it deletes the file.
pub(crate) struct DataWriter {
    file: OutputFile,
    generation: u64,
    hash_seed: u64,
    listing: HintBuilder,
    offset: u64,
    frame: AlignedBuf,
    used: usize,
    count: u32,
    sequence_min: u64,
    epoch_max: u32,
    previous: u64,
    /// Whether written frames are kept in `frames`.
    pub(crate) keeps_frames: bool,
    pub(crate) frames: Vec<Frame>,
}

impl DataWriter {
    /// See [`OutputFile::create`].
    pub(crate) fn create(
        (env, ident): (&Env, &CaskIdent),
        (generation, hash_seed): (u64, u64),
        in_reserve: bool,
    ) -> Result<Self> {
        Ok(Self {
            file: OutputFile::create(env, ident, generation, in_reserve)?,
            generation,
            hash_seed,
            listing: HintBuilder::new(generation, DataOrigin::Merged),
            offset: SEGMENT_DATA_OFFSET,
            frame: AlignedBuf::with_capacity(FRAME_SIZE),
            used: FlushHeader::SIZE,
            count: 0,
            sequence_min: u64::MAX,
            epoch_max: 0,
            previous: 0,
            keeps_frames: false,
            frames: Vec::new(),
        })
    }

    /// Current size in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.offset + round_up(self.used) as u64
    }

    /// Size of the hint so far in bytes.
    pub(crate) const fn hint_size(&self) -> usize {
        self.listing.size()
    }

    /// Appends an encoded record and returns its location.
    pub(crate) fn append(&mut self, record: &Record<'_>, bytes: &[u8]) -> Result<Location> {
        if self.count > 0 && self.used + bytes.len() > FRAME_SIZE {
            self.write_frame()?;
        }
        let end = self.used + bytes.len();
        if end > self.frame.capacity() {
            self.frame = AlignedBuf::with_capacity(end);
        }
        self.frame.set_len(self.frame.capacity());
        self.frame[self.used..end].copy_from_slice(bytes);
        let offset = self.offset + self.used as u64;
        self.used = end;
        self.count += 1;
        self.sequence_min = self.sequence_min.min(record.sequence);
        self.epoch_max = self.epoch_max.max(record.epoch);
        self.listing.add(record, offset, bytes.len(), self.hash_seed)
    }

    fn write_frame(&mut self) -> Result<()> {
        let size = round_up(self.used);
        self.frame.set_len(self.frame.capacity());
        self.frame[self.used..size].fill(0);
        let mut header = FlushHeader {
            checksum: U64::ZERO,
            body_checksum: U64::ZERO,
            magic: U32::new(FLUSH_MAGIC),
            version: U16::new(FORMAT_VERSION),
            flags: U16::new(FLUSH_MERGED),
            generation: U64::new(self.generation),
            offset: U64::new(self.offset),
            first_sequence: U64::new(self.sequence_min),
            count: U32::new(self.count),
            length: U32::new((self.used - FlushHeader::SIZE) as u32),
            epoch: U32::new(self.epoch_max),
            reserved: U32::ZERO,
            durable_sequence: U64::new(self.sequence_min - 1),
            manifest_sequence: U64::ZERO,
            previous: U64::new(self.previous),
            time_floor_ms: U64::ZERO,
        };
        let seed = flush_seed(self.file.ident().store, self.file.ident().shard, self.generation);
        header.seal(seed, &self.frame[FlushHeader::SIZE..size]);
        self.frame[..FlushHeader::SIZE].copy_from_slice(header.as_bytes());
        self.file.append(self.offset, &self.frame[..size])?;
        if self.keeps_frames {
            let bytes = std::mem::replace(&mut self.frame, AlignedBuf::with_capacity(FRAME_SIZE));
            let (generation, offset, used) = (self.generation, self.offset, self.used);
            self.frames.push(Frame { generation, offset, bytes, used });
        }
        self.offset += size as u64;
        self.previous = header.checksum.get();
        self.used = FlushHeader::SIZE;
        self.count = 0;
        self.sequence_min = u64::MAX;
        Ok(())
    }

    /// Completes and syncs the file, and writes its hint. The caller syncs the directory. After an error the file is
    /// deleted.
    pub(crate) fn finish(mut self) -> Result<Output> {
        if self.count > 0 {
            self.write_frame()?;
        }
        let CaskIdent { store, shard, .. } = *self.file.ident();
        let header = SegmentHeader::new(store, shard, self.generation, self.offset, 0);
        let output =
            self.file.finish(header.as_bytes(), self.listing, (self.offset, self.previous));
        Ok(Output { frames: self.frames, ..output? })
    }
}
