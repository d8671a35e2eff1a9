//! Salvage reports damage in a sorted file exactly if rows are lost. The target asserts this; random mutations rarely
//! make these two inputs.

use slotcask_fuzz::{Outcome, find, replay};
use std::ops::Range;

/// Runs the golden file with zeros at these file offsets.
fn with_zeros(offsets: Range<usize>) -> Result<Outcome, String> {
    let target = find("sorted_file").unwrap();
    let mut input = (target.seeds)().remove(0);
    // An input has no zeros between the header and the first block.
    input[offsets.start - 4032..offsets.end - 4032].fill(0);
    replay(&target, &input)
}

#[test]
fn zeros_in_place_of_the_last_rows_are_damage() {
    assert_eq!(with_zeros(4224..4416), Ok(Outcome::Rejected));
}

#[test]
fn a_damaged_key_list_loses_no_rows() {
    assert_eq!(with_zeros(4288..4296), Ok(Outcome::Rejected));
}
