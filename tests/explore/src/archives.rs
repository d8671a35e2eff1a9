//! Archives of stores with several shards, on a back end that loses, delays and repeats requests.
//!
//! The leader is killed, stopped and replaced by a follower, while bases and retention run. Every restore must equal the
//! model at its time, and every time that an archiver has reported must stay restorable until retention takes it.
//! Each seed also runs some [`mishaps`].

mod backend;
pub mod directed;
mod follower;
pub mod mishaps;
mod model;
mod node;
pub mod steps;
pub mod transfers;
mod trial;
mod world;

pub use backend::{Memory, Operation};
pub use node::{Node, Site, Verdict, settings};
use std::panic::{AssertUnwindSafe, catch_unwind};
pub use world::Counts;

/// Runs a simulation for each of `seeds` seeds from `first` on. Returns what happened, and the first violation.
#[must_use]
pub fn run(seeds: u64, first: u64, large: bool) -> (Counts, Option<String>) {
    let mut counts = Counts::default();
    let violation = (first..first + seeds).find_map(|seed| {
        counts.worlds += 1;
        let verdict = catch_unwind(AssertUnwindSafe(|| {
            world::live(seed, large, &mut counts)?;
            if large { Ok(()) } else { mishaps::live(seed) }
        }));
        let what = verdict.unwrap_or_else(|_| Err("a panic".into())).err()?;
        Some(format!("seed {seed}: {what}"))
    });
    (counts, violation)
}
