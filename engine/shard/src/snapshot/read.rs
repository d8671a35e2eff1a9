//! Reads of rows that have changed since a snapshot. They never read the disk, and hold the shard lock unless the shard
//! is unchanged.

use crate::error::Result;
use crate::shard::Shard;
use crate::state::ShardState;
use crate::versions::{Content, KeySpan, OpenSnapshot, RowId, View};
use slotcask_cask::{KeyHash, Keydir, Location};
use slotcask_format::mutants;
use slotcask_format::slot::SlotKind;
use slotcask_io::File;
use slotcask_large::Part;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// A row of a fixed table: the concatenated key and value, and the expiry time (0 for none).
pub type PastRow = (Box<[u8]>, u64);

/// Open files by generation.
pub type OpenFiles = BTreeMap<u64, Arc<dyn File>>;

impl ShardState {
    /// Returns the snapshot's own view followed by all newer views. Together they hold all versions
    /// replaced since the snapshot.
    fn views_since(&self, snapshot: &OpenSnapshot, table: u32) -> Result<&[View]> {
        snapshot.check(table)?;
        let views = self.past.as_deref().map_or(&[][..], |past| &past.views);
        let own = views.partition_point(|view| view.snapshot.number() < snapshot.number());
        Ok(&views[own..])
    }

    /// Returns the row that a slot held at a snapshot.
    fn slot_at(&self, views: &[View], table: u32, slot: u32) -> Option<PastRow> {
        let last = views.first()?.last;
        let slots = self.table_ref(table)?;
        if slot < slots.reader().slot_count() {
            let meta = slots.writer().meta(slot);
            if meta.sequence <= last {
                return (meta.kind == SlotKind::Live)
                    .then(|| (slots.row_of(slot), meta.deadline_ms));
            }
        }
        let row = RowId::slot(crate::deadlines::SlotPlace { table, slot });
        let version = views.iter().find_map(|view| view.rows.get(&row))?;
        if mutants::active("snapshot_forgets_past") {
            return None;
        }
        match &version.content {
            Content::Row(bytes, deadline_ms) if version.since <= last => {
                Some((bytes.clone(), *deadline_ms))
            }
            _ => None,
        }
    }
}

/// Returns the location of a record that a snapshot may see, and its file.
fn record_in(views: &[View], row: RowId) -> Option<(Location, &Arc<dyn File>)> {
    let view = views.iter().find(|view| view.rows.contains_key(&row))?;
    match view.rows.get(&row)?.content {
        Content::Record(at) => Some((at, view.files.get(&at.generation())?)),
        Content::Row(..) => None,
    }
}

/// Returns whether a range ends before it begins. `BTreeMap::range` panics for such ranges.
fn has_no_keys(bounds: (Bound<&[u8]>, Bound<&[u8]>)) -> bool {
    match bounds {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (
            Bound::Included(from) | Bound::Excluded(from),
            Bound::Included(to) | Bound::Excluded(to),
        ) => from >= to,
    }
}

impl Shard {
    /// Returns the row of a key in a fixed table at a snapshot. `hash` is the hash of the key.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or
    /// dropped.
    pub fn row_at(
        &self,
        snapshot: &OpenSnapshot,
        table: u32,
        hash: u64,
        key: &[u8],
    ) -> Result<Option<PastRow>> {
        let guard = self.lock();
        let state = guard.state_ref();
        let views = state.views_since(snapshot, table)?;
        // Find the key's slot at the time of the snapshot. If the key was removed since, that is
        // its slot before the first removal; otherwise it is the current slot.
        let lost = views.iter().find_map(|view| view.removed.get(&table)?.get(key).copied());
        let has = || Some(state.table_ref(table)?.find(hash, key)?.0);
        let Some(slot) = lost.or_else(has) else { return Ok(None) };
        let row = state.slot_at(views, table, slot);
        // The slot may have had another key at the snapshot.
        Ok(row.filter(|(row, _)| row.starts_with(key)))
    }

    /// Calls `each` for every row that `slots` held at a snapshot, with the concatenated key and
    /// value, and the expiry time.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or
    /// dropped.
    pub fn slots_at(
        &self,
        snapshot: &OpenSnapshot,
        table: u32,
        slots: &[u32],
        mut each: impl FnMut(&[u8], u64),
    ) -> Result<()> {
        let guard = self.lock();
        let state = guard.state_ref();
        let views = state.views_since(snapshot, table)?;
        let rows = slots.iter().filter_map(|slot| state.slot_at(views, table, *slot));
        rows.for_each(|(row, deadline_ms)| each(&row, deadline_ms));
        Ok(())
    }

    /// If a key of a cask table has changed since a snapshot, returns the location and the file of its saved record.
    /// The caller must check the record's sequence, because the record may be newer than the snapshot.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or
    /// dropped.
    pub fn record_at(
        &self,
        snapshot: &OpenSnapshot,
        table: u32,
        hash: KeyHash,
    ) -> Result<Option<(Location, Arc<dyn File>)>> {
        if !self.has_left(snapshot) {
            return Ok(None);
        }
        let guard = self.lock();
        let views = guard.state_ref().views_since(snapshot, table)?;
        let found = record_in(views, RowId::record(table, hash));
        Ok(found.map(|(at, file)| (at, Arc::clone(file))))
    }

    /// Appends to `places` the location and stored hash bits of every record that a keydir stripe
    /// had at a snapshot, and adds their files to `files`. Without a snapshot, appends the current
    /// records. Some of the records may be newer than the snapshot.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or
    /// dropped.
    pub fn records_at(
        &self,
        snapshot: Option<&OpenSnapshot>,
        (table, keydir): (u32, &Keydir),
        stripe: u16,
        places: &mut Vec<(Location, u64)>,
        files: &mut OpenFiles,
    ) -> Result<()> {
        let begin = places.len();
        let guard = self.lock();
        let views = match snapshot {
            Some(snapshot) => guard.state_ref().views_since(snapshot, table)?,
            None => &[],
        };
        keydir.places_of(stripe, places);
        let row = |stored| RowId::record(table, KeyHash { stripe, stored });
        let mut changed = BTreeMap::new();
        for view in views.iter().rev() {
            for (row, version) in view.rows.range(row(0)..=row(u64::MAX)) {
                if let Content::Record(at) = version.content {
                    changed.insert(row.place.stored, (at, &view.files));
                }
            }
        }
        if !changed.is_empty() {
            places.extract_if(begin.., |(_, stored)| changed.contains_key(stored)).for_each(drop);
        }
        for (at, _) in &places[begin..] {
            if !files.contains_key(&at.generation())
                && let Some(file) = self.shelf.files.get(at.generation())
            {
                files.insert(at.generation(), file);
            }
        }
        for (stored, (at, held)) in changed {
            places.push((at, stored));
            if let Some(file) = held.get(&at.generation()) {
                files.entry(at.generation()).or_insert_with(|| Arc::clone(file));
            }
        }
        Ok(())
    }

    /// Returns up to `max` keys within `bounds` that were removed from a table since a snapshot.
    /// Returns the highest such keys if `highest` is set, and the lowest otherwise.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or
    /// dropped.
    pub fn removed_since(
        &self,
        snapshot: &OpenSnapshot,
        table: u32,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
        highest: bool,
        max: usize,
    ) -> Result<Vec<Box<[u8]>>> {
        let guard = self.lock();
        let views = guard.state_ref().views_since(snapshot, table)?;
        let mut keys = Vec::new();
        if has_no_keys(bounds) {
            return Ok(keys);
        }
        for removed in views.iter().filter_map(|view| view.removed.get(&table)) {
            let range = removed.range::<[u8], _>(bounds).map(|(key, _)| key.clone());
            if highest { keys.extend(range.rev().take(max)) } else { keys.extend(range.take(max)) }
        }
        Ok(keys)
    }

    /// Cuts the first part off a range of a table: a gap, if the range begins with one, and the keys up to the next gap.
    /// Returns this part, and the keys in it that lie outside the gaps. Returns `None` if the table has no gaps.
    pub(crate) fn first_part(
        &self,
        snapshot: &OpenSnapshot,
        table: u32,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        descending: bool,
    ) -> Option<(KeySpan, Option<KeySpan>)> {
        let guard = self.lock();
        let views = guard.state_ref().views_since(snapshot, table).ok()?;
        let mut all = views.iter().filter_map(|view| view.gaps.get(&table)).peekable();
        all.peek()?;
        let mut part = KeySpan::of(from, to);
        let mut outside = part.clone();
        for gaps in all {
            let Some(next) = gaps.next_outside(&mut outside, descending) else {
                return Some((part, None));
            };
            match descending {
                true => part.start.clone_from(&next.start),
                false => part.end.clone_from(&next.end),
            }
            outside = next;
        }
        Some((part, Some(outside)))
    }

    /// Returns the number of keys that a table had on this shard at a snapshot. `now` returns the current number.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`] if the snapshot has ended, or the table was cleared or
    /// dropped.
    pub fn len_at(
        &self,
        snapshot: &OpenSnapshot,
        table: u32,
        now: impl Fn() -> u64,
    ) -> Result<u64> {
        // The check covers only the reads before it.
        let len = now();
        if !self.has_left(snapshot) {
            return Ok(len);
        }
        let guard = self.lock();
        let views = guard.state_ref().views_since(snapshot, table)?;
        let noted = views.iter().find_map(|view| view.lens.get(&table).copied());
        Ok(noted.unwrap_or_else(now))
    }

    /// Returns the part of a large table as it was at a snapshot.
    ///
    /// # Errors
    /// [`crate::Error::SnapshotOver`].
    pub fn large_at(
        &self,
        snapshot: &OpenSnapshot,
        (table, part): (u32, &Part),
    ) -> Result<slotcask_large::View> {
        // The check covers only the reads before it.
        let view = part.view();
        if !self.has_left(snapshot) {
            return Ok(view);
        }
        drop(view);
        let guard = self.lock();
        let views = guard.state_ref().views_since(snapshot, table)?;
        let kept = views.iter().find_map(|view| view.large.get(&table).cloned());
        Ok(kept.unwrap_or_else(|| part.view()))
    }
}
