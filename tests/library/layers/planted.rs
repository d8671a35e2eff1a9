//! The tests catch each planted bug of indexes, queues and migrations.

use super::shared::{indexes, migrations, queues};
use slotcask_format::mutants::{LAYERS, pick};

#[test]
fn every_planted_bug_is_caught() {
    crate::alone::alone(|| {
        for (name, what) in LAYERS {
            let model = || (1..=6).for_each(super::model::live);
            let tests: &[fn()] = match *name {
                "entry_outlives_row" => {
                    &[model, indexes::entries_have_the_expiry_time_or_lease_of_their_row]
                }
                "build_before_guard" => {
                    &[model, indexes::a_duplicate_names_both_rows_and_writes_nothing]
                }
                "ack_ignores_attempt" => &[queues::a_late_acknowledgement_writes_nothing],
                "cursor_commits_alone" => {
                    &[migrations::a_migration_of_rows_that_fails_half_way_resumes]
                }
                _ => panic!("no test is meant to reveal {name}"),
            };
            pick(Some(name));
            let missed: Vec<_> =
                tests.iter().map(|test| std::panic::catch_unwind(test).is_ok()).collect();
            pick(None);
            assert!(!missed.contains(&true), "{name}: {what}: {missed:?}");
        }
    });
}
