//! Reads data files and log segments: all records in order, or a single one.

use crate::CaskIdent;
use crate::error::{CaskError, Result};
use crate::location::Location;
use crate::record::CachedRecord;
use crate::sorted::{BlockReader, Decoded};
use slotcask_format::checksum::Seed;
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::{FlushHeader, flush_seed};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::{self, Record, RecordKind, record_seed};
use slotcask_format::segment::{SEGMENT_DATA_OFFSET, SegmentHeader};
use slotcask_format::sorted::{BlockKind, SORTED_DATA_OFFSET, SortedHeader, block_seed};
use slotcask_format::{BLOCK_SIZE, Reason, round_up};
use slotcask_io::{AlignedBuf, File, IoError, IoErrorKind};
use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zerocopy::FromBytes;

/// Reads longer than this are first compared with the size of the file.
const SIZE_PLAUSIBLE: usize = 1 << 20;
/// Size of the buffer for reading whole files. It holds a log segment of the default size.
const WINDOW: usize = 16 << 20;
/// Like [`WINDOW`], for reading while writers are active.
const WINDOW_SMALL: usize = 1 << 20;
/// Bytes to read at once. The next piece is read while the current piece is processed.
const PIECE: usize = 512 << 10;
/// Number of records by which `prepare` runs ahead of `visit`.
const AHEAD: usize = 12;
/// Size of the buffer that a thread keeps for single records. Any record of up to one block fits.
const KEPT: usize = 2 * BLOCK_SIZE;

thread_local! {
    /// Aligning and zeroing a new buffer would take more instructions than the rest of a read.
    static KEPT_BUFFER: Cell<Option<AlignedBuf>> = const { Cell::new(None) };
}

/// An open data file or log segment, as a sequence of frames or blocks.
#[derive(Debug, Clone, Copy)]
pub struct Frames<'a> {
    /// Generation of the file.
    pub generation: u64,
    /// The origin of the file, which determines its name.
    pub origin: DataOrigin,
    /// Offset after the last frame.
    pub end: u64,
    /// The open file.
    pub file: &'a dyn File,
}

/// The frames of a data file.
#[must_use]
pub fn frames_of<'a>(state: &DataFileState, file: &'a dyn File) -> Frames<'a> {
    Frames { generation: state.generation, origin: state.origin, end: state.end, file }
}

/// Allocates the buffer for [`walk`]: 16 MiB, of which shorter files use only a part. It can be reused for the next
/// file, and grows for larger frames. Direct reads into huge pages take fewer requests to the device.
#[must_use]
pub fn walk_buffer() -> AlignedBuf {
    AlignedBuf::on_huge_pages(WINDOW)
}

/// Like [`walk_buffer`], but allocates 1 MiB.
#[must_use]
pub fn small_walk_buffer() -> AlignedBuf {
    AlignedBuf::with_capacity(WINDOW_SMALL)
}

/// Result of a walk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Walked {
    /// Checksum of the last frame's header; 0 if there are no frames.
    pub frame_checksum: u64,
    /// Bytes read.
    pub bytes: u64,
}

/// The name of a data file or log segment.
#[must_use]
pub const fn name_of(generation: u64, origin: DataOrigin) -> ShardFile {
    match origin {
        DataOrigin::Sealed => ShardFile::Segment(generation),
        DataOrigin::Merged | DataOrigin::Sorted => ShardFile::Data(generation),
    }
}

/// The path of a data file or log segment.
pub(crate) fn path_of(ident: &CaskIdent, generation: u64, origin: DataOrigin) -> PathBuf {
    ident.dir.join(name_of(generation, origin).name())
}

/// Reads the frames of a file, one window at a time. It can be paused between windows.
#[derive(Debug)]
pub(crate) struct Walk {
    path: PathBuf,
    generation: u64,
    end: u64,
    seed: Seed,
    /// Checksum seed of the records.
    records: Seed,
    /// Position in the file.
    offset: u64,
    frame_checksum: u64,
    /// Minimum size of the next window in bytes.
    wanted: usize,
    /// The current block, if the file is a sorted one.
    block: Option<Decoded>,
}

/// Result of processing the bytes read so far.
enum Step {
    /// A complete frame, or the file header, was processed.
    Done,
    /// This many bytes are needed from the current position.
    Wants(usize),
}

impl Walk {
    /// Creates a walk at the start of the file.
    ///
    /// # Errors
    /// [`CaskError::Corrupt`] when the file is shorter than its end offset.
    pub(crate) fn new(ident: &CaskIdent, frames: &Frames<'_>) -> Result<Self> {
        let path = path_of(ident, frames.generation, frames.origin);
        let (size, end) = (frames.file.size()?, frames.end);
        if end < SEGMENT_DATA_OFFSET || end > size || !end.is_multiple_of(BLOCK_SIZE as u64) {
            return Err(too_short(&path, size, end));
        }
        let (records, is_sorted) =
            (record_seed(ident.store, ident.shard), frames.origin == DataOrigin::Sorted);
        Ok(Self {
            path,
            generation: frames.generation,
            end,
            seed: match is_sorted {
                true => block_seed(records, frames.generation),
                false => flush_seed(ident.store, ident.shard, frames.generation),
            },
            records,
            block: is_sorted.then(Decoded::default),
            offset: 0,
            frame_checksum: 0,
            wanted: 0,
        })
    }

    /// Position in the file in bytes.
    pub(crate) const fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next window into `buf`, with read-ahead, and visits its records. Returns false at the end of the file.
    /// `prepare` sees each record several records before `visit` does, so that it can prefetch memory. The result of
    /// `prepare` is passed to `visit`.
    ///
    /// # Errors
    /// Same as [`walk`].
    pub(crate) fn advance<T>(
        &mut self,
        ident: &CaskIdent,
        file: &dyn File,
        buf: &mut AlignedBuf,
        prepare: &impl Fn(&Record<'_>) -> T,
        visit: &mut impl FnMut(&Record<'_>, u64, &[u8], T) -> Result<()>,
    ) -> Result<bool> {
        if self.offset >= self.end {
            return Ok(false);
        }
        let window = buf.capacity().max(BLOCK_SIZE);
        // Only the blocks of a sorted file begin and end within a block of the device.
        let skip = self.offset as usize % BLOCK_SIZE;
        let start = self.offset - skip as u64;
        let left = usize::try_from(self.end - start).unwrap_or(usize::MAX - BLOCK_SIZE);
        let len = round_up((skip + self.wanted).max(window).min(left));
        if buf.capacity() < len {
            *buf = AlignedBuf::with_capacity(len);
        }
        buf.set_len(len);
        let mut result = Ok(());
        let read = file.read_in_pieces(start, &mut buf[..len], PIECE, &mut |there| {
            loop {
                let rest = &there[(self.offset - start) as usize..];
                let step = match self.block.is_some() {
                    true if self.offset >= self.end => return ControlFlow::Break(()),
                    true => self.step_blocks(ident, rest, prepare, visit),
                    false => self.step(ident, rest, prepare, visit),
                };
                match step {
                    Ok(Step::Done) => {}
                    Ok(Step::Wants(size)) => {
                        self.wanted = size;
                        // The next window begins with a frame that does not end in this one.
                        return match self.offset + size as u64 > start + len as u64 {
                            true => ControlFlow::Break(()),
                            false => ControlFlow::Continue(()),
                        };
                    }
                    Err(error) => {
                        result = Err(error);
                        return ControlFlow::Break(());
                    }
                }
            }
        });
        if read.as_ref().is_err_and(|error| error.kind == IoErrorKind::UnexpectedEof) {
            return Err(too_short(&self.path, file.size()?, self.end));
        }
        // The open file of a segment may still have its old name, from when it was a spare.
        read.map_err(|error| IoError { path: self.path.clone(), ..error })?;
        result.map(|()| true)
    }

    /// Visits the rows of the next block of a sorted file, if the whole block is in `there`.
    fn step_blocks<T>(
        &mut self,
        ident: &CaskIdent,
        there: &[u8],
        prepare: &impl Fn(&Record<'_>) -> T,
        visit: &mut impl FnMut(&Record<'_>, u64, &[u8], T) -> Result<()>,
    ) -> Result<Step> {
        let (offset, left) = (self.offset, self.end - self.offset);
        let Some(block) = self.block.as_mut().filter(|_| offset > 0) else {
            let Some(first) = there.get(..BLOCK_SIZE) else { return Ok(Step::Wants(BLOCK_SIZE)) };
            let header = sorted_header(ident, (self.generation, self.end), &self.path, first)?;
            (self.offset, self.end) = (SORTED_DATA_OFFSET, header.rows_end.get());
            return Ok(Step::Done);
        };
        let there = &there[..there.len().min(left as usize)];
        let (size, checksum) = match block.decode((self.seed, offset), BlockKind::Rows, there) {
            Ok(decoded) => decoded,
            Err(Reason::Short { expected, .. }) if expected <= left => {
                return Ok(Step::Wants(expected as usize));
            }
            Err(reason) => return Err(CaskError::corrupt(&self.path, offset, reason)),
        };
        let prepared: Vec<T> = (0..block.rows.len()).map(|at| prepare(&block.record(at))).collect();
        for (at, made) in prepared.into_iter().enumerate() {
            visit(&block.record(at), block.rows.place(at).0, &[], made)?;
        }
        (self.offset, self.frame_checksum) = (offset + size as u64, checksum);
        Ok(Step::Done)
    }

    /// Visits the records of the next frame, if the whole frame is in `there`.
    fn step<T>(
        &mut self,
        ident: &CaskIdent,
        there: &[u8],
        prepare: &impl Fn(&Record<'_>) -> T,
        visit: &mut impl FnMut(&Record<'_>, u64, &[u8], T) -> Result<()>,
    ) -> Result<Step> {
        let (generation, end, offset) = (self.generation, self.end, self.offset);
        let corrupt = |offset, reason: &dyn ToString| {
            CaskError::corrupt(&self.path, offset, reason.to_string())
        };
        let Some(block) = there.get(..BLOCK_SIZE) else { return Ok(Step::Wants(BLOCK_SIZE)) };
        if offset == 0 {
            check_header(ident, generation, &self.path, block)?;
            self.offset = SEGMENT_DATA_OFFSET;
            return Ok(Step::Done);
        }
        let Ok((header, _)) = FlushHeader::read_from_prefix(block) else {
            return Err(corrupt(offset, &"a block is shorter than a header"));
        };
        if let Some(reason) = header.invalid(self.seed, generation, offset, end) {
            return Err(corrupt(offset, &reason));
        }
        let Some(frame) = there.get(..header.size()) else {
            return Ok(Step::Wants(header.size()));
        };
        let body = &frame[FlushHeader::SIZE..];
        if !header.body_is_valid(self.seed, body) {
            return Err(corrupt(offset, &Reason::Checksum { what: "flush" }));
        }
        let length = header.length.get() as usize;
        let mut rest = &body[..length];
        let mut prepared = VecDeque::with_capacity(AHEAD);
        while !rest.is_empty() || !prepared.is_empty() {
            if !rest.is_empty() {
                let at = offset + (FlushHeader::SIZE + length - rest.len()) as u64;
                let (found, size) = record::decode_vouched(self.records, rest)
                    .map_err(|reason| corrupt(at, &reason))?;
                prepared.push_back((found, at, &rest[..size], prepare(&found)));
                rest = &rest[size..];
            }
            if (prepared.len() == AHEAD || rest.is_empty())
                && let Some((found, at, bytes, made)) = prepared.pop_front()
            {
                visit(&found, at, bytes, made)?;
            }
        }
        self.frame_checksum = header.checksum.get();
        self.offset += header.size() as u64;
        Ok(Step::Done)
    }
}

fn too_short(path: &Path, size: u64, end: u64) -> CaskError {
    CaskError::corrupt(path, size, format!("{end} bytes are expected, the file has {size}"))
}

/// Reads a data file, one window at a time. It can be paused between windows.
#[derive(Debug)]
pub struct FrameReader {
    ident: CaskIdent,
    file: Arc<dyn File>,
    walk: Walk,
    buf: AlignedBuf,
}

impl FrameReader {
    /// Creates a reader for an open data file.
    ///
    /// # Errors
    /// Same as [`walk`].
    pub fn new(ident: &CaskIdent, state: &DataFileState, file: Arc<dyn File>) -> Result<Self> {
        let walk = Walk::new(ident, &frames_of(state, &*file))?;
        Ok(Self { ident: ident.clone(), file, walk, buf: small_walk_buffer() })
    }

    /// Visits the records of the next window, with their offsets and bytes. Returns false at the end of the file.
    ///
    /// # Errors
    /// Same as [`walk`].
    pub fn next(
        &mut self,
        mut visit: impl FnMut(&Record<'_>, u64, &[u8]) -> Result<()>,
    ) -> Result<bool> {
        let visit =
            &mut |record: &Record<'_>, offset: u64, bytes: &[u8], ()| visit(record, offset, bytes);
        self.walk.advance(&self.ident, &*self.file, &mut self.buf, &|_| (), visit)
    }
}

/// Reads all frames of a file, and passes each record to `visit` with its offset and bytes. Verifies all checksums.
/// A row of a sorted file has its position as the offset, and no bytes. `buf` is the working memory.
///
/// # Errors
/// [`CaskError::Corrupt`] at the first damaged byte. Also returns I/O errors and errors of `visit`.
pub fn walk(
    ident: &CaskIdent,
    frames: Frames<'_>,
    buf: &mut AlignedBuf,
    mut visit: impl FnMut(&Record<'_>, u64, &[u8]) -> Result<()>,
) -> Result<Walked> {
    walk_prepared(ident, frames, buf, |_| (), |record, at, bytes, ()| visit(record, at, bytes))
}

/// Like [`walk`], but calls `prepare` several records ahead of `visit`, so that it can prefetch
/// memory.
pub(crate) fn walk_prepared<T>(
    ident: &CaskIdent,
    frames: Frames<'_>,
    buf: &mut AlignedBuf,
    prepare: impl Fn(&Record<'_>) -> T,
    mut visit: impl FnMut(&Record<'_>, u64, &[u8], T) -> Result<()>,
) -> Result<Walked> {
    let mut walk = Walk::new(ident, &frames)?;
    while walk.advance(ident, frames.file, buf, &prepare, &mut visit)? {}
    Ok(Walked { frame_checksum: walk.frame_checksum, bytes: frames.end })
}

/// Decodes the header in the first block of a sorted file of `end` bytes.
pub(crate) fn sorted_header(
    ident: &CaskIdent,
    (generation, end): (u64, u64),
    path: &Path,
    block: &[u8],
) -> Result<SortedHeader> {
    let header = SortedHeader::decode(block, (ident.store, ident.shard, generation), end);
    header.map_err(|reason| match reason {
        Reason::Version { supported, found } => {
            CaskError::Newer { path: path.to_owned(), found, supported }
        }
        reason => CaskError::corrupt(path, 0, reason),
    })
}

fn check_header(ident: &CaskIdent, generation: u64, path: &Path, block: &[u8]) -> Result<()> {
    let reason = match SegmentHeader::decode(block) {
        Ok(header) => header.foreign(ident.store, ident.shard, generation),
        Err(Reason::Version { supported, found }) => {
            return Err(CaskError::Newer { path: path.to_owned(), found, supported });
        }
        Err(reason) => Some(reason),
    };
    match reason {
        None => Ok(()),
        Some(reason) => Err(CaskError::corrupt(path, 0, reason)),
    }
}

/// Fills `buf` from the offset `start`, or shortens it to the whole blocks that the file has. Asking for the size first
/// would not do: another thread truncates a segment to its used length when it becomes a data file.
///
/// # Errors
/// I/O errors.
pub fn read_blocks(
    file: &dyn File,
    start: u64,
    buf: &mut AlignedBuf,
) -> std::result::Result<(), slotcask_io::IoError> {
    read_wanted(file, start, buf, 0..u64::MAX)
}

/// Like [`read_blocks`], but only the bytes at the file's offsets `wanted` are sure to be right.
fn read_wanted(
    file: &dyn File,
    start: u64,
    buf: &mut AlignedBuf,
    wanted: Range<u64>,
) -> std::result::Result<(), slotcask_io::IoError> {
    while !buf.is_empty() {
        let Err(error) = file.read_part(start, buf, wanted.clone()) else { break };
        if error.kind != IoErrorKind::UnexpectedEof {
            return Err(error);
        }
        let left = file.size()?.saturating_sub(start).min(buf.len() as u64) as usize;
        // The file may have grown since the read.
        if left == buf.len() {
            return file.read_at(start, buf);
        }
        buf.set_len(left / BLOCK_SIZE * BLOCK_SIZE);
    }
    Ok(())
}

/// Reads the put at a location, and verifies its header and body.
///
/// # Errors
/// [`CaskError::Corrupt`] (with an empty path) if the record is invalid, or an I/O error.
pub fn read_record(file: &dyn File, at: Location, seed: Seed) -> Result<CachedRecord> {
    let corrupt = |reason: &dyn ToString| {
        CaskError::corrupt(Path::new(""), at.span().start, reason.to_string())
    };
    if at.is_in_block() {
        let mut reader = BlockReader::default();
        let row = reader.row((file, seed), at, || 0)?;
        return CachedRecord::of_parts(&row).map_err(|reason| corrupt(&reason));
    }
    let block = BLOCK_SIZE as u64;
    let start = at.offset() / block * block;
    let skip = (at.offset() - start) as usize;
    let mut len = round_up(skip + at.size_max());
    if len > SIZE_PLAUSIBLE {
        // The location comes from a hint and may be wrong: never allocate more than the size of the
        // file.
        let size = file.size()?;
        let left = size.saturating_sub(start).next_multiple_of(block);
        len = len.min(usize::try_from(left).unwrap_or(usize::MAX));
        if len <= skip {
            return Err(corrupt(&format!("the file ends at {size}")));
        }
    }
    with_buffer(len, |buf| {
        // The size in a location is rounded up, which can reach beyond the end of the file.
        read_wanted(file, start, buf, at.offset()..at.offset() + at.size_max() as u64)?;
        if buf.len() <= skip {
            return Err(corrupt(&format!("the file ends at {}", file.size()?)));
        }
        let (found, _) = record::decode(seed, &buf[skip..]).map_err(|reason| corrupt(&reason))?;
        if found.kind != RecordKind::Put {
            return Err(corrupt(&format!("a record of kind {:?} instead of a value", found.kind)));
        }
        CachedRecord::of(&found, &buf[skip..]).map_err(|reason| corrupt(&reason))
    })
}

/// Passes a buffer of `len` bytes to `f`. It may hold bytes of the thread's previous read.
fn with_buffer<T>(len: usize, f: impl FnOnce(&mut AlignedBuf) -> T) -> T {
    if len > KEPT {
        return f(&mut AlignedBuf::zeroed(len));
    }
    // A thread that ends may read in a destructor, after its buffer is gone.
    let kept = KEPT_BUFFER.try_with(Cell::take).ok().flatten();
    let mut buf = kept.unwrap_or_else(|| AlignedBuf::with_capacity(KEPT));
    buf.set_len(len);
    let done = f(&mut buf);
    let _ = KEPT_BUFFER.try_with(|kept| kept.set(Some(buf)));
    done
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::StoreId;
    use slotcask_io::{OpenMode, SimOptions, sim_env};

    #[test]
    fn a_place_that_lies_takes_no_more_memory_than_the_file() {
        let (env, _disk) = sim_env(1, SimOptions::default());
        let file = env.disk.open(Path::new("/file"), OpenMode::Create).unwrap();
        file.allocate(3 * BLOCK_SIZE as u64).unwrap();
        // The highest size codes of a record, which means 44 MiB, and of a row.
        let codes = [slotcask_format::sorted::ROW_CODE_MIN - 1, u8::MAX];
        let offsets = [0, 8, 8192, 12_280, 12_288, 1 << 20, (1 << 20) + 8];
        for (offset, code) in offsets.into_iter().flat_map(|at| codes.map(|code| (at, code))) {
            let at = Location::with_code(1, offset, code).unwrap();
            let error = read_record(&*file, at, record_seed(StoreId([7; 16]), 0)).unwrap_err();
            assert!(matches!(error, CaskError::Corrupt { .. }), "{offset}: {error}");
        }
    }
}
