//! The open log segments and data files of a shard, by generation.

use crate::images::{Images, MemoryFirst};
use slotcask_io::{BiasedLock, File};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// Open files by generation. Readers keep a file open through its `Arc`; a segment with readers is never recycled.
#[derive(Debug, Default)]
pub struct Files {
    by_generation: BiasedLock<BTreeMap<u64, Entry>>,
    /// Log position up to which all data is on disk, packed by [`place`].
    flushed: AtomicU64,
    images: Images,
}

#[derive(Debug)]
struct Entry {
    file: Arc<dyn File>,
    /// Former handle of the same file, which readers may still use.
    former: Option<Weak<dyn File>>,
    sequences: RangeInclusive<u64>,
}

/// Bits of a packed position that hold the offset, in units of 8 bytes. Segments are at most 1 GiB.
const OFFSET_BITS: u32 = 28;

/// Packs a generation and an offset into one number.
pub(crate) const fn place(generation: u64, offset: u64) -> u64 {
    generation << OFFSET_BITS | offset >> 3
}

impl Files {
    /// Creates an empty set of files. `buffer_size` is the usual size of a flush buffer.
    pub(crate) fn new(buffer_size: usize) -> Self {
        Self { images: Images::new(buffer_size), ..Self::default() }
    }

    /// The parts of the files that are in memory.
    #[must_use]
    #[inline]
    pub fn images(&self) -> &Images {
        &self.images
    }

    /// The file with this generation. Reads use its memory images where possible.
    #[must_use]
    pub fn get_with_images(self: &Arc<Self>, generation: u64) -> Option<Arc<dyn File>> {
        let file = self.get(generation)?;
        Some(Arc::new(MemoryFirst { generation, file, files: self.clone() }))
    }

    /// The file with this generation, if the shard has it.
    #[must_use]
    pub fn get(&self, generation: u64) -> Option<Arc<dyn File>> {
        self.by_generation.read().get(&generation).map(|entry| entry.file.clone())
    }

    /// Returns the file with this generation, and the lowest sequence that it can contain.
    #[must_use]
    pub fn entry(&self, generation: u64) -> Option<(Arc<dyn File>, u64)> {
        let files = self.by_generation.read();
        files.get(&generation).map(|entry| (entry.file.clone(), *entry.sequences.start()))
    }

    /// Returns the highest sequence that the file with this generation can contain.
    #[must_use]
    pub fn last_sequence(&self, generation: u64) -> Option<u64> {
        self.by_generation.read().get(&generation).map(|entry| *entry.sequences.end())
    }

    /// True when the file can hold a record with this sequence. A recycled file may still contain old records, which
    /// all have lower sequences.
    #[must_use]
    pub fn can_hold(&self, generation: u64, sequence: u64) -> bool {
        let files = self.by_generation.read();
        files.get(&generation).is_none_or(|entry| entry.sequences.contains(&sequence))
    }

    /// Adds a file that holds records with these sequences.
    pub fn insert(&self, generation: u64, file: Arc<dyn File>, sequences: RangeInclusive<u64>) {
        self.by_generation.write().insert(generation, Entry { file, former: None, sequences });
    }

    /// Replaces the handle of a file, for example with a memory mapping. The file keeps its
    /// sequence range, because a reader may still request a record that it located before the table
    /// was cleared.
    pub fn replace(&self, generation: u64, file: Arc<dyn File>) {
        if let Some(entry) = self.by_generation.write().get_mut(&generation) {
            entry.former = Some(Arc::downgrade(&std::mem::replace(&mut entry.file, file)));
        }
    }

    /// Sets the range of sequences that a file holds.
    pub(crate) fn set_sequences(&self, generation: u64, sequences: RangeInclusive<u64>) {
        if let Some(entry) = self.by_generation.write().get_mut(&generation) {
            entry.sequences = sequences;
        }
    }

    /// Removes a file from the map. Returns true if it still has readers, in which case it must not
    /// be overwritten.
    pub fn remove(&self, generation: u64) -> bool {
        let Some(entry) = self.by_generation.write().remove(&generation) else { return false };
        self.images.note_gone(generation);
        Arc::strong_count(&entry.file) > 1
            || entry.former.is_some_and(|former| former.strong_count() > 0)
    }

    /// All generations in ascending order.
    #[must_use]
    pub fn generations(&self) -> Vec<u64> {
        self.by_generation.read().keys().copied().collect()
    }

    pub(crate) fn set_flushed(&self, generation: u64, offset: u64) {
        self.flushed.store(place(generation, offset), Ordering::Release);
    }

    pub(crate) fn is_flushed(&self, generation: u64, offset: u64) -> bool {
        place(generation, offset) < self.flushed.load(Ordering::Acquire)
    }
}
