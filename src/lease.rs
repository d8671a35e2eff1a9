//! Leases. A holder keeps its lease alive by renewing it. When the lease ends, the attached values are removed.

use crate::cask::{CaskOptions, CaskTable};
use crate::options::{Durability, WriteOptions};
use crate::store::{Store, StoreHandle, forward, promoted};
use slotcask_format::lease::{LeaseRow, lease_table};
use slotcask_format::{LeaseId, mutants};
use slotcask_lease::{Lease, Pin};
use slotcask_shard::{Error, Result};
use std::collections::BTreeMap;
use std::time::Duration;

/// The leases of a store; see [`Store::leases`] and `docs/library/LEASES.md`.
///
/// A lease ends unless it is renewed within its time to live. The values that [`WriteOptions::lease`] attached to the
/// lease are then removed, in one batch per shard. Leases use a monotonic clock, and restart with their full time to
/// live when the store is opened.
///
/// ```
/// use slotcask::WriteOptions;
/// use std::time::Duration;
/// # let directory = tempfile::tempdir().unwrap();
/// # let store = slotcask::Store::open(directory.path().join("s"))?;
///
/// let (leases, hosts) = (store.leases(), store.cask("hosts")?);
/// let lease = leases.grant(Duration::from_secs(10))?;
/// hosts.put_with("host-1", "10.0.0.1", &WriteOptions::new().lease(lease))?;
/// leases.keep_alive(lease)?; // again before the 10 seconds have passed
/// leases.revoke(lease)?;
/// assert_eq!(hosts.get("host-1")?, None);
/// # Ok::<(), slotcask::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct Leases {
    pub(crate) store: Store,
    /// For the holder of a lock in a cache: the lock's key, which may be evicted while its lease lives.
    pub(crate) evictable: Option<LeasedKey>,
}

/// A key that is attached to a lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeasedKey {
    /// Name of its table.
    pub table: String,
    /// The key.
    pub key: Vec<u8>,
}

impl Store {
    /// The leases of this store.
    #[must_use]
    pub fn leases(&self) -> Leases {
        Leases { store: self.clone(), evictable: None }
    }
}

impl Leases {
    /// Grants a lease with a random id. Durable when this returns.
    ///
    /// # Errors
    /// [`Error::Deadline`] when `ttl` is less than a millisecond or too long; otherwise as [`CaskTable::put`].
    pub fn grant(&self, ttl: Duration) -> Result<LeaseId> {
        loop {
            let mut id = [0; 8];
            self.store.inner.env.entropy.fill(&mut id);
            let Some(id) = LeaseId::new(u64::from_le_bytes(id) >> 1) else { continue };
            match self.grant_as(id, ttl) {
                Err(Error::LeaseExists { .. }) => {}
                result => return result.map(|()| id),
            }
        }
    }

    /// As [`Leases::grant`], with the id `id`.
    ///
    /// # Errors
    /// As [`Leases::grant`], and [`Error::LeaseExists`].
    pub fn grant_as(&self, id: LeaseId, ttl: Duration) -> Result<()> {
        promoted!(self.store.inner, store => store.leases().grant_as(id, ttl));
        let inner = &self.store.inner;
        inner.check_writable("grant a lease")?;
        let ttl_ms = u64::try_from(ttl.as_millis()).ok().filter(|ttl_ms| *ttl_ms > 0);
        let refused = || Error::Deadline { deadline_ms: None, now_ms: inner.now_ms() };
        let row = LeaseRow { lease: id, ttl_ms: ttl_ms.ok_or_else(refused)? };
        let shard = inner.home_of(id);
        let options = WriteOptions::new().durability(Durability::Sync);
        let write = || inner.leases_of(shard)?.put_with(id.row_key(), row.value(), &options);
        let ttl = Duration::from_millis(row.ttl_ms);
        match inner.leases.lessor()?.grant(id, ttl, || inner.leases.now(), write)? {
            true => inner.leases.run(),
            false => Err(Error::LeaseExists { id }),
        }
    }

    /// Renews a lease for its whole time to live, and returns that time. Writes nothing to disk.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`] once the lease has ended; [`Error::NotLeader`], [`Error::ReadOnly`], [`Error::Closed`].
    pub fn keep_alive(&self, id: LeaseId) -> Result<Duration> {
        promoted!(self.store.inner, store => store.leases().keep_alive(id));
        let inner = &self.store.inner;
        inner.check_writable("renew a lease")?;
        let renewed = inner.leases.lessor()?.renew(id, inner.leases.now());
        renewed.ok_or(Error::NoSuchLease { id })
    }

    /// Ends a lease and removes the attached values. Durable when this returns.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`], and the errors of [`CaskTable::delete`]. If a delete fails, the lease has still ended,
    /// and the store removes the remaining values later.
    pub fn revoke(&self, id: LeaseId) -> Result<()> {
        promoted!(self.store.inner, store => store.leases().revoke(id));
        self.revoke_here(id)?;
        self.store.inner.await_followers()
    }

    /// As [`Leases::revoke`], without waiting for followers.
    pub(crate) fn revoke_here(&self, id: LeaseId) -> Result<()> {
        promoted!(self.store.inner, store => store.leases().revoke_here(id));
        self.store.inner.check_writable("end a lease")?;
        match self.store.inner.leases.revoke(id)? {
            true => Ok(()),
            false => Err(Error::NoSuchLease { id }),
        }
    }

    /// Returns a lease with its remaining time, or `None` if it has ended or was never granted.
    ///
    /// # Errors
    /// As [`Leases::list`].
    pub fn get(&self, id: LeaseId) -> Result<Option<Lease>> {
        let inner = &self.store.inner;
        if inner.read_only || inner.role.follows() {
            return Ok(self.list()?.into_iter().find(|lease| lease.id == id));
        }
        inner.check_open()?;
        Ok(inner.leases.lessor()?.get(id, inner.leases.now()))
    }

    /// Lists all leases by id. Leases do not expire on followers and read-only stores, so there each lease reports its
    /// full time to live.
    ///
    /// # Errors
    /// [`Error::Closed`]; [`Error::Corrupt`] when the leases cannot be read now, or could not be read at the opening.
    pub fn list(&self) -> Result<Vec<Lease>> {
        forward!(self.store.inner, copy => copy.leases().list());
        let inner = &self.store.inner;
        inner.check_open()?;
        if inner.read_only || inner.role.follows() {
            let found = inner.read_leases()?.into_iter();
            return Ok(found.map(|(id, ttl)| Lease { id, ttl, left: ttl }).collect());
        }
        Ok(inner.leases.lessor()?.list(inner.leases.now()))
    }

    /// Lists the keys that are attached to a lease, sorted. Reads their records.
    ///
    /// # Errors
    /// As [`CaskTable::get`]; [`Error::ReadOnly`] for read-only stores.
    pub fn keys(&self, id: LeaseId) -> Result<Vec<LeasedKey>> {
        forward!(self.store.inner, copy => copy.leases().keys(id));
        let inner = &self.store.inner;
        inner.check_maintained("find what is attached to a lease")?;
        let names: BTreeMap<u32, String> =
            inner.table_infos().into_iter().map(|table| (table.id, table.name)).collect();
        let mut keys = Vec::new();
        for shard in &inner.shards {
            // Dropped tables have no name.
            keys.extend(shard.leased_keys(id)?.into_iter().filter_map(|found| {
                Some(LeasedKey { table: names.get(&found.table)?.clone(), key: found.key })
            }));
        }
        keys.sort_unstable();
        Ok(keys)
    }

    /// Ends up to `count` leases whose time has passed, the oldest first, and returns their number. The store also does
    /// this itself: in a thread, or in [`Store::poll`] with `background(false)`.
    ///
    /// # Errors
    /// Errors of removing the attached values. The next call retries.
    pub fn expire(&self, count: usize) -> Result<usize> {
        promoted!(self.store.inner, store => store.leases().expire(count));
        self.store.inner.check_maintained("end leases")?;
        self.store.inner.leases.expire(count)
    }
}

impl StoreHandle {
    /// If the write has a lease, pins the lease and records it on the shard.
    #[inline]
    pub(crate) fn attach(
        &self,
        options: &WriteOptions,
        shard: impl FnOnce() -> usize,
    ) -> Result<Option<Pin<'_>>> {
        options.lease_id().map(|id| self.attach_to(id, shard())).transpose()
    }

    /// Pins a lease, and records it on the shard.
    #[cold]
    pub(crate) fn attach_to(&self, id: LeaseId, shard: usize) -> Result<Pin<'_>> {
        self.check_writable("write")?;
        let (lessor, now) = (self.leases.lessor()?, self.leases.now());
        let lease = lessor.get(id, now).ok_or(Error::NoSuchLease { id })?;
        let pin = lessor.pin(id, now).ok_or(Error::NoSuchLease { id })?;
        self.note_lease(shard, id, lease.ttl)?;
        Ok(pin)
    }

    /// Records a lease on a shard. The lease's row precedes its values in the shard's log, so neither recovery nor a
    /// follower can see the values without the lease.
    pub(crate) fn note_lease(&self, shard: usize, id: LeaseId, ttl: Duration) -> Result<()> {
        let (rows, key) = (self.leases_of(shard)?, id.row_key());
        let is_known = rows.keydir(shard).get(rows.route(&key).hash).is_some();
        if is_known || mutants::active("lease_unknown_to_shard") {
            return Ok(());
        }
        let row = LeaseRow { lease: id, ttl_ms: ttl.as_millis() as u64 };
        rows.put_with(key, row.value(), &WriteOptions::new().durability(Durability::Buffered))
    }

    /// The shard that records a lease when it is granted.
    pub(crate) fn home_of(&self, id: LeaseId) -> usize {
        id.get() as usize % self.shards.len()
    }

    /// The table with the leases of a shard. Created for its first lease.
    fn leases_of(&self, shard: usize) -> Result<CaskTable> {
        let name = lease_table(shard as u8);
        loop {
            let found = self.names.read().get(&name).cloned();
            if let Some(table) = found {
                return Ok(CaskTable::new(self.clone(), table.into_cask()?));
            }
            let schema = CaskOptions::new().pinned(shard as u8).schema_of_engine(&name)?;
            match self.create(schema) {
                // Another thread created it first.
                Ok(_) | Err(Error::TableExists { .. }) => {}
                Err(error) => return Err(error.refusing("a lease")),
            }
        }
    }

    /// All leases that any shard has recorded, and their time to live.
    pub(crate) fn read_leases(&self) -> Result<BTreeMap<LeaseId, Duration>> {
        let tables: Vec<_> = {
            let names = self.names.read();
            names.values().filter(|table| table.schema.has_leases()).cloned().collect()
        };
        let mut leases = BTreeMap::new();
        for table in tables {
            for row in CaskTable::new(self.clone(), table.into_cask()?).iter() {
                let (key, value) = row?;
                let row = LeaseRow::decode(&key, &value)
                    .map_err(|reason| Error::corrupt(&self.root, 0, reason.to_string()))?;
                leases.insert(row.lease, Duration::from_millis(row.ttl_ms));
            }
        }
        Ok(leases)
    }

    /// Restarts the timers of the leases that were found when the store was opened.
    pub(crate) fn take_in_leases(&self) -> Result<()> {
        let has_leases = self.names.read().values().any(|table| table.schema.has_leases());
        if !has_leases || self.read_only || self.options.keeps_time || self.role.follows() {
            return Ok(());
        }
        // Begin the epoch now, so that leases end even without writes. If the disk is full, they end after the next
        // successful write.
        if let Err(error) = self.begin_epoch() {
            tracing::warn!(%error, "could not begin an epoch; leases expire only after the first successful write");
        }
        self.leases.take_in(self.read_leases().map(|leases| leases.into_iter().collect()))
    }
}
