//! The options of a single write.

use super::Durability;
use slotcask_format::LeaseId;
use slotcask_format::lease::time_as_deadline;
use slotcask_shard::{Error, Result};
use std::time::Duration;

/// Options of a write.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct WriteOptions {
    pub(crate) durability: Option<Durability>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) vanish: Option<Expiration>,
    /// Keep the expiry time of the previous value.
    pub(crate) keeps_ttl: bool,
}

/// Expiry of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiration {
    /// The value expires this long after the write.
    After(Duration),
    /// The value expires at this time, in milliseconds since 1970.
    At(u64),
    /// The value is removed when this lease ends.
    With(LeaseId),
}

impl WriteOptions {
    /// The defaults: the durability of the store, no timeout, no expiry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Durability of this write.
    #[must_use]
    pub const fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Sets a time to live: the value expires after `ttl`, in whole milliseconds. Reads ignore the value from then on;
    /// its space is reclaimed later. A put without this option stores a value that does not expire. Works for cask
    /// tables, and for fixed tables with [`TableOptions::deadlines`](crate::TableOptions::deadlines).
    ///
    /// ```
    /// use slotcask::WriteOptions;
    /// use std::time::Duration;
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    ///
    /// let sessions = store.cask("sessions")?;
    /// let an_hour = WriteOptions::new().ttl(Duration::from_secs(3600));
    /// sessions.put_with("s1", "ann", &an_hour)?;
    /// assert!(sessions.expiry("s1")?.unwrap().left().is_some());
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// The store records the time with each flush and checkpoint, and its clock never goes back before the recorded
    /// time. An expired value can become visible again only if nothing was flushed since it expired, the power fails,
    /// and the machine's clock is set back.
    #[must_use]
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.vanish = Some(Expiration::After(ttl));
        self
    }

    /// Sets the store's time at which the value expires, in milliseconds since 1970. Take it from an
    /// [`Expiry`](crate::Expiry) or a transaction, or convert a date with [`Store::time_of`](crate::Store::time_of).
    /// Otherwise works like [`WriteOptions::ttl`].
    #[must_use]
    pub const fn deadline_ms(mut self, deadline_ms: u64) -> Self {
        self.vanish = Some(Expiration::At(deadline_ms));
        self
    }

    /// Keeps the expiry time of the previous value; the new value does not expire if the previous one did not. For a
    /// new key, [`WriteOptions::ttl`] or [`WriteOptions::deadline_ms`] apply if they are set too. A put to a cask table
    /// has to read the previous value to find its expiry time. This option replaces an earlier [`WriteOptions::lease`].
    #[must_use]
    pub const fn keep_ttl(mut self) -> Self {
        if let Some(Expiration::With(_)) = self.vanish {
            self.vanish = None;
        }
        self.keeps_ttl = true;
        self
    }

    /// Attaches the value to a lease, so that the value is removed when the lease ends. This option replaces a time to
    /// live, and works for the same tables as [`WriteOptions::ttl`]. The next write to the key detaches the value from
    /// the lease, unless that write uses [`WriteOptions::keep_ttl`]. If the lease has already ended, the write fails
    /// with [`Error::NoSuchLease`].
    #[must_use]
    pub const fn lease(mut self, id: LeaseId) -> Self {
        (self.vanish, self.keeps_ttl) = (Some(Expiration::With(id)), false);
        self
    }

    /// Options for a value that ends as one with this stored expiry time does.
    pub(crate) fn ending(expires_ms: Option<u64>) -> Self {
        let end = |at| LeaseId::of_deadline(at).map_or(Expiration::At(at), Expiration::With);
        Self { vanish: expires_ms.map(end), ..Self::default() }
    }

    /// The lease to attach the value to.
    #[inline]
    pub(crate) const fn lease_id(&self) -> Option<LeaseId> {
        match self.vanish {
            Some(Expiration::With(id)) => Some(id),
            _ => None,
        }
    }

    /// Expiry time of a value that is written now with these options.
    pub(crate) fn vanishes_at(&self, now_ms: impl FnOnce() -> u64) -> Result<Option<u64>> {
        let Some(vanish) = self.vanish else { return Ok(None) };
        let now = now_ms();
        let deadline = match vanish {
            Expiration::With(lease) => return Ok(Some(lease.deadline_ms())),
            Expiration::At(deadline) => Some(deadline),
            Expiration::After(ttl) => u64::try_from(ttl.as_millis())
                .ok()
                .filter(|ttl| *ttl > 0)
                .and_then(|ttl| now.checked_add(ttl)),
        };
        match deadline {
            Some(deadline) if deadline > now && deadline < u64::MAX => {
                Ok(Some(time_as_deadline(deadline)))
            }
            _ => Err(Error::Deadline { deadline_ms: deadline, now_ms: now }),
        }
    }

    /// Returns an error if an option is set that applies only to a whole batch: durability or timeout.
    pub(crate) fn check_for_one_put(&self) -> Result<()> {
        let option = match (self.durability, self.timeout) {
            (None, None) => return Ok(()),
            (Some(_), _) => "durability",
            (None, Some(_)) => "timeout",
        };
        let reason =
            "it applies to a whole batch or transaction; give it to commit_with or transact_with";
        Err(Error::Options { option, reason: reason.to_owned() })
    }

    /// Maximum total time to wait for room in the log and for durability. In a store without threads, the writer may
    /// have to take a checkpoint itself, which the timeout does not interrupt. Nor does it interrupt a step of a merge,
    /// which a writer of a large table begins only with two seconds left.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}
