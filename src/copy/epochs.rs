//! Adds the epochs of a source to the history of its copy.

use crate::store::StoreInner;
use slotcask_directory::write_history;
use slotcask_format::history::{Epoch, EpochKind};
use slotcask_format::mutants;
use slotcask_shard::Result;

impl StoreInner {
    /// Extends the history of a new copy up to `epoch`, because checkpoints would drop records of unknown epochs. The
    /// added epoch is a placeholder that invalidates no record. The source's history replaces it when the copy is
    /// complete.
    pub(super) fn know_epoch(&self, epoch: u32) -> Result<()> {
        let (number, cuts) = (epoch, vec![u64::MAX; self.shards.len()]);
        let epoch = Epoch { number, kind: EpochKind::Created, id: [0; 16], time_ms: 0, cuts };
        self.begin_epoch_of_leader(&epoch)
    }

    /// Adds an epoch of the leader to the history.
    pub(crate) fn begin_epoch_of_leader(&self, epoch: &Epoch) -> Result<()> {
        let mut state = self.epoch.lock();
        self.check_open()?;
        if epoch.number <= state.history.last() {
            return Ok(());
        }
        let mut history = state.history.clone();
        history.epochs.push(epoch.clone());
        if !mutants::active("epoch_not_written") {
            write_history(&self.env, &self.root, self.id, &history, self.shard_count as u8)?;
        }
        state.history = history;
        self.role.epoch_began(epoch.number);
        for shard in &self.shards {
            *shard.history.lock() = state.history.clone();
        }
        Ok(())
    }
}
