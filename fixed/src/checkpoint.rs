//! A checkpoint of one table: writes dirty pages to the slot file and their checksums to the page map.
//!
//! Three rules determine the order of the steps. The caller is responsible for rule 1.
//!  1. A page is written only after the log is durable through the highest sequence in the page, and through the last
//!     clear. [`Checkpoint::seal_batch`] returns that sequence. Otherwise a crash could leave a slot on disk whose
//!     record was lost.
//!  2. The device reads a copy of the page, made under the shard lock, and never the memory that writers change.
//!  3. The map is written after the pages are synced, and only to copies that are not committed. The manifest record
//!     with the root of the map commits both the pages and the map.

use crate::double_write::Area;
use crate::error::Result;
use crate::files::{Files, Place};
use crate::map::{PageMap, seed_of};
use crate::page_set::PageSet;
use crate::table::FixedTable;
use slotcask_format::manifest::TableCheckpoint;
use slotcask_format::mutants;
use slotcask_format::slot::{seal_slot, slot_seed};
use slotcask_format::{BLOCK_SIZE, Seed};
use slotcask_io::{AlignedBuf, File, Write};
use std::sync::Arc;

/// Maximum length of a single write in bytes.
const WRITE_LEN_MAX: usize = 256 << 10;

/// Minimum size in bytes of a buffer that a table keeps for its next checkpoint. Smaller buffers
/// are freed.
const BUF_KEPT_MIN: usize = 256 << 10;

/// Maximum number of consecutive clean pages to write, so that the dirty pages on both sides go out in one write.
/// Without such bridging, a table with mostly dirty pages takes four times as many writes, whose completions interrupt
/// writers.
const BRIDGE_MAX: u32 = 4;

/// A running checkpoint. Only `copy_batch` requires the shard lock. End the checkpoint with
/// [`Checkpoint::finish`] and [`FixedTable::checkpoint_done`], or with
/// [`FixedTable::checkpoint_failed`].
#[derive(Debug)]
pub struct Checkpoint {
    parts: Parts,
    place: Arc<Place>,
    is_protected: bool,
    /// Open from the first batch to the end.
    open: Option<Arc<(Files, Option<Area>)>>,
    slot_seed: Seed,
    map_seed: Seed,
    number: u64,
    life: u64,
    /// The table was cleared since the checkpoint began, so the remaining pages are void.
    cleared: bool,
    /// Sequence of the last clear that the checkpoint has noticed.
    clear_sequence: u64,
    /// Pages in use when the checkpoint began.
    pages: u32,
    next: Option<u32>,
    /// Pages below this page number are written even if they are clean.
    bridge_end: u32,
    /// Counts of the dirty and clean pages in the current run of consecutive pages.
    run_dirty: u32,
    run_clean: u32,
    batch: Vec<u32>,
    batch_pages_max: usize,
    /// Number of pages at the start of the batch that have checksums.
    sealed_pages: usize,
    /// Highest sequence in the sealed pages.
    highest: u64,
    sealed: bool,
    done: u64,
    batches: u64,
    bytes_written: u64,
}

/// The parts of a table that a checkpoint borrows.
#[derive(Debug, Default)]
pub struct Parts {
    dirty: PageSet,
    map: Option<PageMap>,
    buf: Option<AlignedBuf>,
    life: u64,
    /// The slot file, while pages are written but not synced.
    unsynced: Option<Arc<dyn File>>,
}

/// A checkpoint whose pages and page map are durable. Commit it with a manifest record, then pass
/// it to [`FixedTable::checkpoint_done`].
#[derive(Debug)]
#[must_use = "the table must have its page map back"]
pub struct Finished {
    /// The table's entry for the manifest record.
    pub checkpoint: TableCheckpoint,
    /// Sequence of the last clear that the checkpoint includes, for the same manifest record. The log must be durable
    /// through it before that record is written. Otherwise a crash could lose the clear but keep its effects.
    pub clear_sequence: u64,
    /// Number of pages written.
    pub pages_written: u64,
    /// Bytes written to the slot file and the map.
    pub bytes_written: u64,
    parts: Parts,
}

impl From<Checkpoint> for Parts {
    fn from(checkpoint: Checkpoint) -> Self {
        checkpoint.parts
    }
}

impl From<Finished> for Parts {
    fn from(finished: Finished) -> Self {
        finished.parts
    }
}

impl FixedTable {
    /// Begins checkpoint `number` and takes over the dirty pages. Checkpoint numbers must increase.
    /// The call is fast and requires the shard lock. The checkpoint's redo point must be the first
    /// record that is not yet applied in memory.
    ///
    /// # Panics
    /// Panics if a checkpoint of this table is already running, or the table was opened for
    /// reading.
    pub fn checkpoint_begin(&mut self, number: u64) -> Checkpoint {
        let map = self.map.take().expect("one checkpoint of a table at a time");
        assert!(self.has_files, "a table opened for reading has no checkpoints");
        let dirty = std::mem::replace(&mut self.dirty, std::mem::take(&mut self.spare));
        let page_size = self.place.layout.page_size;
        let pages_max = (self.options.batch_bytes / page_size).max(1);
        // Allow for one clean page per dirty page, to bridge gaps.
        let bytes = pages_max.min(2 * dirty.len() as usize) * page_size;
        let buf = self.buf.take().filter(|buf| buf.capacity() >= bytes);
        let mut buf = buf.unwrap_or_else(|| AlignedBuf::with_capacity(bytes));
        let batch_pages_max = buf.capacity() / page_size;
        buf.set_len(batch_pages_max * page_size);
        let ident = self.place.ident;
        let pages = self.used_pages();
        Checkpoint {
            place: Arc::clone(&self.place),
            is_protected: self.options.torn_page_protection,
            open: None,
            slot_seed: slot_seed(ident.store, ident.shard, self.place.table),
            map_seed: seed_of(&self.place),
            number,
            life: self.life,
            cleared: false,
            clear_sequence: self.clear_sequence,
            pages,
            next: dirty.next(0),
            bridge_end: 0,
            run_dirty: 0,
            run_clean: 0,
            batch: Vec::with_capacity(batch_pages_max),
            batch_pages_max,
            sealed_pages: 0,
            highest: 0,
            sealed: false,
            done: 0,
            batches: 0,
            bytes_written: 0,
            parts: Parts {
                dirty,
                map: Some(map),
                buf: Some(buf),
                life: self.life,
                unsynced: self.unsynced.take(),
            },
        }
    }

    /// Ends a checkpoint after its manifest record is durable. Requires the lock.
    pub fn checkpoint_done(&mut self, finished: Finished) {
        let Finished { checkpoint, parts, .. } = finished;
        let mut map = parts.map.expect("a finished checkpoint has the map");
        map.commit(checkpoint.pages);
        if parts.life != self.life {
            map.forget_pages();
        }
        // A checkpoint that began before the last clear does not include the current contents.
        self.committed_life = parts.life;
        self.checkpoints += 1;
        self.is_shortened = false;
        self.take_back(map, parts.dirty, parts.buf);
    }

    /// Ends a checkpoint that will not be committed; its pages become dirty again. Requires the lock.
    pub fn checkpoint_failed(&mut self, failed: impl Into<Parts>) {
        let parts = failed.into();
        let Some(mut map) = parts.map else { return };
        map.abort();
        self.unsynced = parts.unsynced;
        if parts.life == self.life {
            for page in parts.dirty.iter() {
                self.dirty.insert(page);
            }
        } else {
            map.forget_pages();
        }
        self.take_back(map, parts.dirty, parts.buf);
    }

    fn take_back(&mut self, map: PageMap, mut dirty: PageSet, buf: Option<AlignedBuf>) {
        dirty.clear();
        self.spare = dirty;
        self.map = Some(map);
        // Free small buffers: they are cheap to allocate again, and there may be thousands of
        // tables.
        self.buf = buf.filter(|buf| buf.capacity() >= BUF_KEPT_MIN);
    }
}

impl Checkpoint {
    /// The checkpoint's number.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Number of dirty pages to write.
    #[must_use]
    pub fn pages_total(&self) -> u64 {
        self.parts.dirty.len()
    }

    /// Number of pages written so far.
    #[must_use]
    pub fn pages_done(&self) -> u64 {
        self.done
    }

    /// True when the buffer is full: seal and write the batch.
    #[must_use]
    pub fn batch_is_full(&self) -> bool {
        self.batch.len() >= self.batch_pages_max
    }

    /// Copies up to `pages_max` pages into the buffer, in ascending order. Requires the lock. Returns false when no
    /// pages are left to copy.
    ///
    /// # Panics
    /// Panics if called between `seal_batch` and `write_batch`, or with a table that did not begin
    /// the checkpoint.
    pub fn copy_batch(&mut self, table: &FixedTable, pages_max: usize) -> bool {
        assert!(!self.sealed, "a sealed batch is written before the next page is copied");
        assert!(Arc::ptr_eq(&self.place, &table.place), "the checkpoint is of another table");
        if table.life != self.life {
            self.cleared = true;
            self.clear_sequence = table.clear_sequence;
            self.batch.clear();
            self.sealed_pages = 0;
            self.next = None;
        }
        let page_size = self.place.layout.page_size;
        for _ in 0..pages_max {
            if self.batch.len() >= self.batch_pages_max {
                break;
            }
            let Some(page) = self.next else { break };
            if mutants::active("checkpoint_skips_last_page")
                && self.parts.dirty.len() > 1
                && self.parts.dirty.next(page + 1).is_none()
            {
                self.next = None;
                break;
            }
            let at = self.batch.len() * page_size;
            let buf = self.parts.buf.as_mut().expect("the buffer is here until the end");
            table.writer.copy_page(page, &mut buf[at..at + page_size]);
            self.batch.push(page);
            self.next = self.after(page);
        }
        self.next.is_some()
    }

    /// Returns the page to write after `page`: the next dirty page, or a clean page in the gap before it. Writing a few
    /// clean pages in between joins two writes into one, which costs less.
    fn after(&mut self, page: u32) -> Option<u32> {
        self.run_dirty += u32::from(page >= self.bridge_end);
        if page + 1 < self.bridge_end {
            return Some(page + 1);
        }
        let next = self.parts.dirty.next(page + 1)?;
        let gap = next - page - 1;
        if gap > 0 {
            // Both ends must be in the same batch, and pages must be small. Longer gaps are bridged only if most pages
            // are dirty, to limit unnecessary writing.
            let fits = self.place.layout.page_size == BLOCK_SIZE
                && self.batch.len() + (gap as usize) < self.batch_pages_max;
            let dense =
                gap == 1 || (gap <= BRIDGE_MAX && (self.run_clean + gap) * 2 <= self.run_dirty);
            if fits && dense {
                self.run_clean += gap;
                self.bridge_end = next;
                return Some(page + 1);
            }
            (self.run_dirty, self.run_clean) = (0, 0);
        }
        Some(next)
    }

    /// Computes the checksums of the pages copied since the last call. Call this between two calls
    /// of `copy_batch`, without the shard lock, so that writers can proceed.
    /// [`Checkpoint::seal_batch`] checksums any remaining pages.
    pub fn seal_copied(&mut self) {
        let layout = &self.place.layout;
        let buf = self.parts.buf.as_mut().expect("the buffer is here until the end");
        let map = self.parts.map.as_mut().expect("the map is here until the end");
        let images = buf.chunks_exact_mut(layout.page_size).skip(self.sealed_pages);
        for (page, image) in self.batch[self.sealed_pages..].iter().zip(images) {
            let first = page * layout.slots_per_page as u32;
            let slots = image.chunks_exact_mut(layout.slot_size).take(layout.slots_per_page);
            for (slot, number) in slots.zip(first..) {
                seal_slot(self.slot_seed, number, slot);
                self.highest = self.highest.max(sequence_of(slot));
            }
            map.set(*page, self.map_seed.at(u64::from(*page)).checksum(image));
        }
        self.sealed_pages = self.batch.len();
    }

    /// Completes the checksums of the batch. Returns the sequence through which the log must be durable before
    /// [`Checkpoint::write_batch`]; 0 for an empty batch. Call it without the lock.
    pub fn seal_batch(&mut self) -> u64 {
        if self.batch.is_empty() {
            return 0;
        }
        self.seal_copied();
        self.sealed = true;
        self.highest.max(self.clear_sequence)
    }

    /// The table's files and the double-write area.
    fn open(&mut self) -> Result<Arc<(Files, Option<Area>)>> {
        if let Some(open) = &self.open {
            return Ok(Arc::clone(open));
        }
        let files = Files::reopen(&self.place, self.parts.unsynced.clone())?;
        let area = self.is_protected.then(|| Area::open(&self.place)).transpose()?;
        Ok(Arc::clone(self.open.insert(Arc::new((files, area)))))
    }

    /// Acquires the descriptors and the disk space that [`Checkpoint::write_batch`] and the map need. Call it without
    /// the lock.
    ///
    /// # Errors
    /// [`crate::FixedError::Io`] when they are lacking. Nothing was written. Pass the checkpoint to
    /// [`FixedTable::checkpoint_failed`]; a later checkpoint can retry.
    ///
    /// # Panics
    /// Panics if the batch is not sealed.
    pub fn claim_batch(&mut self) -> Result<()> {
        assert!(self.sealed || self.batch.is_empty(), "a batch is sealed before it is written");
        let (files, _) = &*self.open()?;
        if self.batches == 0 {
            files.map.claim(0, files.map.size()?)?;
        }
        let bytes = self.batch.len() * self.place.layout.page_size;
        let images = &self.parts.buf.as_ref().expect("the buffer is here until the end")[..bytes];
        for write in coalesce(&self.place, &self.batch, images) {
            files.slots.claim(write.offset, write.data.len() as u64)?;
        }
        Ok(())
    }

    /// Writes the sealed batch and returns its size in bytes. Call it without the lock, and only after the log is
    /// durable through the sequence that [`Checkpoint::seal_batch`] returned.
    ///
    /// # Errors
    /// [`crate::FixedError::Io`], after which the checkpoint has failed.
    ///
    /// # Panics
    /// Panics if the batch is not sealed.
    pub fn write_batch(&mut self) -> Result<u64> {
        if self.batch.is_empty() {
            return Ok(0);
        }
        assert!(self.sealed, "a batch is sealed before it is written");
        let (files, area) = &*self.open()?;
        let page_size = self.place.layout.page_size;
        let bytes = self.batch.len() * page_size;
        let images = &self.parts.buf.as_ref().expect("the buffer is here until the end")[..bytes];
        if let Some(area) = area.as_ref().filter(|_| !mutants::active("skip_double_write")) {
            // Sync the previous batch in the slot file before overwriting its copy in the double-write area.
            if self.parts.unsynced.is_some() {
                files.slots.sync()?;
                self.parts.unsynced = None;
            }
            area.write(
                self.place.table,
                (self.number << 24) | self.batches,
                page_size,
                &self.batch,
                images,
            )?;
        }
        files.slots.write_many(&coalesce(&self.place, &self.batch, images))?;
        self.parts.unsynced = Some(Arc::clone(&files.slots));
        self.batches += 1;
        self.done += self.batch.len() as u64;
        self.bytes_written += bytes as u64;
        self.batch.clear();
        self.sealed_pages = 0;
        self.highest = 0;
        self.sealed = false;
        Ok(bytes as u64)
    }

    /// Makes the pages and the map durable, after all batches were written. Call it without the lock. After an error,
    /// pass `self` to [`FixedTable::checkpoint_failed`].
    ///
    /// # Errors
    /// [`crate::FixedError::Io`], after which the checkpoint has failed.
    ///
    /// # Panics
    /// Panics if some pages have not been copied or written.
    pub fn finish(&mut self) -> Result<Finished> {
        assert!(self.next.is_none() && self.batch.is_empty(), "pages are left to write");
        let (files, _) = &*self.open()?;
        if self.parts.unsynced.is_some() && !mutants::active("checkpoint_without_page_sync") {
            files.slots.sync()?;
        }
        (self.parts.unsynced, self.open) = (None, None);
        // If the table was cleared since the checkpoint began, redo replays the clear, and no older page is needed.
        let pages = if self.cleared { 0 } else { self.pages };
        let map = self.parts.map.as_mut().expect("a checkpoint finishes once");
        let written = map.write(&self.place, &*files.map, self.number, pages)?;
        if written > 0 {
            files.map.sync()?;
        }
        let checkpoint = TableCheckpoint { pages, map_root: map.root(&self.place, pages) };
        Ok(Finished {
            checkpoint,
            clear_sequence: self.clear_sequence,
            pages_written: self.done,
            bytes_written: self.bytes_written + written,
            parts: std::mem::take(&mut self.parts),
        })
    }
}

fn sequence_of(slot: &[u8]) -> u64 {
    const AT: usize = std::mem::offset_of!(slotcask_format::slot::SlotHeader, sequence);
    let mut word = [0; 8];
    word.copy_from_slice(&slot[AT..AT + 8]);
    u64::from_le_bytes(word)
}

/// Joins adjacent pages into single writes.
fn coalesce<'a>(place: &Place, pages: &[u32], images: &'a [u8]) -> Vec<Write<'a>> {
    let page_size = place.layout.page_size;
    let mut writes = Vec::new();
    let mut from = 0;
    for to in 1..=pages.len() {
        let goes_on = to < pages.len()
            && pages[to] == pages[to - 1] + 1
            && (to - from + 1) * page_size <= WRITE_LEN_MAX;
        if !goes_on {
            let offset = place.page_offset(pages[from]);
            writes.push(Write { offset, data: &images[from * page_size..to * page_size] });
            from = to;
        }
    }
    writes
}
