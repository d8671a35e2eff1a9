//! Writes one layer file.

use crate::errand::Errand;
use crate::error::{LargeError, Result};
use crate::file::LayerFile;
use crate::home::Home;
use crate::layers::Piece;
use crate::memory::Kept;
use crate::part::Part;
use slotcask_format::layer::filter::{Filter, filter_hash};
use slotcask_format::layer::index::Index;
use slotcask_format::layer::rows::{Row, RowWriter, shared_len};
use slotcask_format::layer::state::FileState;
use slotcask_format::layer::{BlockKind, LayerBlockHeader, encode_block, layer_seed};
use slotcask_format::span::{KeySpan, successor};
use slotcask_format::{BLOCK_SIZE, Seed, mutants};
use slotcask_io::{AlignedBuf, File, IoError, OpenMode};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Bytes of one write.
const WRITE_SIZE: usize = 2 << 20;
/// A file ends after this many rows, which limits the memory for building its filter.
const ROWS_MAX: usize = 2 << 20;
/// A block is padded to the end of a block of the disk if that takes at most this many bytes. A get
/// then reads one block of the disk instead of two.
const PADDING_MAX: usize = 256;
/// Blocks that will be compressed take this many times more rows.
const PACKED_FACTOR: usize = 4;
/// Bits per key of the filters in the oldest layer and in the others: 1 % and 0.4 % false hits.
const FILTER_BITS: (usize, usize) = (10, 12);

/// What a writer of files needs from its shard.
pub trait Host {
    /// Returns the generation of a new file.
    fn generation(&mut self) -> u64;
    /// Tries to free `bytes` on a full disk. Returns whether it has freed any.
    fn make_room(&mut self, bytes: u64) -> bool;
    /// Called about once a millisecond. Returns false to cancel the work.
    fn goes_on(&mut self) -> bool;
    /// Returns whether anybody may still read the files through the cache.
    fn has_readers(&self) -> bool {
        true
    }
}

/// How the files of a layer are written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Style {
    pub compresses: bool,
    /// No older layer has rows.
    pub is_oldest: bool,
    /// A file ends after this many bytes of rows.
    pub file: u64,
    /// All blocks go to the cache, as far as it has free room.
    pub caches: bool,
}

impl Style {
    /// The style for a table of `bytes` bytes.
    pub(crate) fn of(part: &Part, bytes: u64, is_oldest: bool) -> Self {
        let file = part.home.settings.sizes.file_beside(bytes);
        Self { compresses: part.compresses, is_oldest, file, caches: false }
    }
}

/// A file that is being written. Dropping it deletes the file.
pub(crate) struct FileWriter {
    home: Arc<Home>,
    style: Style,
    state: FileState,
    seed: Seed,
    /// `None` once the file is complete.
    file: Option<Arc<dyn File>>,
    rows: RowWriter,
    /// Separator and maximum length of the body of the open block.
    separator: Vec<u8>,
    body_max: usize,
    index: Index,
    hashes: Vec<u64>,
    /// The expiry times with the bytes of their rows, and the bytes of all rows.
    expiries: Vec<(u64, u32)>,
    row_bytes: u64,
    /// The rows of the open block that came from cached blocks, minus its other rows.
    cached_rows: i32,
    /// No block from this number on was cached.
    cached_end: u32,
    /// The last block that was encoded.
    block: Vec<u8>,
    /// The bytes from the offset `written` on.
    buf: AlignedBuf,
    written: u64,
    errand: Errand<(AlignedBuf, std::result::Result<(), IoError>)>,
}

/// Repeats a call for as long as the host frees space for it.
fn with_room<T>(
    host: &mut dyn Host,
    bytes: u64,
    call: impl Fn() -> std::result::Result<T, IoError>,
) -> Result<T> {
    loop {
        match call() {
            Err(error)
                if error.kind == slotcask_io::IoErrorKind::DiskFull && host.make_room(bytes) => {}
            result => return Ok(result?),
        }
    }
}

/// The time by which more than `bytes` have expired, or 0 for never. Takes linear time.
fn time_beyond(mut expiries: &mut [(u64, u32)], mut bytes: u64) -> u64 {
    while !expiries.is_empty() {
        let (earlier, &mut (at, own), later) = expiries.select_nth_unstable(expiries.len() / 2);
        let before: u64 = earlier.iter().map(|(_, bytes)| u64::from(*bytes)).sum();
        match bytes.checked_sub(before) {
            None => expiries = earlier,
            Some(rest) if rest < own.into() => return at,
            Some(rest) => (expiries, bytes) = (later, rest - u64::from(own)),
        }
    }
    0
}

impl FileWriter {
    pub(crate) fn create(home: &Arc<Home>, style: Style, host: &mut dyn Host) -> Result<Self> {
        let (settings, generation) = (&home.settings, host.generation());
        let buf_len = WRITE_SIZE.min(2 * style.file as usize);
        slotcask_io::check_memory("a file of a large table", 4 * buf_len as u64)?;
        let (disk, path) = (&settings.env.disk, home.path(generation));
        let file = with_room(host, BLOCK_SIZE as u64, || disk.open(&path, OpenMode::Create))?;
        let mut writer = Self {
            home: Arc::clone(home),
            style,
            state: FileState { generation, ..FileState::default() },
            seed: layer_seed(settings.store, settings.shard, generation),
            file: Some(file),
            rows: RowWriter::default(),
            separator: Vec::new(),
            body_max: 0,
            index: Index::default(),
            hashes: Vec::new(),
            expiries: Vec::new(),
            row_bytes: 0,
            cached_rows: 0,
            cached_end: 0,
            block: Vec::new(),
            buf: AlignedBuf::on_huge_pages(buf_len),
            written: 0,
            errand: Errand::new(),
        };
        writer.plan_block();
        Ok(writer)
    }

    fn offset(&self) -> u64 {
        self.written + self.buf.len() as u64
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.offset() >= self.style.file || self.hashes.len() >= ROWS_MAX
    }

    fn plan_block(&mut self) {
        let (size, offset) = (self.home.settings.sizes.block, self.offset() as usize);
        let size = match self.style.compresses {
            true => size * PACKED_FACTOR,
            false => (offset + size / 2).next_multiple_of(size) - offset,
        };
        self.body_max = size - LayerBlockHeader::SIZE;
    }

    /// Adds a row whose key is above all earlier ones.
    #[inline]
    pub(crate) fn push(&mut self, row: &Row<'_>, host: &mut dyn Host) -> Result<()> {
        if self.hashes.is_empty() {
            self.state.span.start = row.key.to_vec();
        }
        if !self.rows.push(row, self.body_max) {
            self.end_block(host)?;
            self.separator.clear();
            self.separator
                .extend_from_slice(&row.key[..=shared_len(self.rows.last_key(), row.key)]);
            self.rows.push(row, self.body_max);
        }
        self.hashes.push(filter_hash(row.key));
        self.state.deletes += u32::from(row.value.is_none());
        let bytes = row.key.len() + row.value.map_or(0, <[u8]>::len) + 1;
        self.row_bytes += bytes as u64;
        if row.expires_ms != 0 {
            self.expiries.push((row.expires_ms, bytes as u32));
        }
        Ok(())
    }

    /// Notes whether the last row came from a cached block. A block with mostly such rows is cached.
    #[inline]
    pub(crate) fn note_origin(&mut self, is_cached: bool) {
        self.cached_rows += if is_cached { 1 } else { -1 };
    }

    #[inline(never)]
    fn end_block(&mut self, host: &mut dyn Host) -> Result<()> {
        let (body, offset) = (self.rows.body(), self.offset());
        if (std::mem::take(&mut self.cached_rows) > 0 || self.style.caches) && host.has_readers() {
            self.home.blocks.fill((self.state.generation, self.index.blocks()), body);
            self.cached_end = self.index.blocks() as u32 + 1;
        }
        let packed = self.style.compresses.then(|| slotcask_cask::compress(body)).flatten();
        let (kind, body) =
            packed.as_deref().map_or((BlockKind::Rows, body), |it| (BlockKind::PackedRows, it));
        let end = offset as usize + LayerBlockHeader::SIZE + body.len();
        let gap = end.next_multiple_of(BLOCK_SIZE) - end;
        let padding = if gap <= PADDING_MAX && !self.style.compresses { gap as u16 } else { 0 };
        self.block.clear();
        encode_block((self.seed, offset), kind, body, padding, &mut self.block);
        self.append_block(host)?;
        self.index.push(&self.separator, self.offset() as u32);
        self.rows.clear();
        self.plan_block();
        Ok(())
    }

    fn append_block(&mut self, host: &mut dyn Host) -> Result<()> {
        let mut done = 0;
        while done < self.block.len() {
            if self.buf.len() == self.buf.capacity() {
                self.write(self.home.may_start_thread(), host)?;
            }
            let at = self.buf.len();
            let len = (self.block.len() - done).min(self.buf.capacity() - at);
            self.buf.set_len(at + len);
            self.buf[at..].copy_from_slice(&self.block[done..done + len]);
            done += len;
        }
        Ok(())
    }

    /// Waits for the previous write, and returns its buffer.
    fn await_write(&mut self) -> Result<Option<AlignedBuf>> {
        let done = self.errand.finish().map(|(buf, written)| written.map(|()| buf));
        Ok(done.transpose()?)
    }

    /// Begins to write the buffer.
    fn write(&mut self, may_start_thread: bool, host: &mut dyn Host) -> Result<()> {
        let spare = self.await_write()?;
        let file = self.file.clone().filter(|_| host.goes_on()).ok_or(LargeError::Cancelled)?;
        let (offset, end) = (self.written, self.offset());
        with_room(host, end - offset, || file.allocate(end))?;
        let mut next = spare.unwrap_or_else(|| AlignedBuf::on_huge_pages(self.buf.capacity()));
        next.set_len(0);
        let buf = std::mem::replace(&mut self.buf, next);
        self.home.counters.bytes_written.fetch_add(end - offset, Relaxed);
        self.written = end;
        self.errand.begin(may_start_thread, move || {
            let written = file.write_at(offset, &buf);
            (buf, written)
        });
        Ok(())
    }

    /// Leaves the file to the next opening.
    pub(crate) fn abandon(mut self) {
        self.file = None;
    }

    /// Completes and syncs a file that has rows or range marks. The caller syncs the directory.
    pub(crate) fn finish(mut self, marks: Vec<KeySpan>, host: &mut dyn Host) -> Result<Piece> {
        if self.hashes.is_empty() {
            self.state.span = marks.first().cloned().unwrap_or_default();
        } else {
            self.end_block(host)?;
            self.state.span.end = Some(successor(self.rows.last_key()));
        }
        marks.first().into_iter().chain(marks.last()).for_each(|mark| self.state.span.widen(mark));
        (self.state.rows, self.state.marks) = (self.hashes.len() as u32, marks.len() as u32);
        self.index.marks = marks;
        self.state.first_expiry_ms = self.expiries.iter().map(|(at, _)| *at).min().unwrap_or(0);
        self.state.half_expired_ms = time_beyond(&mut self.expiries, self.row_bytes / 2);
        let bits = if self.style.is_oldest { FILTER_BITS.0 } else { FILTER_BITS.1 };
        let (filter, offset) = (Filter::build(&self.hashes, bits), self.offset());
        self.block.clear();
        encode_block(
            (self.seed, offset),
            BlockKind::Index,
            &self.index.encode(),
            0,
            &mut self.block,
        );
        let filter_offset = offset as usize + self.block.len();
        let end = filter_offset + LayerBlockHeader::SIZE + filter.body().len();
        let size = end.next_multiple_of(BLOCK_SIZE);
        let place = (self.seed, filter_offset as u64);
        encode_block(place, BlockKind::Filter, filter.body(), (size - end) as u16, &mut self.block);
        self.append_block(host)?;
        self.write(false, host)?;
        self.await_write()?;
        if let Some(file) = self.file.as_ref().filter(|_| !mutants::active("listed_before_sync")) {
            file.sync()?;
        }
        let mut state = std::mem::take(&mut self.state);
        (state.index_offset, state.filter_offset, state.size) =
            (offset as u32, filter_offset as u32, size as u32);
        self.file = None;
        let file = LayerFile::cached(&self.home, &state, self.cached_end);
        file.keep_index(std::mem::take(&mut self.index));
        if !self.style.is_oldest {
            file.keep_filter(Kept::Filter, || Ok(filter))?;
        }
        Ok(Piece { state, file })
    }
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        if self.file.take().is_some() {
            self.errand.finish();
            LayerFile::cached(&self.home, &self.state, self.cached_end).discard();
        }
    }
}
