//! Frees the memory and disk space of expired rows.
//!
//! Checkpoints and merges are driven by writes, so a store that has become quiet would keep the records of its expired
//! rows for good. Such a store empties its log, merges its data files, and truncates the other files. A busy store
//! is left to the ordinary checkpoints, because it would soon need the space again.
//!
//! Watchers and followers read the log. A shard that has any closes its segment first, and takes the checkpoint a minute
//! later. Only closed segments leave the log, so the records of that minute stay.

use crate::error::Result;
use crate::shard::{Shard, Upkeep};
use crate::state::ShardState;
use parking_lot::MutexGuard;
use slotcask_format::BLOCK_SIZE;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval over which the writes are measured.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time that watchers and followers get to read a record, before the log is emptied.
const READERS_DELAY: Duration = Duration::from_secs(60);
/// The writes of one interval must be less than this part of the unneeded bytes.
const QUIET_PART: u64 = 64;
/// Fewer unneeded bytes than this stay on the disk.
const UNNEEDED_MIN: u64 = 2 << 20;
/// The unneeded bytes must be at least this part of the bytes that freeing them may rewrite.
const WORTH_PART: u64 = 8;
/// Files may take this many tenths of their live records, with the dead records that merges tolerate.
const NEEDED_TENTHS: u64 = 13;
/// Bytes of heap that an expired row leaves free: its entry in the list of expiry times.
const ENTRY_SIZE: u64 = 16;

/// The state of freeing space after expiry.
#[derive(Debug, Default)]
pub struct Freeing {
    /// Start of the current interval, and the log position at that time.
    since: Duration,
    position: u64,
    /// Number of expired rows when memory was last freed, and when disk space was.
    expired_for_memory: u64,
    expired_for_disk: u64,
    /// Unneeded bytes that were left the last time.
    left: u64,
    /// While readers of the log get their time: when the segment was closed, and the number of expired rows then.
    closed: Option<(Duration, u64)>,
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

    /// Frees the space of expired rows, if that is due. Returns whether it did anything. The caller holds the upkeep
    /// lock.
    pub(crate) fn free_expired(&self, upkeep: &mut Upkeep) -> Result<bool> {
        let now = self.env.clock.monotonic();
        if now < upkeep.freeing.since + INTERVAL {
            return Ok(false);
        }
        let (position, expired) = self.position_and_expired();
        let freeing = &mut upkeep.freeing;
        let seconds = (now - std::mem::replace(&mut freeing.since, now)).as_secs();
        let written = position.saturating_sub(std::mem::replace(&mut freeing.position, position));
        if expired > freeing.expired_for_memory {
            self.shrink_keydirs();
            slotcask_io::give_back((expired - freeing.expired_for_memory) * ENTRY_SIZE);
            freeing.expired_for_memory = expired;
        }
        if expired == freeing.expired_for_disk || upkeep.merge.is_some() || !self.may_empty_log() {
            return Ok(false);
        }
        let (unneeded, rewritten) = self.unneeded_bytes();
        freeing.left = freeing.left.min(unneeded);
        let least = UNNEEDED_MIN.max(rewritten / WORTH_PART).max(written / seconds * QUIET_PART);
        let is_due = unneeded >= least + 2 * freeing.left;
        if freeing.closed.is_none() && is_due {
            // An opening has begun a segment of its own, which stays empty until the first write.
            let mut guard = self.lock();
            let is_closed = !guard.state_ref().epoch_open || guard.rotate();
            freeing.closed = is_closed.then_some((now, expired));
        }
        let delay = if self.has_log_readers() { READERS_DELAY } else { Duration::ZERO };
        let closed = freeing.closed.take_if(|(since, _)| now >= *since + delay);
        let Some((_, expired)) = closed.filter(|_| is_due) else { return Ok(false) };
        (freeing.expired_for_disk, freeing.is_merging) = (expired, true);
        self.checkpoint_or_wait(upkeep, &mut || self.between())?;
        Ok(true)
    }

    /// Shrinks the slot files and the files of the log, if [`Shard::free_expired`] has emptied the log. Called when no merge is due.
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
        let (position, expired) = self.position_and_expired();
        // Rows that expired while the readers had their time are still in the log, and the next turn frees them.
        let has_more = self.has_log_readers() && expired > upkeep.freeing.expired_for_disk;
        upkeep.freeing.left = if has_more { 0 } else { self.unneeded_bytes().0 };
        upkeep.freeing.position = position;
        true
    }

    /// Returns the position of the log, and the number of rows that have expired.
    fn position_and_expired(&self) -> (u64, u64) {
        let guard = self.lock();
        let state = guard.state_ref();
        (guard.position(), state.counters.expired + state.expired_found)
    }

    /// True if watchers or followers may read the log.
    pub(crate) fn has_log_readers(&self) -> bool {
        self.is_followed.load(Ordering::Relaxed) || !self.watched.read().is_empty()
    }

    /// Drops the free slots at the end of each fixed table, when a checkpoint begins. Snapshots and copies need them.
    pub(crate) fn drop_free_slots(&self, state: &mut ShardState) {
        if !self.is_copied() && !state.past.as_ref().is_some_and(|past| past.has_views()) {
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
        !self.awaits_leader.load(Ordering::Acquire) && !self.is_copied() && !self.log.is_refused()
    }

    /// Estimates the bytes of the log, the data files and the slot files that live rows do not need, and the bytes that a checkpoint
    /// and merges may write to free them.
    fn unneeded_bytes(&self) -> (u64, u64) {
        let log = self.log.status();
        let data: u64 = self.log.data_files().iter().map(|file| file.end).sum();
        let kept = log.history_bytes / self.log.config().segment_size;
        let size = log.used_bytes + log.segment_files.saturating_sub(kept) * self.log.step() + data;
        let guard = self.lock();
        let state = guard.state_ref();
        let live: u64 = state.usage.all().map(|(_, file)| file.live_bytes).sum();
        let pages: u64 = state.tables.iter().flatten().map(|table| table.dirty_pages()).sum();
        let slots: u64 = state.tables.iter().flatten().map(|table| table.droppable_bytes()).sum();
        (size.saturating_sub(live * NEEDED_TENTHS / 10) + slots, live + pages * BLOCK_SIZE as u64)
    }
}
