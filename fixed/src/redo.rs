//! Redo: applies log records to slots, in order of sequence.

use crate::error::{FixedError, Result};
use crate::loading::Loading;
use crate::recovery::{RedoDecision, SlotCase, SlotDecision, decide_redo, decide_slot};
use slotcask_format::Reason;
use slotcask_format::check::equal;
use slotcask_format::mutants;
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::record::{Record, RecordKind, deadline_of};
use slotcask_format::slot::SlotKind;
use slotcask_index::SlotMeta;
use zerocopy::little_endian::U32;

impl Loading {
    /// Applies a put, delete, range delete or expiry of this table. The caller must pass every such
    /// record after the redo point, in sequence order. The record's page is then allowed to differ
    /// from the checkpoint, and the next checkpoint rewrites it.
    ///
    /// # Errors
    /// [`FixedError::Corrupt`] if the record cannot belong to this table, and [`FixedError::Memory`] if memory for its
    /// slot cannot be allocated.
    ///
    /// # Panics
    /// Panics if the record belongs to another table or is not one of these four kinds.
    pub fn apply(&mut self, record: &Record<'_>) -> Result<()> {
        assert_eq!(record.table, self.place.table, "a record of another table");
        let kind = match record.kind {
            RecordKind::RangeDelete => return self.apply_range_delete(record),
            RecordKind::Put => SlotKind::Live,
            RecordKind::Delete | RecordKind::Expire => SlotKind::Tombstone,
            other => panic!("a record of kind {other:?} is not redone on slots"),
        };
        let deadline_ms = match self.check_record(record, kind) {
            Ok(deadline) => deadline,
            Err(reason) => {
                let bad = self.place.bad_slots("record", record.sequence, reason);
                return Err(FixedError::Corrupt(bad));
            }
        };
        let slot = record.slot;
        self.writer.extend(slot + 1)?;
        self.seen.high_water = self.seen.high_water.max(slot + 1);
        let page = self.place.layout.page_of(slot);
        self.dirty.insert(page);
        let before = self.writer.meta(slot);
        if kind == SlotKind::Tombstone && mutants::active("redo_forgets_deletes") {
            return Ok(());
        }
        let was_bad = !self.seen.bad.is_empty() && self.seen.bad.remove(slot);
        if decide_redo(!was_bad, before.sequence, record.sequence) == RedoDecision::Leave {
            self.report.records_known += 1;
            return Ok(());
        }
        let meta = SlotMeta { sequence: record.sequence, epoch: record.epoch, kind, deadline_ms };
        self.writer.write(slot, meta, record.key, record.value);
        self.seen.live += u64::from(kind == SlotKind::Live);
        self.seen.live -= u64::from(before.kind == SlotKind::Live);
        self.report.records_redone += 1;
        Ok(())
    }

    /// Prefetches the memory of a slot for a record that will be applied soon.
    #[inline]
    pub fn expect(&self, slot: u32) {
        self.writer.prefetch_write(slot);
    }

    /// Applies a range delete. Its record names the freed slots, so a slot that later got a new key is not affected.
    fn apply_range_delete(&mut self, record: &Record<'_>) -> Result<()> {
        let checked = RangeDelete::decode(record.value).and_then(|value| self.check_slots(&value));
        let slots = checked.map_err(|reason| {
            FixedError::Corrupt(self.place.bad_slots("record", record.sequence, reason))
        })?;
        if mutants::active("redo_forgets_range_deletes") {
            return Ok(());
        }
        let mut key = vec![0; self.place.layout.key_len];
        for slot in slots {
            let slot = slot.get();
            self.writer.extend(slot + 1)?;
            self.seen.high_water = self.seen.high_water.max(slot + 1);
            self.dirty.insert(self.place.layout.page_of(slot));
            let before = self.writer.meta(slot);
            let was_bad = !self.seen.bad.is_empty() && self.seen.bad.remove(slot);
            if decide_redo(!was_bad, before.sequence, record.sequence) == RedoDecision::Leave {
                self.report.records_known += 1;
                continue;
            }
            // The key of a damaged slot is unknown, but a tombstone does not need it.
            self.writer.key_of(slot, &mut key);
            let meta = SlotMeta {
                sequence: record.sequence,
                epoch: record.epoch,
                kind: SlotKind::Tombstone,
                deadline_ms: 0,
            };
            self.writer.write(slot, meta, &key, &[]);
            self.seen.live -= u64::from(before.kind == SlotKind::Live);
            self.report.records_redone += 1;
        }
        Ok(())
    }

    /// Returns the slots of a range delete, after checking that they exist in this table.
    fn check_slots<'r>(&self, value: &RangeDelete<'r>) -> std::result::Result<&'r [U32], Reason> {
        let Removed::Slots(slots) = value.removed else {
            return Err(Reason::Unknown { what: "range delete of a fixed table", found: 2 });
        };
        let last = slots.last().map_or(0, |slot| slot.get());
        if last >= self.schema.slot_count_max || !self.schema.ordered {
            let (found, max) = (u64::from(last), u64::from(self.schema.slot_count_max) - 1);
            return Err(Reason::Range { what: "slot", found, max });
        }
        Ok(slots)
    }

    /// Returns the record's expiry, or the reason why the record cannot belong to this table.
    fn check_record(
        &self,
        record: &Record<'_>,
        kind: SlotKind,
    ) -> std::result::Result<u64, Reason> {
        let layout = &self.place.layout;
        if record.slot >= self.schema.slot_count_max {
            let (found, max) = (u64::from(record.slot), u64::from(self.schema.slot_count_max) - 1);
            return Err(Reason::Range { what: "slot", found, max });
        }
        let value_len = if kind == SlotKind::Live { layout.value_len } else { record.value.len() };
        equal("key length", layout.key_len as u64, record.key.len() as u64)?;
        equal("value length", value_len as u64, record.value.len() as u64)?;
        let deadline = deadline_of(record.extension)?.unwrap_or(0);
        if deadline != 0 && layout.deadline_offset.is_none() {
            return Err(Reason::Mismatch { what: "deadline", expected: 0, found: deadline });
        }
        Ok(if mutants::active("redo_forgets_deadlines") { 0 } else { deadline })
    }

    /// Replays a clear of the table: all slots written up to `sequence` become free. Call this for
    /// every clear after the redo point, even if the manifest already includes it, because a later
    /// checkpoint may have left torn pages.
    pub fn clear(&mut self, sequence: u64) {
        let cleared = |good| SlotCase { good, cleared: true, ..SlotCase::CHECKPOINTED };
        assert_eq!(decide_slot(cleared(false)), SlotDecision::Free);
        assert_eq!(decide_slot(cleared(true)), SlotDecision::Free);
        self.clear_sequence = self.clear_sequence.max(sequence);
        self.cleared = true;
        self.seen.bad.clear();
        self.seen.suspects.clear();
        self.map.forget_pages();
        self.written_pages = 0;
        let mut high_water = 0;
        for slot in 0..self.writer.reader().slot_count() {
            let meta = self.writer.meta(slot);
            if meta.kind == SlotKind::Free {
                continue;
            }
            if meta.sequence > sequence {
                high_water = slot + 1;
                continue;
            }
            self.free_slot(slot, meta);
        }
        self.seen.high_water = high_water;
    }

    /// Frees a slot.
    pub(crate) fn free_slot(&mut self, slot: u32, before: SlotMeta) {
        let free = SlotMeta { sequence: 0, epoch: 0, kind: SlotKind::Free, deadline_ms: 0 };
        self.writer.write(slot, free, &[], &[]);
        self.seen.live -= u64::from(before.kind == SlotKind::Live);
    }
}
