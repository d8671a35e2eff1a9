//! Removes many keys with one record that lists them: range deletes, and expiry in cask tables.

use crate::apply::guard::Written;
use crate::apply::keydir::follow_range_delete;
use crate::apply::{Change, Row, ShardGuard, WriteBlocked};
use crate::context::index_hash;
use crate::deadlines::SlotPlace;
use crate::error::{Error, Result};
use crate::scan::Source;
use crate::shared::{CaskShared, TableHead, TableShared};
use slotcask_cask::{KeyHash, Keydir, Listed, Location};
use slotcask_fixed::SlotMeta;
use slotcask_format::range_delete::{KeyMark, RangeDelete, Removed};
use slotcask_format::record::{
    KEY_LEN_MAX, Record, RecordKind, SLOT_NONE, VALUE_LEN_MAX, is_evicted, record_size,
};
use slotcask_format::slot::SlotKind;
use slotcask_format::{Reason, mutants};
use slotcask_log::{Append, Urgency};
use slotcask_ordered::{CHUNK_BYTES_MAX, Chunk, Direction, Wanted};
use std::ops::{Bound, RangeBounds};
use zerocopy::little_endian::U32;

/// The empty range. A range delete record with this range lists expired or evicted keys.
pub(crate) const EXPIRED: (&[u8], Option<&[u8]>) = (&[], Some(&[]));

/// Number of keys in a part of a range that one record cannot list.
const PART_MAX: usize = 8192;

/// A table of either kind.
#[derive(Debug, Clone, Copy)]
pub enum TableRef<'a> {
    /// A fixed table.
    Fixed(&'a TableShared),
    /// A cask table.
    Cask(&'a CaskShared),
}

/// Result of a range delete on a shard.
#[derive(Debug, Default)]
pub struct RangeRemoval {
    /// Sequence that must become durable.
    pub sequence: u64,
    /// Number of removed keys, excluding those that had already expired.
    pub count: u64,
}

/// A half-open key range, in the form that the log stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    /// First key in the range.
    from: Vec<u8>,
    /// First key after the range; `None` if it has no end.
    to: Option<Vec<u8>>,
}

impl KeyRange {
    /// Creates a key range for `table`. `record_max` is the maximum size of a log record in bytes.
    ///
    /// # Errors
    /// [`Error::KeyTooLong`] if a record has no room for both ends and one key.
    pub fn new<K: AsRef<[u8]>>(
        table: &str,
        record_max: usize,
        bounds: impl RangeBounds<K>,
    ) -> Result<Self> {
        let from = match bounds.start_bound() {
            Bound::Unbounded => Vec::new(),
            Bound::Included(key) => key.as_ref().to_vec(),
            Bound::Excluded(key) => match behind(key.as_ref()) {
                Some(from) => from,
                // The range begins after the last possible key, so it is empty.
                None => return Ok(Self { from: Vec::new(), to: Some(Vec::new()) }),
            },
        };
        let to = match bounds.end_bound() {
            Bound::Unbounded => None,
            Bound::Included(key) => behind(key.as_ref()),
            Bound::Excluded(key) => Some(key.as_ref().to_vec()),
        };
        Self { from, to }.checked(table, record_max)
    }

    /// Creates the range of keys that begin with `prefix`.
    ///
    /// # Errors
    /// Same as [`KeyRange::new`].
    pub fn prefix(table: &str, record_max: usize, prefix: &[u8]) -> Result<Self> {
        Self { from: prefix.to_vec(), to: prefix_end(prefix) }.checked(table, record_max)
    }

    fn checked(self, table: &str, record_max: usize) -> Result<Self> {
        let (from, to) = (self.from.len(), self.end().map_or(0, <[u8]>::len));
        let found = from.max(to);
        let size = |from, to| record_size(0, from, RangeDelete::size(to, 1, true)) + 8;
        if found <= KEY_LEN_MAX && size(from, to) <= record_max {
            return Ok(self);
        }
        let max = KEY_LEN_MAX.min(record_max.saturating_sub(size(0, 0)) / 2);
        Err(Error::KeyTooLong { table: table.to_owned(), max, found })
    }

    fn end(&self) -> Option<&[u8]> {
        self.to.as_deref()
    }

    /// Keys of the range on a shard. `None` if there are more than `max`, or if they are larger than 1 GiB.
    fn keys(&self, order: Source<'_>, max: usize) -> Option<Chunk> {
        let chunk = self.first_keys(order, max + 1);
        let is_whole = chunk.len() <= max && chunk.keys.bytes_len() < CHUNK_BYTES_MAX;
        is_whole.then_some(chunk)
    }

    /// The first `count` keys of the range on a shard, or their first GiB.
    fn first_keys(&self, order: Source<'_>, count: usize) -> Chunk {
        let mut chunk = order.chunk();
        let mut to = self.end().map_or(Bound::Unbounded, Bound::Excluded);
        if let (Bound::Excluded(end), true) = (to, mutants::active("range_includes_end")) {
            to = Bound::Included(end);
        }
        let from = Bound::Included(self.from.as_slice());
        order.read((from, to), Direction::Ascending, count, Wanted::Keys, &mut chunk);
        chunk
    }

    /// Returns the number of keys that fit into a record of `record_max` bytes.
    fn count_max(&self, record_max: usize, is_cask: bool) -> usize {
        let end_len = self.end().map_or(0, <[u8]>::len);
        let empty = RangeDelete::size(end_len, 0, is_cask);
        let each = RangeDelete::size(end_len, 1, is_cask) - empty;
        let room = record_max.saturating_sub(record_size(0, self.from.len(), empty) + 8);
        room.min(VALUE_LEN_MAX - empty) / each
    }
}

/// First key after `key`; `None` if `key` is the last possible one.
fn behind(key: &[u8]) -> Option<Vec<u8>> {
    if key.len() == KEY_LEN_MAX {
        // `key` has the maximum length, so it is the only key with this prefix.
        return prefix_end(key);
    }
    // The next key in byte order is `key` followed by a zero byte.
    Some([key, &[0]].concat())
}

/// First key after all keys that begin with `prefix`; `None` if there is none.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let kept = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=kept].to_vec();
    end[kept] += 1;
    Some(end)
}

impl ShardGuard<'_> {
    /// Removes a range of keys from an ordered table.
    ///
    /// # Errors
    /// [`Error::RangeTooLarge`] if the keys do not fit into one record. Also fails like [`ShardGuard::write`].
    pub fn delete_range(
        &mut self,
        table: TableRef<'_>,
        range: &KeyRange,
    ) -> std::result::Result<RangeRemoval, WriteBlocked> {
        let (head, order) = self.order_of(table)?;
        let max = range.count_max(self.batch_len_max(), matches!(table, TableRef::Cask(_)));
        let Some(found) = range.keys(order, max) else {
            let (table, shard) = (head.schema.name.clone(), self.shard.id());
            return Err(WriteBlocked::Error(Error::RangeTooLarge { table, shard, max }));
        };
        if found.is_empty() {
            return Ok(RangeRemoval { sequence: self.last_sequence(), ..RangeRemoval::default() });
        }
        let count = self.count_live(table, &found);
        let sequence = match table {
            TableRef::Fixed(table) => self.delete_slots(table, range, &found)?,
            TableRef::Cask(table) => {
                let seed = self.shard.hash_seed;
                let mut hashes: Vec<KeyHash> =
                    found.keys.iter().map(|key| KeyHash::of(seed, key)).collect();
                hashes.sort_unstable();
                hashes.dedup();
                self.remove_hashes(
                    (table.id, self.keydir(table)),
                    (&range.from, range.end()),
                    &hashes,
                    &[],
                )?
            }
        };
        Ok(RangeRemoval { sequence, count: count as u64 })
    }

    /// Removes the first keys of a range of any size, and moves the start of `range` behind them. Also returns whether
    /// these were the last keys.
    ///
    /// # Errors
    /// [`Error::RangeTooLarge`] if no record has room for the ends of a part. Also fails like [`ShardGuard::write`].
    pub fn delete_range_part(
        &mut self,
        table: TableRef<'_>,
        range: &mut KeyRange,
    ) -> std::result::Result<(RangeRemoval, bool), WriteBlocked> {
        let (_, order) = self.order_of(table)?;
        let record_max = self.batch_len_max();
        let is_cask = matches!(table, TableRef::Cask(_));
        let found = range.first_keys(order, PART_MAX.min(range.count_max(record_max, is_cask)) + 1);
        // The part ends before one of these keys, which takes room in the record.
        let counts = std::iter::successors(found.len().checked_sub(1), |count| Some(count / 2));
        let part = counts.take_while(|count| *count > 0).find_map(|count| {
            let to = Some(found.keys.get(count).to_vec());
            let part = KeyRange { from: range.from.clone(), to };
            (count <= part.count_max(record_max, is_cask)).then_some(part)
        });
        let Some(part) = part else { return Ok((self.delete_range(table, range)?, true)) };
        let removal = self.delete_range(table, &part)?;
        range.from = part.to.unwrap_or_default();
        Ok((removal, false))
    }

    /// Counts the keys in `found` that are live and unexpired. The pages of a cask table may also
    /// contain stale rows.
    fn count_live(&self, table: TableRef<'_>, found: &Chunk) -> usize {
        let (state, now_ms) = (self.state_ref(), self.shard.timer.now_ms(&self.shard.env));
        match table {
            TableRef::Fixed(table) if !table.schema.deadlines => found.len(),
            TableRef::Fixed(table) => {
                let slots = state.table_ref(table.id).expect("the table was there under this lock");
                let is_live = |slot: &&u32| {
                    let deadline_ms = slots.writer().meta(**slot).deadline_ms;
                    deadline_ms == 0 || deadline_ms > now_ms
                };
                found.slots.iter().filter(is_live).count()
            }
            TableRef::Cask(table) => {
                let untidy = self.keydir(table).ordered().filter(|rows| rows.stale() > 0);
                let is_live = |at: &usize| {
                    found.row(*at).expires_ms.is_none_or(|expires_ms| expires_ms > now_ms)
                        && untidy.is_none_or(|rows| rows.has(found.keys.get(*at)))
                };
                (0..found.len()).filter(is_live).count()
            }
        }
    }

    /// Returns the sorted keys of a table on this shard, after checking that the table can be
    /// written.
    fn order_of<'t>(
        &self,
        table: TableRef<'t>,
    ) -> std::result::Result<(&'t TableHead, Source<'t>), WriteBlocked> {
        let (number, state) = (usize::from(self.shard.number), self.state_ref());
        let (head, order, is_there): (&TableHead, _, _) = match table {
            TableRef::Fixed(table) => {
                let is_there = state.table_ref(table.id).is_some();
                (table, table.orders[number].as_deref().map(Source::Fixed), is_there)
            }
            TableRef::Cask(table) => (
                table,
                table.keydirs[number].as_deref().map(Source::Cask),
                state.casks.contains_key(&table.id),
            ),
        };
        if !is_there {
            return Err(WriteBlocked::Error(head.gone()));
        }
        if head.is_barred() {
            head.check_bar()?;
        }
        Ok((head, order.expect("the table is ordered")))
    }

    fn keydir<'t>(&self, table: &'t CaskShared) -> &'t Keydir {
        let keydir = &table.keydirs[usize::from(self.shard.number)];
        keydir.as_ref().expect("the shard has keys of the table")
    }

    fn delete_slots(
        &mut self,
        table: &TableShared,
        range: &KeyRange,
        found: &Chunk,
    ) -> std::result::Result<u64, WriteBlocked> {
        let mut slots: Vec<U32> = found.slots.iter().map(|slot| U32::new(*slot)).collect();
        slots.sort_unstable_by_key(|slot| slot.get());
        let value = RangeDelete { end: range.end(), removed: Removed::Slots(&slots) }.encode();
        let (sequence, _) = self.append_removal(table.id, &range.from, &value, &[])?;
        self.written = self.written.max(Written::Removal);
        let (epoch, seed) = (self.epoch(), self.shard.hash_seed);
        let meta = SlotMeta { sequence, epoch, kind: SlotKind::Tombstone, deadline_ms: 0 };
        if self.state_ref().past.is_some() {
            for (key, slot) in found.keys.iter().zip(&found.slots) {
                let at = SlotPlace { table: table.id, slot: *slot };
                self.keep_for_snapshots(Row::slot(at, 0, 0), Some(key));
            }
        }
        let state = self.state();
        state.counters.count(RecordKind::Delete, found.len());
        state.note_removed_slots(table.id, found.len() as u64);
        let slots = state.table(table.id).expect("the table was there under this lock");
        for (key, slot) in found.keys.iter().zip(&found.slots) {
            slots.delete(index_hash(seed, key), *slot, meta, key);
        }
        Ok(sequence)
    }

    /// Removes keys of a cask table by hash. `hashes` must be in ascending order. For expired and
    /// evicted keys, pass [`EXPIRED`] as the range. `extension` becomes the record's extension.
    ///
    /// # Errors
    /// Same as [`ShardGuard::write`].
    pub(crate) fn remove_hashes(
        &mut self,
        (table, keydir): (u32, &Keydir),
        (from, end): (&[u8], Option<&[u8]>),
        hashes: &[KeyHash],
        extension: &[u8],
    ) -> std::result::Result<u64, WriteBlocked> {
        let marks: Vec<KeyMark> = hashes.iter().map(|hash| hash.mark()).collect();
        let range = RangeDelete { end, removed: Removed::Keys(&marks) };
        let (sequence, at) = self.append_removal(table, from, &range.encode(), extension)?;
        self.written = self.written.max(Written::Removal);
        let epoch = self.epoch();
        let is_expiry = range.is_expiry(from);
        if self.state_ref().past.is_some() {
            self.keep_removed((table, keydir), (!is_expiry).then_some((from, end)), hashes);
        }
        let state = self.state();
        let has_expired = is_expiry && !is_evicted(extension);
        let counted = if has_expired { RecordKind::Expire } else { RecordKind::Delete };
        state.counters.count(counted, hashes.len());
        let removed = hashes.iter().copied();
        follow_range_delete(keydir, &mut state.usage, (from, extension, &range), removed, at);
        if keydir.ordered().is_some_and(|rows| rows.stale() > 0) {
            state.due.stale.insert(table);
        }
        let (kind, deadline_ms) = (RecordKind::RangeDelete, None);
        state.usage.list(&Listed {
            table,
            kind,
            sequence,
            epoch,
            hashes,
            key: None,
            deadline_ms,
            at,
        });
        Ok(sequence)
    }

    /// Saves the current versions of these keys for snapshots. For a range delete on an ordered
    /// table, also saves the keys themselves, which are about to leave the tree.
    #[cold]
    fn keep_removed(
        &mut self,
        (table, keydir): (u32, &Keydir),
        range: Option<(&[u8], Option<&[u8]>)>,
        hashes: &[KeyHash],
    ) {
        let Some(((from, end), order)) = range.zip(keydir.ordered()) else {
            for hash in hashes {
                self.keep_for_snapshots(Row::Cask(table, keydir, *hash), None);
            }
            return;
        };
        let mut chunk = Chunk::default();
        let range = (Bound::Included(from), end.map_or(Bound::Unbounded, Bound::Excluded));
        order.read(range, Direction::Ascending, usize::MAX >> 1, Wanted::Keys, &mut chunk);
        for key in chunk.keys.iter() {
            let hash = KeyHash::of(self.shard.hash_seed, key);
            self.keep_for_snapshots(Row::Cask(table, keydir, hash), Some(key));
        }
    }

    /// Appends a range delete record, and returns its sequence and location.
    pub(super) fn append_removal(
        &mut self,
        table: u32,
        key: &[u8],
        value: &[u8],
        extension: &[u8],
    ) -> std::result::Result<(u64, Location), WriteBlocked> {
        let size = record_size(extension.len(), key.len(), value.len());
        // Removals free space, so they may use the reserved last segment.
        self.reserve(size, Urgency::Reserve)?;
        let at = self.next_location(size)?;
        let (slot, kind, flags) = (SLOT_NONE, RecordKind::RangeDelete, 0);
        Ok((self.append(Append { table, slot, kind, flags, extension, key, value }), at))
    }

    /// Applies a replicated range delete under the leader's sequence. `table` is `None` if the table was dropped since.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the record does not match the kind of the table. Also fails like [`ShardGuard::write`].
    pub fn repeat_range_delete(
        &mut self,
        table: Option<TableRef<'_>>,
        record: &Record<'_>,
    ) -> std::result::Result<(), WriteBlocked> {
        let range = RangeDelete::decode(record.value).map_err(damaged)?;
        let (before, found, max) = (self.last_sequence(), record.size(), self.batch_len_max());
        if found > max {
            return Err(Error::BatchTooLarge { found, max }.into());
        }
        match (table, range.removed) {
            (Some(TableRef::Cask(table)), Removed::Keys(marks)) => {
                let hashes: Vec<KeyHash> =
                    marks.iter().map(|mark| KeyHash::of_mark(*mark)).collect();
                let keydir = self.keydir(table);
                let range = (record.key, range.end);
                self.remove_hashes((table.id, keydir), range, &hashes, record.extension)?;
            }
            (Some(fixed @ TableRef::Fixed(_)), _) => {
                // The record lists slot numbers of the leader, which are not valid here, so find the keys by the range.
                let to = range.end.map(<[u8]>::to_vec);
                self.delete_range(fixed, &KeyRange { from: record.key.to_vec(), to })?;
            }
            (Some(TableRef::Cask(_)), Removed::Slots(_) | Removed::Older) => {
                let what = "range delete of a cask table";
                return Err(damaged(Reason::Unknown { what, found: 1 }));
            }
            (None, _) => {}
        }
        if self.last_sequence() == before {
            self.reserve(record.size(), Urgency::Normal)?;
            self.apply(Row::Nowhere, &Change::remove(&[], RecordKind::Delete), 0);
        }
        Ok(())
    }
}

fn damaged(reason: Reason) -> WriteBlocked {
    let path = std::path::Path::new("");
    WriteBlocked::Error(Error::corrupt(path, 0, format!("a record of another copy: {reason}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_the_next_one() {
        assert_eq!(prefix_end(b"ab").as_deref(), Some(&b"ac"[..]));
        assert_eq!(prefix_end(b"a\xff\xff").as_deref(), Some(&b"b"[..]));
        assert_eq!(prefix_end(b"\xff\xff"), None);
        assert_eq!(prefix_end(b""), None);
    }
}
