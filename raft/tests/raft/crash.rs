//! Simulates a power loss at every disk call of a log, and compares the recovered log with a model.
//! `SLOTCASK_RAFT_STATES` sets the number of states, `SLOTCASK_RAFT_SEED` the first seed.

use crate::common::explore::explore_with;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |value| value.parse().expect("a number"))
}

#[test]
pub fn a_log_is_one_of_its_states_after_every_power_loss() {
    let (seed, states) = (number("SLOTCASK_RAFT_SEED", 1), number("SLOTCASK_RAFT_STATES", 3000));
    match explore_with(seed, states, crate::planted::begin_case) {
        Ok(tally) => {
            assert!(tally.states >= states && tally.second > 0, "{tally:?}");
            println!(
                "{} states, {} second losses, {} lives, violations 0",
                tally.states, tally.second, tally.lives
            );
        }
        Err(what) => panic!("{what}"),
    }
}
