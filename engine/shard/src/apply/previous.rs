//! Saves the versions that writes replace, for snapshots and for watchers that request previous values. Without such
//! snapshots or watchers, and without long transactions, a write only checks one pointer.

use crate::apply::{Row, ShardGuard};
use crate::context::index_hash;
use crate::deadlines::SlotPlace;
use crate::scan::Source;
use crate::state::ShardState;
use crate::versions::{KeySpan, Known, Old, OldValue, Past, RowId};
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use slotcask_format::slot::SlotKind;
use slotcask_ordered::{Direction, Wanted};
use std::ops::Bound::{Excluded, Included, Unbounded};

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
        if let Row::Large(table, part) = row {
            return self.note_large((table, part), (kind, key), sequence);
        }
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
            Row::Large(..) | Row::Nowhere => None,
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
                    let gap = || gap_around(Source::Fixed(table.order()?), key);
                    past.note_inserted(at.table, key, gap);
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
                    let gap = || gap_around(Source::Cask(casks.get(&table)?), key);
                    past.note_inserted(table, key, gap);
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
            Row::Large(..) | Row::Nowhere => return,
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

/// Returns the range between the neighbours of `key`. `None` if the tree has the key: a cask table retains expired
/// keys, which a snapshot may still see.
fn gap_around(order: Source<'_>, key: &[u8]) -> Option<KeySpan> {
    let neighbour = |range, direction| {
        let mut chunk = order.chunk();
        order.read(range, direction, 1, Wanted::Keys, &mut chunk);
        chunk.keys.iter().next().map(<[u8]>::to_vec)
    };
    let above = neighbour((Included(key), Unbounded), Direction::Ascending);
    if above.as_deref() == Some(key) {
        return None;
    }
    let below = neighbour((Unbounded, Excluded(key)), Direction::Descending);
    let from = match below.as_deref() {
        Some(below) if mutants::active("snapshot_gap_too_wide") => Included(below),
        below => below.map_or(Unbounded, Excluded),
    };
    Some(KeySpan::of(from, above.as_deref().map_or(Unbounded, Excluded)))
}
