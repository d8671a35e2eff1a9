//! Decodes the log of a shard into changes, from any sequence on.
//!
//! For tests, and for code that ships or watches changes. Not part of the documented interface yet.

use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_cask::KeyHash;
use slotcask_format::range_delete::RangeDelete;
use slotcask_format::record::{FLAG_LZ4, Record, RecordKind, deadline_of, decode};
use slotcask_format::schema::Ddl;
use slotcask_log::{Cursor, LogError};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum bytes of records in one read. A larger batch is still read whole.
const RUN_SIZE: usize = 256 << 10;

/// Reads the changes of a shard in order.
#[derive(Debug)]
pub struct Changes {
    shard: Arc<Shard>,
    from: u64,
    /// The position in the log, created on the first read.
    cursor: Option<Cursor>,
    bytes: Vec<u8>,
}

/// Result of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Consecutive changes: whole batches of one epoch.
    Run(Vec<Change>),
    /// There are no further durable changes yet.
    CaughtUp,
    /// The next changes are no longer in the log or its kept history.
    Gone {
        /// First sequence that can be read.
        oldest: u64,
    },
}

/// A durable change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Sequence of the change on its shard.
    pub sequence: u64,
    /// Epoch in which the change was written.
    pub epoch: u32,
    /// Table id, or 0 for a catalogue change.
    pub table: u32,
    /// The kind of change.
    pub action: Action,
}

/// The kind of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// A key got a new value.
    Put {
        /// The key that was written.
        key: Vec<u8>,
        /// The uncompressed value.
        value: Vec<u8>,
        /// Expiry time in milliseconds since 1970.
        deadline_ms: Option<u64>,
    },
    /// A key was removed.
    Delete {
        /// The key that was removed.
        key: Vec<u8>,
        /// Whether the key was removed because it expired.
        expired: bool,
    },
    /// A range of keys was removed.
    DeleteRange {
        /// First key of the range.
        start: Vec<u8>,
        /// First key after the range; `None` if the range has no end.
        end: Option<Vec<u8>>,
    },
    /// Values of a cask table expired. Only the hashes of their keys are known, see [`Changes::hash_of`].
    Expired {
        /// Hashes of the keys.
        keys: Vec<KeyHash>,
    },
    /// A table was created, dropped or cleared.
    Catalogue(Ddl),
    /// An internal record that does not change the contents.
    Other,
}

impl Changes {
    /// Creates a reader that begins with sequence `from`. If `from` is in the middle of a batch, the whole batch is
    /// returned.
    #[must_use]
    pub const fn new(shard: Arc<Shard>, from: u64) -> Self {
        Self { shard, from, cursor: None, bytes: Vec::new() }
    }

    /// The hash by which [`Action::Expired`] identifies a key.
    #[must_use]
    pub fn hash_of(&self, key: &[u8]) -> KeyHash {
        KeyHash::of(self.shard.hash_seed, key)
    }

    /// Reads the next changes.
    ///
    /// # Errors
    /// [`Error::Closed`] if the store is closed, and [`Error::Corrupt`] if the log is damaged.
    pub fn read(&mut self) -> Result<Next> {
        if self.shard.closed.load(Ordering::Acquire) {
            return Err(Error::Closed);
        }
        let log = &self.shard.log;
        if self.cursor.is_none() {
            match log.cursor(self.from) {
                Ok(cursor) => self.cursor = Some(cursor),
                Err(gone) => return Ok(Next::Gone { oldest: gone.oldest }),
            }
        }
        let Some(cursor) = &mut self.cursor else { return Ok(Next::CaughtUp) };
        self.bytes.clear();
        match log.read_run(cursor, RUN_SIZE, &mut self.bytes) {
            Ok(None) => return Ok(Next::CaughtUp),
            Ok(Some(_)) => {}
            Err(LogError::Gone(gone)) => return Ok(Next::Gone { oldest: gone.oldest }),
            Err(error) => return Err(Error::of_log(error, self.shard.id())),
        }
        let seed = log.ident().record_seed();
        let mut changes = Vec::new();
        let mut rest = &self.bytes[..];
        while !rest.is_empty() {
            let decoded =
                decode(seed, rest).and_then(|(record, size)| Ok((change(&record)?, size)));
            let (change, size) = decoded
                .map_err(|reason| Error::corrupt(&log.ident().dir, 0, reason.to_string()))?;
            changes.push(change);
            rest = &rest[size..];
        }
        Ok(Next::Run(changes))
    }
}

fn change(record: &Record<'_>) -> std::result::Result<Change, slotcask_format::Reason> {
    let key = record.key.to_vec();
    let action = match record.kind {
        RecordKind::Put => {
            let mut value = Vec::new();
            if record.flags & FLAG_LZ4 == 0 {
                value.extend_from_slice(record.value);
            } else {
                slotcask_cask::decompress(record.value, &mut value)?;
            }
            Action::Put { key, value, deadline_ms: deadline_of(record.extension)? }
        }
        RecordKind::Delete => Action::Delete { key, expired: false },
        RecordKind::Expire => Action::Delete { key, expired: true },
        RecordKind::RangeDelete => {
            let range = RangeDelete::decode(record.value)?;
            if let (true, Some(keys)) = (range.is_expiry(record.key), KeyHash::removed_by(record)?)
            {
                let (sequence, epoch, table) = (record.sequence, record.epoch, record.table);
                let action = Action::Expired { keys: keys.collect() };
                return Ok(Change { sequence, epoch, table, action });
            }
            Action::DeleteRange { start: key, end: range.end.map(<[u8]>::to_vec) }
        }
        RecordKind::CreateTable | RecordKind::DropTable | RecordKind::ClearTable => {
            Action::Catalogue(Ddl::decode(record.value)?)
        }
        RecordKind::Grow | RecordKind::Reset | RecordKind::Skip | RecordKind::Load => Action::Other,
    };
    let (sequence, epoch, table) = (record.sequence, record.epoch, record.table);
    Ok(Change { sequence, epoch, table, action })
}
