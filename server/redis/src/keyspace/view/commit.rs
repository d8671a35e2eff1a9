//! The end of an evaluation: a commit to the store, or a write set for a cluster's log.

use super::{Evaluation, View};
use crate::effects::Effects;
use crate::keyspace::build::Building;
use crate::keyspace::receipt;
use crate::keyspace::tables::Slot;
use crate::lanes;
use crate::types::value::Value;
use slotcask::{Batch, Error, Transaction};
use slotcask_raft::store::WriteSet;
use std::collections::HashMap;
use std::rc::Rc;

fn unshared(transaction: Rc<Transaction>) -> Transaction {
    Rc::into_inner(transaction).expect("collections end with their command")
}

impl View<'_> {
    /// Applies all writes together, then calls `deliver`. Returns whether the answer must wait for a sync. Returns `None` and
    /// writes nothing if another writer has changed a key that was read.
    ///
    /// # Errors
    /// Errors of the table. [`Error::Conflict`] if the evaluation must be repeated with a lock of all keys.
    /// [`Error::WouldBlock`] if it must be repeated when its lock is granted, or on a thread that may wait.
    pub fn commit(
        &mut self,
        is_write: bool,
        deliver: impl FnOnce(Effects),
    ) -> Result<Option<bool>, Error> {
        if self.overlaps_flush() {
            return Ok(None);
        }
        self.close_all()?;
        // Release the snapshot, or the commit would keep old rows for it.
        self.evaluation.snapshot.take();
        let Evaluation { transaction, cleared, absent, effects, has_written_directly, .. } =
            &*self.evaluation;
        // A plain `SET` has already written its value.
        if transaction.is_none() && cleared.is_empty() && absent.is_empty() && effects.is_empty() {
            return Ok(Some(*has_written_directly));
        }
        // A clear is durable at once, but followers must confirm it. Even a write command that changed nothing has an answer
        // that depends on its reads.
        let awaits_sync = *has_written_directly
            || !cleared.is_empty()
            || transaction.is_some() && (is_write || self.evaluation.has_write_commands);
        if !self.stage_notes()? {
            return Ok(None);
        }
        if self.evaluation.builds.is_empty() && self.evaluation.excess == 0 {
            return Ok(self.apply(deliver)?.then_some(awaits_sync));
        }
        // Builds cost too much to risk a conflict.
        self.evaluation.needs_lock = true;
        if !self.is_locked() {
            return Ok(None);
        }
        let mut building = self.take_builds();
        building.write(self.keyspace)?;
        Ok(self.apply(deliver)?.then_some(awaits_sync))
    }

    /// Takes the builds, whose rows must be written before the commit.
    pub fn take_builds(&mut self) -> Building {
        Building::new(self.keyspace, self.evaluation.builds.split_off(0))
    }

    /// Commits, and tells trackers before any other client hears of the writes.
    fn apply(&mut self, deliver: impl FnOnce(Effects)) -> Result<bool, Error> {
        let (keyspace, writer, keys) =
            (self.keyspace, self.evaluation.writer, self.tracked_writes());
        let applied = self.write_all(|effects| {
            keyspace.invalidate(keys.as_deref(), writer);
            deliver(effects);
        });
        if applied.as_ref().is_err_and(|it| !matches!(it, Error::WouldBlock | Error::Conflict)) {
            // A clear may have taken effect.
            keyspace.invalidate(keys.as_deref(), None);
        }
        applied
    }

    fn write_all(&mut self, deliver: impl FnOnce(Effects)) -> Result<bool, Error> {
        let effects = std::mem::take(&mut self.evaluation.effects);
        let Evaluation { cleared, quiet, has_writes, .. } = &*self.evaluation;
        let has_writes = !cleared.is_empty() || *has_writes;
        let (keyspace, store) = (self.keyspace, self.keyspace.store());
        if quiet.is_some() && !has_writes && effects.is_empty() {
            // All reads belong to the moment of the snapshot.
            return Ok(true);
        }
        // A command with a snapshot is long, and must not meet a second conflict.
        self.evaluation.needs_lock |= quiet.is_some();
        let Some(access) = self.access(has_writes)? else { return Ok(false) };
        let Evaluation { cleared, is_exclusive, absent, swapped, .. } = &*self.evaluation;
        let _writing = has_writes.then(|| keyspace.writing());
        let is_announced = has_writes && !effects.is_empty();
        let _in_order = is_announced.then(|| keyspace.order_messages()).transpose()?;
        if absent.iter().any(|key| key.was_put(&keyspace.absent))
            || !is_exclusive && !self.has_same_tables()?
        {
            return Ok(false);
        }
        self.count_puts()?;
        let flushing = (!cleared.is_empty()).then(|| keyspace.flushing(*cleared));
        if flushing.is_some() {
            // The clear cannot be undone if the notes and deletes after it are refused. See `View::delete_flushed`.
            if self.evaluation.has_writes {
                keyspace.require_waves()?;
            }
            let size = self.evaluation.size();
            if size > store.batch_len_max() {
                return Err(Error::BatchTooLarge { found: size, max: store.batch_len_max() });
            }
            let clear = |slot| store.clear_table(keyspace.existing(slot)?.cask.name());
            store.in_one_step(|| cleared.iter().try_for_each(clear))?;
        }
        // A command cannot run again after it has counted a put of a key that it watches.
        let (may_repeat, swapped) = (absent.is_empty(), *swapped);
        let transaction = self.evaluation.transaction.take().map(unshared);
        if access.is_alone {
            let written = transaction.filter(|_| self.evaluation.has_writes);
            written.map_or(Ok(()), |transaction| Batch::from(transaction).commit())?;
            swapped.inspect(|mapping| keyspace.note_mapping(*mapping));
        } else if let Some(transaction) = transaction {
            let commit = || store.commit(transaction);
            if !(if may_repeat { lanes::write(commit) } else { commit() })? {
                return Ok(false);
            }
        }
        deliver(effects);
        Ok(true)
    }

    /// Counts the puts of keys that were watched without a value.
    fn count_puts(&self) -> Result<(), Error> {
        let absent = &self.keyspace.absent;
        if absent.is_empty() {
            return Ok(());
        }
        for slot in self.evaluation.staged.iter().filter(|slot| *slot < Slot::PARTS) {
            let table = &self.keyspace.existing(slot)?.cask;
            let writes = self.evaluation.writes(table);
            // The last write is a delete only if the key had a value, perhaps from an earlier write of this evaluation.
            writes.for_each(|(key, _)| absent.count(slot, &key));
        }
        Ok(())
    }

    /// Takes the pending writes for an entry of a cluster's log, instead of committing them. Of the writes to a part or to
    /// the head of a collection, only the last one is kept. Notes are added if the set stays within `room` bytes.
    ///
    /// # Errors
    /// If a value cannot be read whose expiry time is kept.
    pub fn take_writes(&mut self, room: usize) -> Result<WriteSet, Error> {
        let (evaluation, mut writes) = (std::mem::take(&mut *self.evaluation), WriteSet::new());
        for slot in evaluation.cleared.iter() {
            writes.clear(self.keyspace.existing(slot)?.cask.name());
        }
        let Some(transaction) = evaluation.transaction.filter(|_| evaluation.has_writes) else {
            return Ok(writes);
        };
        let tables = evaluation
            .staged
            .iter()
            .map(|slot| Ok((self.keyspace.existing(slot)?.cask.name(), slot)));
        let tables = tables.collect::<Result<Vec<_>, Error>>()?;
        let slot_of =
            |name: &str| tables.iter().find(|it| it.0 == name).map_or(Slot::FIRST, |it| it.1);
        let batch = Batch::from(unshared(transaction));
        let is_merged = |slot, value: Option<(&[u8], _)>| {
            slot == Slot::PARTS
                || value.is_some_and(|(it, _)| matches!(Value::decode(it), Value::Head(..)))
        };
        let mut left = HashMap::<_, usize>::new();
        if evaluation.staged.has(Slot::PARTS) {
            batch.resolve(|table, key, value| {
                if is_merged(slot_of(table), value) {
                    *left.entry((slot_of(table), key.to_vec())).or_default() += 1;
                }
            })?;
        }
        let mut adds_data = false;
        batch.resolve(|table, key, value| {
            let slot = slot_of(table);
            adds_data |= value.is_some() && !(slot == Slot::META && receipt::is_flushes_key(key));
            self.keyspace.absent.count(slot, key);
            if is_merged(slot, value)
                && let Some(left @ 2..) = left.get_mut(&(slot, key.to_vec()))
            {
                *left -= 1;
                return;
            }
            match value {
                Some((value, expires_ms)) => writes.put(table, key, value, expires_ms),
                None => writes.delete(table, key),
            }
        })?;
        if !adds_data {
            // A flush must also work on a disk that is nearly full.
            writes.mark_as_cleanup();
        }
        evaluation.events.add_notes(self.keyspace, &mut writes, room);
        Ok(writes)
    }
}
