//! The end of loading: reports damage that redo did not explain, and builds the index and the allocator.

use crate::error::{Corruption, FixedError, Result};
use crate::loading::{LoadReport, Loading};
use crate::page_set::PageSet;
use crate::recovery::{PageDecision, SlotCase, SlotDecision, decide_page, decide_slot};
use crate::table::{FixedTable, order};
use slotcask_format::slot::SlotKind;
use slotcask_index::SlotWriter;
use slotcask_io::check_memory;
use slotcask_ordered::Slots;
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum number of findings to report.
const FINDINGS_MAX: usize = 1000;
/// Minimum number of live keys to use several threads.
const LIVE_MIN: u64 = 100_000;

impl Loading {
    /// Checks the loaded slots, and builds the index and the allocator. `log_end` is the last sequence of the log.
    /// `valid(epoch, sequence)` must return whether the epoch history contains that record; a history that contains a
    /// record must also contain all lower sequences of that epoch. `hash` must be the hash function that callers of the
    /// table use.
    ///
    /// # Errors
    /// [`FixedError::Corrupt`] with the first finding; [`FixedError::Io`] when disk space for the redone slots cannot
    /// be allocated.
    pub fn finish(
        self,
        log_end: u64,
        valid: &dyn Fn(u32, u64) -> bool,
        hash: impl Fn(&[u8]) -> u64 + Sync,
    ) -> Result<(FixedTable, LoadReport)> {
        let writable = self.writable;
        let (mut table, report) = self.finish_reading(log_end, valid, hash)?;
        if writable {
            table.begin_writing()?;
        }
        Ok((table, report))
    }

    /// Like [`Loading::finish`], but writes nothing. Call [`FixedTable::begin_writing`] before any other use of the
    /// table, after the whole store has been checked.
    ///
    /// # Errors
    /// Same as [`Loading::finish`].
    pub fn finish_reading(
        mut self,
        log_end: u64,
        valid: &dyn Fn(u32, u64) -> bool,
        hash: impl Fn(&[u8]) -> u64 + Sync,
    ) -> Result<(FixedTable, LoadReport)> {
        // Building the index takes about a byte for each slot.
        check_memory("the index of a fixed table", self.seen.high_water.into())?;
        self.settle(log_end, valid, hash);
        match self.findings.first() {
            Some(first) => Err(FixedError::Corrupt(first.clone())),
            None => self.into_table(),
        }
    }

    /// Like [`Loading::finish`], but returns up to 1000 findings instead of the table.
    #[must_use]
    pub fn check(
        mut self,
        log_end: u64,
        valid: &dyn Fn(u32, u64) -> bool,
        hash: impl Fn(&[u8]) -> u64 + Sync,
    ) -> (Vec<Corruption>, LoadReport) {
        self.settle(log_end, valid, hash);
        (self.findings, self.report)
    }

    /// Like [`Loading::check`], for a log that cannot be read to its end. Reports only damage that the lost records
    /// could not explain. If a checkpoint was writing pages when the store stopped, the lost records could explain any
    /// damaged slot or page.
    #[must_use]
    pub fn check_without_log(mut self) -> (Vec<Corruption>, LoadReport) {
        if self.at_rest {
            self.judge_bad_slots();
            self.judge_suspects();
        }
        (self.findings, self.report)
    }

    fn settle(
        &mut self,
        log_end: u64,
        valid: &dyn Fn(u32, u64) -> bool,
        hash: impl Fn(&[u8]) -> u64 + Sync,
    ) {
        self.judge_bad_slots();
        self.judge_suspects();
        let outside =
            |(epoch, highest): &(u32, u64)| *highest > log_end || !valid(*epoch, *highest);
        if self.seen.epochs.iter().any(outside) {
            self.judge_sequences(log_end, valid);
        }
        let mut duplicates = Vec::new();
        let threads = if self.seen.live < LIVE_MIN { 1 } else { self.options.load_threads };
        self.writer.index_all(threads, hash, &mut duplicates);
        for (first, second) in duplicates {
            let reason = format!("slot {first} holds the same key");
            self.find(self.place.bad_slots("slot", second, reason));
        }
        self.report.keys = self.seen.live;
    }

    fn find(&mut self, corruption: Corruption) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(corruption);
        }
    }

    /// Reports damaged slots that were neither rewritten by redo nor freed by a clear.
    fn judge_bad_slots(&mut self) {
        let case = SlotCase { good: false, ..SlotCase::CHECKPOINTED };
        let bad = std::mem::take(&mut self.seen.bad);
        for slot in bad.iter().take(FINDINGS_MAX) {
            if decide_slot(case) != SlotDecision::Bad {
                continue;
            }
            let reason = self.seen.reasons.iter().find(|(number, _)| *number == slot);
            let reason = reason
                .map_or("it does not match its checksum".to_owned(), |(_, reason)| {
                    reason.to_string()
                });
            let reason = format!("{reason}, and no record of the log explains it");
            self.find(self.place.bad_slots("slot", slot, reason));
        }
    }

    /// Reports pages that differ from the map without explanation.
    fn judge_suspects(&mut self) {
        let suspects = std::mem::take(&mut self.seen.suspects);
        for page in suspects.iter() {
            // Records explain a difference only if a checkpoint was writing pages when the store stopped.
            let touched = self.dirty.contains(page) && !self.at_rest;
            match decide_page(false, touched, false) {
                PageDecision::Keep | PageDecision::Rewrite => {}
                PageDecision::Bad => {
                    let reason = "it is not what the last checkpoint wrote: a write was lost, or went to a \
                                  wrong place, or the page rotted";
                    self.find(self.place.bad_slots("page", page, reason));
                }
            }
        }
    }

    /// Checks whether each slot's record lies beyond the log or was discarded by a later epoch. This second pass is
    /// rarely needed.
    fn judge_sequences(&mut self, log_end: u64, valid: &dyn Fn(u32, u64) -> bool) {
        let mut high_water = 0;
        for slot in 0..self.seen.high_water {
            let meta = self.writer.meta(slot);
            if meta.kind == SlotKind::Free {
                continue;
            }
            let case = SlotCase {
                good: true,
                redone: false,
                cleared: false,
                in_log: meta.sequence <= log_end,
                in_epochs: meta.epoch <= self.epoch_last,
                in_history: valid(meta.epoch, meta.sequence),
            };
            match decide_slot(case) {
                SlotDecision::Keep => high_water = slot + 1,
                SlotDecision::Free => {
                    self.free_slot(slot, meta);
                    self.dirty.insert(self.place.layout.page_of(slot));
                    self.report.slots_void += 1;
                }
                SlotDecision::BeyondHistory => {
                    high_water = slot + 1;
                    let reason = format!(
                        "it is of epoch {}, and the history ends at epoch {}: put back the history file that belongs to it",
                        meta.epoch, self.epoch_last
                    );
                    self.find(self.place.bad_slots("slot", slot, reason));
                }
                SlotDecision::Bad | SlotDecision::BeyondLog => {
                    high_water = slot + 1;
                    let sequence = meta.sequence;
                    let reason = format!(
                        "its sequence {sequence} lies beyond the end of the log, {log_end}"
                    );
                    self.find(self.place.bad_slots("slot", slot, reason));
                }
            }
        }
        self.seen.high_water = high_water;
    }

    fn into_table(mut self) -> Result<(FixedTable, LoadReport)> {
        let layout = self.place.layout;
        let high_water = self.seen.high_water;
        let used_pages = high_water.div_ceil(layout.slots_per_page as u32);
        // These pages have never been written: redo extended the table, or the table was cleared.
        for page in self.written_pages..used_pages {
            self.dirty.insert(page);
        }
        let free = self.free_slots(high_water)?;
        let order = order(&self.schema);
        if let Some(order) = &order {
            let threads = if self.seen.live < LIVE_MIN { 1 } else { self.options.load_threads };
            order.load(&Loaded(&self.writer, high_water), self.seen.live as usize, threads)?;
        }
        // Do not write pages after the last used slot. Their slots will later be allocated as new
        // ones.
        let mut dirty = PageSet::default();
        for page in self.dirty.iter().take_while(|page| *page < used_pages) {
            dirty.insert(page);
        }
        self.budget.take_used(high_water);
        let Self { place, schema, options, budget, writer, map, writable, .. } = self;
        let table = FixedTable {
            has_files: writable && self.allocated_pages.is_some(),
            small: None,
            schema,
            options,
            budget,
            writer,
            free,
            high_water,
            granted: high_water,
            allocated_pages: self.allocated_pages.unwrap_or(0),
            dirty,
            spare: PageSet::default(),
            map: Some(map),
            buf: None,
            life: u64::from(self.cleared),
            committed_life: 0,
            clear_sequence: self.clear_sequence,
            checkpoints: 0,
            unsynced: None,
            is_shortened: false,
            order,
            place: Arc::new(place),
        };
        Ok((table, self.report))
    }

    /// Free slots below `high_water`, in the order in which they were freed.
    fn free_slots(&self, high_water: u32) -> Result<VecDeque<u32>> {
        let count = (u64::from(high_water) - self.seen.live) as usize;
        check_memory("the free slots of a fixed table", 8 * count as u64)?;
        // Sequences are scaled to 32 bits, which halves the memory. The order is exact for the first 2^32 records.
        let highest = self.seen.epochs.iter().map(|(_, highest)| *highest).max().unwrap_or(0);
        let shift = u32::BITS.saturating_sub(highest.leading_zeros());
        let slots = (0..high_water).map(|slot| (self.writer.meta(slot), slot));
        let free = slots.filter(|(meta, _)| meta.kind != SlotKind::Live).take(count);
        let mut pairs = Vec::with_capacity(count);
        pairs.extend(
            free.map(|(meta, slot)| {
                [u32::try_from(meta.sequence >> shift).unwrap_or(u32::MAX), slot]
            }),
        );
        pairs.sort_unstable_by_key(|[freed, slot]| u64::from(*freed) << 32 | u64::from(*slot));
        let mut free = pairs.into_flattened();
        (0..count).for_each(|at| free[at] = free[2 * at + 1]);
        free.truncate(count);
        free.shrink_to_fit();
        Ok(free.into())
    }
}

/// The loaded slots, and their number.
struct Loaded<'a>(&'a SlotWriter, u32);

impl Slots for Loaded<'_> {
    fn count(&self) -> u32 {
        self.1
    }

    fn is_live(&self, slot: u32) -> bool {
        self.0.meta(slot).kind == SlotKind::Live
    }

    fn key_of(&self, slot: u32, key: &mut [u8]) {
        self.0.key_of(slot, key);
    }

    fn prefetch(&self, slot: u32) {
        self.0.prefetch_write(slot);
    }
}
