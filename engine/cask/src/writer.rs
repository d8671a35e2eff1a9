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

/// The in-memory copy of a frame of a merge.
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
    /// Offset of the open frame in the file.
    offset: u64,
    /// Holds `start` bytes of complete frames that are not written yet, and then `used` bytes of the open frame.
    buf: AlignedBuf,
    start: usize,
    used: usize,
    /// Several frames share a write.
    is_batched: bool,
    count: u32,
    sequence_min: u64,
    epoch_max: u32,
    previous: u64,
    /// Whether complete frames are kept in `frames`.
    pub(crate) keeps_frames: bool,
    pub(crate) frames: Vec<Frame>,
}

impl DataWriter {
    /// See [`OutputFile::create`]. With `batch`, frames are written when they fill that buffer.
    pub(crate) fn create(
        (env, ident): (&Env, &CaskIdent),
        (generation, hash_seed): (u64, u64),
        in_reserve: bool,
        batch: Option<AlignedBuf>,
    ) -> Result<Self> {
        Ok(Self {
            file: OutputFile::create(env, ident, generation, in_reserve)?,
            generation,
            hash_seed,
            listing: HintBuilder::new(generation, DataOrigin::Merged),
            offset: SEGMENT_DATA_OFFSET,
            is_batched: batch.is_some(),
            buf: batch.unwrap_or_else(|| AlignedBuf::with_capacity(FRAME_SIZE)),
            start: 0,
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
    pub(crate) fn hint_size(&self) -> usize {
        self.listing.memory()
    }

    /// Appends an encoded record and returns its location. `is_ordered` applies to the table of a put.
    pub(crate) fn append(
        &mut self,
        record: &Record<'_>,
        bytes: &[u8],
        is_ordered: bool,
    ) -> Result<Location> {
        if self.count > 0 && self.used + bytes.len() > FRAME_SIZE {
            self.end_frame()?;
        }
        let end = self.used + bytes.len();
        // Only the first record of a frame can be too large.
        if self.start + end > self.buf.capacity() {
            self.write_frames()?;
            if end > self.buf.capacity() {
                self.buf = AlignedBuf::with_capacity(end);
            }
        }
        self.buf.set_len(self.buf.capacity());
        self.buf[self.start + self.used..self.start + end].copy_from_slice(bytes);
        let offset = self.offset + self.used as u64;
        self.used = end;
        self.count += 1;
        self.sequence_min = self.sequence_min.min(record.sequence);
        self.epoch_max = self.epoch_max.max(record.epoch);
        self.listing.add(record, offset, bytes.len(), self.hash_seed, is_ordered)
    }

    /// Writes the complete frames. The open frame must be empty.
    fn write_frames(&mut self) -> Result<()> {
        match std::mem::take(&mut self.start) {
            0 => Ok(()),
            size => self.file.append(self.offset - size as u64, &self.buf[..size]),
        }
    }

    fn end_frame(&mut self) -> Result<()> {
        let size = round_up(self.used);
        let frame = &mut self.buf[self.start..self.start + size];
        frame[self.used..].fill(0);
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
            wave_shards: U32::ZERO,
            durable_sequence: U64::new(self.sequence_min - 1),
            manifest_sequence: U64::ZERO,
            previous: U64::new(self.previous),
            time_floor_ms: U64::ZERO,
        };
        let seed = flush_seed(self.file.ident().store, self.file.ident().shard, self.generation);
        header.seal(seed, &frame[FlushHeader::SIZE..]);
        frame[..FlushHeader::SIZE].copy_from_slice(header.as_bytes());
        let copy = (self.keeps_frames && self.is_batched).then(|| AlignedBuf::copy_of(frame));
        let (generation, offset, used) = (self.generation, self.offset, self.used);
        self.offset += size as u64;
        self.start += size;
        if !self.is_batched || self.start + FRAME_SIZE > self.buf.capacity() {
            self.write_frames()?;
        }
        if self.keeps_frames {
            let take = || std::mem::replace(&mut self.buf, AlignedBuf::with_capacity(FRAME_SIZE));
            self.frames.push(Frame { generation, offset, bytes: copy.unwrap_or_else(take), used });
        }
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
            self.end_frame()?;
        }
        self.write_frames()?;
        let CaskIdent { store, shard, .. } = *self.file.ident();
        let header = SegmentHeader::new(store, shard, self.generation, self.offset, 0);
        let output =
            self.file.finish(header.as_bytes(), self.listing, (self.offset, self.previous));
        Ok(Output { frames: self.frames, ..output? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::StoreId;
    use slotcask_format::record::{RecordKind, SLOT_NONE, record_seed};
    use slotcask_io::sim::{OpFilter, OpKind};
    use slotcask_io::{SimOptions, sim_env};

    /// Writes records of many sizes, up to one that exceeds the batch. Returns the file and the number of writes.
    fn written(batch: Option<AlignedBuf>) -> (Vec<u8>, u64) {
        let (env, disk) = sim_env(1, SimOptions::default());
        let ident = CaskIdent { store: StoreId([7; 16]), shard: 0, dir: "/".into(), map: false };
        let mut writer = DataWriter::create((&env, &ident), (1, 0), false, batch).unwrap();
        let lens = [[30_000; 80], [100; 80], [50_000; 80]].concat();
        let lens = lens.iter().chain(&[900_000, 10, 1_200_000]).chain(&[70_000; 9]);
        for (len, sequence) in lens.zip(1_u64..) {
            let record = Record {
                sequence,
                epoch: 1,
                table: 1,
                slot: SLOT_NONE,
                kind: RecordKind::Put,
                flags: 0,
                extension: &[],
                key: &sequence.to_le_bytes(),
                value: &vec![sequence as u8; *len],
            };
            let mut bytes = vec![0; record.size()];
            record.encode(record_seed(ident.store, 0), &mut bytes);
            writer.keeps_frames = sequence % 60 < 30;
            writer.append(&record, &bytes, false).unwrap();
        }
        let output = writer.finish().unwrap();
        let file = disk.read_all(&crate::data::path_of(&ident, 1, DataOrigin::Merged)).unwrap();
        assert!(!output.frames.is_empty());
        for Frame { offset, bytes, used, .. } in output.frames {
            assert!(bytes[..used] == file[offset as usize..][..used], "the frame at {offset}");
        }
        (file, disk.op_count(OpFilter::Kind(OpKind::Write)))
    }

    #[test]
    fn batches_of_frames_make_the_same_file_with_fewer_writes() {
        let (single, batched) = (written(None), written(Some(AlignedBuf::with_capacity(1 << 20))));
        assert!(single.0 == batched.0, "the files differ");
        assert!(batched.1 < single.1 / 2, "{} writes instead of {}", batched.1, single.1);
    }
}
