//! A leader and three followers with real stores over a simulated network. `SLOTCASK_SEED=N` runs a single simulation,
//! and `SLOTCASK_SEEDS=N` runs N of them.

use slotcask_explore::copies::Scenario;
use slotcask_explore::replicate;
use slotcask_testing::random::{number_in, seed_count};

/// The first seed and the number of seeds that the environment selects; by default, `count` of them.
fn seeds(count: u64) -> (u64, u64) {
    number_in("SLOTCASK_SEED").map_or((1, seed_count(count)), |seed| (seed, 1))
}

#[test]
fn followers_are_prefixes_of_their_leader_and_converge() {
    let (first, seeds) = seeds(20);
    let tally = replicate::run(seeds, first, false);
    println!("{tally:?}");
    assert_eq!(tally.violation, None);
    assert!(seeds < 20 || tally.counts.loaded > 0, "no load bypassed the log");
}

#[test]
fn copies_are_complete_and_successors_keep_order_and_time() {
    let (first, seeds) = seeds(6);
    let violations: Vec<_> = Scenario::ALL.iter().filter_map(|one| one.run(seeds, first)).collect();
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn one_seed_gives_one_trace() {
    let trace = |seed| replicate::run(1, seed, false).trace;
    assert_eq!(trace(5), trace(5));
    assert_ne!(trace(5), trace(6));
}

/// In this simulation, a follower resumes its first copy after the leader has loaded a new table.
#[test]
fn a_resumed_copy_leaves_newer_large_tables_to_the_log() {
    assert_eq!(Scenario::LargeCopies.run(1, 1), None);
}
