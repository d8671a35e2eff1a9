//! The sorted keys that a scan reads.

use crate::shard::Shard;
use crate::shared::{CaskShared, TableHandle, TableShared};
use crate::versions::{KeySpan, OpenSnapshot};
use slotcask_cask::{Keydir, Moment};
use slotcask_ordered::{Chunk, Direction, Order, Wanted};
use std::fmt::Debug;
use std::ops::Bound;
use std::sync::Arc;

/// A scan at a snapshot copies the values of a fixed table along with their keys, up to this length.
const COPIED_MAX: usize = 1024;

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The sorted keys of a table on all its shards.
#[derive(Debug, Clone)]
pub struct Sources {
    /// The table.
    pub table: Sorted,
    /// For a scan at a snapshot, which also gets the keys that were removed since. Keys written after the snapshot may be
    /// included, and the reader must skip them.
    pub past: Option<Arc<dyn PastShards>>,
}

/// An ordered table of either kind.
#[derive(Debug, Clone)]
pub enum Sorted {
    /// A fixed table.
    Fixed(TableHandle<TableShared>),
    /// A cask table.
    Cask(TableHandle<CaskShared>),
}

/// A snapshot that knows its store.
pub trait PastShards: Debug + Send + Sync {
    /// Returns a shard together with the snapshot's shared state; `None` if the shard keeps no rows for it.
    fn shard(&self, shard: usize) -> Option<(&Shard, &OpenSnapshot)>;
}

impl Sources {
    /// The current keys on a shard; `None` if the shard has no part of the table.
    #[inline]
    fn on(&self, shard: usize) -> Option<Source<'_>> {
        match &self.table {
            Sorted::Fixed(table) => table.orders[shard].as_deref().map(Source::Fixed),
            Sorted::Cask(table) => table.keydirs[shard].as_deref().map(Source::Cask),
        }
    }

    /// The shards that hold a part of the table, in ascending order.
    #[inline]
    pub fn shards(&self) -> impl Iterator<Item = usize> {
        let count = match &self.table {
            Sorted::Fixed(table) => table.orders.len(),
            Sorted::Cask(table) => table.keydirs.len(),
        };
        (0..count).filter(|shard| self.on(*shard).is_some())
    }

    /// Number of changes to the table on one of [`Sources::shards`]. A change counts before a reader can copy it.
    #[inline]
    pub(super) fn changes(&self, shard: usize) -> u64 {
        match self.on(shard).expect("the shard has a part of the table") {
            Source::Fixed(order) => order.changes(),
            Source::Cask(keydir) => keydir.ordered().expect("the table is ordered").changes(),
        }
    }

    /// As [`Source::read`], for one of [`Sources::shards`]. The `bool` tells whether a short chunk has more keys after it.
    #[inline]
    pub(super) fn read(
        &self,
        (shard, range): (usize, Bounds<'_>),
        direction: Direction,
        max: usize,
        wanted: Wanted,
        chunk: &mut Chunk,
    ) -> (Moment, bool) {
        let now = self.on(shard).expect("the shard has a part of the table");
        let Some((shard, snapshot)) = self.past.as_ref().and_then(|past| past.shard(shard)) else {
            return (now.read(range, direction, max, wanted, chunk), false);
        };
        let table = match &self.table {
            Sorted::Fixed(table) => table.id,
            Sorted::Cask(table) => table.id,
        };
        let read = Past { now, shard, snapshot, table }.read(range, direction, max, wanted, chunk);
        if let Sorted::Fixed(table) = &self.table
            && wanted != Wanted::Keys
            && table.layout.value_len <= COPIED_MAX
            && let Some(reader) = &table.readers[usize::from(shard.number)]
        {
            chunk.slots.iter().for_each(|slot| reader.prefetch_in(*slot));
            chunk.copy_slots(table.layout.value_len, |slot, key, value| {
                // Keys and values of one or two numbers are common, and known lengths halve the work.
                let meta = match (key.len(), value.len()) {
                    (8, 8) => reader.get_in(slot, &key[..8], &mut value[..8]),
                    (16, 8) => reader.get_in(slot, &key[..16], &mut value[..8]),
                    _ => reader.get_in(slot, key, value),
                };
                meta.map(|meta| (meta.sequence, meta.deadline_ms))
            });
        }
        read
    }
}

/// The sorted keys of a table on a shard.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Source<'a> {
    /// Keys of a fixed table.
    Fixed(&'a Order),
    /// Rows of a cask table, held by its keydir.
    Cask(&'a Keydir),
}

impl Source<'_> {
    /// Returns an empty chunk for the keys.
    pub(crate) fn chunk(self) -> Chunk {
        match self {
            Self::Fixed(order) => order.chunk(),
            Self::Cask(_) => Chunk::default(),
        }
    }

    /// Copies keys to an empty chunk; see [`Order::read`]. `wanted` and the return value matter only for cask tables.
    pub(crate) fn read(
        self,
        range: Bounds<'_>,
        direction: Direction,
        max: usize,
        wanted: Wanted,
        chunk: &mut Chunk,
    ) -> Moment {
        match self {
            Self::Fixed(order) => {
                order.read(range.0, range.1, direction, max, chunk);
                Moment::default()
            }
            Self::Cask(keydir) => {
                let rows = keydir.ordered().expect("the table is ordered");
                rows.read(range, direction, max, wanted, chunk)
            }
        }
    }
}

/// The keys of a table on one shard, for a scan at a snapshot.
struct Past<'a> {
    now: Source<'a>,
    shard: &'a Shard,
    snapshot: &'a OpenSnapshot,
    table: u32,
}

impl Past<'_> {
    /// As [`Source::read`], but skips the gaps, which have only newer keys. The chunk ends early at a gap, unless it would
    /// be empty. The `bool` tells whether it did.
    fn read(
        &self,
        range: Bounds<'_>,
        direction: Direction,
        max: usize,
        wanted: Wanted,
        chunk: &mut Chunk,
    ) -> (Moment, bool) {
        if !self.shard.has_left(self.snapshot) {
            let moment = self.now.read(range, direction, max, wanted, chunk);
            if self.shard.has_left(self.snapshot) {
                self.add_removed(range, direction, max, chunk);
            }
            return (moment, false);
        }
        let descending = direction == Direction::Descending;
        let mut rest: Option<KeySpan> = None;
        loop {
            let range = rest.as_ref().map_or(range, KeySpan::bounds);
            let first = self.shard.first_part(self.snapshot, self.table, range, descending);
            let Some((part, outside)) = first else {
                let moment = self.now.read(range, direction, max, wanted, chunk);
                self.add_removed(range, direction, max, chunk);
                return (moment, false);
            };
            let read = |span: KeySpan| self.now.read(span.bounds(), direction, max, wanted, chunk);
            let moment = outside.map(read).unwrap_or_default();
            self.add_removed(part.bounds(), direction, max, chunk);
            rest = match descending {
                true => Some(KeySpan::of(range.0, Bound::Excluded(&part.start))),
                false => part.end.map(|end| KeySpan::of(Bound::Included(&end), range.1)),
            };
            let has_rest = rest.as_ref().is_some_and(|rest| !rest.is_empty());
            if !has_rest || !chunk.is_empty() {
                return (moment, has_rest);
            }
        }
    }

    /// Adds the keys that were removed since the snapshot, up to the end of the chunk. A key
    /// removed after the chunk was copied appears in both sets, and is added only once.
    fn add_removed(
        &self,
        (mut from, mut to): Bounds<'_>,
        direction: Direction,
        max: usize,
        chunk: &mut Chunk,
    ) {
        let end: Vec<u8>;
        let highest = direction == Direction::Descending;
        if let Some(last) = chunk.len().checked_sub(1).filter(|_| chunk.len() >= max) {
            end = chunk.keys.get(if highest { 0 } else { last }).to_vec();
            *(if highest { &mut from } else { &mut to }) = Bound::Included(&end);
        }
        let bounds = (from, to);
        match self.shard.removed_since(self.snapshot, self.table, bounds, highest, max) {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => chunk.add(removed, direction, max),
            // The snapshot has ended. The reader detects this itself.
            Err(_) => chunk.clear(),
        }
    }
}
