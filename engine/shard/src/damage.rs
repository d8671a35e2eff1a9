//! Damaged records that readers of a shard have found. Each is counted and logged once.

use crate::error::Error;
use parking_lot::Mutex;
use slotcask_cask::Location;
use std::collections::BTreeSet;

/// Maximum numbers of damaged records to remember and to log.
const KNOWN_MAX: usize = 10_000;
const LOGGED_MAX: usize = 100;

/// The locations of the damaged records found on a shard.
#[derive(Debug, Default)]
pub struct Damage(Mutex<BTreeSet<Location>>);

impl Damage {
    /// Returns the number of damaged records found.
    pub(crate) fn count(&self) -> u64 {
        self.0.lock().len() as u64
    }

    /// Records damage at or after `offset` in a file, unless a damaged record in that part of the
    /// file is already known.
    pub(crate) fn note_from(&self, generation: u64, offset: u64, error: &Error) {
        let Some(from) = Location::with_code(generation, offset / 8 * 8, 0) else { return };
        let next = self.0.lock().range(from..).next().copied();
        if next.is_none_or(|next| next.generation() != generation) {
            self.note(from, error);
        }
    }

    /// Notes that the record at `at` is damaged.
    pub(crate) fn note(&self, at: Location, error: &Error) {
        let mut known = self.0.lock();
        if known.len() == KNOWN_MAX || !known.insert(at) {
            return;
        }
        metrics::counter!("slotcask_damaged_records_total").increment(1);
        if known.len() <= LOGGED_MAX {
            tracing::error!(%error, "a stored record is damaged");
        }
        if known.len() == LOGGED_MAX {
            tracing::error!(
                "further damaged records are only counted: `slotcask check` lists them"
            );
        }
    }
}
