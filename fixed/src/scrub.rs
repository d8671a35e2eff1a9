//! Scrubbing: reads pages back while the table is in use, and compares them with the page map. The next checkpoint
//! rewrites a damaged page from memory.

use crate::error::Result;
use crate::files::Place;
use crate::map::seed_of;
use crate::table::FixedTable;
use slotcask_io::{AlignedBuf, File, OpenMode};
use std::sync::{Arc, OnceLock};

/// Result of comparing a page with the page map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The page is as the last checkpoint wrote it.
    Good,
    /// The page is being replaced, or a checkpoint has ended since it was read. No conclusion is possible.
    Unknown,
    /// The page differs from the one that the last checkpoint wrote. The caller should count it and
    /// call [`FixedTable::mark_dirty`].
    Damaged,
}

/// Reads the pages of a table without the shard lock.
#[derive(Debug, Clone)]
pub struct PageReader {
    slots: OnceLock<Arc<dyn File>>,
    place: Arc<Place>,
    checkpoints: u64,
    life: u64,
    /// Number of readable pages.
    pub pages: u32,
}

impl PageReader {
    /// Allocates a buffer for one page.
    #[must_use]
    pub fn buffer(&self) -> AlignedBuf {
        AlignedBuf::zeroed(self.place.layout.page_size)
    }

    /// Opens the slot file, as the first read would. It stays open as long as the reader.
    ///
    /// # Errors
    /// [`crate::FixedError::Io`], which says nothing about the pages.
    pub fn open(&self) -> Result<&dyn File> {
        if let Some(slots) = self.slots.get() {
            return Ok(&**slots);
        }
        let slots = self.place.open_slots(OpenMode::Read)?;
        Ok(&**self.slots.get_or_init(|| slots))
    }

    /// Reads a page from the slot file into `buf`, which must be one page long.
    ///
    /// # Errors
    /// [`crate::FixedError::Io`]. Treat a page that cannot be read like a damaged one.
    pub fn read(&self, page: u32, buf: &mut AlignedBuf) -> Result<()> {
        self.open()?.read_at(self.place.page_offset(page), buf)?;
        Ok(())
    }
}

impl FixedTable {
    /// Returns a reader of the pages that the last checkpoint wrote. Returns `None` while a checkpoint runs, and for
    /// small or read-only tables. Requires the lock.
    #[must_use]
    pub fn page_reader(&self) -> Option<PageReader> {
        let map = self.map.as_ref().filter(|_| self.has_files)?;
        Some(PageReader {
            slots: OnceLock::new(),
            place: Arc::clone(&self.place),
            checkpoints: self.checkpoints,
            life: self.life,
            pages: map.len().min(self.used_pages()),
        })
    }

    /// Compares a page that `reader` has read with the page map. Requires the lock; takes about 150 ns for a page of 4
    /// KiB.
    #[must_use]
    pub fn verify_page(&self, reader: &PageReader, page: u32, bytes: &[u8]) -> Verdict {
        let Some(map) = &self.map else { return Verdict::Unknown };
        if reader.checkpoints != self.checkpoints || reader.life != self.life {
            return Verdict::Unknown;
        }
        match map.entry(page) {
            Some(checksum) if page < self.used_pages() => {
                if seed_of(&self.place).at(u64::from(page)).checksum(bytes) == checksum {
                    Verdict::Good
                } else if self.dirty.contains(page) {
                    Verdict::Unknown
                } else {
                    Verdict::Damaged
                }
            }
            _ => Verdict::Unknown,
        }
    }
}
