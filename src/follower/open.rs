//! Opens a follower as a store, whose handles outlive its copies.

use super::health::remedy;
use super::{Follower, FollowerOptions, FollowerState, FollowerStatus};
use crate::options::Options;
use crate::store::{Entry, Gate, Proxy, Stop, Store};
use slotcask_io::{Clock, Env, SystemClock};
use slotcask_replication::secret::Secret;
use slotcask_shard::{Error, Result};
use std::any::Any;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// `open` gives up when the first copy has begun more often.
const ATTEMPTS_MAX: u32 = 3;

impl Options {
    /// Opens the store as a follower of the [`Leader`](crate::Leader) at `address`, a name or address with a port. The
    /// page [`followers`](crate::followers) has examples.
    ///
    /// `open` waits for the first copy. A directory that has a copy opens without the leader. Tables and maps can be
    /// read and watched, also after the follower has made a new copy, or the leader has replaced them. Writes return
    /// [`Error::NotLeader`] until [`Store::promote`]. The leader determines the shards and the segment size.
    #[must_use]
    pub fn leader_addr(mut self, address: impl ToString) -> Self {
        self.leader.address = Some(address.to_string());
        self
    }

    /// The secret of the leader at [`Options::leader_addr`]. Without it, the leader must run on this machine.
    #[must_use]
    pub fn leader_secret(mut self, secret: Secret) -> Self {
        self.leader.secret = Some(secret);
        self
    }

    /// Limits the waits of a store with [`Options::leader_addr`]: of `open` while the first copy makes no progress, of
    /// `map` and similar calls for a table that the leader has yet to create, and of reads while a new copy is opened.
    /// Default: 10 s.
    #[must_use]
    pub const fn leader_timeout(mut self, timeout: Duration) -> Self {
        self.leader.timeout = Some(timeout);
        self
    }

    pub(crate) fn open_follower(mut self, env: Env, path: &Path, leader: String) -> Result<Store> {
        let refuse = |reason: String| Err(Error::Options { option: "leader_addr", reason });
        let excluded = [
            ("read_only", self.read_only),
            ("promote_copy", self.promote),
            ("a cluster", self.is_guarded || self.is_time_driven),
        ];
        if let Some((other, _)) = excluded.into_iter().find(|(_, is_set)| *is_set) {
            return refuse(format!("it excludes {other}; leave one of them out"));
        }
        let has_both = |(host, port): (&str, &str)| {
            !host.is_empty() && !host.contains(['/', ' ']) && port.parse::<u16>().is_ok()
        };
        if !leader.rsplit_once(':').is_some_and(has_both) {
            return refuse(format!("{leader:?} is no host with a port, such as \"10.0.0.1:7379\""));
        }
        if !std::mem::replace(&mut self.create, true) {
            slotcask_directory::look(&env, path)?.store(path)?;
        }
        let timeout = self.leader.timeout.unwrap_or(Duration::from_secs(10));
        let gate = Arc::new(Gate::new(timeout));
        let secret = self.leader.secret.take();
        let options = FollowerOptions { secret, store: self, ..FollowerOptions::new() };
        let follower = Follower::start_in(env, path, leader, options, Some(Arc::clone(&gate)))?;
        let copy = first_copy(&follower, &gate)?;
        Ok(copy.proxy(Proxy { gate, follower: Box::new(follower) }))
    }
}

/// Waits until the follower has a copy, has failed, or makes no progress.
fn first_copy(follower: &Follower, gate: &Gate) -> Result<Store> {
    let clock = SystemClock::new();
    let (mut copied, mut attempts, mut since) = (0, 1, clock.monotonic());
    loop {
        if let Some(copy) = gate.try_pass(Entry::Admitted, |copy| Ok(copy.store.clone())) {
            return copy.map(|inner| Store { inner });
        }
        let FollowerStatus { leader, state, copy, last_error, id, .. } = follower.status();
        let bytes = copy.map_or(copied, |copy| copy.bytes);
        attempts += u32::from(bytes < copied);
        // After its sessions, the follower waits only for its own disk.
        if bytes > copied || bytes > 0 && id.is_none() && last_error.is_none() {
            since = clock.monotonic();
        }
        copied = bytes;
        let is_stalled = attempts > ATTEMPTS_MAX || clock.monotonic() - since > gate.timeout;
        if state == FollowerState::Failed || is_stalled {
            let cause = last_error.as_deref().unwrap_or("the copy makes no progress");
            let reason = format!(
                "no copy came from the leader at {leader}: {cause}. Check the leader, `leader_addr` and `leader_secret`, and open the store again"
            );
            return Err(Error::Replication { reason });
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

impl Stop for Follower {
    fn stop(&self) {
        self.stop();
    }

    fn health(&self) -> crate::health::Health {
        self.health()
    }

    fn check_running(&self) -> Result<()> {
        let FollowerStatus { state: FollowerState::Failed, last_error, is_stuck, .. } =
            self.status()
        else {
            return Ok(());
        };
        let cause = last_error.unwrap_or_default();
        let reason = format!("the follower has failed: {cause}. Next: {}", remedy(is_stuck));
        Err(Error::Replication { reason })
    }
}

impl Store {
    /// The follower of a store that was opened with [`Options::leader_addr`], for its status and lag.
    #[must_use]
    pub fn follower(&self) -> Option<&Follower> {
        (&*self.inner.proxy.as_ref()?.follower as &dyn Any).downcast_ref()
    }

    /// Stops following, and returns the store as a leader's, which accepts writes. Stop the former leader first.
    /// This handle and its tables and maps now read, watch and write the promoted store too.
    ///
    /// Open the directory without `leader_addr` from now on.
    ///
    /// # Errors
    /// As [`Follower::promote`]; [`Error::Options`] if the store was opened without [`Options::leader_addr`].
    pub fn promote(&self) -> Result<Self> {
        if self.inner.using.is_of_parent() {
            return Err(Error::Forked);
        }
        let reason = "the store was opened without it, so there is no follower to promote; \
                      open a copy with `promote_copy(true)`";
        let refusal = || Error::Options { option: "leader_addr", reason: reason.to_owned() };
        self.follower().ok_or_else(refusal)?.promote()
    }
}
