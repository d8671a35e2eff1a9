//! Large tables at rest: after half a minute without a write, and at a close.
//!
//! Only writes cause spills and merges, so a table would otherwise keep its memtable, its dead rows and its reserve.

use super::steps::Steps;
use crate::shard::Shard;
use slotcask_large::Urge;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const REST_AFTER: Duration = Duration::from_secs(30);
/// Memtables with fewer bytes in all stay in memory.
const UNSPILLED_MIN: u64 = 1 << 20;
/// A close merges only tables with at most this many live bytes, and begins steps for this long.
const CLOSING_BYTES_MAX: u64 = 64 << 20;
const CLOSING_MAX: Duration = Duration::from_secs(1);

/// The room of the memtables, which each write changes, and the time since which it has had this value.
pub(super) type Quiet = Option<(u64, Duration)>;

impl Shard {
    /// Notes whether the tables rest, and spills their memtables when they begin to. The caller holds the upkeep lock.
    pub(super) fn tend_rest(&self, quiet: &mut Quiet, now: Duration) {
        let mut guard = self.lock();
        let large = &mut guard.state().large;
        let was_resting = self.large.is_resting.load(Relaxed);
        let is_quiet =
            |(room, _): &(u64, _)| *room == large.room || was_resting && !large.is_written;
        let since = quiet.filter(is_quiet).map_or(now, |(_, since)| since);
        let is_resting = now >= since + REST_AFTER;
        self.large.is_resting.store(is_resting, Relaxed);
        if is_resting && !was_resting {
            // The next writer extends the reserve again.
            (large.is_written, large.room) = (false, 0);
            if large.unspilled_bytes() >= UNSPILLED_MIN {
                // A failing spill must not leave ever more frozen memtables.
                let parts = large.parts.values().filter(|part| part.unspilled_bytes().1 == 0);
                parts.for_each(|part| part.freeze());
            }
        }
        *quiet = Some((large.room, since));
        drop(guard);
        if is_resting && !was_resting {
            *self.large.tended.lock() = None;
        }
    }

    /// Frees the space that the tables do not need, after the last checkpoint of a close.
    pub(crate) fn leave_large(&self) {
        if !self.large.is_used() {
            return;
        }
        // A run that has only read writes nothing.
        if self.large.spill_count.load(Relaxed) > 0 && !self.role.awaits_leader() {
            self.merge_at_close();
        }
        self.lock().state().large.is_written = false;
        self.remove_retired(true);
        self.trim_large_reserve();
    }

    fn merge_at_close(&self) {
        let (merges, start) = (&mut *self.large.merges.lock(), self.env.clock.monotonic());
        let goes_on = || {
            self.env.clock.monotonic() < start + CLOSING_MAX && self.log.poison_cause().is_none()
        };
        for (table, part) in self.large_parts() {
            let (bytes, now_ms) = (part.layers().bytes(), self.merge_time(table));
            let waste = part.layers().waste_at_rest(now_ms);
            let mut is_due = waste.is_some_and(|it| bytes.saturating_sub(it) <= CLOSING_BYTES_MAX);
            while is_due && goes_on() {
                let (mut steps, table) = (Steps::of_close(), (table, Some(Arc::clone(&part))));
                let stepped = self.step_table((merges, &mut steps), table, (Urge::Rest, start));
                // The table is whole after each step, so a failure only leaves its dead rows.
                is_due = self.end_steps(merges, steps).and(stepped).unwrap_or(false);
            }
        }
    }
}
