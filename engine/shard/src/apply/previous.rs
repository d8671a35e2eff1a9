//! Saves the versions that writes replace, for snapshots and for watchers that request previous values. Without such
//! snapshots or watchers, and without long transactions, a write only checks one pointer.

use crate::apply::{Row, ShardGuard};
use crate::context::index_hash;
use crate::deadlines::SlotPlace;
use crate::scan::Source;
use crate::state::ShardState;
use crate::versions::{Past, RowId};
use slotcask_cask::Location;
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use slotcask_format::slot::SlotKind;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Maximum memory per shard for previous values and their locations, in bytes.
const SIZE_MAX: usize = 1 << 20;

/// The previous values of the most recent changes to watched tables.
#[derive(Debug, Default)]
pub struct PreviousValues {
    /// For each table, the first sequence whose previous value is known.
    pub(crate) since: BTreeMap<u32, u64>,
    /// The previous values, by ascending sequence. If a change is not listed, its key had no previous value.
    changes: VecDeque<(u64, Old)>,
    size: usize,
}

/// A replaced value.
#[derive(Debug, Clone)]
pub(crate) struct Old {
    pub value: OldValue,
    /// Time of the change. A previous value that had expired by then is treated as absent. 0 if the
    /// change is the expiry itself.
    pub now_ms: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum OldValue {
    /// Copy of a slot's value, and its expiry time; 0 for no expiry.
    Copied(Arc<[u8]>, u64),
    /// Location of the record in the log or in a data file. The file may have been deleted since.
    At(Location),
}

/// The result of looking up the previous value of a change.
#[derive(Debug)]
pub(crate) enum Known {
    Unknown,
    Nothing,
    Old(Old),
}

impl PreviousValues {
    pub(crate) fn add(&mut self, sequence: u64, old: Old) {
        self.size += size_of(&old);
        self.changes.push_back((sequence, old));
        while self.size > SIZE_MAX
            && let Some((forgotten, old)) = self.changes.pop_front()
        {
            self.size -= size_of(&old);
            self.since.values_mut().for_each(|since| *since = (*since).max(forgotten + 1));
        }
    }

    pub(crate) fn find(&self, table: u32, sequence: u64) -> Known {
        if self.since.get(&table).is_none_or(|since| sequence < *since) {
            return Known::Unknown;
        }
        match self.changes.binary_search_by_key(&sequence, |(at, _)| *at) {
            Ok(at) => Known::Old(self.changes[at].1.clone()),
            Err(_) => Known::Nothing,
        }
    }
}

fn size_of(old: &Old) -> usize {
    let copied = match &old.value {
        OldValue::Copied(value, _) => value.len(),
        OldValue::At(_) => 0,
    };
    copied + std::mem::size_of::<(u64, Old)>()
}

impl ShardGuard<'_> {
    /// Saves the version that the change at `sequence` replaces, for watchers and snapshots.
    #[cold]
    pub(super) fn keep_previous(
        &mut self,
        row: Row<'_>,
        kind: RecordKind,
        key: &[u8],
        sequence: u64,
    ) {
        let (Row::Fixed(SlotPlace { table, .. }, ..) | Row::Cask(table, ..)) = row else { return };
        self.keep_for_readers(row, Some(key), kind == RecordKind::Put);
        // An expiry event reports the expired value as its previous value.
        let is_expiry = kind == RecordKind::Expire;
        let now_ms = if is_expiry { 0 } else { self.shard.timer.now_ms(&self.shard.env) };
        let state = self.state();
        let is_wanted = |past: &Past| past.watched.since.contains_key(&table);
        if !state.past.as_deref().is_some_and(is_wanted)
            || mutants::active("store_forgets_what_was_replaced")
        {
            return;
        }
        let value = match row {
            Row::Fixed(at, ..) => state.value_in(at),
            Row::Cask(_, keydir, hash) => keydir.get(hash).map(OldValue::At),
            Row::Nowhere => None,
        };
        if let (Some(past), Some(value)) = (&mut state.past, value) {
            past.watched.add(sequence, Old { value, now_ms });
        }
    }

    /// Keeps the current version if a snapshot can see it. `removed` is the key, if the change removes it.
    pub(super) fn keep_for_snapshots(&mut self, row: Row<'_>, removed: Option<&[u8]>) {
        self.keep_for_readers(row, removed, false);
    }

    /// Reports a put or removal to transactions and snapshots. `key` is `None` if a cask table removes a key by its hash.
    fn keep_for_readers(&mut self, row: Row<'_>, key: Option<&[u8]>, is_put: bool) {
        let shard = self.shard;
        let ShardState { past, tables, casks, .. } = self.state();
        let Some(past) = past.as_deref_mut().filter(|past| past.has_readers()) else { return };
        let put = key.filter(|_| is_put);
        let (id, since) = match row {
            Row::Fixed(at, _, before) => {
                let Some(Some(table)) = tables.get(at.table as usize) else { return };
                let inserted = put.filter(|_| before.is_none() && table.order().is_some());
                let hash = || index_hash(shard.hash_seed, key.unwrap_or_default());
                past.note_changed(at.table, hash, inserted);
                past.note_len(at.table, table.len());
                if let Some(key) = inserted {
                    past.note_inserted(at.table, key, || table.order().cloned().map(Source::Fixed));
                }
                if before.is_none() {
                    return;
                }
                let meta = table.writer().meta(at.slot);
                let read = || (table.row_of(at.slot), meta.deadline_ms);
                past.keep_slot((at, key), meta.sequence, &shard.snapshots, read);
                (RowId::slot(at), meta.sequence)
            }
            Row::Cask(table, keydir, hash) => {
                past.note_len(table, keydir.len());
                let (id, files) = (RowId::record(table, hash), &shard.shelf.files);
                let current = keydir.get(hash);
                let inserted = put.filter(|_| current.is_none() && keydir.ordered().is_some());
                past.note_changed(table, || hash.stored, inserted);
                if let Some(key) = inserted {
                    past.note_inserted(table, key, || casks.get(&table).cloned().map(Source::Cask));
                }
                let found = current.and_then(|at| Some((at, files.entry(at.generation())?)));
                let since = found.as_ref().map_or(0, |(_, (_, since))| *since);
                if let Some((at, (file, since))) = found {
                    past.keep_record((id, key), at, since, file, &shard.snapshots);
                }
                if keydir.ordered().is_none() {
                    return;
                }
                (id, since)
            }
            Row::Nowhere => return,
        };
        if let Some(key) = key.filter(|_| !is_put) {
            past.note_removed(id, key, since, &shard.snapshots);
        }
    }
}

impl ShardState {
    /// Starts (`yes`) or stops saving the previous values of `table`, beginning at sequence `next`.
    pub(crate) fn keep_previous(&mut self, table: u32, next: u64, yes: bool) {
        let past = self.past.get_or_insert_default();
        if yes {
            past.watched.since.entry(table).or_insert(next);
        } else {
            past.watched.since.remove(&table);
        }
        if past.is_idle() {
            self.past = None;
        }
    }

    pub(crate) fn replaced_by(&self, table: u32, sequence: u64) -> Known {
        self.past.as_ref().map_or(Known::Unknown, |past| past.watched.find(table, sequence))
    }

    /// Copies the value of a slot.
    fn value_in(&self, at: SlotPlace) -> Option<OldValue> {
        let table = self.table_ref(at.table)?;
        let meta = table.writer().meta(at.slot);
        let key_len = table.schema().key_len as usize;
        (meta.kind == SlotKind::Live)
            .then(|| OldValue::Copied(table.row_of(at.slot)[key_len..].into(), meta.deadline_ms))
    }
}
