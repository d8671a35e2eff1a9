//! Changes of large tables. They are blind: none of them looks for the previous row on disk.

use super::change::Change;
use super::guard::{ShardGuard, Written};
use super::wait::WriteBlocked;
use crate::shared::LargeShared;
use crate::versions::{Old, OldValue};
use slotcask_format::layer::BOUND_LEN_MAX;
use slotcask_format::layer::filter::filter_hash;
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::record::{LARGE_SLOT, RecordKind};
use slotcask_format::span::KeySpan;
use slotcask_large::{Gap, InMemory, Part, Row, View};
use std::sync::atomic::Ordering::Acquire;

impl ShardGuard<'_> {
    /// Finds the part of a table on this shard, for a write.
    ///
    /// # Errors
    /// [`WriteBlocked`] if the table was dropped, or has a [bar](crate::Bar).
    #[inline]
    pub fn find_large<'t>(&self, table: &'t LargeShared) -> Result<&'t Part, WriteBlocked> {
        match &table.parts[usize::from(self.shard.number)] {
            Some(part) if self.state_ref().large.parts.contains_key(&table.id) => {
                if table.is_barred() {
                    table.check_bar()?;
                }
                Ok(part)
            }
            _ => Err(WriteBlocked::Error(table.gone())),
        }
    }

    fn note_grown(&mut self, bytes: u64) {
        let room = &mut self.state().large.room;
        *room = room.saturating_sub(bytes);
    }

    /// Appends and applies a put or a delete. The caller has reserved room in the log.
    #[inline(never)]
    pub(super) fn apply_large(
        &mut self,
        (table, part): (u32, &Part),
        change: &Change<'_>,
        flags: u8,
    ) {
        let is_put = change.kind == RecordKind::Put;
        let sequence = self.log_change((table, LARGE_SLOT), change, flags);
        self.written = self.written.max(if is_put { Written::FixedPut } else { Written::Removal });
        let (value, expires_ms) = (is_put.then_some(change.value), change.expires_ms.unwrap_or(0));
        if !is_put || expires_ms != 0 {
            let large = &mut self.state().large;
            large.removals.note_row(table);
            if expires_ms != 0 {
                large.expiries.note(table, expires_ms, Some(change.key));
            }
        }
        self.note_grown(part.write(&Row { key: change.key, value, expires_ms }, sequence));
    }

    /// Tells snapshots, long transactions and watchers of the change at `sequence`, before it is applied.
    #[cold]
    pub(super) fn note_large(
        &mut self,
        (table, part): (u32, &Part),
        (kind, key): (RecordKind, &[u8]),
        sequence: u64,
    ) {
        let shard = self.shard;
        let Some(past) = self.state().past.as_deref_mut() else { return };
        past.keep_large(table, part);
        past.note_changed(table, || filter_hash(key), Some(key));
        if past.watched.since.contains_key(&table) {
            let value = match part.in_memory(key) {
                InMemory::Absent => return,
                InMemory::Value(value, expires_ms) => OldValue::Copied(value, expires_ms),
                InMemory::Below(layers) => OldValue::Below(layers),
            };
            let now_ms =
                if kind == RecordKind::Expire { 0 } else { shard.timer.now_ms(&shard.env) };
            past.watched.add(sequence, Old { value, now_ms });
        }
    }

    /// Removes all rows of a range with one record. Returns the sequence that must become durable.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the write must wait or is refused. Nothing has changed in that case.
    pub fn clear_range(
        &mut self,
        table: &LargeShared,
        span: &KeySpan,
    ) -> Result<u64, WriteBlocked> {
        let part = self.find_large(table)?;
        let short = |bound: &[u8]| bound[..bound.len().min(BOUND_LEN_MAX)].to_vec();
        let span = KeySpan { start: short(&span.start), end: span.end.as_deref().map(short) };
        if span.is_empty() {
            return Ok(self.last_sequence());
        }
        self.admit_large(false)?;
        let value = RangeDelete { end: span.end.as_deref(), removed: Removed::Older }.encode();
        let (sequence, _) = self.append_removal(table.id, &span.start, &value, &[])?;
        self.written = self.written.max(Written::Removal);
        self.keep_large(table.id, part);
        let state = self.state();
        state.counters.count(RecordKind::Delete, 1);
        state.large.removals.note_range(table.id);
        state.past.iter_mut().for_each(|past| past.read_sets.forget_table(table.id));
        let frees_files = part.covers_file(&span);
        self.note_grown(part.mark(span, sequence));
        if frees_files && part.unspilled_bytes().1 == 0 {
            part.freeze();
            self.shard.bell.ring();
        }
        Ok(sequence)
    }

    /// Marks a range in which a reader has found no row that is live at `now_ms`; see
    /// [`Part::mark_gap`]. It needs no record, because it changes no result from that time on.
    pub fn mark_gap(&mut self, table: (u32, &Part), (view, now_ms): (&View, u64), gap: Gap) {
        // The time of one thread can be ahead of that of a driven store.
        if self.shard.timer.driven.as_ref().is_none_or(|driven| now_ms <= driven.load(Acquire)) {
            let shorter = gap.unexpired.filter(|_| !self.may_hide_expired(table.0, now_ms));
            let span = shorter.unwrap_or(gap.span);
            if !span.is_empty() {
                self.keep_large(table.0, table.1);
                self.note_grown(table.1.mark_gap(view, span));
            }
        }
    }

    /// Adds a live row of an image without a record, so it needs no sequence of its own. It is
    /// durable after the next checkpoint or [`Shard::save_unlogged`](crate::Shard::save_unlogged).
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the write must wait or is refused. Nothing has changed in that case.
    pub fn put_unlogged(&mut self, table: &LargeShared, row: &Row<'_>) -> Result<(), WriteBlocked> {
        let part = self.find_large(table)?;
        if self.state().large.turn_to_unlogged(table.id) {
            self.shard.bell.ring();
        }
        self.admit_large(true)?;
        self.keep_large(table.id, part);
        row.expiry().inspect(|at_ms| self.state().large.expiries.note(table.id, *at_ms, None));
        self.note_grown(part.write(row, self.last_sequence()));
        Ok(())
    }
}
