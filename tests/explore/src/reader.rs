//! Log readers during batches, epochs, checkpoints, merges, kept history, kills, power loss and failing syncs. They
//! must get all written records in order, in whole batches, and only records that survive a power loss.

mod large;
mod life;
mod model;

use crate::random::Random;
use life::Life;

/// Number of steps in a workload.
const STEPS: u64 = 400;

/// Results of an exploration.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Number of workloads.
    pub lives: u64,
    /// Number of records that readers got.
    pub records: u64,
    /// Number of times that the next record of a reader had left the log.
    pub gone: u64,
    /// Number of openings.
    pub openings: u64,
    /// The first violation.
    pub violation: Option<String>,
}

/// Runs a workload for each of `lives` seeds from `seed` on.
#[must_use]
pub fn run(lives: u64, seed: u64) -> Tally {
    let mut tally = Tally::default();
    for seed in seed..seed + lives {
        let mut random = Random(seed);
        let lived = Life::begin(seed, &mut random).and_then(|mut life| {
            let lived = (0..STEPS).try_for_each(|_| life.step(&mut random));
            tally.records += life.records;
            tally.gone += life.gone;
            tally.openings += life.openings;
            lived
        });
        tally.lives += 1;
        if let Err(wrong) = lived {
            tally.violation = Some(format!("seed {seed}: {wrong}"));
            break;
        }
    }
    tally
}

/// As [`run`], with a reader of the changes of large tables.
#[must_use]
pub fn run_large(lives: u64, seed: u64) -> Tally {
    let mut tally = Tally::default();
    tally.violation = (seed..seed + lives).find_map(|seed| {
        tally.lives += 1;
        large::live(seed, &mut tally).err().map(|wrong| format!("seed {seed}: {wrong}"))
    });
    tally
}
