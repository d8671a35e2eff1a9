//! Finds the keys that are attached to a lease. The expiry time field of such a key holds the lease
//! id.
//!
//! The expiry lists may contain keys that have been overwritten. Only a key's current record
//! counts: a later put without the lease detaches the key.

use crate::deadlines::{SlotPlace, stale_from};
use crate::error::Result;
use crate::shard::Shard;
use crate::state::ShardState;
use slotcask_cask::{KeyHash, Keydir, Location};
use slotcask_format::LeaseId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A key that is attached to a lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeasedKey {
    /// Id of the key's table.
    pub table: u32,
    /// The key.
    pub key: Vec<u8>,
}

/// A key of a cask table, and the location from which its record was read.
pub(super) struct Found {
    pub keydir: Arc<Keydir>,
    pub hash: KeyHash,
    pub at: Location,
    pub key: LeasedKey,
}

impl Shard {
    /// All keys that are attached to a lease, in order.
    ///
    /// # Errors
    /// Fails if a record cannot be read.
    pub fn leased_keys(&self, lease: LeaseId) -> Result<Vec<LeasedKey>> {
        let mut keys: Vec<LeasedKey> =
            self.leased_records(lease)?.into_iter().map(|found| found.key).collect();
        let slots = self.lock().state().leased_slots(lease);
        keys.extend(slots.into_iter().map(|(at, key)| LeasedKey { table: at.table, key }));
        keys.sort_unstable();
        Ok(keys)
    }

    /// Finds the keys of cask tables that are attached to a lease, by reading their records.
    pub(super) fn leased_records(&self, lease: LeaseId) -> Result<Vec<Found>> {
        let mut listed = Vec::new();
        {
            let mut guard = self.lock();
            let state = guard.state();
            for table in &state.expiry.tables_of(lease) {
                let places = state.expiry.tables.get(table).and_then(|it| it.leased.get(&lease));
                let (Some(keydir), Some(places)) = (state.casks.get(table), places) else {
                    continue;
                };
                let mut hashes: Vec<KeyHash> = places.iter().map(|place| place.hash()).collect();
                hashes.sort_unstable();
                hashes.dedup();
                listed.push((*table, keydir.clone(), hashes));
            }
        }
        let mut found = Vec::new();
        for (table, keydir, hashes) in listed {
            for hash in hashes {
                found.extend(self.leased_record(lease, table, &keydir, hash)?);
            }
        }
        Ok(found)
    }

    /// Reads the current record for a key hash. Returns the key if it is attached to the lease.
    fn leased_record(
        &self,
        lease: LeaseId,
        table: u32,
        keydir: &Arc<Keydir>,
        hash: KeyHash,
    ) -> Result<Option<Found>> {
        let Some((at, record)) = self.shelf.find((table, keydir), hash)? else {
            return Ok(None);
        };
        let is_attached = record.deadline_ms() == Some(lease.deadline_ms());
        let (keydir, key) = (keydir.clone(), LeasedKey { table, key: record.key().to_vec() });
        Ok(is_attached.then_some(Found { keydir, hash, at, key }))
    }

    /// Returns the row that stores the lease itself on this shard.
    pub(super) fn lease_row(&self, state: &mut ShardState, lease: LeaseId) -> Option<Found> {
        let ShardState { catalogue, casks, due, .. } = state;
        let key = lease.row_key().to_vec();
        let hash = KeyHash::of(self.hash_seed, &key);
        if due.lease_table.is_none_or(|table| !casks.contains_key(&table)) {
            let mut ids =
                catalogue.tables.iter().filter(|(_, it)| it.schema.has_leases()).map(|(id, _)| *id);
            due.lease_table = ids.find(|id| casks.contains_key(id));
        }
        let table = due.lease_table?;
        let keydir = casks.get(&table)?.clone();
        let at = keydir.get(hash)?;
        Some(Found { keydir, hash, at, key: LeasedKey { table, key } })
    }

    /// Removes the entries of overwritten keys from the per-lease lists, once the lists have
    /// doubled. This keeps their memory proportional to the number of attached keys.
    pub(super) fn forget_stale_leased(&self) {
        let leases = {
            let mut guard = self.lock();
            let state = guard.state();
            if state.leased_len() < stale_from(state.leased_kept) {
                return;
            }
            let of_casks = state.expiry.leased.iter().map(|(lease, _)| lease);
            let leases: BTreeSet<LeaseId> =
                of_casks.chain(state.slot_expiry.leased.keys()).copied().collect();
            leases
        };
        for lease in leases {
            // Hold the lock throughout, so that a lease that ends concurrently still finds all of
            // its keys.
            let mut guard = self.lock();
            let state = guard.state();
            let slots: Vec<SlotPlace> =
                state.leased_slots(lease).into_iter().map(|(at, _)| at).collect();
            keep(&mut state.slot_expiry.leased, lease, slots);
            for table in state.expiry.tables_of(lease) {
                let (keydir, deadlines) =
                    (state.casks.get(&table), state.expiry.tables.get(&table));
                let mut places =
                    deadlines.and_then(|it| it.leased.get(&lease)).cloned().unwrap_or_default();
                places.retain(|place| {
                    let at = keydir.and_then(|keydir| keydir.get(place.hash()));
                    at.is_some_and(|at| place.is_at(at))
                });
                places.sort_unstable();
                places.dedup();
                match state.expiry.tables.get_mut(&table) {
                    Some(deadlines) if !places.is_empty() => {
                        keep(&mut deadlines.leased, lease, places)
                    }
                    _ => state.expiry.release(lease, table),
                }
            }
        }
        let mut guard = self.lock();
        let state = guard.state();
        state.leased_kept = state.leased_len();
    }
}

/// Replaces the entries that are listed for a lease.
fn keep<T>(leased: &mut BTreeMap<LeaseId, Vec<T>>, lease: LeaseId, places: Vec<T>) {
    match places.is_empty() {
        true => drop(leased.remove(&lease)),
        false => drop(leased.insert(lease, places)),
    }
}

impl ShardState {
    /// Slots with values that are attached to a lease, with their keys.
    pub(super) fn leased_slots(&self, lease: LeaseId) -> Vec<(SlotPlace, Vec<u8>)> {
        let mut slots = self.slot_expiry.leased.get(&lease).cloned().unwrap_or_default();
        slots.sort_unstable();
        slots.dedup();
        let attached =
            slots.into_iter().filter(|at| self.slot_deadline(*at) == Some(lease.deadline_ms()));
        let with_key = attached.filter_map(|at| {
            let table = self.table_ref(at.table)?;
            let mut key = vec![0; table.schema().key_len as usize];
            table.writer().key_of(at.slot, &mut key);
            Some((at, key))
        });
        with_key.collect()
    }

    /// Number of entries that are listed for leases.
    fn leased_len(&self) -> usize {
        let casks = self.expiry.tables.values().map(|table| table.leased_len());
        self.slot_expiry.leased_len() + casks.sum::<usize>()
    }
}
