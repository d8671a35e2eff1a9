//! Frees the memory and disk space of dead records: those of overwritten, expired, deleted and cleared rows, and of dropped
//! tables.
//!
//! Checkpoints and merges are driven by writes, so a store that has become quiet would keep its dead records for good.
//! Such a store empties its log, merges its data files, and truncates the other files: at once after removals, and
//! otherwise after [`QUIET_DELAY`]. A busy store is left to the ordinary checkpoints, because it would soon need the space again.
//!
//! Watchers and followers read the log. A shard that has any closes its segment first, and takes the checkpoint a minute
//! later. Only closed segments leave the log, so the records of that minute stay.

use crate::apply::ShardGuard;
use crate::error::{Error, Result};
use crate::merge::compact::bytes_with_reserve;
use crate::shard::{Shard, Upkeep};
use crate::state::ShardState;
use parking_lot::MutexGuard;
use slotcask_fixed::FixedTable;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::record::record_size;
use slotcask_format::schema::DdlAction;
use slotcask_format::slot::SlotLayout;
use std::time::Duration;

/// Interval over which the writes are measured.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time that watchers and followers get to read a record, before the log is emptied.
const READERS_DELAY: Duration = Duration::from_secs(60);
/// Without removals, the shard must be quiet for this long. A store that overwrites rows in bursts then keeps its files.
const QUIET_DELAY: Duration = Duration::from_secs(30);
/// The writes of one interval must be less than this part of the unneeded bytes.
const QUIET_PART: u64 = 64;
/// Fewer unneeded bytes than this stay on the disk.
const UNNEEDED_MIN: u64 = 2 << 20;
/// With very small segments, a closing frees this many of them already.
const UNNEEDED_SEGMENTS: u64 = 8;
/// The unneeded bytes must be at least this part of the bytes that freeing them may rewrite.
const WORTH_PART: u64 = 8;
/// Files may take this many tenths of their live records, with the dead records that merges tolerate.
const NEEDED_TENTHS: u64 = 13;
/// Bytes of heap that an expired row leaves free: its entry in the list of expiry times.
const ENTRY_SIZE: u64 = 16;
/// Fewer bytes of deleted and cleared rows do not empty the log at once.
const REMOVED_MIN: u64 = 1 << 20;
/// An estimate visits all tables and files. The next one waits for this many bytes of changes for each of them, or for
/// [`REMOVED_MIN`].
const CHANGED_PER_VISIT: u64 = 4096;
/// Keydirs are visited once a row has expired for this many of them.
const KEYDIRS_PER_ROW: u64 = 16;

/// Counts the removed rows since the opening, with those that it has found.
#[derive(Debug, Clone, Copy, Default)]
struct Removed {
    expired: u64,
    bytes: u64,
}

impl Removed {
    const fn is_beyond(self, before: Self) -> bool {
        self.expired > before.expired || self.bytes >= before.bytes + REMOVED_MIN
    }
}

/// An estimate of the space that can be freed.
#[derive(Debug, Clone, Copy)]
struct Estimate {
    /// Bytes of the log, the data files and the slot files that live rows do not need.
    unneeded: u64,
    /// Bytes that a checkpoint and merges may write to free them.
    rewritten: u64,
    /// The estimate holds until one of these changes, or until [`changed_bytes`] exceeds `changed_max`.
    files_version: u64,
    has_snapshots: bool,
    changed_max: u64,
}

impl Estimate {
    /// The unneeded bytes from which freeing them pays, but at least `least`.
    fn worth(&self, least: u64) -> u64 {
        least.max(self.rewritten / WORTH_PART)
    }
}

/// The state of freeing space.
#[derive(Debug, Default)]
pub struct Freeing {
    /// Start of the current interval, and the log position at that time.
    since: Duration,
    position: u64,
    /// The records from before the opening stay in the log until this time, for its readers.
    found_wait: Duration,
    /// Number of expired rows when memory was last freed.
    expired_for_memory: u64,
    /// The removals when disk space was last freed.
    freed: Removed,
    /// Snapshots have kept the free slots at that time.
    has_kept_slots: bool,
    estimate: Option<Estimate>,
    /// Unneeded bytes that were left the last time.
    left: u64,
    /// Since when the shard has been quiet, with enough unneeded bytes.
    due_since: Option<Duration>,
    /// While readers of the log get their time: when the segment was closed, and the removals then.
    closed: Option<(Duration, Removed)>,
    /// The log was emptied. Merges now run even if they free less than half a segment.
    pub(crate) is_merging: bool,
    /// The log refused the removal of expired rows in this round.
    pub(crate) lacks_room: bool,
    /// Earliest time for the next attempt to make room for such removals.
    room_from: Duration,
}

impl Shard {
    /// Makes room as a blocked writer would, if a full disk keeps expired rows from being removed. A store without
    /// writes would otherwise stay full. Returns whether there is room now.
    pub(crate) fn make_room_for_expiry(&self, upkeep: &mut MutexGuard<'_, Upkeep>) -> Result<bool> {
        let now = self.env.clock.monotonic();
        let is_due =
            std::mem::take(&mut upkeep.freeing.lacks_room) && now >= upkeep.freeing.room_from;
        if !is_due || !self.log.is_refused() || self.check_open().is_err() {
            return Ok(false);
        }
        let made = self.make_segment_held(upkeep, None);
        upkeep.freeing.room_from = self.env.clock.monotonic() + INTERVAL;
        match made {
            Ok(()) => Ok(true),
            Err(error) if error.is_out_of_resources() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Frees the space of dead records, if that is due. Returns whether it did anything. The caller holds the upkeep
    /// lock.
    pub(crate) fn free_removed(&self, upkeep: &mut Upkeep) -> Result<bool> {
        let now = self.env.clock.monotonic();
        if now < upkeep.freeing.since + INTERVAL {
            return Ok(false);
        }
        self.log.tend_history().map_err(|error| Error::of_log(error, self.id()))?;
        let (position, removed) = self.position_and_removed();
        let freeing = &mut upkeep.freeing;
        let seconds = (now - std::mem::replace(&mut freeing.since, now)).as_secs();
        let written = position.saturating_sub(std::mem::replace(&mut freeing.position, position));
        let expired = removed.expired - freeing.expired_for_memory;
        if expired > self.lock().state_ref().casks.len() as u64 / KEYDIRS_PER_ROW {
            self.shrink_keydirs();
            slotcask_io::give_back(expired * ENTRY_SIZE);
            freeing.expired_for_memory = removed.expired;
        }
        let has_slots = freeing.has_kept_slots && !self.lock().state_ref().has_snapshots();
        let is_early = removed.expired == 0 && now < freeing.found_wait;
        if is_early || upkeep.merge.is_some() || !self.may_empty_log() {
            return Ok(false);
        }
        let estimate = freeing.estimate.filter(|it| self.still_holds(it));
        let estimate = *freeing.estimate.insert(estimate.unwrap_or_else(|| self.estimate()));
        let has_removals = removed.is_beyond(freeing.freed) || has_slots;
        let unneeded = estimate.unneeded.saturating_sub(self.kept_for_readers());
        freeing.left = freeing.left.min(unneeded);
        let unneeded = if has_removals { estimate.unneeded } else { unneeded };
        let least = estimate.worth(UNNEEDED_MIN).max(written / seconds * QUIET_PART);
        let is_worth = unneeded >= least + 2 * freeing.left;
        freeing.due_since = freeing.due_since.or(Some(now)).filter(|_| is_worth);
        let delay = if self.has_log_readers() { READERS_DELAY } else { Duration::ZERO };
        // A watcher may be slow, and overwrites alone are no reason to cut it off.
        let is_settled = self.is_replicated() && self.watched.read().is_empty();
        let is_due = freeing.due_since.is_some_and(|since| {
            let has_waited = now + delay >= since + QUIET_DELAY;
            has_removals || (has_waited && is_settled)
        });
        if freeing.closed.is_none() && is_due {
            // A further segment for each attempt would use up the log.
            if upkeep.checkpoint_failed.is_some() {
                return self.checkpoint_or_wait(upkeep, &mut || self.between());
            }
            let keeps_segment = !has_removals && self.has_unknown_readers();
            // Before the first write, the active segment is short.
            let mut guard = self.lock();
            let is_closed = keeps_segment || guard.rotate() || !guard.state_ref().epoch_open;
            freeing.closed = is_closed.then_some((now, removed));
        }
        let closed = freeing.closed.take_if(|(since, _)| is_due && now >= *since + delay);
        let Some((_, removed)) = closed else {
            freeing.closed.take_if(|(since, _)| !is_worth && now >= *since + delay);
            return Ok(false);
        };
        let has_kept_slots = self.lock().state_ref().keeps_free_slots();
        self.shrink_keydirs();
        freeing.is_merging = true;
        let done = self.checkpoint_or_wait(upkeep, &mut || self.between());
        // After a failure, the removals stay due.
        match done {
            Ok(true) => {
                (upkeep.freeing.freed, upkeep.freeing.has_kept_slots) = (removed, has_kept_slots)
            }
            _ => upkeep.freeing.is_merging = false,
        }
        done
    }

    /// True if a closing should free space.
    pub(crate) fn has_space_to_free(&self) -> bool {
        let least = UNNEEDED_MIN.min(UNNEEDED_SEGMENTS * self.log.config().segment_size);
        let estimate = self.estimate();
        self.may_empty_log() && estimate.unneeded >= estimate.worth(least)
    }

    /// False while a failover may be under way: a follower lacks records of this shard, or the shard's leader has been
    /// silent since the last call. Rolling back is then cheaper than a new copy, but only records in the log allow it.
    fn is_replicated(&self) -> bool {
        (self.role.take_heard() || !self.role.follows()) && !self.log.is_lacked()
    }

    /// Shrinks the slot files and the files of the log, if [`Shard::free_removed`] has emptied the log. Called when no merge is due.
    pub(crate) fn end_freeing(&self, upkeep: &mut Upkeep) -> bool {
        if !std::mem::take(&mut upkeep.freeing.is_merging) {
            return false;
        }
        let plans: Vec<_> = {
            let mut guard = self.lock();
            guard
                .state()
                .tables
                .iter_mut()
                .flatten()
                .filter_map(|table| table.shrink_plan())
                .collect()
        };
        for error in plans.into_iter().filter_map(|plan| plan.execute().err()) {
            tracing::warn!(shard = self.number, %error, "could not release unused space of a slot file");
        }
        self.shrink();
        // A long active segment grows again at once, and that must not look like new unneeded space.
        let _ = self.prepare();
        upkeep.freeing.due_since = None;
        let (position, removed) = self.position_and_removed();
        // The records from the time of the readers are still in the log, and the next turn frees them.
        let kept = self.kept_for_readers();
        let has_logged = self.lock().end_place().1 > kept + REMOVED_MIN;
        let has_more =
            self.has_log_readers() && (removed.is_beyond(upkeep.freeing.freed) || has_logged);
        let left = self.estimate().unneeded.saturating_sub(kept);
        upkeep.freeing.left = if has_more { 0 } else { left };
        (upkeep.freeing.position, upkeep.freeing.estimate) = (position, None);
        true
    }

    /// Returns the position of the log, and the removals so far.
    fn position_and_removed(&self) -> (u64, Removed) {
        let guard = self.lock();
        let state = guard.state_ref();
        let expired = state.counters.expired + state.expired_found;
        (guard.position(), Removed { expired, bytes: state.usage.removed_bytes })
    }

    /// Counts the removals from before the opening that the replay of the log does not show.
    pub(crate) fn begin_freeing(&self) {
        let log_bytes = self.log.status().used_bytes;
        let (freeing, now) = (&mut self.upkeep.lock().freeing, self.env.clock.monotonic());
        let mut guard = self.lock();
        let floor = guard.segments().next().map_or(u64::MAX, |(_, first)| first.max(1));
        let state = guard.state();
        let was_cleared = state.catalogue.tables.values().any(|it| it.clear_sequence >= floor);
        // An opening without cask tables does not read the whole log, so it may have missed the last drop.
        let was_dropped =
            state.catalogue.ddl.as_ref().is_some_and(|ddl| ddl.action == DdlAction::Drop)
                && state.casks.is_empty()
                && state.tables.iter().flatten().all(|table| table.is_small());
        state.usage.removed_bytes +=
            state.unneeded_slot_bytes() + u64::from(was_cleared || was_dropped) * REMOVED_MIN;
        // Watchers and followers get time to arrive.
        freeing.since = now;
        // Large tables count theirs later.
        let has_large = state.large.unspilled_bytes() > 0
            || state.large.parts.values().any(|part| part.layers().has_removed_rows(0));
        if state.usage.removed_bytes >= REMOVED_MIN || has_large || log_bytes >= REMOVED_MIN {
            freeing.found_wait = now + READERS_DELAY;
        }
    }

    /// True if watchers or followers may read the log.
    pub(crate) fn has_log_readers(&self) -> bool {
        self.role.is_followed() || !self.watched.read().is_empty()
    }

    /// True if readers that the history does not know may resume from the log: watchers, an archiver, followers of a store
    /// without a history, and the siblings of a follower after its promotion. Only removals end the active segment then.
    pub(crate) fn has_unknown_readers(&self) -> bool {
        let role = &self.role;
        role.was_read() || role.follows() || (role.is_followed() && !self.log.keeps_for_followers())
    }

    fn kept_for_readers(&self) -> u64 {
        if self.has_unknown_readers() { self.lock().end_place().1 } else { 0 }
    }

    /// Drops the free slots at the end of each fixed table, when a checkpoint begins. Snapshots and copies need them.
    pub(crate) fn drop_free_slots(&self, state: &mut ShardState) {
        if !self.is_copied() && !state.has_snapshots() {
            state.tables.iter_mut().flatten().for_each(|table| table.drop_free_end());
        }
    }

    fn shrink_keydirs(&self) {
        let sparse: Vec<_> = {
            let guard = self.lock();
            guard.state_ref().casks.values().filter(|keydir| keydir.is_sparse()).cloned().collect()
        };
        sparse.iter().for_each(|keydir| keydir.shrink());
    }

    /// True unless a rollback or a copy still needs the log, or the disk is full.
    fn may_empty_log(&self) -> bool {
        !self.role.awaits_leader() && !self.is_copied() && !self.log.is_refused()
    }

    fn still_holds(&self, estimate: &Estimate) -> bool {
        let (files_version, guard) = (self.files_version(), self.lock());
        (files_version, guard.state_ref().has_snapshots())
            == (estimate.files_version, estimate.has_snapshots)
            && changed_bytes(&guard) <= estimate.changed_max
    }

    fn estimate(&self) -> Estimate {
        let files_version = self.files_version();
        let (data, live) = (self.log.data_files(), self.live_bytes());
        let size = self.log.file_bytes() + bytes_with_reserve(&data);
        let guard = self.lock();
        let state = guard.state_ref();
        // A segment that leaves the log as a data file may need a larger reserve.
        let reserve = data.iter().map(|file| file.end).max().unwrap_or(0);
        let logged = guard.segments().map(|(it, _)| state.usage.of(it).live_bytes).max();
        let size = size + logged.unwrap_or(0).saturating_sub(reserve);
        let pages: u64 = state.tables.iter().flatten().map(|table| table.dirty_pages()).sum();
        let visits = (state.tables.len() + state.usage.len()) as u64;
        Estimate {
            unneeded: size.saturating_sub(live * NEEDED_TENTHS / 10) + state.unneeded_slot_bytes(),
            rewritten: live + pages * BLOCK_SIZE as u64,
            files_version,
            has_snapshots: state.has_snapshots(),
            changed_max: changed_bytes(&guard) + (visits * CHANGED_PER_VISIT).min(REMOVED_MIN),
        }
    }
}

/// A number that grows with the log, and with the removed rows.
fn changed_bytes(guard: &ShardGuard<'_>) -> u64 {
    guard.position() + guard.state_ref().usage.removed_bytes
}

impl ShardState {
    /// Counts removed rows of a fixed table by the size of their records.
    #[inline]
    pub(crate) fn note_removed_slots(&mut self, table: u32, rows: u64) {
        let Some(schema) = self.table_ref(table).map(FixedTable::schema) else { return };
        let size = record_size(0, schema.key_len as usize, schema.value_len as usize);
        self.usage.removed_bytes += rows * size as u64;
    }

    /// Counts the rows of a fixed or large table that is about to be cleared or dropped.
    pub(crate) fn note_emptied(&mut self, table: u32) {
        let slots = self.table_ref(table).map_or(0, |it| it.len() + it.room().free_slots);
        self.note_removed_slots(table, slots);
        if let Some(part) = self.large.parts.get(&table) {
            let (active, frozen) = part.unspilled_bytes();
            self.usage.removed_bytes += active + frozen + part.layers().bytes();
        }
    }

    fn has_snapshots(&self) -> bool {
        self.past.as_ref().is_some_and(|past| past.has_views())
    }

    /// True if only snapshots keep a table from dropping free slots.
    fn keeps_free_slots(&self) -> bool {
        self.has_snapshots() && self.tables.iter().flatten().any(|it| it.droppable_bytes() > 0)
    }

    /// Bytes of the slot files that a checkpoint and [`Shard::end_freeing`] can free.
    fn unneeded_slot_bytes(&self) -> u64 {
        let may_drop = !self.has_snapshots();
        let unneeded = |table: &FixedTable| {
            let room = table.room();
            // A table that has only grown uses a quarter of its pages at least.
            let unused = match room.used_pages < room.allocated_pages / 8 {
                true => {
                    u64::from(room.allocated_pages - room.used_pages)
                        * SlotLayout::of(table.schema()).page_size as u64
                }
                false => 0,
            };
            (if unused > REMOVED_MIN { unused } else { 0 })
                + if may_drop { table.droppable_bytes() } else { 0 }
        };
        self.tables.iter().flatten().map(|table| unneeded(table)).sum()
    }
}
