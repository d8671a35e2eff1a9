//! Waves: transfers and other writes over four shards, in one order. Whatever survives a crash, and whatever a follower
//! shows, must be the state after one of these writes, and must have all acknowledged ones. Money is then conserved, and
//! no write survives without an earlier one.

mod bank;
mod crashes;
mod followers;

use crate::random::Random;
use slotcask::Options;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Result of a check: a description of the violation.
type Outcome<T> = Result<T, String>;

const SHARDS: u32 = 4;

/// Four shards, whose flushes fill after a few writes.
fn tune(options: Options) -> Options {
    options.shards(SHARDS).segment_size(32 << 10).log_size(768 << 10).flush_size(8 << 10)
}

/// Runs `seeds` lives of each kind. Returns the number of judged states, and the first violation.
#[must_use]
pub fn run(first: u64, seeds: u64) -> (u64, Option<String>) {
    type Life = fn(&mut Random) -> Outcome<u64>;
    let lives: [(&str, Life); 5] = [
        ("power losses", crashes::power_losses),
        ("a failing sync", crashes::failing_sync),
        ("followers", followers::follow),
        ("a dropped part of a leader", followers::revive_on_leader),
        ("a dropped part of a follower", followers::revive_on_follower),
    ];
    let mut judged = 0;
    for (seed, (name, life)) in (first..first + seeds).flat_map(|seed| lives.map(|it| (seed, it))) {
        let lived = catch_unwind(AssertUnwindSafe(|| life(&mut Random(seed))));
        match lived.unwrap_or_else(|_| Err("a panic".to_owned())) {
            Ok(states) => judged += states,
            Err(what) => return (judged, Some(format!("{name}, --seed {seed} --seeds 1: {what}"))),
        }
    }
    (judged, None)
}
