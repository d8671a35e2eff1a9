//! Spills memtables that hold back dead rows.
//!
//! Deletes are small, so they may never fill a memtable or the log, and merges know nothing of them
//! before their spill. Once a second, the shard's thread therefore examines the tables with new
//! deletes, range marks or expired rows. A busy shard leaves them to its checkpoints. A spill
//! must also free four times the size of a manifest record.

use super::LargeState;
use super::agenda::Agenda;
use super::rest::Quiet;
use crate::shard::Shard;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of tables that are examined in one interval.
const TABLES_MAX: usize = 256;
/// A table is examined again once its removals have grown by this part, which limits the reads.
const GROWTH_PART: u64 = 8;
/// Fewer dead bytes than this stay, in all tables together.
const DEAD_MIN: u64 = 256 << 10;
/// The dead bytes must exceed the shard's writes of this many seconds.
const QUIET_SECONDS: u64 = 16;

/// Counts the deletes and expiring puts of each table, under the shard lock.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    /// The latest table with its count, which `counts` lacks.
    latest: (u32, u64),
    counts: BTreeMap<u32, u64>,
}

impl Removals {
    /// The count of a change that may have removed any number of rows.
    const ANY: u64 = u64::MAX;

    #[inline]
    pub(crate) fn note_row(&mut self, table: u32) {
        if self.latest.0 != table {
            self.turn_to(table);
        }
        self.latest.1 += 1;
    }

    pub(crate) fn note_range(&mut self, table: u32) {
        self.counts.insert(table, Self::ANY);
    }

    #[inline(never)]
    fn turn_to(&mut self, table: u32) {
        if let (before, count @ 1..) = std::mem::replace(&mut self.latest, (table, 0)) {
            let sum = self.counts.entry(before).or_default();
            *sum = sum.saturating_add(count);
        }
    }

    fn take(&mut self) -> BTreeMap<u32, u64> {
        self.turn_to(self.latest.0);
        std::mem::take(&mut self.counts)
    }
}

/// The removals in the memtable of a table.
#[derive(Debug, Default)]
struct Counted {
    examined: u64,
    new: u64,
    /// An examination visits all range marks, so the next one waits a millisecond for each.
    not_before_ms: u64,
}

/// The estimates of dead rows in memtables. Used under the upkeep lock.
#[derive(Debug, Default)]
pub(super) struct DeadRows {
    counted: BTreeMap<u32, Counted>,
    /// The tables to examine.
    agenda: Agenda,
    /// The tables that are worth a spill, with the bytes that it would free; and their sum.
    dead: BTreeMap<u32, u64>,
    dead_bytes: u64,
    /// Start of the current interval, and the log position at that time.
    since: Duration,
    position: u64,
    quiet: Quiet,
}

impl DeadRows {
    /// An opening has not counted the records that it has redone.
    pub(super) fn new(state: &LargeState) -> Self {
        let mut rows = Self::default();
        let redone = state.parts.iter().filter(|(_, part)| part.unspilled_bytes().0 > 0);
        redone.for_each(|(table, _)| rows.count(*table, Removals::ANY));
        rows
    }

    fn count(&mut self, table: u32, removals: u64) {
        let counted = self.counted.entry(table).or_default();
        counted.new += if removals == Removals::ANY { 0 } else { removals };
        if removals == Removals::ANY || counted.new > counted.examined / GROWTH_PART {
            counted.examined += std::mem::take(&mut counted.new);
            self.agenda.set(table, Some(counted.not_before_ms));
        }
    }

    fn set_dead(&mut self, table: u32, bytes: u64) {
        let before =
            if bytes > 0 { self.dead.insert(table, bytes) } else { self.dead.remove(&table) };
        self.dead_bytes = self.dead_bytes - before.unwrap_or(0) + bytes;
    }

    /// The next memtable may have some of the counted removals.
    pub(super) fn note_spill(&mut self, table: u32) {
        if self.counted.remove(&table).is_some() {
            self.set_dead(table, 0);
            self.count(table, Removals::ANY);
        }
    }
}

impl Shard {
    /// Freezes the memtables whose spill frees enough space. A quiet shard also shrinks its reserve
    /// after tables have shrunk. The caller holds the upkeep lock.
    pub(super) fn freeze_dead(&self) {
        let (rows, now) = (&mut *self.large.dead.lock(), self.env.clock.monotonic());
        if now < rows.since + INTERVAL {
            return;
        }
        self.tend_rest(&mut rows.quiet, now);
        let (position, removals) = {
            let mut guard = self.lock();
            (guard.position(), guard.state().large.removals.take())
        };
        let seconds = (now - std::mem::replace(&mut rows.since, now)).as_secs();
        let written = position.saturating_sub(std::mem::replace(&mut rows.position, position));
        let least = DEAD_MIN.max(written / seconds * QUIET_SECONDS);
        removals.into_iter().for_each(|(table, count)| rows.count(table, count));
        self.examine(rows);
        // A busy shard checks again when it is quiet.
        let reserved = self.large.reserved.load(Relaxed);
        if reserved > least && self.large.has_shrunk.fetch_and(least > DEAD_MIN, Relaxed) {
            let needed = self.reserve_needed(&self.lock().state_ref().large).total();
            if reserved > 2 * needed + least {
                self.trim_large_reserve();
            }
        }
        if rows.dead_bytes >= least && rows.dead_bytes >= self.bytes_per_commit() {
            let mut guard = self.lock();
            // The log may still have these rows.
            guard.state().usage.removed_bytes += rows.dead_bytes;
            let parts = &guard.state_ref().large.parts;
            let dead = std::mem::take(&mut rows.dead).into_keys();
            // A failing spill must not leave ever more frozen memtables.
            let dead = dead.filter_map(|table| parts.get(&table));
            dead.filter(|part| part.unspilled_bytes().1 == 0).for_each(|part| part.freeze());
            rows.dead_bytes = 0;
            self.large.has_shrunk.store(true, Relaxed);
        }
    }

    fn examine(&self, rows: &mut DeadRows) {
        let now_ms = self.timer.now_ms(&self.env);
        for _ in 0..TABLES_MAX {
            let Some(table) = rows.agenda.pop(now_ms) else { break };
            let part = self.large_part(table).filter(|part| part.unspilled_bytes().0 > 0);
            if part.is_none() {
                rows.counted.remove(&table);
            }
            let dead = part.map(|part| part.dead(now_ms)).unwrap_or_default();
            if let Some(counted) = rows.counted.get_mut(&table) {
                counted.not_before_ms = now_ms + dead.marks;
            }
            rows.set_dead(table, dead.bytes);
            rows.agenda.set(table, dead.next_ms);
            self.flush_between();
        }
    }
}
