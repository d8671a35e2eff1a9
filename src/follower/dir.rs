//! The directory of a follower, with its copy and the new copy that will replace it.

use super::aside;
use super::rejoin::has_more;
use crate::copy::{CopyOutcome, ReplicaWriter, follower_of};
use crate::options::Options;
use crate::store::{Gate, Store};
use parking_lot::Mutex;
use slotcask_directory::swap::{INSTALL, NEXT, OLD, commit, is_vacant, remove_store};
use slotcask_directory::{Found, lock, look, make_root, refuse_unfinished};
use slotcask_format::history::{Epoch, History};
use slotcask_format::mutants;
use slotcask_io::{Env, FileLock};
use slotcask_replication::store::FollowerStore;
use slotcask_shard::{ClockMarks, Error, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Manages the copies of a follower. The caller gets the writer for the leader's records from [`CopyDir::target`], and
/// reports the writer's outcome to [`CopyDir::turned`].
pub struct CopyDir {
    pub(super) env: Env,
    pub(super) root: PathBuf,
    pub(super) options: Options,
    leader: String,
    /// Delete the old copy before a new one is made.
    pub(super) drops_old: bool,
    pub(super) complete: Option<aside::Complete>,
    /// Leads the proxies to the copy, if the follower has any.
    pub(super) gate: Option<Arc<Gate>>,
    pub(super) state: Mutex<Copies>,
    /// Lock of the directory while no store in it is open.
    held: Mutex<Option<Box<dyn FileLock>>>,
}

#[derive(Default)]
pub(super) struct Copies {
    /// The copy that can be read.
    pub store: Option<Store>,
    /// The leader cannot continue from the copy, so a new one is made.
    pub copying: bool,
    /// The leader's epoch at which its history diverged from the copy's.
    pub parted: Option<Epoch>,
    /// Directory of the newest records that were set aside.
    pub aside: Option<PathBuf>,
    /// The copy has become a leader's store.
    promoted: bool,
}

impl std::fmt::Debug for CopyDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyDir").field("root", &self.root).finish_non_exhaustive()
    }
}

impl CopyDir {
    /// Opens the copy in `path`. If there is no copy, locks the directory for a new copy.
    ///
    /// # Errors
    /// Errors of opening a store.
    pub fn open(env: Env, path: &Path, mut options: Options, leader: &str) -> Result<Self> {
        let env = options.encrypting(env);
        let (root, leader) = (env.disk.absolute(path)?, leader.to_owned());
        (options.follow, options.leader.address) = (true, None);
        options.check_scope()?;
        // The leader decides these.
        (options.shards, options.shard_prefix_bits, options.segment_size) = (None, None, None);
        let (drops_old, complete, gate, state, held) = Default::default();
        let dir = Self { env, root, options, leader, drops_old, complete, gate, state, held };
        if is_vacant(&dir.env, &dir.root)? {
            refuse_unfinished(&dir.env, &dir.root)?;
            make_root(&dir.env, &dir.root)?;
            *dir.held.lock() = Some(dir.lock()?);
        } else {
            dir.take_up()?;
        }
        dir.state.lock().aside = aside::newest(&dir.env, &dir.root)?;
        Ok(dir)
    }

    /// Opens the closed copy again, to follow another server.
    pub(super) fn again(&self, leader: &str) -> Result<Self> {
        self.check_not_promoted()?;
        Self::open(self.env.clone(), &self.root, self.options.clone(), leader)
    }

    /// Returns the copy that can be read, or `None` until the first one is complete.
    pub fn store(&self) -> Option<Store> {
        self.state.lock().store.clone()
    }

    /// Last sequences of the copy that can be read, by shard; empty if there is no such copy.
    pub fn ends(&self) -> Vec<u64> {
        let store = self.store();
        let shards = store.iter().flat_map(|store| &store.inner.shards);
        shards.map(|shard| shard.lock().last_sequence()).collect()
    }

    /// Returns the writer for the leader's records. It writes to the existing copy or to a new one.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn target(&self) -> Result<Arc<ReplicaWriter>> {
        if self.store().is_none() && !is_vacant(&self.env, &self.root)? {
            // An earlier attempt to replace this store failed half-way.
            self.take_up()?;
        }
        let (store, copying) = {
            let state = self.state.lock();
            (state.store.clone(), state.copying)
        };
        if let Some(store) = store.as_ref().filter(|_| !copying) {
            let target = ReplicaWriter::whole(self.env.clone(), store, self.root.join(NEXT))?;
            return Ok(Arc::new(target));
        }
        self.state.lock().copying = true;
        let store = match store {
            Some(store) if self.drops_old => self.drop_old(store)?,
            store => store,
        };
        let next = self.root.join(NEXT);
        // Reuse the old copy's id, so that the leader replaces its entry for this follower.
        let older = store.as_ref().map(follower_of).transpose()?;
        Ok(Arc::new(ReplicaWriter::vacant(self.env.clone(), next, self.options.clone(), older)))
    }

    /// Deletes the old copy, after setting aside the records that the leader lacks. If these records cannot be set
    /// aside, keeps and returns the copy.
    fn drop_old(&self, store: Store) -> Result<Option<Store>> {
        let parted = self.state.lock().parted.clone();
        if let Some(epoch) = parted
            && !self.keep_end(&store, &epoch.cuts)?
        {
            tracing::warn!(
                "the older copy stays: it has records that the leader lacks, and they cannot be kept without it"
            );
            return Ok(Some(store));
        }
        tracing::info!("the older copy is removed before a new one is made");
        self.state.lock().store = None;
        self.close_held(Some(store))?;
        remove_store(&self.env, &self.root, !self.options.map_data)?;
        Ok(None)
    }

    /// Handles the outcome of `target`, which no session uses any more. A complete copy replaces the old one.
    ///
    /// # Errors
    /// Errors of the disk and of opening a store. The next call of [`CopyDir::target`] continues from there.
    pub fn turned(&self, target: &ReplicaWriter, turn: CopyOutcome) -> Result<()> {
        if let Some(epoch) = target.parted().filter(|_| turn == CopyOutcome::Back)
            && self.go_back(&epoch)?
        {
            return Ok(());
        }
        if matches!(turn, CopyOutcome::Anew | CopyOutcome::Back) {
            let mut state = self.state.lock();
            (state.copying, state.parted) = (true, target.parted());
        }
        if !target.is_new() {
            return Ok(());
        }
        let ended = target.end(turn == CopyOutcome::Complete);
        if turn == CopyOutcome::Anew {
            return Ok(self.env.disk.remove_dir_all(&self.root.join(NEXT))?);
        }
        ended?;
        if turn != CopyOutcome::Complete {
            return Ok(());
        }
        self.replace(&target.history())
    }

    /// Replaces the old copy with the complete new copy, whose epoch history is `history`. If the old copy has records
    /// that the new copy lacks, the old copy is set aside.
    fn replace(&self, history: &History) -> Result<()> {
        let old = self.state.lock().store.take();
        let has_more = old.as_ref().is_some_and(|old| has_more(old, history));
        self.close_held(old)?;
        for left in [INSTALL, OLD] {
            self.env.disk.remove_dir_all(&self.root.join(left))?;
        }
        // The new copy has its own time.
        ClockMarks::read(&self.env, &self.root)?.clear(&self.env)?;
        let keeps = has_more && !mutants::active("forget_aside");
        let kept = commit(&self.env, &self.root, keeps)?;
        if let Some(kept) = kept {
            self.note_aside(kept);
        }
        self.take_up()
    }

    /// Closes the store in the directory, and keeps the directory locked.
    pub(super) fn close_held(&self, store: Option<Store>) -> Result<()> {
        self.gate.iter().for_each(|gate| gate.withdraw());
        if let Some(Err(error)) = store.map(|store| store.close()) {
            // The store is about to be replaced, or can be opened again.
            tracing::warn!(%error, "the copy that is replaced was not closed cleanly");
        }
        let mut held = self.held.lock();
        if held.is_none() {
            *held = Some(self.lock()?);
        }
        Ok(())
    }

    /// Opens the store in the directory, and deletes leftovers of replaced copies. An unfinished copy stays, because it
    /// can be continued.
    pub(super) fn take_up(&self) -> Result<()> {
        self.take_up_with(self.options.clone())
    }

    /// As [`CopyDir::take_up`], with these options.
    pub(super) fn take_up_with(&self, options: Options) -> Result<()> {
        let held = self.held.lock().take();
        let store = self.open_store(held, options)?;
        for left in [INSTALL, OLD] {
            if let Err(error) = self.env.disk.remove_dir_all(&self.root.join(left)) {
                tracing::warn!(%error, "could not delete the files of a replaced copy; delete them by hand");
            }
        }
        let mut state = self.state.lock();
        (state.store, state.copying) = (Some(store), false);
        drop(state);
        self.publish();
        Ok(())
    }

    /// Leads the proxies to the copy.
    pub(super) fn publish(&self) {
        self.gate.iter().zip(self.store()).for_each(|(gate, store)| gate.publish(&store));
    }

    fn lock(&self) -> Result<Box<dyn FileLock>> {
        lock(&self.env, &self.root, self.options.lock_timeout)
    }

    fn open_store(&self, held: Option<Box<dyn FileLock>>, options: Options) -> Result<Store> {
        // The copy may have a larger log than the option asked for, to hold the leader's segments.
        let options = Options { log_size: None, awaits_acceptance: true, ..options };
        let store = match held {
            Some(held) => Store::open_locked(self.env.clone(), &self.root, options, Some(held))?,
            None => options.open_in(self.env.clone(), &self.root)?,
        };
        store.inner.role.set_leader(&self.leader);
        // Until the copy reaches a leader, it must not accept its last one as a follower.
        let last = store.inner.shards.iter().find_map(|shard| shard.log.leader());
        store.inner.role.set_leaders(last.as_slice());
        Ok(store)
    }

    /// Closes the copy and unlocks the directory.
    pub fn close(&self) {
        self.gate.iter().for_each(|gate| gate.stop());
        if let Some(Err(error)) = self.store().map(|store| store.close()) {
            tracing::warn!(%error, "the copy was not closed cleanly");
        }
        *self.held.lock() = None;
    }

    /// Opens the closed copy as a leader's store.
    ///
    /// # Errors
    /// Errors of opening a store; [`Error::Replication`] when there is no complete copy.
    pub fn promote(&self) -> Result<Store> {
        self.check_not_promoted()?;
        if self.store().is_none() {
            return Err(no_copy());
        }
        let mut options = self.options.clone();
        (options.follow, options.promote, options.log_size) = (false, true, None);
        options.awaits_acceptance = true;
        let store = options.open_in(self.env.clone(), &self.root)?;
        if let Err(error) = self.env.disk.remove_dir_all(&self.root.join(NEXT)) {
            tracing::warn!(%error, "could not delete the files of an unfinished copy; delete them by hand");
        }
        let mut state = self.state.lock();
        (state.store, state.promoted) = (None, true);
        Ok(store)
    }

    fn check_not_promoted(&self) -> Result<()> {
        if self.state.lock().promoted {
            let reason = "the copy is already promoted; use the store that the promotion returned, or open its directory";
            return Err(Error::Replication { reason: reason.to_owned() });
        }
        Ok(())
    }

    /// Returns an error if the directory has no complete copy yet. A copy that is only closed temporarily counts as
    /// complete.
    pub fn check_begun(&self) -> Result<()> {
        let is_there = || matches!(look(&self.env, &self.root), Ok(Found::Store(..)));
        if self.store().is_some() || is_there() {
            return Ok(());
        }
        if self.env.disk.stat(&self.root.join(INSTALL))?.is_none() {
            return Err(no_copy());
        }
        let reason = "the follower is installing a complete new copy; try again, and see its health if that lasts";
        Err(Error::Replication { reason: reason.to_owned() })
    }
}

pub(super) fn no_copy() -> Error {
    let reason = "there is no complete copy yet that could be promoted".to_owned();
    Error::Replication { reason }
}
