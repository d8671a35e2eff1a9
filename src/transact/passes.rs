//! Writes to guarded tables. A transaction gets a pass for such a table by naming the bar that it has taken into account.
//! The commit compares the bars under the shard lock.

use super::TransactionBackend;
use crate::either::AnyTable;
use crate::options::WriteOptions;
use crate::reads::Read;
use slotcask_shard::{Bar, Error, Result, TableHead, at_one_time, unguarded};
use std::cell::Cell;
use std::time::Duration;

/// The part of a transaction that only indexes, queues and migrations use.
#[derive(Debug, Default)]
pub(super) struct Passes {
    tables: Vec<(AnyTable, Bar)>,
    /// The transaction holds only a part of a write, which has failed with this error.
    pub spoiled: Option<Error>,
}

impl Passes {
    /// Refuses a write that would use the pass of another handle.
    #[cold]
    pub(super) fn refuse(&self, table: &TableHead) -> Result<()> {
        let is_passed = |(it, bar): &(AnyTable, Bar)| it.id() == table.id && *bar != Bar::None;
        if self.tables.iter().any(is_passed) { Err(table.refusal()) } else { Ok(()) }
    }
}

impl TransactionBackend {
    /// Lets the transaction write to a table, as long as that has the bar `expected`.
    pub(crate) fn pass(
        &mut self,
        (table, head): (&(impl Into<AnyTable> + Clone), &TableHead),
        expected: Bar,
    ) -> Result<()> {
        let passes = self.passes.get_or_insert_default();
        let known = passes.tables.iter().find(|(it, _)| std::ptr::eq(it.head(), head));
        match known {
            Some((_, bar)) if *bar == expected => return Ok(()),
            Some(_) => {
                self.has_conflict = true;
                return Err(Error::Conflict);
            }
            None => {}
        }
        let has_plain_writes =
            expected != Bar::None && self.batch.tables().any(|it| it.id == head.id);
        if has_plain_writes || matches!(head.bar(), Bar::Migrated | Bar::Gone) {
            return Err(head.refusal());
        }
        passes.tables.push((table.clone().into(), expected));
        Ok(())
    }

    /// Runs `stage`, whose writes use the passes.
    pub(crate) fn passing<T>(&mut self, stage: impl FnOnce(&mut Self) -> T) -> T {
        let passes = self.passes.take();
        let staged = stage(self);
        self.passes = passes;
        staged
    }

    /// As [`TransactionBackend::commit`], for a transaction with passes.
    #[inline(never)]
    pub(super) fn commit_passing(
        &self,
        passes: &Passes,
        reads: &[Read],
        deadline: Option<Duration>,
    ) -> Result<bool> {
        if let Some(error) = &passes.spoiled {
            return Err(error.clone());
        }
        let (now_ms, refused) = (|| self.batch.store().now_ms(), Cell::new(None));
        let has_pass = |table: &TableHead| passes.tables.iter().any(|(it, _)| it.id() == table.id);
        let is_committed = unguarded(|| {
            self.batch.commit_if(&self.options, deadline, |guards| {
                if let Some(table) = self.batch.tables().find(|it| it.is_barred() && !has_pass(it))
                {
                    refused.set(Some(table.refusal()));
                    return false;
                }
                passes.tables.iter().all(|(table, bar)| table.head().bar() == *bar)
                    && self.conflicts.hold(reads, guards, now_ms)
            })
        })?;
        refused.take().map_or(Ok(is_committed), Err)
    }
}

impl slotcask_typed::Timed for TransactionBackend {
    fn now_ms(&mut self) -> Result<u64> {
        Ok(at_one_time(&mut self.now_ms, || self.batch.store().now_ms()))
    }
}

impl crate::transact::backend::Backend for TransactionBackend {
    fn options(&self) -> WriteOptions {
        self.options
    }

    fn spoil(&mut self, error: Error) {
        self.passes.get_or_insert_default().spoiled = Some(error);
    }
}
