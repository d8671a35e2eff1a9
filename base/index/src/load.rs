//! Loading the table from a slot file, before there are readers.

use crate::bucket::tag_of;
use crate::copy;
use crate::error::IndexError;
use crate::mapping::buckets_for;
use crate::memory::ARENA;
use crate::prefetch;
use crate::sync::Ordering;
use crate::writer::SlotWriter;
use slotcask_format::slot::SlotKind;
use slotcask_io::side_by_side;
use std::ops::Range;
use std::sync::Arc;

/// Prefetch distance, in slots and entries.
const AHEAD: u32 = 24;
/// Number of slots that each thread hashes per round, before the entries go into the index. With several threads the
/// number is large, because the threads synchronise after each round. A single thread takes only as many slots as fit
/// in the CPU cache.
const SHARE_MIN: u32 = 1 << 14;
const SHARE_MAX: u32 = 1 << 18;
const SHARE_ALONE: u32 = 1 << 11;
/// A round covers at most this part of the slots, which bounds its memory.
const ROUND_PART: u32 = 32;

/// Converts a slot from its disk form to its memory form, by replacing its checksum with the
/// initial version word.
///
/// # Panics
/// Panics if `slot` is shorter than a slot's header.
#[inline]
pub fn adopt_slot(slot: &mut [u8]) {
    slot[..8].fill(0);
}

impl SlotWriter {
    /// Allocates memory for the first `pages` pages, and for the index over their slots.
    ///
    /// # Errors
    /// Fails if the system refuses the memory.
    pub fn prepare_load(&mut self, pages: u32) -> Result<(), IndexError> {
        let geometry = &self.shared.geometry;
        let slots = pages.saturating_mul(geometry.slots_per_page).min(geometry.slot_max);
        self.shared.open(slots)
    }

    /// Returns the block-aligned memory of a range of pages, as the destination of a file read. The caller must verify
    /// the contents and call [`adopt_slot`] for each slot before [`finish_load`](Self::finish_load).
    ///
    /// # Panics
    /// Panics if there are readers, or the pages lie beyond the table or the range of
    /// [`prepare_load`](Self::prepare_load).
    pub fn load_pages(&mut self, first_page: u32, pages: u32) -> &mut [u8] {
        let prepared = self.prepare_load(first_page.saturating_add(pages));
        prepared.expect("`prepare_load` has found memory for them");
        let shared =
            Arc::get_mut(&mut self.shared).expect("nobody reads a table that is being loaded");
        let geometry = shared.geometry;
        let page_max = geometry.pages_for(geometry.slot_max);
        let end = u64::from(first_page) + u64::from(pages);
        assert!(end <= u64::from(page_max), "{end} pages of {page_max}");
        let slots = (end * u64::from(geometry.slots_per_page)).min(u64::from(geometry.slot_max));
        let touched = &shared.counters.slots_touched;
        if slots as u32 > touched.load(Ordering::Relaxed) {
            touched.store(slots as u32, Ordering::Relaxed);
            let used = shared.arena_used();
            let memory = &shared.spaces.now().memory;
            if memory.is_advice_due(ARENA, used) {
                memory.advise(ARENA);
            }
        }
        let page_size = geometry.page_words * 8;
        let memory = &mut shared.spaces.now_mut().memory;
        &mut memory.arena_bytes(end as usize * page_size)[first_page as usize * page_size..]
    }

    /// Marks the first `slot_count` loaded slots as allocated.
    ///
    /// # Panics
    /// Panics if fewer than `slot_count` slots were loaded.
    pub fn finish_load(&mut self, slot_count: u32) {
        let counters = &self.shared.counters;
        assert!(slot_count <= counters.slots_touched.load(Ordering::Relaxed));
        counters.slot_count.store(slot_count, Ordering::Release);
    }

    /// Builds the index over all live slots, on `threads` threads. If two live slots have the same
    /// key, the pair is added to `duplicates` and only the first is indexed.
    ///
    /// # Panics
    /// Panics if the index is not empty.
    pub fn index_all(
        &mut self,
        threads: usize,
        hash_of: impl Fn(&[u8]) -> u64 + Sync,
        duplicates: &mut Vec<(u32, u32)>,
    ) {
        let slot_count = self.shared.slot_count();
        self.presize(buckets_for(u64::from(slot_count)));
        let threads = threads.max(1);
        let share = (slot_count / ROUND_PART / threads as u32).clamp(SHARE_MIN, SHARE_MAX);
        let share = if threads == 1 { SHARE_ALONE } else { share };
        // `hashed[a][b]` lists the entries that thread `a` has hashed for the buckets of thread
        // `b`.
        let mut hashed = vec![vec![Vec::new(); threads]; threads];
        let (mut first, mut filled) = (0, Filled::default());
        while first < slot_count {
            let begin_of = |part: u32| first.saturating_add(part * share).min(slot_count);
            let shares = (0..).map(|part| begin_of(part)..begin_of(part + 1)).zip(hashed).collect();
            let writer = &*self;
            hashed =
                side_by_side(shares, |(slots, lists)| writer.hash_slots(slots, lists, &hash_of));
            let of_thread =
                |thread: usize| writer.fill_buckets(hashed.iter().map(|lists| &lists[thread]));
            let parts = side_by_side((0..threads).collect(), of_thread);
            parts.into_iter().for_each(|part| filled.add(part));
            first = begin_of(threads as u32);
        }
        self.shared.counters.len.store(filled.len, Ordering::Relaxed);
        duplicates.append(&mut filled.duplicates);
        let mut key = vec![0; self.shared.geometry.key_len];
        for (hash, slot) in filled.left {
            self.key_of(slot, &mut key);
            if let Some(first) = self.add_unless_known(hash, slot, &key) {
                duplicates.push((first, slot));
            }
        }
        duplicates.sort_unstable();
    }

    /// Hashes the keys of live slots, and groups the entries by the thread that owns their bucket.
    fn hash_slots(
        &self,
        slots: Range<u32>,
        mut lists: Vec<Vec<Hashed>>,
        hash_of: impl Fn(&[u8]) -> u64,
    ) -> Vec<Vec<Hashed>> {
        lists.iter_mut().for_each(Vec::clear);
        let (table, geometry) = (&self.shared, &self.shared.geometry);
        let extent = table.bucket_count.extent(Ordering::Relaxed);
        let buckets_each = extent.count().div_ceil(lists.len() as u32);
        let mut key = vec![0; geometry.key_len];
        for slot in slots {
            if let Some(ahead) = table.slot_checked(slot.saturating_add(AHEAD)) {
                prefetch::line(&ahead.words[0]);
            }
            let words = table.slot(slot);
            if words.meta(geometry).kind == SlotKind::Live {
                copy::load(&words.words[geometry.key_word..], copy::as_uninit(&mut key));
                let hash = hash_of(&key);
                words.remember(geometry, hash);
                lists[(extent.bucket_of(hash) / buckets_each) as usize].push((hash, slot));
            }
        }
        lists
    }

    /// Adds entries to the buckets that this thread owns. Entries whose bucket is full are returned
    /// for the caller to add.
    fn fill_buckets<'h>(&self, lists: impl Iterator<Item = &'h Vec<Hashed>>) -> Filled {
        let geometry = &self.shared.geometry;
        let (mut filled, mut key) = (Filled::default(), vec![0; geometry.key_len]);
        for list in lists {
            for (at, &(hash, slot)) in list.iter().enumerate() {
                if let Some((ahead, _)) = list.get(at + AHEAD as usize) {
                    prefetch::line(self.shared.bucket_for(*ahead));
                }
                let (bucket, tag) = (self.shared.bucket_for(hash), tag_of(hash));
                let tags = bucket.tags();
                let same = tags.places_of(tag).map(|place| bucket.slot(place)).find(|other| {
                    self.key_of(slot, &mut key);
                    copy::is_equal(&self.slot(*other).words[geometry.key_word..], &key)
                });
                match (same, tags.free_place()) {
                    (Some(first), _) => filled.duplicates.push((first, slot)),
                    (None, None) => filled.left.push((hash, slot)),
                    (None, Some(place)) => {
                        bucket.begin();
                        bucket.set(place, tag, slot);
                        bucket.end();
                        filled.len += 1;
                    }
                }
            }
        }
        filled
    }
}

/// Hash of a key, and its slot.
type Hashed = (u64, u32);

/// Outcome of [`SlotWriter::fill_buckets`].
#[derive(Default)]
struct Filled {
    /// Number of entries that were added.
    len: u64,
    /// Entries that were not added because their bucket was full.
    left: Vec<Hashed>,
    /// Pairs of slots with the same key.
    duplicates: Vec<(u32, u32)>,
}

impl Filled {
    fn add(&mut self, mut other: Self) {
        self.len += other.len;
        self.left.append(&mut other.left);
        self.duplicates.append(&mut other.duplicates);
    }
}
