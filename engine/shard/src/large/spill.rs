//! Spills: frozen memtables become the newest layer of their table. They run under the upkeep lock.
//!
//! 1. A writer or a checkpoint freezes the memtable under the shard lock, so between two batches.
//! 2. The files are written and synced, and then their directory.
//! 3. The log becomes durable through the memtable's last sequence.
//! 4. One manifest record lists the files and that sequence.

use super::commit::Edit;
use super::space::Borrower;
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_format::mutants;
use slotcask_large::{Part, Spill};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

/// The shard's thread tends the reserve after this many bytes of log for each table.
const LOGGED_PER_TABLE: u64 = 32;
/// The same while only other tables are written, which matter only because they fill the disk.
const LOGGED_BESIDE_TABLE: u64 = 4096;

/// The inputs of the reserve's size.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tended {
    position: u64,
    /// The number of commits, the bytes of the reserve, and whether the log is refused space.
    state: (u64, u64, bool),
}

impl Shard {
    pub(super) fn large_parts(&self) -> Vec<(u32, Arc<Part>)> {
        self.lock()
            .state_ref()
            .large
            .parts
            .iter()
            .map(|(id, part)| (*id, Arc::clone(part)))
            .collect()
    }

    pub(super) fn large_part(&self, table: u32) -> Option<Arc<Part>> {
        self.lock().state_ref().large.parts.get(&table).cloned()
    }

    pub(super) fn has_frozen(&self) -> bool {
        self.lock().state_ref().large.parts.values().any(|part| part.unspilled_bytes().1 > 0)
    }

    /// Spills all frozen memtables, and commits clears and drops. Returns whether there were any.
    /// The caller holds the upkeep lock. See [`Shard::checkpoint`] for `between`.
    pub(crate) fn spill_frozen(&self, between: &mut dyn FnMut()) -> Result<bool> {
        if !self.large.is_used() {
            return Ok(false);
        }
        self.check_poison()?;
        // The files of a cleared table may be the room that a spill needs.
        let mut done = self.commit_removals()?;
        self.remove_retired(false);
        let (now_ms, mut spills, mut failed) = (self.timer.now_ms(&self.env), Vec::new(), Ok(()));
        let goes_on = &mut || {
            between();
            true
        };
        for (table, part) in self.large_parts() {
            let time_ms = || {
                let (lacks_space, mut guard) = (self.lacks_space(), self.lock());
                let time_ms = guard.drop_time(table, now_ms, lacks_space);
                guard.dropping(table, time_ms)
            };
            match Spill::write(&part, time_ms, &mut Borrower { shard: self, leaves: 0, goes_on }) {
                Ok(spill) => spills.extend(spill.map(|spill| (table, part, spill))),
                Err(error) => {
                    failed = Err(Error::of_large(error, self.id()));
                    break;
                }
            }
        }
        if !spills.is_empty() {
            // A reader may have marked a gap of expired rows since the spills began.
            let now_ms = self.timer.now_ms(&self.env).max(now_ms);
            let edits = spills.iter().map(|(table, part, spill)| {
                let Spill { era, memtables, .. } = *spill;
                let layers = Box::new(|layers: &_| spill.on(layers));
                Edit { table: *table, part, era, written: &spill.pieces, memtables, now_ms, layers }
            });
            self.commit_layers(&edits.collect::<Vec<_>>())?;
            self.large.spill_count.fetch_add(spills.len() as u64, Relaxed);
            let pieces = spills.iter().flat_map(|(.., spill)| &spill.pieces);
            self.large.pace.note_spill(pieces.map(|piece| piece.file.size).sum());
            *self.large.spill_retry.lock() = Default::default();
            spills.into_iter().for_each(|(table, ..)| self.large.dead.lock().note_spill(table));
            self.remove_retired(false);
            done = true;
        }
        failed.map(|()| done)
    }

    /// Spills all memtables. The caller holds the upkeep lock.
    pub(super) fn spill_all(&self) -> Result<bool> {
        let earlier = self.spill_frozen(&mut || self.between())?;
        self.lock().state_ref().large.parts.values().for_each(|part| part.freeze());
        Ok(self.spill_frozen(&mut || self.between())? | earlier)
    }

    /// Makes the rows of [`ShardGuard::put_unlogged`](crate::ShardGuard::put_unlogged) durable.
    ///
    /// # Errors
    /// Fails like a checkpoint.
    pub fn save_unlogged(&self) -> Result<()> {
        if self.large.is_used() {
            let _upkeep = self.upkeep.lock();
            self.check_open()?;
            self.spill_all()?;
        }
        Ok(())
    }

    /// The part of a checkpoint after it has chosen its redo point and frozen the memtables.
    pub(crate) fn spill_for_checkpoint(&self, between: &mut dyn FnMut()) -> Result<()> {
        if mutants::active("checkpoint_skips_spill") {
            return Ok(());
        }
        self.spill_frozen(between).map(drop)
    }

    /// The part of a round of upkeep. Returns whether there was work.
    pub(crate) fn tend_large(&self, idle: bool) -> Result<bool> {
        // A follower may still have to undo the end of its log.
        if !self.large.is_used() || self.role.awaits_leader() {
            return Ok(false);
        }
        if idle {
            self.freeze_dead();
        }
        let has_frozen = &self.large.home.has_frozen;
        let is_due = self.may_retry_spill()
            && (has_frozen.swap(false, Acquire)
                || self.lock().state_ref().large.unlisted.is_some());
        let spilled = if is_due { self.spill_frozen(&mut || self.between()) } else { Ok(false) };
        if spilled.is_err() {
            has_frozen.store(true, Relaxed);
            self.note_failed_spill();
        }
        if idle {
            self.remove_retired(false);
            if self.is_space_due() {
                self.tend_large_space();
            }
            self.limit_retired();
        }
        let merged = (idle || matches!(spilled, Ok(true))) && self.advance_large_merges();
        spilled.map(|spilled| spilled | merged)
    }

    /// Returns whether [`Shard::tend_large_space`], which visits all tables, may have work.
    fn is_space_due(&self) -> bool {
        let (position, step) = {
            let guard = self.lock();
            let large = &guard.state_ref().large;
            let each = if large.is_written { LOGGED_PER_TABLE } else { LOGGED_BESIDE_TABLE };
            (guard.position(), large.parts.len() as u64 * each)
        };
        let work = &self.large;
        let state =
            (work.commit_count.load(Relaxed), work.reserved.load(Relaxed), self.log.is_refused());
        let tended = &mut *work.tended.lock();
        let is_due = work.is_short.load(Relaxed)
            || tended.is_none_or(|it| it.state != state || position > it.position + step);
        if is_due {
            *tended = Some(Tended { position, state });
        }
        is_due
    }
}
