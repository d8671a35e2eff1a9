//! Canaries of the suite and of the search for planted bugs. Each runs the real explorer.

// Only builds with debug assertions have planted bugs.
#![cfg(debug_assertions)]

use slotcask_explore::mutants::{self, Bug, Miss, Outcome};
use slotcask_explore::suite::table::{ROWS, Row};
use slotcask_explore::suite::{Size, Suite};
use std::assert_matches;
use std::collections::BTreeSet;

/// Fails without a bug: the medium destroys blocks, and torn page protection is off.
const FAILING: &str = "crash --profile 4k --max-states 5000";

fn suite() -> Suite {
    let explorer = env!("CARGO_BIN_EXE_slotcask-explore").into();
    Suite { explorer, seed: 1, encrypted: false, streams: false, windows: false, jobs: 1 }
}

fn bug(name: &str) -> Bug {
    mutants::all().find(|bug| bug.name == name).unwrap()
}

fn search(bug: Bug) -> Outcome {
    mutants::run(&suite(), &[bug], |_, _| {}).remove(0)
}

fn search_with(name: &str, command: &'static str) -> Outcome {
    let row = Row { name: "canary", command, sizes: [1, 20, 0], seed_offset: None };
    search(Bug { row, ..bug(name) })
}

#[test]
fn a_search_stops_at_its_catch() {
    let catch = search(bug("believe_compressed_length")).unwrap();
    assert!(catch.size == Size::Quick && (1..catch.row_cases).contains(&catch.cases), "{catch:?}");
}

#[test]
fn a_late_catch_needs_the_long_size() {
    let catch = search_with("redo_forgets_deadlines", "crash --ends {}").unwrap();
    assert_eq!((catch.size, catch.row_cases), (Size::Long, 20));
}

#[test]
fn a_row_that_fails_without_a_bug_catches_nothing() {
    let outcome = search_with("skip_log_sync", FAILING);
    let Err(Miss::ControlFailed(what)) = outcome else { panic!("{outcome:?}") };
    assert!(what.ends_with(&format!("to repeat: slotcask-explore {FAILING}")), "{what}");
}

#[test]
fn only_the_expected_panic_is_a_catch() {
    let bug = bug("claim_without_listing");
    assert_eq!(search(bug).unwrap().cases, 1);
    for panic in [None, Some("another message")] {
        assert_matches!(search(Bug { panic, ..bug }), Err(Miss::UnexpectedPanic(_)));
    }
}

#[test]
fn a_bug_that_is_not_reached_is_not_caught() {
    for command in [FAILING, "lengths"] {
        assert_eq!(search_with("hole_is_the_end", command), Err(Miss::NotReached));
    }
}

#[test]
fn a_bug_whose_row_passes_is_missed() {
    // This exploration never cuts the power.
    assert_eq!(search_with("skip_log_sync", "race --writes {}"), Err(Miss::Passed));
}

#[test]
fn a_row_without_a_report_or_without_cases_catches_nothing() {
    for command in ["--version", "reader --seeds 0"] {
        assert_matches!(search_with("skip_log_sync", command), Err(Miss::NoReport(_)));
    }
}

#[test]
fn rows_have_distinct_names_and_no_time_budget() {
    let mut names = BTreeSet::new();
    for row in ROWS {
        assert!(names.insert(row.name), "{row:?}");
        assert!(!suite().command(row, Size::Long).unwrap().contains("--seconds"), "{row:?}");
    }
}

#[test]
fn an_encrypted_suite_encrypts_each_row_once() {
    let suite = Suite { encrypted: true, ..suite() };
    for command in ROWS.iter().filter_map(|row| suite.command(row, Size::Long)) {
        assert_eq!(command.matches("--encrypted").count(), 1, "{command}");
    }
}
