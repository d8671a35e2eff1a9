//! Reads the blocks of a layer in order. Each read is larger than the previous one, and once they
//! have their full size, another thread reads ahead.

use super::batch::Batch;
use crate::errand::Errand;
use crate::error::Result;
use crate::file::{LayerFile, Window};
use crate::layers::Layer;
use crate::memory::Charged;
use slotcask_format::layer::LayerBlockHeader;
use slotcask_format::layer::index::Index;
use slotcask_format::span::KeySpan;
use std::ops::Range;
use std::sync::Arc;

/// Bytes of the first read, of the first read of a long scan, and of the largest one.
const READ_MIN: u64 = 4 << 10;
const READ_FAR: u64 = 256 << 10;
const READ_MAX: u64 = 2 << 20;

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

pub(super) struct BlockReader {
    descending: bool,
    unread: Option<Unread>,
    window: Option<(Blocks, Window)>,
    /// The blocks that `errand` reads.
    ahead: Option<Blocks>,
    errand: Errand<Result<Window>>,
    read_size: u64,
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
        }
    }

    pub(super) const fn read_far(&mut self) {
        self.read_size = READ_FAR;
    }

    /// Forgets the position, but not the blocks that were read.
    pub(super) fn restart(&mut self) {
        self.unread = None;
    }

    /// The bytes that hold the values of an uncompressed block.
    #[inline(always)]
    pub(super) fn bytes(&self) -> &[u8] {
        self.window.as_ref().map_or(&[], |(_, window)| &window.buf)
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
            let pieces = if rest.is_empty() { &[] } else { layer.within(rest) };
            let next = if self.descending { pieces.last() } else { pieces.first() };
            let Some(piece) = next else { return Ok(None) };
            let (file, index, mut span) =
                (Arc::clone(&piece.file), piece.file.index()?, rest.clone());
            span.clip(&piece.state.span);
            let all = index.value.blocks_of(&span);
            self.unread = Some(Unread { file, index, span, blocks: all.clone(), all });
        };
        let number = if self.descending { unread.blocks.end - 1 } else { unread.blocks.start };
        let (file, extent) = (&unread.file, unread.index.value.extent(number));
        let window = self.window_with(&unread, number)?;
        let body = file.rows(extent.start, window.bytes(&extent), unpacked)?;
        let base = body.map_or(0, |_| window.place(&extent).start + LayerBlockHeader::SIZE);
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

    /// The first blocks of `blocks`, in the direction of the scan, that fill a read.
    fn plan(&self, index: &Index, blocks: Range<usize>) -> (Range<usize>, Range<u64>) {
        let extent =
            |part: &Range<usize>| index.extent(part.start).start..index.extent(part.end - 1).end;
        let part = |count: usize| match self.descending {
            true => blocks.end - count..blocks.end,
            false => blocks.start..blocks.start + count,
        };
        let fits = |count: &usize| {
            let bytes = extent(&part(*count));
            bytes.end - bytes.start <= self.read_size
        };
        let part = part((2..=blocks.len()).take_while(fits).last().unwrap_or(1));
        let bytes = extent(&part);
        (part, bytes)
    }

    #[inline]
    fn window_with(&mut self, unread: &Unread, number: usize) -> Result<&Window> {
        let has_it =
            |(file, blocks): &Blocks| *file == unread.file.generation && blocks.contains(&number);
        let (blocks, window) = match self.window.take() {
            Some((blocks, window)) if has_it(&blocks) => (blocks, window),
            used => {
                let mut spare = used.map(|(_, window)| window.buf);
                // An error of reading ahead may concern later blocks only.
                let ahead = self.ahead.take().zip(self.errand.finish().and_then(Result::ok));
                let (blocks, window) = match ahead.filter(|(blocks, _)| has_it(blocks)) {
                    Some(ahead) => ahead,
                    None => {
                        let (blocks, extent) =
                            self.plan(&unread.index.value, unread.blocks.clone());
                        ((unread.file.generation, blocks), unread.file.read(extent, spare.take())?)
                    }
                };
                let rest = match self.descending {
                    true => unread.blocks.start..blocks.1.start,
                    false => blocks.1.end..unread.blocks.end,
                };
                if self.read_size == READ_MAX
                    && !rest.is_empty()
                    && unread.file.home.may_start_thread()
                {
                    let (file, (next, extent)) =
                        (Arc::clone(&unread.file), self.plan(&unread.index.value, rest));
                    self.ahead = Some((file.generation, next));
                    self.errand.begin(true, move || file.read(extent, spare));
                }
                self.read_size = (4 * self.read_size).min(READ_MAX);
                (blocks, window)
            }
        };
        Ok(&self.window.insert((blocks, window)).1)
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
