//! Receives a snapshot from another node in chunks.

use crate::error::{Error, Result};
use crate::machine::chunk::{Ack, Chunk};
use crate::machine::files;
use crate::machine::meta::SnapshotMeta;
use crate::machine::snapshots::Slot;
use slotcask_format::mutants;
use slotcask_io::{Env, File};
use std::sync::Arc;

/// A completely received snapshot, ready for installation.
#[derive(Debug)]
pub struct Received {
    pub(crate) slot: Arc<Slot>,
    pub(crate) meta: SnapshotMeta,
}

impl Received {
    /// Description of the snapshot.
    #[must_use]
    pub const fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }
}

/// A snapshot whose transfer is in progress.
#[derive(Debug)]
pub(crate) struct Incoming {
    slot: Arc<Slot>,
    meta: SnapshotMeta,
    next: u64,
    /// Number of the file that is being written, and its offset in the stream.
    file: usize,
    begin: u64,
    open: Option<Arc<dyn File>>,
}

impl Incoming {
    pub(crate) const fn new(slot: Arc<Slot>, meta: SnapshotMeta) -> Self {
        Self { slot, meta, next: 0, file: 0, begin: 0, open: None }
    }

    pub(crate) const fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Last entry in the snapshot.
    #[cfg(feature = "openraft")]
    pub(crate) const fn last(&self) -> Option<crate::ids::LogId> {
        self.meta.applied.last
    }

    pub(crate) fn ack(&self) -> Ack {
        Ack { next: self.next, complete: self.file == self.meta.files.len() }
    }

    /// Stores a chunk. Duplicate, out-of-order and damaged chunks have no effect. The answer names the next chunk.
    pub(crate) fn take(&mut self, env: &Env, chunk: &Chunk) -> Result<Ack> {
        self.skip_empty(env)?;
        let Some(file) = self.meta.files.get(self.file) else { return Ok(self.ack()) };
        let end = self.begin + file.len;
        let fits = chunk.offset == self.next
            && chunk.len > 0
            && chunk.offset + u64::from(chunk.len) <= end;
        if !fits || !(chunk.is_whole() || mutants::active("raft_believes_chunks")) {
            return Ok(self.ack());
        }
        if self.open.is_none() {
            self.open = Some(files::make_file(env, &self.slot.data(), &file.name, file.len)?);
        }
        let open = self.open.as_ref().expect("it was made");
        // Skip zeros, because a new file reads as zeros.
        if !chunk.data.is_empty() {
            open.write_at(self.next - self.begin, &files::padded(&chunk.data))?;
        }
        self.next += u64::from(chunk.len);
        if self.next == end {
            files::finish(&**open, file.len)?;
            self.open = None;
            (self.begin, self.file) = (end, self.file + 1);
            self.skip_empty(env)?;
        }
        Ok(self.ack())
    }

    /// Creates empty files, for which no chunks arrive.
    fn skip_empty(&mut self, env: &Env) -> Result<()> {
        while let Some(file) = self.meta.files.get(self.file).filter(|file| file.len == 0) {
            files::make_file(env, &self.slot.data(), &file.name, 0)?.sync()?;
            self.file += 1;
        }
        Ok(())
    }

    /// Completes the transfer, and verifies the checksums of the files.
    pub(crate) fn finish(self, env: &Env) -> Result<Received> {
        let data = self.slot.data();
        files::sync_names(env, &data, &self.meta.files)?;
        if files::describe(env, &data)? != self.meta.files {
            let reason =
                "its files differ from the description: send the snapshot again".to_owned();
            return Err(Error::Corrupt { path: data, reason });
        }
        Ok(Received { slot: self.slot, meta: self.meta })
    }
}
