//! State machines and their snapshots.
//!
//! A [`Handler`] passes committed entries from a consensus library, or a test, to a [`StateMachine`]. It has no threads: the caller creates and copies images while another thread applies
//! entries.

mod chunk;
pub(crate) mod files;
mod handler;
mod meta;
#[cfg(feature = "openraft")]
mod on_demand;
mod policy;
mod receive;
mod send;
mod snapshots;

pub use chunk::{Ack, CHUNK_LEN_MAX, Chunk};
pub use handler::Handler;
pub use meta::{ImageFile, SnapshotMeta};
#[cfg(feature = "openraft")]
pub(crate) use on_demand::Images;
pub use policy::SnapshotPolicy;
pub use receive::Received;
pub use send::SnapshotReader;

use crate::error::Result;
use crate::ids::{Entry, LogId};
use bytes::Bytes;
use std::path::Path;

/// Position of a state machine. The machine stores it atomically with its data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// Last applied entry.
    pub last: Option<LogId>,
    /// Members of the group at that entry, as encoded by the consensus library, and the entry that set them.
    pub members: Option<(LogId, Bytes)>,
}

/// Applies committed entries. Must be deterministic: independent of clocks, random numbers and threads.
pub trait StateMachine: Send + Sync + 'static {
    /// An image (a copy of the state as files) that is ready to replace the state.
    type Ready: Send;

    /// Returns the position of the machine.
    ///
    /// # Errors
    /// If it cannot be read.
    fn applied(&self) -> Result<Applied>;

    /// Checks a command before it is proposed. A refused command is never written to a log.
    ///
    /// # Errors
    /// [`crate::Error::InvalidCommand`] if [`StateMachine::apply`] could not read it. The default accepts all commands.
    fn validate(&self, _command: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Applies consecutive entries after the last applied one, and returns a reply for each. Called by one thread at a
    /// time.
    ///
    /// # Errors
    /// If the machine fails. Its node stops, and applies the same entries again after its next start. An unreadable
    /// entry is not an error: all nodes skip it and report this in the reply.
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Bytes>>;

    /// Answers a query from the applied entries.
    ///
    /// # Errors
    /// If the query is invalid, or the machine fails.
    fn read(&self, query: &[u8]) -> Result<Option<Bytes>>;

    /// Makes all applied entries durable in the machine's own files, and returns true. A node then purges its log without
    /// an image, and creates an image only for a follower that lacks purged entries.
    ///
    /// The default returns false: each purge needs an image.
    ///
    /// # Errors
    /// If the disk fails.
    fn make_durable(&self) -> Result<bool> {
        Ok(false)
    }

    /// Returns whether the machine has found damage in its files, so that queries or images may fail. The leader of a
    /// cluster then hands over. Called twice a second, and may block. The default returns false.
    fn is_damaged(&self) -> bool {
        false
    }

    /// Writes an image of the state to the empty directory `dir`, while entries continue to be applied. Returns the
    /// position of the image.
    ///
    /// An image has files of any length in up to 3 levels of directories, with names of ASCII letters, digits, `-`, `_`
    /// and `.`. Files named `LOCK` are not part of it.
    ///
    /// # Errors
    /// If the disk fails or is full.
    fn image(&self, dir: &Path) -> Result<Applied>;

    /// Prepares an image to replace the state. Changes neither the image nor the state.
    ///
    /// # Errors
    /// If the image is invalid, or the disk fails.
    fn prepare(&self, image: &Path) -> Result<Self::Ready>;

    /// Replaces the state by a prepared image, atomically even in a crash.
    ///
    /// # Errors
    /// If the disk fails. The state is then unchanged.
    fn install(&self, ready: Self::Ready) -> Result<Applied>;
}
