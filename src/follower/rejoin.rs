//! Former leaders, and their followers, may have records that the new leader lacks. These records are set aside and
//! undone.
//!
//! If neither a checkpoint nor a merge was committed since, the log still ends with these records, and slots and data
//! files do not depend on them. Adding the leader's epoch to the history then undoes them, because recovery truncates
//! each log at the cut of a later epoch. Otherwise the whole store is copied.

use super::{CopyDir, Error, Result, Store, aside};
use slotcask_format::history::{Epoch, History};
use slotcask_format::mutants;
use slotcask_replication::position::beyond;
use slotcask_shard::Shard;
use std::path::PathBuf;
use std::sync::Arc;

/// Returns whether `store` has records that a store with this history lacks.
pub(super) fn has_more(store: &Store, history: &History) -> bool {
    let own = store.history();
    beyond(history, &own).iter().any(|epoch| {
        let mut shards = store.inner.shards.iter().zip(&epoch.cuts);
        shards.any(|(shard, cut)| shard.lock().last_sequence() > *cut)
    })
}

impl CopyDir {
    /// Undoes the records after the cuts of `epoch`. Returns false if the whole store must be copied instead.
    pub(super) fn go_back(&self, epoch: &Epoch) -> Result<bool> {
        let Some(store) = self.store() else { return Ok(false) };
        // A copy that has been following would take a checkpoint when it is closed.
        let shards = store.inner.shards.clone();
        shards.iter().for_each(|shard| shard.role.await_leader());
        if let Some(reason) = hindrance(&store, epoch) {
            tracing::info!(
                "the leader lacks records that this copy has, and the whole store is copied: {reason}"
            );
            return Ok(false);
        }
        if !self.keep_end(&store, &epoch.cuts)? {
            return Ok(false);
        }
        self.state.lock().store = None;
        self.close_held(Some(store))?;
        // A checkpoint or a spill may have been running.
        if shards.iter().zip(&epoch.cuts).any(|(shard, cut)| has_left_log(shard, *cut)) {
            self.take_up()?;
            return Ok(false);
        }
        drop(shards);
        let mut options = self.options.clone();
        options.went_on = Some(Arc::new(epoch.clone()));
        let Err(error) = self.take_up_with(options) else { return Ok(true) };
        tracing::warn!(%error, "could not undo the last records of the copy, so the whole store is copied");
        self.take_up()?;
        Ok(false)
    }

    /// Saves the records after `cuts` in a separate store. Returns false if the log no longer has them.
    pub(super) fn keep_end(&self, store: &Store, cuts: &[u64]) -> Result<bool> {
        if mutants::active("forget_aside") {
            return Ok(true);
        }
        let path = aside::begin(&self.env, &self.root)?;
        let copied = store.copy_end(cuts, &path, self.complete);
        let Ok(Some(records)) = copied else {
            let removed = self.env.disk.remove_dir_all(&path);
            return copied.and_then(|_| Ok(removed.map(|()| false)?));
        };
        let kept = aside::finish(&self.env, &path)?;
        tracing::info!(records, "the leader lacks records that this copy had");
        self.note_aside(kept);
        Ok(true)
    }

    pub(super) fn note_aside(&self, kept: PathBuf) {
        tracing::info!(path = %kept.display(), "records that the leader lacks are kept; `slotcask aside` lists them");
        self.state.lock().aside = Some(kept);
    }
}

/// Returns whether a checkpoint or a spill includes records after `cut`.
fn has_left_log(shard: &Shard, cut: u64) -> bool {
    let manifest = shard.log.manifest_state();
    manifest.redo_sequence - 1 > cut || manifest.large.iter().any(|table| table.spilled > cut)
}

/// Returns the reason why the end of the copy cannot be undone, if there is one.
fn hindrance(store: &Store, epoch: &Epoch) -> Option<String> {
    if epoch.number <= store.history().last() {
        return Some("it was written to as a leader's store since".to_owned());
    }
    for (number, shard) in store.inner.shards.iter().enumerate() {
        let (end, cut) = (shard.lock().last_sequence(), epoch.cuts[number]);
        if end < cut {
            return Some(format!("shard {number} also lacks records of the leader"));
        }
        let manifest = shard.log.manifest_state();
        let is_at_rest = manifest.checkpoint_begun <= manifest.checkpoint;
        if end > cut && (manifest.durable_sequence > cut || !is_at_rest) {
            return Some(format!(
                "a checkpoint or a merge of shard {number} came after the last record that both have"
            ));
        }
    }
    None
}

/// The [`Error`] for a name under which no records were set aside.
pub(super) fn no_such(name: &str) -> Error {
    Error::NotAStore {
        path: name.into(),
        reason: "no records were set aside under this name; `slotcask aside` lists the names"
            .to_owned(),
    }
}
