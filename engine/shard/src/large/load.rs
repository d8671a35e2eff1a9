//! Bulk loads: sorted rows go straight to the first layer of a table that nobody else uses yet.
//!
//! Followers and watchers would miss these rows, so the commit logs a load record, which no reader
//! of the log can pass. If the log has readers by then, the rows go through the log after all.

use super::commit::Edit;
use super::space::Borrower;
use crate::apply::{ShardGuard, WriteBlocked};
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_format::mutants;
use slotcask_format::record::{RecordKind, SLOT_NONE, record_size};
use slotcask_format::span::KeySpan;
use slotcask_large::{Host, LargeError, Layers, Loader, Part, Row, Spill};
use slotcask_log::{Append, Urgency};
use std::sync::Arc;

/// The files of a bulk load on one shard. Dropping it deletes them.
#[derive(Debug)]
pub struct LargeLoad {
    shard: Arc<Shard>,
    table: u32,
    part: Arc<Part>,
    /// `None` once the files are complete.
    loader: Option<Loader>,
    files: Option<Spill>,
}

impl Shard {
    fn is_log_read(&self) -> bool {
        self.log.has_readers() || self.has_log_readers()
    }

    /// Lets `write` use the directory, unless the store is closed.
    #[inline]
    fn write_loaded<T>(
        &self,
        write: impl FnOnce(&mut dyn Host) -> slotcask_large::Result<T>,
    ) -> Result<T> {
        let _directory = self.loading.read();
        self.check_open()?;
        // A load leaves the reserve to the tables that exist.
        let written = write(&mut Borrower { shard: self, leaves: u64::MAX, goes_on: &mut || true });
        written.map_err(|error| Error::of_large(error, self.id()))
    }

    /// Begins a load of an empty table. Returns `None` if the rows must go through the log.
    #[must_use]
    pub fn load_large(self: &Arc<Self>, table: u32, part: &Arc<Part>) -> Option<LargeLoad> {
        let (shard, loader, part) = (Arc::clone(self), Some(Loader::new(part)), Arc::clone(part));
        (!self.is_log_read()).then(|| LargeLoad { shard, table, part, loader, files: None })
    }
}

impl LargeLoad {
    /// Adds a put whose key is above all earlier ones.
    ///
    /// # Errors
    /// Errors of the disk, and [`Error::Closed`]. The load must not be used any more.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8], expires_ms: u64) -> Result<()> {
        let row = Row { key, value: Some(value), expires_ms };
        let loader = self.loader.as_mut().ok_or(LargeError::Cancelled);
        self.shard.write_loaded(|host| loader?.push(&row, host))
    }

    /// Completes and syncs the files.
    ///
    /// # Errors
    /// As [`LargeLoad::push`].
    pub fn finish(&mut self) -> Result<()> {
        let loader = &mut self.loader;
        self.files = Some(
            self.shard
                .write_loaded(|host| loader.take().ok_or(LargeError::Cancelled)?.finish(host))?,
        );
        Ok(())
    }

    /// Makes the complete files the table's layer. If the log has readers, passes their rows to
    /// `put` instead. The epoch must have begun.
    ///
    /// # Errors
    /// Errors of the disk, the log and `put`.
    pub fn commit(mut self, mut put: impl FnMut(Row<'_>) -> Result<()>) -> Result<()> {
        let shard = Arc::clone(&self.shard);
        let Some(layers) = self.files.as_ref().map(|files| files.on(&Layers::default())) else {
            return Ok(());
        };
        while layers.bytes() > 0 {
            // An image must not begin between the record and the layer.
            let upkeep = shard.upkeep.lock();
            shard.check_open()?;
            let mut guard = shard.lock();
            let (logged, made) = (guard.log_load(self.table), guard.made());
            drop(guard);
            match logged {
                Ok(None) => break,
                Ok(Some(spilled)) => {
                    let written = self.files.take().map(|files| files.pieces).unwrap_or_default();
                    let layers = Box::new(|_: &_| Layers { spilled, ..layers.clone() });
                    let edit = Edit {
                        table: self.table,
                        part: &self.part,
                        era: 0,
                        written: &written,
                        memtables: 0,
                        now_ms: 0,
                        layers,
                    };
                    shard.commit_layers(&[edit])?;
                    shard.lock().state().large.note_layers(self.table);
                    // Deletes on a full disk need the reserve. If it lacks, the next put gets the error.
                    _ = shard.hold_large_reserve();
                    return Ok(());
                }
                Err(blocked) => {
                    drop(upkeep);
                    shard.wait(blocked, made, crate::WaitPolicy::Until(None))?;
                }
            }
        }
        let mut cursor = layers.cursor(&KeySpan::default());
        while cursor.advance().map_err(|error| Error::of_large(error, shard.id()))? {
            put(cursor.row())?;
        }
        Ok(())
    }
}

impl Drop for LargeLoad {
    fn drop(&mut self) {
        if !self.shard.process.is_this() {
            return std::mem::forget(self.loader.take());
        }
        let _directory = self.shard.loading.read();
        if self.shard.check_open().is_err() {
            // The next opening removes the files.
            return self.loader.take().into_iter().for_each(Loader::abandon);
        }
        self.loader = None;
        self.files.iter().flat_map(|files| &files.pieces).for_each(|piece| piece.file.discard());
    }
}

impl ShardGuard<'_> {
    /// Appends the load record of a large table, unless the log has readers.
    fn log_load(&mut self, table: u32) -> std::result::Result<Option<u64>, WriteBlocked> {
        if self.state_ref().closed {
            return Err(Error::Closed.into());
        }
        if self.shard.is_log_read() {
            return Ok(None);
        }
        self.reserve(record_size(0, 0, 0), Urgency::Normal)?;
        let kind = if mutants::active("follower_passes_load") {
            RecordKind::Skip
        } else {
            RecordKind::Load
        };
        if kind == RecordKind::Load {
            self.shard.log.bar_readers_through(self.next_sequence());
        }
        let (slot, extension, key, value) = (SLOT_NONE, &[][..], &[][..], &[][..]);
        Ok(Some(self.append(Append { table, slot, kind, flags: 0, extension, key, value })))
    }
}
