//! Transfers between the accounts of four shards. Every backup, restore and salvage must be a state that the store had.

pub mod bank;
mod crashes;
pub(super) mod directed;
mod restores;

use std::panic::{AssertUnwindSafe, catch_unwind};

/// The coverage of the simulations.
#[derive(Debug, Default, Clone, Copy)]
pub struct Counts {
    /// Simulations that began.
    pub worlds: u64,
    /// Restores to some time.
    pub restores: u64,
    /// Backups under load.
    pub backups: u64,
    /// Promotions after which the archive continued without a gap.
    pub continued: u64,
    /// Crashes that the tools have read.
    pub crashes: u64,
    /// Those between the parts of a wave.
    pub partial_waves: u64,
}

/// Runs the simulations for each of `seeds` seeds from `first` on. Returns what happened, and the first violation.
#[must_use]
pub fn run(seeds: u64, first: u64) -> (Counts, Option<String>) {
    let mut counts = Counts::default();
    let violation = (first..first + seeds).find_map(|seed| {
        counts.worlds += 1;
        let verdict = catch_unwind(AssertUnwindSafe(|| {
            crashes::live(seed, &mut counts)?;
            restores::live(seed, &mut counts)
        }));
        let what = verdict.unwrap_or_else(|_| Err("a panic".into())).err()?;
        Some(format!("seed {seed}: {what}"))
    });
    (counts, violation)
}
