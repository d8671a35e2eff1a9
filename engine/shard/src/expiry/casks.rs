//! Expiry of cask tables. Expired keys are logged by their hashes, many in one record, so no row
//! has to be read. Evicted keys are removed in the same way.

use crate::apply::{Change, EXPIRED, WriteBlocked};
use crate::error::Result;
use crate::expiry::{DUE, EXPIRE_AT_ONCE, Taken};
use crate::shard::Shard;
use slotcask_cask::{KeyHash, KeyPlace, Keydir};
use slotcask_format::mutants;
use slotcask_format::record::{EVICTED, RecordKind};
use std::sync::Arc;

/// Reason to remove keys whose rows were not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemovalCause {
    /// The values have expired.
    Expired,
    /// The table exceeds its cache limits.
    Evicted,
}

impl RemovalCause {
    const fn extension(self) -> &'static [u8] {
        match self {
            Self::Expired => &[],
            Self::Evicted => &EVICTED,
        }
    }

    /// Returns the change that removes `key` for this cause.
    pub(super) const fn change(self, key: &[u8]) -> Change<'_> {
        match self {
            Self::Expired => Change::remove(key, RecordKind::Expire),
            Self::Evicted => Change::evict(key),
        }
    }
}

/// Maximum number of keys in one record. Writers wait some microseconds while these are removed.
const KEYS_PER_RECORD: usize = 128;

impl Shard {
    /// Removes expired keys, up to the limit of a round. The caller holds the upkeep lock.
    pub(crate) fn expire_casks(&self, now: u64) -> Result<Taken> {
        let mut taken = 0;
        while taken < EXPIRE_AT_ONCE {
            let (table, due, keydir) = {
                let mut guard = self.lock();
                let state = guard.state();
                if !state.epoch_open || state.closed {
                    break;
                }
                let Some((table, due)) = state.expiry.take_due(now, KEYS_PER_RECORD) else { break };
                (table, due, state.casks.get(&table).cloned())
            };
            taken += due.len();
            let Some(keydir) = keydir else { continue };
            let removed = self.remove_unread(table, &keydir, &due, RemovalCause::Expired);
            let Err(blocked) = removed else { continue };
            // There is no room in the log. Reads hide the expired values, and the next round or a merge removes them.
            let mut guard = self.lock();
            due.iter().for_each(|place| guard.state().expiry.add(table, DUE, *place));
            return match blocked {
                WriteBlocked::Error(error) => Err(error),
                _ => Ok(Taken::Refused(taken - due.len())),
            };
        }
        Ok(Taken::All(taken))
    }

    /// Removes the keys in `due` and logs the removal. Skips keys that were written again since they were listed.
    /// Returns the number of removed keys.
    pub(crate) fn remove_unread(
        &self,
        table: u32,
        keydir: &Arc<Keydir>,
        due: &[KeyPlace],
        cause: RemovalCause,
    ) -> std::result::Result<usize, WriteBlocked> {
        let named = self.names_expired(table) && !mutants::active("store_expires_by_hash");
        let (mut count, mut unread) = (0, None);
        if named {
            let (removed, rest) = self.remove_named(table, keydir, due, cause)?;
            (count, unread) = (removed, Some(rest));
        }
        let due = unread.as_deref().unwrap_or(due);
        let blindly = mutants::active("expire_blindly");
        let stands = |place: &KeyPlace| {
            keydir.get(place.hash()).is_some_and(|at| place.is_at(at) || blindly)
        };
        // Check without the lock first, so that the second check, under the lock, finds the data in the CPU cache.
        let mut places: Vec<KeyPlace> = due.iter().copied().filter(stands).collect();
        places.sort_unstable_by_key(|place| place.hash());
        places.dedup_by_key(|place| place.hash());
        let mut guard = self.lock();
        let state = guard.state_ref();
        if state.closed || !state.has_cask(table) {
            return Ok(count);
        }
        places.retain(stands);
        if places.is_empty() {
            return Ok(count);
        }
        let hashes: Vec<KeyHash> = places.iter().map(|place| place.hash()).collect();
        guard.remove_hashes((table, keydir), EXPIRED, &hashes, cause.extension())?;
        Ok(count + hashes.len())
    }
}
