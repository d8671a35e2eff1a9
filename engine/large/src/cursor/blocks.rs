//! Reads the blocks of a layer in order. Each read is larger than the previous one, and once they
//! have their full size, another thread reads ahead. The first blocks of a range go through the cache.

use super::batch::Batch;
use crate::errand::Errand;
use crate::error::{LargeError, Result};
use crate::file::{LayerFile, READ_MAX, Window};
use crate::layers::{Layer, Piece};
use crate::memory::Charged;
use slotcask_format::layer::LayerBlockHeader;
use slotcask_format::layer::index::Index;
use slotcask_format::span::KeySpan;
use slotcask_io::AlignedBuf;
use std::ops::Range;
use std::sync::Arc;

/// Bytes of the first read, and of the first read of a long scan.
const READ_MIN: u64 = 4 << 10;
const READ_FAR: u64 = 256 << 10;
/// Number of blocks in each layer for which a range uses and fills the cache.
const SHORT_BLOCKS: u32 = 128;

/// The part of a file that remains to be read.
struct Unread {
    file: Arc<LayerFile>,
    index: Arc<Charged<Index>>,
    /// The keys that count.
    span: KeySpan,
    /// The blocks that can have such keys, and those of them that remain.
    all: Range<usize>,
    blocks: Range<usize>,
}

/// Generation of a file, and some of its blocks.
type Blocks = (u64, Range<usize>);

/// The direction of a read, and the bytes that it takes if it has several blocks.
#[derive(Clone, Copy)]
struct Stride {
    descending: bool,
    bytes: u64,
}

impl Unread {
    /// The part of a file with keys of `rest`.
    fn of(piece: &Piece, rest: &KeySpan) -> Result<Self> {
        let (file, index, mut span) = (Arc::clone(&piece.file), piece.file.index()?, rest.clone());
        span.clip(&piece.state.span);
        let all = index.value.blocks_of(&span);
        Ok(Self { file, index, span, blocks: all.clone(), all })
    }

    /// The first blocks of `blocks`, in the direction of the scan, that fill a read.
    fn plan(&self, blocks: Range<usize>, stride: Stride) -> Range<usize> {
        let part = |count: usize| match stride.descending {
            true => blocks.end - count..blocks.end,
            false => blocks.start..blocks.start + count,
        };
        let fits = |count: &usize| {
            let bytes = extent_of(&self.index.value, &part(*count));
            bytes.end - bytes.start <= stride.bytes
        };
        part((2..=blocks.len()).take_while(fits).last().unwrap_or(1))
    }
}

/// The bytes of a file that some blocks take.
fn extent_of(index: &Index, blocks: &Range<usize>) -> Range<u64> {
    index.extent(blocks.start).start..index.extent(blocks.end - 1).end
}

fn read(
    (file, index): (&LayerFile, &Index),
    blocks: Range<usize>,
    spare: Option<AlignedBuf>,
) -> Result<(Blocks, Window)> {
    let window = file.read(extent_of(index, &blocks), spare)?;
    Ok(((file.generation, blocks), window))
}

/// The first file with keys of `rest`, in the direction of the scan.
fn next_piece<'a>(layer: &'a Layer, rest: &KeySpan, descending: bool) -> Option<&'a Piece> {
    let pieces = if rest.is_empty() { &[] } else { layer.within(rest) };
    if descending { pieces.last() } else { pieces.first() }
}

pub(super) struct BlockReader {
    descending: bool,
    unread: Option<Unread>,
    window: Option<(Blocks, Window)>,
    /// The blocks that `errand` reads, if they are of the current file.
    ahead: Option<Blocks>,
    errand: Errand<Result<(Blocks, Window)>>,
    read_size: u64,
    /// Number of further blocks that go through the cache.
    short_left: u32,
    /// The body of the current block, if it came from the cache.
    cached: Option<Arc<[u8]>>,
    /// The reader belongs to a merge, which caches its copies of cached rows.
    is_merging: bool,
    /// In a merge: the cache has the current block.
    pub is_wanted: bool,
}

impl BlockReader {
    pub(super) const fn new(descending: bool) -> Self {
        Self {
            descending,
            unread: None,
            window: None,
            ahead: None,
            errand: Errand::new(),
            read_size: READ_MIN,
            short_left: 0,
            cached: None,
            is_merging: false,
            is_wanted: false,
        }
    }

    pub(super) const fn read_far(&mut self) {
        (self.read_size, self.short_left, self.is_merging) = (READ_FAR, 0, true);
    }

    pub(super) const fn use_cache(&mut self) {
        self.short_left = SHORT_BLOCKS;
    }

    /// Forgets the position, but not the blocks that were read.
    pub(super) fn restart(&mut self) {
        self.unread = None;
    }

    /// The bytes that hold the values of an uncompressed block.
    #[inline(always)]
    pub(super) fn bytes(&self) -> &[u8] {
        match &self.cached {
            Some(body) => body,
            None => self.window.as_ref().map_or(&[], |(_, window)| &window.buf),
        }
    }

    /// Decodes the next block with keys of `rest`, in ascending order. Returns whether its values
    /// lie in `unpacked`, or `None` at the end. Removes the keys of finished files from `rest`.
    pub(super) fn next(
        &mut self,
        (layer, rest): (&Layer, &mut KeySpan),
        batch: &mut Batch,
        unpacked: &mut Vec<u8>,
    ) -> Result<Option<bool>> {
        let mut unread = loop {
            match self.unread.take() {
                Some(unread) if !unread.blocks.is_empty() => break unread,
                Some(done) => pass(rest, &done.span, self.descending),
                None => {}
            }
            let Some(piece) = next_piece(layer, rest, self.descending) else { return Ok(None) };
            self.unread = Some(Unread::of(piece, rest)?);
        };
        let number = if self.descending { unread.blocks.end - 1 } else { unread.blocks.start };
        let (file, extent) = (&unread.file, unread.index.value.extent(number));
        let is_short = self.short_left > 0;
        self.short_left -= u32::from(is_short);
        self.cached = is_short.then(|| file.home.blocks.get((file.generation, number))).flatten();
        self.is_wanted = self.is_merging && file.is_cached(number);
        let (body, base) = match &self.cached {
            Some(body) => (Some(&**body), 0),
            None => {
                let window = self.window_with((layer, rest), (&unread, number))?;
                let body = file.rows(extent.start, window.bytes(&extent), unpacked)?;
                if is_short {
                    file.offer(number, body.unwrap_or(unpacked));
                }
                (body, body.map_or(0, |_| window.place(&extent).start + LayerBlockHeader::SIZE))
            }
        };
        let decoded = batch.decode(body.unwrap_or(unpacked), base);
        decoded.map_err(|reason| file.corrupt(extent.start, reason))?;
        if !batch.belongs_to(&unread.index.value, number) {
            return Err(file.corrupt(extent.start, "a key is out of order"));
        }
        let is_unpacked = body.is_none();
        if number + 1 == unread.all.end {
            batch.entries.truncate(batch.count_while(|key| unread.span.ends_after(key)));
        }
        if number == unread.all.start {
            batch.entries.drain(..batch.count_while(|key| key < unread.span.start.as_slice()));
        }
        if self.descending {
            unread.blocks.end -= 1
        } else {
            unread.blocks.start += 1
        }
        self.unread = Some(unread);
        Ok(Some(is_unpacked))
    }

    /// The window with the next block of `unread`, whose number this is.
    #[inline]
    fn window_with(
        &mut self,
        (layer, rest): (&Layer, &KeySpan),
        (unread, number): (&Unread, usize),
    ) -> Result<&Window> {
        let has_it =
            |(file, blocks): &Blocks| *file == unread.file.generation && blocks.contains(&number);
        let (blocks, window) = match self.window.take() {
            Some((blocks, window)) if has_it(&blocks) => (blocks, window),
            used => {
                let mut spare = used.map(|(_, window)| window.buf);
                self.ahead = None;
                // An error of reading ahead may concern later blocks only.
                let ahead = self.errand.finish().and_then(Result::ok);
                let (blocks, window) = match ahead.filter(|(blocks, _)| has_it(blocks)) {
                    Some(ahead) => ahead,
                    None => {
                        let blocks = unread.plan(unread.blocks.clone(), self.stride());
                        read((&unread.file, &unread.index.value), blocks, spare.take())?
                    }
                };
                if self.read_size == READ_MAX && unread.file.home.may_start_thread() {
                    self.read_ahead((layer, rest), (unread, &blocks.1), spare);
                }
                self.read_size = (4 * self.read_size).min(READ_MAX);
                (blocks, window)
            }
        };
        Ok(&self.window.insert((blocks, window)).1)
    }

    const fn stride(&self) -> Stride {
        Stride { descending: self.descending, bytes: self.read_size }
    }

    /// Begins to read the blocks behind `current`, which may be the first ones of the next file.
    fn read_ahead(
        &mut self,
        (layer, rest): (&Layer, &KeySpan),
        (unread, current): (&Unread, &Range<usize>),
        spare: Option<AlignedBuf>,
    ) {
        let stride = self.stride();
        let behind = match self.descending {
            true => unread.blocks.start..current.start,
            false => current.end..unread.blocks.end,
        };
        if !behind.is_empty() {
            let (file, index) = (Arc::clone(&unread.file), Arc::clone(&unread.index));
            let blocks = unread.plan(behind, stride);
            self.ahead = Some((file.generation, blocks.clone()));
            return self.errand.begin(true, move || read((&file, &index.value), blocks, spare));
        }
        let mut rest = rest.clone();
        pass(&mut rest, &unread.span, self.descending);
        let Some(piece) = next_piece(layer, &rest, self.descending).cloned() else { return };
        self.errand.begin(true, move || {
            let next = Unread::of(&piece, &rest)?;
            if next.blocks.is_empty() {
                return Err(LargeError::Cancelled);
            }
            read((&next.file, &next.index.value), next.plan(next.blocks.clone(), stride), spare)
        });
    }

    /// Makes the reads small again after a jump beyond the blocks that were read.
    pub(super) fn note_jump(&mut self, key: Option<&[u8]>) {
        let block =
            self.unread.as_ref().zip(key).and_then(|(it, key)| it.index.value.block_of(key));
        let is_near = |blocks: &Blocks| {
            block.is_some_and(|block| blocks.1.start <= block + 1 && block <= blocks.1.end)
        };
        if !self.window.iter().map(|(blocks, _)| blocks).chain(&self.ahead).any(is_near) {
            self.read_size = READ_MIN;
        }
    }
}

/// Removes from `rest` all keys up to the far end of `done`.
pub(super) fn pass(rest: &mut KeySpan, done: &KeySpan, descending: bool) {
    let beyond = match (descending, &done.end) {
        (true, _) => KeySpan { start: Vec::new(), end: Some(done.start.clone()) },
        (false, Some(end)) => KeySpan { start: end.clone(), end: None },
        (false, None) => KeySpan { start: Vec::new(), end: Some(Vec::new()) },
    };
    rest.clip(&beyond);
}
