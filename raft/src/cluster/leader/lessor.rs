//! Leases on the leader. Grants, attached keys and revocations are stored as replicated rows. Renewals exist only in
//! the leader's memory, so each new term resets every lease to its full time to live.
//!
//! | key in the cluster's own table | value |
//! | --- | --- |
//! | `l`, lease | its time to live, and the size of the writes that remove its keys |
//! | `k`, lease, hash of table and key | table and key |
//! | `h`, hash of table and key | lease |

use crate::cluster::leader::overlay::{OWN, Rows, WRITE_REST};
use crate::cluster::wire::request::{Hasher, Refusal};
use crate::consensus::wire::Wire;
use slotcask::{Lease, LeaseId, Store, WriteOptions};
use slotcask_format::field::{Field, Protocol};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum size of the writes that delete the keys of one lease. They must fit into a single entry.
const ATTACHED_SIZE_MAX: u64 = 16 << 20;

type Result<T> = std::result::Result<T, Refusal>;

/// The deadlines of all leases in one term.
#[derive(Debug)]
pub(crate) struct Lessor {
    began: Instant,
    /// Time to live and deadline of each lease. Deadlines are relative to `began`.
    leases: BTreeMap<LeaseId, (Duration, Duration)>,
    ends: BTreeSet<(Duration, LeaseId)>,
    /// The entries of `leases` that the running batch has replaced, oldest first.
    replaced: Vec<(LeaseId, Option<(Duration, Duration)>)>,
}

impl Lessor {
    /// Loads the leases of a store, each with its full time to live.
    pub(crate) fn of(store: &Store) -> Result<Self> {
        let (leases, ends, replaced) = Default::default();
        let mut lessor = Self { began: Instant::now(), leases, ends, replaced };
        for (id, ttl) in Rows::new(store).leases()? {
            lessor.replace(id, Some((ttl, lessor.began.elapsed().saturating_add(ttl))));
        }
        Ok(lessor)
    }

    /// Sets a lease to expire `ttl` from now.
    pub(crate) fn start(&mut self, id: LeaseId, ttl: Duration) {
        let end = self.began.elapsed().saturating_add(ttl);
        let old = self.replace(id, Some((ttl, end)));
        self.replaced.push((id, old));
    }

    pub(crate) fn forget(&mut self, id: LeaseId) {
        let old = self.replace(id, None);
        self.replaced.push((id, old));
    }

    /// Keeps the changes of a batch that was applied.
    pub(crate) fn commit(&mut self) {
        self.replaced.clear();
    }

    /// Undoes the changes of a batch that was never proposed.
    pub(crate) fn undo(&mut self) {
        while let Some((id, old)) = self.replaced.pop() {
            self.replace(id, old);
        }
    }

    fn replace(
        &mut self,
        id: LeaseId,
        new: Option<(Duration, Duration)>,
    ) -> Option<(Duration, Duration)> {
        let old = self.leases.remove(&id);
        if let Some((_, end)) = old {
            self.ends.remove(&(end, id));
        }
        if let Some((ttl, end)) = new {
            self.leases.insert(id, (ttl, end));
            self.ends.insert((end, id));
        }
        old
    }

    /// Returns the lease `id`, or all leases if `id` is `None`.
    pub(crate) fn list(&self, id: Option<LeaseId>) -> impl Iterator<Item = Lease> {
        let (now, bound) = (self.began.elapsed(), id.map_or(Bound::Unbounded, Bound::Included));
        let leases = self.leases.range((bound, bound));
        leases.map(move |(&id, &(ttl, end))| Lease { id, ttl, left: end.saturating_sub(now) })
    }

    /// The expired lease with the earliest deadline.
    pub(crate) fn due(&self) -> Option<LeaseId> {
        self.ends.first().filter(|(end, _)| *end <= self.began.elapsed()).map(|(_, id)| *id)
    }
}

fn row_key(kind: u8, id: Option<LeaseId>, hash: &[u8]) -> Vec<u8> {
    let id = id.map(LeaseId::row_key);
    [&[kind][..], id.as_ref().map_or(&[][..], |id| id), hash].concat()
}

fn hash_of(table: &str, key: &[u8]) -> [u8; 16] {
    let mut hasher = Hasher::default();
    hasher.add(table.as_bytes());
    hasher.add(key);
    hasher.finish().to_le_bytes()
}

/// Key of the row that names the lease of a key.
pub(crate) fn lease_key(table: &str, key: &[u8]) -> Vec<u8> {
    row_key(b'h', None, &hash_of(table, key))
}

/// Size of the three writes that remove an attached key.
fn size_of_removal(table: &str, key: &[u8]) -> u64 {
    (3 * WRITE_REST + 64 + table.len() + key.len()) as u64
}

impl Rows<'_> {
    /// Returns the rows of the cluster's internal table whose keys begin with `prefix`.
    fn own_rows(&self, prefix: Vec<u8>) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let last = [&prefix[..], &[u8::MAX; 24]].concat();
        let (span, mut rows) = ((Bound::Included(prefix), Bound::Included(last)), Vec::new());
        self.range(OWN, &span, (false, u64::MAX), |key, value| {
            rows.push((key.into(), value.into()))
        })?;
        Ok(rows)
    }

    fn leases(&self) -> Result<Vec<(LeaseId, Duration)>> {
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let (ttl_ms, _) = Wire::decode::<(u64, u64)>(&value)?;
            Ok((LeaseId::decode(&key[1..])?, Duration::from_millis(ttl_ms)))
        };
        self.own_rows(row_key(b'l', None, &[]))?.into_iter().map(read).collect()
    }

    /// Time to live of a lease, and the size of the writes that remove its keys.
    fn lease(&self, id: LeaseId) -> Result<(u64, u64)> {
        let row = self.get(OWN, &row_key(b'l', Some(id), &[]))?.ok_or(Refusal::NoSuchLease(id))?;
        Ok(Wire::decode(&row)?)
    }

    fn put_lease(&mut self, id: LeaseId, ttl_ms: u64, size: u64) {
        self.set_own(row_key(b'l', Some(id), &[]), Some(Wire::encode(&(ttl_ms, size))));
    }

    pub(crate) fn grant(&mut self, id: LeaseId, ttl_ms: u64) -> Result<()> {
        if self.get(OWN, &row_key(b'l', Some(id), &[]))?.is_some() {
            return Err(Refusal::LeaseExists(id));
        }
        self.put_lease(id, ttl_ms, 0);
        Ok(())
    }

    /// The lease to which a key is attached.
    pub(crate) fn lease_of(&self, table: &str, key: &[u8]) -> Result<Option<LeaseId>> {
        let row = self.get(OWN, &lease_key(table, key))?;
        Ok(row.map(|row| LeaseId::decode(&row)).transpose()?)
    }

    /// Attaches a key to the lease `to`, or detaches the key if `to` is `None`.
    pub(crate) fn attach(&mut self, table: &str, key: &[u8], to: Option<LeaseId>) -> Result<()> {
        let from = self.lease_of(table, key)?;
        if from == to {
            return Ok(());
        }
        let (hash, removal) = (hash_of(table, key), size_of_removal(table, key));
        if let Some(id) = from {
            let (ttl_ms, size) = self.lease(id)?;
            self.put_lease(id, ttl_ms, size.saturating_sub(removal));
            self.set_own(row_key(b'k', Some(id), &hash), None);
        }
        if let Some(id) = to {
            let (ttl_ms, size) = self.lease(id)?;
            let size = size + removal;
            if size > ATTACHED_SIZE_MAX {
                return Err(Refusal::TooLarge { size, max: ATTACHED_SIZE_MAX });
            }
            self.put_lease(id, ttl_ms, size);
            let name = Wire::encode(&(table.to_owned(), key.to_vec()));
            self.set_own(row_key(b'k', Some(id), &hash), Some(name));
        }
        self.set_own(row_key(b'h', None, &hash), to.map(|id| id.row_key().into()));
        Ok(())
    }

    /// Tables and keys that are attached to a lease, sorted.
    pub(crate) fn attached(&self, id: LeaseId) -> Result<BTreeSet<(String, Vec<u8>)>> {
        let rows = self.own_rows(row_key(b'k', Some(id), &[]))?;
        rows.iter().map(|(_, name)| Ok(Wire::decode(name)?)).collect()
    }

    /// The table, key and lease of each attached key whose table is wanted.
    pub(crate) fn leased_in(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<(String, Vec<u8>, LeaseId)>> {
        let mut leased = Vec::new();
        for (id, _) in self.leases()? {
            let keys = self.attached(id)?.into_iter().filter(|(table, _)| is_wanted(table));
            leased.extend(keys.map(|(table, key)| (table, key, id)));
        }
        Ok(leased)
    }

    /// Ends a lease, and removes its keys.
    pub(crate) fn revoke(&mut self, id: LeaseId) -> Result<()> {
        self.lease(id)?;
        let attached = self.attached(id)?;
        for (table, key) in &attached {
            let hash = hash_of(table, key);
            self.set_own(row_key(b'k', Some(id), &hash), None);
            self.set_own(row_key(b'h', None, &hash), None);
        }
        attached.into_iter().for_each(|(table, key)| self.writes.push(table, key, None));
        self.set_own(row_key(b'l', Some(id), &[]), None);
        Ok(())
    }
}

/// Turns the leases of a cluster into those of a plain store, and removes the cluster's own rows.
pub(crate) fn leave(store: &Store) -> Result<()> {
    let rows = Rows::new(store);
    for (id, ttl) in rows.leases()? {
        store.leases().grant_as(id, ttl)?;
        for (table, key) in rows.attached(id)? {
            let table = store.open_cask(&table)?;
            let Some(value) = table.get(&key)? else { continue };
            match table.put_with(&key, value, &WriteOptions::new().lease(id)) {
                // The lease has ended meanwhile.
                Err(slotcask::Error::NoSuchLease { .. }) => drop(table.delete(&key)?),
                put => put?,
            }
        }
    }
    Ok(rows.table(OWN)?.map_or(Ok(()), |_| store.drop_table(OWN))?)
}
