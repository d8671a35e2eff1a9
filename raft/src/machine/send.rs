//! Reads a snapshot for another node.

use crate::error::{Error, Result};
use crate::machine::chunk::{CHUNK_LEN_MAX, Chunk};
use crate::machine::files;
use crate::machine::meta::SnapshotMeta;
use crate::machine::snapshots::Slot;
use bytes::Bytes;
use slotcask_io::{AlignedBuf, Env, OpenMode};
use std::path::PathBuf;
use std::sync::Arc;

/// Reads a snapshot, either chunk by chunk from any offset, or as an iterator over the remaining chunks. The snapshot
/// is not removed while a reader exists.
#[derive(Debug, Clone)]
pub struct SnapshotReader {
    env: Env,
    pub(super) slot: Arc<Slot>,
    meta: SnapshotMeta,
    term: u64,
    next: u64,
}

impl SnapshotReader {
    pub(crate) fn new(env: &Env, slot: Arc<Slot>, meta: SnapshotMeta, term: u64) -> Self {
        Self { env: env.clone(), slot, meta, term, next: 0 }
    }

    /// Description of the snapshot. The receiver needs it first.
    #[must_use]
    pub const fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Sets the term of the leader that sends the snapshot.
    #[must_use]
    pub const fn with_term(mut self, term: u64) -> Self {
        self.term = term;
        self
    }

    /// Directory of the image.
    #[must_use]
    pub fn image(&self) -> PathBuf {
        self.slot.data()
    }

    /// Continues at `offset`, as requested by an [`super::Ack`].
    pub const fn seek(&mut self, offset: u64) {
        self.next = offset;
    }

    /// Returns the chunk at `offset`; `None` at the end.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn chunk(&self, offset: u64) -> Result<Option<Chunk>> {
        let mut begin = 0;
        for file in &self.meta.files {
            if offset < begin + file.len {
                let within = offset - begin;
                let len = (file.len - within).min(CHUNK_LEN_MAX as u64) as usize;
                let path = self.slot.data().join(&file.name);
                if !within.is_multiple_of(slotcask_format::BLOCK_SIZE as u64) {
                    let reason = format!(
                        "no chunk begins at {offset}: use the offsets that the receiver requests"
                    );
                    return Err(Error::Corrupt { path, reason });
                }
                let mut bytes = AlignedBuf::with_capacity(len);
                let source = self.env.disk.open(&path, OpenMode::Read)?;
                files::read(&*source, within, len, &mut bytes)?;
                let bytes = Bytes::copy_from_slice(&bytes);
                return Ok(Some(Chunk::new(self.meta.id, self.term, offset, bytes)));
            }
            begin += file.len;
        }
        Ok(None)
    }
}

impl Iterator for SnapshotReader {
    type Item = Result<Chunk>;

    fn next(&mut self) -> Option<Result<Chunk>> {
        let chunk = self.chunk(self.next).transpose()?;
        if let Ok(chunk) = &chunk {
            self.next += u64::from(chunk.len);
        }
        Some(chunk)
    }
}
