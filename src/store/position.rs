//! Positions, by which a reader on one copy of a store waits for the writes made on another.

use super::gate::Entry;
use super::{Store, StoreInner, forward};
use crate::reentry::refuse_in_update;
use slotcask_shard::{Error, Result};
use slotcask_watch::Position;
use std::time::Duration;

const PAUSE_MAX: Duration = Duration::from_millis(50);

impl Store {
    /// Returns the position after all writes that this store has accepted so far. Pass it to [`Store::wait_for`] on a
    /// follower; `to_string` and `parse` carry it to another process. A watch can start from it too.
    ///
    /// # Errors
    /// [`Error::ReadOnly`], [`Error::Closed`], [`Error::Reentered`].
    pub fn position(&self) -> Result<Position> {
        forward!(self.inner, copy => copy.position());
        refuse_in_update()?;
        self.inner.check_open()?;
        self.inner.watches.end()
    }

    /// Waits until reads of this store see all writes up to `position`, which comes from any copy of the store. A
    /// leader sends a write once it is durable.
    ///
    /// # Errors
    /// [`Error::TimedOut`]; [`Error::Diverged`] if a crash or a promotion has lost one of these writes;
    /// [`Error::Replication`] if the follower of a store with `leader_addr` has failed;
    /// [`Error::Options`] for a position of another store; otherwise as [`Store::position`].
    pub fn wait_for(&self, position: &Position, timeout: Duration) -> Result<()> {
        let since = self.inner.pool.now();
        while let Some(pause) = self.inner.pause_before(position, since, timeout)? {
            std::thread::sleep(pause);
        }
        Ok(())
    }

    /// As [`Store::wait_for`], as a future for any executor. It can be dropped at any time.
    ///
    /// # Errors
    /// As [`Store::wait_for`].
    pub async fn wait_for_async(&self, position: &Position, timeout: Duration) -> Result<()> {
        let since = self.inner.pool.now();
        while let Some(pause) = self.inner.pause_before(position, since, timeout)? {
            self.inner.pool.sleep(pause).await?;
        }
        Ok(())
    }
}

impl StoreInner {
    /// Returns `None` if the store has reached `position`, otherwise the time until the next look. Waiters look less
    /// often as time passes, and the threads that apply records do no work for them.
    fn pause_before(
        &self,
        position: &Position,
        since: Duration,
        timeout: Duration,
    ) -> Result<Option<Duration>> {
        if self.has_reached(position)? {
            return Ok(None);
        }
        let waited = self.pool.now().saturating_sub(since);
        // The status takes many locks, so the usual short wait does without it.
        if let Some(proxy) = self.proxy.as_ref().filter(|_| waited >= timeout.min(PAUSE_MAX)) {
            proxy.follower.check_running()?;
        }
        let left = timeout.checked_sub(waited).ok_or(Error::TimedOut { accepted: false })?;
        let pause = (waited / 4).clamp(Duration::from_micros(50), PAUSE_MAX);
        Ok(Some(pause.min(left)))
    }

    fn has_reached(&self, position: &Position) -> Result<bool> {
        if let Some(gate) = self.gate() {
            let copy = gate.try_pass(Entry::New, |copy| Ok(copy.store.local())).transpose()?;
            return copy.map_or(Ok(false), |copy| copy.has_reached(position));
        }
        refuse_in_update()?;
        self.check_open()?;
        // A follower changes the names of its tables after it has logged the change.
        let has_names = || !self.role.follows() || !self.catalogue.is_locked();
        Ok(self.watches.has_reached(position, self.role.follows())? && has_names())
    }
}
