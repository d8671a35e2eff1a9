//! Snapshots on demand, for machines that are [durable by themselves](StateMachine::make_durable).
//!
//! Before a purge of the log, such a machine only syncs. The cost of a purge therefore does not grow with the state. A
//! leader creates an image when a follower needs one, and both remove their images after the installation.

use crate::error::{Error, Result};
use crate::ids::LogId;
use crate::machine::{Applied, Handler, SnapshotMeta, SnapshotReader, StateMachine};
use slotcask_format::mutants;
use std::sync::Arc;

/// The images of a [`Handler`], without the type of its machine. The methods block.
pub(crate) trait Images: Send + Sync {
    /// Opens a snapshot that includes the entry `last`, creating the snapshot if necessary.
    fn image_with(&self, last: Option<LogId>) -> Result<SnapshotReader>;

    /// Removes the remains of interrupted transfers. If images are created on demand, also removes those that are neither
    /// in use nor ahead of the machine.
    fn remove_spent_images(&self);
}

impl<M: StateMachine> Handler<M> {
    /// Syncs the machine, and switches to snapshots on demand. Returns false if the machine needs a snapshot instead.
    pub(crate) fn make_durable(&self) -> Result<bool> {
        // Entries that are applied during the sync may not be part of it.
        let applied = self.machine().applied()?;
        if !self.machine().make_durable()? {
            return Ok(false);
        }
        let mut durable = self.durable.lock();
        // An installation may have advanced the position in the meantime.
        if durable.as_ref().is_none_or(|known| known.last < applied.last) {
            *durable = Some(applied);
        }
        drop(durable);
        self.remove_spent_images();
        Ok(true)
    }

    pub(crate) fn is_on_demand(&self) -> bool {
        self.durable.lock().is_some()
    }

    /// The snapshot that covers the purged entries. If images are created on demand, this snapshot only names the
    /// durable position and has no files.
    pub(crate) fn current_snapshot(&self) -> Result<Option<SnapshotReader>> {
        let image = self.load_snapshot(0)?;
        // After a crash during an installation, the image is ahead of the machine.
        let is_ahead = |image: &SnapshotReader| image.meta().applied.last > self.last_applied();
        let durable = self.durable.lock().clone().filter(|durable| durable.last.is_some());
        match durable.filter(|_| !image.as_ref().is_some_and(is_ahead)) {
            Some(applied) => Ok(Some(self.without_files(applied))),
            None => Ok(image),
        }
    }

    fn without_files(&self, applied: Applied) -> SnapshotReader {
        let meta = SnapshotMeta { id: [0; 16], applied, created_ms: 0, files: Vec::new() };
        SnapshotReader::new(self.place().0, Arc::default(), meta, 0)
    }

    /// Creates a snapshot of all applied entries, as openraft asks before a purge. An error stops the node.
    pub(crate) fn snapshot_for_purge(&self) -> Result<SnapshotReader> {
        if self.is_on_demand() && self.make_durable()? {
            return match self.current_snapshot()? {
                Some(snapshot) => Ok(snapshot),
                None if mutants::active("empty_snapshot_stops_node") => Err(Error::UnknownSnapshot),
                // The machine has no entry yet. openraft ignores a snapshot without a position.
                None => Ok(self.without_files(Applied::default())),
            };
        }
        let _one = self.making.lock();
        self.write_snapshot()?;
        self.load_snapshot(0)?.ok_or(Error::UnknownSnapshot)
    }

    /// Returns whether an image is being created, sent or received.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_copying(&self) -> bool {
        self.snapshots.is_busy()
    }
}

impl<M: StateMachine> Images for Handler<M> {
    fn image_with(&self, last: Option<LogId>) -> Result<SnapshotReader> {
        let _one = self.making.lock();
        if self.newest_snapshot()?.is_none_or(|meta| meta.applied.last < last) {
            self.write_snapshot()?;
        }
        self.load_snapshot(0)?.ok_or(Error::UnknownSnapshot)
    }

    fn remove_spent_images(&self) {
        self.drop_needless_transfer();
        if let Err(error) = self.snapshots.remove_unfinished() {
            tracing::warn!(%error, "an unfinished copy of the store could not be removed");
        }
        // Skip the removal while `making` is locked: its holder may have created an image and not opened it yet.
        let (true, Some(_one)) = (self.is_on_demand(), self.making.try_lock()) else { return };
        let last = self.last_applied();
        let removed = self.snapshots.list().and_then(|mut found| {
            found.retain(|(meta, _)| meta.applied.last <= last);
            self.snapshots.remove(&found)
        });
        if let Err(error) = removed {
            tracing::warn!(%error, "an old copy of the store could not be removed");
        }
    }
}
