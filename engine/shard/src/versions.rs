//! Replaced versions of rows, for snapshots that can still see them.
//!
//! A shard has one [`View`] per open snapshot, oldest first. The first thread that takes the shard lock after the
//! snapshot opens that view, so a snapshot that no write overlaps needs no shard lock. Before a writer replaces a version of a row, it saves the
//! version in the newest view that can see it. The writer saves nothing if that view or a newer view already has an
//! older version of the row.
//!
//! A reader therefore searches from its own view to the newest, and takes the first version that it
//! finds. If no view has the row, the row has not changed.
//!
//! | read at a snapshot | steps |
//! | --- | --- |
//! | get | reads the current row. If its sequence is after the snapshot, takes the shard lock and searches the views |
//! | range | copies rows from the tree, and adds the keys that were removed since. Skips the `gaps`, which have only newer keys. A value from a page is used if its sequence is within the snapshot; other rows are read like a get |
//! | iteration | reads fixed tables slot by slot, and cask tables from a list of all locations, made stripe by stripe |
//! | large table | takes its memtables and layers from the first view that has them, or else from the table |
//!
//! When a snapshot is closed, the versions that older snapshots can still see move to the next older view. Views exist
//! only in memory. They hold the files of their records open: merges and checkpoints delete such files instead of reusing
//! them, and the space is freed when the last reader ends.

mod gaps;
mod previous;
mod read_sets;
mod registry;
mod spans;

pub(crate) use previous::{Known, Old, OldValue};
pub use read_sets::{ReadSet, ReadSetId};
pub(crate) use registry::Cause;
pub use registry::{End, OpenSnapshot, Reads, SnapshotStats, Snapshots};
pub use slotcask_format::span::KeySpan;
pub use spans::KeySpans;

use crate::deadlines::SlotPlace;
use slotcask_cask::{KeyHash, Location};
use slotcask_format::mutants;
use slotcask_io::File;
use slotcask_large::Part;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of rows to move from a closed snapshot to older ones per acquisition of the shard
/// lock.
const RELEASED_AT_ONCE: usize = 1024;
/// Estimated bytes of a kept version, without its key and value.
const VERSION_SIZE: u64 = 128;

/// The work that writes do for watchers, snapshots and long transactions, while there are any.
#[derive(Debug, Default)]
pub struct Past {
    /// Previous values for watchers.
    pub(crate) watched: previous::PreviousValues,
    /// Views of snapshots, oldest first.
    pub(crate) views: Vec<View>,
    /// Number of keys that were inserted outside the known gaps.
    inserts: u64,
    pub(crate) read_sets: read_sets::ReadSets,
}

/// Identifies a row: by slot in a fixed table, by key hash in a cask table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowId {
    table: u32,
    pub(crate) place: KeyHash,
}

impl RowId {
    pub(crate) const fn slot(at: SlotPlace) -> Self {
        Self { table: at.table, place: KeyHash { stripe: 0, stored: at.slot as u64 } }
    }

    pub(crate) const fn record(table: u32, hash: KeyHash) -> Self {
        Self { table, place: hash }
    }
}

/// A version of a row.
#[derive(Debug)]
pub(crate) struct Version {
    /// Sequence of the write. For a record of a cask table, the first sequence in the file that holds it.
    pub since: u64,
    pub content: Content,
}

/// Content of a version.
#[derive(Debug)]
pub(crate) enum Content {
    /// Key and value of a slot, and its expiry time; 0 for none.
    Row(Box<[u8]>, u64),
    /// Location of a record.
    Record(Location),
}

impl Version {
    fn size(&self) -> u64 {
        match &self.content {
            Content::Row(row, _) => VERSION_SIZE + row.len() as u64,
            Content::Record(_) => VERSION_SIZE,
        }
    }

    /// Returns whether the version was written after the view was opened.
    fn is_newer(&self, view: &View) -> bool {
        let is_behind =
            |at: Location| at.generation() == view.place.0 && at.offset() >= view.place.1;
        self.since > view.last || matches!(&self.content, Content::Record(at) if is_behind(*at))
    }
}

/// A snapshot on one shard.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) snapshot: Arc<OpenSnapshot>,
    shard: u8,
    /// Last visible sequence.
    pub(crate) last: u64,
    /// File generation and offset of the end of the log when the view was opened.
    place: (u64, u64),
    pub(crate) rows: BTreeMap<RowId, Version>,
    /// The files that contain the records in `rows`. They stay open even after a merge has deleted
    /// them.
    pub(crate) files: BTreeMap<u64, Arc<dyn File>>,
    /// Removed keys by table, with their former slots.
    pub(crate) removed: BTreeMap<u32, BTreeMap<Box<[u8]>, u32>>,
    /// Key count at the time of the snapshot, for each table that has changed since.
    pub(crate) lens: BTreeMap<u32, u64>,
    /// Each large table that has changed since, as it was before.
    pub(crate) large: BTreeMap<u32, slotcask_large::View>,
    /// Ranges in which the tree has only newer keys, by table.
    pub(crate) gaps: BTreeMap<u32, KeySpans>,
}

impl View {
    fn wants(&self, row: RowId, key: Option<&[u8]>) -> bool {
        self.snapshot.wants(self.shard, row.table, row.place.stored)
            && !key.is_some_and(|key| self.snapshot.has_passed(key))
    }

    fn has_removed(&self, table: u32, key: &[u8]) -> bool {
        self.removed.get(&table).is_some_and(|removed| removed.contains_key(key))
    }

    /// Returns whether the view has saved a version of `row` that belongs to `key`.
    fn has_version_of(&self, row: RowId, key: &[u8]) -> bool {
        self.rows.get(&row).is_some_and(|version| match &version.content {
            Content::Row(bytes, _) => bytes.starts_with(key),
            Content::Record(_) => true,
        })
    }
}

impl Past {
    pub(crate) fn is_idle(&self) -> bool {
        self.views.is_empty() && self.watched.since.is_empty() && self.read_sets.is_empty()
    }

    /// Returns whether a snapshot or a long transaction is open.
    pub(crate) fn has_readers(&self) -> bool {
        self.has_views() || !self.read_sets.is_empty()
    }

    pub(crate) fn has_views(&self) -> bool {
        !self.views.is_empty()
    }

    /// Adds the view of a snapshot, since which the shard has not changed. `place` is the end of the log.
    pub(crate) fn open_view(&mut self, of: &Arc<OpenSnapshot>, shard: u8, place: (u64, u64)) {
        let End { last, place: noted } = &of.ends[usize::from(shard)];
        let (last, place) = (*last, *noted.get_or_init(|| place));
        let (rows, files, removed, lens, large, gaps) = Default::default();
        let snapshot = Arc::clone(of);
        self.views.push(View {
            snapshot,
            shard,
            last,
            place,
            rows,
            files,
            removed,
            lens,
            large,
            gaps,
        });
    }

    /// True if a view has saved a version of `row`.
    pub(crate) fn has_version(&self, row: RowId) -> bool {
        self.views.iter().any(|view| view.rows.contains_key(&row))
    }

    /// Returns the index of the view that must save a version before it is replaced. Only the first
    /// `below` views are considered. `key` is the row's key, if the caller knows it.
    fn taker(
        &self,
        below: usize,
        (row, key): (RowId, Option<&[u8]>),
        is_newer: impl Fn(&View) -> bool,
    ) -> Option<usize> {
        let is_kept = |view: &View| view.rows.contains_key(&row);
        if mutants::active("snapshot_notes_once") && self.views.iter().any(is_kept) {
            return None;
        }
        for (at, view) in self.views[..below].iter().enumerate().rev() {
            if is_newer(view) || is_kept(view) {
                return None;
            }
            if view.wants(row, key) {
                return Some(at);
            }
        }
        None
    }

    /// Saves the current version of a slot if a snapshot can see it. `read` returns the
    /// concatenated key and value, and the expiry time.
    pub(crate) fn keep_slot(
        &mut self,
        (at, key): (SlotPlace, Option<&[u8]>),
        since: u64,
        snapshots: &Snapshots,
        read: impl FnOnce() -> (Box<[u8]>, u64),
    ) {
        let row = RowId::slot(at);
        if let Some(taker) = self.taker(self.views.len(), (row, key), |view| since > view.last) {
            let (bytes, deadline_ms) = read();
            let version = Version { since, content: Content::Row(bytes, deadline_ms) };
            self.insert(taker, row, version, None, snapshots);
        }
    }

    /// Saves the location of a record if a snapshot may see it. `file` contains the record, and
    /// `since` is the first sequence in that file.
    pub(crate) fn keep_record(
        &mut self,
        (row, key): (RowId, Option<&[u8]>),
        at: Location,
        since: u64,
        file: Arc<dyn File>,
        snapshots: &Snapshots,
    ) {
        let version = Version { since, content: Content::Record(at) };
        let taker = self.taker(self.views.len(), (row, key), |view| version.is_newer(view));
        if let Some(taker) = taker {
            self.insert(taker, row, version, Some(file), snapshots);
        }
    }

    fn insert(
        &mut self,
        taker: usize,
        row: RowId,
        version: Version,
        file: Option<Arc<dyn File>>,
        snapshots: &Snapshots,
    ) {
        let view = &mut self.views[taker];
        snapshots.charge(&view.snapshot, version.size());
        if let (Content::Record(at), Some(file)) = (&version.content, file) {
            view.files.entry(at.generation()).or_insert(file);
        }
        view.rows.insert(row, version);
    }

    /// Finds the newest view that reads the keys of a table, among the first `below` views.
    fn reader_of_keys(&self, below: usize, table: u32) -> Option<usize> {
        self.views[..below].iter().rposition(|view| view.snapshot.reads_keys(table))
    }

    /// Finds the newest view that may still read `key`, among the first `below` views.
    fn reader_of_key(&self, below: usize, table: u32, key: &[u8]) -> Option<usize> {
        let reads = |view: &View| view.snapshot.reads_keys(table) && !view.snapshot.has_passed(key);
        self.views[..below].iter().rposition(reads)
    }

    /// Saves `key` before it is removed from the sorted keys and the index of its table. `since`
    /// has the same meaning as in [`Version`], or is 0 if the key has no value.
    pub(crate) fn note_removed(
        &mut self,
        row: RowId,
        key: &[u8],
        since: u64,
        snapshots: &Snapshots,
    ) {
        let Some(newest) = self.reader_of_key(self.views.len(), row.table, key) else { return };
        // The tree of a cask table retains expired keys. A key written after the newest snapshot
        // may therefore also be visible to an older one.
        let seen = match since > self.views[newest].last {
            true => self.views.iter().rposition(|view| view.has_version_of(row, key)),
            false => Some(newest),
        };
        let is_known = |view: &View| view.has_removed(row.table, key);
        let needs = |seen: usize| !self.views[seen.min(newest)..].iter().any(is_known);
        if !seen.is_some_and(needs) || mutants::active("snapshot_forgets_removed") {
            return;
        }
        let view = &mut self.views[newest];
        snapshots.charge(&view.snapshot, VERSION_SIZE + key.len() as u64);
        let removed = view.removed.entry(row.table).or_default();
        removed.insert(key.into(), row.place.stored as u32);
    }

    /// Saves the key count of a table before it changes.
    pub(crate) fn note_len(&mut self, table: u32, len: u64) {
        let Some(newest) = self.reader_of_keys(self.views.len(), table) else { return };
        if !self.views[newest..].iter().any(|view| view.lens.contains_key(&table)) {
            self.views[newest].lens.insert(table, len);
        }
    }

    /// Saves a large table before it changes.
    pub(crate) fn keep_large(&mut self, table: u32, part: &Part) {
        let Some(newest) = self.reader_of_keys(self.views.len(), table) else { return };
        self.views[newest].large.entry(table).or_insert_with(|| part.view());
    }

    /// Drops the versions of a table that is being cleared or dropped. Snapshots can no longer read it.
    pub(crate) fn forget_table(&mut self, table: u32) {
        for view in &mut self.views {
            view.snapshot.forget_table(table);
            view.rows.retain(|row, _| row.table != table);
            view.removed.remove(&table);
            view.lens.remove(&table);
            view.large.remove(&table);
            view.gaps.remove(&table);
        }
        self.read_sets.forget_table(table);
    }

    /// Moves a batch of versions from a closed snapshot to older snapshots that can see them. Returns the closed view
    /// once it is empty, so that the caller can drop it. The `bool` tells whether work remains.
    pub(crate) fn release(&mut self, snapshots: &Snapshots) -> (Option<View>, bool) {
        let Some(closed) = self.views.iter().position(|view| !view.snapshot.is_open()) else {
            return (None, false);
        };
        let has_older = self.views[..closed].iter().any(|view| view.snapshot.is_open());
        for _ in 0..RELEASED_AT_ONCE {
            if !has_older {
                break;
            }
            let view = &mut self.views[closed];
            if let Some((row, version)) = view.rows.pop_first() {
                let file = match &version.content {
                    Content::Record(at) => view.files.get(&at.generation()).cloned(),
                    Content::Row(..) => None,
                };
                let taker = self.taker(closed, (row, None), |view| version.is_newer(view));
                if let Some(taker) = taker {
                    self.insert(taker, row, version, file, snapshots);
                }
                continue;
            }
            let Some(mut removed) = view.removed.first_entry() else { break };
            let table = *removed.key();
            let Some((key, slot)) = removed.get_mut().pop_first() else {
                removed.remove();
                continue;
            };
            // A loop between the two views may hold an earlier removal of the key, although it has passed the key since.
            // Older readers must find that removal first.
            if let Some(older) = self.reader_of_key(closed, table, &key)
                && !self.views[older..closed].iter().any(|view| view.has_removed(table, &key))
            {
                let older = &mut self.views[older];
                snapshots.charge(&older.snapshot, VERSION_SIZE + key.len() as u64);
                older.removed.entry(table).or_default().insert(key, slot);
            }
        }
        let view = &self.views[closed];
        if has_older && !(view.rows.is_empty() && view.removed.is_empty()) {
            return (None, true);
        }
        let mut view = self.views.remove(closed);
        for (table, gaps) in view.gaps.iter_mut() {
            if let Some(older) = self.reader_of_keys(closed, *table) {
                let gaps = std::mem::take(gaps).into_spans();
                gaps.for_each(|gap| self.views[older].add_gap(*table, gap));
            }
        }
        for (table, len) in &view.lens {
            if let Some(older) = self.reader_of_keys(closed, *table) {
                self.views[older].lens.entry(*table).or_insert(*len);
            }
        }
        for (table, kept) in &view.large {
            if let Some(older) = self.reader_of_keys(closed, *table) {
                self.views[older].large.entry(*table).or_insert_with(|| kept.clone());
            }
        }
        (Some(view), self.views[closed..].iter().any(|view| !view.snapshot.is_open()))
    }
}
