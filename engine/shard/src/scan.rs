//! Range scans: merges the sorted keys of a table from all shards.

mod emptiness;
mod sources;
mod together;

pub use sources::{PastShards, Sorted, Sources};
pub use together::Writers;

pub(crate) use sources::Source;

use crate::scan_lengths::GUESS_FIRST;
use slotcask_cask::Moment;
use slotcask_format::mutants;
use slotcask_ordered::{Chunk, CopiedRow, Direction, Wanted, word_of};
use std::cell::Cell;
use std::mem::take;
use std::ops::Bound;

/// Each of several shards contributes at least this many keys to the first chunk.
const CHUNK_FEWEST: usize = 4;
/// Size of the second chunk of keys from a shard, and the maximum size. Copying a leaf costs little
/// more than finding it.
const CHUNK_NEXT: usize = 64;
const CHUNK_MAX: usize = 512;
/// Maximum chunk size when values are copied as well.
const CHUNK_WITH_VALUES_MAX: usize = 128;
/// A scan that has passed this many keys counts as long. A long scan does not evict cached values to make room for the
/// values that it reads.
const SHORT_MAX: usize = 200;
/// Minimum and maximum number of keys to merge at once, after the expected ones.
const MERGED_FIRST: usize = 16;
const MERGED_MAX: usize = 256;
/// A thread keeps the buffers of this many scans for its next ones, each with at most this many bytes of chunks.
const SPARE_SCANS: usize = 2;
const SPARE_BYTES: usize = 192 << 10;

/// The `streams` and `merged` of a cursor.
type Buffers = (Vec<Stream>, Vec<(u32, u32)>);

thread_local! {
    static SPARE: [Cell<Option<Buffers>>; SPARE_SCANS] = const { [const { Cell::new(None) }; SPARE_SCANS] };
}

/// The keys of a shard, copied in chunks.
#[derive(Debug, Default)]
struct Stream {
    shard: usize,
    /// The keys from `low` to `high` have not been merged yet.
    chunk: Chunk,
    moment: Moment,
    low: usize,
    high: usize,
    /// False after the last key, and before the first merge.
    has_more: bool,
    /// In a scan that refills its streams together: [`Sources::changes`] before the copy, and the size of the next one.
    changes: Option<u64>,
    next_len: usize,
}

/// A key that a scan has found.
#[derive(Debug, Clone, Copy)]
pub struct Hit<'a> {
    /// Shard of the key.
    pub shard: usize,
    /// The key.
    pub key: &'a [u8],
    /// Slot in a fixed table.
    pub slot: Option<u32>,
}

/// A row of a cask table that the scan has copied from its page.
#[derive(Debug, Clone, Copy)]
pub struct Copied {
    /// The row. It is empty for a key that was removed since a snapshot.
    pub row: CopiedRow,
    /// The state of the table before the copy.
    pub moment: Moment,
}

/// The current key of a scan, with all that was copied from its page.
#[derive(Debug, Clone, Copy)]
pub struct Current<'a> {
    /// Shard of the key.
    pub shard: usize,
    /// The key.
    pub key: &'a [u8],
    /// The row, as in [`Copied`].
    pub row: CopiedRow,
    /// The value, if it was copied.
    pub value: Option<&'a [u8]>,
    /// The state of the table before the copy.
    pub moment: Moment,
}

/// Position of a scan.
#[derive(Debug)]
pub struct Cursor {
    sources: Sources,
    streams: Vec<Stream>,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    direction: Direction,
    /// The next keys in order: indexes of the stream and of the key in its chunk.
    merged: Vec<(u32, u32)>,
    /// Index in `merged` of the current key, plus one.
    at: usize,
    /// Number of keys before those in `merged`.
    passed: usize,
    has_begun: bool,
    is_disturbed: bool,
    retries: emptiness::Retries,
    /// Values are copied from pages along with their keys.
    with_values: bool,
    /// Number of keys that the caller will probably read, and whether it has said so itself.
    expected: usize,
    is_told: bool,
    /// Number of keys to merge next.
    next: usize,
    /// Buffer for the comparison word of each stream's next key.
    words: Vec<u64>,
}

impl Cursor {
    /// Begins a scan of the keys between `from` and `to` in ascending order.
    pub fn new(sources: Sources, from: Bound<Vec<u8>>, to: Bound<Vec<u8>>) -> Self {
        Self::on(None, sources, from, to)
    }

    /// As [`Cursor::new`]. If all keys of the range lie on one `shard`, searches only that one.
    #[inline]
    pub fn on(
        shard: Option<usize>,
        sources: Sources,
        from: Bound<Vec<u8>>,
        to: Bound<Vec<u8>>,
    ) -> Self {
        let spare = SPARE.try_with(|spare| spare.iter().find_map(Cell::take));
        let (mut streams, merged) = spare.ok().flatten().unwrap_or_default();
        let shards = || sources.shards().filter(|it| shard.is_none_or(|shard| shard == *it));
        streams.resize_with(shard.map_or_else(|| shards().count(), |_| 1), Stream::default);
        streams.iter_mut().zip(shards()).for_each(|(stream, shard)| stream.shard = shard);
        Self {
            streams,
            sources,
            from,
            to,
            direction: Direction::Ascending,
            merged,
            at: 0,
            passed: 0,
            has_begun: false,
            is_disturbed: false,
            retries: emptiness::Retries::default(),
            with_values: false,
            expected: GUESS_FIRST,
            is_told: false,
            next: MERGED_FIRST,
            words: Vec::new(),
        }
    }

    /// Sets whether values that lie in pages are copied along with their keys, from the next chunk on.
    pub fn copy_values(&mut self, yes: bool) {
        self.with_values = yes;
    }

    /// Hints that the caller will read `count` more keys.
    pub fn expect(&mut self, count: usize) {
        (self.expected, self.is_told) = (self.returned().saturating_add(count), true);
    }

    /// Like [`Cursor::expect`], for a guess before the first key.
    pub fn guess(&mut self, count: usize) {
        self.expected = count;
    }

    /// Number of keys up to the current one.
    #[must_use]
    #[inline]
    pub const fn returned(&self) -> usize {
        self.passed + self.at
    }

    /// Number of keys that a guess should have named; `None` if the scan has not begun, or was told its length.
    #[must_use]
    #[inline]
    pub fn needed(&self) -> Option<usize> {
        // The end of a range is known only if a chunk is shorter than requested.
        let has_ended = self.merged.is_empty();
        let is_guessed = self.has_begun && !self.is_told;
        is_guessed.then(|| self.returned() + usize::from(has_ended))
    }

    /// Reverses the direction and restarts the scan.
    pub fn turn(&mut self) {
        self.direction = match self.direction {
            Direction::Ascending => Direction::Descending,
            Direction::Descending => Direction::Ascending,
        };
        self.restart();
    }

    /// Restarts the scan at the first key after `key`, in scan direction.
    pub fn skip_to(&mut self, key: &[u8]) {
        let is_inside = match self.direction {
            Direction::Ascending => self.from.as_ref().map(|from| from.as_slice() <= key),
            Direction::Descending => self.to.as_ref().map(|to| to.as_slice() >= key),
        };
        // A key before the start of the range must not extend the range.
        if let Bound::Included(false) | Bound::Excluded(false) = is_inside {
            return self.restart();
        }
        let behind = Bound::Excluded(key.to_vec());
        match self.direction {
            Direction::Ascending => self.from = behind,
            Direction::Descending => self.to = behind,
        }
        self.restart();
    }

    fn restart(&mut self) {
        self.merged.clear();
        (self.at, self.passed, self.has_begun, self.next) = (0, 0, false, MERGED_FIRST);
        self.is_disturbed = false;
        for stream in &mut self.streams {
            stream.chunk.clear();
            (stream.low, stream.high, stream.has_more, stream.changes) = (0, 0, false, None);
        }
    }

    /// Number of keys to copy from each shard next, after `last` keys; `last` is 0 at first.
    fn chunk_len(&self, last: usize) -> usize {
        let is_ascending = self.direction == Direction::Ascending;
        let is_bounded = *(if is_ascending { &self.to } else { &self.from }) != Bound::Unbounded;
        let max = if self.with_values { CHUNK_WITH_VALUES_MAX } else { CHUNK_MAX };
        let left = self.expected.saturating_sub(self.passed);
        // A bounded range is likely to be read to its end, and no key beyond the end is copied, so use a larger chunk.
        // Values are too expensive to copy speculatively.
        let len = match (last, self.streams.len()) {
            (0, _) if is_bounded && !self.with_values && !self.is_told => CHUNK_NEXT,
            _ if last > 0 && (left == 0 || !self.is_told) => {
                match is_bounded || !self.with_values {
                    true => (last * 4).max(CHUNK_NEXT),
                    false => (last * 2).max(GUESS_FIRST),
                }
            }
            (_, 1) => left,
            // With more shards, each shard contributes fewer of the keys.
            (_, shards) => left.min((left.saturating_mul(2) / (shards + 1)).max(CHUNK_FEWEST)),
        };
        len.clamp(1, max)
    }

    /// Returns whether the scan has passed `key`.
    pub fn is_behind(&self, key: &[u8]) -> bool {
        match self.direction {
            Direction::Ascending => self.key() > key,
            Direction::Descending => self.key() < key,
        }
    }

    /// Returns a scan of the same range, from the current key on.
    #[must_use]
    pub fn upcoming(&self) -> Self {
        let (sources, here) = (self.sources.clone(), Bound::Included(self.key().to_vec()));
        match self.direction {
            Direction::Ascending => Self::new(sources, here, self.to.clone()),
            Direction::Descending => {
                let mut cursor = Self::new(sources, self.from.clone(), here);
                cursor.turn();
                cursor
            }
        }
    }

    /// True if all keys that were copied have been returned.
    #[must_use]
    pub fn is_between_copies(&self) -> bool {
        self.at == self.merged.len() && self.streams.iter().any(|stream| stream.low == stream.high)
    }

    /// Returns true until the scan has passed about 200 keys.
    pub fn is_short(&self) -> bool {
        self.passed < SHORT_MAX
    }

    /// True if the scan has ended early; see [`Writers::Unstoppable`].
    #[must_use]
    #[inline]
    pub const fn is_disturbed(&self) -> bool {
        self.is_disturbed
    }

    /// Moves to the next key, with [`Writers::Ignored`]. Returns false at the end.
    #[inline]
    pub fn advance(&mut self) -> bool {
        self.advance_among(|| Writers::Ignored)
    }

    /// Moves to the next key. Returns false at the end.
    #[inline]
    pub fn advance_among<'a>(&mut self, writers: impl FnOnce() -> Writers<'a>) -> bool {
        if self.at == self.merged.len() {
            self.merge(writers());
            if self.merged.is_empty() {
                return false;
            }
        }
        self.at += 1;
        true
    }

    /// Moves to the next key and returns it with its value, if both are copied already and `is_valid`.
    #[inline(always)]
    pub fn advance_if(
        &mut self,
        is_valid: impl Fn(&Current<'_>) -> bool,
    ) -> Option<(&[u8], &[u8])> {
        let (stream, at) = *self.merged.get(self.at)?;
        let next = self.streams[stream as usize].current(at as usize);
        let value = next.value.filter(|_| is_valid(&next))?;
        self.at += 1;
        Some((next.key, value))
    }

    /// Returns the current key with its shard and slot.
    ///
    /// # Panics
    /// Panics if there is no current key.
    #[inline]
    pub fn hit(&self) -> Hit<'_> {
        self.hit_of(self.at - 1)
    }

    /// Returns the index of the current key's stream, and the key's index in that stream's chunk.
    ///
    /// # Panics
    /// Panics if there is no current key.
    #[inline]
    fn place(&self) -> (usize, usize) {
        let (stream, at) = self.merged[self.at - 1];
        (stream as usize, at as usize)
    }

    /// Returns the current key only.
    ///
    /// # Panics
    /// Panics if there is no current key.
    #[inline(always)]
    pub fn key(&self) -> &[u8] {
        let (stream, at) = self.place();
        self.streams[stream].chunk.keys.get(at)
    }

    /// Returns the row of the current key in a cask table.
    ///
    /// # Panics
    /// Panics if there is no current key.
    #[inline]
    pub fn copied(&self) -> Copied {
        let (stream, at) = self.place();
        let stream = &self.streams[stream];
        Copied { row: stream.chunk.row(at), moment: stream.moment }
    }

    /// Returns the value that was copied with the current key.
    ///
    /// # Panics
    /// Panics if there is no current key.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        let (stream, at) = self.place();
        self.streams[stream].chunk.value(at)
    }

    /// Returns the current key with its shard, its row, and the value that was copied with it.
    ///
    /// # Panics
    /// Panics if there is no current key.
    #[inline(always)]
    pub fn current(&self) -> Current<'_> {
        let (stream, at) = self.place();
        self.streams[stream].current(at)
    }

    /// Returns the index of the current key in the current batch of merged keys.
    #[inline]
    pub fn number(&self) -> usize {
        self.at - 1
    }

    /// Returns the key `steps` positions ahead, if it is in the current batch of merged keys.
    #[inline]
    pub fn ahead(&self, steps: usize) -> Option<Hit<'_>> {
        let at = self.at + steps - 1;
        (at < self.merged.len()).then(|| self.hit_of(at))
    }

    /// Returns whether the current key begins a new batch of merged keys, none of which `ahead` has
    /// returned yet.
    #[inline]
    pub fn is_fresh(&self) -> bool {
        self.at == 1
    }

    #[inline(always)]
    fn hit_of(&self, at: usize) -> Hit<'_> {
        let (stream, at) = self.merged[at];
        let Stream { shard, chunk, .. } = &self.streams[stream as usize];
        let at = at as usize;
        let slot = chunk.slots.get(at).copied();
        Hit { shard: *shard, key: chunk.keys.get(at), slot }
    }

    /// Merges the next keys of all streams. Leaves `merged` empty at the end.
    fn merge(&mut self, writers: Writers<'_>) {
        self.passed += self.merged.len();
        self.at = 0;
        if !std::mem::replace(&mut self.has_begun, true) {
            self.streams.iter_mut().for_each(|stream| stream.has_more = true);
            self.next = self.expected.clamp(1, MERGED_MAX);
        }
        match (writers, self.streams.len()) {
            (Writers::Of(shards), 1) if self.passed == 0 => self.fill_first(shards),
            (Writers::Ignored, _) | (_, 1) => (0..self.streams.len()).for_each(|at| self.fill(at)),
            _ => self.fill_together(writers),
        }
        self.merged.clear();
        let max = self.next;
        self.next = (max * 4).clamp(MERGED_FIRST, MERGED_MAX);
        let Self { streams, merged, words, direction, .. } = self;
        match streams.as_mut_slice() {
            [] => return,
            [stream] => {
                let count = max.min(stream.high - stream.low);
                merged.extend((0..count).map(|_| (0, stream.take(*direction))));
                return;
            }
            _ => {}
        }
        merged.reserve(max.min(streams.iter().map(|stream| stream.high - stream.low).sum()));
        // Skip the common prefix of all keys, and compare the words after it first.
        let same = same_len(streams);
        words.clear();
        words.extend(streams.iter().map(|stream| stream.word(*direction, same)));
        while merged.len() < max {
            let Some(best) = first_of(streams, words, *direction) else { return };
            let stream = &mut streams[best];
            merged.push((best as u32, stream.take(*direction)));
            words[best] = stream.word(*direction, same);
            // The next key of this stream must be copied first.
            if stream.is_dry() {
                return;
            }
        }
    }

    /// Copies the next chunk of a stream, if all its keys were merged.
    fn fill(&mut self, number: usize) {
        let stream = &self.streams[number];
        if !stream.is_dry() {
            return;
        }
        let count = self.chunk_len(stream.chunk.len());
        let last = match self.direction {
            Direction::Ascending => stream.chunk.len().checked_sub(1),
            Direction::Descending => (!stream.chunk.is_empty()).then_some(0),
        };
        let last = last.map(|last| stream.chunk.keys.get(last).to_vec());
        self.copy(number, last.as_deref(), count);
    }

    /// Replaces the chunk of a stream with the `count` keys after `last`, or with the first keys of the range.
    #[inline(always)]
    fn copy(&mut self, number: usize, last: Option<&[u8]>, count: usize) {
        let wanted = match (self.with_values, self.is_short()) {
            (false, _) => Wanted::Keys,
            (true, true) => Wanted::Values,
            (true, false) => Wanted::ValuesInPassing,
        };
        let stream = &mut self.streams[number];
        let (mut from, mut to) = (borrowed(&self.from), borrowed(&self.to));
        if let Some(last) = last {
            match self.direction {
                Direction::Ascending => from = Bound::Excluded(last),
                Direction::Descending => to = Bound::Excluded(last),
            }
        }
        stream.chunk.clear();
        let (range, chunk) = ((stream.shard, (from, to)), &mut stream.chunk);
        let (moment, is_cut) = self.sources.read(range, self.direction, count, wanted, chunk);
        stream.moment = moment;
        (stream.low, stream.high) = (0, stream.chunk.len());
        if last.is_some() && stream.high > 0 && mutants::active("scan_skips_a_key") {
            stream.low = 1;
        }
        stream.has_more = stream.chunk.len() >= count || is_cut;
    }
}

impl Drop for Cursor {
    /// Keeps the buffers for the next scan of this thread.
    fn drop(&mut self) {
        if self.streams.iter().map(|it| it.chunk.memory_bytes()).sum::<usize>() <= SPARE_BYTES {
            self.restart();
            let buffers = Some((take(&mut self.streams), take(&mut self.merged)));
            // Each entry moves on by one place, and the last is dropped.
            let _ = SPARE.try_with(|spare| {
                spare.iter().try_fold(buffers, |buffers, place| place.replace(buffers).map(Some))
            });
        }
    }
}

impl Stream {
    #[inline(always)]
    fn current(&self, at: usize) -> Current<'_> {
        let (key, row, value) = self.chunk.get(at);
        Current { shard: self.shard, key, row, value, moment: self.moment }
    }

    /// Number of keys that have not been merged yet.
    const fn left(&self) -> usize {
        self.high - self.low
    }

    /// True if the next key must be copied first.
    #[inline]
    const fn is_dry(&self) -> bool {
        self.low == self.high && self.has_more
    }

    /// Index of the next key. There must be one.
    #[inline]
    fn head(&self, direction: Direction) -> usize {
        match direction {
            Direction::Ascending => self.low,
            Direction::Descending => self.high - 1,
        }
    }

    /// Removes the next key, and returns its index.
    #[inline]
    fn take(&mut self, direction: Direction) -> u32 {
        let at = self.head(direction);
        match direction {
            Direction::Ascending => self.low += 1,
            Direction::Descending => self.high -= 1,
        }
        at as u32
    }

    /// Returns the comparison word of the next key, after skipping `same` common bytes. The lowest
    /// word comes first in scan direction. An exhausted stream returns `u64::MAX`.
    #[inline(always)]
    fn word(&self, direction: Direction, same: usize) -> u64 {
        if self.low == self.high {
            return u64::MAX;
        }
        let word = word_of(&self.chunk.keys.get(self.head(direction))[same..]);
        match direction {
            Direction::Ascending => word,
            Direction::Descending => !word,
        }
    }
}

/// Returns the stream with the next key, or `None` at the end.
#[inline]
fn first_of(streams: &[Stream], words: &[u64], direction: Direction) -> Option<usize> {
    let (mut best, mut least, mut ties) = (0, words[0], false);
    for (number, word) in words.iter().enumerate().skip(1) {
        // Without branches, because the next stream is unpredictable.
        ties = (ties & (*word >= least)) | (*word == least);
        best = if *word < least { number } else { best };
        least = least.min(*word);
    }
    if ties || least == u64::MAX {
        first_of_equals(streams, words, least, direction)
    } else {
        Some(best)
    }
}

#[cold]
fn first_of_equals(
    streams: &[Stream],
    words: &[u64],
    least: u64,
    direction: Direction,
) -> Option<usize> {
    let key = |number: &usize| {
        let stream = &streams[*number];
        stream.chunk.keys.get(stream.head(direction))
    };
    let equals = (0..streams.len())
        .filter(|number| words[*number] == least && streams[*number].low < streams[*number].high);
    match direction {
        Direction::Ascending => equals.min_by(|a, b| key(a).cmp(key(b))),
        Direction::Descending => equals.max_by(|a, b| key(a).cmp(key(b))),
    }
}

/// Length of the common prefix of all keys that are not merged yet.
fn same_len(streams: &[Stream]) -> usize {
    let mut first: Option<&[u8]> = None;
    let mut same = usize::MAX;
    for stream in streams {
        let keys = &stream.chunk.keys;
        if stream.low == stream.high {
            continue;
        }
        for key in [keys.get(stream.low), keys.get(stream.high - 1)] {
            let first = *first.get_or_insert(key);
            same = same.min(first.iter().zip(key).take_while(|(a, b)| a == b).count());
        }
    }
    if first.is_some() { same } else { 0 }
}

fn borrowed(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    bound.as_ref().map(Vec::as_slice)
}
