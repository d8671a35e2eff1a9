//! A running merge. It advances in steps under the upkeep lock, and releases the lock between them. In a store with
//! threads, the steps that copy records are usually [lent](super::loan) to another thread.
//!
//! A step copies a mebibyte, or one larger flush. Between steps the shard's thread does the work that writers need: segments, flushes,
//! room in fixed tables, expiry, and a checkpoint that is due. After a checkpoint the merge continues for at least as
//! long as the checkpoint took. Records that leave the log during a merge are newer than all of its inputs, and its
//! commit adds its outputs to the current list of data files.

use crate::merge::loan::Loan;
use slotcask_cask::{Keydir, Merge, Merged, MovesRead};
use slotcask_format::history::History;
use slotcask_format::manifest::DataFileState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Maximum lag behind its schedule that a rate-limited merge makes up for, not counting time spent
/// in checkpoints.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Maximum time per checkpoint that a rate-limited merge makes up for. The limit applies if the
/// machine slept during the checkpoint.
const CHECKPOINT_CATCH_UP: Duration = Duration::from_secs(60);

/// A running merge of data files.
#[derive(Debug)]
pub struct MergeJob {
    /// Distinguishes merges of the same shard.
    pub number: u64,
    /// Progress of the merge.
    pub stage: Stage,
    /// The files to merge.
    pub inputs: Vec<DataFileState>,
    /// The dead bytes for which the shard chose them; 0 in a merge for another reason.
    pub gain: u64,
    /// The tables as the merge sees them.
    pub seen: MergeView,
    /// When the merge began.
    pub started: Duration,
    /// When a rate-limited merge may continue.
    pub due: Due,
    /// The disk is full: the inputs provide the reserved space for the next merge.
    pub full: bool,
    /// Whether the thread that began the merge advances it, instead of the shard's thread.
    pub driven: bool,
    /// No checkpoint may begin before this time: the merge runs at least as long as the last checkpoint took.
    pub checkpoint_from: Duration,
}

impl MergeJob {
    /// The part of `gain` that lies in the input read so far.
    pub(super) fn freed(&self) -> u64 {
        let size: u64 = self.inputs.iter().map(|file| file.end).sum();
        let read = match &self.stage {
            Stage::Copying(merge) => merge.bytes_read(),
            Stage::Lent(loan) => loan.bytes_read(),
            Stage::Telling(..) | Stage::Ended => size,
        };
        (u128::from(self.gain) * u128::from(read) / u128::from(size.max(1))) as u64
    }
}

/// The stage of a merge.
#[derive(Debug)]
pub enum Stage {
    /// Copying records.
    Copying(Box<Merge>),
    /// Another thread is copying records.
    Lent(Loan),
    /// Committed; updating the keydirs with the new locations.
    Telling(Box<Merged>, MovesRead),
    /// Complete.
    Ended,
}

/// The tables of a shard at the start of the merge. The keydir of a table that was cleared or dropped since is empty.
#[derive(Debug, Clone)]
pub struct MergeView {
    /// Keydirs of cask tables, with the sequence up to which their records are void.
    pub keydirs: BTreeMap<u32, (Arc<Keydir>, u64)>,
    /// The tables with compression.
    pub compressed: BTreeSet<u32>,
    /// The epochs of the store.
    pub history: History,
}

/// The schedule of a rate-limited merge.
#[derive(Debug, Clone, Copy)]
pub struct Due {
    /// The time at which the work done so far was scheduled to finish.
    pub at: Duration,
    /// Time lost to checkpoints that the merge has not yet made up for.
    pub kept: Duration,
}

impl Due {
    /// Advances the schedule after `bytes` were processed at `now`. `rate` is in bytes per second.
    /// The merge makes up for at most [`CATCH_UP`] of idle time plus the time lost to checkpoints,
    /// so it does not burst after the machine has slept.
    pub(crate) fn note_done(&mut self, now: Duration, bytes: u64, rate: u64) {
        let takes =
            Duration::try_from_secs_f64(bytes as f64 / rate as f64).unwrap_or(Duration::MAX);
        let from = now.saturating_sub(CATCH_UP + self.kept);
        self.at = self.at.max(from).saturating_add(takes);
        self.kept = self.kept.min(now.saturating_sub(self.at));
    }

    /// Records the duration of a checkpoint.
    pub(crate) fn note_checkpoint(&mut self, took: Duration) {
        self.kept = self.kept.saturating_add(took.min(CHECKPOINT_CATCH_UP));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_keeps_to_its_rate_and_makes_up_for_a_second_at_most() {
        let (rate, second) = (1 << 20, Duration::from_secs);
        let mut due = Due { at: second(10), kept: Duration::ZERO };
        due.note_done(second(10), 3 << 20, rate);
        assert_eq!(due.at, second(13));
        // The merge makes up for a delay of half a second.
        let mut late = due;
        late.note_done(second(13) + Duration::from_millis(500), 1 << 20, rate);
        assert_eq!(late.at, second(14));
        // The machine slept for an hour.
        let mut slept = due;
        slept.note_done(second(3613), 2 << 20, rate);
        assert_eq!(slept.at, second(3614));
        due.note_done(second(13), u64::MAX, 1);
        assert_eq!(due.at, Duration::MAX);
    }

    #[test]
    fn a_merge_makes_up_for_all_of_a_checkpoint() {
        let (rate, second) = (1 << 20, Duration::from_secs);
        let mut due = Due { at: second(10), kept: Duration::ZERO };
        due.note_checkpoint(second(8));
        // The work of eight seconds, done at once in small parts.
        for part in 0..64 {
            due.note_done(second(18) + Duration::from_millis(part), 128 << 10, rate);
        }
        assert_eq!(due.at, second(18));
        // The same delay does not count twice.
        due.note_done(second(30), 1 << 20, rate);
        assert!(due.at < second(31), "{due:?}");
        // The machine slept during a checkpoint, of which only a minute counts.
        due.note_checkpoint(second(3600));
        due.note_done(second(3700), 1 << 20, rate);
        assert!(due.at >= second(3639), "{due:?}");
    }
}
