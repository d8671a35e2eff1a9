//! Limits the age of reads after `READONLY`, on a member that speaks the protocol of Redis Cluster.
//!
//! Some cluster clients send `READONLY` to all nodes, and leave a node only after an error. So a follower reads alone only
//! while it holds a lease, which a linearizable read renews. Heartbeats would not do: they also reach a follower that lags,
//! and one whose leader has lost its majority. A leader gets no lease.

use crate::commands::Command;
use crate::commands::command::{Flags, Route};
use crate::server::Server;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A lease lasts for this time from the start of its renewal.
pub const LEASE_MS: u64 = 3000;
/// Interval of renewals while clients read.
const RENEW_EVERY_MS: u64 = 250;

/// The end of the lease, and the time of its next renewal, in milliseconds since the server started.
#[derive(Debug, Default)]
pub struct Lease {
    until_ms: Arc<AtomicU64>,
    due_ms: AtomicU64,
}

impl Server {
    /// Returns whether this member may run a read after `READONLY` without its leader.
    pub(super) fn may_read_alone(&self, command: &Command) -> bool {
        let Some(cluster) = self.cluster.as_ref().filter(|_| self.keyspace.has_hash_slots()) else {
            return true;
        };
        let (lease, now_ms) = (&self.lease, self.clients.uptime().as_millis() as u64);
        let renew = |due_ms| (due_ms <= now_ms).then_some(now_ms + RENEW_EVERY_MS);
        if lease.due_ms.try_update(Relaxed, Relaxed, renew).is_ok() {
            if cluster.leads_in().is_some() {
                lease.until_ms.store(0, Relaxed);
            } else {
                let (read, until_ms) = (cluster.read(), Arc::clone(&lease.until_ms));
                let extend = move |_| until_ms.fetch_max(now_ms + LEASE_MS, Relaxed);
                tokio::spawn(async { read.await.map(extend) });
            }
        }
        // A cursor or a wait could outlast the lease, and cannot move to another member.
        let is_brief = command.route != Route::Leader && !command.flags.contains(Flags::BLOCKING);
        is_brief && now_ms < lease.until_ms.load(Relaxed)
    }
}
