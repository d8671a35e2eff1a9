//! Simulates Raft clusters with their network, disks and time.
//!
//! Nodes are killed, lose power and restart; messages are lost, duplicated and delayed; nodes are cut off, take
//! snapshots and change the voters, while clients read and write. Answers must be linearizable, acknowledged writes
//! must survive, and all voters must agree soon after the last fault. Links also get slow and distant, and partitions
//! one-way or partial. With even seeds, nodes run the upkeep of real members, which purges their logs.
//!
//! A seed decides the faults, the requests, the election timeouts and the time that the disk takes, so a run repeats
//! exactly. Only the two troubles in which a store hangs use real threads.

mod backlog;
mod batches;
mod client;
mod fault;
mod late_commits;
mod life;
mod machine;
mod network;
mod planted;
mod runtime;
mod troubles;
mod witness;

use life::{Tally, live};
use runtime::simulate;
use slotcask_testing::random::number_in;
use std::ops::Range;
use std::sync::Mutex;

/// The seeds that the environment selects; by default, `count` of them.
fn seeds(count: u64) -> Range<u64> {
    let first = number_in("SLOTCASK_SEED").unwrap_or(1);
    first..first + number_in("SLOTCASK_SEEDS").unwrap_or(count)
}

/// Simulates a life for each seed, and returns their results. Panics if one fails.
fn for_seeds<T>(count: u64, live: impl Fn(u64) -> Result<T, String>) -> Vec<T> {
    let lived = |seed| {
        crate::planted::begin_case();
        live(seed).unwrap_or_else(|what| {
            panic!("SLOTCASK_SEED={seed} SLOTCASK_SEEDS=1 repeats it: {what}")
        })
    };
    seeds(count).map(lived).collect()
}

/// Messages of panics in the tasks of nodes, for the report of a failure. Other tests may add theirs.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

#[test]
fn clusters_are_linearizable_and_heal() {
    let mut all = Tally::default();
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.lock().unwrap().push(info.to_string());
        usual(info);
    }));
    let tallies = for_seeds(6, |seed| simulate(seed, live(seed)));
    tallies.iter().for_each(|tally| all.add(tally));
    let seeds = tallies.len() as u64;
    println!("{seeds} clusters: {all:?}");
    assert!(all.writes > 100 * seeds, "clients got through: {all:?}");
    assert!(all.reads > 0 && all.deaths > 0 && all.power_losses > 0, "{all:?}");
}

#[test]
fn a_seed_gives_the_same_history_twice() {
    for_seeds(2, |seed| {
        let [first, second] = [(); 2].map(|()| simulate(seed, life::history(seed)));
        let (first, second) = (first?, second?);
        let differs = first.iter().zip(&second).find(|(one, other)| one != other);
        differs.map_or(Ok(()), |lines| Err(format!("two runs differ: {lines:#?}")))
    });
}
