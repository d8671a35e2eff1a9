//! Checkpoints: write changed slots to their files, so that older log segments can be reused.
//!
//! A checkpoint has four steps:
//! 1. Large tables spill their memtables. A manifest record marks the beginning.
//!  2. Changed pages are copied under the shard lock, two at a time. They are written once the log
//!     is durable through their highest sequence.
//!  3. The slot file is synced. Then the page map is written to its other copy and synced.
//!  4. One manifest record commits the checkpoint and stores the slots of small tables. Older
//!     segments then leave the log.

use crate::error::{Error, Result};
use crate::shard::{Shard, Upkeep};
use slotcask_fixed::{Checkpoint, Finished, FixedTable, SmallSlots};
use slotcask_format::mutants;

/// Number of pages to copy while holding the shard lock. This takes about a microsecond, so that waiting writers spin
/// instead of sleeping.
const PAGES_PER_HOLD: usize = 2;

/// Number of changed small tables to copy while holding the shard lock.
const SMALL_PER_HOLD: usize = 16;
/// Maximum bytes of slots in one manifest record. If the small tables exceed this in total, some of
/// them get their own files.
const SMALL_MAX: usize = 16 << 20;

/// Small tables with the slots that a checkpoint commits.
type SmallTables = Vec<(u32, SmallSlots)>;

impl Shard {
    /// Takes a checkpoint. After each batch of pages but the last, the callback `between` runs without the shard lock,
    /// to flush and to prepare segments.
    ///
    /// # Errors
    /// A failed write or sync of pages poisons the shard. Lack of space for a new manifest does not poison it.
    pub fn checkpoint(&self, upkeep: &mut Upkeep, between: &mut dyn FnMut()) -> Result<()> {
        self.check_poison()?;
        self.limit_small()?;
        // A failing spill must not leave ever more frozen memtables.
        self.spill_for_checkpoint(between)?;
        let mut small = SmallTables::new();
        let result = self.checkpoint_with(upkeep, between, &mut small);
        if !small.is_empty() {
            let mut guard = self.lock();
            for (table, slots) in &small {
                if let Some(table) = guard.state().table(*table) {
                    table.small_ended(slots, result.is_ok());
                }
            }
        }
        result
    }

    /// Moves small tables to their own files once their slots exceed [`SMALL_MAX`] in total. The
    /// caller holds the upkeep lock.
    fn limit_small(&self) -> Result<()> {
        let (mut bytes, mut outgrown) = (0, Vec::new());
        for table in self.lock().state().tables.iter_mut().flatten() {
            bytes += table.small_len();
            if bytes > SMALL_MAX && table.is_small() {
                table.outgrow();
                outgrown.push(table.table());
            }
        }
        self.grow_tables(&outgrown).map(drop)
    }

    /// Copies the slots of all small tables that have changed.
    fn copy_small(&self, small: &mut SmallTables) {
        let mut next = 0;
        loop {
            let mut guard = self.lock();
            let tables = guard.state().tables.iter_mut().enumerate().skip(next);
            let tables = tables.filter_map(|(at, table)| Some((at, table.as_deref_mut()?)));
            let mut changed = tables.filter(|(_, table)| table.is_small() && table.has_dirty());
            let mut last = None;
            for (at, table) in changed.by_ref().take(SMALL_PER_HOLD) {
                small.push((table.table(), table.small_slots()));
                last = Some(at);
            }
            match last {
                Some(last) => next = last + 1,
                None => return,
            }
        }
    }

    fn checkpoint_with(
        &self,
        upkeep: &mut Upkeep,
        between: &mut dyn FnMut(),
        small: &mut SmallTables,
    ) -> Result<()> {
        let started = self.env.clock.monotonic();
        self.shelf.cache.trim_pages();
        let number = self.log.status().checkpoint + 1;
        let (redo, position, mut checkpoints) = {
            let mut guard = self.lock();
            let redo = guard.next_sequence();
            let position = guard.position();
            guard.state_ref().large.parts.values().for_each(|part| part.freeze());
            if upkeep.freeing.is_merging {
                self.drop_free_slots(guard.state());
            }
            // Memory is released only at the end of the checkpoint, and only if no new keys arrive
            // before then.
            guard.state().tables.iter_mut().flatten().for_each(|table| table.trim_memory());
            let tables = guard.state().tables.iter_mut().flatten();
            let begun: Vec<(u32, Checkpoint)> = tables
                .filter(|table| !table.is_small() && table.has_dirty())
                .map(|table| (table.table(), table.checkpoint_begin(number)))
                .collect();
            (redo, position, begun)
        };
        if let Err(error) = self.spill_for_checkpoint(between) {
            self.lock().state().each_table(checkpoints, FixedTable::checkpoint_failed);
            return Err(error);
        }
        if !checkpoints.is_empty() {
            // From here on, pages can be newer than the page map. The manifest records this for recovery.
            if let Err(error) = self.log.commit_state(|state| state.checkpoint_begun = number) {
                self.lock().state().each_table(checkpoints, FixedTable::checkpoint_failed);
                return Err(Error::of_log(error, self.id()));
            }
        }
        let redo = if mutants::active("redo_from_too_late") { redo + 1 } else { redo };
        let mut finished: Vec<(u32, Finished)> = Vec::with_capacity(checkpoints.len());
        // Set if the disk has no space to overwrite a page that is shared with a reflink copy of
        // the file. This is detected before the page is written.
        let mut refused = false;
        let written: Result<()> = checkpoints.iter_mut().try_for_each(|(table, checkpoint)| {
            self.write_pages(*table, checkpoint, between, &mut refused)?;
            let result =
                checkpoint.finish().map_err(|error| Error::of_fixed(error, self.id(), ""))?;
            let mut figures = self.figures.lock();
            figures.pages_written += result.pages_written;
            figures.page_bytes_written += result.bytes_written;
            finished.push((*table, result));
            Ok(())
        });
        if let Err(error) = written {
            if !refused {
                // The contents of the slot file are unknown now, so the shard must not continue.
                self.log.poison(error.to_string());
            }
            let mut guard = self.lock();
            guard.state().each_table(finished, FixedTable::checkpoint_failed);
            guard.state().each_table(checkpoints, FixedTable::checkpoint_failed);
            return Err(error);
        }
        // Like pages, the slots of small tables may be newer than the redo point.
        self.copy_small(small);
        // The records in the written pages are already durable. Also wait for the records in the
        // copied slots, and for all records before the redo point, which may now leave the log.
        let highest = small.iter().map(|(_, slots)| slots.highest).max().unwrap_or(0);
        let last = self.lock().last_sequence();
        self.wait_durable(last.min(redo - 1).max(highest), None)?;
        // First, records of cask tables move out of the segments that will leave the log.
        let leaving = match self.leave_log(redo, upkeep, between) {
            Ok(leaving) => leaving,
            Err(error) => {
                self.lock().state().each_table(finished, FixedTable::checkpoint_failed);
                return Err(error);
            }
        };
        let (states, ddl, table_last) = {
            let mut guard = self.lock();
            let state = guard.state();
            for (table, result) in &finished {
                if let Some(entry) = state.catalogue.tables.get_mut(table) {
                    (entry.checkpoint, entry.slots) = (result.checkpoint, None);
                }
            }
            for (table, slots) in &*small {
                if let Some(entry) = state.catalogue.tables.get_mut(table) {
                    entry.slots = Some(slots.slots.clone());
                }
            }
            let (catalogue, state) = (&state.catalogue, &*state);
            let is_small = |table| state.table_ref(table).is_some_and(|table| table.is_small());
            (catalogue.states(is_small), catalogue.ddl.clone(), catalogue.table_last)
        };
        let unnamed = self.unnamed_with(&leaving.merged.vanished);
        let committed = self.log.commit_checkpoint_with(
            redo,
            |state| {
                state.tables = states;
                state.ddl = ddl;
                state.table_last = table_last;
                state.unnamed.extend(unnamed);
                if upkeep.merge.is_none() || !mutants::active("merge_forgets_checkpoint") {
                    self.list_leaving(&leaving, state);
                }
            },
            || self.left_log(&leaving),
        );
        if committed.is_err() {
            self.leave_failed(&leaving);
        }
        let mut guard = self.lock();
        if let Err(error) = committed {
            guard.state().each_table(finished, FixedTable::checkpoint_failed);
            return Err(Error::of_log(error, self.id()));
        }
        guard.state().each_table(finished, FixedTable::checkpoint_done);
        guard.state().tables.iter_mut().flatten().for_each(|table| table.trim_memory());
        drop(guard);
        self.shelf.cache.trim_pages();
        self.count_held_files();
        let bytes = leaving.bytes();
        drop(leaving);
        slotcask_io::give_back(bytes);
        upkeep.checkpoints_idle =
            if upkeep.checkpoint_position == position { upkeep.checkpoints_idle + 1 } else { 0 };
        upkeep.checkpoint_position = position;
        upkeep.found_bytes = 0;
        upkeep.checkpoint_failed = None;
        let meanwhile = self.lock().position().saturating_sub(position);
        // Decay the estimate gradually after a slow checkpoint, because the device may become slow
        // again.
        upkeep.checkpoint_meanwhile = meanwhile.max(upkeep.checkpoint_meanwhile / 8 * 7);
        self.figures.lock().checkpoints += 1;
        if bytes > 0 {
            self.note_behind(upkeep);
        }
        let elapsed = self.env.clock.monotonic().saturating_sub(started);
        metrics::histogram!("slotcask_checkpoint_seconds").record(elapsed.as_secs_f64());
        Ok(())
    }

    fn write_pages(
        &self,
        table: u32,
        checkpoint: &mut Checkpoint,
        between: &mut dyn FnMut(),
        refused: &mut bool,
    ) -> Result<()> {
        loop {
            let mut more = true;
            while more && !checkpoint.batch_is_full() {
                let guard = self.lock();
                let Some(table) = guard.state_ref().table_ref(table) else { return Ok(()) };
                more = checkpoint.copy_batch(table, PAGES_PER_HOLD);
                drop(guard);
                checkpoint.seal_copied();
            }
            let highest = checkpoint.seal_batch();
            // Write-ahead rule: a page is written only after the log is durable through all of its records.
            if !mutants::active("checkpoint_without_log") {
                self.wait_durable(highest, None)?;
            }
            checkpoint.claim_batch().map_err(|error| {
                *refused = true;
                Error::of_fixed(error, self.id(), "").refusing("a checkpoint")
            })?;
            checkpoint.write_batch().map_err(|error| Error::of_fixed(error, self.id(), ""))?;
            if !more {
                return Ok(());
            }
            between();
        }
    }
}
