//! Writes the output files of a merge.

use crate::CaskIdent;
use crate::error::CaskError;
use crate::error::Result;
use crate::hint_builder::HintBuilder;
use crate::hints::{open_data, write_hint};
use crate::load::FileFigures;
use crate::location::Location;
use slotcask_format::file_name::{MERGE_RESERVE, ShardFile, TEMPORARY};
use slotcask_format::flush::{FLUSH_MAGIC, FLUSH_MERGED, FlushHeader, flush_seed};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::Record;
use slotcask_format::segment::{SEGMENT_DATA_OFFSET, SegmentHeader};
use slotcask_format::{BLOCK_SIZE, FORMAT_VERSION, mutants, round_up};
use slotcask_io::{AlignedBuf, Env, File, OpenMode};
use std::path::{Path, PathBuf};
use std::sync::Arc;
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

/// A complete and synced data file that the manifest does not list yet.
#[derive(Debug)]
pub struct Output {
    /// Frames that [`crate::Merge::take_frames`] has not returned yet.
    pub(crate) frames: Vec<Frame>,
    /// The manifest entry of the file.
    pub state: DataFileState,
    /// Statistics of the file.
    pub figures: FileFigures,
    /// The file, open for reading.
    pub file: Arc<dyn File>,
}

/// A data file that is being written.
pub(crate) struct DataWriter {
    env: Env,
    ident: CaskIdent,
    generation: u64,
    temporary: PathBuf,
    /// The file uses the space that is reserved for merges.
    reserved: bool,
    file: Arc<dyn File>,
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
    pub(crate) fn create(
        env: &Env,
        ident: &CaskIdent,
        generation: u64,
        hash_seed: u64,
    ) -> Result<Self> {
        let temporary = temporary_of(ident, generation);
        let file = env.disk.open(&temporary, OpenMode::Create)?;
        Ok(Self::of(env, ident, generation, hash_seed, (temporary, file)))
    }

    /// Like [`DataWriter::create`], but writes into the space reserved for merges on a full disk.
    /// The reserve file is renamed while in use, so that no other task can take the same space.
    pub(crate) fn in_reserve(
        env: &Env,
        ident: &CaskIdent,
        generation: u64,
        hash_seed: u64,
    ) -> Result<Self> {
        let temporary = temporary_of(ident, generation);
        env.disk.rename(&ident.dir.join(MERGE_RESERVE), &temporary)?;
        let opened = env.disk.open(&temporary, OpenMode::ReadWrite);
        let file = opened.inspect_err(|_| give_reserve_back(env, ident, &temporary))?;
        let writer = Self::of(env, ident, generation, hash_seed, (temporary, file));
        Ok(Self { reserved: true, ..writer })
    }

    fn of(
        env: &Env,
        ident: &CaskIdent,
        generation: u64,
        hash_seed: u64,
        (temporary, file): (PathBuf, Arc<dyn File>),
    ) -> Self {
        Self {
            env: env.clone(),
            ident: ident.clone(),
            generation,
            temporary,
            reserved: false,
            file,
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
        }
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
        self.listing.add(record, offset, bytes.len(), self.hash_seed)?;
        let (generation, size) = (self.generation, bytes.len());
        Location::new(generation, offset, size).ok_or(CaskError::Place { generation, offset, size })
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
        let seed = flush_seed(self.ident.store, self.ident.shard, self.generation);
        header.seal(seed, &self.frame[FlushHeader::SIZE..size]);
        self.frame[..FlushHeader::SIZE].copy_from_slice(header.as_bytes());
        self.file.allocate(self.offset + size as u64)?;
        self.file.write_at(self.offset, &self.frame[..size])?;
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
        match self.complete() {
            Ok(()) => Ok(self.named()),
            Err(error) => {
                self.discard();
                Err(error)
            }
        }
    }

    /// Writes the remaining data and renames the file to its final name.
    fn complete(&mut self) -> Result<()> {
        if self.count > 0 {
            self.write_frame()?;
        }
        let mut block = AlignedBuf::zeroed(BLOCK_SIZE);
        let header =
            SegmentHeader::new(self.ident.store, self.ident.shard, self.generation, self.offset, 0);
        block[..SegmentHeader::SIZE].copy_from_slice(header.as_bytes());
        self.file.write_at(0, &block)?;
        if self.reserved {
            // Removes unused space and its old contents.
            self.file.truncate(self.offset)?;
        }
        if !mutants::active("merge_skips_sync") {
            self.file.sync()?;
        }
        let name = self.ident.dir.join(ShardFile::Data(self.generation).name());
        Ok(self.env.disk.rename(&self.temporary, &name)?)
    }

    /// Writes the hint of the file and reopens it for reading.
    fn named(self) -> Output {
        let (state, hint) = self.listing.finish(self.offset, self.previous);
        if let Err(error) = write_hint(&self.env, &self.ident, &state, &hint) {
            // The next opening rebuilds the hint.
            tracing::warn!(%error, "could not write a hint; the next opening rebuilds it");
        }
        let file = open_data(&self.env, &self.ident, &state).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not reopen a data file; reads use the descriptor of its writer");
            self.file
        });
        let figures = FileFigures::of(self.generation, &hint);
        Output { frames: self.frames, state, figures, file }
    }

    /// Deletes the unfinished file.
    pub(crate) fn discard(self) {
        if self.reserved {
            give_reserve_back(&self.env, &self.ident, &self.temporary);
            return;
        }
        if let Err(error) = self.env.disk.remove(&self.temporary) {
            tracing::warn!(%error, "could not remove an output of a merge; the next opening removes it");
        }
    }
}

fn temporary_of(ident: &CaskIdent, generation: u64) -> PathBuf {
    ident.dir.join(format!("{}{TEMPORARY}", ShardFile::Data(generation).name()))
}

/// Renames the file back, so that it reserves the space again.
fn give_reserve_back(env: &Env, ident: &CaskIdent, temporary: &Path) {
    if let Err(error) = env.disk.rename(temporary, &ident.dir.join(MERGE_RESERVE)) {
        tracing::warn!(%error, "could not restore the space reserved for merges on a full disk");
    }
}
