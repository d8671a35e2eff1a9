//! Savepoints in an evaluation, so that a failed command can be rolled back.

use super::View;
use slotcask::{Batch, Error};

/// Maximum bytes of a record in addition to its key and value.
const RECORD_REST: usize = 72;

/// A savepoint in an evaluation.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    /// Number of clears before the savepoint.
    clears: usize,
    /// Number of writes since the last clear.
    writes: usize,
    size: usize,
}

impl Mark {
    /// Returns whether nothing was written before the savepoint.
    pub const fn is_first(self) -> bool {
        self.size == 0
    }
}

impl View<'_> {
    /// Returns a savepoint for the current state.
    pub fn mark(&self) -> Mark {
        let parts = self.evaluation.parts.iter();
        let writes = parts.map(|part| part.transaction.with_backend(|all| all.mark())).sum();
        Mark { clears: self.evaluation.before_clears.len(), writes, size: self.evaluation.size }
    }

    /// Discards all writes after `mark`. Valid only for transactions, whose writes lie on one shard.
    pub fn undo(&mut self, mark: Mark) {
        let table = self.keyspace.table();
        let evaluation = &mut *self.evaluation;
        if evaluation.size != mark.size || evaluation.before_clears.len() != mark.clears {
            evaluation.own.take();
        }
        evaluation.size = mark.size;
        evaluation.before_clears.truncate(mark.clears + 1);
        if evaluation.before_clears.len() > mark.clears
            && let Some((parts, cleared)) = evaluation.before_clears.pop()
        {
            (evaluation.parts, evaluation.cleared) = (parts, cleared);
        }
        for part in &mut evaluation.parts {
            part.transaction.with_backend(|all| all.undo(mark.writes));
            part.has_writes = part.transaction.with_backend(|all| all.mark()) > 0;
        }
        if let Some(written) = &mut evaluation.cleared {
            let writes = evaluation.parts.iter().flat_map(|part| part.transaction.writes(table));
            *written = writes.map(|(key, _)| key).collect();
        }
    }

    pub(super) fn add_size(&mut self, len: usize) {
        self.evaluation.size += RECORD_REST + len;
    }

    /// Counts a message that waits in memory for the commit.
    pub const fn add_message(&mut self, len: usize) {
        self.evaluation.messages_size += RECORD_REST + len;
    }

    /// Refuses a transaction as soon as its writes and messages take too much memory, without waiting for the commit.
    /// The limit is twice that of a batch, because the size of the writes is only estimated.
    ///
    /// # Errors
    /// [`Error::BatchTooLarge`].
    pub fn check_memory(&self) -> Result<(), Error> {
        let found = self.evaluation.size + self.evaluation.messages_size;
        let max = self.keyspace.store().batch_len_max();
        if found > 2 * max { Err(Error::BatchTooLarge { found, max }) } else { Ok(()) }
    }

    /// Upper bound on the size of all writes as records, in bytes.
    pub const fn size(&self) -> usize {
        self.evaluation.size
    }

    /// Returns whether all keys are removed before the writes.
    pub const fn is_cleared(&self) -> bool {
        self.evaluation.cleared.is_some()
    }

    /// Takes the pending writes instead of committing them. Returns whether all keys are cleared first, and the writes
    /// after the clear.
    pub fn take_writes(&mut self) -> (bool, Option<Batch>) {
        let evaluation = std::mem::take(&mut *self.evaluation);
        let mut written = evaluation.parts.into_iter().filter(|part| part.has_writes);
        (evaluation.cleared.is_some(), written.next().map(|part| part.transaction.into()))
    }
}
