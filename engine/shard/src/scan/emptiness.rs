//! Makes sure that a scan without rows has not missed one that a writer has moved.

use super::{Cursor, Writers};
use crate::between_writes::between_writes;
use crate::shard::Shard;
use std::sync::Arc;

/// A scan does not begin again once it has passed this many keys without a row. They have probably expired.
const PASSED_MAX: usize = 1000;

/// The earlier attempts of a scan.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// Number of keys that they have passed.
    passed: usize,
    /// Number of changes to the table before the last attempt.
    changes: Option<u64>,
}

impl Cursor {
    /// Copies the first keys of a single shard. If it finds none beside a writer, it copies again between writes: a row
    /// may have moved to a page that was read, or a batch may be about to put it.
    #[inline]
    pub(super) fn fill_first(&mut self, shards: &[Arc<Shard>]) {
        let shard = self.streams[0].shard;
        let before = self.sources.changes(shard);
        self.fill(0);
        let is_in_batch = || shards.get(shard).is_some_and(|it| it.batch_mark.get() % 2 == 1);
        if self.streams[0].chunk.is_empty()
            && (is_in_batch() || before != self.sources.changes(shard))
        {
            (self.streams[0].changes, self.streams[0].next_len) = (None, self.chunk_len(0));
            self.copy_between_writes(None, shards);
        }
    }

    /// Restarts a scan that has ended with keys but without a row, because a new row may lie among the keys that it has
    /// passed. Returns false instead if the table has not changed since the last such call.
    #[cold]
    pub fn begin_again(&mut self, writers: Writers<'_>) -> bool {
        if self.passed == 0 || self.is_disturbed || self.sources.past.is_some() {
            return false;
        }
        // A delete in progress has removed the row, but may not have counted yet.
        let shards = if let Writers::Of(shards) = writers { shards } else { &[] };
        let numbers = || self.streams.iter().map(|stream| stream.shard);
        let shards = numbers().filter_map(|shard| Some(&**shards.get(shard)?));
        let changes = between_writes(shards, || numbers().map(|it| self.sources.changes(it)).sum());
        self.retries.passed += self.passed;
        if self.retries.changes.replace(changes) == Some(changes)
            || self.retries.passed > PASSED_MAX
        {
            return false;
        }
        self.restart();
        true
    }
}
