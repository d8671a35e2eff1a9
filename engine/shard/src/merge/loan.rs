//! A thread of its own copies the records of a merge, so that checkpoints and new segments do not wait for it.
//!
//! The shard's thread lends the merge to that thread, and takes it back to commit it under the upkeep lock. Whoever
//! holds the upkeep lock may take it back earlier, to finish or cancel it, and waits for one step at most. The copying
//! thread never takes the upkeep lock.
//!
//! A merge with a rate limit, or on a full disk, is not lent.

use crate::error::{Error, Result};
use crate::merge::ShardView;
use crate::merge::job::{MergeJob, MergeView, Stage};
use crate::shard::Shard;
use parking_lot::{Mutex, MutexGuard};
use slotcask_cask::{LARGE_FROM, Merge};
use slotcask_format::mutants;
use slotcask_io::FreeMemory;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The state of a merge after a step of copying.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Copied {
    /// Records remain.
    Partly,
    /// The merge can be committed.
    Wholly,
    /// The store is being closed, or the shard has failed.
    GivenUp,
}

#[derive(Debug)]
struct Lent {
    merge: Box<Merge>,
    seen: MergeView,
    /// The result of the last step.
    copied: Result<Copied>,
}

/// Holds the merge that is lent. The copying thread locks it during each step.
#[derive(Debug, Default)]
pub struct Desk {
    lent: Mutex<Option<Lent>>,
    /// Progress of the merge, readable during a step.
    bytes_read: AtomicU64,
}

/// The claim to a merge that is lent. Dropping it cancels the merge, and deletes its outputs.
#[derive(Debug)]
pub struct Loan(Arc<Desk>);

impl Loan {
    /// True if the copying thread has nothing more to do.
    pub(crate) fn is_due(&self) -> bool {
        // The copying thread wakes the shard's thread after it has released the lock.
        let lent = self.0.lent.try_lock();
        lent.is_some_and(|lent| !lent.as_ref().is_some_and(Lent::has_more))
    }

    /// Number of bytes that the merge has read.
    pub(super) fn bytes_read(&self) -> u64 {
        self.0.bytes_read.load(Relaxed)
    }

    /// Takes the merge back, with the result of its last step.
    pub(super) fn end(self) -> Option<(Box<Merge>, Result<Copied>)> {
        let Lent { merge, copied, .. } = self.0.lent.lock().take()?;
        Some((merge, copied))
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if !mutants::active("merge_outlives_its_end") {
            self.0.lent.lock().take();
        }
    }
}

impl Lent {
    fn has_more(&self) -> bool {
        matches!(self.copied, Ok(Copied::Partly))
    }
}

impl MergeJob {
    /// True while another thread copies the records.
    pub(crate) fn is_away(&self) -> bool {
        matches!(&self.stage, Stage::Lent(loan) if !loan.is_due())
    }
}

impl Shard {
    /// Runs one step of copying.
    pub(super) fn copy_step(&self, merge: &mut Merge, seen: &MergeView) -> Result<Copied> {
        let more = merge.step(&ShardView { shard: self, seen });
        let more = more.map_err(|error| Error::of_cask(error, self.id()))?;
        self.keep_copies(merge);
        Ok(match (self.gives_up(merge), more) {
            (true, _) => Copied::GivenUp,
            (false, true) => Copied::Partly,
            (false, false) => Copied::Wholly,
        })
    }

    /// Switches a merge to large reads and writes, unless their buffers would be large beside the shard's log, or count
    /// against a memory limit.
    pub(super) fn enlarge_pieces(&self, merge: &mut Merge) {
        if self.log.config().segment_size >= LARGE_FROM && FreeMemory::now().is_none() {
            merge.use_large_pieces(self.huge_pages);
        }
    }

    /// Lends a merge to the copying thread, if it has records to copy and that thread runs.
    pub(crate) fn lend(&self, job: &mut MergeJob) {
        let is_fit = matches!(job.stage, Stage::Copying(_)) && !job.full && !job.driven;
        if !is_fit || self.options.merge_rate.is_some() || !self.copier.start() {
            return;
        }
        let loan = Stage::Lent(Loan(Arc::clone(&self.desk)));
        if let Stage::Copying(mut merge) = std::mem::replace(&mut job.stage, loan) {
            self.enlarge_pieces(&mut merge);
            self.desk.bytes_read.store(merge.bytes_read(), Relaxed);
            let lent = Lent { merge, seen: job.seen.clone(), copied: Ok(Copied::Partly) };
            *self.desk.lent.lock() = Some(lent);
            self.copier.bell.ring();
        }
    }

    /// The job of the copying thread: advances the merge that is lent, until it is complete or taken back.
    pub(crate) fn copy_lent(&self) {
        let mut desk = self.desk.lent.lock();
        while let Some(lent) = desk.as_mut().filter(|lent| lent.has_more()) {
            // If the step panics, the merge must not be continued.
            lent.copied = Ok(Copied::GivenUp);
            lent.copied = self.copy_step(&mut lent.merge, &lent.seen);
            self.desk.bytes_read.store(lent.merge.bytes_read(), Relaxed);
            MutexGuard::bump(&mut desk);
        }
        drop(desk);
        self.bell.ring();
    }
}
