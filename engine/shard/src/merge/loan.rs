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
use slotcask_cask::Merge;
use slotcask_format::mutants;
use std::sync::Arc;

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
pub struct Desk(Mutex<Option<Lent>>);

/// The claim to a merge that is lent. Dropping it cancels the merge, and deletes its outputs.
#[derive(Debug)]
pub struct Loan(Arc<Desk>);

impl Loan {
    /// True if the copying thread has nothing more to do.
    pub(crate) fn is_due(&self) -> bool {
        // The copying thread wakes the shard's thread after it has released the lock.
        let lent = self.0.0.try_lock();
        lent.is_some_and(|lent| !lent.as_ref().is_some_and(Lent::has_more))
    }

    /// Takes the merge back, with the result of its last step.
    pub(super) fn end(self) -> Option<(Box<Merge>, Result<Copied>)> {
        let Lent { merge, copied, .. } = self.0.0.lock().take()?;
        Some((merge, copied))
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if !mutants::active("merge_outlives_its_end") {
            self.0.0.lock().take();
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
    /// Copies about a mebibyte of a merge.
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

    /// Lends a merge to the copying thread, if it has records to copy and that thread runs.
    pub(crate) fn lend(&self, job: &mut MergeJob) {
        let is_fit = matches!(job.stage, Stage::Copying(_)) && !job.full && !job.driven;
        if !is_fit || self.options.merge_rate.is_some() || !self.copier.start() {
            return;
        }
        let loan = Stage::Lent(Loan(Arc::clone(&self.desk)));
        if let Stage::Copying(merge) = std::mem::replace(&mut job.stage, loan) {
            let lent = Lent { merge, seen: job.seen.clone(), copied: Ok(Copied::Partly) };
            *self.desk.0.lock() = Some(lent);
            self.copier.bell.ring();
        }
    }

    /// The job of the copying thread: advances the merge that is lent, until it is complete or taken back.
    pub(crate) fn copy_lent(&self) {
        let mut desk = self.desk.0.lock();
        while let Some(lent) = desk.as_mut().filter(|lent| lent.has_more()) {
            // If the step panics, the merge must not be continued.
            lent.copied = Ok(Copied::GivenUp);
            lent.copied = self.copy_step(&mut lent.merge, &lent.seen);
            MutexGuard::bump(&mut desk);
        }
        drop(desk);
        self.bell.ring();
    }
}
