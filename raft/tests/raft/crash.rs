//! Simulates a power loss at every disk call of a log, and compares the recovered log with a model.
//! `SLOTCASK_RAFT_STATES` sets the number of states, `SLOTCASK_RAFT_SEED` the first seed.

use crate::common::explore::explore_with;
use slotcask_testing::random::number_in;

#[test]
pub fn a_log_is_one_of_its_states_after_every_power_loss() {
    let (seed, states) = (
        number_in("SLOTCASK_RAFT_SEED").unwrap_or(1),
        number_in("SLOTCASK_RAFT_STATES").unwrap_or(3000),
    );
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
