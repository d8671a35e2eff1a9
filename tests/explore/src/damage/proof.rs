//! Faults that hit both the last flush with records and the idle flush that proves it durable.
//!
//! If the idle flush's header is swapped with a sector of that flush, the opening of a plain store finds the header in
//! the wrong place, and must refuse. In an encrypted file both sectors decrypt to noise. A torn write in a recycled
//! segment looks the same, so the opening may drop that one flush.

use super::flushes;
use crate::model::State;
use crate::verdict::open;
use slotcask_io::SimDisk;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The last flush with records, which an idle flush follows.
pub struct Proven {
    /// The segment.
    pub path: PathBuf,
    /// The sectors of the flush. The next sector has the header of the idle flush.
    pub sectors: Range<u64>,
    /// Contents of the store before this flush.
    before: State,
}

impl Proven {
    /// Finds the flush in a log that ends with an idle flush. Returns `None` if another file proves the flush too.
    pub fn find(disk: &SimDisk) -> Option<Self> {
        let mut flushes = flushes(disk);
        let (path, idle) = flushes.pop()?;
        let (_, start) = flushes.pop().filter(|(segment, _)| *segment == path)?;
        let (sectors, unwritten) = (start / 512..idle / 512, disk.fork());
        for sector in sectors.start..=sectors.end {
            unwritten.zero_sector(&path, sector);
        }
        Some(Self { path, sectors, before: open(&unwritten, false).ok()?.state })
    }

    /// Returns whether a swap has destroyed the flush and its proof, and the store has lost nothing else.
    pub fn is_lost_alone(&self, damaged: &SimDisk, path: &Path, one: u64, other: u64) -> bool {
        crate::encrypted::is_on()
            && path == self.path
            && self.sectors.contains(&one.min(other))
            && self.sectors.end == one.max(other)
            && open(&damaged.fork(), false).is_ok_and(|opened| opened.state == self.before)
    }
}
