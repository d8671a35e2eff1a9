//! The public API for a cluster's leases and locks.

use crate::cluster::embedded::link::{Link, malformed};
use crate::cluster::embedded::table::{ClusterTable, Map};
use crate::cluster::watch::Watch;
use crate::cluster::wire::request::{Refusal, Request};
use crate::consensus::wire::Wire;
use crate::error::{Error, Result};
use slotcask::backing::{Attempt, Backing, Lane, try_lock, wait_for_lock};
use slotcask::driven::{AsyncLeases, LockLeases};
use slotcask::{AsKey, FencingToken, Lease, LeaseId, LeasedKey};
use slotcask_format::bytes::Reader;
use slotcask_format::field::{Field, Protocol};
use slotcask_typed::{AsyncRows, ReadRows, Work, offload};
use std::sync::Arc;
use std::time::Duration;

/// Maximum time between two attempts of [`Lock::acquire`].
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Default timeout of the calls of leases and locks.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum time for an attempt of [`Lock::acquire`], which needs a round of replication. Also the maximum wait for the
/// release of a dropped lock.
const ATTEMPT_TIME: Duration = Duration::from_millis(500);

/// The leases of a cluster; see [`Cluster::leases`](crate::Cluster::leases).
///
/// A lease ends unless it is renewed within its time to live, through any member. The values that
/// [`WriteOptions::lease`](slotcask::WriteOptions::lease) attached to it are then removed together. A new leader resets
/// each lease to its full time to live.
///
/// All methods may return the errors of [`Cluster::transact`](crate::Cluster::transact), and
/// [`slotcask::Error::TimedOut`] after the [timeout](Leases::timeout).
#[derive(Debug, Clone)]
pub struct Leases {
    link: Link,
    timeout: Duration,
}

impl Link {
    fn new_lease(&self) -> LeaseId {
        loop {
            if let Some(id) = LeaseId::new(self.random() >> 1) {
                return id;
            }
        }
    }

    fn ttl_ms(&self, ttl: Duration) -> Result<u64> {
        let ttl_ms = u64::try_from(ttl.as_millis()).ok().filter(|ttl_ms| *ttl_ms > 0);
        let now_ms = self.member.time_ms();
        Ok(ttl_ms.ok_or(slotcask::Error::Deadline { deadline_ms: None, now_ms })?)
    }

    /// Runs a request whose answer is a list.
    fn list<T: Field<Wire>>(&self, request: Request) -> Result<Vec<T>> {
        let body = self.body(request)?;
        let (mut reader, mut items) = (Reader::new(&body), Vec::new());
        while reader.remaining() > 0 {
            items.push(T::read(&mut reader).map_err(malformed)?);
        }
        Ok(items)
    }
}

impl Leases {
    pub(crate) const fn new(link: Link) -> Self {
        Self { link, timeout: TIMEOUT }
    }

    /// Limits the time of each call. Default: 10 seconds. A grant or revocation that times out may still be applied.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The link for one call.
    fn call(&self) -> Link {
        self.link.within(self.timeout)
    }

    /// Grants a lease with a random id.
    ///
    /// # Errors
    /// [`slotcask::Error::Deadline`] if `ttl` is less than a millisecond.
    pub fn grant(&self, ttl: Duration) -> Result<LeaseId> {
        let id = self.link.new_lease();
        self.grant_as(id, ttl).map(|()| id)
    }

    /// As [`Leases::grant`], with the id `id`.
    ///
    /// # Errors
    /// As [`Leases::grant`], and [`slotcask::Error::LeaseExists`].
    pub fn grant_as(&self, id: LeaseId, ttl: Duration) -> Result<()> {
        self.call().body(Request::Grant { lease: id, ttl_ms: self.link.ttl_ms(ttl)? }).map(drop)
    }

    /// Renews a lease for its whole time to live, and returns that time. Measure the time from the start of the call. A
    /// renewal writes nothing, but a majority must confirm the leader.
    ///
    /// # Errors
    /// [`slotcask::Error::NoSuchLease`] once the lease has ended.
    pub fn keep_alive(&self, id: LeaseId) -> Result<Duration> {
        let body = self.call().body(Request::Renew(id))?;
        Duration::decode(&body).map_err(malformed)
    }

    /// Ends a lease, and removes the attached values.
    ///
    /// # Errors
    /// [`slotcask::Error::NoSuchLease`].
    pub fn revoke(&self, id: LeaseId) -> Result<()> {
        self.call().body(Request::Revoke(id)).map(drop)
    }

    /// Returns a lease with its remaining time, or `None` if it has ended or was never granted.
    ///
    /// # Errors
    /// If there is no leader.
    pub fn get(&self, id: LeaseId) -> Result<Option<Lease>> {
        Ok(self.call().list(Request::Leases(Some(id)))?.pop())
    }

    /// Lists all leases by id.
    ///
    /// # Errors
    /// If there is no leader.
    pub fn list(&self) -> Result<Vec<Lease>> {
        self.call().list(Request::Leases(None))
    }

    /// Lists the keys that are attached to a lease, sorted.
    ///
    /// # Errors
    /// If there is no leader.
    pub fn keys(&self, id: LeaseId) -> Result<Vec<LeasedKey>> {
        self.call().list(Request::Keys(id))
    }
}

/// A lock of a cluster, represented by a key that is attached to a lease. As with [`slotcask::Lock`], a holder may lose
/// the lock without noticing, so the holder must send its [`FencingToken`] with each access to the protected resource.
/// The lock survives a change of leader, and tokens keep increasing.
#[derive(Debug, Clone)]
pub struct Lock {
    table: ClusterTable,
    key: Vec<u8>,
    ttl: Duration,
    timeout: Duration,
}

impl Lock {
    /// Returns the lock that `key` represents in a map of [`Cluster::cask`](crate::Cluster::cask). The lock is not
    /// acquired yet. A holder must renew the lock within `ttl`.
    #[must_use]
    pub fn new<Q>(map: &Map<Vec<u8>, Vec<u8>>, key: &Q, ttl: Duration) -> Self
    where
        Q: AsKey<Vec<u8>> + ?Sized,
    {
        Self { table: map.table().clone(), key: key.to_bytes(), ttl, timeout: TIMEOUT }
    }

    /// Limits the time of [`Lock::try_acquire`], [`Lock::holder`], and of the renewal and release of a [`Held`]. Default:
    /// 10 seconds.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Acquires the lock if it is free; otherwise returns `None`. `holder` becomes the value of the key, for others to read.
    ///
    /// # Errors
    /// As [`Leases::grant`]. After [`Error::Consensus`] or a timeout, the attempt may have succeeded. The member then tries
    /// to release the lock; otherwise it stays held until its time to live has passed.
    pub fn try_acquire(&self, holder: impl AsRef<[u8]>) -> Result<Option<Held>> {
        self.attempt(holder.as_ref(), self.timeout)
    }

    fn attempt(&self, holder: &[u8], timeout: Duration) -> Result<Option<Held>> {
        let link = &self.table.link;
        let (lease, ttl_ms) = (link.new_lease(), link.ttl_ms(self.ttl)?);
        let (table, key) = (self.table.name().to_owned(), self.key.clone());
        let request = Request::Lock { table, key, holder: holder.into(), lease, ttl_ms };
        let asked = link.within(timeout).ask(request);
        if let Err(Error::Consensus { .. } | Error::Store(slotcask::Error::TimedOut { .. })) = asked
        {
            // Nobody would renew or release the lock.
            drop(link.within(Duration::ZERO).tell(Request::Revoke(lease)));
        }
        let body = match asked?.0 {
            Err(Refusal::Conflict) => return Ok(None),
            answer => answer?,
        };
        let (term, sequence) = Wire::decode::<(u64, u64)>(&body).map_err(malformed)?;
        let token = FencingToken { epoch: u32::try_from(term).unwrap_or(u32::MAX), sequence };
        let leases = Leases::new(link.clone()).timeout(self.timeout);
        Ok(Some(Held::new(leases, lease, token)))
    }

    /// Acquires the lock, waiting up to `timeout` for it to be free and for the cluster to have a leader. Waiting
    /// callers get the lock in no particular order. An attempt that has begun gets at least half a second, so the call may
    /// return that much later.
    ///
    /// # Errors
    /// [`slotcask::Error::TimedOut`]; otherwise as [`Lock::try_acquire`].
    pub fn acquire(&self, holder: impl AsRef<[u8]>, timeout: Duration) -> Result<Held> {
        let link = &self.table.link;
        let until = link.now().saturating_add(timeout);
        let left = || until.saturating_sub(link.now());
        // Of a member's threads, only the first in line tries again.
        let waiter = self.table.pool().waiter(Lane::of(("threads", self.table.name(), &self.key)));
        loop {
            let watch = Watch::new(Arc::clone(&link.member), self.table.name());
            let mut changes = watch.key(&self.key).start()?;
            if let Attempt::Won(held) = self.attempt_of_waiter(holder.as_ref(), left())? {
                return Ok(held);
            }
            if waiter.must_watch() {
                // The first event is the start of the watch.
                changes.try_next();
                changes.recv_timeout(left().min(LOOK_EVERY));
            } else {
                drop(changes);
                while !waiter.wait_turn(left()) && !left().is_zero() {}
            }
            if left().is_zero() {
                return Err(slotcask::Error::TimedOut { accepted: false }.into());
            }
        }
    }

    /// As [`Lock::acquire`], as a future for any executor. Its wait occupies no thread, and a dropped future leaves the lock
    /// to others.
    ///
    /// # Errors
    /// As [`Lock::acquire`].
    pub async fn acquire_async(&self, holder: impl AsRef<[u8]>, timeout: Duration) -> Result<Held> {
        let (lock, holder) = (self.clone(), holder.as_ref().to_vec());
        let attempt = move |left| lock.attempt_of_waiter(&holder, left);
        wait_for_lock(&self.table, &self.key, self.ttl, timeout, attempt).await
    }

    fn attempt_of_waiter(&self, holder: &[u8], left: Duration) -> Result<Attempt<Held>> {
        match self.attempt(holder, left.max(ATTEMPT_TIME)) {
            Err(Error::NotLeader { .. } | Error::LogFull) => Ok(Attempt::Unanswered),
            held => Ok(held?.map_or(Attempt::Lost, Attempt::Won)),
        }
    }

    /// As [`Lock::try_acquire`], as a future for any executor. A dropped future leaves the lock to others.
    ///
    /// # Errors
    /// As [`Lock::try_acquire`].
    pub async fn try_acquire_async(&self, holder: impl AsRef<[u8]>) -> Result<Option<Held>> {
        let (lock, holder) = (self.clone(), holder.as_ref().to_vec());
        try_lock(&self.table, self.ttl, move || lock.try_acquire(&holder)).await
    }

    /// As [`Lock::holder`], as a future for any executor.
    ///
    /// # Errors
    /// As [`Lock::holder`].
    pub async fn holder_async(&self) -> Result<Option<Vec<u8>>> {
        let lock = self.clone();
        offload(|work| self.table.spawn(work), move || lock.holder()).await
    }

    /// Returns the `holder` that was passed to [`Lock::acquire`], or `None` if the lock is free.
    ///
    /// # Errors
    /// If there is no leader.
    pub fn holder(&self) -> Result<Option<Vec<u8>>> {
        let link = self.table.link.within(self.timeout);
        ClusterTable { link, ..self.table.clone() }.get_with(&self.key, <[u8]>::to_vec)
    }
}

/// An acquired lock. Dropping it releases the lock; after half a second, the release continues in the background.
pub type Held = slotcask::Held<Leases>;

impl LockLeases for Leases {
    type Error = Error;

    fn renew(&self, lease: LeaseId) -> Result<Duration> {
        self.keep_alive(lease)
    }

    fn release(&self, lease: LeaseId) -> Result<()> {
        self.revoke(lease)
    }

    fn abandon(&self, lease: LeaseId) {
        match self.link.within(self.timeout.min(ATTEMPT_TIME)).tell(Request::Revoke(lease)) {
            Ok(_) | Err(Error::Stopped | Error::Store(slotcask::Error::NoSuchLease { .. })) => {}
            Err(error) => {
                tracing::warn!(%error, "a lock is not released yet; at the latest it ends with its lease")
            }
        }
    }
}

impl AsyncLeases for Leases {
    fn spawn(&self, work: Work) -> Result<()> {
        Ok(self.link.member.pool.spawn(work)?)
    }
}
