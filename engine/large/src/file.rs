//! Reads one layer file. Its descriptor and index are loaded at their first use, its filter after
//! some misses.

use crate::error::{LargeError, Result};
use crate::home::Home;
use crate::memory::{Charged, Kept};
use parking_lot::RwLock;
use slotcask_format::layer::filter::Filter;
use slotcask_format::layer::index::Index;
use slotcask_format::layer::state::FileState;
use slotcask_format::layer::{Block, BlockKind, decode_block, layer_seed};
use slotcask_format::{BLOCK_SIZE, Reason, Seed};
use slotcask_io::{AlignedBuf, BiasedLock, File, IoError, IoErrorKind, OpenMode, check_memory};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// A file loads its filter once more than this many gets have found nothing in it. A filter takes
/// as long to read as many blocks, which a program with one get would not win back.
const MISSES_BEFORE_FILTER: u32 = 1;
/// The same for the oldest layer, where most gets find their key.
const MISSES_BEFORE_LAST_FILTER: u32 = 8;
/// Reads of this size ask first whether the process may allocate them.
const CHECKED_FROM: usize = 3 << 19;
/// Reads of this size go into a huge page. The device then fills one range of memory instead of
/// hundreds, which a virtual disk does several times faster.
const HUGE_FROM: usize = 512 << 10;
const HUGE_PAGE: usize = 2 << 20;
/// The most bytes that fit one huge page, wherever they begin in a block of the disk.
pub(crate) const READ_MAX: u64 = (HUGE_PAGE - BLOCK_SIZE) as u64;

/// The body of a block of rows, and the offset of the block.
type Body = (Arc<[u8]>, u64);

#[derive(Debug)]
enum Handle {
    Closed,
    Open(Arc<dyn File>),
    Revoked,
    /// The store was closed.
    Released,
}

/// Whole blocks of the disk from a file.
#[derive(Debug)]
pub(crate) struct Window {
    start: u64,
    pub buf: AlignedBuf,
}

impl Window {
    /// Where bytes of the file lie in the buffer.
    #[inline]
    pub(crate) const fn place(&self, extent: &Range<u64>) -> Range<usize> {
        (extent.start - self.start) as usize..(extent.end - self.start) as usize
    }

    pub(crate) fn bytes(&self, extent: &Range<u64>) -> &[u8] {
        &self.buf[self.place(extent)]
    }
}

/// Verifies a block of which `bytes` are all. If it seems longer, its length is damaged.
#[inline]
fn whole_block(place: (Seed, u64), bytes: &[u8]) -> std::result::Result<Block<'_>, Reason> {
    decode_block(place, bytes).map_err(|reason| match reason {
        Reason::Short { .. } => Reason::Checksum { what: "block of a layer" },
        reason => reason,
    })
}

/// A layer file that is complete.
#[derive(Debug)]
pub struct LayerFile {
    /// Generation of the file.
    pub generation: u64,
    /// Size in bytes.
    pub size: u64,
    pub(crate) home: Arc<Home>,
    pub(crate) seed: Seed,
    index_at: Range<u64>,
    handle: RwLock<Handle>,
    index: BiasedLock<Option<Arc<Charged<Index>>>>,
    filter: BiasedLock<Option<Arc<Charged<Filter>>>>,
    misses: AtomicU32,
    /// No block from this number on is in the cache.
    cached_end: AtomicU32,
}

impl Drop for LayerFile {
    fn drop(&mut self) {
        // The cache of a closed store goes as a whole.
        if !matches!(self.handle.get_mut(), Handle::Released) {
            self.home.blocks.forget(self.generation, *self.cached_end.get_mut() as usize);
        }
    }
}

impl LayerFile {
    /// Touches no file.
    #[must_use]
    pub fn new(home: &Arc<Home>, state: &FileState) -> Arc<Self> {
        Self::cached(home, state, 0)
    }

    /// As [`LayerFile::new`], for a file whose writer may have cached its first `blocks` blocks.
    pub(crate) fn cached(home: &Arc<Home>, state: &FileState, blocks: u32) -> Arc<Self> {
        Arc::new(Self {
            generation: state.generation,
            size: state.size.into(),
            home: Arc::clone(home),
            seed: layer_seed(home.settings.store, home.settings.shard, state.generation),
            index_at: state.index_offset.into()..state.filter_offset.into(),
            handle: RwLock::new(Handle::Closed),
            index: BiasedLock::default(),
            filter: BiasedLock::default(),
            misses: AtomicU32::new(0),
            cached_end: AtomicU32::new(blocks),
        })
    }

    /// Deletes the file. Readers that still need it get [`LargeError::Revoked`].
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn remove(&self) -> Result<()> {
        *self.handle.write() = Handle::Revoked;
        match self.home.settings.env.disk.remove(&self.home.path(self.generation)) {
            Err(error) if error.kind != IoErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Closes the descriptor, and frees the index and the filter. Reads then get
    /// [`LargeError::Cancelled`].
    pub fn release(&self) {
        *self.handle.write() = Handle::Released;
        [Kept::Index, Kept::Filter].into_iter().for_each(|kind| self.unload(kind));
    }

    /// Deletes a file that no manifest lists, or leaves that to the next opening.
    pub fn discard(&self) {
        if let Err(error) = self.remove() {
            tracing::warn!(%error, "could not remove a layer file; the next opening removes it");
        }
    }

    #[cold]
    pub(crate) fn corrupt(&self, offset: u64, reason: impl ToString) -> LargeError {
        self.home.counters.damaged.fetch_add(1, Relaxed);
        LargeError::Corrupt {
            path: self.home.path(self.generation),
            offset,
            reason: reason.to_string(),
        }
    }

    #[cold]
    fn failed(&self, offset: u64, error: IoError) -> LargeError {
        match error.kind {
            _ if matches!(*self.handle.read(), Handle::Revoked) => LargeError::Revoked,
            IoErrorKind::NotFound => {
                self.corrupt(0, "the manifest lists this file, but it is missing")
            }
            IoErrorKind::UnexpectedEof => self.corrupt(offset, "the file has lost its end"),
            _ => error.into(),
        }
    }

    fn open(&self) -> Result<Arc<dyn File>> {
        match &*self.handle.read() {
            Handle::Open(file) => return Ok(Arc::clone(file)),
            Handle::Revoked => return Err(LargeError::Revoked),
            Handle::Released => return Err(LargeError::Cancelled),
            Handle::Closed => {}
        }
        let opened =
            self.home.settings.env.disk.open(&self.home.path(self.generation), OpenMode::Pooled);
        let file = opened.map_err(|error| self.failed(0, error))?;
        let mut handle = self.handle.write();
        if matches!(*handle, Handle::Closed) {
            *handle = Handle::Open(Arc::clone(&file));
        }
        Ok(file)
    }

    /// Reads the blocks of the disk that hold `extent`. Uses `spare` if it is large enough.
    pub(crate) fn read(&self, extent: Range<u64>, spare: Option<AlignedBuf>) -> Result<Window> {
        let start = extent.start - extent.start % BLOCK_SIZE as u64;
        let len = ((extent.end - start) as usize).next_multiple_of(BLOCK_SIZE);
        let mut buf = match spare.filter(|spare| spare.capacity() >= len) {
            Some(spare) => spare,
            None => {
                if len >= CHECKED_FROM {
                    check_memory("a block of a large table", 2 * len as u64)?;
                }
                if len >= HUGE_FROM {
                    AlignedBuf::on_huge_pages(len.max(HUGE_PAGE))
                } else {
                    // The next window of a scan may be a little longer.
                    AlignedBuf::with_capacity(len + len / 16 / BLOCK_SIZE * BLOCK_SIZE)
                }
            }
        };
        buf.set_len(len);
        self.home.counters.reads.fetch_add(1, Relaxed);
        let read = self.open()?.read_part(start, &mut buf, extent);
        read.map_err(|error| self.failed(start, error))?;
        Ok(Window { start, buf })
    }

    /// Verifies a block of rows. Returns its body, or `None` after it has expanded the body into
    /// `unpacked`.
    #[inline]
    pub(crate) fn rows<'a>(
        &self,
        offset: u64,
        bytes: &'a [u8],
        unpacked: &mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>> {
        let body = whole_block((self.seed, offset), bytes).and_then(|block| match block.kind {
            _ if block.size != bytes.len() => {
                let (expected, found) = (bytes.len() as u64, block.size as u64);
                Err(Reason::Mismatch { what: "bytes of a block", expected, found })
            }
            BlockKind::Rows => Ok(Some(block.body)),
            BlockKind::PackedRows => {
                unpacked.clear();
                slotcask_cask::decompress(block.body, unpacked).map(|()| None)
            }
            kind => Err(Reason::Unknown { what: "kind of a block of rows", found: kind as u64 }),
        });
        body.map_err(|reason| self.corrupt(offset, reason))
    }

    fn section<T>(
        &self,
        (extent, kind): (Range<u64>, BlockKind),
        decode: impl FnOnce(&[u8]) -> std::result::Result<T, Reason>,
    ) -> Result<T> {
        let window = self.read(extent.clone(), None)?;
        let block = whole_block((self.seed, extent.start), window.bytes(&extent));
        let section = block.and_then(|block| match block.kind {
            found if found == kind => decode(block.body),
            found => Err(Reason::Mismatch {
                what: "kind of block",
                expected: kind as u64,
                found: found as u64,
            }),
        });
        section.map_err(|reason| self.corrupt(extent.start, reason))
    }

    pub(crate) fn read_index(&self) -> Result<Index> {
        let at = self.index_at.clone();
        self.section((at, BlockKind::Index), |body| Index::decode(body, self.index_at.start))
    }

    pub(crate) fn read_filter(&self) -> Result<Filter> {
        self.section((self.index_at.end..self.size, BlockKind::Filter), Filter::decode)
    }

    pub(crate) fn index(self: &Arc<Self>) -> Result<Arc<Charged<Index>>> {
        let loaded = self.index.read().clone();
        loaded.map_or_else(|| Ok(self.keep_index(self.read_index()?)), Ok)
    }

    /// Passes the index to `f`, without counting a reference to it. If it is not in memory and `may_read` is false,
    /// returns `Err(None)`.
    #[inline]
    pub(crate) fn with_index<T>(
        self: &Arc<Self>,
        may_read: bool,
        f: impl FnOnce(&Index) -> T,
    ) -> std::result::Result<T, Option<LargeError>> {
        if let Some(index) = &*self.index.read() {
            return Ok(f(&index.value));
        }
        if may_read { Ok(f(&self.index()?.value)) } else { Err(None) }
    }

    pub(crate) fn keep_index(self: &Arc<Self>, mut index: Index) -> Arc<Charged<Index>> {
        let (memory, bytes) = (&self.home.memory, index.shrink() as u64);
        memory.make_room(Kept::Index, bytes);
        let index = memory.charge((self, Kept::Index), index, bytes);
        Arc::clone(self.index.write().get_or_insert(index))
    }

    /// Keeps the filter that `load` returns, if there is room for it.
    pub(crate) fn keep_filter(
        self: &Arc<Self>,
        kind: Kept,
        load: impl FnOnce() -> Result<Filter>,
    ) -> Result<()> {
        let (memory, bytes) = (&self.home.memory, self.size - self.index_at.end);
        if memory.make_room(kind, bytes) && check_memory("a filter", 4 * bytes).is_ok() {
            let filter = load()?;
            let bytes = filter.body().len() as u64;
            let filter = memory.charge((self, kind), filter, bytes);
            self.filter.write().get_or_insert(filter);
        }
        Ok(())
    }

    pub(crate) fn unload(&self, kind: Kept) {
        match kind {
            Kept::Index => drop(self.index.write().take()),
            Kept::Filter | Kept::LastFilter => drop(self.filter.write().take()),
        }
    }

    /// Bytes of the index and the filter in memory.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let index = self.index.read().as_ref().map_or(0, |it| it.bytes);
        index + self.filter.read().as_ref().map_or(0, |it| it.bytes)
    }

    /// Begins to fetch the memory that [`LayerFile::may_have`] needs.
    #[inline]
    pub(crate) fn prefetch_filter(&self, hash: u64) {
        if let Some(filter) = &*self.filter.read() {
            // A line of the filter may lie on two lines of the CPU's cache.
            let [first, .., last] = filter.value.line_of(hash);
            [first, last].into_iter().for_each(slotcask_io::prefetch);
        }
    }

    /// Returns false if the filter is in memory, and lacks the key with this hash.
    #[inline]
    pub(crate) fn may_have(&self, hash: u64) -> bool {
        self.filter.read().as_ref().is_none_or(|filter| filter.value.may_have(hash))
    }

    /// Notes that a get has read a block in vain, and loads the filter if that is due. Gets do not
    /// need the filter, so they go on without one that cannot be read.
    pub(crate) fn note_miss(self: &Arc<Self>, is_oldest: bool) {
        if self.filter.read().is_some() {
            return;
        }
        let misses = self.misses.fetch_add(1, Relaxed);
        let (kind, first) = if is_oldest {
            (Kept::LastFilter, MISSES_BEFORE_LAST_FILTER)
        } else {
            (Kept::Filter, MISSES_BEFORE_FILTER)
        };
        // The pause keeps a damaged or displaced filter from being read by every get.
        if misses % 256 == first
            && let Err(error) = self.keep_filter(kind, || self.read_filter())
            && misses == first
        {
            tracing::warn!(%error, "could not load a filter; gets read more blocks");
        }
    }

    /// The body of the block that can have `key`, and its offset; `None` in a file without rows. If
    /// the cache lacks it and `may_read` is false, returns `Err(None)`.
    pub(crate) fn block(
        self: &Arc<Self>,
        key: &[u8],
        may_read: bool,
    ) -> std::result::Result<Option<Body>, Option<LargeError>> {
        let find = |index: &Index| index.block_of(key).map(|number| (number, index.extent(number)));
        let Some((number, extent)) = self.with_index(may_read, find)? else { return Ok(None) };
        if let Some(body) = self.home.blocks.get((self.generation, number)) {
            return Ok(Some((body, extent.start)));
        }
        if !may_read {
            return Err(None);
        }
        let (window, mut unpacked) = (self.read(extent.clone(), None)?, Vec::new());
        let body = self.rows(extent.start, window.bytes(&extent), &mut unpacked)?;
        Ok(Some((self.offer(number, body.unwrap_or(&unpacked)), extent.start)))
    }

    /// Offers the verified body of a block to the cache, and returns it.
    pub(crate) fn offer(&self, number: usize, body: &[u8]) -> Arc<[u8]> {
        let body = Arc::from(body);
        self.cached_end.fetch_max(number as u32 + 1, Relaxed);
        self.home.blocks.offer((self.generation, number), &body);
        body
    }

    /// Returns whether the cache has a block.
    #[inline]
    pub(crate) fn is_cached(&self, number: usize) -> bool {
        number < self.cached_end.load(Relaxed) as usize
            && self.home.blocks.has((self.generation, number))
    }
}
