//! Savepoints in an evaluation, so that a failed command can be rolled back, and the size of its writes.

use super::{Evaluation, View};
use crate::keyspace::tables::{Mapping, Slots};
use slotcask::{Error, Savepoint};

/// A savepoint in an evaluation.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    writes: Savepoint,
    /// Numbers of writes, changes of open collections, builds and events.
    count: usize,
    changes: usize,
    builds: usize,
    events: usize,
    cleared: Slots,
    swapped: Option<Mapping>,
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
        self.transaction.as_ref().map_or(0, |it| it.with_backend(|all| all.live_size()))
    }

    /// Upper bound on the size of the records that a commit would write now, in bytes.
    pub(super) fn size(&self) -> usize {
        self.transaction.as_ref().map_or(0, |it| it.with_backend(|all| all.size()))
    }
}

impl View<'_> {
    /// Opens a savepoint.
    ///
    /// A transaction may drop a write that a later one replaces, but not across an open savepoint. The commands of
    /// different clients, whose savepoints are never released, therefore keep their own records.
    pub fn mark(&self) -> Mark {
        let Evaluation { ref transaction, count, cleared, swapped, .. } = *self.evaluation;
        let writes = transaction.as_ref().map(|it| it.with_backend(|all| all.mark()));
        let (builds, events) = (self.evaluation.builds.len(), self.evaluation.events.len());
        let changes = self.evaluation.open.as_ref().map_or(0, |open| open.changes());
        Mark {
            writes: writes.unwrap_or_default(),
            count,
            changes,
            builds,
            events,
            cleared,
            swapped,
        }
    }

    /// Closes `mark` and all later savepoints, and keeps the writes.
    pub fn release(&mut self, mark: Mark) {
        if let Some(transaction) = &self.evaluation.transaction {
            transaction.with_backend(|all| all.release(mark.writes));
        }
    }

    /// Discards all writes after `mark`.
    pub fn undo(&mut self, mark: Mark) {
        let evaluation = &mut *self.evaluation;
        evaluation.refused_size = None;
        evaluation.builds.split_off(mark.builds);
        evaluation.events.truncate(mark.events);
        evaluation.open.iter_mut().for_each(|open| open.undo(mark.changes));
        if evaluation.count == mark.count && evaluation.cleared == mark.cleared {
            return;
        }
        evaluation.own.clear();
        evaluation.events.is_irregular = true;
        (evaluation.count, evaluation.cleared, evaluation.swapped) =
            (mark.count, mark.cleared, mark.swapped);
        if let Some(transaction) = &evaluation.transaction {
            transaction.with_backend(|all| all.undo(mark.writes));
        }
        evaluation.has_writes = evaluation.live_size() > 0;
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

    /// Refuses a transaction as soon as its writes exceed a batch beyond what can spill, without waiting for the commit. Also
    /// refuses it if its uncompressed writes and its messages take twice as much memory.
    ///
    /// # Errors
    /// [`Error::BatchTooLarge`].
    pub fn check_memory(&self) -> Result<(), Error> {
        let Evaluation { effects, refused_size, excess, .. } = &*self.evaluation;
        let size = self.evaluation.live_size() + effects.size;
        let max = self.keyspace.store().batch_len_max();
        let found = refused_size.or(Some(size).filter(|size| *size > 2 * (max + excess)));
        found.map_or(Ok(()), |found| Err(Error::BatchTooLarge { found, max }))
    }

    /// Upper bound on the size of the writes as records, in bytes. It includes a write that was
    /// refused as too large.
    pub fn size(&self) -> usize {
        self.evaluation.size().max(self.evaluation.refused_size.unwrap_or(0))
    }

    /// Returns whether the evaluation clears a table, swaps databases or has builds. A cluster's batch ends after these.
    pub fn ends_batch(&self) -> bool {
        let Evaluation { cleared, swapped, builds, .. } = &*self.evaluation;
        !cleared.is_empty() || swapped.is_some() || !builds.is_empty()
    }

    /// Returns whether rows must be written before the commit.
    pub fn has_builds(&self) -> bool {
        !self.evaluation.builds.is_empty()
    }
}
