//! Commits of batches: computes the expiry time of each value, and applies all operations under the shard lock.

use super::{Batch, Operation};
use crate::either::{AnyTable, any};
use crate::options::{Expiration, WriteOptions};
use crate::reads::Read;
use crate::write::WriteTable;
#[cfg(doc)]
use crate::{CaskTable, Table};
use slotcask_format::lease::time_as_deadline;
use slotcask_format::record::RecordKind;
use slotcask_format::{LeaseId, mutants};
use slotcask_shard::{
    Absent, Change, Error, Result, Shard, ShardGuard, Step, WaitPolicy, at_one_time, between_writes,
};
use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};
use std::iter::once;
use std::slice::from_ref;
use std::time::Duration;

/// Expiry of a key in milliseconds since 1970: `None` for a missing key, `Some(None)` for a value that does not expire.
pub(crate) type Left = Option<Option<u64>>;

impl Operation {
    /// Expiry of the key after this operation. `before` returns the expiry of the previous value.
    fn left(
        &self,
        common: &WriteOptions,
        now_ms: impl FnOnce() -> u64,
        before: impl FnOnce() -> Result<Left>,
    ) -> Result<Left> {
        if self.value.is_none() {
            return Ok(None);
        }
        let options = self.options.as_ref().unwrap_or(common);
        let expires_ms = match self.options.and_then(|own| own.vanish) {
            // The expiry time was still in the future when the put was added, so it is not checked again.
            Some(Expiration::At(deadline_ms)) => Some(time_as_deadline(deadline_ms)),
            _ => any!(&self.table, table => table.expires_at(options, now_ms))?,
        };
        let kept = if options.keeps_ttl { before()? } else { None };
        Ok(Some(kept.unwrap_or(expires_ms)))
    }

    pub(super) fn shard(&self) -> usize {
        any!(&self.table, table => table.locate(&self.key).0)
    }

    fn step(&self, expires_ms: Option<u64>) -> Step<'_> {
        let change = match &self.value {
            Some(value) => Change::put(&self.key, value, self.packed.as_deref(), expires_ms),
            // In a cask table, tombstones are logged even for missing keys, because a batch does not read the disk.
            None => Change::remove(&self.key, RecordKind::Delete),
        };
        (Some(any!(&self.table, table => table.locate(&self.key).1)), change)
    }
}

/// Results of computing the expiry times.
#[derive(Default)]
struct Expiries {
    /// Leases of the values in the batch, with their shards.
    leases: BTreeSet<(LeaseId, usize)>,
    /// Reads of the values whose expiry time is kept. The commit checks that these values have not changed.
    kept: Vec<Read>,
}

impl Batch {
    /// Applies all operations in order.
    ///
    /// # Errors
    /// As [`Table::put`], and [`Error::BatchTooLarge`]. No operation is then applied. After [`Error::Poisoned`], the
    /// next opening finds either all of them or none.
    pub fn commit(self) -> Result<()> {
        self.commit_with(&WriteOptions::default())
    }

    /// As [`Batch::commit`], with options. A time to live, an expiry time or a lease applies to all values that were
    /// put without options of their own.
    ///
    /// # Errors
    /// The errors of [`Batch::commit`], [`Error::TimedOut`] and [`Error::Deadline`]; [`Error::Options`] when a value
    /// would expire in a fixed table without room for expiry times. With [`WriteOptions::keep_ttl`], also the errors of
    /// [`CaskTable::get`].
    pub fn commit_with(self, options: &WriteOptions) -> Result<()> {
        let deadline = self.store.deadline(options);
        while !self.commit_if(options, deadline, |_| true)? {
            self.store.check_in_time(deadline)?;
        }
        Ok(())
    }

    /// Applies all operations if `holds` returns true under the locks of all its shards. Otherwise returns false. Also returns false
    /// if a value whose expiry time is kept was replaced since it was read; the caller then retries.
    pub(crate) fn commit_if(
        &self,
        options: &WriteOptions,
        deadline: Option<Duration>,
        holds: impl Fn(&[ShardGuard<'_>]) -> bool,
    ) -> Result<bool> {
        let store = &self.store;
        if self.operations.is_empty() {
            // A read-only transaction may also commit on a follower.
            store.check_maintained("commit a batch")?;
        } else {
            store.check_writable("commit a batch")?;
        }
        let Some(at) = self.shard else { return Ok(true) };
        let mut expiries = Expiries::default();
        let steps = self.steps(options, &mut expiries)?;
        let (found, max) =
            (steps.iter().map(|(_, change)| change.size()).sum(), store.batch_len_max);
        if found > max {
            return Err(Error::BatchTooLarge { found, max });
        }
        let early = mutants::active("transact_compares_early")
            .then(|| holds(&Vec::from_iter(self.shards().map(Shard::lock))));
        let is_current = |guards: &[ShardGuard<'_>]| {
            let keeps = || at_one_time(&mut { self.now_ms }, || Read::all_hold(&expiries.kept));
            early.unwrap_or_else(|| holds(guards)) && (expiries.kept.is_empty() || keeps())
        };
        let pins = expiries.leases.iter().map(|(lease, shard)| store.attach_to(*lease, *shard));
        // Collecting results costs a short transaction a percent, even if there are none.
        let pins = if pins.len() == 0 { Vec::new() } else { pins.collect::<Result<Vec<_>>>()? };
        if !self.spanned.is_empty() {
            let ends = self.accept_spanning(steps, deadline, &is_current)?;
            drop(pins);
            return ends.map_or(Ok(false), |ends| {
                store.finish_on(&ends, options, deadline).map(|()| true)
            });
        }
        let accepted = if steps.is_empty() {
            let guard = store.shards[at].lock();
            is_current(from_ref(&guard)).then(|| guard.last_sequence())
        } else {
            store.accept(at, WaitPolicy::Until(deadline), |guard| {
                if !is_current(from_ref(guard)) {
                    return Ok(None);
                }
                let sequence = guard.write_batch(&steps, Absent::Omitted)?;
                guard.state().count_batch();
                Ok(Some(sequence))
            })?
        };
        drop(pins);
        let Some(sequence) = accepted else { return Ok(false) };
        store.finish(at, sequence, options, deadline)?;
        Ok(true)
    }

    /// As [`Batch::commit_if`] for an empty batch, usually without the shard lock.
    pub(crate) fn commit_reads(
        &self,
        options: &WriteOptions,
        deadline: Option<Duration>,
        reads: &[Read],
    ) -> Result<bool> {
        self.store.check_maintained("commit a batch")?;
        let Some(at) = self.shard else { return Ok(true) };
        if !self.spanned.is_empty() {
            let ends =
                || self.shards().map(|it| (it.number, it.log.changes().sequence())).collect();
            let ends: Option<Vec<_>> =
                between_writes(self.shards(), || Read::all_hold(reads).then(ends));
            return ends.map_or(Ok(false), |ends| {
                self.store.finish_on(&ends, options, deadline).map(|()| true)
            });
        }
        let shard = &*self.store.shards[at];
        let check = || Read::all_hold(reads).then(|| shard.log.changes().sequence());
        let Some(sequence) = between_writes(once(shard), check) else { return Ok(false) };
        self.store.finish_reads(at, sequence, options, deadline)?;
        Ok(true)
    }

    /// Converts the operations to changes.
    fn steps(&self, common: &WriteOptions, expiries: &mut Expiries) -> Result<Vec<Step<'_>>> {
        self.each(common, expiries, Operation::step)
    }

    /// Calls `f` for each write, in order, with the table name, the key, and the value with its expiry time in
    /// milliseconds since 1970 (`None` for a delete). Expiry times are computed as if the batch were committed now. For
    /// programs that replicate writes to other stores themselves.
    ///
    /// # Errors
    /// With [`WriteOptions::keep_ttl`], the errors of [`CaskTable::get`]. [`Error::IndexNotDeclared`] and
    /// [`Error::Migrated`] for a write to a guarded table.
    pub fn resolve(
        &self,
        mut f: impl FnMut(&str, &[u8], Option<(&[u8], Option<u64>)>),
    ) -> Result<()> {
        self.tables().filter(|table| table.is_barred()).try_for_each(|table| table.check_bar())?;
        let (common, mut expiries) = (WriteOptions::default(), Expiries::default());
        let writes = self.each(&common, &mut expiries, |write, expires_ms| (write, expires_ms))?;
        for (write, expires_ms) in writes {
            let value = write.value.as_deref().map(|value| (value, expires_ms));
            f(any!(&write.table, table => table.name()), &write.key, value);
        }
        Ok(())
    }

    /// Calls `f` with each operation and the expiry time of its value. All expiry times are computed from the same
    /// current time.
    fn each<'a, T>(
        &'a self,
        common: &WriteOptions,
        expiries: &mut Expiries,
        f: impl Fn(&'a Operation, Option<u64>) -> T,
    ) -> Result<Vec<T>> {
        let now = OnceCell::new();
        let now_ms = || *now.get_or_init(|| self.now_ms.unwrap_or_else(|| self.store.now_ms()));
        let keeps_ttl = self.keeps_ttl || common.keeps_ttl;
        // Expiry of the key after each operation so far, for later puts with `keep_ttl`.
        let mut lefts = Vec::with_capacity(if keeps_ttl { self.operations.len() } else { 0 });
        // A plain batch has not looked for replaced writes if only its commit asks to keep expiry times.
        let mut newest = (common.keeps_ttl && self.ledger.is_none()).then(HashMap::new);
        let mut done = Vec::with_capacity(self.operations.len());
        for operation in &self.operations {
            let Operation { table, key, value, options, .. } = operation;
            if let (Some(_), Some(lease)) = (value, options.as_ref().unwrap_or(common).lease_id()) {
                expiries.leases.insert((lease, operation.shard()));
            }
            let replaces = match &mut newest {
                Some(newest) => newest.insert((table.id(), key.as_slice()), lefts.len()),
                None => operation.replaces,
            };
            let left = operation.left(common, now_ms, || match replaces {
                Some(at) => Ok(lefts[at]),
                None => {
                    let see = || any!(table, table => table.see(key, |_| ()));
                    let seen = at_one_time(&mut { self.now_ms }, see)?;
                    expiries.kept.push(seen.read);
                    Ok(seen.value.map(|_| seen.expires_ms))
                }
            })?;
            if keeps_ttl {
                lefts.push(left);
            }
            done.push(f(operation, left.flatten()));
        }
        Ok(done)
    }

    /// Expiry of a key after the batch of a transaction; `before` reads its current expiry in the table.
    pub(crate) fn left(
        &self,
        (table, key): (u32, &[u8]),
        common: &WriteOptions,
        before: impl FnOnce() -> Result<Left>,
    ) -> Result<Left> {
        match self.newest_of(table, key) {
            Some(newest) => self.operations[newest].left(common, || self.store.now_ms(), before),
            None => before(),
        }
    }
}
