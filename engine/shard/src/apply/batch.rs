//! Atomic batches of writes.

use crate::apply::{Change, HashedKey, Row, ShardGuard, WriteBlocked};
use crate::deadlines::SlotPlace;
use slotcask_cask::ByHash;
use slotcask_format::mutants;
use slotcask_format::record::{RecordKind, SLOT_NONE};
use slotcask_log::Urgency;
use std::collections::HashMap;
use std::hash::{Hash, Hasher};

/// One change in a batch. The key is `None` for a replicated record that only occupies a
/// sequence.
pub type Step<'a> = (Option<HashedKey<'a>>, Change<'a>);

/// The changes of a batch with their rows.
pub(super) type Planned<'a> = Vec<(Row<'a>, &'a Change<'a>)>;

/// The record that a batch logs when it removes a missing key from a fixed table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absent {
    /// Nothing is logged.
    Omitted,
    /// A no-op record, which keeps the follower's sequence numbers equal to the leader's.
    Skipped,
}

/// A key of a fixed table.
#[derive(PartialEq, Eq)]
struct SlotKey<'a> {
    table: u32,
    hash: u64,
    key: &'a [u8],
}

impl Hash for SlotKey<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash ^ u64::from(self.table).rotate_right(16));
    }
}

impl ShardGuard<'_> {
    /// Applies all changes in order and in one flush. Returns the sequence of the last one.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the batch must wait or is refused. Nothing has changed in that
    /// case.
    pub fn write_batch(&mut self, steps: &[Step<'_>], absent: Absent) -> Result<u64, WriteBlocked> {
        self.admit_batch(steps, 0)?;
        let planned = self.plan_batch(steps, absent)?;
        Ok(self.apply_all(&planned))
    }

    /// Finds memory and room in the log for a batch, and for `more` bytes of other records.
    #[inline(always)]
    pub(super) fn admit_batch(
        &mut self,
        steps: &[Step<'_>],
        more: usize,
    ) -> Result<(), WriteBlocked> {
        // Removals free space, so they may use the reserved last segment.
        let has_puts = steps.iter().any(|(_, change)| change.kind == RecordKind::Put);
        let urgency = if has_puts { Urgency::Normal } else { Urgency::Reserve };
        let size = steps.iter().map(|(_, change)| change.size).sum::<usize>() + more;
        self.admit(size, urgency, |guard| {
            let puts = steps.iter().filter(|(_, change)| change.kind == RecordKind::Put);
            let rows = puts.filter_map(|(key, _)| guard.find((*key)?).ok());
            rows.filter(|row| row.is_absent()).count() as u64
        })?;
        if steps.iter().any(|(key, _)| matches!(key, Some(HashedKey::Cask(..)))) {
            self.next_location(0)?;
        }
        if !self.state_ref().large.parts.is_empty()
            && steps.iter().any(|(key, _)| matches!(key, Some(HashedKey::Large(..))))
        {
            self.admit_large(has_puts)?;
        }
        Ok(())
    }

    /// Finds the rows of a batch, and reserves slots for the new ones.
    #[inline(always)]
    pub(super) fn plan_batch<'a>(
        &mut self,
        steps: &'a [Step<'a>],
        absent: Absent,
    ) -> Result<Planned<'a>, WriteBlocked> {
        let mut planned = Vec::with_capacity(steps.len());
        if let Err(blocked) = self.plan(steps, absent, &mut planned) {
            self.unplan(planned);
            return Err(blocked);
        }
        Ok(planned)
    }

    /// Releases the slots of a plan in reverse order, which restores the free list.
    pub(super) fn unplan(&mut self, planned: Planned<'_>) {
        for (row, _) in planned.into_iter().rev() {
            if let Row::Fixed(at, _, None) = row
                && let Some(table) = self.state().table(at.table)
            {
                table.unreserve(at.slot);
            }
        }
    }

    /// Finds or reserves the row of each change. Each change sees the effect of the earlier changes in the batch.
    fn plan<'a>(
        &mut self,
        steps: &'a [Step<'a>],
        absent: Absent,
        planned: &mut Planned<'a>,
    ) -> Result<(), WriteBlocked> {
        // Rows of fixed tables after the changes planned so far.
        let mut changed: HashMap<SlotKey<'a>, Row<'a>, ByHash> = HashMap::default();
        if steps.len() > 1 && steps.iter().any(|(key, _)| matches!(key, Some(HashedKey::Fixed(..))))
        {
            changed.reserve(steps.len());
        }
        for (key, change) in steps {
            let mut row = match key {
                Some(key) => self.find(*key)?,
                None => Row::Nowhere,
            };
            let Row::Fixed(SlotPlace { table, .. }, hash, _) = row else {
                planned.push((row, change));
                continue;
            };
            let is_put = change.kind == RecordKind::Put;
            let name = SlotKey { table, hash, key: change.key };
            row = changed.get(&name).copied().unwrap_or(row);
            if let Row::Fixed(at, _, None) = &mut row {
                if is_put {
                    at.slot = self.reserve_slot(table)?;
                } else if absent == Absent::Skipped {
                    row = Row::Nowhere;
                } else {
                    continue;
                }
            }
            planned.push((row, change));
            if let (Row::Fixed(at, ..), true) = (row, steps.len() > 1) {
                let missing = Row::Fixed(SlotPlace { table, slot: SLOT_NONE }, hash, None);
                let written = Row::slot(at, hash, change.expires_ms.unwrap_or(0));
                changed.insert(name, if is_put { written } else { missing });
            }
        }
        Ok(())
    }

    /// Applies planned changes as one batch, and returns the sequence of the last one. The caller
    /// has reserved their slots and log space.
    fn apply_all(&mut self, planned: &[(Row<'_>, &Change<'_>)]) -> u64 {
        let mark = (planned.len() > 1).then_some(&self.shard.batch_mark);
        mark.inspect(|mark| mark.advance());
        self.apply_planned(planned);
        mark.inspect(|mark| mark.advance());
        self.last_sequence()
    }

    /// As [`ShardGuard::apply_all`], for a caller that marks the batch.
    #[inline(always)]
    pub(super) fn apply_planned(&mut self, planned: &[(Row<'_>, &Change<'_>)]) {
        let mut next = 0;
        while let Some((row, change)) = planned.get(next) {
            if next > 0 && mutants::active("split_batch") {
                self.split_flush();
                let size = planned.iter().map(|(_, change)| change.size).sum();
                let _ = self.reserve(size, Urgency::Reserve);
            }
            let count = self.apply_run(planned, next);
            if count == 0 {
                self.apply(*row, change, Change::batch_flags(next, planned.len()));
            }
            next += count.max(1);
        }
    }

    /// Removes keys as one batch, and returns the last sequence. The caller found the rows under the same lock.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the batch must wait or is refused. Nothing has changed in that
    /// case.
    pub(crate) fn remove_all(
        &mut self,
        rows: &[(Row<'_>, &[u8])],
        kind: RecordKind,
    ) -> Result<u64, WriteBlocked> {
        let changes: Vec<Change<'_>> =
            rows.iter().map(|(_, key)| Change::remove(key, kind)).collect();
        self.reserve(changes.iter().map(|change| change.size).sum(), Urgency::Reserve)?;
        self.next_location(0)?;
        let rows = rows.iter().map(|(row, _)| *row);
        Ok(self.apply_all(&rows.zip(&changes).collect::<Vec<_>>()))
    }
}
