//! Savepoints in an evaluation, so that a failed command can be rolled back, and the size of its writes.

use super::{Evaluation, View};
use slotcask::{Batch, Error, Savepoint};
use slotcask_raft::store::WriteSet;

/// A savepoint in an evaluation.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    /// Number of clears before the savepoint.
    clears: usize,
    /// Position in the writes since the last clear.
    writes: Savepoint,
    /// Number of writes of the evaluation, including those before a clear.
    count: usize,
}

impl Mark {
    /// Returns whether nothing was written before the savepoint.
    pub const fn is_first(self) -> bool {
        self.count == 0
    }
}

impl Evaluation {
    /// Upper bound on the size of the last write to each key as a record, in bytes.
    pub(super) fn live_size(&self) -> usize {
        self.parts.iter().map(|part| part.transaction.with_backend(|all| all.live_size())).sum()
    }
}

impl View<'_> {
    /// Opens a savepoint. Valid only for transactions, whose writes lie on one shard.
    ///
    /// A transaction may drop a write that a later one replaces, but not across an open savepoint. The commands of
    /// different clients, whose savepoints are never released, therefore keep their own records.
    pub fn mark(&self) -> Mark {
        let Evaluation { parts, before_clears, count, .. } = &*self.evaluation;
        let writes = parts.first().map(|part| part.transaction.with_backend(|all| all.mark()));
        Mark { clears: before_clears.len(), writes: writes.unwrap_or_default(), count: *count }
    }

    /// Closes `mark` and all later savepoints, and keeps the writes.
    pub fn release(&mut self, mark: Mark) {
        let Some(part) = self.evaluation.parts.first() else { return };
        // All writes after a clear are newer than the savepoints before it.
        let is_cleared = self.evaluation.before_clears.len() > mark.clears;
        let writes = if is_cleared { Savepoint::default() } else { mark.writes };
        part.transaction.with_backend(|all| all.release(writes));
    }

    /// Discards all writes after `mark`.
    pub fn undo(&mut self, mark: Mark) {
        let table = self.keyspace.table();
        let evaluation = &mut *self.evaluation;
        evaluation.refused_size = None;
        if evaluation.count == mark.count && evaluation.before_clears.len() == mark.clears {
            return;
        }
        evaluation.own.take();
        evaluation.count = mark.count;
        evaluation.before_clears.truncate(mark.clears + 1);
        if evaluation.before_clears.len() > mark.clears
            && let Some(before) = evaluation.before_clears.pop()
        {
            (evaluation.parts, evaluation.cleared, evaluation.cleared_size) = before;
        }
        for part in &mut evaluation.parts {
            part.transaction.with_backend(|all| all.undo(mark.writes));
            part.has_writes = part.transaction.with_backend(|all| all.live_size()) > 0;
        }
        if let Some(written) = &mut evaluation.cleared {
            let writes = evaluation.parts.iter().flat_map(|part| part.transaction.writes(table));
            *written = writes.map(|(key, _)| key).collect();
        }
    }

    /// Counts a write, or remembers that it was refused because the transaction is too large.
    pub(super) fn count_write(&mut self, staged: Result<(), Error>) -> Result<(), Error> {
        match staged {
            Ok(()) => self.evaluation.count += 1,
            Err(Error::BatchTooLarge { found, .. }) => self.evaluation.refused_size = Some(found),
            Err(_) => {}
        }
        staged
    }

    /// Refuses a transaction as soon as its writes exceed the limit of a batch, without waiting for the commit. Also
    /// refuses it if its uncompressed writes and its messages take twice as much memory.
    ///
    /// # Errors
    /// [`Error::BatchTooLarge`].
    pub fn check_memory(&self) -> Result<(), Error> {
        let Evaluation { cleared_size, effects, refused_size, .. } = &*self.evaluation;
        let size = self.evaluation.live_size() + cleared_size + effects.size;
        let max = self.keyspace.store().batch_len_max();
        let found = refused_size.or(Some(size).filter(|size| *size > 2 * max));
        found.map_or(Ok(()), |found| Err(Error::BatchTooLarge { found, max }))
    }

    /// Upper bound on the size of the writes since the last clear as records, in bytes. It includes a write that was
    /// refused as too large.
    pub fn size(&self) -> usize {
        let parts = self.evaluation.parts.iter();
        let size: usize = parts.map(|part| part.transaction.with_backend(|all| all.size())).sum();
        size.max(self.evaluation.refused_size.unwrap_or(0))
    }

    /// Returns whether all keys are removed before the writes.
    pub const fn is_cleared(&self) -> bool {
        self.evaluation.cleared.is_some()
    }

    /// Takes the pending writes for an entry of a cluster's log, instead of committing them.
    ///
    /// # Errors
    /// If a value cannot be read whose expiry time is kept.
    pub fn take_writes(&mut self) -> Result<WriteSet, Error> {
        let (evaluation, mut writes) = (std::mem::take(&mut *self.evaluation), WriteSet::new());
        if evaluation.cleared.is_some() {
            writes.clear(self.keyspace.table().name());
        }
        let Some(part) = evaluation.parts.into_iter().find(|part| part.has_writes) else {
            return Ok(writes);
        };
        Batch::from(part.transaction).resolve(|table, key, value| {
            self.keyspace.absent.count(key);
            match value {
                Some((value, expires_ms)) => writes.put(table, key, value, expires_ms),
                None => writes.delete(table, key),
            }
        })?;
        Ok(writes)
    }
}
