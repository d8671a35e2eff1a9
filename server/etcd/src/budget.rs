//! Limits the memory that the requests of all calls take together. A client needs no login to send them.

use crate::options::EtcdOptions;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// Bytes that all calls share, unless the limit of a single request needs more.
const BUDGET_LEN: usize = 256 << 20;
/// Bytes that each call has of its own, so that small requests pass while large ones exhaust the budget.
const FREE_LEN: usize = 4 << 10;

#[derive(Debug)]
pub(crate) struct Budget(Arc<Semaphore>);

impl Budget {
    pub fn new(options: &EtcdOptions) -> Self {
        Self(Arc::new(Semaphore::new(BUDGET_LEN.max(4 * options.json_max()))))
    }

    /// Returns an empty share.
    pub fn share(&self) -> Share {
        Share { budget: Arc::clone(&self.0), taken: None }
    }
}

/// The part of the budget that one call holds, until it is dropped.
pub(crate) struct Share {
    budget: Arc<Semaphore>,
    taken: Option<OwnedSemaphorePermit>,
}

impl Share {
    /// Makes the share cover at least `len` bytes.
    pub fn raise_to(&mut self, len: usize) -> Result<(), Status> {
        let covered = FREE_LEN + self.taken.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if len <= covered {
            return Ok(());
        }
        let take = |more| Arc::clone(&self.budget).try_acquire_many_owned(more).ok();
        let more = u32::try_from(len - covered).ok().and_then(take);
        let more =
            more.ok_or_else(|| Status::resource_exhausted("etcdserver: too many requests"))?;
        match &mut self.taken {
            Some(taken) => taken.merge(more),
            None => self.taken = Some(more),
        }
        Ok(())
    }

    pub fn release(&mut self) {
        self.taken = None;
    }
}
