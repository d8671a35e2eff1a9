//! The end of a lease on a shard: removes its attached keys and its own row in one batch.
//!
//! Records are read without the shard lock. Under the lock, a key is removed only if the key has not been written since
//! its record was read. Otherwise all records are read again.

use crate::apply::{Row, ShardGuard, WaitPolicy, WriteBlocked};
use crate::context::index_hash;
use crate::error::{Error, Result};
use crate::expiry::leased::Found;
use crate::shard::Shard;
use slotcask_format::record::{RecordKind, record_size};
use slotcask_format::superblock::SHARD_COUNT_MAX;
use slotcask_format::{LeaseId, mutants};

/// Number of attempts to remove all keys at once despite concurrent writes. From this attempt on, each attempt removes
/// the unchanged keys and leaves the changed keys to the next attempt.
const LOOKS: u32 = 8;

/// Result of an attempt under the lock.
enum Removed {
    /// Everything was removed. Contains the sequence of the last record, if there was anything to remove.
    All(Option<u64>),
    /// Some keys remain, or a key was written after its record was read.
    Part,
}

impl Shard {
    /// Removes a lease's attached keys and its own row in one batch. If they do not fit in one flush, several batches
    /// are used and the last one removes the row. The caller must already have stopped writers from attaching keys to
    /// the lease. Returns the sequence that must become durable, if anything was removed.
    ///
    /// # Errors
    /// Fails if a record cannot be read or the log has no room. The call can be retried.
    pub fn remove_leased(&self, lease: LeaseId, kind: RecordKind) -> Result<Option<u64>> {
        let mut looks = 0;
        loop {
            let found = self.leased_records(lease)?;
            looks += 1;
            let (removed, made) = {
                let mut guard = self.lock();
                let removed = self.remove_found(&mut guard, lease, kind, &found, looks < LOOKS);
                (removed, guard.made())
            };
            match removed {
                Ok(Removed::All(sequence)) => return Ok(sequence),
                Ok(Removed::Part) => {}
                Err(blocked) => self.wait(blocked, made, WaitPolicy::Until(None))?,
            }
        }
    }

    fn remove_found(
        &self,
        guard: &mut ShardGuard<'_>,
        lease: LeaseId,
        kind: RecordKind,
        found: &[Found],
        may_look_again: bool,
    ) -> std::result::Result<Removed, WriteBlocked> {
        let state = guard.state();
        if state.closed || !state.epoch_open {
            return Err(if state.closed { Error::Closed } else { Error::WouldBlock }.into());
        }
        // Without a row, no key of this shard was ever attached to the lease.
        let Some(row) = self.lease_row(state, lease) else { return Ok(Removed::All(None)) };
        let blindly = mutants::active("lease_removes_blindly");
        let stands = |found: &&Found| blindly || found.keydir.get(found.hash) == Some(found.at);
        let casks: Vec<&Found> = found.iter().filter(stands).collect();
        let is_whole = casks.len() == found.len();
        if !is_whole && may_look_again {
            return Ok(Removed::Part);
        }
        // Skips tables that were dropped in the meantime, or that the next opening will clear.
        let slots = state.leased_slots(lease);
        let slots = slots.iter().filter(|(at, _)| state.interrupted != at.table);
        fn row_of(found: &Found) -> (Row<'_>, &[u8]) {
            let Found { keydir, hash, key, .. } = found;
            (Row::Cask(key.table, keydir, *hash), &key.key)
        }
        let casks = casks.into_iter().filter(|found| state.has_cask(found.key.table));
        let slots = slots.map(|(at, key)| {
            let hash = index_hash(self.hash_seed, key);
            (Row::slot(*at, hash, lease.deadline_ms()), &key[..])
        });
        let last = (is_whole && !mutants::active("lease_row_stays")).then(|| row_of(&row));
        let mut rows: Vec<_> = casks.map(row_of).chain(slots).chain(last).collect();
        let is_whole = self.cut(&mut rows) && is_whole;
        let sequence = match rows.is_empty() {
            true => None,
            false => Some(guard.remove_all(&rows, kind)?),
        };
        if !is_whole {
            return Ok(Removed::Part);
        }
        let state = guard.state();
        state.slot_expiry.leased.remove(&lease);
        state
            .expiry
            .tables_of(lease)
            .into_iter()
            .for_each(|table| state.expiry.release(lease, table));
        Ok(Removed::All(sequence))
    }

    /// Truncates the list to the keys that fit in one flush. Returns true if all fit.
    fn cut(&self, rows: &mut Vec<(Row<'_>, &[u8])>) -> bool {
        let (all, max) = (rows.len(), self.log.config().wave_len_max(SHARD_COUNT_MAX as usize));
        let mut size = 0;
        let fits = rows.iter().take_while(|(_, key)| {
            size += record_size(0, key.len(), 0);
            size <= max
        });
        let fit = fits.count();
        rows.truncate(fit);
        fit == all
    }
}
