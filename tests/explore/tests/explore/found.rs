//! Regression tests for violations that the explorer has found.

use slotcask_explore::crash::{Budget, reproduce};
use slotcask_explore::tables::Tables;
use slotcask_io::sim::Profile;
use std::time::Duration;

#[test]
fn flushes_without_records_in_a_row_are_void_together() {
    // A recovery writes an empty flush, and a torn empty flush follows in the next segment. The next recovery discards
    // both, and is itself interrupted.
    let budget = Budget {
        states: 1,
        time: Duration::from_secs(600),
        seed: 1,
        profile: Profile::Sector512,
        protected: false,
        part: (0, 1),
        tables: Tables::Cask,
    };
    // The violation was found at event 191. Try a range, because changes in the number of disk calls move it.
    let mut second = 0;
    for stop in 184..=204 {
        let tally = reproduce(1_050_058, Some(stop), &budget);
        assert_eq!(tally.violations, Vec::<String>::new());
        second += tally.second;
    }
    assert!(second > 500, "{second}");
}
