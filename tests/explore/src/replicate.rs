//! Replication of real stores: a leader and three followers on simulated disks, over a simulated network, from one
//! seed.
//!
//! Each shard of a follower must always be a prefix of its leader's history. After the last fault, all stores must
//! become equal.

mod cut_change;
mod first_copy;
mod heal;
mod lagging;
mod large_copy;
mod ledger;
pub(crate) mod link;
mod long_link;
pub(crate) mod machine;
mod pipe;
mod roles;
mod truth;
mod world;
mod writer;
mod writer_large;

use crate::tables::Tables;
pub use cut_change::cut_changes;
pub use first_copy::first_copies;
pub use lagging::lagging;
pub use large_copy::large_copies;
pub use long_link::long_links;
use std::panic::{AssertUnwindSafe, catch_unwind};
pub use world::Counts;
use world::World;

/// Number of last events to report with a violation.
const EVENTS: usize = 16;

/// Results of an exploration.
#[derive(Debug, Default)]
pub struct Tally {
    /// Number of simulations.
    pub worlds: u64,
    /// Counters of events.
    pub counts: Counts,
    /// Hash of all events.
    pub trace: u64,
    /// The first violation.
    pub violation: Option<String>,
}

/// Runs a simulation for each of `seeds` seeds from `first` on.
#[must_use]
pub fn run(seeds: u64, first: u64, large: bool) -> Tally {
    let tables = if large { Tables::Large } else { Tables::Cask };
    let mut tally = Tally::default();
    for seed in first..first + seeds {
        tally.worlds += 1;
        let lived = catch_unwind(AssertUnwindSafe(|| live(seed, tables, &mut tally)));
        if let Err(what) = lived.unwrap_or_else(|_| Err("a panic".to_owned())) {
            tally.violation = Some(format!("seed {seed}: {what}"));
            break;
        }
    }
    tally
}

fn live(seed: u64, tables: Tables, tally: &mut Tally) -> Result<(), String> {
    let mut world = World::new(seed, tables)?;
    let lived = (0..300)
        .try_for_each(|_| {
            (0..8).try_for_each(|_| world.tick())?;
            world.happen()
        })
        .and_then(|()| world.heal());
    tally.counts.add(&world.counts);
    tally.trace = tally.trace.rotate_left(9) ^ world.trace;
    let last = world.events.split_off(world.events.len().saturating_sub(EVENTS));
    lived.map_err(|what| format!("{what}\n  before that:\n    {}", last.join("\n    ")))
}
