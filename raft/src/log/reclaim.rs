//! Frees segments, oldest first.
//!
//! Records that are still needed are rewritten first: the state of each group, and a few entries of lagging groups.
//! Once the copies are durable, a manifest record removes the segments (a checkpoint).

use crate::error::Result;
use crate::format::{Command, StateBody};
use crate::ids::{Entry, GroupId};
use crate::log::core::{Core, Logs};
use crate::log::write::{append, append_state, size_of_entry, size_of_record};
use bytes::Bytes;
use slotcask_format::mutants;
use slotcask_log::{Guard, Preparation, Urgency};
use std::ops::Range;

/// Number of entries read before they are written again.
const MOVED_AT_ONCE: u64 = 256;

/// Number of spare segments kept for reuse.
const SPARES: usize = 2;

/// Log usage in thousandths above which entries are rewritten to free segments.
const FULL_PERMILLE: u32 = 500;

/// The next step of freeing segments.
#[derive(Debug, Default, PartialEq, Eq)]
struct Plan {
    /// Oldest segment that remains.
    floor: u64,
    /// Entries to write again.
    moves: Vec<(GroupId, Range<u64>)>,
    /// Groups whose state must be written again.
    states: Vec<GroupId>,
}

impl Core {
    /// Frees segments that no group needs. When the log is full (`forced`) or half full, entries that pin the oldest
    /// segment are rewritten first. Returns true if a segment was freed.
    pub(crate) fn reclaim(&self, forced: bool) -> Result<bool> {
        let _one = self.upkeep.lock();
        let segment_size = self.log.config().segment_size as usize;
        let bytes_max = match forced {
            true => segment_size / 2,
            false if self.log.fill_permille() > FULL_PERMILLE => segment_size / 4,
            false => 0,
        };
        let plan = {
            let guard = self.log.lock();
            let segments: Vec<u64> = guard.segments().map(|(generation, _)| generation).collect();
            guard.state_ref().plan(&segments, bytes_max)
        };
        let Some(plan) = plan else { return Ok(false) };
        for (group, indexes) in &plan.moves {
            if !mutants::active("raft_reclaim_drops_laggards")
                && !self.move_entries(*group, indexes.clone(), plan.floor)?
            {
                return Ok(false);
            }
        }
        for group in &plan.states {
            let data =
                self.log.lock().state().of(*group).state.user_data.as_ref().map_or(0, Bytes::len);
            // If the user data grew since the plan, its record is already in a newer segment.
            let Some(mut guard) = self.room(size_of_record(StateBody::SIZE + data))? else {
                return Ok(false);
            };
            let state = &guard.state().of(*group);
            if state.stated < plan.floor
                && state.state.user_data.as_ref().map_or(0, Bytes::len) <= data
            {
                append_state(&mut guard, *group);
            }
        }
        if !mutants::active("raft_reclaim_before_sync") {
            self.log.sync()?;
        }
        let redo = {
            let guard = self.log.lock();
            // A group may have started to need an older segment since the plan.
            let needed = guard.state_ref().needed().unwrap_or(plan.floor).min(plan.floor);
            let needed =
                if mutants::active("raft_reclaim_drops_laggards") { plan.floor } else { needed };
            guard.segments().find(|(generation, _)| *generation >= needed).map(|(_, first)| first)
        };
        let before = self.log.lock().segments().count();
        if let Some(redo) = redo.filter(|redo| *redo >= self.log.manifest_state().redo_sequence) {
            self.log.leaving(redo)?;
            self.log.commit_checkpoint(redo, |_| {})?;
        }
        if !forced {
            self.log.drop_spares(SPARES)?;
        }
        Ok(self.log.lock().segments().count() < before)
    }

    /// Rewrites those entries of a group that lie before segment `floor`. Returns false if the log has no room.
    fn move_entries(&self, group: GroupId, indexes: Range<u64>, floor: u64) -> Result<bool> {
        let mut next = indexes.start;
        while next < indexes.end {
            let end = indexes.end.min(next + MOVED_AT_ONCE);
            // Skip entries that were purged or truncated since the plan.
            let wanted = {
                let guard = self.log.lock();
                let entries = &guard.state_ref().groups[&group].entries;
                next.max(entries.first())..end.min(entries.end())
            };
            for entry in self.read_again(group, wanted)? {
                let Some(mut guard) = self.room(size_of_entry(entry.payload.len()))? else {
                    return Ok(false);
                };
                let entries = &guard.state().of(group).entries;
                let is_there = entries.id(entry.id.index) == Some(entry.id)
                    && entries.place(entry.id.index).is_some_and(|place| place.generation < floor);
                if is_there {
                    let place = append(&mut guard, group, Command::Moved(entry.id), &entry.payload);
                    guard.state().of(group).entries.set_place(entry.id.index, place);
                }
            }
            next = end;
        }
        Ok(true)
    }

    fn read_again(&self, group: GroupId, mut indexes: Range<u64>) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        while !indexes.is_empty() {
            match self.read(group, indexes.clone(), usize::MAX) {
                Ok(read) => {
                    entries.extend(read);
                    break;
                }
                // The range was truncated or purged during the read.
                Err(crate::Error::IndexNotFound { first, end, .. }) => {
                    let now = indexes.start.max(first)..indexes.end.min(end);
                    if now == indexes {
                        break;
                    }
                    indexes = now;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }

    /// Locks the log with room for `size` bytes; `None` if even the reserve is used up.
    fn room(&self, size: usize) -> Result<Option<Guard<'_, Logs>>> {
        loop {
            let mut guard = self.log.lock();
            match guard.reserve(size, Urgency::Reserve) {
                Ok(()) => return Ok(Some(guard)),
                Err(slotcask_log::Refusal::Poisoned(cause)) => {
                    return Err(crate::Error::Poisoned { cause });
                }
                Err(slotcask_log::Refusal::QueueFull) => {
                    drop(guard);
                    self.log.sync()?;
                }
                Err(slotcask_log::Refusal::NoSegment) => {
                    drop(guard);
                    match self.log.prepare() {
                        Ok(Preparation::Made | Preparation::Enough) => {}
                        Ok(Preparation::AtLimit) => return Ok(None),
                        Err(error) if error.is_out_of_resources() => return Ok(None),
                        Err(error) => return Err(error.into()),
                    }
                }
            }
        }
    }
}

impl Logs {
    /// Oldest segment that a group needs.
    fn needed(&self) -> Option<u64> {
        let needs = |group: &crate::log::group::GroupState| {
            let entries = group.entries.oldest().map(|(generation, _)| generation);
            entries.unwrap_or(u64::MAX).min(group.stated)
        };
        self.groups.values().map(needs).min()
    }

    /// Plans which of the `segments`, oldest first, can be freed by rewriting at most `bytes_max` bytes of entries. `None` if none can.
    fn plan(&self, segments: &[u64], bytes_max: usize) -> Option<Plan> {
        let &current = segments.last()?;
        let holds = self.groups.values().filter_map(|group| group.entries.oldest());
        let mut floor = holds.map(|(generation, _)| generation).min().unwrap_or(current);
        let mut moves = Vec::new();
        if segments[0] >= floor {
            // The oldest segment still has live entries. Rewrite them if they are small enough.
            floor = *segments.get(1)?;
            let mut bytes = 0;
            for (id, group) in &self.groups {
                for indexes in group.entries.before(floor) {
                    for index in indexes.clone() {
                        bytes += group.entries.place(index).map_or(0, |place| place.size);
                        if bytes > bytes_max {
                            return None;
                        }
                    }
                    moves.push((*id, indexes));
                }
            }
        }
        let states = self.groups.iter().filter(|(_, group)| group.stated < floor);
        Some(Plan { floor, states: states.map(|(id, _)| *id).collect(), moves })
    }
}
