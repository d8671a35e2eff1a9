//! Files that the store has deleted, and that snapshots still hold open. They take disk space, so snapshots end when
//! the disk runs short.

use crate::shard::Shard;
use crate::versions::{Cause, Reads};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Shard {
    /// Measures the held files. Ends the oldest snapshots while these files are larger than the free space, and the free
    /// space is less than the size of the log.
    pub(crate) fn count_held_files(&self) {
        let config = self.log.config();
        let log_size = config.segment_size * u64::from(config.segment_count);
        while let Some((held, holder)) = self.held_files() {
            let free = self.env.disk.free_bytes(&self.log.ident().dir);
            let is_short = free.is_some_and(|free| free < held.min(log_size));
            if !is_short || !self.snapshots.end_oldest(holder, Cause::DiskFull) {
                return;
            }
        }
    }

    /// Ends the oldest snapshot to free space on a full disk. Returns false if that would free none.
    pub(crate) fn give_up_held_files(&self) -> bool {
        let Some((_, holder)) = self.held_files() else { return false };
        let has_ended = self.snapshots.end_oldest(holder, Cause::DiskFull);
        self.release_snapshots();
        has_ended
    }

    /// Releases closed snapshots. Returns the bytes of the files that are still held, and the reads of the oldest
    /// snapshot that holds one; `None` if there are no such files.
    fn held_files(&self) -> Option<(u64, Reads)> {
        self.release_snapshots();
        let (mut files, mut holder) = (BTreeMap::new(), None);
        let guard = self.lock();
        for view in guard.state_ref().past.iter().flat_map(|past| &past.views) {
            for (generation, file) in &view.files {
                if self.shelf.files.get(*generation).is_none() {
                    files.insert(*generation, Arc::clone(file));
                    holder.get_or_insert(view.snapshot.reads());
                }
            }
        }
        drop(guard);
        let bytes = files.values().filter_map(|file| file.size().ok()).sum();
        self.snapshots.note_held(self.number, bytes);
        Some((bytes, holder?))
    }
}
