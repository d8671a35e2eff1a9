//! Epochs. The first write after the store is opened begins a new epoch.

use crate::store::{Store, StoreInner};
use slotcask_directory::write_history;
use slotcask_format::history::{Epoch, EpochKind, History, dated_epoch};
use slotcask_format::mutants;
use slotcask_shard::{Error, Result};

/// The history of epochs, and the epoch that the next write begins.
#[derive(Debug)]
pub(crate) struct EpochState {
    pub history: History,
    /// Kind of the epoch that this opening will begin; `None` once it has begun.
    pub pending: Option<EpochKind>,
    /// Highest number of an epoch of the store that this one was made from, if it has another history.
    pub inherited: u32,
    /// Earliest time of the pending epoch, in milliseconds since 1970. Tokens of dated epochs come from that time, and
    /// those of the store or cluster that this one was made from may be ahead of the clock.
    pub inherited_ms: u64,
}

/// Bytes to borrow from the merge reserve if the file's own size was not enough. xfs needs about 150 KiB of free space
/// to create even an empty file.
const LENT_FOR_A_FILE: u64 = 256 << 10;

impl Store {
    /// Begins the epoch of this opening now, instead of at the first write. Until the epoch begins, expired values are
    /// hidden but not removed.
    ///
    /// # Errors
    /// If the history of epochs cannot be written.
    #[doc(hidden)]
    pub fn begin_epoch(&self) -> Result<()> {
        self.inner.begin_epoch()
    }
}

impl StoreInner {
    /// Begins the epoch for watchers, here or on followers, if they would otherwise wait for the first write to learn of expiries.
    pub(crate) fn log_expiries(&self) {
        let may_write = !self.options.keeps_time && self.check_writable("log expiries").is_ok();
        if may_write
            && self.epoch.lock().pending.is_some()
            && self.shards.iter().any(|shard| shard.has_expiries())
            && let Err(error) = self.begin_epoch()
        {
            tracing::warn!(%error, "could not begin an epoch; watchers learn of expiries only after the first successful write");
        }
    }

    /// Begins the epoch of this opening. The epoch is committed by replacing the history file. No record of the epoch
    /// is appended before that.
    ///
    /// # Errors
    /// If the history cannot be written. The write is then refused, and the next write retries.
    #[cold]
    pub(crate) fn begin_epoch(&self) -> Result<()> {
        let mut state = self.epoch.lock();
        self.check_open()?;
        let Some(kind) = state.pending else { return Ok(()) };
        let mut id = [0; 16];
        self.env.entropy.fill(&mut id);
        let cuts = self.shards.iter().map(|shard| shard.lock().last_sequence()).collect();
        let last = state.history.last().max(state.inherited);
        let mut number = last.checked_add(1).ok_or_else(|| Error::Limit {
            reason: "the store has used all epoch numbers".to_owned(),
        })?;
        let time_ms = self.env.clock.wall_ms().max(state.inherited_ms);
        if kind == EpochKind::Restored && !mutants::active("restore_reuses_epochs") {
            number = number.max(dated_epoch(time_ms));
        }
        let epoch = Epoch { number, kind, id, time_ms, cuts };
        let mut history = state.history.clone();
        history.epochs.push(epoch);
        let shards = self.shard_count as u8;
        let write = || write_history(&self.env, &self.root, self.id, &history, shards);
        let mut written = write();
        let own = history.encode_file(self.id, shards).len() as u64;
        // On a full disk, use some of the space that is reserved for merges.
        for bytes in [own, LENT_FOR_A_FILE] {
            // A running merge releases the space when it ends.
            let lend = |waits| self.shards.iter().any(|shard| shard.lend_reserve(bytes, waits));
            if written.as_ref().is_err_and(Error::is_out_of_resources) {
                // Even without a reserve: a failing allocation of a shard's thread holds all free space briefly.
                _ = lend(false) || lend(true);
                written = write();
            }
        }
        written?;
        state.history = history;
        self.role.epoch_began(number);
        for shard in &self.shards {
            *shard.history.lock() = state.history.clone();
            let mut guard = shard.lock();
            if !mutants::active("reissue_sequence") {
                guard.set_epoch(number);
            }
            guard.state().open_epoch();
        }
        // Clear `pending` last: while it is set, writers of a shard that lacks the new epoch come here and wait.
        state.pending = None;
        // A store that is being made from another one has no superblock yet.
        if kind == EpochKind::Restored && state.inherited == 0 {
            self.end_restore();
        }
        Ok(())
    }
}
