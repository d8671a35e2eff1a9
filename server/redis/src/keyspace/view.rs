//! A command's view of the keys, including its own uncommitted writes.
//!
//! A command reads and writes through its [`View`], which only records the reads and writes in an [`Evaluation`].
//! [`View::commit`] validates the reads and applies all writes together. If another writer has changed a key that was
//! read, nothing is written and the command runs again. The commands of a transaction or script share one evaluation.
//! Only [`View::put_last`] may write before the commit.
//!
//! An evaluation has one time, so no key expires between its reads. If a key that was read expires before the commit,
//! the command runs again. An evaluation that has locked its keys reads a snapshot instead, and its commit validates
//! nothing: expiry, eviction and replication continue meanwhile.
//!
//! A long script may use keys beyond its lock. Its reads are then validated, but only if both the script and another client
//! have written, so expiry alone never repeats it.

mod commit;
mod databases;
mod events;
mod excerpts;
mod flush;
mod listing;
mod locking;
mod marks;
mod open;
mod ownership;
mod parts;
mod receipts;
mod spill;
mod sweep;
mod timed;
mod uncommitted;

pub use excerpts::LongValue;
pub use sweep::Sweep;

use crate::effects::Effects;
use crate::error::CommandError;
use crate::keyspace::absent::AbsentKey;
use crate::keyspace::build::Builds;
use crate::keyspace::frozen::Frozen;
use crate::keyspace::locks::{Lock, Name};
use crate::keyspace::tables::{Mapping, Slot, Slots};
use crate::keyspace::{Keyspace, Quiet, Until};
use crate::lanes::{self, may_block};
use crate::types::value::{encode_string, lifetime};
use slotcask::{CaskTable, Error, Expiry, Snapshot, Transaction, WriteOptions, at_one_time};
use slotcask_raft::cluster::Uncommitted;
use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The reads and pending writes of a command, transaction or script.
#[derive(Default)]
pub struct Evaluation {
    /// A write has bypassed the transaction, as that of `put_last` does.
    has_written_directly: bool,
    /// The reads and writes, from the first one on. Open collections share it, to read their pending parts.
    transaction: Option<Rc<Transaction>>,
    /// The transaction has writes.
    has_writes: bool,
    /// The shards of the written keys, if the keys lie on several.
    shards: BTreeSet<u32>,
    /// The selected database.
    db: u8,
    /// The map of databases as it was read.
    mapping: Cell<Option<Mapping>>,
    /// [`Keyspace::flush_mark`] before the first read.
    flush_mark: OnceCell<u64>,
    /// Tables of the databases that it has used.
    used: Cell<Slots>,
    /// The map after a pending `SWAPDB`.
    swapped: Option<Mapping>,
    /// Tables that a read found missing.
    missing: Cell<Slots>,
    /// Tables that this evaluation has created.
    created: Slots,
    /// Tables whose stored rows a flush removes.
    cleared: Slots,
    /// The writes have deletes in place of these clears.
    has_deleted_flushed: bool,
    /// Tables with writes.
    staged: Slots,
    /// The written keys by table. Built at the first listing and then kept up to date, so that a loop of `SCAN` and `DEL`
    /// takes linear time.
    own: BTreeMap<Slot, listing::OwnKeys>,
    /// The changed collections, if the commands are those of a round.
    open: Option<Box<open::Open>>,
    builds: Builds,
    /// Keyspace events, in the order of the writes.
    events: events::Events,
    /// The client whose commands these are, on a single server.
    writer: Option<u64>,
    scope: Scope,
    /// True if all other writers are locked out until the commit, so that reads need no validation.
    is_exclusive: bool,
    /// The lock that is held or awaited. It outlasts [`View::restart`].
    lock: Option<Box<Lock>>,
    /// Keys beyond that lock, which the commit must lock too.
    reached: BTreeSet<Name>,
    needs_lock: bool,
    /// The state that a long command reads, or an exclusive evaluation from its first read on.
    snapshot: OnceCell<Snapshot>,
    /// `Some` if the evaluation reads a snapshot while other writers continue. The period began before the snapshot.
    quiet: Option<Quiet>,
    /// The time of the evaluation in milliseconds since 1970; `None` until it is needed.
    now_ms: Option<u64>,
    /// A command of the transaction or script may write.
    has_write_commands: bool,
    /// Watched keys that were missing, and must not be put before the commit.
    absent: Vec<Arc<AbsentKey>>,
    /// Stored hashes that a read has found without a live field.
    spent: BTreeSet<(Slot, Vec<u8>)>,
    /// Number of writes.
    count: usize,
    /// The size in bytes that the transaction would have had with a write that was refused.
    refused_size: Option<usize>,
    /// Bytes of all writes that a spill could take out of the batch, including replaced ones.
    spillable: usize,
    /// Bytes by which the writes may exceed a batch; 0 until they do.
    excess: usize,
    effects: Effects,
    /// In a cluster: the snapshot of commands that only read.
    frozen: Option<Rc<Frozen>>,
    /// On a cluster's leader: the writes of earlier batches.
    uncommitted: Option<Uncommitted>,
    /// The state of the group, once it was read with a snapshot.
    ownership: Option<Arc<slotcask_groups::State>>,
}

/// The commands that an evaluation covers.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A single read-only command that needs no validation at the commit.
    Read,
    /// Any other single command.
    #[default]
    Command,
    /// The commands of a transaction or script.
    Transaction,
}

/// The keys as a command sees them.
pub struct View<'a> {
    keyspace: &'a Keyspace,
    evaluation: &'a mut Evaluation,
}

impl<'a> View<'a> {
    /// Creates a view that continues `evaluation`.
    pub const fn new(keyspace: &'a Keyspace, evaluation: &'a mut Evaluation) -> Self {
        Self { keyspace, evaluation }
    }

    /// Reborrows the view for a nested command.
    pub const fn share(&mut self) -> View<'_> {
        View { keyspace: self.keyspace, evaluation: self.evaluation }
    }

    /// Prepares a new or restarted evaluation. If `is_exclusive` is set, the caller must lock out other writers until the
    /// commit.
    pub const fn begin(&mut self, db: u8, scope: Scope, is_exclusive: bool) {
        let evaluation = &mut *self.evaluation;
        (evaluation.db, evaluation.scope, evaluation.is_exclusive) = (db, scope, is_exclusive);
    }

    /// Discards all reads and writes.
    pub fn restart(&mut self) {
        *self.evaluation = Evaluation { lock: self.take_lock(), ..Evaluation::default() };
    }

    /// Marks the evaluation as a transaction or script, whose commands take effect together. `is_write` tells whether
    /// the current command may write.
    pub const fn join_transaction(&mut self, is_write: bool) {
        self.evaluation.scope = Scope::Transaction;
        self.evaluation.has_write_commands |= is_write;
    }

    /// Makes the evaluation read the keys as they are now, however long it takes. No-op if it has already used a key.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn begin_snapshot(&mut self) -> Result<(), Error> {
        let Evaluation {
            transaction,
            absent,
            frozen,
            snapshot,
            quiet,
            is_exclusive,
            flush_mark,
            ..
        } = &mut *self.evaluation;
        if transaction.is_none()
            && absent.is_empty()
            && frozen.is_none()
            && snapshot.get().is_none()
        {
            flush_mark.get_or_init(|| self.keyspace.flush_mark());
            *quiet = (!*is_exclusive).then(|| self.keyspace.begin_quiet());
            *snapshot = self.keyspace.store().snapshot()?.into();
        }
        Ok(())
    }

    /// Turns the loss of the snapshot into a conflict, if other writers may have caused it.
    fn repeat_if_over(&self, error: Error) -> Error {
        let Evaluation { quiet, uncommitted, .. } = &*self.evaluation;
        match error {
            Error::SnapshotOver { .. }
                if quiet.is_some() || uncommitted.is_some() || self.outlasts_leaders_flush() =>
            {
                Error::Conflict
            }
            error => error,
        }
    }

    /// The effects on other clients, which are delivered after a successful commit, and never otherwise.
    pub const fn effects(&mut self) -> &mut Effects {
        &mut self.evaluation.effects
    }

    /// Makes the answer wait for a sync, for a write that has not passed through the view.
    pub(crate) const fn await_sync(&mut self) {
        self.evaluation.has_written_directly = true;
    }

    /// Skips the validation of later reads at the commit. No-op inside a transaction or script. The command must not
    /// write.
    pub fn skip_comparison(&mut self) {
        if self.evaluation.scope == Scope::Command {
            self.evaluation.scope = Scope::Read;
        }
    }

    /// Returns whether the command is part of a transaction or script.
    pub fn is_in_transaction(&self) -> bool {
        self.evaluation.scope == Scope::Transaction
    }

    /// Returns whether all reads belong to one state. Otherwise a part may be newer than its head.
    fn is_stable(&self) -> bool {
        let Evaluation { is_exclusive, quiet, frozen, .. } = &*self.evaluation;
        *is_exclusive || frozen.is_some() || quiet.is_some()
    }

    /// The time of the evaluation, in milliseconds since 1970. In a cluster, it is the cluster's time.
    pub fn now_ms(&mut self) -> Result<u64, Error> {
        if let Some(frozen) = &self.evaluation.frozen {
            return Ok(frozen.time_ms());
        }
        let past = self.snapshot()?.map(|snapshot| self.keyspace.table().at(snapshot));
        if self.evaluation.now_ms.is_none() {
            self.keyspace.store().begin_at(&mut self.evaluation.now_ms, past)?;
        }
        Ok(self.evaluation.now_ms.unwrap_or_default())
    }

    /// Records that the clients which wait for a key of the selected database must wake up.
    pub fn wake(&mut self, key: &[u8]) -> Result<(), CommandError> {
        self.evaluation.effects.wake(self.evaluation.db, key)
    }

    /// Calls `f` with the bytes that the table has for a key.
    ///
    /// # Errors
    /// Errors of the table.
    #[inline]
    pub fn stored_with<T>(
        &mut self,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Error> {
        if self.evaluation.scope == Scope::Read {
            let Some(table) = self.readable(self.slot()?)? else { return Ok(None) };
            let pass = |it: &[u8]| if lifetime(it).is_none() { Ok(f(it)) } else { Err(f) };
            let found = at_one_time(&mut self.evaluation.now_ms, || table.get_with(key, pass))?;
            return found.transpose().or_else(|f| Ok(self.stored(key)?.map(|value| f(&value))));
        }
        Ok(self.stored(key)?.map(|value| f(&value)))
    }

    /// Returns the bytes that the table has for a key.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn stored(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let stored = self.stored_in(self.slot()?, key)?;
        self.unless_spent(key, stored)
    }

    fn stored_in(&mut self, slot: Slot, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let Some(table) = self.readable(slot)? else { return Ok(None) };
        if self.evaluation.scope == Scope::Read {
            return at_one_time(&mut self.evaluation.now_ms, || {
                table.get_with(key, <[u8]>::to_vec)
            });
        }
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.stored(&table.cask, key);
        }
        if let Some(head) = self.evaluation.open_head(slot, key) {
            return Ok(Some(head.to_vec()));
        }
        if let Some(row) = self.evaluation.uncommitted(&table.cask, key) {
            // Beginning the transaction sets the time by which fields expire.
            let value = row.map(|(value, _)| value.to_vec());
            return self.read(slot, key).map(|_| value);
        }
        let Some(pending) = self.read(slot, key)? else { return Ok(None) };
        let stored = pending.get(&table.cask, key).map_err(|it| self.repeat_if_over(it))?;
        if stored.is_none() && self.evaluation.writer.is_none() {
            // The sweeper must spare the parts of a key that has expired or was evicted under a lock: its holder writes the
            // head again.
            self.evaluation.reach(slot, key);
        }
        Ok(stored)
    }

    /// Returns whether a key has a value.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn exists(&mut self, key: &[u8]) -> Result<bool, Error> {
        if self.evaluation.scope == Scope::Read {
            if self.is_spent(key)? {
                return Ok(false);
            }
            let Some(table) = self.readable(self.slot()?)? else { return Ok(false) };
            let read = || table.cask.excerpt(key, 0..0, may_block(), |_| ());
            return Ok(at_one_time(&mut self.evaluation.now_ms, read)?.is_some());
        }
        self.expiry(key).map(|expiry| expiry.is_some())
    }

    /// Returns when the value of a key expires, or `None` if there is no value.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn expiry(&mut self, key: &[u8]) -> Result<Option<Expiry>, Error> {
        if self.is_spent(key)? {
            return Ok(None);
        }
        let slot = self.slot()?;
        let Some(table) = self.readable(slot)? else { return Ok(None) };
        if self.evaluation.scope == Scope::Read {
            let read = || table.check_cached(key).and_then(|()| table.cask.expiry(key));
            return at_one_time(&mut self.evaluation.now_ms, read);
        }
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.expiry(&table.cask, key);
        }
        if let Some(row) = self.evaluation.uncommitted(&table.cask, key) {
            let (expires_ms, now_ms) = (row.map(|(_, expires_ms)| expires_ms), self.now_ms()?);
            let left = |at: u64| Duration::from_millis(at.saturating_sub(now_ms).max(1));
            let at = |deadline_ms| Expiry::At { deadline_ms, left: left(deadline_ms) };
            return Ok(expires_ms.map(|it| it.map_or(Expiry::Never, at)));
        }
        match self.read(slot, key)? {
            Some(pending) => pending.expiry(&table.cask, key).map_err(|it| self.repeat_if_over(it)),
            None => Ok(None),
        }
    }

    /// Returns the version of a key in the table, which changes with each write. The commit validates this read.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn version(&mut self, key: &[u8]) -> Result<Option<u64>, Error> {
        self.expiry(key)?;
        self.keyspace.version(self.slot()?, key)
    }

    /// Makes the commit fail if another client has put this watched key, which was missing.
    pub fn expect_absent(&mut self, key: &Arc<AbsentKey>) {
        self.evaluation.absent.push(Arc::clone(key));
    }

    /// Sets the bytes of a key. If its expiry time has passed, the key is deleted.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn put_stored(
        &mut self,
        key: &[u8],
        value: &[u8],
        until: Until,
    ) -> Result<(), CommandError> {
        let is_new = self.is_new(key)?;
        match self.stage(self.slot()?, key, Some((value, until.options()))) {
            Err(CommandError::Store(Error::Deadline { .. })) => self.delete(key).map(drop),
            result => result.map(|()| self.note_put(key, value, Some(until), is_new)),
        }
    }

    /// As [`View::put`], for the last step of a command. If the command is not in a transaction and has read nothing,
    /// the put takes effect at once, without copying the value.
    ///
    /// # Errors
    /// As [`View::put`].
    pub fn put_last(&mut self, key: &[u8], value: &[u8], until: Until) -> Result<(), CommandError> {
        let (keyspace, evaluation) = (self.keyspace, &mut *self.evaluation);
        let is_alone = evaluation.scope == Scope::Command
            && evaluation.open.is_none()
            && evaluation.transaction.is_none()
            && evaluation.missing.get().is_empty()
            && evaluation.events.len() == 0
            && !keyspace.audience.wants_new_keys()
            && evaluation.lock.is_none();
        // An absolute expiry time may have passed, in which case `put` deletes the key.
        if is_alone
            && !matches!(until, Until::At(_))
            && let Some(_unlisted) = keyspace.locks.skip()
        {
            let slot = keyspace.mapping()?.slot(evaluation.db);
            if let Some(table) = keyspace.find(slot)? {
                let _writing = keyspace.writing();
                keyspace.absent.count(slot, key);
                evaluation.has_written_directly = true;
                let put = lanes::write(|| {
                    table.cask.put_with(key, encode_string(value), &until.options())
                });
                if keyspace.tracking.is_on() {
                    keyspace.tracking.changed(std::iter::once(key), evaluation.writer);
                }
                return Ok(put?);
            }
        }
        self.put_stored(key, &encode_string(value), until)
    }

    /// Replaces the bytes of a key, and keeps its expiry time.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn replace_stored(&mut self, key: &[u8], value: &[u8]) -> Result<(), CommandError> {
        let slot = self.slot()?;
        let table = self.writable(slot)?;
        if self.has_removed(slot, &table.cask, key) {
            return self.put_stored(key, value, Until::Forever);
        }
        if self.evaluation.quiet.is_some() {
            // The expiry time comes from the snapshot, and another writer may change it.
            self.expiry(key)?;
        }
        let options = match self.evaluation.uncommitted(&table.cask, key) {
            Some(Some((_, Some(at)))) => Until::At(at).options(),
            Some(_) => WriteOptions::new(),
            None => WriteOptions::new().keep_ttl(),
        };
        let is_new = self.is_new(key)?;
        self.stage(slot, key, Some((value, options)))?;
        self.note_put(key, value, None, is_new);
        Ok(())
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn delete(&mut self, key: &[u8]) -> Result<bool, CommandError> {
        match self.exists(key) {
            // A damaged value may be deleted, just as it may be overwritten.
            Ok(true) | Err(Error::Corrupt { .. }) => {}
            other => return Ok(other?),
        }
        self.stage(self.slot()?, key, None)?;
        self.note_delete();
        Ok(true)
    }

    /// Adds a put, or a delete if there is no value.
    fn stage(
        &mut self,
        slot: Slot,
        key: &[u8],
        value: Option<(&[u8], WriteOptions)>,
    ) -> Result<(), CommandError> {
        self.remove_spent(slot, key)?;
        let table = &self.writable(slot)?.cask;
        if slot == Slot::PARTS {
            // Even a commit to one shard must not survive a crash without the earlier change of the head.
            self.keyspace.require_waves()?;
        }
        // A part or an owner row may belong to any open collection.
        if slot < Slot::PARTS {
            self.close(key)?
        } else {
            self.close_all()?
        }
        Ok(self.stage_in((slot, table), key, value)?)
    }

    fn stage_in(
        &mut self,
        (slot, table): (Slot, &CaskTable),
        key: &[u8],
        value: Option<(&[u8], WriteOptions)>,
    ) -> Result<(), Error> {
        self.evaluation.spillable += spill::spillable(slot, value.map_or(0, |it| it.0.len()));
        let staged = loop {
            let transaction = self.transaction_for(slot, key)?;
            let staged = match &value {
                Some((value, options)) => transaction.put_with(table, key, *value, options),
                None => transaction.delete(table, key),
            };
            let Err(Error::BatchTooLarge { found, .. }) = staged else { break staged };
            if let Err(error) = self.allow_excess(found) {
                break Err(error);
            }
        };
        self.count_write(staged).map_err(|error| self.repeat_if_over(error))?;
        self.evaluation.has_writes = true;
        self.evaluation.staged.add(slot);
        if self.keyspace.only_shard.is_none() && slot < Slot::PARTS {
            self.evaluation.shards.insert(self.keyspace.shard_of(key));
        }
        if let Some(own) = self.evaluation.own.get_mut(&slot) {
            own.insert(key.to_vec(), value.is_some());
        }
        Ok(())
    }

    /// Returns the snapshot of a long command or an exclusive evaluation, and `None` for any other.
    fn snapshot(&self) -> Result<Option<&Snapshot>, Error> {
        let Evaluation { snapshot, is_exclusive, .. } = &*self.evaluation;
        if !is_exclusive || snapshot.get().is_some() {
            return Ok(snapshot.get());
        }
        let opened = self.keyspace.store().snapshot()?;
        Ok(Some(snapshot.get_or_init(|| opened)))
    }

    /// Returns the transaction in which to read a key, or `None` if a pending clear has removed the key.
    fn read(&mut self, slot: Slot, key: &[u8]) -> Result<Option<&Transaction>, Error> {
        let table = self.keyspace.existing(slot)?;
        if self.has_removed(slot, &table.cask, key) {
            return Ok(None);
        }
        self.close(key)?;
        self.transaction_for(slot, key).map(Some)
    }

    /// Returns whether the evaluation has cleared or created the table, and has not written the key since.
    fn has_removed(&self, slot: Slot, table: &CaskTable, key: &[u8]) -> bool {
        self.evaluation.is_emptied(slot) && !self.evaluation.has_written(table, key)
    }

    /// Returns the transaction, for a row that is about to be read or written.
    #[inline]
    fn transaction_for(&mut self, slot: Slot, key: &[u8]) -> Result<&Transaction, Error> {
        if self.evaluation.quiet.is_some() {
            self.evaluation.reach(slot, key);
        }
        if self.evaluation.transaction.is_none() {
            self.begin_transaction()?;
        }
        Ok(self.evaluation.transaction.as_deref().expect("it has begun"))
    }

    fn begin_transaction(&mut self) -> Result<(), Error> {
        let past = self.snapshot()?.map(|snapshot| self.keyspace.table().at(snapshot));
        let transaction = self.keyspace.store().begin_at(&mut self.evaluation.now_ms, past)?;
        if !may_block() {
            transaction.with_backend(|all| all.read_cached_only());
        }
        self.evaluation.transaction = Some(Rc::new(transaction));
        Ok(())
    }
}

impl Evaluation {
    /// Creates an evaluation whose commands read a snapshot, and must not write.
    pub fn of_frozen(frozen: Rc<Frozen>, db: u8) -> Self {
        Self { db, frozen: Some(frozen), ..Self::default() }
    }

    /// The last write to each key of a table; a delete has no value.
    fn writes(
        &self,
        table: &CaskTable,
    ) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> + use<> {
        self.transaction.as_ref().map(|transaction| transaction.writes(table)).into_iter().flatten()
    }

    /// Returns whether the transaction has a write to a key.
    fn has_written(&self, table: &CaskTable, key: &[u8]) -> bool {
        let transaction = self.transaction.as_ref();
        transaction.is_some_and(|it| it.with_backend(|all| all.staged(table, key).is_some()))
    }

    /// Returns whether the stored rows of a table do not count.
    const fn is_emptied(&self, slot: Slot) -> bool {
        self.cleared.has(slot) || self.created.has(slot)
    }
}
