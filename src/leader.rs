//! Leaders: stores that other machines follow.

mod images;

use crate::copy::ReplicaReader;
use crate::options::Options;
use crate::store::Store;
use crate::store::replicas::{Demand, too_few};
use images::{Counted, Images};
use slotcask_replication::server::{ReplicationServer, ServerOptions};
use slotcask_shard::{Error, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub use images::ImageProgress;
pub use slotcask_replication::position::FollowerId;
pub use slotcask_replication::progress::{FollowerProgress, Replicated, SyncLevel};
pub use slotcask_replication::secret::{Secret, SecretError};

impl Options {
    /// Makes the store wait for `count` followers, from its opening to its close. A call that may write then succeeds
    /// only when they have its result, even if it found nothing to change. Tickets, [`Store::sync`] and `get_durable`
    /// wait too; `Buffered` writes do not. A follower's store has the demand once it is promoted.
    ///
    /// After `timeout`, a write's own timeout or the store's close, a call returns [`Error::NotEnoughReplicas`], and its
    /// write stays. Followers need a [`Leader`], so
    /// start that before the first write.
    ///
    /// ```no_run
    /// use slotcask::{Leader, LeaderOptions, Options};
    /// use std::time::Duration;
    ///
    /// let store = Options::new().sync_replicas(1, Duration::from_secs(5)).open("accounts")?;
    /// let leader = Leader::start(&store, LeaderOptions::new(([127, 0, 0, 1], 7379).into()))?;
    /// store.map::<u64, u64>("balances")?.put(&7, &100)?; // Now on two disks.
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    #[must_use]
    pub const fn sync_replicas(mut self, count: usize, timeout: Duration) -> Self {
        self.sync_replicas = (count, timeout);
        self
    }

    /// What a follower must have done with a write to count for `sync_replicas`. Default: [`SyncLevel::Durable`].
    #[must_use]
    pub const fn sync_level(mut self, level: SyncLevel) -> Self {
        self.sync_level = level;
        self
    }
}

/// Options of a leader.
#[derive(Debug, Clone)]
#[must_use]
pub struct LeaderOptions {
    address: SocketAddr,
    secret: Option<Secret>,
    sync_replicas: Option<(usize, Duration)>,
    client_port: u16,
    connections_max: usize,
}

impl LeaderOptions {
    /// Listens on `address` for followers. With port 0, the system chooses a port.
    pub const fn new(address: SocketAddr) -> Self {
        Self { address, secret: None, sync_replicas: None, client_port: 0, connections_max: 1024 }
    }

    /// The secret shared by leader and followers, which also encrypts their connections. Required if other machines can
    /// connect.
    pub fn secret(mut self, secret: Secret) -> Self {
        self.secret = Some(secret);
        self
    }

    /// Port on which this process serves its own clients. It is reported to followers
    /// ([`crate::FollowerStatus::leader_client_port`]).
    pub const fn client_port(mut self, port: u16) -> Self {
        self.client_port = port;
        self
    }

    /// Maximum number of connections. A follower needs one for each shard, and each takes two descriptors. Default:
    /// 1024.
    pub const fn connections_max(mut self, count: usize) -> Self {
        self.connections_max = count;
        self
    }

    /// As [`Options::sync_replicas`], but only while this leader runs: once it is stopped or dropped, writes succeed
    /// without followers. Tickets, [`Store::sync`] and `get_durable` wait for the leader's disk only.
    pub const fn sync_replicas(mut self, count: usize, timeout: Duration) -> Self {
        self.sync_replicas = Some((count, timeout));
        self
    }
}

/// Serves the followers of a store until it is stopped or dropped. Keeps the store open.
///
/// The store may be a copy ([`crate::Follower::store`]), so that followers can follow a follower. When the copy is
/// replaced, its followers are disconnected, and the new store needs another `Leader`.
///
/// ```no_run
/// use slotcask::{Leader, LeaderOptions, Store};
/// use std::time::Duration;
///
/// let store = Store::open("accounts")?;
/// let leader = Leader::start(&store, LeaderOptions::new(([127, 0, 0, 1], 7379).into()))?;
/// store.map::<u64, u64>("balances")?.put(&7, &100)?;
/// leader.wait_replicas(1, Duration::from_secs(5))?;
/// # Ok::<(), slotcask::Error>(())
/// ```
#[derive(Debug)]
pub struct Leader {
    store: Store,
    server: ReplicationServer,
    images: Images,
    /// The demand of [`LeaderOptions::sync_replicas`].
    demand: Option<Arc<Demand>>,
}

impl Leader {
    /// Starts listening for followers of `store`.
    ///
    /// # Errors
    /// [`Error::Replication`] when the address cannot be used, or other machines could connect without a secret;
    /// [`Error::ReadOnly`].
    pub fn start(store: &Store, options: LeaderOptions) -> Result<Self> {
        store.inner.check_followable()?;
        let mut server = ServerOptions::new(options.address);
        (server.secret, server.client_port) = (options.secret, options.client_port);
        server.connections_max = options.connections_max;
        server.greetings_max = server.greetings_max.min(options.connections_max.div_ceil(2));
        server.progress = Arc::clone(&store.inner.role.replicas.progress);
        let (source, images) = Counted::new(ReplicaReader::new(store)?, store);
        let env = store.inner.outside.clone();
        let server = ReplicationServer::start(env, Arc::new(source), server)
            .map_err(|error| Error::Replication { reason: error.to_string() })?;
        store.inner.role.older_followers.lock().push(server.older_followers());
        let (count, timeout) = options.sync_replicas.unwrap_or_default();
        let demand = store.inner.role.replicas.want(server.progress(), count, timeout);
        Ok(Self { store: store.clone(), server, images, demand })
    }

    /// Returns the address on which the leader listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Returns the progress of each follower by shard, since this leader started.
    #[must_use]
    pub fn followers(&self) -> Vec<FollowerProgress> {
        self.server.progress().list()
    }

    /// Returns the progress of full copies, by shard. A follower gets a full copy when the leader's log cannot bring it
    /// up to date.
    #[must_use]
    pub fn images(&self) -> Vec<ImageProgress> {
        self.images.list()
    }

    /// Returns the remote address of a connected follower, or `None`. The port is the connection's ephemeral port.
    #[must_use]
    pub fn address_of(&self, follower: FollowerId) -> Option<SocketAddr> {
        self.server.address_of(follower)
    }

    /// Returns the address on which a connected follower serves its own clients
    /// ([`crate::FollowerOptions::client_port`]), if it reports one.
    #[must_use]
    pub fn clients_of(&self, follower: FollowerId) -> Option<SocketAddr> {
        self.server.clients_of(follower)
    }

    /// As [`Leader::clients_of`], for all followers that have connected since the last call, also if they have left.
    #[doc(hidden)]
    #[must_use]
    pub fn take_introduced(&self) -> Vec<(FollowerId, SocketAddr)> {
        self.server.take_introduced()
    }

    /// Returns the remote address of a connected follower whose release does not know the Redis server's collections and
    /// databases, if there is one. Such followers are refused once the store has any.
    #[must_use]
    pub fn older_follower(&self) -> Option<SocketAddr> {
        self.server.older_follower()
    }

    /// As [`Leader::older_follower`], for a release that does not know the Redis server's users.
    #[must_use]
    pub fn follower_without_users(&self) -> Option<SocketAddr> {
        self.server.follower_without_users()
    }

    /// The address of a connected follower whose release lacks a required feature.
    #[doc(hidden)]
    #[must_use]
    pub fn follower_without(
        &self,
        feature: &slotcask_format::feature::Feature,
    ) -> Option<SocketAddr> {
        self.server.follower_without(feature)
    }

    /// Returns the time since the last acknowledgement of a follower.
    #[must_use]
    pub fn silence(&self, follower: &FollowerProgress) -> Duration {
        self.store.inner.env.clock.monotonic().saturating_sub(follower.last_seen)
    }

    /// Waits up to `timeout` until `sequence` of `shard` is durable on `count` followers. A [`crate::Ticket`] has both
    /// numbers.
    ///
    /// # Errors
    /// As [`Leader::wait_replicas`].
    pub fn wait_for(
        &self,
        shard: u32,
        sequence: u64,
        count: usize,
        timeout: Duration,
    ) -> Result<()> {
        self.server.progress().wait(shard as u8, sequence, count, timeout).map_err(too_few)
    }

    /// Returns a future that completes when `sequence` of `shard` is durable on `count` connected followers. It needs
    /// no thread, works with any executor, and has no timeout.
    pub fn replicated(&self, shard: u32, sequence: u64, count: usize) -> Replicated {
        self.server.progress().replicated(shard as u8, sequence, count)
    }

    /// Returns the number of connected followers on which all `sequences` are durable. Each entry is a pair of shard
    /// and sequence.
    #[must_use]
    pub fn count_replicas(&self, sequences: &[(u32, u64)]) -> usize {
        self.count_confirming(sequences, SyncLevel::Durable)
    }

    /// As [`Leader::replicated`], for followers that each have all `sequences` at `level`.
    pub fn confirmed(
        &self,
        sequences: &[(u32, u64)],
        count: usize,
        level: SyncLevel,
    ) -> Replicated {
        self.server.progress().confirmed(by_small_shard(sequences), count, level)
    }

    /// As [`Leader::count_replicas`], for any level.
    #[must_use]
    pub fn count_confirming(&self, sequences: &[(u32, u64)], level: SyncLevel) -> usize {
        self.server.progress().count_at(&by_small_shard(sequences), level)
    }

    /// Returns the store's [`Options::sync_level`].
    #[must_use]
    pub fn sync_level(&self) -> SyncLevel {
        self.store.inner.options.sync_level
    }

    /// Waits up to `timeout` until all earlier writes are durable on `count` followers.
    ///
    /// # Errors
    /// [`Error::NotEnoughReplicas`]. The writes stay, and may still reach the followers.
    pub fn wait_replicas(&self, count: usize, timeout: Duration) -> Result<()> {
        self.store.sync_here()?;
        let ends = (0..=u8::MAX)
            .zip(&self.store.inner.shards)
            .map(|(shard, at)| (shard, at.log.durable()));
        let progress = self.server.progress();
        progress
            .wait_all(&Vec::from_iter(ends), count, SyncLevel::Durable, timeout)
            .map_err(too_few)
    }

    /// Stops the leader, and tells the follower `to` to take over ([`crate::Follower::is_to_lead`]).
    ///
    /// Before the call, stop all writes, and wait until `to` has everything ([`Leader::followers`]). Afterwards open
    /// this store as a follower of `to`, with [`crate::FollowerOptions::handed_over_to`], which repeats the message in
    /// case it was lost.
    ///
    /// This call marks the store as a copy, so it accepts no writes when it is opened again. There are never two
    /// leaders, even if this process crashes.
    ///
    /// # Errors
    /// Fails if the store cannot be marked as a copy. The store then remains the leader.
    pub fn hand_over(&self, to: FollowerId) -> Result<()> {
        self.store.inner.mark_as_copy()?;
        self.store.inner.set_heir(to);
        self.stop();
        Ok(())
    }

    /// Ends all sessions, and the demand of [`LeaderOptions::sync_replicas`]. Dropping the leader has the same effect.
    /// The store stays open. If it takes further writes, its followers learn that they lack them.
    pub fn stop(&self) {
        self.demand.iter().for_each(|demand| self.store.inner.role.replicas.forget(demand));
        self.server.stop();
    }
}

/// Converts shard numbers to those of the protocol.
fn by_small_shard(sequences: &[(u32, u64)]) -> Vec<(u8, u64)> {
    sequences.iter().map(|(shard, sequence)| (*shard as u8, *sequence)).collect()
}

impl Drop for Leader {
    fn drop(&mut self) {
        self.stop();
    }
}
