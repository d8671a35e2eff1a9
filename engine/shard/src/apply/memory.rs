//! Refuses puts before a memory limit of the process would abort it.
//!
//! A writer checks the limits when it begins a flush, at most once for each [`CHECK_BYTES`] of log. Under a limit it
//! also checks within a large flush. While memory is short, every write is checked.
//!
//! | free memory | effect |
//! | --- | --- |
//! | less than the value cache may take | the cache stops growing, and then shrinks |
//! | less than checkpoints and the next opening need | a new row is accepted only in place of a removed one |
//! | less than the next writes need | all puts are refused |
//!
//! Deletes are never refused.

use crate::apply::{ShardGuard, WriteBlocked};
use crate::error::Error;
use crate::state::{MemoryState, Shortage};
use slotcask_cask::{Cache, Keydir};
use slotcask_format::hint::HintEntry;
use slotcask_io::{FreeMemory, NoMemory, table_bytes};
use slotcask_log::Urgency;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bytes of log between two checks.
pub(crate) const CHECK_BYTES: usize = 256 << 10;
/// Bytes of log that writers can append without a check: [`CHECK_BYTES`] and one flush.
const UNCHECKED_BYTES: usize = 768 << 10;
/// Size of the smallest put in the log.
const PUT_SIZE_MIN: usize = 48;
/// Bytes for buffers and other small allocations until the next check.
const WRITES_MARGIN: u64 = 4 << 20;
/// Bytes for the buffers of checkpoints and of an opening.
const UPKEEP_MARGIN: u64 = 12 << 20;
/// Loaded tables may be larger by this part, because their pages have room for inserts.
const OPENING_PART: u64 = 8;
/// The value cache may take this part of the spare memory until the next check.
const CACHE_PART: i64 = 4;
/// The log streams only if this many bytes are spare.
const STREAM_SPARE: i64 = 256 << 20;

/// Returns the bytes that cask tables may allocate for `size` bytes of records.
///
/// # Errors
/// Fails if the limit on address space leaves too little for them.
pub(crate) fn growth_for(
    (keydirs, cache): (&BTreeMap<u32, Arc<Keydir>>, &Cache),
    size: usize,
) -> Result<u64, NoMemory> {
    let size = size + UNCHECKED_BYTES;
    let has_pages = keydirs.values().any(|keydir| keydir.ordered().is_some());
    let mut bytes = if has_pages { cache.page_growth_for(2 * size) } else { 0 };
    for keydir in keydirs.values() {
        bytes += keydir.reserve((size / PUT_SIZE_MIN) as u64)?;
    }
    Ok(bytes + 2 * size as u64 + WRITES_MARGIN)
}

impl ShardGuard<'_> {
    /// Reserves room in the log for `size` bytes of records, if memory allows them. `new_rows` returns the number of
    /// rows that they add.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the write must wait or is refused. Nothing has changed in that case.
    #[inline]
    pub(super) fn admit(
        &mut self,
        size: usize,
        urgency: Urgency,
        new_rows: impl FnOnce(&Self) -> u64,
    ) -> Result<(), WriteBlocked> {
        if self.has_unchecked_room(size) {
            return Ok(());
        }
        self.admit_checked(size, urgency, new_rows)
    }

    /// True if the open flush has room for `size` bytes of records, and no check of the memory is due.
    #[inline]
    pub(super) fn has_unchecked_room(&self, size: usize) -> bool {
        self.has_room(size, self.state_ref().memory.unchecked_len)
    }

    #[cold]
    #[inline(never)]
    fn admit_checked(
        &mut self,
        size: usize,
        urgency: Urgency,
        new_rows: impl FnOnce(&Self) -> u64,
    ) -> Result<(), WriteBlocked> {
        if self.is_pinned() {
            // The whole part of the wave was admitted.
            return Ok(self.reserve(size, urgency)?);
        }
        if size > self.batch_len_max() {
            // Only a batch of a leader without waves can be this large.
            return Err(Error::BatchTooLarge { found: size, max: self.batch_len_max() }.into());
        }
        if self.position() + size as u64 >= self.state_ref().memory.due {
            self.check_memory(size);
        }
        let is_limited = urgency == Urgency::Normal && self.state_ref().memory.shortage.is_some();
        let (rows, removed) = (if is_limited { new_rows(self) } else { 0 }, self.removed_rows());
        let memory = &mut self.state().memory;
        if let Some(shortage) = memory.shortage.as_ref().filter(|_| is_limited)
            && (shortage.is_severe || shortage.spent + rows > removed)
        {
            // A refused write does not advance the log, and memory may become free meanwhile.
            memory.due = 0;
            return Err(Error::from(shortage.error).into());
        }
        self.reserve(size, urgency)?;
        if let Some(shortage) = &mut self.state().memory.shortage {
            shortage.spent += rows;
        }
        Ok(())
    }

    /// True if memory allows `size` bytes of records at once, with the work that follows them.
    pub(super) fn has_memory_for(&self, size: usize) -> bool {
        FreeMemory::now().is_none()
            || growth_for((&self.state_ref().casks, &self.shard.shelf.cache), size).is_ok_and(
                |writes| {
                    let needed = writes + 2 * UPKEEP_MARGIN + table_bytes() / OPENING_PART;
                    FreeMemory::now().is_none_or(|free| free.bytes >= needed)
                },
            )
    }

    fn removed_rows(&self) -> u64 {
        let counters = &self.state_ref().counters;
        counters.deletes + counters.expired + counters.cleared
    }

    /// Compares the free memory with the needs of a write of `size` bytes and of the work that follows it.
    fn check_memory(&mut self, size: usize) {
        let (cache, removed) = (&self.shard.shelf.cache, self.removed_rows());
        let (mut shortage, mut spare) = (None, i64::MAX);
        if FreeMemory::now().is_some() {
            let state = self.state_ref();
            let records = state.usage.all().map(|(_, file)| file.records).max().unwrap_or(0);
            // Building a hint takes twice its size, and some spare capacity.
            let hint = records * HintEntry::SIZE as u64 * 9 / 4;
            let upkeep = UPKEEP_MARGIN + hint + table_bytes() / OPENING_PART;
            // This may reserve address space, so the free memory is measured afterwards.
            match (growth_for((&state.casks, cache), size), FreeMemory::now()) {
                (Err(error), _) => (shortage, spare) = (Some((error, true)), 0),
                (Ok(writes), Some(free)) => {
                    let checked = free.check("more rows", writes + upkeep);
                    shortage = checked.err().map(|error| (error, free.bytes < writes));
                    spare = free.bytes as i64 - (writes + upkeep + UPKEEP_MARGIN) as i64;
                }
                (Ok(_), None) => {}
            }
        }
        let change = if spare > 0 { spare / CACHE_PART } else { spare };
        cache.fit(self.shard.log.files().images().bytes(), change as isize);
        self.allow_streams(spare >= STREAM_SPARE);
        let due = self.position() + CHECK_BYTES as u64;
        let len = if spare == i64::MAX { usize::MAX } else { self.shard.log.config().gather_size };
        let memory = &mut self.state().memory;
        let spent = memory.shortage.as_ref().map_or(removed, |shortage| shortage.spent);
        *memory = MemoryState {
            unchecked_len: if shortage.is_some() { 0 } else { len },
            due,
            shortage: shortage.map(|(error, is_severe)| Shortage { error, is_severe, spent }),
        };
    }
}
