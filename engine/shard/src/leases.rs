//! The leases of a running store, and the removal of their keys when they end.
//!
//! When a lease ends, each shard removes the attached keys and the lease's own row in one batch. The lease id can be
//! reused once all of these batches are durable. A background thread ends expired leases. The thread starts at the
//! first grant, or when the opened store already has leases. The thread begins the epoch if no writer has done so.
//! Therefore leases also expire in a store without writes. The lessor's lock is never held during I/O.

use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_format::record::RecordKind;
use slotcask_format::{LeaseId, mutants};
use slotcask_io::Clock;
use slotcask_lease::{Cause, Ended, SharedLessor};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Maximum number of leases to end together. One sync per shard then makes all of their removals durable.
const AT_ONCE: usize = 1024;

/// The leases of a store.
#[derive(Debug)]
pub struct Leases {
    /// The shards of the store. Empty if the store is read-only.
    shards: Vec<Arc<Shard>>,
    clock: Arc<dyn Clock>,
    background: bool,
    lessor: SharedLessor,
    /// The error, if the leases could not be read when the store was opened. Leases then cannot be used, and none
    /// expires.
    unread: OnceLock<Error>,
}

impl Leases {
    /// Creates an empty set of leases.
    pub fn new(shards: &[Arc<Shard>], clock: &Arc<dyn Clock>, background: bool) -> Self {
        let (shards, clock) = (shards.to_vec(), Arc::clone(clock));
        Self { shards, clock, background, lessor: SharedLessor::default(), unread: OnceLock::new() }
    }

    /// Returns the lessor, which tracks the leases and their deadlines.
    ///
    /// # Errors
    /// Returns the original error if the leases could not be read when the store was opened.
    pub fn lessor(&self) -> Result<&SharedLessor> {
        self.unread.get().map_or(Ok(&self.lessor), |error| Err(error.clone()))
    }

    /// The clock for leases. It is monotonic, so setting the wall clock has no effect.
    pub fn now(&self) -> Duration {
        match mutants::active("lease_ends_by_wall_clock") {
            true => Duration::from_millis(self.clock.wall_ms()),
            false => self.clock.monotonic(),
        }
    }

    /// Adds the leases found when the store was opened. Each restarts with its full time to live.
    pub fn take_in(self: &Arc<Self>, found: Result<Vec<(LeaseId, Duration)>>) -> Result<()> {
        match found {
            Ok(leases) => {
                self.lessor.take_in(leases, self.now());
                self.run()
            }
            Err(error) => {
                tracing::error!(%error, "the leases cannot be read: no lease can be used, and none of their keys are removed");
                let _ = self.unread.set(error);
                Ok(())
            }
        }
    }

    /// Starts the thread that ends expired leases, unless the thread is already running or the store uses no threads.
    ///
    /// # Errors
    /// [`Error::NoThread`] if the thread cannot be started.
    pub fn run(self: &Arc<Self>) -> Result<()> {
        if !self.background || !self.lessor.claim() {
            return Ok(());
        }
        let leases = Arc::clone(self);
        let thread = std::thread::Builder::new().name("slotcask-leases".to_owned());
        let started = thread.spawn(move || {
            let _running = leases.lessor.running();
            while leases.lessor.wait_due(|| leases.now()) {
                if let Err(error) = leases.expire(AT_ONCE) {
                    tracing::warn!(%error, "could not remove the keys of expired leases; the store tries again");
                }
            }
        });
        started.map(drop).map_err(|error| {
            drop(self.lessor.running());
            Error::NoThread { what: "the thread that ends leases", cause: error.to_string() }
        })
    }

    /// Ends up to `count` expired leases, and durably removes their keys. Returns the number of ended leases.
    ///
    /// # Errors
    /// Returns the error that prevented the removal. The next call tries again.
    pub fn expire(&self, count: usize) -> Result<usize> {
        self.lessor.expire(count, || self.now(), |ended| self.remove(ended))
    }

    /// Ends a lease now, and durably removes its keys. Returns false if there is no such lease.
    ///
    /// # Errors
    /// Returns the error that prevented the removal. The removal is retried later.
    pub fn revoke(&self, lease: LeaseId) -> Result<bool> {
        self.lessor()?.revoke(lease, || self.now(), |ended| self.remove(ended))
    }

    /// Stops the thread.
    pub fn stop(&self) {
        self.lessor.stop();
    }

    /// Stops the thread without waiting for it.
    pub fn stop_alone(&self) {
        self.lessor.stop_alone();
    }

    fn remove(&self, ended: &[Ended]) -> Result<()> {
        let mut last = vec![None; self.shards.len()];
        for (shard, last) in self.shards.iter().zip(&mut last) {
            for lease in ended {
                let kind = match lease.cause {
                    Cause::Expired => RecordKind::Expire,
                    Cause::Revoked => RecordKind::Delete,
                };
                *last = shard.remove_leased(lease.id, kind)?.or(*last);
            }
        }
        // The id of a lease can be reused only after its removal is durable on all shards.
        for (shard, last) in self.shards.iter().zip(last) {
            last.map_or(Ok(()), |last| shard.wait_durable(last, None))?;
        }
        Ok(())
    }
}
