//! The changes of cask tables, without a watch's thread and copies. Only the server uses this.

use crate::cask::CaskTable;
use crate::store::Store;
use slotcask_format::record::{self, Record};
use slotcask_shard::{Result, between_writes};
use std::iter::once;
use std::sync::Arc;

pub use slotcask_cask::{ByHash, KeyHash, Observer};

/// Bytes of the log that are read at once.
const READ_AT_ONCE: usize = 256 << 10;

impl CaskTable {
    /// Replaces the table's observer. Changes that are in progress may be missed.
    #[doc(hidden)]
    pub fn observe(&self, observer: Option<&Arc<dyn Observer>>) {
        self.shared.keydirs.iter().flatten().for_each(|keydir| keydir.observe(observer.cloned()));
    }

    /// The hash by which observers know a key.
    #[doc(hidden)]
    #[must_use]
    pub fn hash_of(&self, key: &[u8]) -> KeyHash {
        self.route(key).hash
    }
}

impl Store {
    /// Gives waves to a store with several shards, as its first write over several of them would.
    ///
    /// # Errors
    /// [`Error::OlderFollower`](crate::Error::OlderFollower), [`Error::ReadOnly`](crate::Error::ReadOnly), and errors of the disk.
    #[doc(hidden)]
    pub fn begin_waves(&self) -> Result<()> {
        self.inner.check_writable("begin waves")?;
        self.inner.prepare_spanning()
    }

    /// Waits for the end of the changes that are in progress. If an earlier read has seen a part of a batch, or of a
    /// follower's wave, later reads see all of it.
    #[doc(hidden)]
    pub fn await_changes(&self) {
        self.inner.shards.iter().for_each(|shard| between_writes(once(&**shard), || ()));
    }

    /// Calls `f` with all accepted records of a shard after the sequence `after`. Returns `None` if the log does not
    /// have them all, or cannot be read.
    #[doc(hidden)]
    pub fn replay(&self, shard: u32, after: u64, mut f: impl FnMut(&Record<'_>)) -> Option<()> {
        let end = self.accepted(shard).ok()?;
        let last = end.sequence();
        if last <= after {
            return (last == after).then_some(());
        }
        end.wait().ok()?;
        let (log, mut bytes) = (&self.inner.shards[shard as usize].log, Vec::new());
        let mut cursor = log.cursor(after + 1).ok()?;
        while cursor.next() <= last {
            bytes.clear();
            log.read_run(&mut cursor, READ_AT_ONCE, &mut bytes).ok()??;
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let (record, size) = record::take_apart(rest).ok()?;
                if record.sequence > after {
                    f(&record);
                }
                rest = rest.get(size..)?;
            }
        }
        Some(())
    }
}
