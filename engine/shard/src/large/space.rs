//! The reserve of large tables: a file that holds the disk space for their next spills and merges.
//!
//! Without it, a full disk would stop spills, then checkpoints, and then the log, so that not even a
//! delete could be written. Puts are refused while the reserve is too small. Spills may borrow all
//! of it, and merges what spills do not need.
//!
//! The part for merges can be as large as a small table. Tables that nobody writes give most of it back, unless the
//! disk is nearly full.

use super::LargeState;
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_format::file_name::LARGE_RESERVE;
use slotcask_format::{BLOCK_SIZE, round_up};
use slotcask_io::{held_bytes, hold, lend};
use slotcask_large::Host;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Blocks that the spill of a table takes beyond the bytes of its memtables: the rest of its file, and
/// its entry in the manifest.
const TABLE_MARGIN: u64 = 2;
/// Further blocks for the manifest record of a spill.
const SPILL_MARGIN: u64 = 6;
/// A merge holds one file of each input longer than its rows. The reserve covers this many files.
const MERGED_FILES_MAX: u64 = 8;
/// At rest, the reserve for merges has this many bytes, and this part of its table.
const RESTING_MIN: u64 = 256 << 10;
const RESTING_PART: u64 = 8;

/// The bytes that the reserve must have.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Needed {
    pub spills: u64,
    merges: u64,
    /// The same while no table is written.
    merges_at_rest: u64,
}

impl Needed {
    pub(super) const fn total(self) -> u64 {
        self.spills + self.merges
    }
}

/// A writer of layer files that borrows from the reserve on a full disk.
pub(super) struct Borrower<'a> {
    pub shard: &'a Shard,
    /// Bytes of the reserve that it must leave.
    pub leaves: u64,
    pub goes_on: &'a mut dyn FnMut() -> bool,
}

impl Host for Borrower<'_> {
    fn generation(&mut self) -> u64 {
        self.shard.log.give_generation()
    }

    fn make_room(&mut self, bytes: u64) -> bool {
        self.shard.remove_retired(true)
            || self.shard.log.give_up_history(false).unwrap_or(false)
            || self.shard.lend_large_reserve(bytes, self.leaves)
    }

    fn goes_on(&mut self) -> bool {
        (self.goes_on)()
    }

    fn has_readers(&self) -> bool {
        !self.shard.closed.load(Relaxed)
    }
}

impl Shard {
    fn large_reserve(&self) -> PathBuf {
        self.log.ident().dir.join(LARGE_RESERVE)
    }

    pub(super) fn reserve_needed(&self, large: &LargeState) -> Needed {
        let sizes = &self.large.home.settings.sizes;
        // An encrypted file begins with blocks for its keys.
        let hidden = self.env.disk.hidden_bytes();
        let (block, mut needed) = (BLOCK_SIZE as u64, Needed::default());
        if !large.parts.is_empty() {
            needed.spills = SPILL_MARGIN * (block + hidden) + hidden;
        }
        for part in large.parts.values() {
            let ((active, frozen), layers) = (part.unspilled_bytes(), part.layers());
            // A row takes less on disk than in a memtable, but each file fills its last block.
            let files = (active + frozen) / sizes.file;
            needed.spills +=
                active + frozen + (files + TABLE_MARGIN) * block + (files + 1) * hidden;
            let file = sizes.file_beside(layers.bytes()).max(BLOCK_SIZE as u64) + BLOCK_SIZE as u64;
            // A table that has shrunk keeps the files of its earlier size.
            let file = file.max(layers.file_size_max());
            let held = (layers.filled().count() as u64 + 1).min(MERGED_FILES_MAX);
            let merge = (held * file).min(layers.bytes()) + held * hidden;
            needed.merges = needed.merges.max(merge);
            let at_rest = merge.min(RESTING_MIN + layers.bytes() / RESTING_PART);
            needed.merges_at_rest = needed.merges_at_rest.max(at_rest);
        }
        needed
    }

    /// The bytes that the reserve needs now, and those by which it may grow ahead of writers.
    fn large_reserve_wanted(&self) -> (u64, u64) {
        let guard = self.lock();
        let large = &guard.state_ref().large;
        let (needed, is_written) = (self.reserve_needed(large), large.is_written);
        drop(guard);
        let is_roomy = |free: u64| free > 4 * (needed.total() + self.log.config().capacity());
        if is_written || !self.env.disk.free_bytes(&self.log.ident().dir).is_none_or(is_roomy) {
            return (needed.total(), needed.total() / 2);
        }
        (needed.spills + needed.merges_at_rest, 0)
    }

    /// Extends the reserve to what is needed now, and somewhat further if the disk allows it.
    pub(super) fn hold_large_reserve(&self) -> Result<()> {
        let _directory = self.loading.read_recursive();
        self.check_open()?;
        let _reserving = self.large.reserving.lock();
        let (needed, ahead) = self.large_reserve_wanted();
        let reserved = self.large.reserved.load(Relaxed);
        let hold = |bytes: u64| {
            let bytes = round_up(bytes as usize) as u64;
            hold(&*self.env.disk, &self.large_reserve(), bytes).map(|()| bytes)
        };
        let held = match reserved >= needed + ahead / 4 {
            true => Ok(reserved),
            false => hold(needed + ahead)
                .or_else(|_| if reserved >= needed { Ok(reserved) } else { hold(needed) }),
        };
        self.large.is_short.store(held.is_err(), Relaxed);
        self.large.reserved.store(held.map_err(|error| Error::of_io(error, self.id()))?, Relaxed);
        Ok(())
    }

    /// Frees up to `bytes` of the reserve, and leaves `leaves`. Returns whether it has freed any.
    pub(crate) fn lend_large_reserve(&self, bytes: u64, leaves: u64) -> bool {
        let _reserving = self.large.reserving.lock();
        let (disk, path) = (&*self.env.disk, self.large_reserve());
        let spare = self.large.reserved.load(Relaxed).saturating_sub(leaves);
        let bytes = (round_up(bytes as usize) as u64).min(spare - spare % BLOCK_SIZE as u64);
        let has_lent = bytes > 0 && lend(disk, &path, bytes).unwrap_or(false);
        if has_lent {
            self.large.reserved.store(held_bytes(disk, &path).unwrap_or(0), Relaxed);
            self.lock().state().large.room = 0;
        }
        has_lent
    }

    /// Frees what the reserve has beyond its needs.
    pub(super) fn trim_large_reserve(&self) {
        self.lend_large_reserve(u64::from(u32::MAX), self.large_reserve_wanted().0);
    }

    /// Extends the reserve ahead of the writers.
    pub(super) fn tend_large_space(&self) {
        let (needed, ahead) = self.large_reserve_wanted();
        let reserved = self.large.reserved.load(Relaxed);
        let spare = if ahead == 0 { 0 } else { 4 * self.large.home.settings.sizes.memtable };
        if reserved > needed + 6 * ahead + spare {
            self.trim_large_reserve();
        } else if reserved < needed + ahead / 4 && !self.log.is_refused() {
            // The next put gets the error.
            let _ = self.hold_large_reserve();
        }
        if reserved >= needed {
            self.large.is_short.store(false, Relaxed);
        }
    }

    /// Deletes the replaced files that readers hold if they are larger than the free space, and that
    /// is less than the size of the log.
    pub(super) fn limit_retired(&self) {
        let held = self.retired_bytes().min(self.log.config().capacity());
        if held > 0
            && self.env.disk.free_bytes(&self.log.ident().dir).is_some_and(|free| free < held)
        {
            self.remove_retired(true);
        }
    }

    /// Frees the space that is quick to free, and tries again to extend the reserve.
    pub(super) fn free_for_reserve(&self, deadline: Option<Duration>) -> Result<()> {
        if let Some(_upkeep) = self.upkeep_unless(|| false, deadline)? {
            // Deletes and range marks free nothing while they are in a memtable.
            self.spill_all()?;
            self.remove_retired(true);
            self.advance_large_merges();
        }
        let hold = || loop {
            match self.hold_large_reserve() {
                Err(error)
                    if error.lacks_space() && self.log.give_up_history(false).unwrap_or(false) => {}
                held => return held,
            }
        };
        hold().or_else(|error| self.merge_for_space(error, deadline, || hold().is_ok()))
    }

    /// Merges briefly for a writer that a full disk has refused with `error`, until `has_room`. A
    /// program that ends at that error would cancel the work of the merging thread.
    pub(crate) fn merge_for_space(
        &self,
        error: Error,
        deadline: Option<Duration>,
        has_room: impl Fn() -> bool,
    ) -> Result<()> {
        if !(error.is_out_of_resources()
            && self.large.is_used()
            && self.has_time_to_merge(deadline))
        {
            return Err(error);
        }
        // The merging thread may have done the last step.
        if self.merge_briefly(0, &has_room) || has_room() { Ok(()) } else { Err(error) }
    }

    /// Deletes the replaced files that readers hold, for a writer on a full disk. Returns whether
    /// there were any.
    pub(crate) fn give_up_retired(&self) -> bool {
        self.large.is_used() && self.remove_retired(true)
    }
}
