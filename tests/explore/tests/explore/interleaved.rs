//! An operation inside another one: the directed pairs and some random ones. `slotcask-explore interleave` and `pairs`
//! run more.

use slotcask_explore::{interleave, pairs};

#[test]
fn an_operation_in_the_middle_of_another_loses_nothing() {
    let tally = interleave::run(0, 1, 250, None, false);
    assert_eq!(tally.violation, None);
    assert!(tally.judged > 1000, "{}", tally.judged);
    assert!(tally.waited < tally.places, "nothing was ever done in the middle");
}

/// In this trial, a checkpoint truncates a segment after a loop over a table has asked for its size.
#[test]
fn a_loop_reads_a_segment_that_is_truncated_meanwhile() {
    let tally = interleave::run(982_009_719, 1, 1, None, false);
    assert_eq!(tally.violation, None);
    assert!(tally.places > 4, "{}", tally.places);
}

#[test]
fn two_clients_at_once_are_told_the_truth() {
    let tally = pairs::run(3, 16, 9, false);
    assert_eq!(tally.violation, None);
    assert!(tally.places > 50, "{}", tally.places);
}
