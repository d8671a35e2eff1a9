//! One process is killed at the last calls of its workload, the next one during its recovery, and the third one
//! continues.
//! `slotcask-explore killed` covers more calls.

use slotcask_explore::killed::run;
use slotcask_explore::tables::Tables;

#[test]
fn whoever_comes_after_two_dead_processes_goes_on() {
    for tables in [Tables::Fixed, Tables::Cask] {
        let tally = run(tables, 3);
        assert!(tally.killed > 50, "{}", tally.killed);
        assert_eq!(tally.violation, None);
    }
}
