//! Flushes of databases.
//!
//! A clear of a table takes any number of keys, but is no part of a batch. So a transaction that flushes and also writes
//! deletes the keys instead. Readers, followers and crashes then see all of it or none.

use super::listing::OwnKeys;
use super::{Evaluation, Scope, View};
use crate::error::CommandError;
use crate::keyspace::tables::{Slot, Slots, Table};
use crate::lanes::may_block;
use slotcask::Error;
use std::sync::atomic::Ordering;

impl View<'_> {
    /// Removes all keys of the database. The sweeper removes their parts.
    ///
    /// # Errors
    /// [`Error::Conflict`] inside a transaction, if other writers are not excluded yet.
    pub fn clear(&mut self) -> Result<(), CommandError> {
        let slot = self.slot()?;
        if self.evaluation.scope == Scope::Transaction {
            // The flush removes only stored keys, so the earlier writes need deletes.
            let own = std::mem::take(self.index_own_keys(slot)?);
            for (key, _) in own.iter().filter(|(_, has_value)| **has_value) {
                self.stage(slot, key, None)?;
                self.note_delete();
            }
            self.evaluation.own.insert(slot, OwnKeys::new());
        }
        if self.readable(slot)?.is_some() {
            self.evaluation.cleared.add(slot);
        }
        Ok(())
    }

    /// Replaces the clears of a single server's transaction by deletes, if any of its writes must outlast them.
    ///
    /// # Errors
    /// Errors of the table, and a text if the deletes exceed a batch or a key is damaged.
    #[cold]
    pub(super) fn delete_flushed(&mut self) -> Result<(), CommandError> {
        if !self.writes_beyond_clears()? {
            return Ok(());
        }
        if !may_block() {
            return Err(Error::WouldBlock.into());
        }
        // The deletes are no events. The notes that say so get their room first.
        self.note_delete();
        self.evaluation.events.is_irregular = true;
        if self.keyspace.only_shard.is_none() {
            self.evaluation.shards.extend(0..self.keyspace.store().shard_count());
        }
        self.stage_notes()?;
        for slot in self.evaluation.cleared.iter() {
            let obstacle = match self.delete_stored(slot) {
                Ok(()) => continue,
                Err(Error::BatchTooLarge { max, .. }) => format!("the deletes exceed {max} bytes"),
                Err(error) if error.is_corruption() => "a key is damaged".to_owned(),
                Err(error) => return Err(error.into()),
            };
            return Err(CommandError::Text(format!(
                "ERR a transaction or script that flushes and also writes must delete each key, but {obstacle}. \
                 Nothing was written: send the flush on its own"
            )));
        }
        (self.evaluation.cleared, self.evaluation.has_deleted_flushed) = (Slots::default(), true);
        Ok(())
    }

    /// Returns whether there is any write but a delete in a cleared table.
    fn writes_beyond_clears(&self) -> Result<bool, Error> {
        for slot in self.evaluation.staged.iter() {
            let is_cleared = self.evaluation.cleared.has(slot);
            let mut writes = self.evaluation.writes(&self.keyspace.existing(slot)?.cask);
            if writes.any(|(_, value)| value.is_some() || !is_cleared) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes the stored keys of a table that the evaluation has not written. Other writers are excluded.
    fn delete_stored(&mut self, slot: Slot) -> Result<(), Error> {
        let table = &self.keyspace.existing(slot)?.cask;
        let mut stored = table.iter().exhaustive();
        while let Some(key) = stored.next_key()? {
            if !self.evaluation.has_written(table, &key) {
                self.stage_in((slot, table), &key, None)?;
            }
        }
        Ok(())
    }

    /// Returns whether the reads may have seen a part of another client's flush, which clears one table after the other.
    /// The command must then run again. A lock of keys waits for the flush, and keeps further ones away.
    #[inline]
    pub fn overlaps_flush(&self) -> bool {
        let Evaluation { flush_mark, used, has_written_directly, scope, .. } = &*self.evaluation;
        let has_flushed_since =
            |mark: &&u64| **mark % 2 == 1 || **mark != self.keyspace.flush_mark();
        let Some(mark) = flush_mark.get().filter(has_flushed_since) else { return false };
        let was_cleared = |table: &Table| table.last_flush.load(Ordering::SeqCst) >= (*mark).max(1);
        // A plain `SET` must not write twice.
        !(*has_written_directly && *scope == Scope::Command)
            && used.get().iter().any(|slot| self.keyspace.existing(slot).is_ok_and(was_cleared))
    }
}
