//! A command's view of the keys, including its own uncommitted writes.
//!
//! A command reads and writes through its [`View`], which only records the reads and writes in an [`Evaluation`].
//! [`View::commit`] validates the reads and applies all writes together. If another writer has changed a key that was
//! read, nothing is written and the command runs again. The commands of a transaction or script share one evaluation.
//! Only [`View::put_last`] may write before the commit.
//!
//! An evaluation has one time, so no key expires between its reads. If a key that was read expires before the commit,
//! the command runs again. An evaluation that locks out other writers cannot run again, so it reads a snapshot: expiry,
//! eviction and replication continue meanwhile.
//!
//! A long script reads a snapshot too, without locking out anyone. Its reads are validated only if both the script and
//! another client have written, so expiry alone never repeats it.

mod listing;
mod marks;

use crate::effects::Effects;
use crate::keyspace::absent::AbsentKey;
use crate::keyspace::frozen::Frozen;
use crate::keyspace::{Keyspace, Quiet, Touched, Until};
use crate::types::value::{ListWrite, encode_string};
use slotcask::{Batch, Error, Expiry, Snapshot, Transaction, WriteOptions, at_one_time};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// The reads and pending writes of a command, transaction or script.
#[derive(Default)]
pub struct Evaluation {
    /// Shards that `put_last` has already written to.
    written: Touched,
    /// Reads and writes by shard.
    parts: Vec<Part>,
    /// `Some` if all keys are cleared before the writes. It holds the keys written after the clear.
    cleared: Cleared,
    /// `parts`, `cleared` and `cleared_size` as they were before each clear, for [`View::undo`].
    before_clears: Vec<(Vec<Part>, Cleared, usize)>,
    /// Bytes of the writes in `before_clears`.
    cleared_size: usize,
    /// The written keys. Built at the first listing and then kept up to date, so that a loop of `SCAN` and `DEL` takes
    /// linear time.
    own: OnceCell<listing::OwnKeys>,
    scope: Scope,
    /// True if other writers are locked out until the commit, so that reads need no validation.
    is_exclusive: bool,
    /// The state that a long script reads, or an exclusive evaluation from its first read on.
    snapshot: OnceCell<Snapshot>,
    /// `Some` if the evaluation reads a snapshot while other writers continue. The period began before the snapshot.
    quiet: Option<Quiet>,
    /// The time of the evaluation in milliseconds since 1970; `None` until it is needed.
    now_ms: Option<u64>,
    /// A command of the transaction or script may write.
    has_write_commands: bool,
    /// Watched keys that were missing, and must not be put before the commit.
    absent: Vec<Arc<AbsentKey>>,
    /// Number of writes.
    count: usize,
    /// The size in bytes that the transaction would have had with a write that was refused.
    refused_size: Option<usize>,
    effects: Effects,
    /// In a cluster: the snapshot of commands that only read.
    frozen: Option<Rc<Frozen>>,
}

/// The keys written after a clear; `None` if there was no clear.
type Cleared = Option<BTreeSet<Vec<u8>>>;

/// The commands that an evaluation covers.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A single read-only command that needs no validation at the commit.
    Read,
    /// Any other single command.
    #[default]
    Command,
    /// The commands of a transaction or script, whose keys must lie on one shard.
    Transaction,
}

/// Reads and writes on one shard.
#[derive(Debug)]
struct Part {
    shard: u32,
    transaction: Transaction,
    has_reads: bool,
    has_writes: bool,
    has_deletes: bool,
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

    /// Discards all reads and writes. If `is_exclusive` is set, the caller must lock out other writers until the
    /// commit.
    pub fn restart(&mut self, scope: Scope, is_exclusive: bool) {
        *self.evaluation = Evaluation { scope, is_exclusive, ..Evaluation::default() };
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
        let Evaluation { parts, absent, frozen, snapshot, quiet, is_exclusive, .. } =
            &mut *self.evaluation;
        if parts.is_empty() && absent.is_empty() && frozen.is_none() && snapshot.get().is_none() {
            *quiet = (!*is_exclusive).then(|| self.keyspace.begin_quiet());
            *snapshot = self.keyspace.store().snapshot()?.into();
        }
        Ok(())
    }

    /// Turns the loss of the snapshot into a conflict, if other writers may have caused it.
    fn repeat_if_over(&self, error: Error) -> Error {
        match error {
            Error::SnapshotOver { .. } if self.evaluation.quiet.is_some() => Error::Conflict,
            error => error,
        }
    }

    /// The effects on other clients, which are delivered after a successful commit, and never otherwise.
    pub const fn effects(&mut self) -> &mut Effects {
        &mut self.evaluation.effects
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

    /// Calls `f` with the bytes that the table has for a key.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn stored_with<T>(
        &mut self,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Error> {
        if self.evaluation.scope == Scope::Read {
            return self.read_directly(|keyspace| keyspace.get_with(key, f));
        }
        Ok(self.stored(key)?.map(|value| f(&value)))
    }

    /// Returns the bytes that the table has for a key.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn stored(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        if self.evaluation.scope == Scope::Read {
            return self.read_directly(|keyspace| keyspace.get_with(key, <[u8]>::to_vec));
        }
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.stored(key);
        }
        let table = self.keyspace.table();
        match self.read(key)? {
            Some(transaction) => {
                transaction.get(table, key).map_err(|error| self.repeat_if_over(error))
            }
            None => Ok(None),
        }
    }

    /// Returns whether a key has a value.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn exists(&mut self, key: &[u8]) -> Result<bool, Error> {
        if self.evaluation.scope == Scope::Read {
            return self.read_directly(|keyspace| Ok(keyspace.get_with(key, |_| ())?.is_some()));
        }
        self.expiry(key).map(|expiry| expiry.is_some())
    }

    /// Returns when the value of a key expires, or `None` if there is no value.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn expiry(&mut self, key: &[u8]) -> Result<Option<Expiry>, Error> {
        if self.evaluation.scope == Scope::Read {
            return self.read_directly(|keyspace| keyspace.expiry(key));
        }
        if let Some(frozen) = &self.evaluation.frozen {
            return frozen.expiry(key);
        }
        let table = self.keyspace.table();
        match self.read(key)? {
            Some(transaction) => {
                transaction.expiry(table, key).map_err(|error| self.repeat_if_over(error))
            }
            None => Ok(None),
        }
    }

    /// Returns the version of a key in the table, which changes with each write. The commit validates this read.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn version(&mut self, key: &[u8]) -> Result<Option<u64>, Error> {
        self.expiry(key)?;
        self.keyspace.version(key)
    }

    /// Makes the commit fail if another client has put this watched key, which was missing.
    pub fn expect_absent(&mut self, key: &Arc<AbsentKey>) {
        self.evaluation.absent.push(Arc::clone(key));
    }

    /// Sets the bytes of a key. If its expiry time has passed, the key is deleted.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn put_stored(&mut self, key: &[u8], value: &[u8], until: Until) -> Result<(), Error> {
        match self.stage(key, value, &until.options()) {
            Err(Error::Deadline { .. }) => self.delete(key).map(drop),
            result => result,
        }
    }

    /// As [`View::put`], for the last step of a command. If the command is not in a transaction and has read nothing,
    /// the put takes effect at once, without copying the value.
    ///
    /// # Errors
    /// As [`View::put`]. [`Error::WouldBlock`] as for [`View::commit`].
    pub fn put_last(&mut self, key: &[u8], value: &[u8], until: Until) -> Result<(), Error> {
        let Evaluation { parts, scope, is_exclusive, .. } = &*self.evaluation;
        let is_alone = *scope == Scope::Command && parts.is_empty() && !*is_exclusive;
        // An absolute expiry time may have passed, in which case `put` deletes the key.
        if !is_alone || matches!(until, Until::At(_)) {
            return self.put_stored(key, &encode_string(value), until);
        }
        let keyspace = self.keyspace;
        let _joined = keyspace.join_writers()?;
        let _writing = keyspace.writing();
        keyspace.absent.count(key);
        self.evaluation.written.add(keyspace.shard_of(key));
        keyspace.table().put_with(key, encode_string(value), &until.options())
    }

    /// Replaces the bytes of a key, and keeps its expiry time.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn replace_stored(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if self.evaluation.has_removed(key) {
            return self.put_stored(key, value, Until::Forever);
        }
        if self.evaluation.quiet.is_some() {
            // The expiry time comes from the snapshot, and another writer may change it.
            self.expiry(key)?;
        }
        let staged = self.stage(key, value, &WriteOptions::new().keep_ttl());
        staged.map_err(|error| self.repeat_if_over(error))?;
        // Keeping the expiry time counts as a read, which the commit must validate.
        self.part(key)?.has_reads = true;
        Ok(())
    }

    /// Changes the expiry time of a key that has a value. If the new time has passed, the key is deleted.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn expire(&mut self, key: &[u8], until: Until) -> Result<(), Error> {
        match self.stored(key)? {
            Some(mut value) => {
                let command =
                    if until == Until::Forever { ListWrite::Persist } else { ListWrite::Expire };
                command.note(&mut value);
                self.put_stored(key, &value, until)
            }
            None => Ok(()),
        }
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn delete(&mut self, key: &[u8]) -> Result<bool, Error> {
        match self.exists(key) {
            // A damaged value may be deleted, just as it may be overwritten.
            Ok(true) | Err(Error::Corrupt { .. }) => {}
            other => return other,
        }
        let table = self.keyspace.table();
        let part = self.part(key)?;
        let staged = part.transaction.delete(table, key);
        part.has_writes |= staged.is_ok();
        part.has_deletes = true;
        self.count_write(staged)?;
        self.note_own(key, false);
        Ok(true)
    }

    fn stage(&mut self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<(), Error> {
        let table = self.keyspace.table();
        let part = self.part(key)?;
        let staged = part.transaction.put_with(table, key, value, options);
        part.has_writes |= staged.is_ok();
        self.count_write(staged)?;
        self.note_own(key, true);
        if let Some(written) = &mut self.evaluation.cleared {
            written.insert(key.to_vec());
        }
        Ok(())
    }

    /// Reads the table at the time of the evaluation, without validation at the commit.
    #[inline]
    fn read_directly<T>(&mut self, read: impl FnOnce(&Keyspace) -> T) -> T {
        at_one_time(&mut self.evaluation.now_ms, || read(self.keyspace))
    }

    /// Returns the snapshot of a long script or an exclusive evaluation, and `None` for any other.
    fn snapshot(&self) -> Result<Option<&Snapshot>, Error> {
        let Evaluation { snapshot, is_exclusive, .. } = &*self.evaluation;
        if !is_exclusive || snapshot.get().is_some() {
            return Ok(snapshot.get());
        }
        let opened = self.keyspace.store().snapshot()?;
        Ok(Some(snapshot.get_or_init(|| opened)))
    }

    /// Returns the transaction in which to read a key, or `None` if a pending clear has removed the key.
    fn read(&mut self, key: &[u8]) -> Result<Option<&Transaction>, Error> {
        if self.evaluation.has_removed(key) {
            return Ok(None);
        }
        self.keyspace.check_cached(key)?;
        let part = self.part(key)?;
        part.has_reads = true;
        Ok(Some(&part.transaction))
    }

    /// Returns the part for the shard of a key.
    fn part(&mut self, key: &[u8]) -> Result<&mut Part, Error> {
        let shard = self.keyspace.shard_of(key);
        if let Some(at) = self.evaluation.parts.iter().position(|part| part.shard == shard) {
            return Ok(&mut self.evaluation.parts[at]);
        }
        let past = self.snapshot()?.map(|snapshot| self.keyspace.table().at(snapshot));
        let Evaluation { parts, scope, now_ms, .. } = &mut *self.evaluation;
        if let (Scope::Transaction, Some(first)) = (scope, parts.first()) {
            return Err(Error::BatchOverShards { first: first.shard, second: shard });
        }
        let transaction = self.keyspace.store().begin_at(now_ms, past)?;
        let (has_reads, has_writes, has_deletes) = (false, false, false);
        parts.push(Part { shard, transaction, has_reads, has_writes, has_deletes });
        let last = parts.len() - 1;
        Ok(&mut parts[last])
    }

    /// Applies all writes together, then calls `deliver`. Returns the shards that must be synced before the
    /// answer is sent. Returns `None` and writes nothing if another writer has changed a key that was read.
    ///
    /// Writes to several shards are atomic on each shard. Other commands see them all at once, but a crash may keep
    /// only some shards' writes.
    ///
    /// # Errors
    /// Errors of the table. [`Error::Conflict`] if the evaluation must be repeated with other writers locked out.
    /// [`Error::WouldBlock`] if another evaluation has locked out writers, and this thread must not wait.
    pub fn commit(
        &mut self,
        is_write: bool,
        deliver: impl FnOnce(Effects),
    ) -> Result<Option<Touched>, Error> {
        // Release the snapshot, or the commit would keep old rows for it.
        self.evaluation.snapshot.take();
        let Evaluation { parts, cleared, absent, effects, written, .. } = &*self.evaluation;
        // A plain `SET` has already written its value.
        if parts.is_empty() && cleared.is_none() && absent.is_empty() && effects.is_empty() {
            return Ok(Some(*written));
        }
        let evaluation = std::mem::take(&mut *self.evaluation);
        let mut shards = evaluation.written;
        if evaluation.cleared.is_some() {
            // A clear is durable at once, but followers must confirm it on every shard.
            shards = Touched::all(self.keyspace.store().shard_count());
        }
        // Even a write command that changed nothing has an answer that depends on its reads, so sync their shards too.
        if is_write || evaluation.has_write_commands {
            evaluation.parts.iter().for_each(|part| shards.add(part.shard));
        }
        Ok(self.apply(evaluation, deliver)?.then_some(shards))
    }

    fn apply(&self, evaluation: Evaluation, deliver: impl FnOnce(Effects)) -> Result<bool, Error> {
        let Evaluation { mut parts, cleared, is_exclusive, absent, effects, quiet, .. } =
            evaluation;
        let written = parts.iter().filter(|part| part.has_writes).count();
        let has_writes = cleared.is_some() || written > 0;
        let (keyspace, store) = (self.keyspace, self.keyspace.store());
        if quiet.is_some() && !has_writes && effects.is_empty() {
            // All reads belong to the moment of the snapshot.
            return Ok(true);
        }
        // If no other client has written since the snapshot, the evaluation was as good as exclusive.
        let alone = quiet.map(|quiet| keyspace.exclude_if_quiet(quiet)).transpose()?.flatten();
        let is_exclusive = is_exclusive || alone.is_some();
        let excludes = !absent.is_empty() && !is_exclusive;
        let joins = has_writes && !is_exclusive && !excludes;
        let _excluded = excludes.then(|| keyspace.exclude_writers()).transpose()?;
        let _joined = joins.then(|| keyspace.join_writers()).transpose()?;
        let _writing = has_writes.then(|| keyspace.writing());
        let is_announced = has_writes && !effects.is_empty();
        let _in_order = is_announced.then(|| keyspace.order_messages()).transpose()?;
        if absent.iter().any(|key| key.was_put(&keyspace.absent)) {
            return Ok(false);
        }
        self.count_puts(&parts);
        let _spread = (cleared.is_some() || written > 1).then(|| keyspace.spread());
        // Reads of several shards are consistent only if no multi-shard commit is in progress and the validation below
        // succeeds.
        if !has_writes && !is_exclusive && parts.len() > 1 && keyspace.is_spreading() {
            return Ok(false);
        }
        if cleared.is_some() {
            // Check the size first: the clear cannot be undone if the writes after it are refused.
            let sizes = parts.iter().map(|part| part.transaction.with_backend(|all| all.size()));
            let size = sizes.sum();
            if size > store.batch_len_max() {
                return Err(Error::BatchTooLarge { found: size, max: store.batch_len_max() });
            }
            keyspace.clear()?;
        }
        // Commit deletes last. If a rename's target shard refuses the value, the old key then still has it.
        parts.sort_by_key(|part| part.has_deletes);
        if is_exclusive {
            let written = parts.into_iter().filter(|part| part.has_writes);
            written.map(|part| Batch::from(part.transaction)).try_for_each(Batch::commit)?;
        } else {
            // A conflict on one shard cannot undo the writes to another, so rerun with other writers locked out.
            if has_writes && parts.len() > 1 && parts.iter().any(|part| part.has_reads) {
                return Err(Error::Conflict);
            }
            for part in parts {
                if !store.commit(part.transaction)? {
                    return Ok(false);
                }
            }
        }
        deliver(effects);
        Ok(true)
    }

    /// Counts the puts of keys that were watched without a value.
    fn count_puts(&self, parts: &[Part]) {
        let (keyspace, absent) = (self.keyspace, &self.keyspace.absent);
        if absent.is_empty() {
            return;
        }
        let writes = parts.iter().flat_map(|part| part.transaction.writes(keyspace.table()));
        writes.filter(|(_, value)| value.is_some()).for_each(|(key, _)| absent.count(&key));
    }
}

impl Evaluation {
    /// Creates an evaluation whose commands read a snapshot, and must not write.
    pub fn of_frozen(frozen: Rc<Frozen>) -> Self {
        Self { frozen: Some(frozen), ..Self::default() }
    }

    /// Returns whether a pending clear has removed the key.
    fn has_removed(&self, key: &[u8]) -> bool {
        self.cleared.as_ref().is_some_and(|written| !written.contains(key))
    }
}
