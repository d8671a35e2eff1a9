//! The lock of an evaluation, and the locks of its commit.
//!
//! No thread waits for a lock. The command ends with [`Error::WouldBlock`], its connection takes the request
//! with [`View::take_lock`], and runs the command again when the lock is granted.

use super::{Evaluation, View};
use crate::keyspace::locks::{Lock, Mode, Name};
use crate::keyspace::tables::Slot;
use parking_lot::RwLockReadGuard;
use slotcask::Error;

/// A command that has found further keys this many times locks all keys.
const RETRIES_MAX: u8 = 3;

/// A follower's command fails after this many flushes have interrupted it.
const FLUSHES_MAX: u8 = 16;

/// The right to commit, in addition to the evaluation's own lock.
#[derive(Default)]
pub(super) struct Access<'a> {
    /// No other client has changed what the evaluation has read, so the commit validates nothing.
    pub is_alone: bool,
    _unlisted: Option<RwLockReadGuard<'a, ()>>,
    _further: Option<Box<Lock>>,
}

impl Evaluation {
    fn exclusive_lock(&self) -> Option<&Lock> {
        self.lock.as_deref().filter(|lock| lock.mode() != Mode::Shared)
    }

    /// Notes a key that the commit must lock, unless the evaluation has locked it.
    pub(super) fn reach(&mut self, slot: Slot, key: &[u8]) {
        if slot < Slot::PARTS && !self.is_exclusive {
            let name = Name::of(key);
            if !self.exclusive_lock().is_some_and(|lock| lock.covers(name)) {
                self.reached.insert(name);
            }
        }
    }
}

impl<'a> View<'a> {
    /// Takes the lock that the evaluation holds or waits for.
    pub const fn take_lock(&mut self) -> Option<Box<Lock>> {
        self.evaluation.lock.take()
    }

    /// Continues with the result of [`View::take_lock`].
    pub fn resume(&mut self, lock: Box<Lock>) {
        self.evaluation.lock = Some(lock);
    }

    /// Returns whether the evaluation holds or waits for an exclusive lock.
    pub fn is_locked(&self) -> bool {
        self.evaluation.exclusive_lock().is_some()
    }

    /// Returns whether the last commit has failed in a way that only a lock of the keys prevents.
    pub const fn needs_lock(&self) -> bool {
        self.evaluation.needs_lock
    }

    /// Asks for these keys, those of the previous lock, and those that the evaluation has used beyond it.
    pub fn lock_keys(&mut self, mut names: Vec<Name>) {
        names.extend(std::mem::take(&mut self.evaluation.reached));
        let previous = self.take_lock().filter(|lock| lock.mode() != Mode::Shared);
        let retries = previous.as_ref().map_or(0, |lock| lock.retries + 1);
        match previous {
            Some(lock) if lock.mode() == Mode::All => return self.resume(lock),
            _ if retries > RETRIES_MAX => return self.lock_all(),
            previous => names.extend(previous.iter().flat_map(|lock| lock.names())),
        }
        let mut lock = self.keyspace.locks.request(Mode::Keys, names);
        lock.retries = retries;
        self.resume(lock.into());
    }

    /// Asks for all keys.
    pub fn lock_all(&mut self) {
        let previous = self.take_lock().filter(|lock| lock.mode() == Mode::All);
        let mut lock = self.keyspace.locks.request(Mode::All, Vec::new());
        lock.retries = previous.map_or(0, |lock| lock.retries.saturating_add(1));
        self.resume(lock.into());
    }

    /// Returns whether the command may run again after the loss of its snapshot. No lock keeps the flushes of a follower's
    /// leader away.
    pub(super) fn outlasts_leaders_flush(&self) -> bool {
        let retries = self.evaluation.lock.as_ref().map_or(0, |lock| lock.retries);
        self.keyspace.store().is_copy() && retries < FLUSHES_MAX
    }

    /// Makes the requested lock take effect. Returns its mode, if there is one.
    ///
    /// # Errors
    /// As [`Lock::enter`].
    #[inline]
    pub fn enter_lock(&mut self) -> Result<Option<Mode>, Error> {
        self.evaluation.lock.as_mut().map(|lock| lock.enter().map(|()| lock.mode())).transpose()
    }

    /// Takes the locks for the commit. Returns `None` if the command must run again, with a lock of its keys.
    ///
    /// # Errors
    /// [`Error::WouldBlock`] if the command must wait for a lock. [`Error::Conflict`] if it needs a lock of all keys.
    #[inline]
    pub(super) fn access(&mut self, has_writes: bool) -> Result<Option<Access<'a>>, Error> {
        let Evaluation { is_exclusive, cleared, quiet, absent, .. } = &*self.evaluation;
        if *is_exclusive {
            return Ok(Some(Access { is_alone: true, ..Access::default() }));
        }
        if !cleared.is_empty() {
            // A long command must not commit a key that the clear has removed.
            return Err(Error::Conflict);
        }
        if quiet.is_some() {
            return self.access_after_snapshot();
        }
        if absent.is_empty() {
            let unlisted = has_writes.then(|| self.keyspace.locks.skip());
            if !matches!(unlisted, Some(None)) {
                return Ok(Some(Access { _unlisted: unlisted.flatten(), ..Access::default() }));
            }
        }
        self.lock_writes().map(|()| Some(Access::default()))
    }

    /// Locks the keys that an evaluation with a snapshot has used beyond its lock.
    fn access_after_snapshot(&mut self) -> Result<Option<Access<'a>>, Error> {
        let Evaluation { reached, quiet, .. } = &*self.evaluation;
        let own = self.evaluation.exclusive_lock();
        if own.is_some() && reached.is_empty() {
            return Ok(Some(Access { is_alone: true, ..Access::default() }));
        }
        let names = || reached.iter().copied().collect();
        let further = own.and_then(|own| own.beside(names()));
        let mut further =
            further.unwrap_or_else(|| self.keyspace.locks.request(Mode::Keys, names()));
        if !further.is_granted() {
            return Ok(None);
        }
        further.enter()?;
        // If no other client has written since the snapshot, expiry alone does not repeat the command.
        let is_alone = quiet.is_some_and(|quiet| self.keyspace.is_quiet(quiet));
        Ok(Some(Access { is_alone, _unlisted: None, _further: Some(further.into()) }))
    }

    /// Locks the written keys for the commit. With watched keys that are missing, the lock is exclusive and includes them:
    /// no validation would notice a put and a delete.
    #[cold]
    fn lock_writes(&mut self) -> Result<(), Error> {
        let Evaluation { staged, reached, absent, .. } = &*self.evaluation;
        let mode = if absent.is_empty() { Mode::Shared } else { Mode::Keys };
        let mut names: Vec<_> = absent.iter().map(|key| Name::of(key.key())).collect();
        names.extend(reached.iter());
        for slot in staged.iter().filter(|slot| *slot < Slot::PARTS) {
            let table = &self.keyspace.existing(slot)?.cask;
            names.extend(self.evaluation.writes(table).map(|(key, _)| Name::of(&key)));
        }
        let lock = &mut self.evaluation.lock;
        lock.take_if(|lock| lock.mode() < mode || !names.iter().all(|name| lock.covers(*name)));
        let lock = lock.get_or_insert_with(|| self.keyspace.locks.request(mode, names).into());
        lock.enter()
    }
}
