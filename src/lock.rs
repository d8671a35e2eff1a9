//! Locks: a key that exists while its lock is held.

pub(crate) mod waiting;

use crate::cask::CaskTable;
use crate::conditional;
use crate::either::MapTable;
use crate::lease::{LeasedKey, Leases};
use crate::options::{Durability, WriteOptions};
use crate::pool::Lane;
use crate::store::{Store, writable};
use slotcask_format::LeaseId;
use slotcask_lease::FencingToken;
use slotcask_shard::{Error, Result};
use slotcask_typed::{Work, offload};
use std::time::Duration;
use waiting::{Attempt, try_lock, wait_for_lock};

/// Polling interval of [`Lock::acquire`]. Waiting for leases to end is not enough, because the key may be deleted
/// directly.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The waiters behind the first one compare their timeout with the store's clock this often.
const IN_LINE_MAX: Duration = Duration::from_secs(1);

/// A lock, represented by a key. The holder creates the key, attached to a lease, and must renew the lease within its
/// time to live. A holder that crashes, hangs or is disconnected loses the lock when that time has passed.
///
/// The holder may not notice the loss. To be safe, it sends its [`FencingToken`] with each access to the protected
/// resource, which must refuse tokens lower than the highest one it has seen.
///
/// ```
/// use slotcask::Lock;
/// use std::time::Duration;
/// # let directory = tempfile::tempdir().unwrap();
/// # let store = slotcask::Store::open(directory.path().join("s"))?;
///
/// let lock = Lock::new(&store.cask("locks")?, "backup", Duration::from_secs(10));
/// let held = lock.acquire("host-1", Duration::from_secs(1))?;
/// assert!(lock.try_acquire("host-2")?.is_none());
/// held.keep_alive()?; // again before the 10 seconds have passed
/// held.release()?;
/// # Ok::<(), slotcask::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct Lock {
    table: CaskTable,
    key: Vec<u8>,
    ttl: Duration,
}

impl Lock {
    /// Returns the lock that is represented by `key` in `table`, without acquiring it. A holder must renew the lock
    /// within `ttl`.
    #[must_use]
    pub fn new(table: &CaskTable, key: impl AsRef<[u8]>, ttl: Duration) -> Self {
        Self { table: table.clone(), key: key.as_ref().to_vec(), ttl }
    }

    /// Acquires the lock if it is free; otherwise returns `None`. `holder` becomes the value of the key, for others to
    /// read.
    ///
    /// # Errors
    /// As [`Leases::grant`] and [`CaskTable::put_if_absent_with`].
    pub fn try_acquire(&self, holder: impl AsRef<[u8]>) -> Result<Option<Held>> {
        writable!(self.table, table => Self::new(table, &self.key, self.ttl).try_acquire(holder));
        if self.table.contains(&self.key)? {
            return Ok(None);
        }
        let leases = self.leases();
        let lease = leases.grant(self.ttl)?;
        let options = WriteOptions::new().lease(lease).durability(Durability::Sync);
        let put = conditional::put_if_absent(&self.table, &self.key, holder.as_ref(), &options);
        match put {
            Ok(Some(write)) => {
                let token = self.table.store.token_of(write);
                Ok(Some(Held::new(leases, lease, token)))
            }
            // Another caller was faster, or the write failed. Revoke the lease in both cases: a failed write may still
            // have created the key.
            Ok(None) => leases.revoke_here(lease).map(|()| None),
            Err(error) => {
                let _ = leases.revoke_here(lease);
                Err(error)
            }
        }
    }

    /// Acquires the lock, waiting up to `timeout`. Waiting callers get the lock in no particular order.
    ///
    /// # Errors
    /// [`Error::TimedOut`]; otherwise as [`Lock::try_acquire`].
    pub fn acquire(&self, holder: impl AsRef<[u8]>, timeout: Duration) -> Result<Held> {
        writable!(self.table, table => Self::new(table, &self.key, self.ttl).acquire(holder, timeout));
        let store = &self.table.store;
        let until = store.env.clock.monotonic().saturating_add(timeout);
        let left = || until.saturating_sub(store.env.clock.monotonic());
        // Threads have a line of their own: without background threads, a future ends no leases.
        let waiter = store.pool.waiter(Lane::of((self.table.shared.id, &self.key)));
        loop {
            let gone = store.leases.lessor()?.gone();
            if let Some(held) = self.try_acquire(holder.as_ref())? {
                return Ok(held);
            }
            if left().is_zero() {
                return Err(Error::TimedOut { accepted: false });
            }
            if !waiter.must_watch() {
                while !waiter.wait_turn(left().min(IN_LINE_MAX)) && !left().is_zero() {}
            } else if store.leases.expire(usize::MAX)? == 0 {
                store.leases.lessor()?.wait_gone(gone, left().min(LOOK_EVERY));
            }
        }
    }

    /// As [`Lock::acquire`], as a future for any executor. Its wait occupies no thread, and a dropped future leaves the lock
    /// to others. With `background(false)`, the wait needs calls of [`Store::poll`].
    ///
    /// # Errors
    /// As [`Lock::acquire`], and the errors of watches.
    pub async fn acquire_async(&self, holder: impl AsRef<[u8]>, timeout: Duration) -> Result<Held> {
        let (lock, holder) = (self.clone(), holder.as_ref().to_vec());
        let attempt = move |_| Ok(lock.try_acquire(&holder)?.map_or(Attempt::Lost, Attempt::Won));
        wait_for_lock(&MapTable::Cask(self.table.clone()), &self.key, self.ttl, timeout, attempt)
            .await
    }

    /// As [`Lock::try_acquire`], as a future for any executor. A dropped future leaves the lock to others.
    ///
    /// # Errors
    /// As [`Lock::try_acquire`].
    pub async fn try_acquire_async(&self, holder: impl AsRef<[u8]>) -> Result<Option<Held>> {
        let (lock, holder) = (self.clone(), holder.as_ref().to_vec());
        try_lock(&MapTable::Cask(self.table.clone()), self.ttl, move || lock.try_acquire(&holder))
            .await
    }

    /// As [`Lock::holder`], as a future for any executor.
    ///
    /// # Errors
    /// As [`Lock::holder`].
    pub async fn holder_async(&self) -> Result<Option<Vec<u8>>> {
        self.table.as_map().get_async(&self.key).await
    }

    /// Returns the `holder` that was passed to [`Lock::acquire`], or `None` if the lock is free.
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn holder(&self) -> Result<Option<Vec<u8>>> {
        self.table.get(&self.key)
    }

    fn leases(&self) -> Leases {
        let key = || LeasedKey { table: self.table.name().to_owned(), key: self.key.clone() };
        let evictable = self.table.is_cache().then(key);
        Leases { store: Store { inner: self.table.store.clone() }, evictable }
    }
}

/// The leases behind a [`Held`]: those of a store, or those of a cluster.
pub trait LockLeases {
    /// Error of a renewal or a release.
    type Error;

    /// Renews a lease, and returns its time to live.
    fn renew(&self, lease: LeaseId) -> std::result::Result<Duration, Self::Error>;

    /// Ends a lease.
    fn release(&self, lease: LeaseId) -> std::result::Result<(), Self::Error>;

    /// Ends the lease of a dropped lock without a long wait, and logs a failure.
    fn abandon(&self, lease: LeaseId);
}

/// Leases with threads for the futures of a [`Held`].
pub trait AsyncLeases: LockLeases<Error: Send> + Clone + Send + Sync + 'static {
    /// Runs `work` on another thread.
    fn spawn(&self, work: Work) -> std::result::Result<(), Self::Error>;
}

/// An acquired lock. Dropping it releases the lock.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct Held<L: LockLeases = Leases> {
    leases: L,
    lease: LeaseId,
    token: FencingToken,
    is_released: bool,
}

impl<L: LockLeases> Held<L> {
    /// Guards the lock whose key is attached to `lease`.
    #[doc(hidden)]
    pub const fn new(leases: L, lease: LeaseId, token: FencingToken) -> Self {
        Self { leases, lease, token, is_released: false }
    }

    /// The token to send with each access to the protected resource.
    #[must_use]
    pub const fn token(&self) -> FencingToken {
        self.token
    }

    /// The lease of the lock. Other keys that are attached to it are removed when the lock is released or lost.
    #[must_use]
    pub const fn lease(&self) -> LeaseId {
        self.lease
    }

    /// Renews the lock for its whole time to live, and returns that time.
    ///
    /// # Errors
    /// [`Error::NoSuchLease`]: the lock is lost, and another holder may have it.
    pub fn keep_alive(&self) -> std::result::Result<Duration, L::Error> {
        self.leases.renew(self.lease)
    }

    /// Releases the lock. The lock is free when this returns.
    ///
    /// # Errors
    /// The errors of [`Leases::revoke`]. [`Error::NoSuchLease`] means that the lock was already lost.
    pub fn release(mut self) -> std::result::Result<(), L::Error> {
        self.is_released = true;
        self.leases.release(self.lease)
    }
}

impl<L: AsyncLeases> Held<L> {
    /// As [`Held::keep_alive`], as a future for any executor.
    ///
    /// # Errors
    /// As [`Held::keep_alive`].
    pub async fn keep_alive_async(&self) -> std::result::Result<Duration, L::Error> {
        let (leases, lease) = (self.leases.clone(), self.lease);
        offload(|work| self.leases.spawn(work), move || leases.renew(lease)).await
    }

    /// As [`Held::release`], as a future for any executor. Prefer it to a drop, which blocks the executor's thread. The
    /// lock is also released if the future is dropped.
    ///
    /// ```
    /// async fn back_up(lock: &slotcask::Lock) -> slotcask::Result<()> {
    ///     let Some(held) = lock.try_acquire_async("host-1").await? else { return Ok(()) };
    ///     held.keep_alive_async().await?;
    ///     held.release_async().await
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`Held::release`].
    pub async fn release_async(self) -> std::result::Result<(), L::Error> {
        let leases = self.leases.clone();
        offload(|work| leases.spawn(work), move || self.release()).await
    }
}

impl<L: LockLeases> Drop for Held<L> {
    fn drop(&mut self) {
        if !self.is_released {
            self.leases.abandon(self.lease);
        }
    }
}

impl LockLeases for Leases {
    type Error = Error;

    fn renew(&self, lease: LeaseId) -> Result<Duration> {
        match &self.evictable {
            Some(key) if !self.keys(lease)?.contains(key) => Err(Error::NoSuchLease { id: lease }),
            _ => self.keep_alive(lease),
        }
    }

    fn release(&self, lease: LeaseId) -> Result<()> {
        self.revoke(lease)
    }

    fn abandon(&self, lease: LeaseId) {
        // No caller learns the result, so waiting for followers would only delay the drop.
        match self.revoke_here(lease) {
            Ok(()) | Err(Error::NoSuchLease { .. } | Error::Closed | Error::Forked) => {}
            Err(error) => {
                tracing::warn!(%error, "could not release a lock; its lease has ended, and the store removes the key later")
            }
        }
    }
}

impl AsyncLeases for Leases {
    fn spawn(&self, work: Work) -> Result<()> {
        self.store.inner.spawn(work)
    }
}
