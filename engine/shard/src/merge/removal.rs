//! Retries the removal of merged data files. Removal can fail, for example, if a slow reader has a file open and there
//! are no descriptors left.

use crate::shard::Shard;
use slotcask_format::manifest::DataFileState;
use std::time::Duration;

/// Interval between retries.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of failures in one round, to limit how long the upkeep lock is held.
const FAILURES_MAX: usize = 64;

impl Shard {
    /// Schedules the removal of a file that the manifest no longer lists.
    pub(super) fn remove_later(&self, file: &DataFileState) {
        let now = self.env.clock.monotonic();
        let mut removals = self.removals.lock();
        if removals.files.is_empty() {
            removals.tried = now;
        }
        removals.files.push_back(*file);
    }

    /// Retries removals, if the last attempt was long enough ago. The caller holds the upkeep lock. Returns whether any
    /// file was removed.
    pub(crate) fn remove_left(&self) -> bool {
        let now = self.env.clock.monotonic();
        {
            let mut removals = self.removals.lock();
            if removals.files.is_empty() || now < removals.tried + INTERVAL {
                return false;
            }
            removals.tried = now;
        }
        self.try_removals(FAILURES_MAX)
    }

    /// Like [`Shard::remove_left`], but retries every file immediately. Called when the shard is
    /// closed.
    pub(crate) fn remove_all_left(&self) {
        self.try_removals(usize::MAX);
    }

    fn try_removals(&self, failures_max: usize) -> bool {
        let (mut done, mut failures) = (false, 0);
        let count = self.removals.lock().files.len();
        for _ in 0..count {
            let Some(file) = self.removals.lock().files.pop_front() else { break };
            match slotcask_cask::remove_data(&self.env, &self.cask_ident(), &file) {
                Ok(()) => done = true,
                Err(error) => {
                    tracing::debug!(%error, "a merged data file still cannot be removed");
                    self.removals.lock().files.push_back(file);
                    failures += 1;
                    if failures >= failures_max {
                        break;
                    }
                }
            }
        }
        done
    }
}
