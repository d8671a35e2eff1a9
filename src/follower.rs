//! Followers: copies of a store that apply the changes of its leader.
//!
//! A follower has one thread per session, and one that manages its copies. If the leader can no longer continue from
//! the copy, the follower makes a new one in the directory `next`. The old copy can still be read meanwhile. The
//! complete copy is renamed to `install` and replaces the old one (`slotcask_directory::swap`).

pub mod aside;
mod circle;
mod dir;
mod health;
mod loss;
mod meter;
mod open;
mod rejoin;
mod run;
mod siblings;
mod status;

pub use circle::LeaderAnswer;
pub use dir::CopyDir;
pub use loss::PromotionLoss;

use crate::options::Options;
use crate::store::{Gate, Store};
use parking_lot::{Condvar, Mutex};
use run::Shared;
use slotcask_directory::swap::NEXT;
use slotcask_directory::{Found, look};
use slotcask_io::{Env, OsOptions};
use slotcask_replication::client::{ClientOptions, ReplicationClient, ShardStatus};
use slotcask_replication::position::FollowerId;
use slotcask_replication::secret::Secret;
use slotcask_shard::{Error, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Options of a follower.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct FollowerOptions {
    secret: Option<Secret>,
    store: Options,
    drops_old: bool,
    client_port: Option<u16>,
    heir: Option<FollowerId>,
    complete: Option<aside::Complete>,
}

impl FollowerOptions {
    /// The defaults. Without a secret, the leader must run on this machine.
    pub fn new() -> Self {
        Self::default()
    }

    /// The secret of the leader.
    pub fn secret(mut self, secret: Secret) -> Self {
        self.secret = Some(secret);
        self
    }

    /// If a full copy is needed, deletes the old copy first. The disk then needs room for one copy instead of two, but
    /// there is no copy to read or promote until the new one is complete. Records that the leader lacks are still set
    /// aside.
    pub const fn replace_copy(mut self, first: bool) -> Self {
        self.drops_old = first;
        self
    }

    /// Port on which this process serves its own clients. It is reported to the leader ([`crate::Leader::clients_of`]).
    pub const fn client_port(mut self, port: u16) -> Self {
        self.client_port = Some(port);
        self
    }

    /// For a former leader that handed its store over to the follower `heir` ([`crate::Leader::hand_over`]). If `heir`
    /// connects to this copy, this copy tells `heir` to become the leader.
    pub const fn handed_over_to(mut self, heir: FollowerId) -> Self {
        self.heir = Some(heir);
        self
    }

    /// For values that span several rows. When records are set aside, `complete` gets the old copy and the store of
    /// these records, and adds the unchanged rows that they need.
    #[doc(hidden)]
    pub const fn complete_aside(mut self, complete: aside::Complete) -> Self {
        self.complete = Some(complete);
        self
    }

    fn client(&self, leader: String) -> ClientOptions {
        let mut client = ClientOptions::new(leader);
        (client.secret, client.client_port) = (self.secret.clone(), self.client_port);
        client
    }

    /// Options for opening the copy. The shard count, prefix bits and segment size are always taken from the leader.
    pub fn store(mut self, options: Options) -> Self {
        self.store = options;
        self
    }
}

/// State of a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FollowerState {
    /// The follower is copying the leader's whole store. An older copy, if any, can still be read.
    Copying,
    /// All shards are connected to the leader.
    Following,
    /// At least one shard is disconnected and tries to reconnect.
    Connecting,
    /// The leader refuses the follower, or the copy has failed; see [`FollowerStatus::last_error`]. A refused follower
    /// keeps asking, and goes on once the cause is gone.
    Failed,
    /// The follower was stopped.
    Stopped,
}

/// Progress of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerShard {
    /// Last applied sequence.
    pub applied: u64,
    /// Last durable sequence that the leader reported.
    pub leader_end: u64,
    /// Whether the leader has reported its last sequence since the follower started. Until then, the number of missing
    /// records is unknown.
    pub is_end_known: bool,
    /// Whether `leader_end` is up to date: the leader just reported that it has no more records, or has shut down.
    pub is_end_exact: bool,
    /// Whether the leader's last answer was that it has no more records. If the link is slow, the leader may have
    /// written since, and `is_end_exact` is false.
    pub is_confirmed: bool,
    /// Whether the leader is reachable.
    pub connected: bool,
    /// Whether the leader closed the last session itself and has not answered since.
    pub is_closed_by_leader: bool,
    /// Whether `leader_end` is the leader's final sequence: the leader has handed over, or was shut down cleanly in the
    /// last 10 seconds.
    pub is_end_final: bool,
    /// Whether the leader's last message announced a shutdown, no matter how long ago it arrived.
    pub(crate) has_stopped: bool,
    /// Estimated lag in bytes, from the size of recent records.
    pub lag_bytes: u64,
    /// Lag in time: the copy has all writes of the leader that are older than this. It grows while nothing arrives, and
    /// is zero while no record is missing and the leader answers promptly. `None` until it is known.
    pub lag: Option<Duration>,
    /// As `lag`, but never rounded down to zero.
    pub(crate) age: Option<Duration>,
    /// Equal to `lag` or, while `lag` is unknown, to the time since the follower started.
    pub behind: Duration,
    /// Time since the leader last answered.
    pub heard: Option<Duration>,
    /// Number of sessions that ended since the follower started, including failed attempts to connect.
    pub reconnects: u64,
    /// Bytes of records in the copy that is being made, or was made last.
    pub copied_bytes: u64,
}

impl FollowerShard {
    /// Lag in records, by the leader's last report; `None` until it is known.
    #[must_use]
    pub fn missing(&self) -> Option<u64> {
        self.is_end_known.then(|| self.lag_records())
    }

    /// As [`FollowerShard::missing`], but returns 0 while the lag is unknown.
    #[must_use]
    pub const fn lag_records(&self) -> u64 {
        self.leader_end.saturating_sub(self.applied)
    }
}

/// Progress of a new copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyProgress {
    /// Bytes of copied records.
    pub bytes: u64,
    /// Time since the copy began.
    pub elapsed: Duration,
}

/// Status of a follower.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FollowerStatus {
    /// The id under which the leader knows this follower.
    pub id: Option<FollowerId>,
    /// Address of the leader, as given to [`Follower::start`].
    pub leader: String,
    /// Port on which the leader serves its own clients, if it reports one.
    pub leader_client_port: Option<u16>,
    /// State of the follower.
    pub state: FollowerState,
    /// Newest epoch of the copy; 0 for none.
    pub epoch: u32,
    /// Progress of the new copy, in the state [`FollowerState::Copying`].
    pub copy: Option<CopyProgress>,
    /// Progress by shard. Empty until there is a copy or the leader has answered.
    pub shards: Vec<FollowerShard>,
    /// Reason for the end of the last session, or the last local error.
    pub last_error: Option<String>,
    /// Whether the copy cannot be written, usually because the disk is full. The follower retries.
    pub is_stuck: bool,
    /// Whether the disk has no room for the next records of the leader.
    pub is_full: bool,
    /// Reason for the end of the last session, by shard. Kept after the shard has reconnected.
    pub shard_errors: Vec<Option<String>>,
    /// Whether the upstream server has no leader itself: that server either follows this follower, or is a copy that
    /// has not reached a leader since it started.
    pub is_leaderless: bool,
    /// Whether the upstream server is a copy itself.
    pub follows_copy: bool,
    /// Directory of the records that were most recently set aside because the leader lacks them, if any.
    pub aside: Option<PathBuf>,
    /// Each shard is connected, or still waits for the result of its first attempt.
    pub(crate) is_starting: bool,
}

/// Keeps a copy of a leader's store up to date until it is stopped or dropped.
///
/// The copy can be read; writes return [`Error::NotLeader`]. If the leader's log cannot bring the copy up to date, the
/// follower copies the whole store again and replaces the old copy. Older handles then return [`Error::Closed`], and
/// [`Follower::store`] returns the new store. For handles that stay valid, open the store with [`Options::leader_addr`].
///
/// ```no_run
/// use slotcask::{Follower, FollowerOptions};
/// use std::time::Duration;
///
/// let follower = Follower::start("copy", "10.0.0.1:7379", FollowerOptions::new())?;
/// if follower.wait_until_current(Duration::from_secs(60)) {
///     let store = follower.store().expect("the copy is complete");
///     println!("{} tables", store.tables()?.len());
/// }
/// # Ok::<(), slotcask::Error>(())
/// ```
#[derive(Debug)]
pub struct Follower {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Follower {
    /// Follows `leader`, a name or address with a port. The directory `path` must be empty, or contain an earlier copy
    /// or the store of a former leader. That store becomes a copy once the leader has accepted it.
    ///
    /// # Errors
    /// Errors of opening a store; [`Error::Replication`] when `path` holds a leader's store and the server at `leader`
    /// follows that store. An unreachable leader is not an error here; see [`Follower::status`].
    pub fn start(
        path: impl AsRef<Path>,
        leader: impl Into<String>,
        options: FollowerOptions,
    ) -> Result<Self> {
        Self::start_in(options.store.env(), path.as_ref(), leader.into(), options, None)
    }

    fn start_in(
        env: Env,
        path: &Path,
        leader: String,
        options: FollowerOptions,
        gate: Option<Arc<Gate>>,
    ) -> Result<Self> {
        let client = options.client(leader);
        if options.heir.is_none() {
            circle::refuse(&env, path, &client, gate.is_some())?;
        }
        let mut dir = CopyDir::open(env, path, options.store, &client.leader)?;
        dir.gate = gate;
        dir.publish();
        (dir.drops_old, dir.complete) = (options.drops_old, options.complete);
        if let (Some(store), Some(heir)) = (dir.store(), options.heir) {
            store.inner.set_heir(heir);
        }
        let shared = Arc::new(Shared::new(dir, client));
        let own = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("slotcask-follower".to_owned())
            .spawn(move || own.run())
            .map_err(|error| Error::Memory { reason: format!("the follower's thread: {error}") })?;
        Ok(Self { shared, thread: Mutex::new(Some(thread)) })
    }

    /// Returns the copy, or `None` until the first one is complete.
    #[must_use]
    pub fn store(&self) -> Option<Store> {
        self.shared.dir.store()
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> FollowerStatus {
        self.shared.status()
    }

    /// Waits up to `timeout` until the copy has `sequence` of `shard`. Returns false on timeout, or if the follower has
    /// stopped or failed. The [`crate::Ticket`] of a write on the leader has both numbers.
    #[must_use]
    pub fn wait_for(&self, shard: u32, sequence: u64, timeout: Duration) -> bool {
        let has = |status: &FollowerStatus| {
            status.state != FollowerState::Copying
                && status.shards.get(shard as usize).is_some_and(|at| at.applied >= sequence)
        };
        self.wait(timeout, has)
    }

    /// Waits up to `timeout` until the copy has everything that the leader reported as durable. Returns false on
    /// timeout, or if the follower has stopped or failed.
    #[must_use]
    pub fn wait_until_current(&self, timeout: Duration) -> bool {
        self.wait(timeout, |status| {
            let is_current = |at: &FollowerShard| at.connected && at.applied >= at.leader_end;
            status.state == FollowerState::Following && status.shards.iter().all(is_current)
        })
    }

    fn wait(&self, timeout: Duration, is: impl Fn(&FollowerStatus) -> bool) -> bool {
        let clock = &self.shared.dir.env.clock;
        let started = clock.monotonic();
        loop {
            let status = self.status();
            if is(&status) {
                return true;
            }
            let over = matches!(status.state, FollowerState::Failed | FollowerState::Stopped);
            if over || clock.monotonic().saturating_sub(started) >= timeout {
                return false;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Returns whether `path` contains an incomplete first copy. Only a follower can open such a directory, and doing
    /// so resumes the copy.
    #[must_use]
    pub fn is_unfinished(path: impl AsRef<Path>) -> bool {
        let env = Env::system(OsOptions::default());
        let is_begun = env.disk.stat(&path.as_ref().join(NEXT)).is_ok_and(|next| next.is_some());
        let found = look(&env, path.as_ref());
        is_begun && !matches!(found, Ok(Found::Store(..)) | Err(Error::KeyNeeded { .. }))
    }

    /// Returns whether the leader has handed its store over to this follower ([`crate::Leader::hand_over`]). If so,
    /// call [`Follower::promote`].
    #[must_use]
    pub fn is_to_lead(&self) -> bool {
        let session = self.shared.state.lock().session.clone();
        session.is_some_and(|(_, client)| client.status().iter().any(ShardStatus::is_to_lead))
    }

    /// Stops following and promotes the copy: it becomes a leader's store, which accepts writes. Records that never
    /// reached this follower are missing from the promoted store. The former leader can then follow this store.
    ///
    /// To lose less, check [`Follower::promotion_loss`] first, or fetch missing records from other followers with
    /// [`Follower::promote_with`].
    ///
    /// # Errors
    /// Errors of opening a store; [`Error::Replication`] when there is no complete copy yet, in which case the follower
    /// keeps running, or when the copy is already promoted.
    pub fn promote(&self) -> Result<Store> {
        self.shared.dir.check_begun()?;
        self.promote_with(&[], Duration::ZERO)
    }

    /// Stops following and closes the copy, as dropping the follower does. A concurrent second call waits for the
    /// first.
    pub fn stop(&self) {
        let mut thread = self.thread.lock();
        self.shared.stop();
        if let Some(thread) = thread.take() {
            // A thread that panicked has nothing left to stop.
            let _ = thread.join();
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.stop();
    }
}
