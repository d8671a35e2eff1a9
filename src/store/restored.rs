//! Keeps epochs and fencing tokens of a restored store above those of the store that it replaces.
//!
//! A backup does not know which epochs its source began later, so the first epoch after a restore takes its number from
//! the clock ([`slotcask_format::history::dated_epoch`]). That epoch begins at the first write, not at the opening: until
//! then the store can still become a follower of its source. A flag in the superblock bridges the openings in between.

use crate::options::Options;
use crate::store::StoreInner;
use slotcask_directory::{look, write_superblock};
use slotcask_format::history::{DATED_EPOCH_MIN, EpochKind, History};
use slotcask_format::superblock::{FEATURE_COPY, OPTIONAL_RESTORED, Superblock};
use slotcask_lease::FencingToken;
use slotcask_shard::Result;

/// Bits of a dated token's sequence below its milliseconds.
const SEQUENCE_BITS: u32 = 54;

/// Returns whether the next epoch of a store is the first after a restore.
pub(super) fn is_restored(superblock: &Superblock) -> bool {
    superblock.features_optional.get() & OPTIONAL_RESTORED != 0
}

/// Updates the flag for an opening for writing. `is_adopted` is set if the directory is a backup or a copy, and gets its
/// own identity now. Returns whether the superblock changed.
pub(super) fn note_restore(
    superblock: &mut Superblock,
    is_adopted: bool,
    options: &Options,
) -> bool {
    // A follower gets its epochs from its leader, and the tokens of a cluster come from Raft.
    let follows = superblock.features_required.get() & FEATURE_COPY != 0;
    let is_exempt = follows || options.promote || !options.notes_restore;
    let restored = !is_exempt && (is_adopted || is_restored(superblock));
    set_restored(superblock, restored)
}

pub(super) fn set_restored(superblock: &mut Superblock, restored: bool) -> bool {
    let changes = is_restored(superblock) != restored;
    if changes {
        superblock.features_optional =
            (superblock.features_optional.get() ^ OPTIONAL_RESTORED).into();
        superblock.seal();
    }
    changes
}

impl StoreInner {
    /// Clears the flag after the first epoch has begun. The caller holds the epoch lock.
    pub(super) fn end_restore(&self) {
        let clear = || {
            let (mut superblock, _) = look(&self.env, &self.root)?.store(&self.root)?;
            match set_restored(&mut superblock, false) {
                true => write_superblock(&self.env, &self.root, &superblock),
                false => Ok(()),
            }
        };
        if let Err(error) = clear() {
            tracing::warn!(%error, "could not record the end of a restore; the next epoch also takes its number from the clock");
        }
    }

    /// Begins the first epoch of a restored store, so that a follower has it even if it is promoted before any write.
    #[cfg(feature = "replication")]
    pub(crate) fn begin_restored_epoch(&self) {
        let is_due = !self.read_only && self.epoch.lock().pending == Some(EpochKind::Restored);
        if is_due && let Err(error) = self.begin_epoch() {
            tracing::warn!(%error, "could not begin the epoch of a restored store; the first write does");
        }
    }

    /// Begins the first epoch of a new store above all epochs of `source`, whose superblock is `superblock`.
    pub(crate) fn succeed(&self, source: &Self, superblock: &Superblock) -> Result<()> {
        let history = source.epoch.lock().history.clone();
        let last = history.last();
        let is_backup = superblock.lock_identity.get() == 0;
        {
            let mut state = self.epoch.lock();
            state.inherited = last;
            if last >= DATED_EPOCH_MIN {
                state.inherited_ms = stamp_ms(&history, last) + 1;
            }
            if is_backup || is_restored(superblock) {
                state.pending = Some(EpochKind::Restored);
            }
        }
        self.begin_epoch()
    }

    /// Returns whether the store follows, or was once restored or promoted. Its original may then have later writes.
    pub(crate) fn began_as_copy(&self) -> bool {
        let epochs = &self.epoch.lock().history.epochs;
        self.role.follows()
            || epochs
                .iter()
                .any(|epoch| matches!(epoch.kind, EpochKind::Restored | EpochKind::Promoted))
    }

    /// Records that the rows copied from `source` precede a restore, if `source` may lag, is a backup or a follower's
    /// copy, or was once restored or promoted. Applications compare their rows with that epoch, to advance counters such
    /// as etcd's revision. The rows must be durable.
    pub(crate) fn inherit_restore(&self, source: &Self, may_lag: bool) -> Result<()> {
        if !may_lag && !self.began_as_copy() && !source.began_as_copy() {
            return Ok(());
        }
        self.epoch.lock().pending = Some(EpochKind::Restored);
        self.begin_epoch()
    }

    /// Converts the epoch and sequence of the write that took a lock to the holder's token.
    pub(crate) fn token_of(&self, write: FencingToken) -> FencingToken {
        if write.epoch < DATED_EPOCH_MIN {
            return write;
        }
        let stamp_ms = stamp_ms(&self.epoch.lock().history, write.epoch);
        let sequence = write.sequence.min((1 << SEQUENCE_BITS) - 1);
        FencingToken {
            epoch: (stamp_ms / 1000) as u32,
            sequence: (stamp_ms % 1000) << SEQUENCE_BITS | sequence,
        }
    }
}

/// Returns a time for a dated epoch that is later than that of each earlier epoch, and does not run ahead of the clock.
///
/// The number of the epoch cannot serve: it grows by a whole second at each opening, so a second restore could get a
/// lower number than the first restored store has reached. The number still bounds the time, so that a clock that is
/// ahead at a later opening has no effect.
fn stamp_ms(history: &History, number: u32) -> u64 {
    let dated =
        history.epochs.iter().filter(|epoch| (DATED_EPOCH_MIN..=number).contains(&epoch.number));
    dated.fold(u64::from(DATED_EPOCH_MIN) * 1000, |before_ms, epoch| {
        epoch.time_ms.min(u64::from(epoch.number) * 1000 + 999).max(before_ms + 1)
    })
}
